// The content of a log file. If the file is unfinished, its content ends with the last valid record.

package import EtcdBase
package import EtcdRaftMessages

package struct BackupLogContents: Sendable {
    /// The position that the file continues.
    package let start: BackupPosition
    /// The position at which the next file continues.
    package private(set) var end: BackupPosition
    package private(set) var entries: [Entry] = []
    package private(set) var marks: [BackupMark] = []
    /// Whether the file is complete: its last record is valid and says so.
    package private(set) var isFinished = false

    /// - Parameters:
    ///   - bytes: the whole file.
    ///   - path: for errors.
    /// - Throws: `incompleteBeginning` if the file ends within its header, and `damaged` if the header or a record after it is not valid.
    package init(decoding bytes: Bytes, path: String) throws(BackupError) {
        func damaged(_ reason: String) -> BackupError { .damaged(path: path, reason: reason) }
        if LogRecordReader.endsInFirstRecord(bytes) { throw .incompleteBeginning(path: path) }
        guard let position = Self.header(bytes), var reader = LogRecordReader(bytes), reader.next() != nil else {
            throw damaged("it does not begin like a backup's log of version 1 to \(LogFormat.version)")
        }
        start = position
        end = position
        end.sequence += 1
        var hash = EntryHash(previous: position.digest)
        while !isFinished, let record = reader.next() {
            switch record.kind {
            case .header: throw damaged("it has two headers")
            case .entry:
                guard let entry = try? Entry(decoding: record.payload), entry.index == end.index + 1 else {
                    throw damaged("no valid entry \(end.index + 1)")
                }
                record.checked.withUnsafeBytes { hash.update($0) }
                entries.append(entry)
                end.index = entry.index
                end.term = entry.term
            case .mark:
                guard let mark = try? BackupMark(decoding: record.payload), mark.isPossible else {
                    throw damaged("a mark cannot be decoded")
                }
                marks.append(mark)
                end.mark = mark
            case .end:
                isFinished = true
                end.digest = hash.digest
                guard let recorded = LogEnd(decoding: record.payload), recorded == summary, reader.isAtEnd else {
                    throw damaged("its end does not match its content")
                }
            }
        }
        end.digest = hash.digest
    }

    /// - Parameter bytes: the beginning of a file.
    /// - Returns: the position that the file continues; nil if there is no valid header.
    static func header(_ bytes: Bytes) -> BackupPosition? {
        guard var reader = LogRecordReader(bytes), let header = reader.next(), header.kind == .header else { return nil }
        return try? BackupPosition(decodingHeader: header.payload)
    }

    private var summary: LogEnd { LogEnd(end, firstTime: marks.first?.time ?? 0) }
}

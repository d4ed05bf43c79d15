// Writes one log file of a backup. It contains committed entries of Raft's log, and marks. A mark says which entries the member had
// applied at which time.

package import EtcdBase
package import EtcdRaftMessages
import EtcdWireFormat

package struct BackupLogWriter: Sendable {
    /// A file is finished when it has this size. A finished file can be copied, and is not read again after a crash.
    package static let sizeBytesMax: UInt64 = 16 << 20
    /// A file with entries is finished after this time, because `--backup-command` gets only finished files.
    package static let ageMax = Duration.seconds(60)
    /// Records are collected until they have this size, or until `sync` is called.
    private static let bufferBytes = 256 << 10

    private let directory: BackupDirectory
    /// Of the unfinished file.
    package let path: String
    private var output: BackupOutput
    private var encoder: LogRecordEncoder
    /// The position at which this file begins.
    private let start: BackupPosition
    /// The position after the last appended entry and mark. Until the file is finished, its `digest` is that of `start`.
    package private(set) var position: BackupPosition
    /// The time of the first mark in this file; 0 if there is none.
    private var firstTime: Int64 = 0

    /// - Parameter suffix: is added to the name of the file while it is written.
    init(_ directory: BackupDirectory, after start: BackupPosition, suffix: String = "") throws(BackupError) {
        self.directory = directory
        self.start = start
        position = start
        let name = BackupFileName.partialLog(
            first: start.index + 1, member: start.source.memberID, previous: start.digest.number, isSealed: directory.isSealed)
        path = directory.path(name) + suffix
        output = try BackupOutput(directory.createFile(path), key: directory.key)
        encoder = LogRecordEncoder(previous: start.digest)
        encoder.append(.header) { start.encodeHeader(into: &$0) }
        // The header is encrypted separately from the entries, so that it can be read alone. Entries follow only when it is
        // durable, so a file with an incomplete header contains no entries.
        try sync()
    }

    /// The index of the entry that has to be appended next.
    package var nextIndex: LogIndex { position.index + 1 }
    package var hasEntries: Bool { position.index > start.index }
    package var hasMarks: Bool { firstTime != 0 }
    package var sizeBytes: UInt64 { output.sizeBytes + UInt64(encoder.count) }

    /// Whether the file should be finished, because it is large or old enough.
    /// - Parameter time: nanoseconds since 1970.
    package func isDue(at time: Int64) -> Bool {
        if sizeBytes >= Self.sizeBytesMax { return true }
        // The clock may have been set back.
        return hasEntries && hasMarks && abs(time - firstTime) >= Self.ageMax.wholeNanoseconds
    }

    /// Appends committed entries. Skips entries that the log already has.
    package mutating func append(_ entries: [EncodedEntry]) throws(BackupError) {
        for entry in entries where entry.index > position.index {
            guard entry.index == nextIndex else { throw .missingEntries(expected: nextIndex, found: entry.index) }
            encoder.append(.entry) { $0.append(entry.bytes) }
            position.index = entry.index
            position.term = entry.term
            if encoder.count >= Self.bufferBytes { try write() }
        }
    }

    /// Records the current time and what the member has applied. If the clock was set back, begin a new file first.
    package mutating func mark(_ mark: BackupMark) throws(BackupError) {
        position.mark = mark
        if firstTime == 0 { firstTime = mark.time }
        encoder.append(.mark) { mark.encode(into: &$0) }
        if encoder.count >= Self.bufferBytes { try write() }
    }

    /// Appends the content of an incomplete file that begins at the same position.
    mutating func append(_ contents: BackupLogContents) throws(BackupError) {
        try append(contents.entries.map(EncodedEntry.init))
        for mark in contents.marks { try self.mark(mark) }
    }

    private mutating func write() throws(BackupError) {
        if encoder.count == 0 { return }
        try output.append(encoder.bytes)
        encoder.removeWritten()
    }

    /// Makes all appended records durable, so that a restore can use them.
    package mutating func sync() throws(BackupError) {
        try write()
        try output.sync()
    }

    /// Completes the file, and gives it its final name. Nothing may be appended afterwards. The next file begins at `position`.
    package mutating func finish() throws(BackupError) -> BackupFile {
        try write()
        position.digest = encoder.digest
        let end = LogEnd(position, firstTime: firstTime)
        encoder.append(.end) { end.encode(into: &$0) }
        try write()
        try output.finish()
        let name = BackupFileName.log(
            first: start.index + 1, last: position.index, previous: start.digest.number, isSealed: directory.isSealed,
            tag: BackupFileName.tag(of: output.digest, history: start.lineage?.id))
        position.sequence += 1
        return try directory.publish(path, as: name)
    }
}

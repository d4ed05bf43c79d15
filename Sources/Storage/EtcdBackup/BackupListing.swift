// The files that a backup has: all of them, or those on a few pages of a bucket's listing.

import EtcdBase

/// All files, with 40 bytes for each log of a bucket.
struct BackupListing: Hashable {
    private struct Log: Hashable {
        let first: LogIndex, last: LogIndex, previous: UInt64, tag: UInt64
        let sizeBytes: UInt32
        let isSealed: Bool, mayBeArchived: Bool

        var key: (LogIndex, LogIndex, UInt64, UInt64, Int) { (first, last, previous, tag, isSealed ? 1 : 0) }

        init?(_ name: BackupFileName, sizeBytes: UInt64 = 0, mayBeArchived: Bool = false) {
            guard case .log(let first, let last, let previous, let isSealed, let tag) = name, tag != 0,
                let size = UInt32(exactly: sizeBytes)
            else { return nil }
            (self.first, self.last, self.previous, self.tag) = (first, last, previous, tag ?? 0)
            (self.sizeBytes, self.isSealed, self.mayBeArchived) = (size, isSealed, mayBeArchived)
        }
    }

    private let folder: String
    private var logs: [Log] = []
    private var others: [BackupFile]

    init(_ files: [BackupFile] = [], in folder: String) {
        self.folder = folder
        others = files
    }

    /// Call `finish` after the last one.
    mutating func add(_ name: BackupFileName, _ object: StoredObject) {
        if let log = Log(name, sizeBytes: object.sizeBytes, mayBeArchived: object.mayBeArchived) { return logs.append(log) }
        others.append(BackupFile(folder: folder, name: name, sizeBytes: object.sizeBytes, mayBeArchived: object.mayBeArchived))
    }

    /// - Parameter local: files that count although the bucket may lack them.
    mutating func finish(adding local: [BackupFile]) {
        logs.sort { $0.key < $1.key }
        others = others.inOrder
        var names = Set(others.map(\.name))
        others += local.filter { position(ofLog: $0.name) == nil && names.insert($0.name).inserted }
    }

    func position(ofLog name: BackupFileName) -> Int? {
        guard let key = Log(name)?.key else { return nil }
        var range = logs.indices
        while !range.isEmpty {
            let middle = range.lowerBound + range.count / 2
            if logs[middle].key == key { return middle }
            range = logs[middle].key < key ? middle + 1..<range.upperBound : range.lowerBound..<middle
        }
        return nil
    }
}

extension BackupListing: RandomAccessCollection {
    var startIndex: Int { 0 }
    var endIndex: Int { logs.count + others.count }

    subscript(position: Int) -> BackupFile {
        guard position < logs.count else { return others[position - logs.count] }
        let log = logs[position]
        let name = BackupFileName.log(
            first: log.first, last: log.last, previous: log.previous, isSealed: log.isSealed, tag: log.tag.nonzero)
        return BackupFile(folder: folder, name: name, sizeBytes: UInt64(log.sizeBytes), mayBeArchived: log.mayBeArchived)
    }
}

extension [BackupFile] {
    /// By their paths.
    package var inOrder: [BackupFile] { sorted { $0.path < $1.path } }
}

/// All snapshots, and some other files.
package struct BackupGlance {
    /// Comes after the name of every file.
    package static let end: String = "~"

    package var files: [BackupFile] = []
    /// The names that each request has covered.
    var parts: [(after: String, last: String)] = []

    package var requestCount: Int { parts.count }
    /// Whether one request has shown all files.
    package var isWhole: Bool { parts.contains { $0 == ("", Self.end) } }

    /// - Returns: the last name of the part that has this one; nil unless the glance would show such a file.
    package func end(ofPartWith name: String) -> String? { parts.first { $0.after < name && name <= $0.last }?.last }
}

// Decides how new the state is that a backup can restore. It has no clock and reads no file: `BackupWriter` tells it of the files that
// it finishes, and of the times at which it had everything.

import EtcdBackup

struct BackupCoverage {
    struct Part {
        let file: BackupFile
        /// The backup has everything up to this time in this file and the earlier ones.
        var time: Int64
    }

    /// The files that the newest state needs, in the order in which they are copied. Before the first snapshot, those that it may need.
    private(set) var parts: [Part] = []
    /// False before the first snapshot of a chain, and after a loss.
    private(set) var hasSnapshot: Bool = false
    /// When the chain last had everything, in nanoseconds since 1970.
    private var completeAt: Int64 = 0
    /// The last result of `newest`. It stays true while a new chain or a new snapshot is not ready.
    private var reached: Int64?

    /// - Parameter parts: those of a chain that is continued; none if it needs a snapshot.
    mutating func begin(with parts: [Part]) { (self.parts, hasSnapshot, completeAt) = (parts, !parts.isEmpty, parts.last?.time ?? 0) }

    mutating func add(logs: some Sequence<BackupFile>) { parts += logs.map { Part(file: $0, time: completeAt) } }

    /// - Parameter isInFinishedFiles: false if the unfinished file has entries.
    mutating func completed(at time: Int64, isInFinishedFiles: Bool) {
        completeAt = time
        if isInFinishedFiles, !parts.isEmpty { parts[parts.count - 1].time = time }
    }

    /// - Parameter files: the result of publishing the snapshot.
    mutating func published(_ files: [BackupFile], at mark: BackupMark) {
        completeAt = max(completeAt, mark.time)
        add(logs: files.dropLast(2))
        parts.removeAll { $0.file.name.isSnapshot || $0.file.name.lastIndex <= mark.index }
        add(logs: files.suffix(2))
        hasSnapshot = true
    }

    /// Records that the newest state needs a new snapshot, for instance because a file is gone before it was copied.
    /// - Parameter keepsCopies: whether the earlier states are restored from copies, which the loss does not touch.
    mutating func lost(keepsCopies: Bool) {
        hasSnapshot = false
        if !keepsCopies { reached = nil }
    }

    /// The time of the newest state that can be restored; nil if none is known.
    /// - Parameter isCopied: nil if the directory itself is the backup. Then the unfinished file counts, too.
    mutating func newest(isCopied: ((BackupFileName) -> Bool)?) -> Int64? {
        guard hasSnapshot else { return reached }
        guard let isCopied else {
            reached = completeAt
            return reached
        }
        let copied: ArraySlice<Part> = parts.prefix { isCopied($0.file.name) }
        if copied.contains(where: \.file.name.isSnapshot), let last = copied.last { reached = last.time }
        return reached
    }
}

extension BackupFileName {
    var isSnapshot: Bool { if case .snapshot = self { true } else { false } }
}

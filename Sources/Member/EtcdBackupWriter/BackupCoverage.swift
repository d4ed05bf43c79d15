// Decides how new the state is that a backup can restore. It has no clock and reads no file: `BackupWriter` tells it of the files that
// it finishes, and of the times at which it had everything.

package import EtcdBackup

package struct BackupCoverage {
    package struct Part {
        package let file: BackupFile
        /// The backup has everything up to this time in this file and the earlier ones.
        var time: Int64
    }

    /// The files that the newest state needs, in the order in which they are copied. Before the first snapshot, those that it may need.
    package private(set) var parts: [Part] = []
    /// False before the first snapshot of a chain, and after a loss.
    private(set) var hasSnapshot: Bool = false
    /// When the chain last had everything, in nanoseconds since 1970.
    private var completeAt: Int64 = 0
    /// The last result of `newest`. It stays true while a new chain or a new snapshot is not ready.
    private var reached: Int64?
    /// Nil unless logs are copied while a snapshot waits.
    private var log: OvertakingLog?

    /// Once a snapshot of the chain is copied, the log alone says how far a restore gets, also during the long upload of the next one.
    private struct OvertakingLog {
        var hasCopiedSnapshot: Bool = false
        var uncopied: [Part] = []
        /// When the log last had everything, and up to when its copy has.
        var completeAt: Int64 = 0
        var copiedAt: Int64 = 0
    }

    init(logsOvertakeSnapshots: Bool = false) { log = logsOvertakeSnapshots ? OvertakingLog() : nil }

    /// - Parameter parts: those of a chain that is continued; none if it needs a snapshot.
    mutating func begin(with parts: [Part]) {
        (self.parts, hasSnapshot, completeAt) = (parts, !parts.isEmpty, parts.last?.time ?? 0)
        log = log.map { _ in OvertakingLog() }
    }

    mutating func add(logs files: some Collection<BackupFile>) {
        parts += files.map { Part(file: $0, time: completeAt) }
        guard let time = log?.completeAt else { return }
        log?.uncopied += files.filter { !$0.name.isSnapshot }.map { Part(file: $0, time: time) }
    }

    /// - Parameter isInFinishedFiles: false if the unfinished file has entries.
    mutating func completed(at time: Int64, isInFinishedFiles: Bool) {
        completeAt = time
        if isInFinishedFiles, !parts.isEmpty { parts[parts.count - 1].time = time }
        log?.completeAt = time
        guard isInFinishedFiles else { return }
        if let last = log?.uncopied.indices.last { log?.uncopied[last].time = time } else { log?.copiedAt = time }
    }

    /// - Parameter files: the result of publishing the snapshot.
    mutating func published(_ files: [BackupFile], at mark: BackupMark) {
        completeAt = max(completeAt, mark.time)
        add(logs: files.dropLast(2))
        parts.removeAll { $0.file.name.isSnapshot || $0.file.name.lastIndex <= mark.index }
        if log?.hasCopiedSnapshot == false { log?.uncopied.removeAll { $0.file.name.lastIndex <= mark.index } }
        add(logs: files.suffix(2))
        hasSnapshot = true
    }

    /// Records that the newest state needs a new snapshot, for instance because a file is gone before it was copied.
    /// - Parameter keepsCopies: whether the earlier states are restored from copies, which the loss does not touch.
    package mutating func lost(keepsCopies: Bool) {
        hasSnapshot = false
        log?.hasCopiedSnapshot = false
        if !keepsCopies { reached = nil }
    }

    /// The time of the newest state that can be restored; nil if none is known.
    /// - Parameter isCopied: nil if the directory itself is the backup. Then the unfinished file counts, too.
    package mutating func newest(isCopied: ((BackupFileName) -> Bool)?) -> Int64? {
        guard hasSnapshot else { return reached }
        guard let isCopied else {
            reached = completeAt
            return reached
        }
        while let first = log?.uncopied.first, isCopied(first.file.name) {
            log?.copiedAt = first.time
            log?.uncopied.removeFirst()
        }
        if let log, log.hasCopiedSnapshot {
            if log.copiedAt > 0 { reached = log.copiedAt }
            return reached
        }
        let copied: ArraySlice<Part> = parts.prefix { isCopied($0.file.name) }
        if copied.contains(where: \.file.name.isSnapshot), let last = copied.last {
            reached = last.time
            log?.hasCopiedSnapshot = true
        }
        return reached
    }
}

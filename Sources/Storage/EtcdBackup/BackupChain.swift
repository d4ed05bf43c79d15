// The log files of one member, in their order.

import EtcdBase

/// A log file with the positions at its beginning and end.
package struct BackupLogFile: Sendable {
    package var file: BackupFile
    package var start: BackupPosition
    /// What the end does not share with `start`. The catalog of a bucket has a hundred thousand files.
    private var last: (digest: BackupDigest, index: LogIndex, term: Term, mark: BackupMark)
    /// The time of the file's first mark; nil if it has none.
    package var firstTime: Int64?
    /// Whether the file is complete. False if a member is writing the file, or was writing it when the member crashed.
    package var isFinished: Bool
    /// Whether some entries in the file cannot be read. `start` and `end` are known anyway.
    package var isDamaged = false

    init(file: BackupFile, start: BackupPosition, end: BackupPosition, firstTime: Int64? = nil, isFinished: Bool, isDamaged: Bool = false) {
        (self.file, self.start, self.firstTime, self.isFinished, self.isDamaged) = (file, start, firstTime, isFinished, isDamaged)
        last = (end.digest, end.index, end.term, end.mark)
    }

    package var end: BackupPosition {
        var end: BackupPosition = start
        (end.digest, end.index, end.term, end.mark) = last
        end.sequence += 1
        return end
    }

    /// The indexes of the entries.
    var indexes: Range<LogIndex> { start.index + 1..<max(start.index, last.index) + 1 }

    /// Orders the files of a chain.
    var rank: (LogIndex, LogIndex, UInt64, Int64, Int64) { (start.index, last.index, start.sequence, last.mark.time, start.mark.time) }

    /// Whether one writer can have written this file after the other one. Files between them may be missing.
    func canFollow(_ other: BackupLogFile) -> Bool {
        if start.sequence != 0, start.sequence <= other.start.sequence { return false }
        return start.index > other.last.index || start.index == other.last.index && (other.isDamaged || start.digest == other.last.digest)
    }

    func beginsAtEnd(of other: BackupLogFile) -> Bool {
        start.mark == other.last.mark && start.index == other.last.index && canFollow(other)
    }

    /// The same file, with the other one's memory for all digests that are equal.
    func sharing(with other: BackupLogFile?) -> BackupLogFile {
        guard let other else { return self }
        var log: BackupLogFile = self
        if start.chain == other.start.chain { log.start.chain = other.start.chain }
        if start.digest == other.last.digest { log.start.digest = other.last.digest }
        if start.snapshot == other.start.snapshot { log.start.snapshot = other.start.snapshot }
        return log
    }
}

/// The consecutive log files of one member, and the full snapshots that they name. Files can be missing.
package struct BackupChain: Sendable {
    /// In the order of their first entries.
    package var files: [BackupLogFile]
    /// In the order in which they were taken. Snapshots whose files are missing are left out.
    package var snapshots: [BackupSnapshot] = []
    /// Replaces the identifier in the files if another history in the directory has it, too.
    var branchID: UInt64?
    /// Nil unless the chain has forked. Each branch has the common files, and is named after its first own one.
    var branch: UInt64?
    /// Files whose whole content another one has, such as a copy of an unfinished file.
    var duplicates: [BackupFile] = []

    package var isForked: Bool { branch != nil || branchID != nil }
    var allFiles: [BackupFile] { duplicates + files.map(\.file) }

    func isSame(as other: BackupChain) -> Bool { id == other.id && branch == other.branch }

    /// Whether a history was named after this chain. The name stays valid when the other branch is gone.
    func hasGivenName(_ name: UInt64) -> Bool { name == branch ?? id.number || files.contains { $0.file.name.tag == name } }

    package var source: BackupSource { files[0].start.source }
    /// The end of the last log file. Its `snapshot` is the newest one whose file exists.
    package var end: BackupPosition {
        var end = files[files.count - 1].end
        end.snapshot = snapshots.last
        end.lineage = lineage
        end.sequence = files.reduce(0) { max($0, $1.start.sequence) } + 1
        end.isCorrupt = files.contains(where: \.start.isCorrupt)
        return end
    }

    package var lineage: BackupLineage? { files.last { $0.start.lineage != nil }?.start.lineage }
    /// A chain that began in version 1 is named after itself.
    var historyID: UInt64 { branchID ?? lineage?.id ?? id.number }
    package var id: BackupDigest { files[0].start.chain }
    var beginsInVersion1: Bool { files[0].start.lineage == nil }

    /// Whether the chain has ended while its cluster still waited for a first snapshot, so that no client can miss its entries.
    var hasServedNobody: Bool { snapshots.isEmpty && files.allSatisfy(\.start.isBehindGate) }

    /// Whether the first entries after the snapshot are older than all files.
    func beginsAfter(_ snapshot: BackupSnapshot) -> Bool { files[0].start.index > snapshot.mark.index }

    /// The last file that has entries. A restarted member compares the last entry with its own log.
    var lastWithEntries: BackupLogFile? { files.last { $0.end.index > $0.start.index } }

    /// The last mark, or that of the newest snapshot if the member has marked nothing since. It need not have the highest time.
    var lastMark: BackupMark {
        let mark = files[files.count - 1].end.mark
        guard let snapshot = snapshots.last, (snapshot.mark.index, snapshot.mark.time) > (mark.index, mark.time) else { return mark }
        let isMarkedSince = files.last { $0.firstTime != nil }?.start.snapshot == snapshot
        return isMarkedSince && mark.index == snapshot.mark.index ? mark : snapshot.mark
    }

    var lastTime: Int64 { lastMark.time }
    var lastIndex: LogIndex { max(files[files.count - 1].end.index, snapshots.last?.mark.index ?? 0) }

    /// The indexes from the first entry to the last one.
    var indexes: Range<LogIndex> { files[0].start.index + 1..<max(files[0].start.index, end.index) + 1 }

    var marks: [BackupMark] { files.flatMap { [$0.start.mark, $0.end.mark] } + snapshots.map(\.mark) }

    /// Whether this chain belongs to a newer cluster: it began after the other one had ended, but with lower indexes.
    private func replaces(_ other: BackupChain) -> Bool {
        files[0].start.mark.time > other.lastTime && files[0].start.index < other.end.index
    }

    /// Whether times, indexes and revisions allow that both chains are copies of one Raft log, although they have no entries in common.
    /// A restored cluster can have the identifiers of the old one, but its log begins anew, with the revisions of the old one.
    func canShareLog(with other: BackupChain) -> Bool {
        if replaces(other) || other.replaces(self) { return false }
        let marks = (marks + other.marks).sorted { ($0.index, $0.revision) < ($1.index, $1.revision) }
        return zip(marks, marks.dropFirst()).allSatisfy { earlier, later in
            // An entry adds at most one revision.
            later.revision >= earlier.revision && later.revision &- earlier.revision <= Int64(later.index - earlier.index)
                && earlier.isOfRestoredLog == later.isOfRestoredLog
        }
    }
}

extension BackupMark {
    /// Whether there are more revisions than entries. Only restored clusters have more, usually as long as they exist.
    var isOfRestoredLog: Bool { revision > Int64(index) + 1 }
}

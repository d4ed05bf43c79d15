// The log files of one member, in their order.

import EtcdBase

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
    var duplicates: [BackupLogFile] = []
    /// Whether only a common last request joins it to other chains of its history. That proof ends with the next entry.
    package internal(set) var isJoinedByEnd: Bool = false

    package var isForked: Bool { branch != nil || branchID != nil }
    var allFiles: [BackupFile] { (duplicates + files).map(\.file) }

    func isSame(as other: BackupChain) -> Bool { id == other.id && branch == other.branch }

    /// Whether a history was named after this chain. The name stays valid when the other branch is gone.
    func hasGivenName(_ name: UInt64) -> Bool { name == branch ?? id.number || files.contains { $0.tag == name } }

    /// The digests from which a copy of the member's disk can go on: those that the last files follow, and the ends of their duplicates.
    package func forkPoints(inLast count: Int) -> Set<UInt64> {
        let starts = Set(files.suffix(count).map(\.start.digest.number))
        return starts.union(duplicates.filter { starts.contains($0.start.digest.number) }.map(\.end.digest.number))
    }

    package var source: BackupSource { files[0].start.source }
    /// The end of the last log file. Its `snapshot` is the newest one whose file exists.
    package var end: BackupPosition {
        var end = files[files.count - 1].end
        end.snapshot = snapshots.last
        end.lineage = lineage
        end.sequence = files.reduce(0) { max($0, $1.sequence) } + 1
        end.isCorrupt = files.contains(where: \.isOfCorruptMember)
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
    var lastWithEntries: BackupLogFile? { files.last { !$0.indexes.isEmpty } }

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

    var marks: [BackupMark] { files.flatMap { [$0.marks.start, $0.marks.end] } + snapshots.map(\.mark) }

    var lastRevision: Int64 {
        files.reduce(snapshots.reduce(0) { max($0, $1.mark.revision) }) { max($0, $1.marks.start.revision, $1.marks.end.revision) }
    }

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

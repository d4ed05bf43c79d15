// Writes the chains of a history.

import EtcdBackup
import EtcdBase
import EtcdRaftMessages

/// A member whose requests contain `text`. It applies an entry each second, and each entry is a revision.
struct Writer {
    let text: String
    var member: MemberID = 1
    var cluster: ClusterID = 9
    /// The time in seconds, and the revision, at index 0.
    var clock: Int64 = 0
    var revision: Int64 = 0
    /// The first entry in its WAL.
    var walStart: LogIndex = 1
    var isCorrupt = false
    /// Whether it has the first request, or another member has told it.
    var knowsOrigin = true
    var restored = HistoryNote()
    /// The index from which on its requests differ from those of other writers with the same text.
    var branch = LogIndex.max
    /// If false, its store stays at revision 1.
    var writesKeys = true

    func log(_ range: ClosedRange<LogIndex>) -> [Entry] { range.flatMap { entries($0...$0, $0 < branch ? text : "branch") } }

    var source: BackupSource { BackupSource(clusterID: cluster, memberID: member) }

    func mark(_ index: LogIndex) -> BackupMark {
        BackupMark(time: (clock + Int64(index)) * second, index: index, revision: writesKeys ? revision + Int64(index) : 1)
    }

    /// The start of a member that has applied `index`.
    func open(_ directory: BackupDirectory, at index: LogIndex) throws -> BackupPosition {
        let wal = log(walStart...index)
        func entry(_ index: LogIndex) -> Entry? { wal.first { $0.index == index } }
        if let known = try directory.continuation(of: source, entry: entry) { return known }
        var position = BackupPosition.newChain(source, term: 2, mark: mark(index))
        var note = restored
        if knowsOrigin { note.merge(HistoryNote(entries: log(1...1))) }
        let histories = directory.histories(in: try directory.catalog())
        position.lineage = directory.lineage(at: position, note: note, among: histories, entry: entry).anchored(after: wal)
        position.isCorrupt = isCorrupt
        return position
    }

    /// Writes a snapshot and the log up to `last`, and keeps one snapshot.
    func write(_ directory: BackupDirectory, after start: BackupPosition, to last: LogIndex, pause: Range<LogIndex> = 0..<0) throws {
        var log = try directory.beginLog(after: start)
        var snapshot = try directory.beginSnapshot(of: source, at: mark(start.index))
        try snapshot.append(Bytes("\(text) of \(member) at \(start.index)"))
        try snapshot.endDatabase()
        while try !snapshot.checkNext() {}
        _ = try snapshot.publish(in: &log)
        for index in start.index + 1..<last + 1 {
            try log.append(self.log(index...index))
            if !pause.contains(index) { try log.mark(mark(index)) }
        }
        _ = try log.finish()
        _ = try directory.prune(keeping: 1, of: source, chain: start.chain)
    }

    func run(_ directory: BackupDirectory, _ first: LogIndex, _ last: LogIndex) throws {
        try write(directory, after: open(directory, at: first), to: last)
    }
}

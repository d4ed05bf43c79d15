// A cluster in the life of a site. It has no Raft: a list of entries is its log, and a hash of them is its state. All that writes, reads
// and judges its backups is real.

import EtcdBackup
import EtcdBase
import EtcdRaftMessages

struct SiteState {
    var hash: UInt64 = 0
    var revision: Int64 = 1
    /// The number of all clients' writes in it.
    var writeCount: Int = 0

    mutating func apply(_ entry: Entry) {
        hash = (hash ^ UInt64(CRC32C.checksum(entry.data))) &* 0x9e37_79b9_7f4a_7c15 &+ entry.index
        guard entry.write != nil else { return }
        revision += 1
        writeCount += 1
    }
}

extension Entry {
    /// The number of a client's write; nil for other entries.
    var write: Int? { Int(String(decoding: data.array, as: UTF8.self)) }
}

/// What a copy of a disk keeps.
struct SiteData {
    let clusterID: ClusterID
    var note: HistoryNote
    /// One for each index, from 0 on.
    var states: [SiteState]
    var entries: [Entry] = []
    /// In their order, with those that were restored.
    var writes: [Int] = []
    /// The writes of other clusters that the operator has chosen to do without, or was told of.
    var givenUp: Set<Int> = []
    var ancestors: Set<ClusterID> = []
    /// The parent's writes that each backup had at the restore. They are no late tail.
    var foreseen: [(writes: Set<Int>, backup: SiteDestination)] = []
    /// The writes that a clone of an ancestor had at the ancestor's own indexes, and the backup from which that was restored.
    var twins: [(writes: Set<Int>, source: SiteDestination)] = []
    /// For each member, what its clock showed in each second, and how many writes there were.
    var clocks: [MemberID: [(time: Int64, writeCount: Int)]] = [:]

    var index: LogIndex { LogIndex(entries.count) }
    var state: SiteState { states[entries.count] }

    func entry(at index: LogIndex) -> Entry? { (1...self.index).contains(index) ? entries[Int(index) - 1] : nil }

    mutating func append(_ text: String) {
        let entry = Entry(term: (entries.last?.term ?? 0) + (text.isEmpty ? 1 : 0), index: index + 1, data: Bytes(text))
        var next = state
        next.apply(entry)
        states.append(next)
        entries.append(entry)
        if let write = entry.write { writes.append(write) }
        if note.id == nil { note.merge(HistoryNote(entries: [entry])) }
    }
}

final class SiteCluster {
    let name: String
    var data: SiteData
    var machines: [SiteMachine] = []
    var hasQuorum: Bool = true
    /// The second from which on it serves clients; nil while it waits for its first backup.
    var opensAt: Int?
    var writeChance: Double = 0.3
    /// The last second in which a member had a finding, or somebody else changed its backup.
    var troubledAt: Int

    init(_ name: String, _ data: SiteData, now: Int) {
        self.name = name
        self.data = data
        opensAt = now
        troubledAt = now
    }

    var running: [SiteProcess] { machines.compactMap(\.process) }
}

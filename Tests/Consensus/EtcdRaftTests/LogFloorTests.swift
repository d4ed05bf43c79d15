import EtcdBase
import EtcdRaftMessages
import Testing

@testable import EtcdRaft

@Suite("A log below its floor")
struct LogFloorTests {
    /// Its log ends with entry 2 of term 1.
    private func node() throws -> RaftNode {
        let start = SnapshotMetadata(confState: ConfState(voters: [1, 2, 3]), index: 1, term: 1)
        var storage = MemoryStorage(hardState: HardState(term: 2, vote: 1, commit: 1), snapshot: Snapshot(metadata: start))
        try storage.append([Entry(term: 1, index: 2)])
        var configuration = RaftConfiguration(id: 1)
        configuration.logFloor = EntryPosition(term: 2, index: 3)
        return try RaftNode(configuration, storage: storage)
    }

    @Test("only a candidate that has reached the floor gets the vote", arguments: [LogIndex(2), 3])
    func vote(index: LogIndex) throws {
        var node = try node()
        try node.step(Message(type: .vote, to: 1, from: 2, term: 3, logTerm: 2, index: index))
        #expect(node.basicStatus.vote == (index == 3 ? 2 : 0))
    }

    @Test("it neither campaigns nor commits an entry that the leader has replaced, until it has caught up")
    func catchingUp() throws {
        var node = try node()
        try node.step(Message(type: .heartbeat, to: 1, from: 2, term: 2, commit: 2))
        try node.campaign()
        #expect(node.basicStatus.commit == 1)
        #expect(node.basicStatus.role == .follower)
        let entries = [Entry(term: 2, index: 2), Entry(term: 2, index: 3)]
        try node.step(Message(type: .append, to: 1, from: 2, term: 2, logTerm: 1, index: 1, entries: entries))
        try node.campaign()
        #expect(node.basicStatus.role == .preCandidate)
    }
}

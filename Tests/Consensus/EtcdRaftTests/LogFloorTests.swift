import EtcdBase
import EtcdRaftMessages
import Testing

@testable import EtcdRaft

@Suite("A log below its floor")
struct LogFloorTests {
    /// Its log ends with entry 2 of term 1.
    private func node(unheard: Set<MemberID> = []) throws -> RaftNode {
        let start = SnapshotMetadata(confState: ConfState(voters: [1, 2, 3]), index: 1, term: 1)
        var storage = MemoryStorage(hardState: HardState(term: 2, vote: 1, commit: 1), snapshot: Snapshot(metadata: start))
        try storage.append([Entry(term: 1, index: 2)])
        var configuration = RaftConfiguration(id: 1)
        configuration.logFloor = EntryPosition(term: 2, index: 3)
        configuration.unheardVoters = unheard
        return try RaftNode(configuration, storage: storage)
    }

    @Test("only a candidate that has reached the floor gets the vote", arguments: [LogIndex(2), 3])
    func vote(index: LogIndex) throws {
        var node = try node()
        try node.step(Message(type: .vote, to: 1, from: 2, term: 3, logTerm: 2, index: index))
        #expect(node.basicStatus.vote == (index == 3 ? 2 : 0))
    }

    @Test("requests for votes complete the floor, and their terms are used up")
    func unheardVoters() throws {
        var node = try node(unheard: [2, 3])
        func vote(_ candidate: MemberID, term: Term, index: LogIndex) throws -> MemberID {
            try node.step(Message(type: .vote, to: 1, from: candidate, term: term, logTerm: 2, index: index))
            return node.basicStatus.vote
        }
        #expect(try vote(2, term: 3, index: 5) != 2)
        #expect(try vote(2, term: 4, index: 5) != 2)
        #expect(try vote(3, term: 5, index: 9) != 3)
        #expect(try vote(2, term: 6, index: 5) != 2)
        #expect(try vote(3, term: 7, index: 9) == 3)
    }

    @Test("with only its first entries, a member elects a fresh candidate at once, and a later one when that is vetted")
    func vetting() throws {
        var configuration = RaftConfiguration(id: 1)
        configuration.vetsCandidates = true
        let start = SnapshotMetadata(confState: ConfState(voters: [1, 2, 3]), index: 3, term: 1)
        var node = try RaftNode(
            configuration, storage: MemoryStorage(hardState: HardState(term: 1, commit: 3), snapshot: Snapshot(metadata: start)))
        try node.step(Message(type: .vote, to: 1, from: 2, term: 2, logTerm: 1, index: 3))
        #expect(node.basicStatus.vote == 2 && node.floor.unvettedCandidate == nil)
        try node.step(Message(type: .vote, to: 1, from: 3, term: 3, logTerm: 2, index: 9))
        #expect(node.basicStatus.vote == 0 && node.floor.unvettedCandidate == 3)
        node.endVetting(awaiting: [])
        try node.step(Message(type: .vote, to: 1, from: 3, term: 4, logTerm: 2, index: 9))
        #expect(node.basicStatus.vote == 3)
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

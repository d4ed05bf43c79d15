import EtcdBase
import EtcdRaftMessages
import Testing

@testable import EtcdRaft

@Suite("A campaign before a committed change of the configuration is applied")
struct PendingChangeTests {
    @Test("needs a permission, and a log without a further change", arguments: [false, true], [EntryType.normal, .confChange])
    func campaign(isAllowed: Bool, uncommitted: EntryType) throws {
        let start = SnapshotMetadata(confState: ConfState(voters: [1, 2, 3]), index: 1, term: 1)
        var storage = MemoryStorage(hardState: HardState(term: 1, vote: 0, commit: 2), snapshot: Snapshot(metadata: start))
        var entries = [Entry(term: 1, index: 2), Entry(term: 1, index: 3)]
        (entries[0].type, entries[1].type) = (.confChange, uncommitted)
        try storage.append(entries)
        var node = try RaftNode(RaftConfiguration(id: 1), storage: storage)
        node.campaignsBehindChange = isAllowed
        try node.campaign()
        #expect(node.basicStatus.role == (isAllowed && uncommitted == .normal ? .preCandidate : .follower))
    }
}

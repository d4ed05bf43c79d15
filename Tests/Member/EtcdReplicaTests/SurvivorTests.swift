// The recovery of the survivor of two voters.

import EtcdBase
import EtcdRaftMessages
import Testing

@testable import EtcdReplica

@Suite struct SurvivorTests {
    /// The log has the entries 1 to 3, and has heard of the commit of the first one.
    private func plan(voters: [MemberID], last: ConfChange? = nil) -> RestartPlan {
        let entries = [
            Entry(term: 2, index: 1, type: .normal, data: "a"), Entry(term: 2, index: 2, type: .normal, data: "b"),
            Entry(term: 2, index: 3, type: last == nil ? .normal : .confChange, data: last?.encoded() ?? "c"),
        ]
        let start = SnapshotMetadata(confState: ConfState(voters: voters, learners: [9]), index: 0, term: 0)
        return RestartPlan(hardState: HardState(term: 2, vote: 2, commit: 1), entries: entries, start: start, applied: 1)
    }

    private func removed(_ plan: RestartPlan) throws -> [MemberID] { try plan.forced.map { try ConfChange(decoding: $0.data).nodeID } }

    @Test func itKeepsItsWholeLogAndItsLearners() throws {
        var plan = plan(voters: [1, 2])
        let isRecovered = try plan.recover(1, without: [2])
        #expect(isRecovered && plan.hardState.commit == 4 && plan.entries.map(\.term) == [2, 2, 2, 3])
        #expect(try removed(plan) == [2])
    }

    @Test func aVoterWhosePromotionEndsTheLogMustBeNamedToo() throws {
        var plan = plan(voters: [1, 2], last: ConfChange(type: .addNode, nodeID: 9))
        #expect(throws: BootstrapError.self) { try plan.recover(1, without: [2]) }
        _ = try plan.recover(1, without: [2, 9])
        #expect(try removed(plan) == [2, 9])
    }

    @Test(arguments: [(1, 1), (1, 5), (1, 9), (9, 2)] as [(MemberID, MemberID)])
    func otherIDsChangeNothing(local: MemberID, lost: MemberID) throws {
        var plan = plan(voters: [1, 2])
        let isRecovered = try plan.recover(local, without: [lost])
        #expect(!isRecovered && !plan.isWritten)
    }

    @Test func twoOfThreeVotersNeedNoRecovery() throws {
        var plan = plan(voters: [1, 2, 3])
        let isRecovered = try plan.recover(1, without: [2])
        #expect(!isRecovered && !plan.isWritten)
    }

    @Test func oneOfThreeVotersIsRefused() {
        var plan = plan(voters: [1, 2, 3])
        #expect(throws: BootstrapError.self) { try plan.recover(1, without: [2, 3]) }
    }
}

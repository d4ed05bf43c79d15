import EtcdBase
import EtcdMessages
import EtcdRaft
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Proposals that are in flight when the leader is lost")
struct ProposalAttemptTests {
    private let proposals = ProposalTracker(.test, AdmissionControl(.test, ContinuationQueue()))
    private let old = RaftBasicStatus(id: 2, term: 4, lead: 1)
    private let new = RaftBasicStatus(id: 2, term: 5, lead: 3)

    private func propose(_ id: UInt64, for client: RecordingClient = RecordingClient()) {
        proposals.propose(
            Proposal(requestID: id, data: Bytes("\(id)")), kind: .put, for: .client(client), now: .seconds(100), hasLeader: true)
    }

    private func proposeOwn(_ id: UInt64) {
        proposals.propose(
            Proposal(requestID: id, data: Bytes("\(id)")), kind: nil, for: .step(.nothing), now: .seconds(100), hasLeader: true)
    }

    /// Each proposal as "data@term".
    private func take(_ status: RaftBasicStatus, canBind: Bool = true) -> [String] {
        proposals.takeRequests(status, canBind: canBind).proposals.map { "\($0.data)@\($0.term)" }
    }

    private func expire(_ now: Instant) -> [EtcdError] { proposals.expire(now: now) { _ in .timeout }.map(\.1) }

    @Test("lost requests go first and in order when the next term is applied, and keep their deadlines")
    func repeated() {
        for id in UInt64(1)...9 { propose(id) }
        #expect(take(old) == (1...9).map { "\($0)@4" })
        proposals.leaderElected(new, now: .seconds(103))
        propose(10)
        proposeOwn(11)
        #expect(take(new) == ["11@0"])
        _ = proposals.applied(1, now: .seconds(103))
        proposals.termApplied(4, new, now: .seconds(103))
        #expect(take(new).isEmpty)
        propose(12)
        proposals.termApplied(5, new, now: .seconds(103))
        #expect(take(new) == (Array(2...10) + [12]).map { "\($0)@5" })
        #expect(expire(.seconds(106.9)).isEmpty && expire(.seconds(107)).count == 11)
    }

    @Test("later requests do not wait if all earlier ones are applied")
    func nothingUndecided() {
        propose(1)
        _ = take(old)
        _ = proposals.applied(1, now: .seconds(100))
        propose(2)
        #expect(take(new) == ["2@5"])
    }

    enum Reason: CaseIterable { case otherRelease, ownRequest, snapshot }

    @Test("without proof, a proposal fails half an election timeout after the next term is applied", arguments: Reason.allCases)
    func unproved(reason: Reason) {
        if reason == .ownRequest { proposeOwn(1) } else { propose(1) }
        #expect(take(old, canBind: reason != .otherRelease) == [reason == .snapshot ? "1@4" : "1@0"])
        if reason == .snapshot { proposals.storeReplaced() }
        proposals.termApplied(5, new, now: .seconds(103))
        #expect(take(new).isEmpty && expire(.seconds(103.4)).isEmpty)
        #expect(expire(.seconds(103.5)) == [.timeoutDueToLeaderFail])
    }

    @Test("a request is not repeated if its client has left, or if it is applied and only waits for its response")
    func notRepeated() {
        let client = RecordingClient()
        propose(1, for: client)
        propose(2)
        _ = take(old)
        client.leave()
        proposals.compactionsBegan([2], now: .seconds(100))
        proposals.termApplied(5, new, now: .seconds(101))
        #expect(take(new).isEmpty && expire(.seconds(101)).count == 1)
    }
}

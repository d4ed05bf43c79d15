import EtcdBase
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Proposals on their way through Raft")
struct ProposalTrackerTests {
    private let admission = AdmissionControl(.test, ContinuationQueue())
    private let proposals: ProposalTracker
    private let follower = RaftBasicStatus(id: 2, lead: 1)

    init() { proposals = ProposalTracker(.test, admission) }

    private func propose(_ id: UInt64, at now: Instant = .seconds(100), hasLeader: Bool = true) {
        proposals.propose(
            Proposal(requestID: id, data: Bytes()), kind: .put, for: .client(RecordingClient()), now: now, hasLeader: hasLeader)
    }

    private func expire(_ now: Instant) -> [EtcdError] { proposals.expire(now: now) { _ in .timeout }.map(\.1) }

    @Test("a proposal is handed to Raft once, and its outcome to one recipient")
    func outcome() {
        propose(1)
        #expect(proposals.hasRequests)
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == [1])
        #expect(!proposals.hasRequests)
        #expect(proposals.applied(1, now: .seconds(100))?.begun == .seconds(100))
        #expect(proposals.applied(1, now: .seconds(100)) == nil)
        #expect(!proposals.hasPending)
    }

    @Test("without a leader, proposals wait for one that is not transferring its leadership, and keep their order")
    func leaderless() {
        propose(1, hasLeader: false)
        proposals.propose(ConfChange(id: 2), for: .step(.nothing), now: .seconds(100), hasLeader: false)
        propose(3, hasLeader: false)
        #expect(!proposals.hasRequests)
        proposals.leaderElected(RaftBasicStatus(id: 2, lead: 1, leadTransferee: 3), now: .seconds(101))
        #expect(!proposals.hasRequests)
        proposals.release(follower)
        let requests = proposals.takeRequests(follower, canBind: true)
        #expect(requests.proposals.map(\.requestID) == [1, 3])
        #expect(requests.configurationChanges.map(\.id) == [2])
    }

    private func propose(_ id: UInt64, _ client: RecordingClient, bytes: Int, kind: RaftRequestKind = .put) {
        let data = Bytes([UInt8](repeating: 0, count: bytes))
        proposals.propose(Proposal(requestID: id, data: data), kind: kind, for: .client(client), now: .seconds(100), hasLeader: true)
    }

    @Test("while the log has enough to write, the proposals of a leader wait, and the callers take turns")
    func largeProposals() {
        proposals.leaderElected(RaftBasicStatus(id: 2, lead: 2, role: .leader), now: .seconds(1))
        let (many, few) = (RecordingClient(address: "many"), RecordingClient(address: "few"))
        for id in 1...20 { propose(UInt64(id), many, bytes: 1 << 20) }
        propose(21, few, bytes: 20_000)
        propose(22, few, bytes: 20_000)
        propose(23, many, bytes: 200, kind: .leaseGrant)
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == Array(1...8))
        // The window has become small, because there are several callers now.
        for id in 1...8 {
            #expect(!proposals.hasRequests)
            _ = proposals.applied(UInt64(id), now: .seconds(100))
        }
        #expect(proposals.hasRequests)
        // The lease goes before the other writes of its client, and the next caller before these.
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == [23, 21, 9])
        // Proposals that time out make room, too.
        #expect(expire(.seconds(107)).count == 15)
        #expect(!proposals.hasPending)
        propose(24, many, bytes: 100)
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == [24])
    }

    /// Begins a flood of small proposals with the IDs 1 to 1,000, beside which another caller has written once.
    private func flood() {
        proposals.leaderElected(RaftBasicStatus(id: 2, lead: 2, role: .leader), now: .seconds(1))
        let many = RecordingClient(address: "many")
        for id in 1...100 { propose(UInt64(id), many, bytes: 2000) }
        propose(5000, RecordingClient(address: "first"), bytes: 100)
        for id in 101...1000 { propose(UInt64(id), many, bytes: 2000) }
    }

    /// Takes the proposals for Raft, and applies them.
    private func applyBatch(at seconds: Double = 100) -> [UInt64] {
        let ids = proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID)
        for id in ids { _ = proposals.applied(id, now: .seconds(seconds)) }
        return ids
    }

    @Test("a caller that writes little goes before a flood, whatever the size of its write", arguments: [100, 100_000])
    func lightWriter(bytes: Int) {
        flood()
        for _ in 0..<2 { _ = applyBatch() }
        propose(5001, RecordingClient(address: "few"), bytes: bytes)
        #expect(applyBatch().first == 5001)
    }

    @Test("beside light writers, a flood waits only while the log has something to write")
    func noPauses() {
        flood()
        var count = 0
        // No time passes.
        for id in 5001...5020 {
            propose(UInt64(id), RecordingClient(address: "\(id)"), bytes: 100)
            count += applyBatch().count { $0 <= 1000 }
        }
        #expect(count == 1000)
    }

    @Test("callers get shares of the log by their weights", arguments: [1, 4, 499])
    func weights(weight: Int) {
        var rule = ClientLimits.Rule()
        (rule.address, rule.weight) = ("10.*", weight)
        admission.set(ClientLimits([rule]))
        proposals.isDatabaseBehind = true
        for id in 1...2000 { propose(UInt64(id), RecordingClient(address: id <= 1000 ? "10.0.0.1" : "11.0.0.1"), bytes: 100) }
        proposals.isDatabaseBehind = false
        #expect(applyBatch().prefix(1000).count { $0 > 1000 } == 1000 / (weight + 1))
    }

    @Test("the steps of a call wait in the turn of its caller, and keep their place")
    func steps() {
        flood()
        _ = applyBatch()
        let client = RecordingClient(address: "few")
        let large = Proposal(requestID: 5001, data: Bytes([UInt8](repeating: 0, count: 20_000)))
        proposals.propose(large, kind: .deleteRange, for: .step(.unlock(client)), now: .seconds(100), hasLeader: true)
        propose(5002, client, bytes: 100)
        proposals.advance(to: .seconds(101))
        #expect((applyBatch(at: 101) + applyBatch(at: 101)).filter { $0 > 5000 } == [5001, 5002])
    }

    @Test("proposals that time out while the database hangs do not stay in their caller's queue")
    func expiredWhileWaiting() {
        let client = RecordingClient()
        proposals.isDatabaseBehind = true
        propose(1, client, bytes: 100)
        #expect(expire(.seconds(107)).count == 1)
        proposals.isDatabaseBehind = false
        #expect(!proposals.hasRequests)
    }

    @Test("very many light writers do not stop a busy one")
    func manyLightWriters() {
        flood()
        _ = applyBatch()
        for id in 2001...2100 { propose(UInt64(id), RecordingClient(address: "\(id)"), bytes: 100) }
        let batch = applyBatch()
        #expect(batch.count { (2001...2100).contains($0) } == 100 && batch.count { $0 <= 1000 } > 50)
    }

    @Test("light writers wait like all others while the database is behind")
    func databaseBehind() {
        flood()
        _ = applyBatch()
        proposals.isDatabaseBehind = true
        propose(5001, RecordingClient(address: "few"), bytes: 100)
        #expect(!proposals.hasRequests)
    }

    @Test("proposals that may be lost do not block others")
    func lostProposals() {
        let client = RecordingClient()
        let leader = RaftBasicStatus(id: 2, lead: 2, role: .leader)
        proposals.leaderElected(leader, now: .seconds(1))
        for id in 1...9 { propose(UInt64(id), client, bytes: 1 << 20) }
        #expect(proposals.takeRequests(follower, canBind: true).proposals.count == 8)
        proposals.leaderElected(leader, now: .seconds(2))
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == [9])
    }

    @Test("a follower limits its proposals, too, but lost ones count only for half an election timeout")
    func followerWindow() {
        proposals.leaderElected(follower, now: .seconds(3))
        let client = RecordingClient()
        for id in 1...20 { propose(UInt64(id), client, bytes: 1 << 20) }
        #expect(proposals.takeRequests(follower, canBind: true).proposals.count == 8)
        #expect(expire(.seconds(100.4)).isEmpty && !proposals.hasRequests)
        #expect(expire(.seconds(100.5)).isEmpty && proposals.takeRequests(follower, canBind: true).proposals.count == 8)
        // A proposal that was only late is not subtracted again.
        #expect(proposals.applied(1, now: .seconds(100.6)) != nil && !proposals.hasRequests)
    }

    @Test("the only caller of a member gets the small window while clients of other members write")
    func otherMembers() {
        proposals.leaderElected(follower, now: .seconds(3))
        let client = RecordingClient()
        for id in 1...20 { propose(UInt64(id), client, bytes: 1 << 20) }
        _ = proposals.takeRequests(follower, canBind: true)
        proposals.othersWrote(now: .seconds(100))
        for id in 1...8 { _ = proposals.applied(UInt64(id), now: .seconds(100)) }
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == [9])
    }

    @Test("a proposal that Raft refuses is proposed again if its client still waits")
    func refused() {
        propose(1)
        _ = proposals.takeRequests(follower, canBind: true)
        proposals.refused([1, 2].map { RefusedProposal(requestID: $0, entry: Entry()) })
        #expect(!proposals.hasRequests)
        proposals.leaderElected(follower, now: .seconds(101))
        #expect(proposals.takeRequests(follower, canBind: true).proposals.map(\.requestID) == [1])
    }

    @Test("a proposal ends after the request timeout, with the most precise error that is known")
    func timeout() {
        propose(1)
        #expect(expire(.seconds(106.9)).isEmpty)
        #expect(expire(.seconds(107)) == [.timeout])
        _ = proposals.takeRequests(follower, canBind: true)
        propose(2, hasLeader: false)
        #expect(expire(.seconds(107)) == [.waitExceeded])
        // An expired proposal is not proposed any more.
        proposals.release(follower)
        #expect(!proposals.hasRequests)
        // Proposals from the two election timeouts before an election were probably lost with the old leader.
        propose(3, at: .seconds(197))
        propose(4, at: .seconds(199))
        propose(5, at: .seconds(200.5))
        proposals.leaderElected(follower, now: .seconds(200))
        #expect(expire(.seconds(208)) == [.timeout, .timeoutDueToLeaderFail, .timeout])
    }

    @Test("a physical compaction that has begun has no time limit")
    func compaction() {
        propose(1)
        propose(2)
        proposals.compactionsBegan([1], now: .seconds(100))
        #expect(expire(.seconds(1000)).count == 1)
        #expect(proposals.applied(1, now: .seconds(100)) != nil)
    }

    @Test("request IDs contain the member and its start time, and lease IDs are positive")
    func identifiers() {
        let id = proposals.newID()
        #expect(id == 2 << 48 | 3 << 8 | 1)
        #expect(proposals.newLeaseID() > 0)
        #expect(proposals.newID() == id + 2)
    }

    @Test("a member that stops returns the proposals that still wait")
    func stop() {
        propose(1)
        propose(2, hasLeader: false)
        #expect(proposals.stop().count == 2)
        #expect(proposals.isStopped)
        #expect(!proposals.hasPending)
    }
}

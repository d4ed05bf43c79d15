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
    private let proposals = ProposalTracker(.test)
    private let follower = RaftBasicStatus(id: 2, lead: 1)

    private func propose(_ id: UInt64, at now: Instant = .seconds(100), hasLeader: Bool = true) {
        proposals.propose(
            Proposal(requestID: id, data: Bytes()), kind: .put, for: .client(RecordingClient()), now: now, hasLeader: hasLeader)
    }

    private func expire(_ now: Instant) -> [EtcdError] { proposals.expire(now: now) { _ in .timeout }.map(\.1) }

    @Test("a proposal is handed to Raft once, and its outcome to one recipient")
    func outcome() {
        propose(1)
        #expect(proposals.hasRequests)
        #expect(proposals.takeRequests().proposals.map(\.requestID) == [1])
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
        let requests = proposals.takeRequests()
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
        #expect(proposals.takeRequests().proposals.map(\.requestID) == Array(1...8))
        // The window has become small, because there are several callers now.
        for id in 1...8 {
            #expect(!proposals.hasRequests)
            _ = proposals.applied(UInt64(id), now: .seconds(100))
        }
        #expect(proposals.hasRequests)
        // The lease goes before the other writes of its client, and the next caller before these.
        #expect(proposals.takeRequests().proposals.map(\.requestID) == [23, 21, 9])
        // Proposals that time out make room, too.
        #expect(expire(.seconds(107)).count == 15)
        #expect(!proposals.hasPending)
        propose(24, many, bytes: 100)
        #expect(proposals.takeRequests().proposals.map(\.requestID) == [24])
    }

    /// Begins a flood of small proposals with the IDs 1 to 1,000, beside which another caller has written once.
    private func flood() {
        proposals.leaderElected(RaftBasicStatus(id: 2, lead: 2, role: .leader), now: .seconds(1))
        let many = RecordingClient(address: "many")
        for id in 1...100 { propose(UInt64(id), many, bytes: 100) }
        propose(5000, RecordingClient(address: "first"), bytes: 100)
        for id in 101...1000 { propose(UInt64(id), many, bytes: 100) }
    }

    /// Takes the proposals for Raft, and applies them.
    private func applyBatch(at seconds: Double = 100) -> [UInt64] {
        let ids = proposals.takeRequests().proposals.map(\.requestID)
        for id in ids { _ = proposals.applied(id, now: .seconds(seconds)) }
        return ids
    }

    @Test("a small write of a sparse caller does not wait, and a flood then gets small batches for a short time")
    func sparseCaller() {
        flood()
        _ = applyBatch()
        #expect(proposals.takeRequests().proposals.count == 32 && !proposals.hasRequests)
        propose(5001, RecordingClient(address: "few"), bytes: 100)
        propose(5002, RecordingClient(address: "large"), bytes: SparseWriters.proposalBytesMax + 1)
        #expect(proposals.takeRequests().proposals.map(\.requestID) == [5001])
        _ = expire(.seconds(100.11))
        #expect(proposals.takeRequests().proposals.count > 800)
    }

    @Test("the steps of a call wait in the turn of its caller, and keep their place")
    func steps() {
        flood()
        _ = applyBatch()
        let client = RecordingClient(address: "few")
        let large = Proposal(requestID: 5001, data: Bytes([UInt8](repeating: 0, count: SparseWriters.proposalBytesMax + 1)))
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

    @Test("a caller is no longer sparse when its writes overlap, also after they have ended together")
    func busyCaller() {
        flood()
        _ = applyBatch()
        _ = proposals.takeRequests()
        let client = RecordingClient(address: "second")
        for id in 2001...2020 { propose(UInt64(id), client, bytes: 100) }
        #expect(applyBatch().count == SparseWriters.overlappingMax)
        var writers = SparseWriters()
        for id in 1...20 { _ = writers.record(UInt64(id), bytes: 1, from: client.caller, now: .seconds(1)) { $0 < id } }
        let later = [1.5, 2].map { writers.record(30, bytes: 1, from: client.caller, now: .seconds($0)) { _ in false } }
        #expect(later == [false, true])
    }

    @Test("a caller that writes one value after the other is busy after many bytes")
    func manyBytes() {
        var writers = SparseWriters()
        let sparse = (1...20).count {
            writers.record($0, bytes: 16 << 10, from: RecordingClient(address: "a").caller, now: .seconds(1)) { _ in false }
        }
        #expect(sparse == SparseWriters.tickBytesMax / (16 << 10))
    }

    @Test("a proposal without an outcome keeps only its own place, and only admitted callers count for the shares")
    func lostSparseProposal() {
        var writers = SparseWriters()
        let (small, large) = (RecordingClient(address: "small").caller, RecordingClient(address: "large").caller)
        for caller in [small, large] { _ = writers.record(1, bytes: 1, from: caller, now: .seconds(1)) { _ in false } }
        let admitted = (1...100).count { writers.admit($0, from: small) { $0 == 1 } }
        let counts = (0..<2).map { _ in writers.tick(now: .seconds(1)) { _ in false } }
        #expect(admitted == 100 && counts == [1, 0])
    }

    @Test("very many sparse callers neither stop a busy one nor keep the batches small")
    func manySparseCallers() {
        flood()
        _ = applyBatch()
        for id in 2001...2100 { propose(UInt64(id), RecordingClient(address: "\(id)"), bytes: 100) }
        let batch = applyBatch()
        #expect(batch.count { $0 > 2000 } == 100 && batch.count { $0 <= 1000 } > 800)
    }

    @Test("large values of a busy caller get one share of 200 MB a second", arguments: [(1, 100, 0), (3, 50, 3), (20, 25, 0)])
    func pacing(sparseCallers: Int, megabytesPerSecond: Int, lateMilliseconds: Int) throws {
        proposals.leaderElected(RaftBasicStatus(id: 2, lead: 2, role: .leader), now: .seconds(1))
        let many = RecordingClient(address: "many")
        for id in 1...200 { propose(UInt64(id), many, bytes: 100_000) }
        for id in 1...sparseCallers { propose(UInt64(1000 + id), RecordingClient(address: "\(id)"), bytes: 100) }
        _ = applyBatch()
        var now = Instant.seconds(100)
        _ = expire(now)
        var count = 0
        while now < .seconds(100.08) {
            while proposals.hasRequests {
                let batch = proposals.takeRequests().proposals
                for proposal in batch { _ = proposals.applied(proposal.requestID, now: now) }
                count += batch.count
            }
            now = now + (try #require(proposals.pause)) + .milliseconds(lateMilliseconds)
            proposals.advance(to: now)
        }
        // The caller also makes up for 4 ms before the beginning.
        #expect(abs(count - megabytesPerSecond * 84 / 100) <= 2)
        // The sparse callers have stopped writing.
        proposals.advance(to: .seconds(100.11))
        #expect(proposals.pause == nil && proposals.hasRequests)
    }

    @Test("sparse callers wait like all others while the database is behind")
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
        #expect(proposals.takeRequests().proposals.count == 8)
        proposals.leaderElected(leader, now: .seconds(2))
        #expect(proposals.takeRequests().proposals.map(\.requestID) == [9])
    }

    @Test("a follower limits its proposals, too, but lost ones count only for half an election timeout")
    func followerWindow() {
        proposals.leaderElected(follower, now: .seconds(3))
        let client = RecordingClient()
        for id in 1...20 { propose(UInt64(id), client, bytes: 1 << 20) }
        #expect(proposals.takeRequests().proposals.count == 8)
        #expect(expire(.seconds(100.4)).isEmpty && !proposals.hasRequests)
        #expect(expire(.seconds(100.5)).isEmpty && proposals.takeRequests().proposals.count == 8)
        // A proposal that was only late is not subtracted again.
        #expect(proposals.applied(1, now: .seconds(100.6)) != nil && !proposals.hasRequests)
    }

    @Test("the only caller of a member gets the small window while clients of other members write")
    func otherMembers() {
        proposals.leaderElected(follower, now: .seconds(3))
        let client = RecordingClient()
        for id in 1...20 { propose(UInt64(id), client, bytes: 1 << 20) }
        _ = proposals.takeRequests()
        proposals.othersWrote(now: .seconds(100))
        for id in 1...8 { _ = proposals.applied(UInt64(id), now: .seconds(100)) }
        #expect(proposals.takeRequests().proposals.map(\.requestID) == [9])
    }

    @Test("a proposal that Raft refuses is proposed again if its client still waits")
    func refused() {
        propose(1)
        _ = proposals.takeRequests()
        proposals.refused([1, 2].map { RefusedProposal(requestID: $0, entry: Entry()) })
        #expect(!proposals.hasRequests)
        proposals.leaderElected(follower, now: .seconds(101))
        #expect(proposals.takeRequests().refused.map(\.requestID) == [1])
    }

    @Test("a proposal ends after the request timeout, with the most precise error that is known")
    func timeout() {
        propose(1)
        #expect(expire(.seconds(106.9)).isEmpty)
        #expect(expire(.seconds(107)) == [.timeout])
        _ = proposals.takeRequests()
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

import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Linearizable reads")
struct ReadIndexQueueTests {
    private let recorder = RequestRecorder(.test)
    private let reads: ReadIndexQueue
    private let continuations = ContinuationQueue()
    /// The results that the reads have received.
    private final class Outcomes {
        var errors: [EtcdError?] = []
        var leads: [Bool] = []
    }
    private let received = Outcomes()

    init() { reads = ReadIndexQueue(.test, recorder, continuations) }

    private var outcomes: Outcomes {
        while let entry = continuations.popFirst() {
            if case .failedRead(_, let error) = entry { received.errors.append(error) }
            if case .leadership(_, let leads) = entry { received.leads.append(leads) }
        }
        return received
    }

    private func read(at now: Instant) { reads.wait(then: .host(token: 1), now: now) }

    private func confirm(_ id: ReadIndexID, leads: Bool = true) {
        for waiting in reads.confirmed(id) {
            switch waiting.read {
            case .step: outcomes.errors.append(nil)
            case .leadership(let attempt): reads.leadershipConfirmed(attempt, requested: waiting.arrived, leads: leads)
            case .range: break
            }
        }
    }

    private func confirmLeadership(at now: Instant) {
        reads.confirmLeadership(for: .client(KeepAlive(lease: 1, writer: SilentClient(), deadline: now)), now: now)
    }

    @Test("the reads of a burst share a read index request, and run when it is confirmed")
    func burst() throws {
        read(at: .seconds(1))
        read(at: .seconds(1))
        reads.closeBurst()
        read(at: .seconds(1))
        let requests = reads.takeRequests()
        #expect(requests.count == 2)
        #expect(!reads.hasRequests)
        confirm(requests[0])
        #expect(outcomes.errors == [nil, nil])
        confirm(requests[0])
        #expect(outcomes.errors.count == 2)
    }

    @Test("after a change of leader the new one is asked, and the timeout of the reads continues")
    func leaderChanged() throws {
        read(at: .seconds(1))
        let first = try #require(reads.takeRequests().first)
        reads.leaderChanged(first)
        #expect(recorder.metrics.failedReadIndexes == 1)
        read(at: .seconds(3))
        let second = try #require(reads.takeRequests().first)
        reads.expire(now: .seconds(8))
        #expect(outcomes.errors == [.timeout])
        confirm(second)
        #expect(outcomes.errors == [.timeout, nil])
    }

    @Test("without a leader for long, the waiting reads end, and later ones are served once there is one")
    func leaderMissing() {
        read(at: .seconds(1))
        let first = reads.takeRequests()[0]
        read(at: .seconds(1))
        reads.leaderMissing(now: .seconds(1))
        #expect(outcomes.errors == [.noLeader, .noLeader])
        confirm(first)
        read(at: .seconds(2))
        confirm(reads.takeRequests()[0])
        #expect(outcomes.errors == [.noLeader, .noLeader, nil])
    }

    @Test("slow range requests that end without a read index are recorded for the log, with the reason")
    func failedReads() {
        var settings = ServiceSettings.test
        settings.slowReadNanoseconds = 100_000_000
        let recorder = RequestRecorder(settings)
        let reads = ReadIndexQueue(settings, recorder, continuations)
        let clients = (0..<5).map { _ in RecordingClient() }
        func range(_ client: Int, at now: Instant) { reads.wait(.range(RangeRequest(key: "k"), CallMetadata(), clients[client]), now: now) }
        func read(at now: Instant) { reads.wait(then: .host(token: 1), now: now) }
        func recorded() -> [String] {
            (recorder.take()?.slowReads ?? []).map { slow in
                if case .failure(let error) = slow.outcome { "\(slow.nanoseconds / 1_000_000) ms: \(error.message)" } else { "" }
            }
        }
        range(0, at: .seconds(1))
        range(1, at: .seconds(1))
        _ = reads.takeRequests()
        clients[0].leave()
        reads.expire(now: .seconds(6))
        #expect(recorded() == ["5000 ms: context canceled"])
        reads.expire(now: .seconds(8))
        #expect(recorded() == ["7000 ms: etcdserver: request timed out"])
        range(2, at: .seconds(9))
        // The second request was not slow. Transactions are never logged, as in etcd.
        range(3, at: .seconds(11.95))
        read(at: .seconds(9))
        reads.leaderMissing(now: .seconds(12))
        #expect(recorded() == ["3000 ms: etcdserver: no leader"])
        range(4, at: .seconds(13))
        reads.stop(now: .seconds(14))
        #expect(recorded() == ["1000 ms: etcdserver: server stopped"])
    }

    @Test("requests without a response are counted every half second")
    func slow() {
        read(at: .seconds(1))
        _ = reads.takeRequests()
        for tenth in 10...25 { reads.expire(now: .seconds(Double(tenth) / 10)) }
        #expect(recorder.metrics.readIndexDelays.count == 3)
    }

    /// etcd requests one read index at a time.
    @Test("of the read indexes that are pending together, one is counted and logged")
    func observedReadIndex() throws {
        read(at: .seconds(1))
        read(at: .seconds(1))
        reads.closeBurst()
        read(at: .seconds(1))
        let requests = reads.takeRequests()
        for tenth in 10...21 { reads.expire(now: .seconds(Double(tenth) / 10)) }
        #expect(requests.count == 2)
        #expect(recorder.take()?.readIndexDelays == [.unconfirmed(requests[0]), .unconfirmed(requests[0])])
        reads.expire(now: .seconds(8))
        let metrics = recorder.take()
        #expect(metrics?.readIndexDelays.last == .timedOut && metrics?.failedReadIndexes == 0)
        read(at: .seconds(9))
        reads.closeBurst()
        read(at: .seconds(9))
        for id in reads.takeRequests() { reads.leaderChanged(id) }
        #expect(recorder.take()?.failedReadIndexes == 1)
    }

    @Test("a confirmed leadership is valid for half an election timeout after the request")
    func leadership() throws {
        confirmLeadership(at: .seconds(10))
        confirmLeadership(at: .seconds(10.1))
        let requests = reads.takeRequests()
        #expect(requests.count == 1)
        confirm(requests[0])
        #expect(outcomes.leads == [true, true])
        #expect(reads.isLeadershipFresh(.seconds(10.4)) && !reads.isLeadershipFresh(.seconds(10.5)))
    }

    @Test("a loss of leadership ends the wait for its confirmation, and a late confirmation has no effect")
    func leadershipLost() {
        confirmLeadership(at: .seconds(10))
        let requests = reads.takeRequests()
        reads.leadershipLost()
        #expect(outcomes.leads == [false])
        confirm(requests[0])
        #expect(!reads.isLeadershipFresh(.seconds(10)))
        confirmLeadership(at: .seconds(11))
        confirm(reads.takeRequests()[0], leads: false)
        #expect(outcomes.leads == [false, false])
        #expect(!reads.isLeadershipFresh(.seconds(11)))
    }

    @Test("a member that stops refuses waiting and new reads")
    func stop() {
        read(at: .seconds(1))
        reads.closeBurst()
        read(at: .seconds(1))
        confirmLeadership(at: .seconds(1))
        reads.stop(now: .seconds(1))
        read(at: .seconds(1))
        #expect(outcomes.errors == [.stopped, .stopped, .stopped])
        #expect(outcomes.leads == [false])
    }
}

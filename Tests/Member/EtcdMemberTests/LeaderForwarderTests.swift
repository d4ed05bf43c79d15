import EtcdAdmission
import EtcdBase
import Testing

@testable import EtcdMember

@Suite("Requests forwarded to the leader")
struct LeaderForwarderTests {
    private let forwarder = LeaderForwarder(AdmissionControl(.test, ContinuationQueue()))
    private let stream = SilentClient()

    /// Forwards a request for a caller with this number.
    private func send(
        _ request: ForwardedRequest, caller: LeaseID = 0, for writer: (any ResponseWriter)? = nil, until seconds: Double = 100
    ) {
        forwarder.forward(request, then: .keepAlive(KeepAlive(lease: caller, writer: writer ?? stream, deadline: .seconds(seconds))))
    }

    private func numbers(_ callers: [ForwardingContinuation]) -> [LeaseID] {
        callers.compactMap { if case .keepAlive(let keepAlive) = $0 { keepAlive.lease } else { nil } }
    }

    @Test("a response reaches the request with its token, once")
    func responses() {
        send(.renewLease(1), caller: 1)
        send(.renewLease(2), caller: 2)
        let requests = forwarder.takeRequests().requests
        #expect(requests.map(\.1) == [.renewLease(1), .renewLease(2)])
        #expect(!forwarder.hasRequests)
        #expect(numbers(forwarder.takeCallers(of: requests[1].0)) == [2])
        #expect(forwarder.takeCallers(of: requests[1].0).isEmpty)
    }

    @Test("after a change of leader, requests fail and can be repeated, except those that must not be carried out twice")
    func leaderChanged() {
        send(.promote(1, token: nil), caller: 1)
        send(.timeToLive(2, wantsKeys: false), caller: 2)
        #expect(numbers(forwarder.leaderChanged()) == [2])
        #expect(numbers(forwarder.takeCallers(of: forwarder.takeRequests().requests[0].0)) == [1])
    }

    @Test("a limited number of requests is under way, and equal ones that wait are forwarded once for all their callers")
    func limit() {
        for lease in 0..<LeaseID(Limits.forwardedRequests) { send(.renewLease(lease)) }
        let first = forwarder.takeRequests().requests
        #expect(first.count == Limits.forwardedRequests)
        for _ in 0..<1000 { send(.renewLease(7)) }
        send(.renewLease(8))
        #expect(!forwarder.hasRequests)
        for request in first.prefix(3) { _ = forwarder.takeCallers(of: request.0) }
        #expect(forwarder.hasRequests)
        let next = forwarder.takeRequests().requests
        #expect(next.map(\.1) == [.renewLease(7), .renewLease(8)])
        #expect(forwarder.takeCallers(of: next[0].0).count == 1000)
    }

    @Test("streams take turns, and all unary calls together count as one")
    func turns() {
        let streams = [RecordingClient(), RecordingClient()]
        for lease in 10..<13 { send(.renewLease(LeaseID(lease)), for: streams[0]) }
        for lease in 20..<22 { send(.timeToLive(LeaseID(lease), wantsKeys: false), for: RecordingClient()) }
        // The second stream renews one lease that is also the last of the first stream.
        for lease in [12, 30] { send(.renewLease(LeaseID(lease)), for: streams[1]) }
        let expected: [ForwardedRequest] = [
            .renewLease(10), .timeToLive(20, wantsKeys: false), .renewLease(12),
            .renewLease(11), .timeToLive(21, wantsKeys: false), .renewLease(30),
        ]
        #expect(forwarder.takeRequests().requests.map(\.1) == expected)
        #expect(!forwarder.hasRequests)
    }

    @Test("requests that wait for their turn fail at their deadline, and are dropped when their call ends")
    func expiry() {
        let (open, closed) = (RecordingClient(), RecordingClient())
        send(.renewLease(1), caller: 1, for: open, until: 7)
        send(.renewLease(1), caller: 2, for: open, until: 9)
        send(.renewLease(2), caller: 3, for: closed, until: 9)
        #expect(forwarder.expire(now: .seconds(6)).isEmpty)
        #expect(numbers(forwarder.expire(now: .seconds(7))) == [1])
        closed.leave()
        #expect(forwarder.takeRequests().requests.map(\.1) == [.renewLease(1)])
    }

    @Test("a retry is returned once, also when the member stops, and none is accepted after that")
    func retries() {
        forwarder.retry(.unreachable(token: 1))
        #expect(forwarder.takeRetries().count == 1 && forwarder.takeRetries().isEmpty)
        forwarder.retry(.unreachable(token: 2))
        forwarder.stop()
        forwarder.retry(.unreachable(token: 3))
        #expect(forwarder.takeRetries().count == 1)
    }

    @Test("streams that require a leader end when there has been none for three election timeouts")
    func absence() {
        var absence = LeaderAbsence(electionTimeout: .seconds(1))
        func isTooLong(_ second: Double, hasLeader: Bool = false) -> Bool { absence.isTooLong(hasLeader: hasLeader, now: .seconds(second)) }
        #expect([1, 3.9, 4].map { isTooLong($0) } == [false, false, true])
        #expect(!isTooLong(5, hasLeader: true))
        #expect([6, 8.9, 9].map { isTooLong($0) } == [false, false, true])
    }
}

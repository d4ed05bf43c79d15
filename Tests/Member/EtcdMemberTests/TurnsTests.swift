import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

/// Tests that a client with many requests delays the others by no more than its share.
@Suite("Turns of the callers")
struct TurnsTests {
    /// The connections of a client with many requests and of one with few.
    private static let many: ConnectionID = 1 << 40, few: ConnectionID = 2 << 40

    private func host() throws -> HostedMember {
        let host = try HostedMember()
        // An iteration has 256 small requests, or four megabytes.
        host.services?.limitIterations(toRequests: 256)
        let names = [(Self.many, "10.0.0.1"), (Self.few, "10.0.0.2")]
        try host.run([.clients(loop: 0, names.map { .connected($0, CallerName(user: nil, address: $1)) })])
        return host
    }

    private func put(_ key: String, value: Bytes = "v") -> Bytes { PutRequest(key: Bytes(key), value: value).encoded() }

    /// The calls that have succeeded, in order.
    private func succeeded(_ host: HostedMember) -> [CallID] {
        host.responses.compactMap { response -> CallID? in if case .success(let id, _) = response { id } else { nil } }
    }

    @Test("requests at the end of a long batch do not wait for those of another client")
    func longBatch() throws {
        let host = try host()
        var events = (0..<600).map { host.call(.put, put("many \($0)"), connection: Self.many).event }
        let calls = (0..<3).map { host.call(.put, put("few \($0)"), connection: Self.few) }
        events += calls.map(\.event)
        try host.run([.clients(loop: 0, events)])
        let order = succeeded(host)
        #expect(order.count == 603)
        #expect(calls.map { order.firstIndex(of: $0.id) } == [1, 3, 5])
    }

    @Test("a batch that fits into an iteration is handled in order of arrival")
    func shortBatch() throws {
        let host = try host()
        let calls = (0..<200).map { host.call(.put, put("\($0)"), connection: $0 < 199 ? Self.many : Self.few) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(succeeded(host) == calls.map(\.id))
    }

    @Test("an iteration reads fewer keys while there are several callers", arguments: [(["a"], 3), (["a", "b"], 1)])
    func sharedReads(callers: [String], reads: Int) {
        let admission = AdmissionControl(.test, ContinuationQueue())
        var begun = 0
        for number in 0..<10 {
            admission.waitForTurn(CallerName(user: nil, address: callers[number % callers.count]), requestBytes: 0, .parked(SilentClient()))
        }
        admission.takeTurns { _ in
            admission.budget.read(keys: 900, bytes: 0)
            begun += 1
        }
        #expect(begun == reads)
    }

    @Test("an iteration begins fewer requests while there are several callers")
    func shared() {
        let admission = AdmissionControl(.test, ContinuationQueue())
        var begun = 0
        func iteration(requests: Int, from caller: String) -> Int {
            for _ in 0..<requests {
                admission.waitForTurn(CallerName(user: nil, address: caller), requestBytes: 0, .parked(SilentClient()))
            }
            begun = 0
            admission.takeTurns { _ in
                admission.budget.handled(.put, requestBytes: 0)
                begun += 1
            }
            admission.iterationEnded()
            return begun
        }
        #expect(iteration(requests: 900, from: "a") == 900)
        #expect(iteration(requests: 1, from: "b") == 1)
        #expect(iteration(requests: 900, from: "a") == 128)
        while !admission.turns.isEmpty { #expect(iteration(requests: 0, from: "a") <= 128) }
        admission.meter.advance(to: .seconds(30))
        #expect(iteration(requests: 900, from: "a") == 900)
    }

    @Test("large requests and reads use up an iteration, too", arguments: [true, false])
    func costs(isRead: Bool) throws {
        let host = try host()
        let value = Bytes([UInt8](repeating: 7, count: 200_000))
        try host.run([.clients(loop: 0, (0..<5).map { host.call(.put, put("k\($0)", value: value), connection: Self.many).event })])
        host.responses = []
        let range = RangeRequest(key: "k", rangeEnd: "l").encoded()
        var events = (0..<50).map { _ in
            host.call(isRead ? .range : .put, isRead ? range : put("k", value: value), connection: Self.many).event
        }
        let polite = host.call(.put, put("polite"), connection: Self.few)
        events.append(polite.event)
        try host.run([.clients(loop: 0, events)])
        let order = succeeded(host)
        #expect(order.count == 51)
        let position = try #require(order.firstIndex(of: polite.id))
        #expect(position < (isRead ? 8 : 30))
    }

    /// Each needs time for all leases or keys. Many of them used to hold up Raft and all clients.
    @Test("requests about many leases or keys are spread over several iterations", arguments: [false, true])
    func leases(wantsKeys: Bool) throws {
        let host = try host()
        let state = try #require(host.state)
        let now = Instant(nanoseconds: host.time)
        for id in LeaseID(1)...1000 { _ = try state.replica.apply.state.lessor.grant(id, ttl: 60, now: now) }
        for key in 0..<1000 { state.replica.apply.state.lessor.attach(Bytes("\(key)"), to: 1) }
        let request = wantsKeys ? LeaseQuery(1, wantsKeys: true).encoded : Bytes()
        let calls = (0..<10).map { _ in host.call(wantsKeys ? .leaseTimeToLive : .leaseLeases, request) }
        host.endsWithMore = true
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(succeeded(host).count == 3)
        host.endsWithMore = false
        try host.run([])
        #expect(succeeded(host).count == 10)
    }

    /// All calls about a lease share one response of the leader. Each of them needs time for all keys.
    @Test("a follower spreads responses with many keys of leases over several iterations")
    func forwardedKeys() throws {
        let host = try host()
        let state = try #require(host.state)
        _ = try state.replica.apply.state.lessor.grant(1, ttl: 60, now: Instant(nanoseconds: host.time))
        for key in 0..<1000 { state.replica.apply.state.lessor.attach(Bytes("\(key)"), to: 1) }
        let fromLeader = try #require(try host.respond(to: [.timeToLive(1, wantsKeys: true)])[0])
        try host.run([.messages([Message(type: .heartbeat, to: state.raftStatus.id, from: 99, term: 100)])])
        let calls = (0..<100).map { _ in host.call(.leaseTimeToLive, LeaseQuery(1, wantsKeys: true).encoded) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        try host.run([.leaderResponded(1, fromLeader)])
        #expect(succeeded(host).isEmpty)
        host.endsWithMore = true
        // The leader has failed, so this member must lead to know the newest permissions.
        try host.run([.campaign])
        #expect((1..<50).contains(succeeded(host).count))
        host.endsWithMore = false
        try host.run([])
        #expect(succeeded(host).count == 100)
    }

    /// The check of the keys did not count. A client could hold up Raft with refused requests about a lease with many keys.
    @Test("refused requests about many keys are spread over several iterations", arguments: [RPC.leaseTimeToLive, .leaseLeases])
    func refusedKeys(rpc: RPC) throws {
        let host = try host()
        let state = try #require(host.state)
        let now = Instant(nanoseconds: host.time)
        _ = try state.replica.apply.state.lessor.grant(1, ttl: 60, now: now)
        for key in 0..<1000 { state.replica.apply.state.lessor.attach(Bytes("\(key)"), to: 1) }
        state.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "u", roles: ["r"])],
            roles: [Role(name: "r", permissions: [Permission(kind: .readWrite, range: KeyRange(key: "0", end: "9"))])])
        state.replica.apply.state.tokens.assign("t.1", to: "u", now: now)
        let request = LeaseQuery(1, wantsKeys: true).encoded
        let calls = (CallID(1)...10).map { id in
            ClientEvent.call(id, ClientCall(CheckedRequest(rpc, request), CallMetadata(token: "t.1"), connection: Self.many, trace: nil))
        }
        func refused() -> Int {
            host.responses.count { response in if case .end(_, let error) = response { error == .permissionDenied } else { false } }
        }
        host.endsWithMore = true
        try host.run([.clients(loop: 0, calls)])
        #expect(refused() == 3)
        host.endsWithMore = false
        try host.run([])
        #expect(refused() == 10)
    }

    /// Many clients do this at the same time after another member has failed.
    @Test("watches that begin in the past are spread over several iterations")
    func pastWatches() throws {
        let host = try host()
        for _ in 0..<6 {
            let puts = TxnRequest(success: (0..<100).map { .put(PutRequest(key: Bytes("\($0)"), value: "v")) })
            _ = try host.response(to: .txn, puts.encoded())
        }
        let create = WatchRequest.create(WatchCreateRequest(key: "0", rangeEnd: "l", startRevision: 2)).encoded()
        host.endsWithMore = true
        try host.run([.clients(loop: 0, (0..<20).map { _ in host.call(.watch, create).event })])
        #expect(host.watches?.counts.watchers == 4)
        host.endsWithMore = false
        try host.run([])
        #expect(host.watches?.counts.watchers == 20)
    }

    @Test("a lease is renewed before the other requests of its client")
    func urgent() throws {
        let host = try host()
        var events = (0..<500).map { host.call(.put, put("\($0)"), connection: Self.many).event }
        let grant = host.call(.leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded(), connection: Self.many)
        events.append(grant.event)
        try host.run([.clients(loop: 0, events)])
        #expect(succeeded(host).first == grant.id)
    }

    @Test("a call that its client ends while it waits is not made")
    func cancelled() throws {
        let host = try host()
        host.services?.limitIterations(toRequests: 1)
        let (first, second) = (host.call(.put, put("a")), host.call(.put, put("b")))
        try host.run([.clients(loop: 0, [first.event, second.event, .closed(second.id)])])
        #expect(succeeded(host) == [first.id])
        let response = try host.response(to: .range, RangeRequest(key: "b", countOnly: true).encoded())
        #expect(try RangeResponse(decoding: try #require(response)).count == 0)
    }

    @Test("the requests of a stream stay in order while they wait")
    func streams() throws {
        let host = try host()
        host.services?.limitIterations(toRequests: 1)
        let create = WatchRequest.create(WatchCreateRequest(key: "k", watchID: 5)).encoded()
        let (id, event) = host.call(.watch, create, connection: Self.many)
        let cancel = WatchRequest.cancel(watchID: 5).encoded()
        try host.run([
            .clients(
                loop: 0,
                [
                    event, .request(id, CheckedRequest(.watch, cancel)), .request(id, CheckedRequest(.watch, create)),
                    .request(id, CheckedRequest(.watch, cancel)),
                ])
        ])
        let responses = try host.responses.compactMap { response -> Bool? in
            guard case .message(id, let message) = response else { return nil }
            return try WatchResponse(decoding: message).canceled
        }
        #expect(responses == [false, true, false, true])
    }

    @Test("a client with too many waiting requests is not read until half of them were handled")
    func pause() throws {
        let host = try host()
        host.services?.limitIterations(toRequests: 1)
        let value = Bytes([UInt8](repeating: 7, count: 1_000_000))
        let events = (0..<12).map { host.call(.put, put("\($0)", value: value), connection: Self.many).event }
        try host.run([.clients(loop: 0, events)])
        let steps = host.responses.compactMap { response -> String? in
            switch response {
            case .pause(Self.many): "pause"
            case .resume(Self.many): "resume"
            case .success: "response"
            default: nil
            }
        }
        #expect(steps.first == "pause" && steps.count == 14)
        let resumed = try #require(steps.firstIndex(of: "resume"))
        #expect((5...9).contains(resumed))
    }

    @Test("requests that wait when the member stops are refused")
    func stop() throws {
        let host = try host()
        host.services?.limitIterations(toRequests: 1)
        host.isLogPaused = true
        host.endsWithMore = true
        let calls = (0..<5).map { host.call(.put, put("\($0)"), connection: Self.many) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(host.services?.admission.turns.isEmpty == false)
        let ended = host.stop()?.compactMap { response -> CallID? in
            if case .end(let id, let error) = response, error == .stopped { id } else { nil }
        }
        #expect(ended?.sorted() == calls.map(\.id))
    }
}

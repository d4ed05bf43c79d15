import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("Limits for single clients")
struct ClientLimiterTests {
    private let caller = CallerName(user: nil, address: "10.0.0.1")

    private func limits(_ change: (inout ClientLimits.Rule) -> Void) -> ClientLimits {
        var rule = ClientLimits.Rule()
        rule.address = "10.*"
        change(&rule)
        return ClientLimits([rule])
    }

    private func limiter(_ change: (inout ClientLimits.Rule) -> Void) -> ClientLimiter {
        let limiter = ClientLimiter()
        limiter.set(limits(change))
        return limiter
    }

    @Test("a caller may use a second's worth at once, and then as much as the rate allows")
    func rate() {
        let limiter = limiter { $0.requestsPerSecond = 10 }
        var accepted = 0
        while limiter.pause(caller, requestBytes: 1, .seconds(100)) == nil { accepted += 1 }
        #expect(accepted == 11)
        #expect(limiter.pause(caller, requestBytes: 1, .seconds(100)) == .milliseconds(100))
        #expect(limiter.pause(caller, requestBytes: 1, .seconds(100.15)) == nil)
        #expect(limiter.pause(caller, requestBytes: 1, .seconds(100.15)) != nil)
        // Others have limits of their own, or none.
        #expect(limiter.pause(CallerName(user: nil, address: "10.0.0.2"), requestBytes: 1, .seconds(100)) == nil)
        for _ in 0..<100 { #expect(limiter.pause(.unknown, requestBytes: 1, .seconds(100)) == nil) }
    }

    @Test("a large response makes the next request wait for longer")
    func bytes() {
        let limiter = limiter { $0.bytesPerSecond = 1_000_000 }
        #expect(limiter.pause(caller, requestBytes: 100, .seconds(100)) == nil)
        limiter.responded(caller, bytes: 9_999_900, .seconds(100))
        #expect(limiter.pause(caller, requestBytes: 100, .seconds(100)) == .seconds(9))
        #expect(limiter.pause(caller, requestBytes: 100, .seconds(109)) == nil)
    }

    @Test("leases that have ended make room for others")
    func leases() {
        let limiter = limiter { $0.leases = 2 }
        let now = Instant.seconds(1)
        #expect(limiter.addLease(1, of: caller, now) { _ in true } && limiter.addLease(2, of: caller, now) { _ in true })
        for id in [1, 2] as [LeaseID] { limiter.leaseGranted(id, to: caller) }
        // The leases are looked up once for all requests of an iteration.
        var lookups = 0
        for _ in 0..<10 {
            let isAccepted = limiter.addLease(3, of: caller, now) { _ in
                lookups += 1
                return true
            }
            #expect(!isAccepted)
        }
        #expect(lookups == 2)
        #expect(limiter.addLease(3, of: caller, .seconds(2)) { $0 != 1 })
    }

    @Test("leases count from the request on, also those that a lock needs")
    func requestedLeases() throws {
        let host = try HostedMember()
        try host.run([.limitsChanged(limits { $0.leases = 2 }), .clients(loop: 0, [.connected(1, caller)])])
        let calls = (0..<5).map { _ in host.call(.leaseGrant, LeaseGrantRequest(ttl: 60).encoded(), connection: 1) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(host.state?.lessor.leases.count == 2)
        // The first field is the name of the lock.
        let lock = host.call(.lock, Bytes([10, 1, 107]), connection: 1)
        try host.run([.clients(loop: 0, [lock.event])])
        #expect(host.state?.lessor.leases.count == 2)
    }

    @Test("a lease of another caller does not count after a request for the same one was refused")
    func foreignLease() throws {
        let host = try HostedMember()
        let other = CallerName(user: nil, address: "10.0.0.2")
        try host.run([.limitsChanged(limits { $0.leases = 1 }), .clients(loop: 0, [.connected(1, caller), .connected(2, other)])])
        for (id, connection) in [(5, 1), (5, 2), (6, 2), (7, 2)] as [(LeaseID, ConnectionID)] {
            let call = host.call(.leaseGrant, LeaseGrantRequest(ttl: 60, id: id).encoded(), connection: connection)
            try host.run([.clients(loop: 0, [call.event])])
        }
        #expect([5, 6, 7].map { host.state?.lessor.contains($0) } == [true, true, false])
    }

    private func refused(_ host: HostedMember) -> [CallID] {
        host.responses.compactMap { response in if case .refused(let id, _) = response { id } else { nil } }
    }

    @Test("a streamed range counts like other ranges, with its response")
    func streamedRanges() throws {
        let host = try HostedMember()
        try host.run([.clients(loop: 0, [.connected(1, caller)])])
        _ = try host.response(to: .put, PutRequest(key: "k", value: Bytes([UInt8](repeating: 0, count: 100_000))).encoded())
        try host.run([.limitsChanged(limits { $0.bytesPerSecond = 1000 })])
        let calls = (0..<2).map { _ in host.call(.rangeStream, RangeRequest(key: "k").encoded(), connection: 1) }
        for call in calls { try host.run([.clients(loop: 0, [call.event])]) }
        #expect(refused(host) == [calls[1].id])
    }

    @Test("calls for leases count, although they go first", arguments: [RPC.leaseGrant, .leaseRevoke, .leaseTimeToLive, .leaseLeases])
    func leaseCalls(rpc: RPC) throws {
        let host = try HostedMember()
        try host.run([.limitsChanged(limits { $0.requestsPerSecond = 1 }), .clients(loop: 0, [.connected(1, caller)])])
        let calls = [rpc, rpc, rpc, .healthCheck, .compact].map { host.call($0, Bytes(), connection: 1) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(refused(host) == [calls[2].id])
    }

    @Test("events from before a watch began count like the response to a range, and later ones do not")
    func replayedEvents() throws {
        let host = try HostedMember()
        let put = PutRequest(key: "k", value: Bytes([UInt8](repeating: 0, count: 100_000))).encoded()
        try host.run([.limitsChanged(limits { $0.bytesPerSecond = 1000 }), .clients(loop: 0, [.connected(1, caller)])])
        func isRefused(from revision: Int64) throws -> Bool {
            let request = WatchRequest.create(WatchCreateRequest(key: "k", startRevision: revision)).encoded()
            let (watch, event) = host.call(.watch, request, connection: 1)
            try host.run([.clients(loop: 0, [event])])
            return try host.responses.contains { response in
                if case .message(watch, let message) = response { try WatchResponse(decoding: message).canceled } else { false }
            }
        }
        #expect(try !isRefused(from: 0))
        _ = try host.response(to: .put, put)
        #expect(try [2, 2, 0].map(isRefused) == [false, true, false])
    }

    @Test("limits never end a wait for a lock, but they refuse further observers of the same caller")
    func waitingLocks() throws {
        let host = try HostedMember()
        var rule = ClientLimits.Rule()
        (rule.watches, rule.bytesPerSecond) = (1, 1000)
        let connections: [ClientEvent] = [.connected(1, caller), .connected(2, CallerName(user: nil, address: "other"))]
        try host.run([.clients(loop: 0, connections)])
        // The first field is the name of the lock, and the third one is ignored.
        let name: [UInt8] = [10, 1, 107]
        _ = try host.response(to: .lock, Bytes(name))
        try host.run([.limitsChanged(ClientLimits([rule]))])
        let large = Bytes(name + [26, 0x80, 0x10] + [UInt8](repeating: 0, count: 2048))
        let calls =
            [(Bytes(name), 1), (large, 2), (Bytes(name), 1)].map { host.call(.lock, $0, connection: $1) }
            + [1, 3].map { host.call(.electionObserve, Bytes(name), connection: $0) }
        for call in calls { try host.run([.clients(loop: 0, [call.event])]) }
        let errors = host.responses.compactMap { response in
            if case .end(let id, let error) = response { "\(id) \(error?.message ?? "")" } else { nil }
        }
        #expect(errors == ["\(calls[3].id) etcdserver: too many requests"])
    }

    @Test("the limit of a user counts the connections of this user, and not all from its address")
    func connectionsOfUser() throws {
        let host = try HostedMember()
        let (user, root) = try host.enableAuthentication(granting: Permission(kind: .read, range: KeyRange(key: "k")))
        try host.run([.limitsChanged(limits { $0.connections = 2 })])
        func isRefused(_ metadata: CallMetadata, on connection: ConnectionID) throws -> Bool {
            let id = host.call(.status, Bytes()).id
            let call = ClientCall(CheckedRequest(.status, Bytes()), metadata, connection: connection, trace: nil)
            try host.run([.clients(loop: 0, [.connected(connection, caller), .call(id, call)])])
            return refused(host).contains(id)
        }
        #expect(try (1...3).map { try isRefused(root, on: $0) } == [false, false, true])
        #expect(try (4...6).map { try isRefused(user, on: $0) } == [false, false, true])
        try host.run([.clients(loop: 0, [.connectionClosed(4)])])
        #expect(try !isRefused(user, on: 6))
    }

    @Test("a member refuses calls and watches beyond the limits, and keeps the streams open")
    func member() throws {
        let host = try HostedMember()
        let limits = limits {
            $0.requestsPerSecond = 1
            $0.watches = 1
        }
        try host.run([.limitsChanged(limits), .clients(loop: 0, [.connected(1, caller)])])
        let calls = (0..<3).map { host.call(.put, PutRequest(key: Bytes("\($0)"), value: "v").encoded(), connection: 1) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(refused(host) == [calls[2].id])

        host.responses = []
        let create = WatchRequest.create(WatchCreateRequest(key: "k")).encoded()
        let (watch, event) = host.call(.watch, create, connection: 1)
        try host.run([.clients(loop: 0, [event, .request(watch, CheckedRequest(.watch, create))])])
        let watches = try host.responses.compactMap { response -> WatchResponse? in
            guard case .message(watch, let message) = response else { return nil }
            return try WatchResponse(decoding: message)
        }
        #expect(watches.map(\.canceled) == [false, true] && watches.last?.cancelReason == "etcdserver: too many requests")
        try host.run([.limitsChanged(ClientLimits())])
        #expect(try host.response(to: .put, PutRequest(key: "k", value: "v").encoded()) != nil)
    }

    @Test("a caller with more weight gets more turns")
    func weight() {
        let admission = AdmissionControl(.test, ContinuationQueue())
        var rule = ClientLimits.Rule()
        (rule.address, rule.weight) = ("heavy", 3)
        admission.set(ClientLimits([rule]))
        admission.requestCostMax = 8 * Limits.requestCost
        for name in ["heavy", "light"] {
            let client = RecordingClient(address: name)
            for _ in 0..<8 { admission.waitForTurn(client.caller, requestBytes: 0, .parked(client)) }
        }
        var order = ""
        admission.takeTurns { turn in
            admission.budget.handled(.put, requestBytes: 0)
            if case .parked(let client) = turn { order += client.caller.address.prefix(1) }
        }
        #expect(order == "hlhhhlhh")
    }
}

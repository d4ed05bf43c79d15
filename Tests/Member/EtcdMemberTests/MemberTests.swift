import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import EtcdWireFormat
import Testing

@testable import EtcdReplica

/// Tests the interface between a member and its host.
@Suite("Member")
struct MemberTests {
    private func put(_ key: Bytes, _ value: Bytes) -> Bytes { PutRequest(key: key, value: value).encoded() }

    private func value(_ response: Bytes?) throws -> Bytes? {
        let response = try RangeResponse(decoding: try #require(response))
        return try response.kvs.first.map { try KeyValue(decoding: $0).value }
    }

    @Test("a put gets its response after the log has saved it, and reads then find it")
    func put() throws {
        let host = try HostedMember()
        host.isLogPaused = true
        let (id, event) = host.call(.put, put("k", "v"))
        try host.run([.clients(loop: 0, [event])])
        #expect(host.responses.isEmpty)
        let early = try host.response(to: .range, RangeRequest(key: "k", serializable: true).encoded())
        #expect(try value(early) == nil)
        host.isLogPaused = false
        try host.run([])
        guard case .success(id, let response)? = host.responses.last else {
            Issue.record("\(host.responses)")
            return
        }
        #expect(try PutResponse(decoding: response).header?.revision == 2)
        #expect(try value(try host.response(to: .range, RangeRequest(key: "k").encoded())) == "v")
    }

    @Test("watchers receive a change before its proposer gets the response")
    func order() throws {
        let host = try HostedMember()
        let (watch, create) = host.call(.watch, WatchRequest.create(WatchCreateRequest(key: "k")).encoded())
        try host.run([.clients(loop: 0, [create])])
        host.responses = []
        let (proposer, event) = host.call(.put, put("k", "v"))
        try host.run([.clients(loop: 0, [event])])
        let calls = host.responses.map { response -> CallID? in
            switch response {
            case .message(let id, _), .parts(let id, _, _, _), .success(let id, _): id
            default: nil
            }
        }
        #expect(calls == [watch, proposer])
    }

    @Test("watchers get the events of large revisions in order with all others", arguments: [1, 50])
    func largeRevision(changesMax: Int) throws {
        let host = try HostedMember()
        host.watches?.changesMax = changesMax
        let (all, one, unrelated) = (RecordingClient(), RecordingClient(), RecordingClient())
        let ranges = [(all, "k", "l"), (one, "k7", ""), (unrelated, "m", "n")] as [(RecordingClient, Bytes, Bytes)]
        for (client, key, end) in ranges {
            host.watches?.received(.create(WatchCreateRequest(key: key, rangeEnd: end)), CallMetadata(), client)
        }
        // All in one iteration.
        let puts = TxnRequest(success: (0..<9).map { .put(PutRequest(key: Bytes("k\($0)"), value: "v")) })
        let calls = [
            host.call(.put, put("k7", "first")), host.call(.txn, puts.encoded()),
            host.call(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l").encoded()), host.call(.put, put("k7", "last")),
        ]
        try host.run([.clients(loop: 0, calls.map(\.event))])
        func revisions(_ client: RecordingClient) throws -> [Int64] {
            try client.messages.flatMap { message in
                try Etcdserverpb_WatchResponse(decoding: message).events.map(\.kv.modRevision)
            }
        }
        #expect(try revisions(all) == [2] + Array(repeating: 3, count: 9) + Array(repeating: 4, count: 9) + [5])
        #expect(try revisions(one) == [2, 3, 4, 5])
        #expect(try revisions(unrelated).isEmpty)
        #expect(host.watches?.counts.slow == 0)
    }

    @Test("a leader responds to requests about leases and members that followers forward")
    func forwardedRequests() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 9, id: 7).encoded())
        let responses = try host.respond(to: [.renewLease(7), .renewLease(8), .promote(1, token: nil)])
        guard case .http(200, let renewed)? = responses[0], case .http(404, _)? = responses[1] else {
            Issue.record("\(responses)")
            return
        }
        #expect(LeaseTime.renewedTTL(renewed) == 9)
        #expect(responses[2] == .http(status: 404, body: "membership: ID not found"))
    }

    /// Otherwise a client could make any number of renewals wait for the leader.
    @Test("renewals count as handled when they have their response")
    func handledRenewals() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        // The leader has to ask for confirmation before it renews anything.
        host.time += 10_000_000_000
        host.responses = []
        let renewal = LeaseKeepAliveRequest(id: 7).encoded()
        let (id, event) = host.call(.leaseKeepAlive, renewal)
        let others = Array(
            repeating: ClientEvent.request(id, CheckedRequest(.leaseKeepAlive, renewal)), count: ClientCalls.requestsPerReport)
        try host.run([.clients(loop: 0, [event] + others)])
        let reports = host.responses.indices.filter { if case .handled(id, _) = host.responses[$0] { true } else { false } }
        #expect(reports == [ClientCalls.requestsPerReport + 1])
    }

    @Test("expired leases are revoked, and their keys are deleted")
    func leases() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 5, id: 7).encoded())
        _ = try host.response(to: .put, PutRequest(key: "k", value: "v", lease: 7).encoded())
        host.time += 4_000_000_000
        try host.run([.runPeriodicTasks(unixOffset: 0)])
        #expect(try value(try host.response(to: .range, RangeRequest(key: "k").encoded())) == "v")
        host.time += 3_000_000_000
        try host.run([.runPeriodicTasks(unixOffset: 0)])
        #expect(try value(try host.response(to: .range, RangeRequest(key: "k").encoded())) == nil)
    }

    @Test("a write that times out counts as failed, and no longer as pending")
    func failedProposals() throws {
        let host = try HostedMember()
        host.isLogPaused = true
        try host.run([.clients(loop: 0, [host.call(.put, put("k", "v")).event])])
        #expect(host.services?.pendingProposals == 1 && host.failedProposals == 0)
        host.time += 8_000_000_000
        try host.run([.tick(connections: [:])])
        #expect(host.services?.pendingProposals == 0 && host.failedProposals == 1)
    }

    /// Kubernetes writes with transactions of one comparison and one put. etcd counts them as ranges and puts.
    @Test("operations are counted as etcd counts them")
    func operationCounts() throws {
        let host = try HostedMember()
        let isNew = Compare(result: .equal, target: .version, key: "k", targetUnion: .version(0))
        let create = TxnRequest(compare: [isNew], success: [.put(PutRequest(key: "k", value: "v"))])
        _ = try #require(try host.response(to: .txn, create.encoded()))
        let twoPuts = TxnRequest(success: ["a", "b"].map { .put(PutRequest(key: $0, value: "v")) })
        _ = try #require(try host.response(to: .txn, twoPuts.encoded()))
        _ = try #require(try host.response(to: .deleteRange, DeleteRangeRequest(key: "a", rangeEnd: "z").encoded()))
        let counts = try #require(host.state).replica.apply.state.operations
        #expect(counts.ranges == 1 && counts.deletes == 1 && counts.transactions == 1)
    }

    @Test("the beginning and the end of a client's snapshot are reported for the log")
    func clientSnapshot() throws {
        let host = try HostedMember()
        try host.run([.clients(loop: 0, [host.call(.snapshot, Bytes()).event])])
        let ends: [Bool] = host.notices.compactMap { notice in
            if case .clientSnapshot(let size, _, let took) = notice, size > 0 { took != nil } else { nil }
        }
        #expect(ends == [false, true])
    }

    @Test("a restarted member that finds no leader reports that it could not publish itself")
    func publishingWithoutLeader() throws {
        let host = try HostedMember()
        try host.loseLeader()
        _ = try host.shutDown()
        let next = try HostedMember(host.disk.copy())
        for _ in 0..<20 {
            next.time += 500_000_000
            try next.run([.runPeriodicTasks(unixOffset: 0)])
        }
        let reports = next.notices.filter { if case .publishingTimedOut = $0 { true } else { false } }
        #expect(reports.count == 1)
    }

    @Test("the reason for refusing a change of the members is reported for the log")
    func refusedMembershipChange() throws {
        let host = try HostedMember()
        for port in 3380...3381 {
            var voter = WireWriter()
            voter.field(1, Bytes("http://127.0.0.1:\(port)"))
            _ = try host.response(to: .memberAdd, voter.bytes)
        }
        let errors: [EtcdError] = host.notices.compactMap { notice in
            if case .membershipChangeRefused(let change) = notice { change.error } else { nil }
        }
        #expect(errors == [.memberNotEnoughStarted])
    }

    /// Several programs may compact the same store.
    @Test("failed requests are reported for the log, except those for a compacted revision")
    func reportedFailures() throws {
        let host = try HostedMember()
        _ = try host.response(to: .put, put("k", "v"))
        _ = try host.response(to: .compact, CompactionRequest(revision: 2).encoded())
        _ = try host.response(to: .compact, CompactionRequest(revision: 2).encoded())
        _ = try host.response(to: .put, PutRequest(key: "k", value: "v", lease: 9).encoded())
        let failures: [EtcdError] = host.notices.compactMap { notice in
            if case .applied(let applied) = notice, case .failure(let error) = applied.outcome { error } else { nil }
        }
        #expect(failures == [.leaseNotFound])
    }

    /// The client may create the same keys again as soon as it has this response.
    @Test("the renewal of an expired lease is answered when the lease and its keys are gone")
    func lateRenewal() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 5, id: 7).encoded())
        _ = try host.response(to: .put, PutRequest(key: "k", value: "v", lease: 7).encoded())
        host.time += 6_000_000_000
        let client = RecordingClient()
        host.services?.keepAlive(CheckedRequest(.leaseKeepAlive, LeaseKeepAliveRequest(id: 7).encoded()), CallMetadata(), client)
        try host.run([.tick(connections: [:])])
        #expect(client.isOpen && client.messages.isEmpty)
        try host.run([.runPeriodicTasks(unixOffset: 0)])
        #expect(try value(try host.response(to: .range, RangeRequest(key: "k").encoded())) == nil)
        try host.run([.tick(connections: [:])])
        #expect(try client.messages.map { try Etcdserverpb_LeaseKeepAliveResponse(decoding: $0).ttl } == [0])
    }

    /// A follower has a limited number of requests under way. Renewals of expired leases used to delay all others.
    @Test("a forwarded renewal of an expired lease does not wait at the leader")
    func lateForwardedRenewal() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 5, id: 7).encoded())
        host.time += 6_000_000_000
        #expect(try host.respond(to: [.renewLease(7)]) == [.http(status: 409, body: "lease is being revoked")])
        try host.run([.runPeriodicTasks(unixOffset: 0)])
        #expect(try host.respond(to: [.renewLease(7)]) == [.http(status: 404, body: "lease not found")])
    }

    /// They would otherwise repeat the request every 50 ms, often with a new connection.
    @Test("the renewal of an expired lease waits at the leader if a member of Go etcd has forwarded it")
    func lateRenewalOfOtherMember() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 5, id: 7).encoded())
        host.time += 6_000_000_000
        #expect(try host.respond(to: [.renewLease(7, waits: true)]) == [nil])
        try host.run([.tick(connections: [:])])
        #expect(host.forwardedResponses.isEmpty)
        try host.run([.runPeriodicTasks(unixOffset: 0)])
        try host.run([.tick(connections: [:])])
        #expect(host.forwardedResponses == [0: .http(status: 404, body: "lease not found")])
    }

    @Test("a follower asks the leader about an expired lease again when the lease is revoked")
    func revocationOnFollower() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        let state = try #require(host.state)
        try host.run([.messages([Message(type: .heartbeat, to: state.raftStatus.id, from: 1, term: 9)])])
        #expect(state.raftStatus.lead == 1)
        let client = RecordingClient()
        host.services?.keepAlive(CheckedRequest(.leaseKeepAlive, LeaseKeepAliveRequest(id: 7).encoded()), CallMetadata(), client)
        try host.run([])
        try host.run([.leaderResponded(1, .http(status: 409, body: ""))])
        try host.run([.tick(connections: [:])])
        #expect(host.forwardedRequests == [.renewLease(7)])
        _ = try state.replica.apply.state.lessor.revoke(7)
        try host.run([.tick(connections: [:])])
        #expect(host.forwardedRequests == [.renewLease(7), .renewLease(7)])
        try host.run([.leaderResponded(2, .http(status: 404, body: ""))])
        #expect(try client.messages.map { try Etcdserverpb_LeaseKeepAliveResponse(decoding: $0).ttl } == [0])
    }

    @Test("the URLs of a new member may have white space around them, and may name sockets")
    func peerURLs() throws {
        let host = try HostedMember()
        var learner = WireWriter()
        learner.field(1, Bytes(" http://127.0.0.1:3380 "))
        learner.field(1, Bytes("unix:///run/etcd/member.sock"))
        learner.field(2, true)
        _ = try #require(try host.response(to: .memberAdd, learner.bytes))
        let members = try #require(host.state).membership.members
        #expect(members.contains { $0.peerURLs == ["http://127.0.0.1:3380", "unix:///run/etcd/member.sock"] })
    }

    /// Users of etcdctl may write a space after the comma between two URLs.
    @Test("the new URLs of a member may have white space around them, and keep their order")
    func updatedPeerURLs() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        var update = WireWriter()
        update.field(1, state.settings.services.memberID)
        for url in ["http://b:2380", " http://a:2380"] { update.field(2, Bytes(url)) }
        _ = try #require(try host.response(to: .memberUpdate, update.bytes))
        #expect(state.membership.members.map(\.peerURLs) == [["http://b:2380", "http://a:2380"]])
    }

    /// Members of Go etcd in the same cluster would have crashed.
    @Test(
        "peer URLs without a valid host and port are refused",
        arguments: [
            "", "http://::1:2380", "http://[::1:2380", "http://[x]:2380", "http://:2380", "http://a b:2380", "http://a", "http://a:65536",
            "http://a:2380/x", "ftp://a:2380", "http://[fe80::1%eth0]:2380", "http://[fe80::1%25a?]:2380",
            "http://[127.0.0.1]:2380",
        ])
    func invalidPeerURLs(url: String) throws {
        let host = try HostedMember()
        let id = try #require(host.state?.membership.members.first?.id)
        /// - Parameter field: the number of the field with the URLs.
        func error(_ rpc: RPC, id: MemberID, field: Int) -> EtcdError? {
            var request = WireWriter()
            request.field(1, id)
            if !url.isEmpty { request.field(field, Bytes(url)) }
            let client = RecordingClient()
            host.services?.call(rpc, request.bytes, CallMetadata(), client)
            return client.error
        }
        #expect(error(.memberAdd, id: 0, field: 1) == .memberBadURLs)
        #expect(error(.memberUpdate, id: id, field: 2) == .memberBadURLs)
        #expect(error(.memberUpdate, id: id + 1, field: 2) == .memberNotFound)
    }

    @Test("IPv6 addresses in brackets and names with hyphens are valid in peer URLs")
    func validPeerURLs() throws {
        let host = try HostedMember()
        var learner = WireWriter()
        for url in ["http://[::1]:3380", "https://etcd-1.example:2380", "http://[fe80::1%25eth0]:2380"] { learner.field(1, Bytes(url)) }
        learner.field(2, true)
        #expect(try host.response(to: .memberAdd, learner.bytes) != nil)
    }

    @Test("requests about which only the leader can decide fail after the request timeout, and name the reason")
    func withoutLeader() throws {
        let host = try HostedMember()
        try host.loseLeader()
        #expect(host.state?.raftStatus.lead == 0)
        let clients = [RPC.leaseTimeToLive, .leaseKeepAlive, .memberPromote].map { rpc in
            let client = RecordingClient()
            host.services?.call(rpc, [0x08, 7], CallMetadata(), client)
            return client
        }
        host.time += 8_000_000_000
        try host.run([.tick(connections: [:])])
        #expect(clients.map(\.error) == [.noLeader, .noLeader, .noLeader])
    }

    /// A follower's lessor only knows the granted time. A call that had waited while leadership moved used to get that.
    @Test("the remaining time of a lease comes only from the leader's lessor")
    func remainingTime() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        let state = try #require(host.state)
        let client = RecordingClient()
        state.replica.apply.state.lessor.demote()
        host.services?.call(.leaseTimeToLive, LeaseQuery(7, wantsKeys: false).encoded, CallMetadata(), client)
        try host.run([])
        #expect(client.isOpen && client.messages.isEmpty)
        state.replica.apply.state.lessor.promote(extension: .zero, now: Instant(nanoseconds: host.time))
        host.time += 20_000_000
        try host.run([.tick(connections: [:])])
        #expect(try client.messages.map { try Etcdserverpb_LeaseTimeToLiveResponse(decoding: $0).ttl } == [59])
    }

    /// A follower used to check the permission only for the keys that it knew when the request arrived.
    @Test("a follower names the keys of a lease only if the caller may read them", arguments: [("a/2", true), ("b", false)])
    func forwardedKeys(attached: Bytes, isPermitted: Bool) throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        for key in ["a/1", attached] { _ = try host.response(to: .put, PutRequest(key: key, value: "v", lease: 7).encoded()) }
        let fromLeader = try #require(try host.respond(to: [.timeToLive(7, wantsKeys: true)])[0])
        // This member now becomes a follower that has not applied the second put yet.
        _ = try host.response(to: .put, put(attached, "v"))
        let state = try #require(host.state)
        let role = Role(name: "r", permissions: [Permission(kind: .read, range: KeyRange(key: "a/", end: "a0"))])
        state.replica.apply.state.auth = AuthStore(isEnabled: true, revision: 2, users: [User(name: "u", roles: ["r"])], roles: [role])
        state.replica.apply.state.tokens.assign("t.1", to: "u", now: Instant(nanoseconds: host.time))
        try host.run([.messages([Message(type: .heartbeat, to: state.raftStatus.id, from: 99, term: 100)])])
        let client = RecordingClient()
        host.services?.call(.leaseTimeToLive, LeaseQuery(7, wantsKeys: true).encoded, CallMetadata(token: "t.1"), client)
        try host.run([])
        // The response to the first forwarded request.
        try host.run([.leaderResponded(1, fromLeader)])
        #expect(client.isOpen)
        // The leader has failed, so this member must lead to know the newest permissions.
        try host.run([.campaign])
        #expect(try client.messages.map { try Etcdserverpb_LeaseTimeToLiveResponse(decoding: $0).keys.count } == (isPermitted ? [2] : []))
        #expect(client.error == (isPermitted ? nil : .permissionDenied))
    }

    @Test("the response to a renewal has the revision at which the request arrived")
    func renewalRevision() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        let state = try #require(host.state)
        let client = RecordingClient()
        // The renewal has to wait until the lessor is the primary.
        state.replica.apply.state.lessor.demote()
        host.services?.keepAlive(CheckedRequest(.leaseKeepAlive, LeaseKeepAliveRequest(id: 7).encoded()), CallMetadata(), client)
        _ = try host.response(to: .put, put("k", "v"))
        #expect(client.messages.isEmpty)
        state.replica.apply.state.lessor.promote(extension: .zero, now: Instant(nanoseconds: host.time))
        try host.run([.tick(connections: [:])])
        let responses = try client.messages.map { try Etcdserverpb_LeaseKeepAliveResponse(decoding: $0) }
        #expect(responses.map(\.header.revision) == [1] && responses.map(\.ttl) == [60])
    }

    /// Go's members without the feature gate `LeaseCheckpoint` renew a lease only for the time in its last checkpoint.
    @Test("leases get checkpoints while all members are known to support them, and otherwise lose them")
    func automaticCheckpoints() throws {
        let host = try HostedMember()
        var checkpoint: Int64? { host.state?.lessor.leases[7]?.checkpointedTTL }
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 10_000, id: 7).encoded())
        func pass(seconds: UInt64, supporting: Set<MemberID> = []) throws {
            try host.run([.runPeriodicTasks(unixOffset: 0, supportingCheckpoints: supporting)])
            host.time += seconds * 1_000_000_000
            try host.run([.runPeriodicTasks(unixOffset: 0, supportingCheckpoints: supporting)])
        }
        try pass(seconds: 300)
        #expect(checkpoint == 9700)

        var learner = WireWriter()
        learner.field(1, Bytes("http://127.0.0.1:3380"))
        learner.field(2, true)
        _ = try #require(try host.response(to: .memberAdd, learner.bytes))
        let state = try #require(host.state)
        let others = state.membership.members.map(\.id).filter { $0 != state.settings.services.memberID }
        #expect(others.count == 1)
        try pass(seconds: 300)
        #expect(checkpoint == 0)
        try pass(seconds: 300, supporting: Set(others))
        #expect(checkpoint == 9100)
    }

    /// This happens to the watch of a client that waits for a lock. The member used to crash at the next change of the key.
    @Test("a watch may end while it receives past events")
    func endingWatch() throws {
        let host = try HostedMember()
        _ = try host.response(to: .put, put("k", "a"))
        let listener = OneEventListener(host)
        host.watches?.received(.create(WatchCreateRequest(key: "k", startRevision: 2)), CallMetadata(), listener)
        #expect(listener.messages == 2 && !listener.isOpen)
        _ = try host.response(to: .put, put("k", "b"))
        #expect(listener.messages == 2)
        #expect(host.watches?.counts.watchers == 0)
    }

    /// Its key used to stay in the queue for as long as the lease was renewed, and nobody else got the lock.
    @Test("a client that leaves while it enters a lock's queue does not stay in it")
    func leftQueue() throws {
        let host = try HostedMember()
        func lock(_ lease: LeaseID) throws -> (id: CallID, event: ClientEvent) {
            _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: lease).encoded())
            var writer = WireWriter()
            writer.field(1, Bytes("lock"))
            writer.field(2, lease)
            return host.call(.lock, writer.bytes)
        }
        let (owner, left, last) = (try lock(7), try lock(8), try lock(9))
        try host.run([.clients(loop: 0, [owner.event])])
        host.isLogPaused = true
        try host.run([.clients(loop: 0, [left.event])])
        try host.run([.clients(loop: 0, [.closed(left.id)])])
        host.isLogPaused = false
        try host.run([])
        try host.run([.clients(loop: 0, [last.event])])
        _ = try host.response(to: .leaseRevoke, LeaseRevokeRequest(id: 7).encoded())
        #expect(host.responses.contains { if case .success(last.id, _) = $0 { true } else { false } })
    }

    /// As a client can cancel its calls at once, they must count until the member has dropped them.
    @Test("large writes of a client that wait for the log are limited by their bytes; small ones and those of others still pass")
    func requestMemory() throws {
        let host = try HostedMember()
        host.isLogPaused = true
        var sent = 0
        while host.responses.isEmpty, sent < 1000 {
            let (id, event) = host.call(.put, put("k", Bytes(Array(repeating: 0, count: 1_000_000))))
            try host.run([.clients(loop: 0, [event])])
            if host.responses.isEmpty { try host.run([.clients(loop: 0, [.closed(id)])]) }
            sent += 1
        }
        // Half of 256 MiB.
        #expect(sent == 135)
        guard case .end(_, .requestTooManyRequests?)? = host.responses.last else {
            Issue.record("\(host.responses.count) responses")
            return
        }
        #expect(try value(try host.response(to: .range, RangeRequest(key: "k", serializable: true).encoded())) == nil)
        host.responses = []
        let other = ClientCall(
            CheckedRequest(.put, put("k", Bytes(Array(repeating: 0, count: 1_000_000)))), CallMetadata(), connection: 99_999, trace: nil)
        try host.run([.clients(loop: 0, [.connected(99_999, CallerName(user: nil, address: "other")), .call(9999, other)])])
        #expect(host.responses.isEmpty)
        host.isLogPaused = false
        try host.run([])
        #expect(try host.response(to: .put, put("k", "v")) != nil)
    }

    /// During a defragmentation, a client could otherwise fill the memory with changes that wait for the database.
    @Test("while many changes wait for the database, further writes wait, too")
    func slowDatabase() throws {
        let host = try HostedMember()
        host.state?.replica.applySettings.uncommittedBytesMax = 1000
        host.isDatabasePaused = true
        #expect(try host.response(to: .put, put("k", Bytes([UInt8](repeating: 1, count: 2000)))) != nil)
        let (id, event) = host.call(.put, put("late", "v"))
        try host.run([.clients(loop: 0, [event])])
        func isAnswered() -> Bool { host.responses.contains { if case .success(id, _) = $0 { true } else { false } } }
        #expect(!isAnswered())
        #expect(try host.response(to: .range, RangeRequest(key: "k").encoded()) != nil)
        host.isDatabasePaused = false
        try host.run([.seal])
        #expect(isAnswered())
    }

    @Test("a member that stops ends calls that wait for another thread, too")
    func stopWithJobs() throws {
        let host = try HostedMember()
        host.areJobsPaused = true
        let (id, event) = host.call(.hashKV, Bytes())
        try host.run([.clients(loop: 0, [event])])
        #expect(host.responses.isEmpty)
        let effects = try #require(host.stop())
        guard case .end(id, .stopped?)? = effects.first else {
            Issue.record("\(effects)")
            return
        }
    }

    @Test("a member that stops ends all waiting calls")
    func stop() throws {
        let host = try HostedMember()
        host.isLogPaused = true
        let (id, event) = host.call(.put, put("k", "v"))
        try host.run([.clients(loop: 0, [event])])
        let effects = try #require(host.stop())
        guard case .end(id, let error?)? = effects.first else {
            Issue.record("\(effects)")
            return
        }
        #expect(error == .stopped)
    }
}

/// Ends after two messages: the confirmation of the watch, and one event.
private final class OneEventListener: ResponseWriter {
    private(set) var messages = 0
    private(set) var isOpen = true
    private weak var host: HostedMember?
    let queuedBytes = 0

    init(_ host: HostedMember) { self.host = host }

    func send(_ message: Bytes) {
        messages += 1
        guard messages == 2 else { return }
        isOpen = false
        host?.services?.clientLeft(self)
    }

    func finish(_ error: EtcdError?) { isOpen = false }
}

import EtcdAuth
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

/// Tests behaviour that depends on several parts of the member.
@Suite("Services")
struct ServicesTests {
    private func isEnd(_ response: ClientResponse, of call: CallID) -> Bool {
        switch response {
        case .success(call, _), .end(call, _): true
        default: false
        }
    }

    /// All RPCs except reflection, which the client listener serves itself.
    private static let served = RPC.allCases.filter { $0 != .reflectionV1 && $0 != .reflectionV1Alpha }

    @Test("the deepest transaction that a member accepts is applied, although its entry adds a level")
    func deepestTransaction() throws {
        let host = try HostedMember()
        var txn = TxnRequest(compare: [Compare(key: "k", targetUnion: .version(0))])
        for _ in 0..<49 { txn = TxnRequest(success: [.txn(txn)]) }
        txn.success.append(.put(PutRequest(key: "k", value: "v")))
        #expect(try host.response(to: .txn, txn.encoded()) != nil)
        #expect(host.state?.view.latestRevision == 2)
    }

    @Test(
        "unknown fields and those of the wrong type are skipped",
        arguments: [RPC.memberList, .leaseTimeToLive, .hashKV, .healthCheck])
    func unknownFields(rpc: RPC) throws {
        // Field 1 as four bytes, and field 9 with bytes that are no text.
        #expect(try HostedMember().response(to: rpc, Bytes([13, 0, 0, 0, 0, 74, 1, 0xFF])) != nil)
    }

    @Test("every RPC has a service, and every unary call ends", arguments: served)
    func routing(rpc: RPC) throws {
        let host = try HostedMember()
        let (id, event) = host.call(rpc, Bytes())
        try host.run([.clients(loop: 0, [event])])
        if rpc.isUnary { #expect(host.responses.count { isEnd($0, of: id) } == 1) }
        for case .end(id, let error?) in host.responses { #expect(error.code != .unimplemented) }
    }

    /// A transaction with a compare whose result and target are -1, in five bytes each. When it is encoded again, it is nine bytes
    /// longer, as many as `fieldsOfOtherTypes` adds.
    private static let shortTxn: Bytes = {
        let compare: [UInt8] = [8, 0xff, 0xff, 0xff, 0xff, 0x0f, 0x10, 0xff, 0xff, 0xff, 0xff, 0x0f, 0x1a, 0x81, 0, 0x6b]
        return Bytes(TxnRequest(success: [.put(PutRequest(key: "k"))]).encoded().array + [0x0a, UInt8(compare.count)] + compare)
    }()

    /// Members of Go etcd 3.6 ended when they applied such an entry, and those of 3.5 ignored it.
    @Test(
        "a field whose type is not that of the request does not enter the log",
        arguments: [
            (.put, PutRequest(key: "k", value: "v").encoded()), (.deleteRange, DeleteRangeRequest(key: "k").encoded()),
            (.txn, TxnRequest(success: [.put(PutRequest(key: "k"))]).encoded()), (.compact, CompactionRequest(revision: 1).encoded()),
            (.leaseRevoke, LeaseRevokeRequest(id: 1).encoded()), (.alarm, AlarmRequest(action: .activate, alarm: .noSpace).encoded()),
            (.authRoleAdd, [0x0a, 1, 0x72]), (.authUserAdd, [0x0a, 1, 0x75, 0x1a, 2, 8, 1]), (.txn, shortTxn),
        ] as [(RPC, Bytes)])
    func fieldsOfOtherTypes(rpc: RPC, request: Bytes) throws {
        let host = try HostedMember()
        // No request has eight bytes in field 1.
        let extended = Bytes(request.array + [0x09] + Array("unlikely".utf8))
        _ = try host.response(to: rpc, extended)
        let state = try #require(host.state)
        let last = state.replica.apply.state.lastRequest
        let data = try #require(last).data
        guard case .replicated(let kind) = rpc.effect else { throw EtcdError.unknownMethod }
        #expect(try InternalRaftRequest(decoding: data).body.kind == kind)
        #expect(!data.description.contains("unlikely"))
    }

    @Test("an unknown alarm, which would end members of Go etcd 3.5, is refused")
    func unknownAlarm() throws {
        let host = try HostedMember()
        for number in [1, 2, 3, -1] {
            let request = AlarmRequest(action: .activate, alarm: AlarmType(rawValue: number))
            host.responses = []
            let response = try host.response(to: .alarm, request.encoded())
            #expect((response != nil) == (number == 1 || number == 2))
        }
    }

    @Test("an event loop can ask for the user of a token")
    func tokens() throws {
        let host = try HostedMember()
        func user(of token: String) throws -> String? {
            host.responses = []
            try host.run([.clients(loop: 0, [.token(7, token)])])
            #expect(host.responses.count == 1)
            for case .user(7, let user) in host.responses { return user }
            return nil
        }
        #expect(try user(of: "t.1") == nil, "authentication is off")
        let root = Array("root".utf8)
        for (rpc, request) in [
            (.authUserAdd, [0x0a, 4] + root + [0x1a, 2, 8, 1]), (.authRoleAdd, [0x0a, 4] + root),
            (.authUserGrantRole, [0x0a, 4] + root + [0x12, 4] + root), (.authEnable, []),
        ] as [(RPC, [UInt8])] {
            #expect(try host.response(to: rpc, Bytes(request)) != nil, "\(rpc)")
        }
        let state = try #require(host.state)
        state.replica.apply.state.tokens.assign("t.1", to: "u", now: Instant(nanoseconds: host.time))
        #expect(try user(of: "t.1") == "u")
        #expect(try user(of: "x.1") == nil)
    }

    /// It used to wait for the next tick, while later requests of the same stream passed it.
    @Test("a call with a new token continues as soon as the entry with the token is applied")
    func newToken() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        let client = RecordingClient()
        state.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "root", roles: ["root"])], roles: [])
        let token = "t.\(state.appliedIndex)"
        host.services?.call(.status, Bytes(), CallMetadata(token: token), client)
        // The read index stays unanswered, as on a follower.
        #expect(host.services?.shared.reads.takeRequests().count == 1)
        try host.run([])
        #expect(client.isOpen && client.messages.isEmpty)
        // An entry of another member, to which this member has nothing to respond.
        state.replica.apply.state.tokens.assign(token, to: "root", now: Instant(nanoseconds: host.time))
        let request = InternalRaftRequest(header: RequestHeader(id: 1), body: .leaseCheckpoint(LeaseCheckpointRequest()))
        state.replica.consensus.propose(Proposal(data: request.encoded()))
        try host.run([])
        #expect(client.messages.count == 1)
    }

    @Test("a token beyond the log is refused by a read index that follows the call, and not by an earlier one")
    func tokenFromBeforeRestore() throws {
        let host = try HostedMember()
        let services = try #require(host.services)
        host.state?.replica.apply.state.auth = AuthStore(isEnabled: true, revision: 2, users: [], roles: [])
        let (first, second) = (RecordingClient(), RecordingClient())
        services.call(.status, Bytes(), CallMetadata(token: "t.1000000"), first)
        let earlier = services.shared.reads.takeRequests()
        services.call(.status, Bytes(), CallMetadata(token: "t.1000000"), second)
        services.readIndexesConfirmed(earlier.map { ($0, .confirmed(ReadIndex(index: 1, receivedAt: Instant(nanoseconds: host.time)))) })
        services.resumeRequests()
        #expect(first.error == .invalidAuthToken && second.isOpen)
        try host.run([])
        #expect(second.error == .invalidAuthToken)
    }

    /// The call used to wait for the token until the request timeout. A client with several endpoints can try another member at once.
    @Test("a call that a member does not serve does not wait for its token")
    func newTokenAtLearner() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        state.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "root", roles: ["root"])], roles: [])
        host.services?.isLearner = true
        for (rpc, error) in [(.put, .notSupportedForLearner), (.status, nil)] as [(RPC, EtcdError?)] {
            let client = RecordingClient()
            host.services?.call(rpc, Bytes(), CallMetadata(token: "t.1000000"), client)
            #expect(client.error == error && client.isOpen == (error == nil))
        }
    }

    @Test("a call that requires a leader does not wait for its token without one", arguments: [RPC.put, .watch, .leaseKeepAlive])
    func newTokenWithoutLeader(rpc: RPC) throws {
        let host = try HostedMember()
        try host.loseLeader()
        let state = try #require(host.state)
        state.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "root", roles: ["root"])], roles: [])
        let client = RecordingClient()
        let caller = CallMetadata(token: "t.1000000", requiresLeader: true)
        switch rpc {
        case .watch:
            host.services?.watch(CheckedRequest(.watch, WatchRequest.create(WatchCreateRequest(key: "k")).encoded()), caller, client)
        case .leaseKeepAlive: host.services?.keepAlive(CheckedRequest(.leaseKeepAlive, [0x08, 7]), caller, client)
        default: host.services?.call(rpc, Bytes(), caller, client)
        }
        #expect(client.error == .noLeader)
    }

    /// A token from before a restore may have an index that this member reaches much later.
    @Test("a client can log in with a token that this member does not know")
    func unknownToken() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        state.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "root", roles: ["root"])], roles: [])
        let client = RecordingClient()
        let login = Bytes([0x0a, 4] + Array("root".utf8))
        host.services?.call(.authenticate, login, CallMetadata(token: "t.1000000"), client)
        try host.run([])
        #expect(client.error == .authFailed)
    }

    /// A leader with a slow disk is in this state as long as clients write. Promotions used to time out then.
    @Test("a promotion waits only for entries that were committed before it")
    func promotionUnderLoad() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        for key in 100..<200 { _ = try host.response(to: .put, PutRequest(key: Bytes("\(key)"), value: "v").encoded()) }
        state.replica.apply.state.limits.keysPerSlice = 1
        host.endsWithMore = true
        /// Deletes ten keys, which takes several iterations.
        func delete(_ tens: Int) -> ClientEvent {
            host.call(.deleteRange, DeleteRangeRequest(key: Bytes("\(tens)0"), rangeEnd: Bytes("\(tens + 1)0")).encoded()).event
        }
        try host.run([.clients(loop: 0, [delete(10)])])
        let (id, promotion) = host.call(.memberPromote, [0x08, 1])
        try host.run([.clients(loop: 0, [promotion])])
        for tens in 11..<19 {
            #expect(state.appliedIndex < state.raftStatus.commit)
            try host.run([.clients(loop: 0, [delete(tens)]), .tick(connections: [:])])
        }
        #expect(state.appliedIndex < state.raftStatus.commit)
        let errors = host.responses.compactMap { response -> EtcdError? in if case .end(id, let error) = response { error } else { nil } }
        #expect(errors == [.memberNotFound])
    }

    @Test("alarms are read when all earlier entries are applied")
    func alarms() throws {
        let host = try HostedMember()
        let client = RecordingClient()
        host.services?.call(.alarm, Bytes(), CallMetadata(), client)
        #expect(client.messages.isEmpty)
        try host.run([])
        #expect(client.messages.count == 1)
    }

    @Test("the member reports the sizes and watchers of prefixes")
    func prefixUsage() throws {
        let host = try HostedMember()
        for key in ["a/1", "a/2", "b/1"] as [Bytes] { _ = try host.response(to: .put, PutRequest(key: key, value: "v").encoded()) }
        let watcher = RecordingClient()
        host.watches?.received(.create(WatchCreateRequest(key: "a/", rangeEnd: "a0")), CallMetadata(), watcher)
        host.watches?.received(.create(WatchCreateRequest(key: "w/1")), CallMetadata(), watcher)
        func usage() throws -> [Swiftetcd_PrefixUsage] {
            let response = try #require(try host.response(to: .prefixUsage, [0x08, 1]))
            return try Swiftetcd_PrefixUsageResponse(decoding: response).prefixes
        }
        let prefixes = try usage()
        #expect(prefixes.map { Bytes(Array($0.prefix)) } == ["a/", "b/", "w/"])
        #expect(prefixes.map(\.keys) == [2, 1, 0] && prefixes.map(\.watchers) == [1, 0, 1])
        #expect(prefixes[0].storedBytes > prefixes[1].storedBytes)
        #expect(try host.response(to: .prefixUsage, Bytes()) == nil, "the depth is missing")
    }

    @Test("the sizes of prefixes are computed again only after 50 times as long as the last computation took")
    func prefixUsagePause() throws {
        let host = try HostedMember()
        host.jobKinds = []
        host.areJobsPaused = true
        #expect(try host.response(to: .prefixUsage, [0x08, 1]) == nil)
        host.time += 100_000_000
        host.areJobsPaused = false
        try host.run([])
        host.time += 4_900_000_000
        #expect(try host.response(to: .prefixUsage, [0x08, 1]) != nil && host.jobKinds == [.hash])
        host.time += 200_000_000
        #expect(try host.response(to: .prefixUsage, [0x08, 1]) != nil && host.jobKinds == [.hash, .hash])
    }

    @Test("a call does not wait long for the sizes of prefixes in a large store")
    func prefixUsageTimeout() throws {
        let host = try HostedMember()
        host.areJobsPaused = true
        let (id, event) = host.call(.prefixUsage, [0x08, 1])
        try host.run([.clients(loop: 0, [event])])
        #expect(!host.responses.contains { isEnd($0, of: id) })
        host.services?.expire(now: Instant(nanoseconds: host.time + 3_000_000_000))
        try host.run([])
        #expect(host.responses.contains { isEnd($0, of: id) })
    }

    /// A request for the lock "l". Every caller gets a lease of its own.
    private let lock: Bytes = [0x0a, 1, UInt8(ascii: "l")]

    /// The key of the lock in the last response.
    private func lastKey(_ host: HostedMember) throws -> Bytes {
        let messages = host.responses.compactMap { if case .success(_, let message) = $0 { message } else { nil } }
        return Bytes(Array(try V3lockpb_LockResponse(decoding: try #require(messages.last)).key))
    }

    @Test("a lock passes to the next waiting caller when its holder releases it")
    func locks() throws {
        let host = try HostedMember()
        let (first, second) = (host.call(.lock, lock), host.call(.lock, lock))
        try host.run([.clients(loop: 0, [first.event])])
        let held = try lastKey(host)
        try host.run([.clients(loop: 0, [second.event])])
        #expect(!host.responses.contains { isEnd($0, of: second.id) })
        // Unlock requests have the key in the field where lock requests have the name.
        let unlock = host.call(.unlock, Bytes([0x0a, UInt8(held.count)] + held.array))
        try host.run([.clients(loop: 0, [unlock.event])])
        #expect(host.responses.contains { isEnd($0, of: second.id) })
    }

    /// When thousands of calls entered a queue, each used to read all keys of those before it.
    @Test("a call that enters a long queue waits for the call before it, and does not read the others' keys")
    func longQueue() throws {
        let host = try HostedMember()
        // The member's own thread reads up to 1,000 keys.
        for batch in 0..<11 {
            let puts = TxnRequest(success: (0..<100).map { .put(PutRequest(key: Bytes("l/\(batch)-\($0)"), value: "v")) })
            _ = try host.response(to: .txn, puts.encoded())
        }
        let (first, second) = (host.call(.lock, lock), host.call(.lock, lock))
        try host.run([.clients(loop: 0, [first.event])])
        host.jobKinds = []
        try host.run([.clients(loop: 0, [second.event])])
        #expect(host.jobKinds.isEmpty)
        #expect(!host.responses.contains { isEnd($0, of: first.id) || isEnd($0, of: second.id) })
    }

    @Test("a call that waits for a lock goes on waiting for its holder when the call before it gives up")
    func predecessorLeaves() throws {
        let host = try HostedMember()
        let (holder, left, last) = (host.call(.lock, lock), host.call(.lock, lock), host.call(.lock, lock))
        try host.run([.clients(loop: 0, [holder.event])])
        let held = try lastKey(host)
        for call in [left, last] { try host.run([.clients(loop: 0, [call.event])]) }
        try host.run([.clients(loop: 0, [.closed(left.id)])])
        #expect(!host.responses.contains { isEnd($0, of: last.id) })
        _ = try host.response(to: .deleteRange, DeleteRangeRequest(key: held).encoded())
        #expect(host.responses.contains { isEnd($0, of: last.id) })
    }

    @Test("calls that wait for a lock end before the member stops, and their keys are deleted")
    func draining() throws {
        let host = try HostedMember()
        let (first, second) = (host.call(.lock, lock), host.call(.lock, lock))
        try host.run([.clients(loop: 0, [first.event])])
        try host.run([.clients(loop: 0, [second.event])])
        try host.run([.beginDraining])
        try host.run([])
        guard case .end(second.id, .stopped?)? = host.responses.last else {
            Issue.record("\(host.responses)")
            return
        }
        let left = try host.response(to: .range, RangeRequest(key: "l/", rangeEnd: "l0", countOnly: true).encoded())
        #expect(try RangeResponse(decoding: try #require(left)).count == 1)
    }
}

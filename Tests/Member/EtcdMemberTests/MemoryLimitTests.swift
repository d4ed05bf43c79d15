import EtcdAdmission
import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdSimulatedDisk
import Testing

@testable import EtcdMember

@Suite("A member with a limit of memory")
struct MemoryLimitTests {
    private let host: HostedMember

    init() throws { host = try HostedMember() }

    /// Below 64 MiB, the store and the responses get half of the limit.
    private func limit(room: Int) throws {
        try host.run([.seal, .memoryChanged(MemoryBudget(limitBytes: 2 * room, messageBytes: 1 << 20))])
    }

    private func error(_ rpc: RPC, _ request: Bytes) throws -> EtcdError? {
        host.responses = []
        if try host.response(to: rpc, request) != nil { return nil }
        for case .end(_, let error) in host.responses { return error }
        return .timeout
    }

    private func put(_ key: Bytes, lease: LeaseID = 0) -> RequestOp { .put(PutRequest(key: key, value: "v", lease: lease)) }
    private func isRefused(_ operation: RequestOp) throws -> Bool {
        try error(.txn, TxnRequest(success: [operation]).encoded()) == .noMemory
    }
    private var codes: [Finding.Code] { host.state?.findings.map(\.code).filter { $0.rawValue.hasPrefix("memory") } ?? [] }

    private func fill(_ count: Int, bytes: Int) throws {
        for number in 0..<count {
            let request = PutRequest(key: Bytes("k\(1000 + number)"), value: Bytes([UInt8](repeating: 1, count: bytes)))
            try #require(try error(.put, request.encoded()) == nil)
        }
    }

    @Test("it warns, then refuses new keys, then all puts, and takes them again after a compaction")
    func growingStore() throws {
        try #require(try error(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 7).encoded()) == nil)
        try fill(500, bytes: 1)
        let bytes = try #require(host.state?.storeBytes)
        try limit(room: bytes * 100 / 60)
        #expect(try codes == [.memoryFilling] && !isRefused(put("first")))

        try limit(room: bytes * 100 / 72)
        #expect(try codes == [.memoryFull] && isRefused(put("new")) && isRefused(.txn(TxnRequest(failure: [put("new")]))))
        #expect(try error(.put, PutRequest(key: "new").encoded()) == .noMemory)
        #expect(try !isRefused(put("first")) && !isRefused(put("lock", lease: 7)))
        #expect(try error(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 8).encoded()) == nil)
        #expect(host.state?.replica.isOverfull == false)

        try limit(room: bytes)
        #expect(host.state?.replica.isOverfull == true)
        #expect(try isRefused(put("first")) && isRefused(put("lock", lease: 7)) && !isRefused(put("compact_rev_key")))
        #expect(try error(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 9).encoded()) == .noMemory)
        #expect(try error(.range, RangeRequest(key: "first").encoded()) == nil)
        #expect(try error(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l").encoded()) == nil)
        #expect(try error(.deleteRange, DeleteRangeRequest(key: "first").encoded()) == nil)
        #expect(try error(.compact, CompactionRequest(revision: try #require(host.state?.latestRevision)).encoded()) == nil)
        for _ in 0..<10 { try host.run([.compactionSlice]) }
        #expect(try codes.isEmpty && !isRefused(put("new")))
    }

    @Test("the advice names no compaction that would be refused")
    func adviceAfterACompaction() throws {
        try fill(500, bytes: 1)
        try limit(room: try #require(host.state?.storeBytes))
        #expect(host.state?.memoryFinding?.remedy.commands == ["etcdctl compaction --physical 501"])
        #expect(try error(.compact, CompactionRequest(revision: 501).encoded()) == nil)
        #expect(host.state?.memoryFinding?.remedy.commands == ["etcdctl du"])
    }

    @Test("a flood of watchers is refused after a warning, and stops no writes", arguments: [0, 3000])
    func watchers(keyBytes: Int) throws {
        try limit(room: 1 << 20)
        let client = RecordingClient()
        func send(_ request: WatchRequest) throws -> WatchResponse {
            host.watches?.received(request, CallMetadata(), client)
            return try WatchResponse(decoding: try #require(client.messages.last))
        }
        let create = WatchRequest.create(WatchCreateRequest(key: Bytes("k" + String(repeating: "x", count: keyBytes))))
        let accepted = try (0..<2000).count { _ in try !send(create).canceled }
        #expect((600_000..<700_000).contains(accepted * (400 + keyBytes)))
        #expect(try send(create).cancelReason.contains("memory limit"))
        #expect(try codes == [.memoryFilling] && !isRefused(put("new")))
        for id in 0..<accepted { _ = try send(.cancel(watchID: Int64(id))) }
        #expect(host.state?.memory.watcherBytes == 0)
    }

    @Test("a store that is full of keys can still be watched")
    func watchingAFullStore() throws {
        try fill(500, bytes: 1)
        try limit(room: try #require(host.state?.storeBytes))
        let client = RecordingClient()
        host.watches?.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), client)
        #expect(try !WatchResponse(decoding: try #require(client.messages.last)).canceled)
    }

    @Test("writes wait while an old view keeps too much of the index, but not for ever", arguments: [false, true])
    func oldView(isDropped: Bool) throws {
        try fill(200, bytes: 1)
        host.state?.replica.copies.bytesMax = 1000
        var view = host.state?.view
        #expect(try error(.put, PutRequest(key: "k1000").encoded()) == nil)
        #expect(try error(.put, PutRequest(key: "k1199").encoded()) != nil && host.responses.isEmpty)
        try host.run([.tick(connections: [:])])
        #expect(view?.contains("k1000") == true)
        if isDropped { view = nil } else { host.time += 16_000_000_000 }
        try host.run([.tick(connections: [:])])
        #expect(try error(.put, PutRequest(key: "k1100").encoded()) == nil)
        withExtendedLifetime(view) {}
    }

    @Test("a compaction waits for an old view before the writes have to, but not for ever", arguments: [false, true])
    func compactionBesideAnOldView(isDropped: Bool) throws {
        for _ in 0..<2 { try fill(300, bytes: 1) }
        host.state?.replica.applySettings.compactionRowsMax = 10
        let bytes = try #require(host.state?.indexBytes)
        host.state?.replica.copies.bytesMax = bytes / 2
        var view = host.state?.view
        #expect(try error(.compact, CompactionRequest(revision: 601).encoded()) == nil)
        // The notice about the compaction has a view, too.
        host.notices = []
        for _ in 0..<100 { try host.run([.compactionSlice]) }
        #expect(host.state?.replica.isCompacting == true && host.state?.replica.holdsWrites == false)
        try host.run([.tick(connections: [:])])
        #expect(view?.contains("k1000") == true)
        if isDropped { view = nil } else { host.time += 16_000_000_000 }
        try host.run([.tick(connections: [:])])
        host.state?.replica.copies.bytesMax = bytes * 3 / 2
        for _ in 0..<100 { try host.run([.compactionSlice]) }
        #expect(host.state?.replica.isCompacting == false)
        withExtendedLifetime(view) {}
    }

    @Test("a delete that could never fit is refused, also in a transaction, and a part of it is taken")
    func largeDelete() throws {
        for group in 10..<50 {
            let puts = (100..<200).map { put(Bytes("k\(group)\($0)" + String(repeating: "x", count: 300))) }
            try #require(try error(.txn, TxnRequest(success: puts).encoded()) == nil)
        }
        try limit(room: 5 << 20)
        let all = DeleteRangeRequest(key: "k", rangeEnd: "l")
        #expect(try error(.deleteRange, all.encoded())?.message.contains("delete smaller ranges") == true)
        #expect(try error(.txn, TxnRequest(success: [.deleteRange(all)]).encoded())?.code == .resourceExhausted)
        #expect(try error(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "k3").encoded()) == nil)
    }

    @Test("a delete of a few long keys is measured, too")
    func longKeys() throws {
        for number in 10..<40 { try #require(try !isRefused(put(Bytes("k\(number)" + String(repeating: "x", count: 50_000))))) }
        try limit(room: 5 << 20)
        #expect(try error(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l").encoded())?.code == .resourceExhausted)
        #expect(try error(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "k2").encoded()) == nil)
    }

    @Test("a lease stops growing while its end still fits, and other writes go on")
    func largeLease() throws {
        for id: LeaseID in [7, 8] { try #require(try error(.leaseGrant, LeaseGrantRequest(ttl: 100, id: id).encoded()) == nil) }
        try limit(room: 5 << 20)
        func add(_ group: Int) throws -> EtcdError? {
            try error(.txn, TxnRequest(success: (100..<200).map { put(Bytes("k\(group)/\($0)"), lease: 7) }).encoded())
        }
        let groups = try #require(try (100..<200).first { try add($0) != nil }) - 100
        try host.run([.tick(connections: [:])])
        let state = try #require(host.state)
        #expect(try add(200) == .leaseTooLarge && groups > 20)
        #expect(state.memory.leaseEndBytes > 0 && codes == [.memoryFilling])
        #expect(
            state.storeBytes - state.memory.leaseEndBytes + StoreView.deletionBytes(keys: 100 * groups, keyBytes: 800 * groups) < 5 << 20)
        for other in [put("k100/100", lease: 7), put("new", lease: 8), put("plain")] {
            #expect(try error(.txn, TxnRequest(success: [other]).encoded()) == nil)
        }
        #expect(try error(.leaseRevoke, LeaseRevokeRequest(id: 7).encoded()) == nil)
        try host.run([.tick(connections: [:])])
        #expect(state.memory.leaseEndBytes == 0)
    }

    @Test("a burst of requests borrows the memory for reads while that is unused", arguments: [(0, 35), (20, 15), (40, 7)])
    func burst(unreadMebibytes: Int, taken: Int) throws {
        let memory = try #require(host.services?.admission.memory)
        let unread = memory.events.account(of: CallerName(user: nil, address: "other"))
        unread.add(unreadMebibytes << 20)
        try host.run([.memoryChanged(MemoryBudget(limitBytes: 256 << 20, messageBytes: 2 << 20))])
        #expect((0..<100).compactMap { _ in memory.requests.hold(1 << 20, for: .unknown) }.count == taken)
        withExtendedLifetime(unread) {}
    }

    @Test("the pools shrink by the memory that nothing counts, and grow again")
    func uncountedMemory() throws {
        let budget = MemoryBudget(limitBytes: 512 << 20, messageBytes: 1 << 20)
        try host.run([.memoryChanged(budget)])
        let storeBytes = try #require(host.state?.storeBytes)
        for uncounted in [200 << 20, 0] {
            var times = HostTimes()
            times.ownBytes = Limits.programBytes + storeBytes + uncounted
            try host.run([.seal])
            try host.run([.tick(connections: [:], times: times)])
            #expect(host.state?.replica.consensus.pools == budget.pools(storeBytes: storeBytes + uncounted))
        }
    }

    @Test("a compaction whose hash still waits gives up its view when that costs too much")
    func waitingHash() throws {
        try fill(200, bytes: 1)
        host.areJobsPaused = true
        for revision: Int64 in [100, 101] { try #require(try error(.compact, CompactionRequest(revision: revision).encoded()) == nil) }
        try fill(200, bytes: 1)
        try host.run([.memoryChanged(MemoryBudget(limitBytes: 2000)), .tick(connections: [:], times: HostTimes())])
        host.areJobsPaused = false
        try host.finishJobs()
        #expect(host.services?.compactionHashes.hashes.map(\.revision) == [100])
    }

    @Test("the limit holds before the first tick")
    func start() throws {
        try fill(60, bytes: 200_000)
        let next = try HostedMember(
            host.disk.copy(), startMilliseconds: 1000, memory: MemoryBudget(limitBytes: 20 << 20, messageBytes: 1 << 20))
        #expect(try next.response(to: .range, RangeRequest(key: "k", rangeEnd: "l", sortTarget: .mod).encoded()) == nil)
        #expect(next.state?.memory.refusedReads == 1)
    }

    @Test("without a limit, nothing is refused")
    func noLimit() throws {
        try fill(3, bytes: 900_000)
        try host.run([.seal, .memoryChanged(MemoryBudget(highBytes: 1000, messageBytes: 1 << 20))])
        #expect(try codes.isEmpty && !isRefused(put("new")))
        #expect(try error(.range, RangeRequest(key: "k", rangeEnd: "l", sortTarget: .mod).encoded()) == nil)
    }

    @Test(
        "a response that is built whole is the same as without a limit, and is refused if it does not fit",
        arguments: [(true, false), (false, true), (true, true)])
    func responses(isSorted: Bool, isTxn: Bool) throws {
        try fill(60, bytes: 200_000)
        func request(limit: Int64) -> (RPC, Bytes) {
            var range = RangeRequest(key: "k", rangeEnd: Bytes("k\(1000 + limit)"))
            if isSorted { (range.sortTarget, range.sortOrder) = (.mod, .descend) }
            return isTxn ? (.txn, TxnRequest(success: [.range(range)]).encoded()) : (.range, range.encoded())
        }
        let (rpc, fitting) = request(limit: 10)
        try limit(room: 10 << 20)
        let refusal = try #require(try error(rpc, request(limit: 60).1))
        #expect(refusal.code == .resourceExhausted && refusal.message.contains("pages"))
        #expect(host.services?.admissionCounts[.responseMemory].refusals == 1)
        let limited = try #require(try host.response(to: rpc, fitting))
        try host.run([.memoryChanged(MemoryBudget())])
        #expect(try host.response(to: rpc, fitting) == limited)
    }

    @Test("a measured response waits until a client has read an earlier one")
    func turns() throws {
        try fill(35, bytes: 200_000)
        try limit(room: 10 << 20)
        let state = try #require(host.services?.admission)
        let unread = state.memory.responses.account(of: CallerName(user: nil, address: "other"))
        unread.add(5 << 20)
        host.responses = []
        let (id, event) = host.call(.range, RangeRequest(key: "k", rangeEnd: "l", sortTarget: .mod).encoded())
        try host.run([.clients(loop: 0, [event])])
        #expect(host.responses.isEmpty)
        unread.add(-5 << 20)
        try host.run([.tick(connections: [:])])
        #expect(host.responses.contains { if case .success(id, _) = $0 { true } else { false } })
    }

    @Test("a write whose previous values do not fit says that it was applied")
    func previousValues() throws {
        try fill(60, bytes: 200_000)
        try limit(room: 10 << 20)
        #expect(try error(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l", prevKV: true).encoded()) == .appliedWithoutResponse)
        #expect(host.state?.view.contains("k1000") == false)
    }
}

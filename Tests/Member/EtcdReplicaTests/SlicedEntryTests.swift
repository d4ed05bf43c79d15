// Tests entries that touch many keys. They are applied in slices, so that Raft's messages can be handled in between. The result
// must be the same as without slices, and nobody may see a part of it.

import EtcdBackend
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Entries applied in slices")
struct SlicedEntryTests {
    private static func key(_ number: Int) -> Bytes { Bytes("k\(100 + number)") }

    /// A member with `count` keys, every second one attached to lease 7.
    private static func filled(_ count: Int, keysPerSlice: Int) throws -> SimulatedMember {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        _ = try member.request(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 7).encoded())
        for number in 0..<count {
            _ = try member.request(.put, PutRequest(key: key(number), value: "v", lease: number % 2 == 0 ? 7 : 0).encoded())
        }
        member.replica?.apply.state.limits.keysPerSlice = keysPerSlice
        member.changes = []
        return member
    }

    /// Runs iterations until an entry is half written.
    private static func beginWriting(_ member: SimulatedMember) throws {
        for _ in 0..<20 where member.replica?.apply.state.isWriting != true { try member.iterate() }
        try member.iterate()
        #expect(member.replica?.apply.state.isWriting == true && member.replica?.hasMore == true)
    }

    private static func view(_ member: SimulatedMember) throws -> StoreView {
        let view = member.replica?.apply.state.view
        return try #require(view)
    }

    private static let everything = DeleteRangeRequest(key: "k", rangeEnd: "l").encoded()

    // MARK: Between two slices

    @Test(
        "until a large write is finished, its changes are invisible",
        arguments: [
            (RaftRequestKind.deleteRange, everything), (.leaseRevoke, LeaseRevokeRequest(id: 7).encoded()),
            (.txn, TxnRequest(success: (0..<30).map { .put(PutRequest(key: key($0), value: "new")) }).encoded()),
        ])
    func isolation(kind: RaftRequestKind, request: Bytes) throws {
        let member = try Self.filled(30, keysPerSlice: 4)
        let (before, applied) = (member.revision, member.replica?.apply.appliedIndex)
        let id = member.propose(kind, request)
        try Self.beginWriting(member)
        var slices = 0
        while member.replica?.apply.state.isWriting == true {
            for number in 0..<30 { #expect(try member.value(Self.key(number)) == "v") }
            let view = try Self.view(member)
            #expect(view.currentRevision == before && view.liveCount(KeyRange(key: "k", end: "l")) == 30)
            #expect(member.revision == before && member.replica?.apply.appliedIndex == applied)
            #expect(member.replica?.apply.state.lessor.keys(of: 7).count == 15)
            #expect(member.replies[id] == nil && member.changes.isEmpty)
            slices += 1
            try member.iterate()
        }
        #expect(slices > 1)
        #expect(try #require(member.replies[id]).get().revision == before + 1)
        // Watchers get the whole entry as one revision.
        #expect(member.changes.map(\.main) == [before + 1])
        #expect(member.changes.first?.changes.count == (kind == .leaseRevoke ? 15 : 30))
        #expect(member.replica?.apply.state.lessor.keys(of: 7).isEmpty == true)
    }

    @Test("later entries enter the log between two slices, and are applied after the last one")
    func laterEntries() throws {
        let member = try Self.filled(30, keysPerSlice: 4)
        let delete = member.propose(.deleteRange, Self.everything)
        try Self.beginWriting(member)
        let last = member.replica?.consensus.window.last ?? 0
        let put = member.put("k100", "later")
        try member.iterate()
        #expect(member.replica?.consensus.window.last == last + 1)
        #expect(member.replica?.apply.state.isWriting == true && member.replies[put] == nil)
        try member.settle()
        let (first, second) = (try #require(member.replies[delete]).get(), try #require(member.replies[put]).get())
        #expect(second.revision == first.revision.map { $0 + 1 })
        #expect(try member.value("k100") == "later")
    }

    @Test("a flush or a snapshot between two slices gets the state before the entry, and does not wait for it")
    func flush() throws {
        let member = try Self.filled(30, keysPerSlice: 4)
        let applied = member.replica?.apply.appliedIndex ?? 0
        _ = member.propose(.deleteRange, Self.everything)
        try Self.beginWriting(member)
        #expect(member.replica?.apply.hasUnsealedChanges == false)
        member.replica?.apply.flush(1)
        member.replica?.triggerSnapshot()
        #expect(member.replica?.outbox.snapshotTriggered == applied)
        try member.iterate()
        try member.iterate()
        #expect(member.replica?.apply.state.isWriting == true)
        let reader = try #require(member.flushed.first)
        #expect(try StoredMeta(reader).consistentIndex == applied)
        #expect(try reader.rows(of: .key).count == 30)
    }

    @Test("after a crash between two slices, the entry is applied again from its start")
    func crash() throws {
        let member = try Self.filled(30, keysPerSlice: 4)
        let before = member.revision
        _ = member.propose(.deleteRange, Self.everything)
        try Self.beginWriting(member)
        member.replica?.apply.seal()
        member.replica?.collectApplied()
        try member.iterate()
        #expect(member.replica?.apply.state.isWriting == true)
        let again = try SimulatedMember(member.disk.crash())
        #expect(again.revision == before + 1)
        let view = try Self.view(again)
        #expect(view.liveCount(KeyRange(key: "k", end: "l")) == 0)
        let whole = try Self.filled(30, keysPerSlice: 1000)
        _ = try whole.request(.deleteRange, Self.everything)
        #expect(try view.hashKV(0) == Self.view(whole).hashKV(0))
    }

    @Test("the entries of an iteration are limited by the keys that they touch")
    func budget() throws {
        let member = try Self.filled(0, keysPerSlice: 10_000)
        let puts = (0..<1000).map { RequestOp.put(PutRequest(key: Self.key($0), value: "v")) }
        let ids = (0..<10).map { _ in member.propose(.txn, TxnRequest(success: puts).encoded()) }
        while member.replies[ids[0]] == nil { try member.iterate() }
        #expect(member.replies[ids[9]] == nil && member.replica?.hasMore == true)
        try member.settle()
        #expect(member.replies[ids[9]] != nil)
    }

    @Test("an entry that takes long does not count as a hanging disk")
    func stall() throws {
        let member = try Self.filled(30, keysPerSlice: 4)
        _ = member.propose(.deleteRange, Self.everything)
        try Self.beginWriting(member)
        for _ in 0..<20 { member.replica?.tick(now: member.clock) }
        #expect(member.replica?.apply.state.isWriting == true && member.replica?.stall.isStalled == false)
    }

    // MARK: Results

    /// As in etcd, no key is written twice on one path through a transaction.
    private static func operations(_ free: inout [Int], depth: Int, _ random: inout SeededRandom) -> [RequestOp] {
        (0..<Int.random(in: 0...5, using: &random)).map { _ in
            let position = free.isEmpty ? 0 : Int.random(in: 0..<free.count, using: &random)
            switch Int.random(in: 0..<6, using: &random) {
            case 0...2 where !free.isEmpty:
                let lease = LeaseID(max(0, Int.random(in: -2...2, using: &random)))
                return .put(PutRequest(key: key(free.remove(at: position)), value: Bytes("\(random.next())"), lease: lease, prevKV: true))
            case 3 where !free.isEmpty:
                let first = free[position]
                let end =
                    free[position...].prefix(Int.random(in: 1...12, using: &random)).enumerated()
                    .prefix { $0.element == first + $0.offset }.last?.element ?? first
                free.removeAll { $0 >= first && $0 <= end }
                return .deleteRange(DeleteRangeRequest(key: key(first), rangeEnd: key(end + 1), prevKV: Bool.random(using: &random)))
            case 4 where depth < 2:
                return .txn(txn(&free, depth: depth + 1, &random))
            default: return .range(RangeRequest(key: key(0), rangeEnd: "l", limit: 5))
            }
        }
    }

    private static func txn(_ free: inout [Int], depth: Int, _ random: inout SeededRandom) -> TxnRequest {
        let compares = (0..<Int.random(in: 0...2, using: &random)).map { _ in
            let first = Int.random(in: 0..<40, using: &random)
            let end = Bool.random(using: &random) ? Bytes() : key(first + Int.random(in: 1...30, using: &random))
            return Bool.random(using: &random)
                ? Compare(result: .greater, target: .mod, key: key(first), targetUnion: .modRevision(1), rangeEnd: end)
                : Compare(result: .notEqual, target: .value, key: key(first), targetUnion: .value("5"), rangeEnd: end)
        }
        var other = free
        let success = operations(&free, depth: depth, &random)
        let failure = operations(&other, depth: depth, &random)
        free = free.filter(other.contains)
        return TxnRequest(compare: compares, success: success, failure: failure)
    }

    private static func request(_ random: inout SeededRandom, _ revision: Int64) -> (RaftRequestKind, Bytes) {
        let lease = LeaseID(Int.random(in: 1...2, using: &random))
        switch Int.random(in: 0..<12, using: &random) {
        case 0...1: return (.leaseGrant, LeaseGrantRequest(ttl: 100, id: lease).encoded())
        case 2: return (.leaseRevoke, LeaseRevokeRequest(id: lease).encoded())
        case 3:
            let first = Int.random(in: 0..<40, using: &random)
            return (.deleteRange, DeleteRangeRequest(key: key(first), rangeEnd: key(first + 20), prevKV: true).encoded())
        case 4: return (.compaction, CompactionRequest(revision: max(1, revision - 3)).encoded())
        default:
            var free = Array(0..<40)
            return (.txn, txn(&free, depth: 0, &random).encoded())
        }
    }

    private static func describe(_ revisions: [StoreRevision]) -> [String] {
        revisions.map { revision in
            "\(revision.main): " + revision.changes.map { "\($0.isDelete) \($0.key) \($0.revision)" }.joined(separator: ", ")
        }
    }

    @Test("random requests have the same results with any slices", arguments: UInt64(0)..<12)
    func equality(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let (whole, sliced) = (try SimulatedMember(SimulatedDisk(seed: 1)), try SimulatedMember(SimulatedDisk(seed: 1)))
        whole.replica?.apply.state.limits.keysPerSlice = 100_000
        // Without leases, most transactions would fail.
        for (member, lease) in [(whole, 1), (whole, 2), (sliced, 1), (sliced, 2)] {
            _ = try member.request(.leaseGrant, LeaseGrantRequest(ttl: 100, id: LeaseID(lease)).encoded())
        }
        var slices = 0
        for number in 0..<60 {
            let (kind, body) = Self.request(&random, whole.revision)
            let expected = try whole.request(kind, body)
            let id = sliced.propose(kind, body)
            for _ in 0..<10_000 where sliced.replies[id] == nil {
                sliced.replica?.apply.state.limits.keysPerSlice = Int.random(in: 1...6, using: &random)
                try sliced.iterate(committing: Bool.random(using: &random))
                if sliced.replica?.apply.state.isWriting == true { slices += 1 }
                if Bool.random(using: &random) { sliced.replica?.apply.seal() }
                if Bool.random(using: &random) { sliced.replica?.apply.compactionSlice() }
            }
            #expect(sliced.replies[id] == expected, "seed \(seed), request \(number): \(kind)")
        }
        #expect(slices > 0, "seed \(seed)")
        #expect(Self.describe(sliced.changes) == Self.describe(whole.changes))
        for lease in LeaseID(1)...2 {
            let keys = [whole, sliced].map { $0.replica?.apply.state.lessor.keys(of: lease).sorted() }
            #expect(keys[0] == keys[1], "seed \(seed)")
        }
        let hash = try Self.view(whole).hashKV(0)
        #expect(try Self.view(sliced).hashKV(0) == hash, "seed \(seed)")
        #expect(try Self.view(SimulatedMember(sliced.disk.crash())).hashKV(0) == hash, "seed \(seed)")
    }
}

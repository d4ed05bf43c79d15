// Tests what a member does with a damaged database: while it runs, and after it has ended in different ways.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Damaged rows")
struct DamageTests {
    private static let database = "d/member/snap/db"
    private static let all = RangeRequest(key: [0], rangeEnd: [0]).encoded()

    private static func put(_ key: Bytes, _ value: Bytes, on host: HostedMember) throws {
        _ = try #require(try host.response(to: .put, PutRequest(key: key, value: value).encoded()))
        try host.run([.seal])
    }

    /// A member with the keys `precious` and `other`, at revision 3.
    private static func member() throws -> HostedMember {
        let host = try HostedMember()
        try put("precious", "sound-value", on: host)
        try put("other", "v", on: host)
        return host
    }

    /// Flips a bit in each copy of the text in the database file.
    private static func damage(_ text: String = "sound-value", on disk: SimulatedDisk) throws {
        // The rest of the file is preallocated.
        let (file, text) = (try disk.contents(of: database).prefix(1 << 17).array, Array(text.utf8))
        var (offset, count) = (0, 0)
        while offset < file.count {
            if file[offset] == text[0], file[offset...].starts(with: text), disk.flipBit(of: database, at: UInt64(offset), bit: 0) {
                count += 1
            }
            offset += 1
        }
        #expect(count > 0)
    }

    private static func error(_ host: HostedMember, _ rpc: RPC, _ request: Bytes = Bytes()) throws -> EtcdError? {
        let (id, event) = host.call(rpc, request)
        try host.run([.clients(loop: 0, [event])])
        for case .end(id, let error) in host.responses { return error }
        return nil
    }

    enum Ending: CaseIterable {
        case none, stop, kill, killAfterCompaction, killDuringCheckpoint, defragmentation, offlineDefragmentation
    }

    @Test("a changed value is not served, and its key is named", arguments: Ending.allCases)
    func changedValue(after ending: Ending) throws {
        var host = try HostedMember()
        try Self.put("other", "v", on: host)
        let (file, checkpoint) = (host.keyIndexFile, host.state?.replica.apply.keyIndexCheckpoint)
        try Self.put("precious", "sound-value", on: host)
        try Self.put("other", "w", on: host)
        switch ending {
        case .none, .kill: break
        case .stop, .offlineDefragmentation: #expect(try host.shutDown())
        case .killDuringCheckpoint: try #require(file).write(try #require(checkpoint)) {}
        case .defragmentation: #expect(try host.response(to: .defragment, Bytes()) != nil)
        case .killAfterCompaction:
            _ = try host.response(to: .compact, CompactionRequest(revision: 4).encoded())
            while host.state?.replica.apply.isCompacting == true { try host.run([.compactionSlice]) }
        }
        let disk = ending == .none ? host.disk : host.disk.copy()
        if ending == .offlineDefragmentation {
            var committer = try Committer(path: Self.database, fileSystem: disk)
            _ = try committer.defragment()
            committer.close()
        }
        try Self.damage(on: disk)
        if ending != .none { host = try HostedMember(disk, startMilliseconds: 1000) }
        let unconfirmed = host.state?.replica.apply.state.store.unconfirmedRowCount
        #expect(unconfirmed == 0 && host.services?.databaseProblem == nil)
        #expect(try Self.error(host, .range, RangeRequest(key: "precious").encoded())?.code == .unavailable)
        #expect(host.services?.databaseProblem == "the row of revision 3 is missing or damaged")
        #expect(try host.response(to: .range, RangeRequest(key: "other").encoded()) != nil)
        try host.run([.tick(connections: [:])])
        #expect(try host.response(to: .status, Bytes())?.description.contains(#"Damaged keys: "precious""#) == true)
    }

    @Test("after a kill and a flipped bit, a member has the right keys or fails")
    func flipsBeforeStart() throws {
        let host = try Self.member()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 5).encoded())
        _ = try host.response(to: .deleteRange, DeleteRangeRequest(key: "other").encoded())
        #expect(try host.response(to: .defragment, Bytes()) != nil)
        func pairs(_ host: HostedMember) throws -> [Bytes]? {
            try host.response(to: .range, Self.all).map { try RangeResponse(decoding: $0).kvs }
        }
        let (expected, file) = (try pairs(host), try host.disk.contents(of: Self.database).array)
        let used = (8192..<Int(try #require(host.state).statistics.sizeBytes)).filter { file[$0] != 0 || file[$0 - 1] != 0 }
        var (random, failures) = (SeededRandom(seed: 38), 0)
        for _ in 0..<100 {
            let (disk, offset) = (host.disk.copy(), UInt64(try #require(used.randomElement(using: &random))))
            #expect(disk.flipBit(of: Self.database, at: offset, bit: Int.random(in: 0..<8, using: &random)))
            guard let next = try? HostedMember(disk, startMilliseconds: 1000), let found = try? pairs(next) else {
                failures += 1
                continue
            }
            #expect(found == expected && next.state?.view.latestRevision == 4, "seed 38, byte \(offset)")
            #expect(next.state?.lessor.leases[5]?.grantedTTL == 60, "seed 38, byte \(offset)")
        }
        #expect(failures > 30)
    }

    @Test("a write whose response needs a damaged row has its effect")
    func previousValue() throws {
        let host = try Self.member()
        try Self.damage(on: host.disk)
        var put = PutRequest(key: "precious", value: "new")
        put.prevKV = true
        #expect(try Self.error(host, .txn, TxnRequest(success: [.put(put), .put(PutRequest(key: "k"))]).encoded())?.code == .unavailable)
        #expect(try host.response(to: .range, RangeRequest(key: "precious").encoded())?.description.contains("new") == true)
        #expect(host.state?.view.contains("k") == true && host.state?.condition.unappliableIndex == nil)
    }

    @Test("applying stops before an entry whose effect a damaged row decides, and goes on with a sound file", arguments: 0..<3)
    func decidingRow(kind: Int) throws {
        let host = try Self.member()
        try Self.damage(on: host.disk)
        var (kept, compare) = (PutRequest(key: "precious"), Compare())
        kept.ignoreValue = true
        (compare.key, compare.target, compare.result, compare.targetUnion) = ("precious", .value, .equal, .value("sound-value"))
        let first = RequestOp.put(PutRequest(key: "k"))
        let requests: [(RPC, Bytes)] = [
            (.put, kept.encoded()), (.txn, TxnRequest(success: [first, .put(kept)]).encoded()),
            (.txn, TxnRequest(compare: [compare], success: [first]).encoded()),
        ]
        let applied = try #require(host.state).appliedIndex
        #expect(try host.response(to: requests[kind].0, requests[kind].1) == nil)
        #expect(try host.response(to: .put, PutRequest(key: "later").encoded()) == nil)
        #expect(host.state?.condition.unappliableIndex == applied + 1 && host.services?.databaseProblem != nil)
        #expect(host.state?.view.contains("k") == false && !host.notices.contains { if case .failed = $0 { true } else { false } })
        #expect(try host.shutDown())
        let disk = host.disk.copy()
        try Self.damage("round-value", on: disk)
        #expect(try HostedMember(disk, startMilliseconds: 1000).state?.view.latestRevision == 4)
    }

    @Test("damage that no read has found ends a snapshot and a defragmentation", arguments: [RPC.snapshot, .defragment])
    func copies(rpc: RPC) throws {
        let host = try Self.member()
        try Self.damage(on: host.disk)
        host.responses = []
        #expect(try Self.error(host, rpc)?.message.contains("the database file is damaged") == true && host.responses.count == 1)
        #expect(host.services?.databaseProblem != nil)
    }

    @Test("a changed row of another bucket is found by the check and by a start")
    func smallBuckets() throws {
        let host = try Self.member()
        try Self.damage("127.0.0.1:2380", on: host.disk)
        try host.run([.request(1, .checkDatabase(pause: {}))])
        let reason = "bucket members does not match its checksum"
        #expect(host.services?.databaseProblem?.contains(reason) == true)
        let refusal = #expect(throws: BootstrapError.self) { _ = try HostedMember(host.disk.copy()) }
        #expect("\(String(describing: refusal))".contains(reason))
    }

    @Test("the checksums that have shown damage outlast a power failure", arguments: 1...8 as ClosedRange<UInt64>)
    func powerFailure(seed: UInt64) throws {
        // Only in a copy is the data directory itself durable.
        let host = try HostedMember(try HostedMember().disk.copy(), startMilliseconds: 500)
        try Self.put("precious", "sound-value", on: host)
        try Self.put("other", "v", on: host)
        try Self.damage(on: host.disk)
        let read = RangeRequest(key: "precious").encoded()
        try #require(try Self.error(host, .range, read)?.code == .unavailable)
        let next = try HostedMember(host.disk.crash(seed: seed), startMilliseconds: 1000)
        #expect(try Self.error(next, .range, read)?.code == .unavailable)
    }

    @Test("rows whose checksums were lost count as unconfirmed, also after further starts")
    func lostChecksums() throws {
        var disk = try Self.member().disk.copy()
        try disk.remove("d/member/key-index")
        for round in 1...2 as ClosedRange<UInt64> {
            let host = try HostedMember(disk, startMilliseconds: 1000 * round)
            try Self.put("new", "v", on: host)
            let unconfirmed = host.state?.replica.apply.state.store.unconfirmedRowCount
            #expect(unconfirmed == 2)
            disk = host.disk.copy()
        }
    }

    @Test("a checkpoint of a replaced database is dropped")
    func replacedDatabase() throws {
        let host = try Self.member()
        let (file, checkpoint) = (try #require(host.keyIndexFile), host.state?.replica.apply.keyIndexCheckpoint)
        try file.forget(through: try #require(host.state).appliedIndex)
        try file.write(try #require(checkpoint)) {}
        #expect(try host.disk.list("d/member").allSatisfy { !$0.hasPrefix("key-index") } && file.journalBytes == nil)
    }
}

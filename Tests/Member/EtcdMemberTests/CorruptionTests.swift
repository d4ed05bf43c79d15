import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdReplica

@Suite("Corruption")
struct CorruptionTests {
    @Test("of the compactions that wait for their hash, only the newest keeps its state of the database")
    func waitingHashes() throws {
        let host = try HostedMember()
        host.areJobsPaused = true
        for revision in 2...5 as ClosedRange<Int64> {
            _ = try host.response(to: .put, PutRequest(key: "k", value: "v").encoded())
            _ = try host.response(to: .compact, CompactionRequest(revision: revision).encoded())
        }
        #expect(host.jobKinds.filter { $0 == .compaction }.count == 1)
        host.areJobsPaused = false
        try host.run([])
        #expect(host.services?.compactionHashes.hashes.map(\.revision) == [2, 5])
    }

    @Test("a hash of keys that a leader's snapshot has replaced only reaches the callers that wait for it", arguments: [false, true])
    func replacedDuringHash(isReplaced: Bool) throws {
        let host = try HostedMember()
        #expect(try host.response(to: .put, PutRequest(key: "k", value: "v").encoded()) != nil)
        host.areJobsPaused = true
        #expect(try host.response(to: .compact, CompactionRequest(revision: 2).encoded()) != nil)
        try host.run([.request(1, .hash(try #require(host.state).view, revision: 2))])
        if isReplaced { host.services?.storeReplaced() }
        host.areJobsPaused = false
        try host.run([])
        #expect(host.hostResponses.count == 1 && host.services?.compactionHashes.hashes.count == (isReplaced ? 0 : 1))
    }

    private func error(_ host: HostedMember, _ rpc: RPC, _ request: Bytes) throws -> EtcdError? {
        let (id, event) = host.call(rpc, request)
        try host.run([.clients(loop: 0, [event])])
        for case .end(id, let error) in host.responses { return error }
        return nil
    }

    @Test("a rejected watch stream ends with the next tick, and none of its requests is served meanwhile")
    func rejectedWatch() throws {
        let host = try HostedMember()
        let watcher = RecordingClient()
        let create = CheckedRequest(.watch, WatchRequest.create(WatchCreateRequest(key: "k")).encoded())
        try host.observe(.outvoted(MemberCorruption(revision: 7)))
        host.services?.watch(create, CallMetadata(), watcher)
        try host.observe(.agreed(revision: 7))
        host.services?.watch(create, CallMetadata(), watcher)
        try host.run([])
        #expect(watcher.isOpen && watcher.messages.isEmpty)
        try host.run([.tick(connections: [:])])
        #expect(watcher.error == .declined)
    }

    @Test("a corrupt member refuses reads with an error that clients repeat elsewhere, and passes on writes")
    func refusals() throws {
        let host = try HostedMember()
        let watcher = RecordingClient()
        host.watches?.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), watcher)
        try host.observe(.outvoted(MemberCorruption(revision: 7)))
        #expect(watcher.error == .unhealthy && EtcdError.unhealthy.code == .unavailable)
        let put = PutRequest(key: "k", value: "v")
        var putWithPrevious = put
        putWithPrevious.prevKV = true
        let refused: [(RPC, Bytes)] = [
            (.range, RangeRequest(key: "k").encoded()), (.range, RangeRequest(key: "k", serializable: true).encoded()),
            (.txn, TxnRequest(success: [.put(put)]).encoded()), (.put, putWithPrevious.encoded()), (.snapshot, Bytes()),
        ]
        for (rpc, request) in refused { #expect(try error(host, rpc, request) == .declined) }
        #expect(try host.response(to: .put, put.encoded()) != nil)
        host.responses = []
        try host.run([.clients(loop: 0, [.probe(1, isSerializable: false), .probe(2, isSerializable: true)])])
        for case .probed(let id, let error) in host.responses { #expect((error == nil) == (id == 2)) }
        #expect(host.responses.count == 2)
        host.responses = []
        try host.observe(.agreed(revision: 7))
        #expect(try host.response(to: .range, RangeRequest(key: "k").encoded()) != nil)
    }

    @Test("a member with other users than the majority accepts no write and no login")
    func otherUsers() throws {
        let host = try HostedMember()
        try host.observe(.outvoted(.users))
        let refused: [(RPC, Bytes)] = [
            (.put, PutRequest(key: "k").encoded()), (.authenticate, Bytes()), (.authUserList, Bytes()), (.memberRemove, Bytes()),
        ]
        for (rpc, request) in refused { #expect(try error(host, rpc, request) == .declined) }
        #expect(try host.response(to: .status, Bytes())?.description.contains("its users and roles differ") == true)
    }

    /// Returns the problems that the checks find.
    private func checkDatabase(_ host: HostedMember, isReplaced: Bool = false) throws -> [String?] {
        (host.areJobsPaused, host.hostResponses) = (true, [])
        try host.run([.request(1, .checkDatabase(pause: {}))])
        if isReplaced { pretendReplacement(host) }
        host.areJobsPaused = false
        try host.run([])
        return host.problems
    }

    private func pretendReplacement(_ host: HostedMember) {
        host.state?.replica.databaseReplaced(at: 0)
        host.services?.storeReplaced()
    }

    /// Overwrites each occurrence of `old` in the database file.
    private func replace(_ old: [UInt8], with new: [UInt8], _ host: HostedMember) throws {
        let file = try host.disk.open("d/member/snap/db", .readWrite)
        defer { file.close() }
        let content = try file.read(count: Int(try file.size()), at: 0)
        // Comparing single bytes first makes the search many times faster.
        let last = old.count - 1
        for offset in 0...(content.count - old.count)
        where content[offset + last] == old[last] && content[offset + last - 1] == old[last - 1] {
            if content[offset...].starts(with: old) { try file.write([Bytes(new)], at: UInt64(offset)) }
        }
    }

    @Test("damage in the database file is reported, and reads go on")
    func databaseCheck() throws {
        let host = try HostedMember()
        for _ in 2...4 { #expect(try host.response(to: .put, PutRequest(key: "k", value: "v").encoded()) != nil) }
        try host.run([.seal])
        host.jobKinds = []
        #expect(try checkDatabase(host) == [nil] && host.jobKinds == [.check])

        // The row of revision 2 now has a key that belongs after the others.
        let row: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 2, UInt8(ascii: "_")]
        try replace(row, with: [0, 0, 0, 0, 0, 0, 0, 9, UInt8(ascii: "_")], host)
        let found = try checkDatabase(host)
        #expect(found.count == 1 && found.first??.contains("a key is in the wrong place") == true)
        #expect(try host.response(to: .status, Bytes())?.description.contains("the database file is damaged") == true)
        #expect(try host.response(to: .range, RangeRequest(key: "k").encoded()) != nil && host.state?.condition.corruption == nil)
        // With this code, clients repeat the read at another member.
        #expect(try error(host, .range, RangeRequest(key: "k", revision: 2).encoded())?.code == .unavailable)

        // A leader's snapshot has replaced the file during the check.
        #expect(try checkDatabase(host, isReplaced: true).isEmpty && host.services?.databaseProblem == nil)
    }

    /// Lets Raft request a snapshot for another member.
    private func sendSnapshot(_ host: HostedMember) throws {
        host.state?.replica.beginSending(Message(type: .snapshot, to: 2, snapshot: Snapshot()))
        try host.run([])
    }

    @Test("a damaged snapshot is not sent to another member, and the damage is reported")
    func snapshots() throws {
        let host = try HostedMember()
        #expect(try host.response(to: .put, PutRequest(key: "sound-key", value: "v").encoded()) != nil)
        host.jobKinds = []
        try sendSnapshot(host)
        #expect(host.snapshots.map(\.message.to) == [2] && host.jobKinds == [.read] && host.services?.databaseProblem == nil)
        try host.run([.snapshotReported(2, succeeded: false)])

        // Only the index shows this damage.
        try replace(Array("sound-key".utf8), with: Array("wrong-key".utf8), host)
        try sendSnapshot(host)
        #expect(host.snapshots.count == 1 && host.state?.replica.sending.needsLog == false)
        #expect(host.services?.databaseProblem?.contains("the row of revision 2 does not match the key index") == true)
        // No other snapshot is checked.
        host.jobKinds = []
        try sendSnapshot(host)
        #expect(host.snapshots.count == 1 && host.jobKinds == [] && host.state?.replica.sending.needsLog == false)

        // That also holds if no other member becomes the leader.
        for _ in 0..<4 {
            host.time += 20_000_000_000
            try sendSnapshot(host)
        }
        #expect(host.snapshots.count == 1)
    }

    @Test("the end of a snapshot's check is reported to Raft, although another leader's snapshot has replaced the database")
    func replacedDuringSnapshot() throws {
        let host = try HostedMember()
        #expect(try host.response(to: .put, PutRequest(key: "sound-key", value: "v").encoded()) != nil)
        try host.run([.seal])
        try replace(Array("sound-key".utf8), with: Array("wrong-key".utf8), host)
        host.areJobsPaused = true
        try sendSnapshot(host)
        pretendReplacement(host)
        host.areJobsPaused = false
        try host.run([])
        #expect(host.snapshots.isEmpty && host.services?.databaseProblem == nil && host.state?.replica.sending.needsLog == false)
    }
}

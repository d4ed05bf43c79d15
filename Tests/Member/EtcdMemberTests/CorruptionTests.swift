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
    private static func hash(_ hash: UInt32, after compactRevision: Int64 = 3, at revision: Int64 = 7) -> HashKVResult {
        HashKVResult(hash: hash, compactRevision: compactRevision, revision: revision)
    }

    @Test("only a majority of the voters decides whether a member is corrupt")
    func verdicts() {
        func verdict(_ others: [HashKVResult], of voters: Int, isVoter: Bool = true) -> CorruptionVerdict {
            CorruptionVerdict(own: Self.hash(1), isVoter: isVoter, others: others, voters: voters)
        }
        let (same, other, third) = (Self.hash(1), Self.hash(2), Self.hash(3))
        #expect(verdict([], of: 1) == .sound)
        #expect(verdict([same, same], of: 3) == .sound)
        #expect(verdict([same], of: 3) == .sound)
        #expect(verdict([same, other], of: 3) == .sound)
        #expect(verdict([other, other], of: 3) == .corrupt)
        #expect(verdict([other, third], of: 3) == .unknown)
        #expect(verdict([other], of: 3) == .unknown)
        #expect(verdict([other], of: 2) == .unknown)
        #expect(verdict([other, other], of: 5) == .unknown)
        #expect(verdict([other, other, other, same], of: 5) == .corrupt)
        // Hashes after another compaction or at another revision cannot be compared.
        for different in [Self.hash(2, after: 4), Self.hash(2, at: 8)] {
            #expect(verdict([different, different], of: 3) == .unknown)
        }
        // A learner has no vote, but its keys are compared, too.
        #expect(verdict([other, other], of: 3, isVoter: false) == .corrupt)
        #expect(verdict([same], of: 3, isVoter: false) == .unknown)
        #expect(verdict([same, same], of: 3, isVoter: false) == .sound)
    }

    @Test("of the compactions that wait for their hash, only the newest keeps its state of the database")
    func waitingHashes() throws {
        let host = try HostedMember()
        host.areJobsPaused = true
        for revision in 2...5 as ClosedRange<Int64> {
            _ = try host.response(to: .put, PutRequest(key: "k", value: "v").encoded())
            _ = try host.response(to: .compact, CompactionRequest(revision: revision).encoded())
        }
        #expect(host.jobKinds.filter { $0 == .hash }.count == 1)
        host.areJobsPaused = false
        try host.run([])
        #expect(host.services?.compactionHashes.hashes.map(\.revision) == [2, 5])
    }

    @Test("voters are asked until they have responded, and less and less often")
    func attempts() {
        var comparison = CompactionComparison(localID: 1)
        func asked(_ seconds: Double, _ newest: HashKVResult? = Self.hash(1), _ version: SemanticVersion = .server) -> [MemberID] {
            comparison.votersToAsk(newest: newest, voters: [1, 2, 3], clusterVersion: version, now: .seconds(seconds))
        }
        #expect(asked(0, nil) == [])
        // Go etcd 3.5 computes other hashes.
        #expect(asked(0, Self.hash(1), SemanticVersion(3, 5)) == [])
        #expect(asked(0) == [2, 3])
        comparison.received(Self.hash(2), from: 2)
        #expect([1, 5, 10, 15, 30, 40].map { asked($0) } == [[], [3], [], [3], [], [3]])
        #expect((41...2000).count { asked(Double($0)) != [] } == 3)
        #expect(comparison.verdict(voters: [1, 2, 3]) == .unknown)
        // A new compaction begins a new comparison. When a majority is known, no further voter is asked.
        #expect(asked(2001, Self.hash(1, at: 9)) == [2, 3])
        comparison.received(Self.hash(1), from: 2)
        #expect(comparison.verdict(voters: [1, 2, 3]) == .unknown)
        comparison.received(Self.hash(1, at: 9), from: 2)
        #expect(comparison.verdict(voters: [1, 2, 3]) == .sound)
        #expect(asked(2100, Self.hash(1, at: 9)) == [])
    }

    @Test("a member is corrupt until a later comparison finds that its keys are those of a majority")
    func end() {
        var comparison = CompactionComparison(localID: 1)
        var condition = Condition()
        func compare(_ others: UInt32, at revision: Int64) -> MemberCorruption? {
            _ = comparison.votersToAsk(newest: Self.hash(1, at: revision), voters: [1, 2, 3], clusterVersion: .server, now: .seconds(1))
            for id in [2, 3] as [MemberID] { comparison.received(Self.hash(others, at: revision), from: id) }
            if let evidence = comparison.takeEvidence(voters: [1, 2, 3]) { condition.record(evidence) }
            return condition.corruption
        }
        let found = MemberCorruption(revision: 7)
        #expect(compare(2, at: 7) == found)
        #expect(compare(2, at: 8) == found)
        #expect(compare(1, at: 9) == nil)
        #expect(comparison.takeEvidence(voters: [1, 2, 3]) == nil, "an old verdict would overrule a newer one")
    }

    @Test("a comparison ends when a leader's snapshot has replaced the member's keys")
    func replacedDuringComparison() {
        var comparison = CompactionComparison(localID: 1)
        comparison.update(newest: Self.hash(1))
        comparison.received(Self.hash(2), from: 2)
        comparison.update(newest: nil)
        comparison.received(Self.hash(2), from: 3)
        #expect(comparison.takeEvidence(voters: [1, 2, 3]) == nil)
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

    @Test("a corrupt member refuses reads with an error that clients repeat elsewhere, and passes on writes")
    func refusals() throws {
        let host = try HostedMember()
        let watcher = RecordingClient()
        host.watches?.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), watcher)
        try host.run([.evidence(.outvoted(MemberCorruption(revision: 7)))])
        #expect(watcher.error == .unhealthy && EtcdError.unhealthy.code == .unavailable)
        let put = PutRequest(key: "k", value: "v")
        var putWithPrevious = put
        putWithPrevious.prevKV = true
        let refused: [(RPC, Bytes)] = [
            (.range, RangeRequest(key: "k").encoded()), (.range, RangeRequest(key: "k", serializable: true).encoded()),
            (.txn, TxnRequest(success: [.put(put)]).encoded()), (.watch, WatchRequest.create(WatchCreateRequest(key: "k")).encoded()),
            (.put, putWithPrevious.encoded()), (.snapshot, Bytes()),
        ]
        for (rpc, request) in refused { #expect(try error(host, rpc, request) == .unhealthy) }
        #expect(try host.response(to: .put, put.encoded()) != nil)
        host.responses = []
        try host.run([.clients(loop: 0, [.probe(1, isSerializable: false), .probe(2, isSerializable: true)])])
        for case .probed(let id, let error) in host.responses { #expect((error == nil) == (id == 2)) }
        #expect(host.responses.count == 2)
        host.responses = []
        try host.run([.evidence(.agreed(revision: 7))])
        #expect(try host.response(to: .range, RangeRequest(key: "k").encoded()) != nil)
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

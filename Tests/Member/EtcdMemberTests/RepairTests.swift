// The decisions of a repair. The damaged member is the only voter, and the test speaks for its learner. The copies come from a twin that
// has got the same requests.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Repair")
struct RepairTests {
    private static let learner: MemberID = 7
    private static let path = "d/member/snap/db"

    private func addLearner(_ id: MemberID, to host: HostedMember) throws {
        let context = ClusterMember(id: id, peerURLs: ["http://l\(id):2380"], isLearner: true).json.encoded
        try change(ConfChange(type: .addLearnerNode, nodeID: id, context: Bytes(context)), host)
    }

    private func change(_ change: ConfChange, _ host: HostedMember) throws {
        host.state?.replica.consensus.proposeConfigurationChange(change)
        try host.run([])
    }

    private func put(_ value: Bytes, _ host: HostedMember) throws {
        try host.run([.propose(.put(PutRequest(key: "k", value: value)))])
    }

    private func member() throws -> HostedMember {
        let host = try HostedMember(repairs: true)
        try addLearner(Self.learner, to: host)
        try put("sound-value", host)
        try host.run([.seal])
        return host
    }

    private func value(_ host: HostedMember) throws -> Bytes? {
        guard let response = try host.response(to: .range, RangeRequest(key: "k").encoded()) else { return nil }
        return try RangeResponse(decoding: response).kvs.first.map { try KeyValue(decoding: $0).value }
    }

    /// Flips a bit of the value, and reads it.
    private func damage(_ host: HostedMember) throws {
        let (file, mark) = (try host.disk.contents(of: Self.path).array, Array("sound-value".utf8))
        for at in file.indices where file[at] == mark[0] && file[at...].starts(with: mark) {
            _ = host.disk.flipBit(of: Self.path, at: UInt64(at), bit: 0)
        }
        #expect(try value(host) == nil)
    }

    /// Lets the longest pause pass, and offers a copy if the member asks for one.
    /// - Returns: the request for the copy; nil if the member does not ask.
    private func offer(_ host: HostedMember) throws -> CopyRequest? {
        (host.queries, host.time) = ([], host.time + 10_000_000_000)
        try host.run([.tick(connections: [:])])
        guard let question = host.queries.popLast() else { return nil }
        #expect(host.state?.condition.awaitsCopy == false)
        try host.run([.peerAnswered(question, .copy(.ready))])
        guard case .copy(let request)? = host.queries.last?.query else { return nil }
        return request
    }

    /// Stores the twin's database on the member's disk.
    /// - Returns: the message that announces it.
    private func receive(_ request: CopyRequest, from twin: HostedMember, _ host: HostedMember, isGarbage: Bool = false) throws -> Message {
        try twin.run([.request(1, .sendCopy(CopyRequest(from: Self.learner, number: request.number, indexMin: request.indexMin)))])
        try twin.run([.snapshotReported(Self.learner, succeeded: true)])
        let snapshot = try #require(twin.snapshots.last)
        var (message, image) = (snapshot.message, snapshot.database.read(from: 0, count: Int(snapshot.database.sizeBytes)))
        (message.from, message.to) = (message.to, message.from)
        if isGarbage { image = image.map { ~$0 } }
        var receiver = try SnapshotReceiver(host.disk, directory: "d/member/snap", for: message, number: 1)
        try receiver.append(Bytes(image))
        try receiver.finish()
        return message
    }

    private func blockade(_ host: HostedMember) -> String {
        if case .blocked(let reason)? = host.services?.repairStatus.state { reason } else { "" }
    }

    @Test("with known damage a compaction is applied, but rewrites no page, and its client learns that")
    func compaction() throws {
        let host = try member()
        try damage(host)
        try put("newer", host)
        #expect(try host.response(to: .compact, CompactionRequest(revision: 3, physical: true).encoded()) == nil)
        try host.run([.compactionSlice, .tick(connections: [:], roles: [:])])
        try host.run([.runPeriodicTasks(unixOffset: 0, supportingCheckpoints: [])])
        #expect(host.state?.view.compactRevision == 3 && host.state?.replica.apply.isCompacting == true)
        #expect(host.responses.contains { if case .end(_, let error?) = $0 { error.message.contains("its rows stay") } else { false } })
    }

    @Test("a copy waits for the member's own log, and the later entries are applied after it")
    func ownLog() throws {
        let (host, twin) = (try member(), try member())
        try damage(host)
        let request = try #require(try offer(host))
        let applied = try #require(host.state).appliedIndex
        #expect(request.indexMin == applied)
        host.isLogPaused = true
        for one in [host, twin] { try put("copied", one) }
        try host.run([.messages([try receive(request, from: twin, host)])])
        #expect(host.state?.appliedIndex == applied && host.services?.repairStatus.isRunning == true)
        try put("later", host)
        host.isLogPaused = false
        try host.run([])
        try host.run([.tick(connections: [:])])
        #expect(try value(host) == "later" && host.state?.appliedIndex == applied + 2 && host.services?.databaseProblem == nil)
    }

    @Test("a copy whose key index does not fit beside the old one waits for views of that, up to a minute", arguments: [true, false])
    func secondIndex(isDropped: Bool) throws {
        let (host, twin) = (try member(), try member())
        try damage(host)
        let request = try #require(try offer(host))
        host.state?.replica.spareIndexBytes = 0
        var view = host.state?.view
        try host.run([.messages([try receive(request, from: twin, host)])])
        try host.run([.tick(connections: [:])])
        #expect(host.services?.databaseProblem != nil && view?.contains("k") == true)
        if isDropped { view = nil } else { host.time += 61_000_000_000 }
        try host.run([.tick(connections: [:])])
        #expect(try value(host) == "sound-value" && host.services?.databaseProblem == nil)
        withExtendedLifetime(view) {}
    }

    @Test("Raft gets a change of the members that only the copy has applied")
    func configuration() throws {
        let (host, twin) = (try member(), try member())
        try damage(host)
        let request = try #require(try offer(host))
        let promotion = ConfigurationChangeContext(member: ClusterMember(id: Self.learner, peerURLs: []), isPromotion: true)
        for one in [host, twin] {
            try change(ConfChange(type: .addNode, nodeID: Self.learner, context: Bytes(promotion.json.encoded)), one)
        }
        #expect(host.state?.fullRaftStatus.members.voters.contains(Self.learner) == false)
        try host.run([.messages([try receive(request, from: twin, host)])])
        #expect(host.state?.fullRaftStatus.members.voters.contains(Self.learner) == true && host.state?.membership.voters.count == 2)
    }

    @Test("a copy that cannot be read is refused, the member goes on, and it asks only ten times a day")
    func refusedCopies() throws {
        let (host, twin) = (try member(), try member())
        try damage(host)
        for _ in 0..<10 {
            let request = try #require(try offer(host))
            try host.run([.messages([try receive(request, from: twin, host, isGarbage: true)])])
        }
        #expect(try offer(host) == nil && blockade(host).contains("10 copies") && host.services?.repairStatus.failures == 10)
        #expect(try !host.disk.list("d/member/snap").contains { $0.hasPrefix("tmp") })
        try put("later", host)
        try host.run([.seal])
        #expect(try value(host) == "later" && host.state?.replica.apply.state.backend.uncommittedBatches == 0)
        host.time += 24 * 3600 * 1_000_000_000
        #expect(try offer(host) != nil)
    }

    @Test("a member repairs itself only three times a day")
    func repeatedDamage() throws {
        let (host, twin) = (try member(), try member())
        for _ in 0..<3 {
            try damage(host)
            let request = try #require(try offer(host))
            try host.run([.messages([try receive(request, from: twin, host)])])
            #expect(try value(host) == "sound-value")
        }
        try damage(host)
        #expect(try offer(host) == nil && blockade(host).contains("3 times"))
    }

    @Test("a member whose rows match their checksums does not give way to a majority, and a damaged one gives no copy")
    func outvoted() throws {
        let host = try member()
        try host.observe(.outvoted(MemberCorruption(revision: 2)))
        #expect(try offer(host) == nil && blockade(host).contains("the majority may be wrong"))
        let damaged = try member()
        try damage(damaged)
        for source in [host, damaged] {
            #expect(source.services?.damage.source.answer(CopyRequest(from: Self.learner, number: 1, indexMin: 0)) == .damaged)
        }
    }

    @Test("after a power failure at any step, the member starts with the old file or the new one", arguments: [false, true])
    func powerFailure(keepsOldFile: Bool) throws {
        var outcomes: Set<Bytes?> = []
        for step in 1... {
            let (host, twin) = (try member(), try member())
            // Damage comes long after a write, when the system has saved the checksums.
            let checksums = try host.disk.open("d/member/key-index", .readWrite)
            try checksums.synchronizeData()
            checksums.close()
            try damage(host)
            if keepsOldFile { try host.observe(.outvoted(MemberCorruption(revision: 2))) }
            let offered = try #require(try offer(host))
            let message = try receive(offered, from: twin, host)
            host.disk.plan(DiskFaults(powerFailsAtOperation: host.disk.operationCount + step))
            try? host.run([.messages([message])])
            let isComplete = !host.disk.powerIsOff
            let restarted = try HostedMember(host.disk.crash(seed: UInt64(step)), startMilliseconds: 1000, repairs: true)
            let found = try value(restarted)
            outcomes.insert(found)
            let isKept = try restarted.disk.list("d/member").contains { $0.hasPrefix("db.damaged-") }
            #expect(isKept == (keepsOldFile && found == "sound-value"), "step \(step)")
            if isComplete { break }
        }
        // The old file gives an error, and never the wrong value.
        #expect(outcomes == [nil, "sound-value"])
    }
}

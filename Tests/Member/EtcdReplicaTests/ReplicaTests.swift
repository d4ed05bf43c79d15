import EtcdAdmission
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import EtcdWAL
import Testing

@testable import EtcdReplica

/// A member with its log and database on a simulated disk. It has no threads; the tests run its steps.
final class SimulatedMember {
    let disk: SimulatedDisk
    var replica: Replica?
    var log: WALWriter?
    var commit: BackendWriter?
    var clock = Instant(nanoseconds: 1)
    private var nextRequest: UInt64 = 0
    private var prefix: UInt64 = 0
    private var waitingCommits: [CommitRequest] = []
    var replies: [UInt64: Result<Reply, EtcdError>] = [:]
    /// The rest of the last reply, if its reads are not made yet.
    var unfinished: UnfinishedResponse?
    var compactionsBegun = 0
    var changes: [StoreRevision] = []
    private(set) var events: [StateEvent] = []
    var flushed: [ReadTransaction] = []
    /// The snapshots for followers.
    var snapshots: [OutgoingSnapshot] = []
    private(set) var logReads = 0
    private(set) var loadedAtStart = 0
    private(set) var unreadableLog: String?

    init(_ disk: SimulatedDisk, forcing: Bool = false, ceiling: UInt64 = 20, pools: PoolSizes = PoolSizes()) throws {
        self.disk = disk
        var settings = BootstrapSettings(
            name: "a", directory: DataDirectory("d"),
            firstCluster: .new(members: [("a", ["http://127.0.0.1:2380"])], token: "t"), forcesNewCluster: forcing,
            electionTicks: 10, preVote: true, snapshotCount: ceiling, catchUpEntries: 5, quotaBytes: 0, learnersMax: 1,
            minimumLeaseTTL: 2, seed: 1, unsafeNoSync: false)
        settings.pools = pools
        // A start reads the whole file, also its preallocated part.
        settings.logSegmentSizeBytes = 64 << 10
        settings.databaseGrowStepBytes = 64 << 10
        settings.hashPassword = { password, salt in
            password == "too long" ? nil : Bytes(Array("hash of \(password) with ".utf8) + salt)
        }
        // Creates the data directory durably, as the server does before the bootstrap.
        try disk.createDirectory("d", mode: 0o700)
        try disk.syncDirectory(".")
        let member = try Bootstrap(settings, fileSystem: disk) { _ in }.run().withoutWaiting()
        prefix = (member.localID & 0xffff) << 48
        member.split { replica, log, commit in
            self.replica = consume replica
            self.log = consume log
            self.commit = consume commit
        }
        loadedAtStart = replica?.consensus.storage.loadedBytes ?? 0
        try iterate()
        replica?.consensus.campaign()
        try settle()
    }

    /// Runs one iteration, carries out its requests to log and database, and hands back the results.
    /// - Parameter committing: whether the backend writer runs. If not, its requests wait.
    func iterate(committing: Bool = true) throws {
        try replica?.process(now: clock)
        guard let out = replica?.takeOutbox() else { return }
        for reply in out.replies {
            replies[reply.requestID] = reply.outcome
            unfinished = reply.unfinished
        }
        compactionsBegun += out.compactionsBegun.count
        changes += out.changes
        events += out.events
        flushed += out.flushed.map(\.1)
        snapshots += out.snapshots
        unreadableLog = unreadableLog ?? out.unreadableLog
        logReads += out.logReads.count
        for read in out.logReads { replica?.logRead(read.run()) }
        if !out.log.isEmpty, let responses = try log?.receive(out.log) { replica?.logReplied(responses) }
        // The backend writer may lag, but it handles all requests in order.
        waitingCommits += out.commit
        if committing, !waitingCommits.isEmpty, let responses = try commit?.receive(waitingCommits) {
            waitingCommits = []
            for response in responses {
                if case .committed(let result) = response { replica?.committed(result) }
                if case .pinned(let token, let result) = response { replica?.pinned(token, result) }
                if case .installed(let snapshot, let result, let keys) = response { try replica?.installed(snapshot, result, keys) }
            }
        }
    }

    func settle(committing: Bool = true) throws {
        for _ in 0..<6 { try iterate(committing: committing) }
        while replica?.hasMore == true { try iterate(committing: committing) }
    }

    func put(_ key: Bytes, _ value: Bytes) -> UInt64 {
        nextRequest += 1
        let id = prefix | nextRequest
        let request = InternalRaftRequest(header: RequestHeader(id: id), body: .put(PutRequest(key: key, value: value)))
        replica?.consensus.propose(Proposal(data: request.encoded()))
        return id
    }

    /// Proposes a request as `user`, and returns its outcome.
    func request(
        _ kind: RaftRequestKind, _ body: Bytes, user: String = "", authRevision: UInt64 = 0
    ) throws -> Result<Reply, EtcdError>? {
        let id = propose(kind, body, user: user, authRevision: authRevision)
        try settle()
        return replies[id]
    }

    func propose(_ kind: RaftRequestKind, _ body: Bytes, user: String = "", authRevision: UInt64 = 0) -> UInt64 {
        nextRequest += 1
        let id = prefix | nextRequest
        let header = RequestHeader(id: id, username: Bytes(user), authRevision: authRevision)
        replica?.consensus.propose(Proposal(data: InternalRaftRequest.encode(header: header, kind: kind, request: body)))
        return id
    }

    func value(_ key: Bytes) throws -> Bytes? {
        guard let view = replica?.apply.state.view, let pair = try view.pair(key) else { return nil }
        return try KeyValue(decoding: pair).value
    }

    var revision: Int64 { replica?.apply.state.store.currentRevision ?? 0 }
}

@Suite("A member on a simulated disk")
struct ReplicaTests {
    @Test("a put gets its response, with the revision, when it is durable")
    func put() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        let id = member.put("k", "v")
        try member.settle()
        #expect(try member.replies[id]?.get().revision == 2)
        #expect(try member.value("k") == "v")
    }

    @Test("a transaction that keeps the value or lease of a key after deleting it fails, and changes nothing")
    func keptAfterDelete() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        for key in ["a", "b"] as [Bytes] { _ = try member.request(.put, PutRequest(key: key, value: "v").encoded()) }
        let before = member.revision
        // `WriteOverlap` allows this delete, as etcd does.
        let delete = RequestOp.deleteRange(DeleteRangeRequest(key: "a", rangeEnd: [0]))
        let put = RequestOp.put(PutRequest(key: "b", ignoreValue: true))
        let nested = RequestOp.txn(TxnRequest(success: [.put(PutRequest(key: "b", value: "w", ignoreLease: true))]))
        for operations in [[delete, put], [delete, nested]] {
            let outcome = try #require(try member.request(.txn, TxnRequest(success: operations).encoded()))
            #expect(throws: EtcdError.keyNotFound) { try outcome.get() }
            #expect(member.revision == before)
            #expect(try member.value("a") == "v" && member.value("b") == "v")
        }
        let outcome = try #require(try member.request(.txn, TxnRequest(success: [put, delete]).encoded()))
        #expect(try outcome.get().revision == before + 1)
        #expect(try member.value("b") == nil)
    }

    @Test("until the first compaction, a transaction can read revision -1, as in etcd")
    func negativeRevision() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        func write(reading revision: Int64) throws -> Result<Reply, EtcdError> {
            let range = RequestOp.range(RangeRequest(key: "k", revision: revision))
            return try #require(try member.request(.txn, TxnRequest(success: [range, .put(PutRequest(key: "k"))]).encoded()))
        }
        let first = try write(reading: -1)
        #expect(try first.get().revision == 2)
        let second = try write(reading: -2)
        #expect(throws: EtcdError.compacted) { try second.get() }
        _ = try member.request(.compaction, CompactionRequest(revision: 2).encoded())
        let third = try write(reading: -1)
        #expect(throws: EtcdError.compacted) { try third.get() }
    }

    @Test("a physical compaction begins at once, and gets its response when the rows are removed from the file")
    func physicalCompaction() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        for _ in 0..<3 { _ = member.put("k", "v") }
        try member.settle()
        let request = CompactionRequest(revision: member.revision, physical: true)
        #expect(try member.request(.compaction, request.encoded()) == nil)
        #expect(member.compactionsBegun == 1)
        // The same compaction once more is an error, but its client may rely on the removal as well.
        #expect(try member.request(.compaction, request.encoded()) == nil)
        #expect(member.compactionsBegun == 2)
        while member.replica?.apply.isCompacting == true { member.replica?.apply.compactionSlice() }
        member.replica?.collectApplied()
        let before = member.replies.count
        try member.settle()
        #expect(member.replies.count == before + 2)
        let late = try #require(try member.request(.compaction, request.encoded()))
        #expect(throws: EtcdError.compacted) { try late.get() }
    }

    @Test("compacted rows are removed from the file in parts, each after the previous part is committed")
    func compactionInParts() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        for _ in 0..<40 { _ = member.put("k", "v") }
        try member.settle()
        member.replica?.applySettings.compactionRowsMax = 10
        _ = try member.request(.compaction, CompactionRequest(revision: member.revision).encoded())
        func slice(committing: Bool) throws {
            member.replica?.apply.compactionSlice()
            member.replica?.collectApplied()
            try member.iterate(committing: committing)
        }
        for _ in 0..<20 { try slice(committing: false) }
        #expect(member.replica?.stateMachine.store.compactedRows == 10)
        for _ in 0..<20 { try slice(committing: true) }
        #expect(member.replica?.stateMachine.store.compactedRows == 39)
        #expect(member.replica?.apply.isCompacting == false)
    }

    @Test("a power failure at any operation loses no acknowledged write", arguments: 0..<12)
    func powerCuts(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        var disk = SimulatedDisk(seed: seed)
        var answered: [Bytes: (revision: Int64, value: Bytes)] = [:]
        for incarnation in 0..<8 {
            let member = try SimulatedMember(disk)
            for (key, entry) in answered {
                // A later put to the key may be durable although it got no response.
                let found = try #require(try member.value(key), "seed \(seed), life \(incarnation): \(key) is lost")
                #expect(member.revision >= entry.revision && (found == entry.value || found.count > 0))
            }
            disk.plan(DiskFaults(powerFailsAtOperation: disk.operationCount + Int.random(in: 1...60, using: &random)))
            do {
                for number in 0..<40 {
                    let key = Bytes("key-\(Int.random(in: 0..<5, using: &random))")
                    let value = Bytes("\(incarnation)-\(number)")
                    let id = member.put(key, value)
                    try member.settle(committing: Bool.random(using: &random))
                    if case .success(let reply)? = member.replies[id], let revision = reply.revision {
                        answered[key] = (revision, value)
                    }
                    if Int.random(in: 0..<4, using: &random) == 0 {
                        member.replica?.apply.seal()
                        member.replica?.collectApplied()
                    }
                }
            } catch {
                // The disk has failed, and the member with it.
            }
            disk = disk.crash()
        }
        #expect(!answered.isEmpty)
    }

    @Test("a new member can be started again after a power failure while it creates its log")
    func firstStart() throws {
        var (operation, startsWithLog) = (0, 0)
        // The last of these power failures happen right after the log has got its name.
        while startsWithLog < 5 {
            operation += 1
            let disk = SimulatedDisk(seed: UInt64(operation), faults: DiskFaults(powerFailsAtOperation: operation))
            #expect(throws: (any Error).self) { _ = try SimulatedMember(disk) }
            let left = disk.crash()
            if try left.exists("d/member/wal") { startsWithLog += 1 }
            let member = try SimulatedMember(left)
            let id = member.put("k", "v")
            try member.settle()
            #expect(member.replies[id] != nil, "the member does not lead after a power failure at operation \(operation)")
        }
    }

    @Test("with the highest possible number of entries between two snapshots, there are no further ones")
    func noSnapshots() throws {
        let disk = SimulatedDisk(seed: 3)
        let member = try SimulatedMember(disk, ceiling: 10)
        for _ in 0..<30 {
            _ = member.put("k", "v")
            try member.settle()
        }
        let again = try SimulatedMember(disk.crash(), ceiling: .max)
        #expect(again.revision == 31)
    }

    @Test("snapshots allow old log entries to be removed, and a restart begins after the last snapshot")
    func snapshots() throws {
        let disk = SimulatedDisk(seed: 3)
        let member = try SimulatedMember(disk, ceiling: 10)
        for number in 0..<60 {
            _ = member.put("k", Bytes("\(number)"))
            try member.settle()
        }
        #expect(try disk.list("d/member/snap").contains { $0.hasSuffix(".snap") })
        let again = try SimulatedMember(disk.crash(), ceiling: 10)
        #expect(try again.value("k") == "59")
        #expect(again.revision == 61)
    }

    @Test("large entries stay in memory up to a size, and small ones up to a number")
    func retainedEntries() throws {
        var pools = PoolSizes()
        pools.followerEntries = 2500
        let member = try SimulatedMember(SimulatedDisk(seed: 1), ceiling: .max, pools: pools)
        func retained(afterPuts count: Int, bytes: Int) throws -> UInt64 {
            for _ in 0..<count { _ = member.put("k", Bytes([UInt8](repeating: 0, count: bytes))) }
            try member.settle()
            let window = member.replica?.consensus.window ?? (first: 1, last: 0)
            return window.last + 1 - (member.replica?.consensus.storage.firstLoadedIndex ?? 0)
        }
        #expect(try retained(afterPuts: 20, bytes: 1000) == 2)
        #expect(try retained(afterPuts: 200, bytes: 1) == 5)
        #expect(try retained(afterPuts: 2, bytes: 3000) == 0)
    }

    /// A busy leader used to remove these entries before the follower had acknowledged the snapshot. It then sent the next snapshot.
    @Test("after a snapshot was sent, its receiver still gets the entries that follow", arguments: [true, false], [50, Int.max])
    func logAfterSnapshot(catchesUp: Bool, catchUpBytes: Int) throws {
        var pools = PoolSizes()
        pools.followerEntries = catchUpBytes
        let member = try SimulatedMember(SimulatedDisk(seed: 1), ceiling: .max, pools: pools)
        let learner = ConfChange(
            id: 1, type: .addLearnerNode, nodeID: 7, context: #"{"id":7,"peerURLs":["http://127.0.0.1:2381"],"isLearner":true}"#)
        member.replica?.consensus.proposeConfigurationChange(learner)
        try member.settle()
        func write() throws {
            for _ in 0..<200 { _ = member.put("k", "v") }
            try member.settle()
        }
        func window() -> (first: LogIndex, last: LogIndex)? { member.replica?.consensus.window }
        func respond(_ index: LogIndex, isRejection: Bool) {
            guard let status = member.replica?.consensus.status else { return }
            member.replica?.receive(
                Message(type: .appendResponse, to: status.id, from: 7, term: status.term, index: index, reject: isRejection))
        }
        try write()
        // The learner has no entry yet, and the first ones are not in memory any more.
        let learnerProgress = member.replica?.consensus.fullStatus.progress[7]
        respond(try #require(learnerProgress).next - 1, isRejection: true)
        try member.settle()
        let sent = try #require(member.snapshots.first?.message.snapshot?.metadata.index)
        try write()
        member.replica?.reportSnapshot(7, success: true, now: member.clock)
        try write()
        member.replica?.tick(now: member.clock)
        try write()
        let kept = try #require(window())
        #expect(kept.first <= sent + 1)
        #expect(member.replica?.consensus.storage.loadedBytes ?? 0 <= catchUpBytes)
        if catchesUp { respond(kept.last, isRejection: false) } else { member.clock = member.clock + .seconds(31) }
        member.replica?.tick(now: member.clock)
        try write()
        #expect(try #require(window()).first > sent + 1)
    }
}

extension Replica {
    /// Returns the requests and results since the last call.
    mutating func takeOutbox() -> ReplicaOutbox {
        outbox.commit = takeCommits()
        return exchange(&outbox, with: ReplicaOutbox())
    }
}

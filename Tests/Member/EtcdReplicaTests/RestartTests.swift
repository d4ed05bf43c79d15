// Tests the start of a member from directories of other releases and of faulty disks. The right members must vote, and the
// database may be ahead of the log.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import EtcdWAL
import Testing

@testable import EtcdReplica

/// Writes a data directory with a log and a database that a test composes.
private struct WrittenDirectory {
    static let local: MemberID = 1

    let disk = SimulatedDisk(seed: 1)
    var entries: [Entry] = []
    /// The members in the database.
    var members: [ClusterMember] = []
    var removed: [MemberID] = []
    var applied: LogIndex = 0
    var appliedTerm: Term = 1
    /// The commit index in the log; nil for its last index.
    var committed: LogIndex?
    var storageVersion: Bytes? = "3.6.0"
    var clusterVersion: Bytes?
    /// The record of a snapshot in the log, and the contents of the snapshot's file.
    var snapshot = WALSnapshot()
    var snapshotFile: Snapshot?

    static func member(_ id: MemberID, isLearner: Bool = false) -> ClusterMember {
        ClusterMember(id: id, name: "m\(id)", peerURLs: ["http://p\(id)"], clientURLs: ["http://c\(id)"], isLearner: isLearner)
    }

    mutating func log(_ change: ConfChange, term: Term = 1) {
        append(term: term, type: .confChange, data: change.encoded())
    }

    mutating func append(term: Term = 1, type: EntryType = .normal, data: Bytes = Bytes()) {
        let index = max(snapshot.index, entries.last?.index ?? 0) + 1
        entries.append(Entry(term: term, index: index, type: type, data: data))
    }

    mutating func logAddition(_ id: MemberID, isLearner: Bool = false, urls: [String]? = nil) {
        var member = Self.member(id, isLearner: isLearner)
        if let urls { member.peerURLs = urls }
        log(ConfChange(type: isLearner ? .addLearnerNode : .addNode, nodeID: id, context: Bytes(member.json.encoded)))
    }

    mutating func logPromotion(_ id: MemberID) {
        let context = ConfigurationChangeContext(member: ClusterMember(id: id, peerURLs: []), isPromotion: true)
        log(ConfChange(type: .addNode, nodeID: id, context: Bytes(context.json.encoded)))
    }

    /// Writes the directory and starts the member. The database has applied the whole log, unless `applied` is set.
    func start(forcing: Bool = false, learnersMax: Int = 1) throws -> StartedMember {
        try write()
        return try StartedMember(disk, forcing: forcing, learnersMax: learnersMax)
    }

    /// The contents of all files by their names.
    func contents() throws -> [String: Bytes] {
        var found: [String: Bytes] = [:]
        for directory in ["d/member/snap", "d/member/wal"] {
            for name in try disk.list(directory) {
                found["\(directory)/\(name)"] = try disk.contents(of: "\(directory)/\(name)")
            }
        }
        return found
    }

    func write() throws {
        for directory in ["d", "d/member", "d/member/snap"] {
            try disk.createDirectory(directory, mode: 0o700)
        }
        let metadata = LogMetadata(memberID: Self.local, clusterID: 9).encoded()
        var log = try WriteAheadLog.create(
            disk, "d/member/wal", metadata: metadata, options: WriteAheadLog.Options(segmentSizeBytes: 64 << 10))
        if snapshot.index > 0 { log.append(snapshot) }
        let end = max(snapshot.index, entries.last?.index ?? 0)
        try log.save(entries, HardState(term: entries.last?.term ?? max(1, snapshot.term), commit: committed ?? end))
        try log.close()
        if let snapshotFile { try SnapshotFiles(disk, directory: "d/member/snap").save(snapshotFile) }
        try writeDatabase(applied: applied == 0 ? end : applied)
    }

    private func writeDatabase(applied: LogIndex) throws {
        var options = DatabaseOptions()
        options.growStepBytes = 64 << 10
        let database = try Database.open("d/member/snap/db", fileSystem: disk, options: options)
        defer { database.close() }
        let transaction = try database.beginWrite()
        for bucket in Bucket.allCases { _ = try transaction.createBucketIfMissing(bucket.name) }
        let meta = try transaction.createBucketIfMissing(Bucket.meta.name)
        try meta.put(MetaKey.consistentIndex, storedNumber(applied))
        try meta.put(MetaKey.term, storedNumber(appliedTerm))
        // The start must ignore this row: after a restore it has the configuration of the old cluster.
        try meta.put(MetaKey.confState, #"{"voters":[77,78,79],"auto_leave":false}"#)
        if let storageVersion { try meta.put(MetaKey.storageVersion, storageVersion) }
        if let clusterVersion {
            try transaction.createBucketIfMissing(Bucket.cluster.name).put(Membership.clusterVersionKey, clusterVersion)
        }
        let rows = try transaction.createBucketIfMissing(Bucket.members.name)
        for member in members { try rows.put(member.rowKey, member.rowValue) }
        let gone = try transaction.createBucketIfMissing(Bucket.membersRemoved.name)
        for id in removed { try gone.put(ClusterMember.rowKey(id), Membership.removedValue) }
        try transaction.commit()
    }
}

/// A started member without threads; the tests run its steps.
private final class StartedMember {
    private let disk: SimulatedDisk
    private var replica: Replica?
    private var log: WALWriter?
    private var commit: BackendWriter?
    private(set) var corrections: [MembershipCorrection] = []
    /// Whether the start continued from the database, because the log lacked entries.
    private(set) var isAhead = false
    /// Messages to other members.
    private(set) var sent: [Message] = []
    private(set) var ignoredV2Keys: [String] = []

    /// - Parameter campaigns: whether the member tries to become the leader.
    init(
        _ disk: SimulatedDisk, forcing: Bool = false, learnersMax: Int = 1, campaigns: Bool = true,
        change: (inout BootstrapSettings) -> Void = { _ in }
    ) throws {
        self.disk = disk
        var settings = BootstrapSettings(
            name: "m1", directory: DataDirectory("d"),
            firstCluster: .new(members: [], token: "t"), forcesNewCluster: forcing, electionTicks: 10, preVote: false,
            snapshotCount: 100, catchUpEntries: 5, quotaBytes: 0, learnersMax: learnersMax, minimumLeaseTTL: 2, seed: 1,
            unsafeNoSync: false)
        change(&settings)
        var events: [BootstrapEvent] = []
        let member = try Bootstrap(settings, fileSystem: disk) { events.append($0) }.run().withoutWaiting()
        for event in events {
            if case .membershipCorrected(let correction) = event { corrections.append(correction) }
            if case .databaseAheadOfLog = event { isAhead = true }
        }
        member.split { replica, log, commit in
            self.replica = consume replica
            self.log = consume log
            self.commit = consume commit
        }
        firstLoaded = replica?.consensus.storage.firstLoadedIndex
        // Raft holds no election while committed configuration changes are not applied.
        try settle()
        guard campaigns else { return }
        replica?.consensus.campaign()
        try settle()
    }

    func settle() throws {
        for _ in 0..<6 {
            try replica?.process(now: Instant(nanoseconds: 1))
            replica?.apply.seal()
            replica?.collectApplied()
            guard let out = replica?.takeOutbox() else { return }
            sent += out.peers
            for read in out.logReads { replica?.logRead(read.run()) }
            for case .v2KeyIgnored(let key) in out.events { ignoredV2Keys.append(key) }
            if let responses = try log?.receive(out.log) { replica?.logReplied(responses) }
            guard !out.commit.isEmpty, let responses = try commit?.receive(out.commit) else { continue }
            for case .committed(let result) in responses { replica?.committed(result) }
        }
    }

    /// The first entry that the start has left in memory.
    private(set) var firstLoaded: LogIndex?
    var leads: Bool { replica?.consensus.status.role == .leader }
    var membership: Membership? { replica?.apply.state.membership }
    var voters: [MemberID] { membership?.voters.map(\.id) ?? [] }
    var learners: [MemberID] { membership?.learners.map(\.id) ?? [] }
    var applied: LogIndex { replica?.apply.appliedIndex ?? 0 }
    var revision: Int64 { replica?.apply.state.store.currentRevision ?? 0 }

    func receive(_ message: Message) throws {
        replica?.receive(message)
        try settle()
    }

    func put() throws {
        let request = InternalRaftRequest(header: RequestHeader(id: 1), body: .put(PutRequest(key: "k", value: "v")))
        replica?.consensus.propose(Proposal(data: request.encoded()))
        try settle()
    }

    /// Closes the log and the database. Returns the rows about the members.
    func stop() throws -> MembershipRows {
        if let log = log.take() { try log.close() }
        if let commit = commit.take() { commit.close() }
        replica = nil
        let database = try Database.open("d/member/snap/db", fileSystem: disk)
        defer { database.close() }
        return try MembershipRows(database.beginRead())
    }
}

@Suite("Raft's configuration at a restart")
struct RestartConfigurationTests {
    private func ids(_ rows: MembershipRows) -> [String] { rows.members.map(\.key.description) }

    /// Three voters, two of them promoted learners. The rows in the database still have them as learners.
    private func promoted(storageVersion: Bytes?) -> WrittenDirectory {
        var directory = WrittenDirectory()
        directory.storageVersion = storageVersion
        directory.logAddition(1)
        for id in MemberID(2)...3 {
            directory.logAddition(id, isLearner: true)
            directory.logPromotion(id)
        }
        directory.members = [1, 2, 3].map { WrittenDirectory.member($0, isLearner: $0 > 1) }
        return directory
    }

    @Test("promotions that only the log has count, with databases of every version", arguments: [nil, "3.6.0", "3.7.0"] as [Bytes?])
    func promotions(storageVersion: Bytes?) throws {
        let member = try promoted(storageVersion: storageVersion).start()
        #expect(member.voters == [1, 2, 3])
        #expect(!member.leads, "one of three voters has elected itself")
        #expect(member.corrections.map(\.stored.learners) == [[2, 3]])
        #expect(member.corrections.map(\.logged.voters) == [[1, 2, 3]])
        // The rows are corrected although no entry was applied, because Go etcd refuses two learners.
        let rows = try member.stop()
        #expect(rows.members.allSatisfy { !$0.value.description.contains("isLearner") })
        #expect(ids(rows) == ["1", "2", "3"])
    }

    @Test("the configuration comes from the snapshot's record in the log, or from its file if the record is from before 3.5")
    func snapshots() throws {
        for recorded in [true, false] {
            var directory = WrittenDirectory()
            let confState = ConfState(voters: [1, 2, 3])
            directory.snapshot = WALSnapshot(index: 50, term: 1, confState: recorded ? confState : ConfState())
            let members = [1, 2, 3].map { WrittenDirectory.member($0) }
            directory.snapshotFile = Snapshot(
                data: Membership(clusterID: 9, localID: 1, members: members).v2Snapshot,
                metadata: SnapshotMetadata(confState: confState, index: 50, term: 1))
            if recorded { directory.snapshotFile = nil }
            directory.append()
            directory.members = members
            directory.members[2].isLearner = true
            let member = try directory.start()
            #expect(member.voters == [1, 2, 3] && !member.leads)
        }
    }

    /// The member used to ignore this snapshot at its next start. If the log before it was removed by then, no start succeeded.
    @Test("a snapshot from a time without a leader counts, also if the log had lost its commit index before")
    func lostCommitIndex() throws {
        var directory = WrittenDirectory()
        for id in MemberID(1)...3 { directory.logAddition(id) }
        directory.members = [1, 2, 3].map { WrittenDirectory.member($0) }
        for _ in 0..<150 { directory.append() }
        directory.committed = 10
        try directory.write()
        _ = try StartedMember(directory.disk, campaigns: false).stop()
        #expect(try WriteAheadLog.validSnapshots(directory.disk, "d/member/wal").last?.index == 153)
    }

    @Test("a database with another term than a committed entry is damaged, and does not replace the log")
    func flippedTerm() throws {
        var directory = WrittenDirectory()
        for id in MemberID(1)...3 { directory.logAddition(id) }
        directory.members = [1, 2].map { WrittenDirectory.member($0) }
        (directory.applied, directory.appliedTerm) = (2, 5)
        let error = #expect(throws: BootstrapError.self) { _ = try directory.start() }
        #expect(error?.damage == .database)
    }

    /// The disk of a founder. With a hole, its log has lost the addition of a second voter.
    private func founder(hasHole: Bool) throws -> SimulatedDisk {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        try directory.write()
        let (disk, options) = (directory.disk, WriteAheadLog.Options(segmentSizeBytes: 64 << 10))
        var log = try WriteAheadLog.open(disk, "d/member/wal", at: WALSnapshot(), options: options)
        for _ in 0..<100 { directory.append() }
        if hasHole { directory.logAddition(2) }
        try log.save(Array(directory.entries.dropFirst()), HardState(term: 1, commit: LogIndex(directory.entries.count)))
        try log.close()
        let segment = "d/member/wal/0000000000000000-0000000000000000.wal"
        if hasHole { disk.overwrite(segment, at: 512, with: [UInt8](repeating: 0, count: 512)) }
        return disk
    }

    @Test("a founder with a damaged database counts as alone only if its log is whole", arguments: [false, true])
    func founderWithDamagedDatabase(hasHole: Bool) throws {
        let disk = try founder(hasHole: hasHole)
        disk.overwrite("d/member/snap/db", at: 0, with: [UInt8](repeating: 7, count: 8192))
        // The first start must not cut off the sign of the loss.
        for _ in 0..<2 {
            let error = #expect(throws: BootstrapError.self) { _ = try StartedMember(disk) { $0.repairsDatabase = true } }
            #expect(error?.damage == (hasHole ? .databaseAndMembers : .onlyDatabase))
        }
    }

    @Test("a founder rebuilds no cluster of one from the beginning of its log", arguments: [false, true], [false, true])
    func founderWithoutDatabase(hasHole: Bool, listsOthers: Bool) throws {
        let disk = try founder(hasHole: hasHole)
        try disk.remove("d/member/snap/db")
        func start() throws -> StartedMember { try StartedMember(disk) { $0.listsOthers = listsOthers } }
        guard hasHole else {
            #expect(try start().leads)
            return
        }
        for _ in 0..<2 {
            let error = #expect(throws: BootstrapError.self) { _ = try start() }
            #expect(error?.damage == .log)
        }
    }

    @Test("a database with keys and without a log is set aside, even if it has lost its index")
    func usedDatabase() throws {
        let (disk, layout) = (SimulatedDisk(seed: 1), DataDirectory("d"))
        try disk.createDirectory(layout.snapshots, mode: 0o700)
        var settings = BootstrapSettings(
            name: "m1", directory: layout, firstCluster: nil, forcesNewCluster: false, electionTicks: 10,
            preVote: true, snapshotCount: 100, catchUpEntries: 10, quotaBytes: 0, learnersMax: 1, minimumLeaseTTL: 2, seed: 1,
            unsafeNoSync: false)
        settings.isAutomatic = true
        for hasKeys in [false, true] {
            let database = try Database.open(layout.database, fileSystem: disk, options: DatabaseOptions())
            let transaction = try database.beginWrite()
            let bucket = try transaction.createBucketIfMissing(Bucket.key.name)
            if hasKeys { try bucket.put("a", "b") }
            try transaction.commit()
            database.close()
            switch try Bootstrap(settings, fileSystem: disk, record: { _ in }).run() {
            case .held(let hold): #expect("\(hold)".hasPrefix("searching") && "\(hold)".contains("has no WAL") == hasKeys)
            case .ready: Issue.record("the member does not search")
            }
        }
    }

    @Test("a configuration change that was refused when it was applied has no effect")
    func refusedChanges() throws {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        directory.logAddition(2, isLearner: true)
        // One learner too many, a peer URL that is in use, the promotion of a voter, and the removal of an unknown member.
        directory.logAddition(3, isLearner: true)
        directory.logAddition(4, urls: ["http://p1"])
        directory.logPromotion(1)
        directory.log(ConfChange(type: .removeNode, nodeID: 5))
        directory.members = [WrittenDirectory.member(1), WrittenDirectory.member(2, isLearner: true)]
        // The limit of learners is higher now than when the changes were applied.
        let member = try directory.start(learnersMax: 5)
        #expect(member.voters == [1] && member.learners == [2])
        #expect(member.leads && member.corrections.isEmpty)
    }

    @Test("a removed member does not return because of a row that was left")
    func staleRows() throws {
        for isListed in [true, false] {
            var directory = WrittenDirectory()
            for id in MemberID(1)...3 { directory.logAddition(id) }
            for id in MemberID(2)...3 { directory.log(ConfChange(type: .removeNode, nodeID: id)) }
            directory.members = [1, 2, 3].map { WrittenDirectory.member($0) }
            directory.removed = isListed ? [2, 3] : []
            let member = try directory.start()
            #expect(member.voters == [1] && member.leads)
            #expect(member.corrections.map(\.stored.voters) == [[1, 2, 3]])
            #expect(member.membership?.removed == [2, 3])
            let rows = try member.stop()
            #expect(ids(rows) == ["1"] && rows.removed.map(\.description) == ["2", "3"])
        }
    }

    @Test("a learner whose row has it as a voter stays a learner, and a voter without a row votes")
    func updatedLearner() throws {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        directory.logAddition(2, isLearner: true)
        directory.members = [WrittenDirectory.member(1), WrittenDirectory.member(2)]
        let member = try directory.start()
        #expect(member.voters == [1] && member.learners == [2] && member.leads)

        var other = WrittenDirectory()
        other.logAddition(1)
        other.logAddition(2)
        other.members = [WrittenDirectory.member(1)]
        let alone = try other.start()
        #expect(alone.voters == [1, 2] && !alone.leads)
        #expect(alone.membership?.member(2)?.peerURLs == ["http://p2"])
    }

    @Test("a received snapshot determines the configuration, whatever its database has")
    func receivedSnapshot() throws {
        var directory = promoted(storageVersion: nil)
        directory.members[1].name = ""
        try directory.write()
        let database = try Database.open("d/member/snap/db", fileSystem: directory.disk)
        defer { database.close() }
        var state = try StateMachine.load(
            database.beginRead(), clusterID: 9, localID: 1, minimumTTL: 2,
            limits: StateMachineLimits(quotaBytes: 0, learnersMax: 1))
        let tree = Membership(clusterID: 9, localID: 2, members: [WrittenDirectory.member(2)]).v2Snapshot
        let history = MembershipHistory(configuration: ConfState(voters: [1, 2], learners: [3]), tree: tree)
        let correction = try state.correctMembership(by: history)
        #expect(correction?.logged == ConfState(voters: [1, 2], learners: [3]))
        let members = state.membership
        #expect(members.voters.map(\.name) == ["m1", "m2"] && members.learners.map(\.id) == [3])
    }

    @Test("changes of the configuration after a received snapshot count, even if its database has them already")
    func databaseAheadOfSnapshot() throws {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        let added = ClusterMember(id: 2, peerURLs: ["http://p2"])
        directory.log(ConfChange(type: .addNode, nodeID: 2, context: Bytes(added.json.encoded)))
        let published = ClusterMemberAttributesSetRequest(
            memberID: 2, attributes: MemberAttributes(name: "m2", clientURLs: ["http://c2"]))
        let request = InternalRaftRequest(header: RequestHeader(id: 1), body: .clusterMemberAttributesSet(published))
        directory.append(data: request.encoded())
        directory.members = [1, 2].map { WrittenDirectory.member($0) }
        try directory.write()
        let database = try Database.open("d/member/snap/db", fileSystem: directory.disk)
        defer { database.close() }
        var state = try StateMachine.load(
            database.beginRead(), clusterID: 9, localID: 1, minimumTTL: 2,
            limits: StateMachineLimits(quotaBytes: 0, learnersMax: 1))
        let pending = state.backend.pendingOperations
        // The snapshot has index 1, and its database index 3.
        _ = try state.correctMembership(by: MembershipHistory(configuration: ConfState(voters: [1]), tree: Bytes()), at: 1)
        let before = state.membership.voters.map(\.id)
        let applied = try state.apply(directory.entries[1], respondingTo: nil, now: Instant(nanoseconds: 1))
        _ = try state.apply(directory.entries[2], respondingTo: nil, now: Instant(nanoseconds: 1))
        let (members, index) = (state.membership.members, state.appliedIndex)
        #expect(before == [1] && members == directory.members && index == 3)
        #expect(applied?.configurationChange?.changes.map(\.nodeID) == [2])
        // The rows stay, because a start would rely on them if the member ended before its log had these entries.
        let later = state.backend.pendingOperations
        #expect(later == pending)
    }
}

@Suite("A database that is ahead of its log")
struct DatabaseAheadTests {
    /// The log ends at index 4, but the database has applied index 9.
    private func ahead(voters: ClosedRange<MemberID> = 1...1) -> WrittenDirectory {
        var directory = WrittenDirectory()
        for id in voters { directory.logAddition(id) }
        while directory.entries.count < 4 { directory.append() }
        directory.members = voters.map { WrittenDirectory.member($0) }
        directory.applied = 9
        directory.appliedTerm = 3
        return directory
    }

    @Test("the only voter continues from the database, with and without --force-new-cluster", arguments: [false, true])
    func alone(forcing: Bool) throws {
        let directory = ahead()
        let member = try directory.start(forcing: forcing)
        #expect(member.isAhead && member.leads && member.voters == [1])
        let revision = member.revision
        try member.put()
        #expect(member.revision == revision + 1)
        #expect(member.applied > 9)
        _ = try member.stop()
        let again = try StartedMember(directory.disk)
        #expect(again.leads && !again.isAhead && again.revision == revision + 1)
    }

    @Test("the only voter continues even if its log has other entries by now, because it ran in this state before")
    func contradicted() throws {
        var directory = ahead()
        for _ in 0..<5 { directory.append(term: 4) }
        let member = try directory.start()
        #expect(member.isAhead && member.leads)
        let revision = member.revision
        try member.put()
        #expect(member.revision == revision + 1)
    }

    /// A later start dropped them, or failed if more entries followed.
    @Test("the only voter keeps the entries after the database's index", arguments: [false, true])
    func laterEntries(campaigns: Bool) throws {
        var directory = ahead()
        // The log does not record yet that its last entries are committed.
        directory.committed = 4
        while directory.entries.count < 11 { directory.append(term: 4) }
        try directory.write()
        let first = try StartedMember(directory.disk, campaigns: campaigns)
        #expect(first.isAhead && first.leads == campaigns)
        _ = try first.stop()
        let again = try StartedMember(directory.disk)
        #expect(again.leads && !again.isAhead && again.applied > 11)
    }

    @Test("one of several voters continues as a follower, and votes only for members that have what it has applied")
    func others() throws {
        let member = try ahead(voters: 1...3).start()
        #expect(member.isAhead && !member.leads && member.voters == [1, 2, 3])
        // The first candidate has all entries of this member's log, but not all that its database has applied.
        try member.receive(Message(type: .vote, to: 1, from: 2, term: 20, logTerm: 1, index: 4))
        try member.receive(Message(type: .vote, to: 1, from: 3, term: 21, logTerm: 3, index: 9))
        #expect(member.sent.filter { $0.type == .voteResponse }.map(\.reject) == [true, false])
    }

    @Test("overwritten entries do not return if the disk has lost the entries that replaced them")
    func overwritten() throws {
        var directory = ahead(voters: 1...3)
        directory.committed = 4
        while directory.entries.count < 12 { directory.append() }
        let first = try directory.start()
        #expect(first.isAhead)
        _ = try first.stop()
        // The overwritten entries are still in the file, and reach beyond the database's index.
        let member = try StartedMember(directory.disk)
        #expect(!member.isAhead && member.voters == [1, 2, 3])
        try member.receive(Message(type: .vote, to: 1, from: 2, term: 20, logTerm: 1, index: 12))
        try member.receive(Message(type: .vote, to: 1, from: 3, term: 21, logTerm: 3, index: 9))
        #expect(member.sent.filter { $0.type == .voteResponse }.map(\.reject) == [true, false])
    }

    @Test("with --force-new-cluster a voter continues without the others, also at every later start")
    func forced() throws {
        let directory = ahead(voters: 1...3)
        let member = try directory.start(forcing: true)
        #expect(member.isAhead && member.leads && member.voters == [1])
        let revision = member.revision
        try member.put()
        #expect(member.revision == revision + 1)
        _ = try member.stop()
        let again = try StartedMember(directory.disk)
        #expect(again.leads && !again.isAhead && again.voters == [1] && again.revision == revision + 1)
    }

    @Test("--force-new-cluster keeps entries behind the commit index, up to the member's own removal", arguments: [false, true])
    func forcedUncommitted(removesMember: Bool) throws {
        var directory = WrittenDirectory()
        for id: MemberID in 1...3 { directory.logAddition(id) }
        directory.members = (1...3).map { WrittenDirectory.member($0) }
        (directory.applied, directory.committed) = (3, 3)
        let put = InternalRaftRequest.encode(header: RequestHeader(id: 1), kind: .put, request: PutRequest(key: "k").encoded())
        directory.append(data: put)
        directory.logAddition(4)
        directory.log(ConfChange(type: .removeNode, nodeID: removesMember ? 1 : 2))
        directory.append(data: put)
        let member = try directory.start(forcing: true)
        // The members of these tests have no clock.
        let revision: Int64 = (removesMember ? 2 : 3) + 1_000_000_000
        #expect(member.leads && member.voters == [1] && member.revision == revision)
        _ = try member.stop()
        let again = try StartedMember(directory.disk)
        #expect(again.leads && again.voters == [1] && again.revision == revision)
    }

    @Test("--force-new-cluster applies no entries of a log that contradicts the database")
    func forcedContradicted() throws {
        var directory = ahead(voters: 1...3)
        let revision = try ahead(voters: 1...3).start(forcing: true).revision
        directory.committed = directory.entries.last?.index
        let put = InternalRaftRequest.encode(header: RequestHeader(id: 1), kind: .put, request: PutRequest(key: "k").encoded())
        for _ in 0..<12 { directory.append(term: 4, data: put) }
        let member = try directory.start(forcing: true)
        #expect(member.leads && member.revision == revision)
    }

    @Test("with --force-new-cluster a learner becomes the only voter, also at every later start")
    func forcedLearner() throws {
        var directory = WrittenDirectory()
        directory.logAddition(2)
        directory.logAddition(1, isLearner: true)
        directory.members = [WrittenDirectory.member(1, isLearner: true), WrittenDirectory.member(2)]
        let member = try directory.start(forcing: true)
        #expect(member.leads && member.voters == [1] && member.learners == [])
        _ = try member.stop()
        let again = try StartedMember(directory.disk)
        #expect(again.leads && again.voters == [1])
    }

    @Test("the start fails and changes nothing if there are other voters and the log contradicts the database")
    func refused() throws {
        var directory = ahead(voters: 1...3)
        for _ in 0..<5 { directory.append(term: 4) }
        try directory.write()
        let before = try directory.contents()
        let error = #expect(throws: BootstrapError.self) { _ = try StartedMember(directory.disk) }
        #expect(error?.description.contains("has lost the end of its log") == true && error?.damage == .log)
        #expect(try directory.contents() == before)
    }
}

@Suite("A start without the database or the log")
struct MissingFilesTests {
    private func written() throws -> SimulatedDisk {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        directory.members = [WrittenDirectory.member(1)]
        try directory.write()
        return directory.disk
    }

    @Test("a complete log replaces the database")
    func completeLog() throws {
        let disk = try written()
        try disk.remove("d/member/snap/db")
        let member = try StartedMember(disk)
        #expect(member.leads && member.voters == [1])
    }

    @Test("a start removes a leader's database that the log does not name, because it would never be installed")
    func forgottenDatabase() throws {
        let disk = try written()
        try disk.open("d/member/snap/0000000000000064.snap.db", .createNew).close()
        let member = try StartedMember(disk)
        #expect(member.leads)
        #expect(try disk.list("d/member/snap") == ["db"])
    }

    @Test("without its database, a restored member does not start, because the log lacks the restored keys")
    func restored() throws {
        let disk = try written()
        var log = try WriteAheadLog.open(
            disk, "d/member/wal", at: WALSnapshot(index: 0, term: 0), options: WriteAheadLog.Options(segmentSizeBytes: 64 << 10))
        try log.saveSnapshot(WALSnapshot(index: 1, term: 1, confState: ConfState(voters: [1])))
        try log.close()
        try disk.remove("d/member/snap/db")
        let error = #expect(throws: BootstrapError.self) { _ = try StartedMember(disk) }
        #expect(error?.description.hasPrefix("d/member/snap/db is missing or empty") == true)
    }

    @Test("a database without its log does not begin a new one")
    func missingLog() throws {
        let disk = try written()
        try disk.removeTree("d/member/wal")
        let error = #expect(throws: BootstrapError.self) { _ = try StartedMember(disk) }
        #expect(error?.description.hasPrefix("d/member/snap/db has applied up to index 1") == true)
    }
}

@Suite("A start from data with keys of the v2 API")
struct V2KeysRestartTests {
    /// A member of etcd 3.5 that was alone in its cluster.
    private func directory() -> WrittenDirectory {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        directory.members = [WrittenDirectory.member(1)]
        directory.storageVersion = nil
        directory.clusterVersion = "3.5.0"
        return directory
    }

    private func expectRefusal(_ directory: WrittenDirectory, forcing: Bool = false) throws {
        try directory.write()
        let before = try directory.contents()
        let error = #expect(throws: BootstrapError.self) { _ = try StartedMember(directory.disk, forcing: forcing) }
        #expect(error?.description.hasPrefix(#"d has keys of the v2 API, such as "/dir/key""#) == true)
        #expect(try directory.contents() == before)
    }

    @Test("fails and changes nothing if the log has a key, and works once the key was deleted", arguments: [false, true])
    func inLog(forcing: Bool) throws {
        var directory = directory()
        directory.append(data: try v2Request("PUT", "/1/dir/key"))
        // The log does not say yet that the request is committed, but the client may know.
        directory.committed = 1
        try expectRefusal(directory, forcing: forcing)

        directory = self.directory()
        directory.append(data: try v2Request("PUT", "/1/dir/key"))
        directory.append(data: try v2Request("DELETE", "/1/dir") { $0.recursive = true })
        #expect(try directory.start(forcing: forcing).leads)
    }

    @Test("fails if the snapshot has a key that the log does not delete")
    func inSnapshot() throws {
        for isDeleted in [false, true] {
            var directory = directory()
            directory.entries = []
            let confState = ConfState(voters: [1])
            directory.snapshot = WALSnapshot(index: 50, term: 1, confState: confState)
            directory.snapshotFile = Snapshot(
                data: v2Tree(#""dir":{"Children":{"key":{"Children":null}}}"#),
                metadata: SnapshotMetadata(confState: confState, index: 50, term: 1))
            directory.append(data: try v2Request(isDeleted ? "DELETE" : "QGET", "/1/dir/key"))
            if isDeleted { #expect(try directory.start().leads) } else { try expectRefusal(directory) }
        }
    }

    @Test("a running member reports what members of 3.5 write, and goes on")
    func whileRunning() throws {
        var directory = directory()
        // In a cluster of this version the old entries no longer matter.
        directory.clusterVersion = "3.6.0"
        directory.append(data: try v2Request("PUT", "/1/dir/key"))
        directory.append(data: try v2Request("PUT", "/1/lock") { $0.expiration = 1 })
        directory.applied = 1
        let member = try directory.start()
        #expect(member.leads && member.ignoredV2Keys == ["/dir/key"])
    }

    @Test("a start keeps only the entries that a running member does, and still learns the members from older ones")
    func oldEntries() throws {
        var directory = WrittenDirectory()
        directory.logAddition(1)
        directory.logAddition(2, isLearner: true)
        directory.logPromotion(2)
        let put = InternalRaftRequest(header: RequestHeader(id: 1), body: .put(PutRequest(key: "k", value: "v"))).encoded()
        for _ in 0..<47 { directory.append(data: put) }
        directory.members = [WrittenDirectory.member(1), WrittenDirectory.member(2, isLearner: true)]
        directory.applied = 40
        let member = try directory.start()
        #expect(member.firstLoaded == 36 && member.voters == [1, 2])
    }
}

// The maintenance service.

import EtcdAdmission
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine
import EtcdWireFormat

/// A call that validates or enables a downgrade.
struct DowngradeCall {
    let clusterVersion: SemanticVersion
    /// The version to enable; nil if the call only validates.
    let target: SemanticVersion?
    let metadata: CallMetadata
    let writer: any ResponseWriter
}

final class MaintenanceService {
    /// Reading a snapshot pauses while its client has more unread bytes than this.
    private static let snapshotQueueBytesMax: Int = 1 << 20
    /// A snapshot waits for a slow disk, because that is when an operator needs one. It fails after this time without any progress.
    private static let snapshotStallSecondsMax: Int = 30

    private let member: MemberState
    private let proposer: RequestProposer
    private let reads: ReadIndexQueue
    private let admission: AdmissionControl
    private let diskWaits: DiskWaits
    private let forwarder: LeaderForwarder
    private let recorder: RequestRecorder
    private let jobs: WorkerJobs
    private let hasher: KeyHasher
    private let health: HealthService
    /// Clients that wait for the end of a defragmentation, by its token.
    private var defragmentations: [UInt64: any ResponseWriter] = [:]
    private var snapshotReaders = SnapshotReaders()
    private(set) lazy var databaseCheck = DatabaseCheck(member, jobs, self)
    /// Set once, after the services exist.
    var repair: DatabaseRepair?

    init(_ shared: SharedComponents, _ hasher: KeyHasher, _ health: HealthService) {
        member = shared.member
        proposer = shared.proposer
        reads = shared.reads
        admission = shared.admission
        diskWaits = shared.diskWaits
        forwarder = shared.forwarder
        recorder = shared.recorder
        jobs = shared.jobs
        self.hasher = hasher
        self.health = health
    }

    // MARK: Alarms and status

    func alarm(_ encoded: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let request = try decode(encoded, AlarmRequest.init(decoding:))
        if request.action == .get {
            try member.authorize(.anyUser, metadata)
            proposer.propose(WriteDemand(.alarm, request.encoded()), metadata, for: .step(.alarmList(writer)), as: .permitted)
        } else {
            try member.authorize(.administration, metadata)
            // Members of Go etcd 3.5 end when they apply an unknown alarm, and again at each start.
            if request.action == .activate, !request.alarm.isKnown {
                throw EtcdError(code: .invalidArgument, message: "etcdserver: unknown alarm \(request.alarm.name)")
            }
            proposer.propose(.alarm, request.encoded(), metadata, for: .client(writer))
        }
    }

    /// `etcdctl endpoint health` takes the response as a proof that this member stores entries. Rolling restarts rely on that.
    func alarmsListed(_ writer: any ResponseWriter, _ outcome: Result<Reply, EtcdError>) {
        switch outcome {
        case .success(let reply): diskWaits.wait(then: .alarmList(reply, writer))
        case .failure(let error): writer.finish(error)
        }
    }

    func status(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.anyUser, metadata)
        var reader = WireReader(request)
        guard (try? reader.next())?.number == SelfReport.statusField else { return writer.succeed(status()) }
        writer.succeed(statusWithReport(inDetail: member.isAdministrator(metadata)))
    }

    /// - Parameter inDetail: whether the causes may show addresses, paths and the output of commands.
    func statusWithReport(inDetail: Bool) -> Bytes {
        var report: SelfReport = SelfReport(findings: member.findings.map(FindingReport.init))
        for position in report.findings.indices where !inDetail { report.findings[position].cause = report.findings[position].publicCause }
        report.damage = member.finding?.code.rawValue
        report.links = member.links
        report.learnersMax = member.learnersMax
        report.origin = member.identity.origin
        report.lastRepair = repair?.status.outcome
        report.outlook = member.restoreOutlook
        var response: WireWriter = WireWriter()
        response.append(status())
        response.explicit(SelfReport.statusField, report.jsonBytes)
        return response.bytes
    }

    /// The response to a `Status` request.
    private func status() -> Bytes {
        let raft = member.raftStatus
        let statistics = member.statistics
        let membership = member.membership
        var writer = WireWriter(capacity: 128)
        writer.field(2, SemanticVersion.server.description)
        writer.field(3, Int64(statistics.sizeBytes))
        writer.field(4, raft.lead)
        writer.field(5, raft.commit)
        writer.field(6, raft.term)
        writer.field(7, member.appliedIndex)
        if raft.lead == 0 { writer.explicit(8, EtcdError.noLeader.message) }
        for alarm in member.alarms.members { writer.explicit(8, alarm.text) }
        if member.quota.refusesWrites { writer.explicit(8, QuotaMonitor.refusalText) }
        if let stall = member.stalledDisk { writer.explicit(8, "etcdserver: the disk of this member does not answer: \(stall.cause)") }
        if member.replica.stall.isQuorumStalled { writer.explicit(8, EtcdError.quorumStalled.message) }
        if let refusal = member.readRefusal { writer.explicit(8, refusal) }
        if let report = databaseCheck.reportWithKeys { writer.explicit(8, report) }
        if let problem = repair?.status.problem { writer.explicit(8, problem) }
        writer.field(9, Int64(statistics.sizeInUseBytes))
        writer.field(10, membership.isLocalLearner)
        writer.field(11, member.storageVersion?.description ?? "")
        let quota = member.settings.services.quota.bytes
        writer.field(12, quota == 0 ? -1 : Int64(quota))
        var downgrade = WireWriter()
        downgrade.field(1, membership.downgrade.isEnabled)
        downgrade.field(2, membership.downgrade.targetVersion)
        writer.explicit(13, downgrade.bytes)
        return member.message(member.view.latestRevision, writer.bytes, term: raft.term)
    }

    // MARK: Defragmentation

    func defragment(_ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        if snapshotReaders.useTooManyFiles(requested: defragmentations.count) {
            throw admission.refusal(of: writer.caller, by: .oldDatabases)
        }
        defragmentations[jobs.defragment()] = writer
        if defragmentations.count == 1 { health.defragmentationChanged(isUnderWay: true) }
    }

    func defragmented(_ token: UInt64, _ error: EtcdError?) {
        if error == nil { snapshotReaders.fileWasReplaced() }
        guard let writer = defragmentations.removeValue(forKey: token) else { return }
        if defragmentations.isEmpty { health.defragmentationChanged(isUnderWay: false) }
        if let error { writer.finish(error) } else { writer.succeed(Bytes()) }
    }

    func stop() {
        for writer in defragmentations.values { writer.finish(.stopped) }
        defragmentations = [:]
    }

    // MARK: Hashes

    func hashKV(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        hashKeys(at: try decode(request, Etcdserverpb_HashKVRequest.init(decoding:)).revision, writer)
    }

    /// Computes the hash when no other client's hash is being computed.
    func hashKeys(at revision: Int64, _ writer: any ResponseWriter) {
        guard admission.hashes.enter() else { return admission.park(writer, until: .hash, then: .hashKV(revision: revision)) }
        let view = member.view
        hasher.hash(view, at: revision, for: writer.caller, then: .client(revision: view.latestRevision, writer))
    }

    func respond(withHash outcome: Result<HashKVResult, MVCCError>, revision: Int64, _ writer: any ResponseWriter) {
        admission.leave(\.hashes)
        switch outcome {
        case .success(let hash):
            var fields = WireWriter()
            fields.field(2, UInt64(hash.hash))
            fields.field(3, hash.compactRevision)
            fields.field(4, hash.revision)
            writer.succeed(member.message(revision, fields.bytes))
        case .failure(let error): writer.finish(EtcdError(error))
        }
    }

    func hash(_ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        hashBackend(writer)
    }

    func hashBackend(_ writer: any ResponseWriter) {
        guard admission.hashes.enter() else { return admission.park(writer, until: .hash, then: .backendHash) }
        jobs.flush(then: .backendHash(revision: member.view.latestRevision, writer))
    }

    func respond(withBackendHash outcome: Result<UInt32, BBoltError>, revision: Int64, _ writer: any ResponseWriter) {
        admission.leave(\.hashes)
        switch outcome {
        case .success(let hash):
            var fields = WireWriter()
            fields.field(2, UInt64(hash))
            writer.succeed(member.message(revision, fields.bytes))
        case .failure(let error): writer.finish(EtcdError(code: .unknown, message: "\(error)"))
        }
    }

    // MARK: Snapshot

    func snapshot(_ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        jobs.flush(then: .snapshot(writer))
    }

    /// To be called with every tick.
    func expireSnapshots() {
        // The database waits for the log.
        let logWait: Duration = member.stalledSince.map { member.now - $0 } ?? .zero
        guard max(logWait, member.databaseWait) >= .seconds(Self.snapshotStallSecondsMax) else { return }
        let text =
            "the disk of this member has not answered for \(Self.snapshotStallSecondsMax) seconds; save the snapshot at another member"
        // After Unavailable, Go's client would ask this member again for ever.
        for writer in jobs.takeWaitingSnapshots() { writer.finish(EtcdError(code: .failedPrecondition, message: "etcdserver: \(text)")) }
    }

    func beginSnapshot(of reader: ReadTransaction, _ writer: any ResponseWriter) {
        let begun = member.clock()
        snapshotReaders.began(writer)
        let stream = SnapshotStream(DatabaseImage(of: reader), storageVersion: member.storageVersion?.description ?? "")
        member.record(.clientSnapshot(sizeBytes: stream.sizeBytes, storageVersion: stream.storageVersion, took: nil))
        sendSnapshot(stream, begun: begun, writer)
    }

    /// Has another thread read the next piece when the client has read enough.
    func sendSnapshot(_ stream: SnapshotStream, begun: Instant, _ writer: any ResponseWriter) {
        guard writer.isOpen else { return }
        if writer.queuedBytes > Self.snapshotQueueBytesMax {
            return admission.park(writer, until: .writable, then: .snapshotPiece(stream, begun: begun))
        }
        jobs.run(.snapshotPiece(stream), for: writer.caller, then: .snapshotPiece(begun: begun, writer))
    }

    func send(_ messages: [Bytes], of stream: SnapshotStream, begun: Instant, _ writer: any ResponseWriter) {
        for message in messages { writer.send(message) }
        guard stream.isFinished else { return sendSnapshot(stream, begun: begun, writer) }
        let took = member.clock().nanoseconds &- begun.nanoseconds
        recorder.metrics.snapshots.append(took)
        member.record(
            .clientSnapshot(sizeBytes: stream.sizeBytes, storageVersion: stream.storageVersion, took: .nanoseconds(Int64(clamping: took))))
        writer.finish(nil)
    }

    // MARK: Leadership and versions

    func moveLeader(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        let target = try decode(request, Etcdserverpb_MoveLeaderRequest.init(decoding:)).targetID
        if !member.isLeader { throw .notLeader }
        guard let transferee = member.membership.member(target), !transferee.isLearner else { throw .badLeaderTransferee }
        member.leadership.choice.operatorChose(target, now: member.now)
        forwarder.transferLeadership(to: target)
        awaitLeader(target, writer, deadline: member.now + member.settings.services.requestTimeout)
    }

    func awaitLeader(_ target: MemberID, _ writer: any ResponseWriter, deadline: Instant) {
        if forwarder.isStopped { return writer.finish(.stopped) }
        if member.raftStatus.lead == target { return writer.succeed(Bytes()) }
        if member.now >= deadline { return writer.finish(.timeoutLeaderTransfer) }
        if writer.isOpen { forwarder.retry(.leaderTransfer(to: target, writer, deadline: deadline)) }
    }

    func downgrade(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let request = try decode(request, Etcdserverpb_DowngradeRequest.init(decoding:))
        try member.authorize(.administration, metadata)
        guard let clusterVersion = member.membership.clusterVersion else { throw .clusterVersionUnavailable }
        switch request.action {
        case .validate, .enable:
            guard let target = SemanticVersion(request.version, minorIsEnough: true) else { throw .wrongDowngradeVersionFormat }
            if !VersionRules.isAllowedDowngrade(from: clusterVersion, to: target) { throw .invalidDowngradeTargetVersion }
            // Another member may have begun a downgrade that this member has not applied yet.
            let call = DowngradeCall(
                clusterVersion: clusterVersion, target: request.action == .validate ? nil : target, metadata: metadata, writer: writer)
            reads.wait(then: .downgrade(call), now: member.now)
        case .cancel:
            let cancel = DowngradeInfoSetRequest().encoded()
            proposer.propose(.downgradeInfoSet, cancel, metadata, for: .step(.downgrade(clusterVersion: clusterVersion, writer)))
        default:
            throw .unknownMethod
        }
    }

    func begin(_ call: DowngradeCall) {
        if member.membership.downgrade.isEnabled { return call.writer.finish(.downgradeInProcess) }
        guard let target = call.target else {
            return respond(toDowngradeFrom: call.clusterVersion, call.writer, .success(Reply(revision: 0)))
        }
        let set = DowngradeInfoSetRequest(enabled: true, version: target.withoutPatch.description).encoded()
        proposer.propose(.downgradeInfoSet, set, call.metadata, for: .step(.downgrade(clusterVersion: call.clusterVersion, call.writer)))
    }

    func respond(toDowngradeFrom clusterVersion: SemanticVersion, _ writer: any ResponseWriter, _ outcome: Result<Reply, EtcdError>) {
        if case .failure(let error) = outcome { return writer.finish(error) }
        var fields = WireWriter()
        fields.field(2, clusterVersion.minorDescription)
        writer.succeed(member.message(member.view.latestRevision, fields.bytes))
    }
}

extension AlarmMember {
    /// The alarm in the text format of Protobuf, which omits fields with their default value.
    package var text: String { (memberID == 0 ? "" : "memberID:\(memberID) ") + "alarm:\(alarm.name)" }
}

// The data for the `/metrics` page.

import EtcdAdmission
import EtcdBBolt
import EtcdBackupThread
import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine

/// A copy of all values on the `/metrics` page. The member's thread only copies them, which is quick; another thread writes the
/// text.
struct MetricsPageData: Sendable {
    let metrics: MemberMetrics
    let configuration: ServerConfiguration
    let memberID: MemberID
    let raftStatus: RaftBasicStatus
    let appliedIndex: UInt64
    let leaderChanges: Int
    let proposalsPending: Int
    let isInstalling: Bool
    let isDefragmenting: Bool
    let membership: Membership
    let alarms: AlarmSet
    let isCorrupt: Bool
    let findings: [Finding.Code]
    let certificates: [CertificateExpiry]
    let unconfirmedRows: Int
    let repair: RepairStatus
    let authRevision: UInt64
    let walDirectory: String
    let stalledFor: Duration
    let logOutputs: [LogOutputStatus]
    let disk: DiskMeter
    /// Nil if the member writes no backups.
    let backup: BackupMeter.Measurements?
    let statistics: DatabaseStatistics
    let quota: QuotaMonitor
    let memory: MemoryUse
    let volume: VolumeRoom?
    let indexBytes: Int
    let leaseBytes: Int
    let userBytes: Int
    let liveKeys: Int
    /// The number of keys with each prefix of `--prefix-metrics`.
    let prefixKeys: [(prefix: String, count: Int)]
    /// The operations of the applied requests.
    let operations: OperationCounts
    let latestRevision: Int64
    let compactRevision: Int64
    let compactedRows: UInt64
    let admission: AdmissionCounts
    let watches: WatchCounts
    /// The other members, and whether they can be reached.
    let peers: [(id: MemberID, isActive: Bool)]
    let peerCounters: [MemberID: PeerCounters]

    /// Called on the member's event loop.
    init(_ member: MemberHost) {
        member.metrics.pages += 1
        metrics = member.metrics
        configuration = member.configuration
        memberID = member.memberID
        raftStatus = member.raftStatus
        appliedIndex = member.appliedIndex
        leaderChanges = member.state.leaderChanges
        proposalsPending = member.services.pendingProposals
        isInstalling = member.state.replica.isInstalling
        isDefragmenting = !member.log.defragmentations.isEmpty
        membership = member.membership
        alarms = member.alarms
        isCorrupt = !member.condition.allows(.vouch)
        member.findingMonitor?.tellMember()
        findings = ClusterDiagnosis(member.state.observedCluster).entries.compactMap(\.code)
        certificates = member.findingMonitor?.expiries ?? []
        unconfirmedRows = member.state.replica.stateMachine.store.unconfirmedRowCount
        repair = member.services.repairStatus
        authRevision = member.state.authRevision
        walDirectory = member.configuration.effectiveWALDirectory
        stalledFor = member.state.stalledFor(heartbeat: .milliseconds(member.configuration.raft.heartbeatMilliseconds))
        logOutputs = member.logger.outputs
        disk = member.threads.diskMeter
        backup = member.backup?.meter.all
        statistics = member.statistics
        quota = member.state.quota
        volume = member.state.volume.own
        (memory, indexBytes, leaseBytes) = (member.state.memory, member.state.indexBytes, member.state.leaseBytes)
        userBytes = member.state.userBytes
        let view = member.view
        liveKeys = view.liveCount(KeyRange(key: [0], end: [0]))
        prefixKeys = configuration.monitoring.prefixMetrics.map { ($0, view.liveCount(KeyRange(prefix: Bytes($0)))) }
        (latestRevision, compactRevision) = (view.latestRevision, view.compactRevision)
        operations = member.state.replica.stateMachine.operations
        compactedRows = member.state.replica.stateMachine.store.compactedRows
        admission = member.services.admissionCounts
        watches = member.services.watches.counts
        peers = (member.transport?.peerIDs ?? []).map { ($0, member.transport?.activeSince($0) != nil) }
        peerCounters = member.transport?.counters ?? [:]
    }

    /// The page of `/metrics`.
    func page(_ clients: ClientCounts) -> String { metrics.page(self, clients) }
}

// The member's settings, as the flags say.

import EtcdAdmission
import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMember
import EtcdMembership
import EtcdServerConfiguration
import EtcdServerLog
import FoundationEssentials

extension MemberSettings {
    init(
        _ configuration: ServerConfiguration, _ identity: (cluster: ClusterID, member: MemberID), _ authenticator: Authenticator
    ) {
        let requests = configuration.requests
        let election = Duration.milliseconds(Int64(configuration.raft.electionMilliseconds))
        var settings = ServiceSettings(
            clusterID: identity.cluster, memberID: identity.member, requestBytesMax: requests.effectiveRequestBytes,
            transactionOperationsMax: requests.effectiveTxnOps, requestTimeout: configuration.raft.requestTimeout.duration,
            quotaBytes: UInt64(max(0, configuration.storage.effectiveQuotaBytes ?? 0)),
            electionTimeout: election,
            watchProgressInterval: .nanoseconds(requests.watchProgressNotifyInterval.nanoseconds),
            startMilliseconds: UInt64(Date().timeIntervalSince1970 * 1000),
            checksReconfiguration: configuration.cluster.strictReconfigCheck)
        settings.quota.alarmClearPercent = configuration.storage.quotaAlarmClearPercent
        settings.withheldPeerURLs = configuration.listen.withheldPeerURLs.map(\.description)
        settings.readMemoryBudget = requests.pools.reads
        settings.requestMemoryBytes = requests.pools.requests
        settings.passwordChecks = requests.passwordChecks
        settings.slowReadNanoseconds = UInt64(max(0, requests.warningApplyDuration.nanoseconds))
        settings.tracedNanoseconds = RequestTrace.threshold
        settings.renewsBeforeApplied = configuration.featureGates.isEnabled(.fastLeaseKeepAlive)
        settings.prefersRevocations = configuration.featureGates.isEnabled(.priorityRequest)
        settings.stopsServingOnDefragmentation = configuration.featureGates.isEnabled(.stopGRPCServiceOnDefrag)
        self.init(
            settings, name: configuration.name, clientURLs: configuration.listen.advertiseClientURLs.map(\.description),
            walDirectory: configuration.effectiveWALDirectory, clientLoops: requests.clientLoops, tokenKind: authenticator.kind,
            tokenLifetime: authenticator.tokenLifetime, trustsCertificates: authenticator.trustsCertificates,
            unixOffset: MemberHost.unixOffset)
        if configuration.storage.batchIntervalSetting != .zero { smallBatchInterval = .zero }
        role = MemberRole(leaderPriority: configuration.cluster.leaderPriority, isReadReplica: configuration.cluster.isReadReplica)
        role.sharedSettings = [
            Readiness.learnersMaxFlag: "\(configuration.cluster.maxLearners)", "quota-backend-bytes": "\(settings.quota.bytes)",
            "election-timeout": "\(configuration.raft.electionMilliseconds)",
            "heartbeat-interval": "\(configuration.raft.heartbeatMilliseconds)",
            "auth-token": authenticator.kind == .signed ? "jwt" : authenticator.kind == .simple ? "simple" : "none",
        ]
        memory = requests.memory
        heals = configuration.cluster.looksAfterMembers
        trustsPeers = configuration.trustsPeers
        repairsDatabase = configuration.storage.autoRepair
        paths = Circumstances(configuration).paths
        comparisonInterval = .seconds(3600)
        let isDecided = configuration.featureGates.isSet(.leaseCheckpoint)
        automaticCheckpointInterval = isDecided ? nil : configuration.storage.effectiveLeaseCheckpointInterval
    }
}

extension Circumstances {
    /// What the flags say about a member that has not asked the others.
    init(_ configuration: ServerConfiguration) {
        self.init(name: configuration.name, peerURLs: configuration.listen.advertisePeerURLs.map(\.description), others: .unknown)
        // A command must work in any directory.
        func absolute(_ path: String) -> String {
            path.isEmpty || path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path
        }
        (paths.data, paths.wal) = (absolute(configuration.dataDirectory), absolute(configuration.walDirectory))
        paths.database = absolute(configuration.layout.database)
        let backup: BackupConfiguration = configuration.backup
        (paths.backup, paths.backupKey) = (backup.bucket?.description ?? absolute(backup.directory), absolute(backup.keyFile))
        paths.spool = absolute(backup.spoolDirectory)
        var access = backup.access
        access.proxyAuthFile = absolute(access.proxyAuthFile)
        paths.usesInstanceRole = access.usesInstanceRole
        paths.bucketFlags = Dictionary(uniqueKeysWithValues: access.values(of: BucketAccess.readingFlags))
        paths.uploadFlags = Dictionary(uniqueKeysWithValues: access.values(of: BucketAccess.writingFlags))
        paths.process = "/proc/\(ProcessInfo.processInfo.processIdentifier)"
        isReadReplica = configuration.cluster.isReadReplica
    }
}

extension RequestConfiguration {
    /// Requests that take longer to apply are logged and counted as slow.
    var slowApplyNanoseconds: UInt64 { UInt64(max(0, warningApplyDuration.nanoseconds)) }
}

// Every setting of a member, typed, with etcd's defaults. `ServerConfiguration.parse` creates and checks the configuration; the
// rest of the member only reads it. Settings are grouped by the part of the member that reads them.
//
// Settings with a fixed set of values are stored as text, because flags and files check them at different times. Typed properties
// return the values of these texts. The typed properties are only reliable once the configuration has passed its checks.
package import EtcdAdmission
package import EtcdBase
package import EtcdGoCompatibility
package import EtcdServerLog

/// All settings of a member. It has more than 15 properties because each part of the member has its own settings.
package struct ServerConfiguration: Sendable, Equatable {
    /// The member's name. It selects this member's entry in the initial cluster, and the default data directory begins with it.
    package var name = ServerConfiguration.defaultName
    package var dataDirectory = ""
    /// The directory of the WAL. If empty, it is `<data>/member/wal`.
    package var walDirectory = ""
    package var listen = ListenConfiguration()
    package var cluster = ClusterConfiguration()
    package var raft = RaftConfiguration()
    package var storage = StorageConfiguration()
    package var requests = RequestConfiguration()
    package var security = SecurityConfiguration()
    package var auth = AuthConfiguration()
    package var monitoring = MonitoringConfiguration()
    package var tracing = TracingConfiguration()
    package var logging = LoggingConfiguration()
    package var accessLog = AccessLogConfiguration()
    package var backup = BackupConfiguration()
    package var featureGates = FeatureGates()
    package var removed = RemovedSettings()
    /// The whole command line, the program's name first.
    package var commandLine: [String] = []
    /// The names of the flags that the command line or the environment has set, or the keys in the configuration file.
    package var explicitlySet: Set<String> = []

    package static let defaultName = "default"

    package init() {}

    /// Whether the user has set a flag, also in a file, whose keys may have any case.
    package func isSet(_ flag: String) -> Bool { explicitlySet.contains { $0.lowercased() == flag } }
}

/// The URLs on which the member listens, and those that it advertises.
package struct ListenConfiguration: Sendable, Equatable {
    package var peerURLs = [EndpointURL.localPeer]
    /// An image's default for `peerURLs`, while the port stays on localhost because nothing speaks of other members.
    package var withheldPeerURLs: [EndpointURL] = []
    package var clientURLs = [EndpointURL.localClient]
    /// The URLs for HTTP requests. If there are any, `clientURLs` serve only gRPC.
    package var clientHTTPURLs: [EndpointURL] = []
    package var metricsURLs: [EndpointURL] = []
    package var advertisePeerURLs = [EndpointURL.localPeer]
    package var advertiseClientURLs = [EndpointURL.localClient]
    package var reusePort = false
    package var reuseAddress = false
}

package enum InitialClusterState: String, Sendable {
    case new, existing, auto, join
}

/// Bootstrap and membership.
package struct ClusterConfiguration: Sendable, Equatable {
    /// The first members of the cluster, as `name=url[,name=url…]`. A member with several URLs has several entries.
    package var initialCluster = "default=http://localhost:2380"
    package var initialClusterStateText = InitialClusterState.new.rawValue
    package var initialClusterToken = "etcd-cluster"
    package var strictReconfigCheck = true
    package var maxLearners: Int64 = 1
    package var forceNewCluster = false
    /// Text of `--recover-without`, empty if not set.
    package var lostVoterText = ""
    package var noBootstrapReason: String = ""
    package var allowsUnverifiedJoin = false
    package var rootPasswordFile: String = ""
    /// Whether this member stays a learner, and serves all client calls.
    package var isReadReplica = false
    /// Leadership moves to the voter with the highest priority.
    package var leaderPriority: Int64 = 1
    package var leaderPrioritiesText = ""
    package var downgradeCheckTime = GoDuration.seconds(5)
    package var discovery = DiscoveryConfiguration()
    /// Accepted, but without effect: etcd 3.7 always behaves as with the default.
    package var v2Deprecation: [String] = []
    /// Text of `--cluster-version-ceiling`, empty if not set.
    package var versionCeilingText = ""

    package var initialClusterState: InitialClusterState {
        InitialClusterState(rawValue: initialClusterStateText) ?? .new
    }

    /// The highest version to which this member raises the cluster version and the storage version. Nil stands for the
    /// program's own version.
    package var versionCeiling: ClusterVersionCeiling? { ClusterVersionCeiling(rawValue: versionCeilingText) }
}

/// The versions that `--cluster-version-ceiling` accepts.
package enum ClusterVersionCeiling: String, Sendable, CaseIterable {
    case v3_5 = "3.5"
    case v3_6 = "3.6"
    case v3_7 = "3.7"
}

/// How a new member finds its cluster. It has more than 15 properties because each flag has its own.
package struct DiscoveryConfiguration: Sendable, Equatable {
    package var srvDomain = ""
    package var srvServiceName = ""
    package var fallback = "exit"
    package var token = ""
    package var endpoints: [String] = []
    package var dialTimeout = GoDuration.seconds(2)
    package var requestTimeout = GoDuration.seconds(5)
    package var keepAliveTime = GoDuration.seconds(2)
    package var keepAliveTimeout = GoDuration.seconds(6)
    package var insecureTransport = true
    package var insecureSkipTLSVerify = false
    package var certFile = ""
    package var keyFile = ""
    package var caCertFile = ""
    package var user = ""
    package var password = ""
}

/// The timing of Raft, and the retention of its log.
package struct RaftConfiguration: Sendable, Equatable {
    /// The interval between heartbeats, which is also the length of a Raft tick.
    package var heartbeatMilliseconds: UInt64 = 100
    package var electionMilliseconds: UInt64 = 1000
    package var initialElectionTickAdvance = true
    package var preVote = true
    package var peerReadTimeout = RaftConfiguration.peerTimeoutFloor
    package var peerWriteTimeout = RaftConfiguration.peerTimeoutFloor
    /// The number of entries that are applied between two snapshots; see `effectiveSnapshotCount`.
    package var snapshotCount = RaftConfiguration.defaultSnapshotCount
    /// The number of entries before a snapshot that are kept for slow followers; see `effectiveCatchUpEntries`.
    package var snapshotCatchUpEntries = RaftConfiguration.defaultCatchUpEntries
    /// The number of snapshot files to keep; zero keeps all.
    package var maxSnapshots: UInt64 = 5
    package var maxWALs: UInt64 = 5

    private static let defaultSnapshotCount: UInt64 = 10_000
    private static let defaultCatchUpEntries: UInt64 = 5_000
    /// The shortest timeout of peer connections.
    package static let peerTimeoutFloor = GoDuration.seconds(5)
    /// The longest election timeout that is accepted. It is enough for a cluster that spans the globe.
    package static let electionMillisecondsMaximum: UInt64 = 50_000

    /// The settings that apply. As in etcd, 0 means the default.
    package var effectiveSnapshotCount: UInt64 { snapshotCount == 0 ? Self.defaultSnapshotCount : snapshotCount }
    package var effectiveCatchUpEntries: UInt64 {
        snapshotCatchUpEntries == 0 ? Self.defaultCatchUpEntries : snapshotCatchUpEntries
    }

    /// The timeout of a request by etcd's formula, which allows for two elections.
    package var requestTimeout: GoDuration {
        .milliseconds(5_000 + 2 * Int64(clamping: electionMilliseconds))
    }

    package var electionTicks: Int {
        heartbeatMilliseconds == 0 ? 0 : Int(clamping: electionMilliseconds / heartbeatMilliseconds)
    }
}

package enum BackendFreelistType: String, Sendable {
    case map, array
}

/// The mode of automatic compaction.
package enum AutoCompaction: Sendable, Equatable {
    case off
    /// Keep this span of history.
    case periodic(GoDuration)
    /// Keep this many revisions.
    case revisions(Int64)
}

/// The backend file and compaction.
package struct StorageConfiguration: Sendable, Equatable {
    /// The quota as the user set it: zero means the default, negative means no quota. See `effectiveQuotaBytes`.
    package var quotaBackendBytes: Int64 = 0
    /// The NOSPACE alarm ends when the database has at most this percentage of the quota; 0 for never.
    package var quotaAlarmClearPercent: UInt64 = 90
    package var batchIntervalSetting = GoDuration.zero
    package var batchLimitSetting: Int64 = 0
    package var freelistTypeText = ""
    package var compactionBatchLimitSetting: Int64 = 0
    package var compactionSleepIntervalSetting = GoDuration.zero
    package var autoCompactionModeText = "periodic"
    package var autoCompactionRetentionText = "0"
    package var bootstrapDefragThresholdMegabytes: UInt64 = 0
    /// The percentage of the database file that must be free for it to shrink. 0 turns that off.
    package var autoShrinkFreePercent: UInt64 = 50
    /// Whether a damaged database is replaced with another member's copy.
    package var autoRepair = true
    package var memoryLock = false
    package var unsafeNoFsync = false
    /// How often the leader replicates the remaining time to live of leases, if the gate LeaseCheckpoint is on, or if it is not set
    /// and all members support this.
    package var leaseCheckpointInterval = GoDuration.minutes(5)
    /// The time between two checkpoints of a lease. As in etcd, settings of 0 or less mean five minutes.
    package var effectiveLeaseCheckpointInterval: Duration {
        leaseCheckpointInterval.duration > .zero ? leaseCheckpointInterval.duration : .seconds(300)
    }

    package static let defaultQuotaBytes: Int64 = 2 << 30
    /// If the quota is larger than this, a warning is logged at the start.
    package static let suggestedQuotaBytesMaximum: Int64 = 8 << 30

    /// The quota that applies; nil if there is none.
    package var effectiveQuotaBytes: Int64? {
        if quotaBackendBytes < 0 { return nil }
        return quotaBackendBytes == 0 ? Self.defaultQuotaBytes : quotaBackendBytes
    }
    package var batchInterval: GoDuration {
        batchIntervalSetting == .zero ? .milliseconds(100) : batchIntervalSetting
    }
    package var batchLimit: Int64 { batchLimitSetting == 0 ? 10_000 : batchLimitSetting }
    package var compactionBatchLimit: Int64 {
        compactionBatchLimitSetting == 0 ? 1_000 : compactionBatchLimitSetting
    }
    package var compactionSleepInterval: GoDuration {
        compactionSleepIntervalSetting == .zero ? .milliseconds(10) : compactionSleepIntervalSetting
    }
    package var freelistType: BackendFreelistType { freelistTypeText == "array" ? .array : .map }
    package var autoCompaction: AutoCompaction {
        (try? Self.parseAutoCompaction(mode: autoCompactionModeText, retention: autoCompactionRetentionText)) ?? .off
    }
}

/// Limits and thresholds of client requests.
package struct RequestConfiguration: Sendable, Equatable {
    package var maxTxnOps: UInt64 = 128
    package var maxRequestBytes: UInt64 = 1_572_864
    /// The memory for responses that clients have not read yet, and for those of running large reads, in bytes.
    package var readMemoryBudget = UInt64(Limits.readMemoryBytes)
    /// `--memory-limit`; empty for the limit of the cgroup.
    package var memoryLimitText: String = ""
    /// As found at the start.
    package var memory: MemoryBudget = MemoryBudget()
    package var tasksMax: Int?
    package var pools: PoolSizes { memory.pools() }
    package var clientLoops: Int { clientLoops(processors: Processors.usable) }
    package func clientLoops(processors: Int) -> Int {
        Processors.loops(processors: processors, memoryBytes: memory.sizingBytes, tasks: tasksMax)
    }
    package var passwordChecks: Int { Limits.passwordChecks(processors: clientLoops) }
    /// The file with limits for clients; empty if there are none.
    package var clientLimitsFile = ""
    /// The content of this file at the start.
    package var clientLimits = ClientLimits()
    package var maxConcurrentStreams: UInt32 = .max
    package var keepAliveMinTime = GoDuration.seconds(5)
    package var keepAliveInterval = GoDuration.hours(2)
    package var keepAliveTimeout = GoDuration.seconds(20)
    package var watchProgressNotifyIntervalSetting = GoDuration.zero
    package var warningApplyDuration = GoDuration.milliseconds(100)
    package var warningUnaryRequestDuration = GoDuration.milliseconds(300)
    package var enableGRPCGateway = true

    package static let watchProgressNotifyIntervalFloor = GoDuration.milliseconds(100)

    /// The limits that apply. A message of gRPC has at most 4 GiB, so higher limits would have no other effect.
    package var effectiveTxnOps: Int { Int(min(maxTxnOps, 1 << 32)) }
    package var effectiveRequestBytes: Int { Int(min(maxRequestBytes, 1 << 32)) }
    /// The largest message that a connection accepts, with the same allowance for gRPC as in etcd.
    package var messageBytesMax: Int { effectiveRequestBytes + 512 << 10 }

    package var watchProgressNotifyInterval: GoDuration {
        watchProgressNotifyIntervalSetting == .zero
            ? .minutes(10) : max(watchProgressNotifyIntervalSetting, Self.watchProgressNotifyIntervalFloor)
    }
}

/// TLS settings for connections of either clients or peers.
package struct TLSConfiguration: Sendable, Equatable {
    package var certFile = ""
    package var keyFile = ""
    package var clientCertFile = ""
    package var clientKeyFile = ""
    package var clientCertAuth = false
    package var crlFile = ""
    package var trustedCAFile = ""
    package var allowedCommonNames: [String] = []
    package var allowedHostnames: [String] = []
    package var skipClientSANVerification = false
    package var autoTLS = false
}

package enum TLSVersion: String, Sendable, Comparable {
    case tls12 = "TLS1.2"
    case tls13 = "TLS1.3"

    package static func < (left: TLSVersion, right: TLSVersion) -> Bool { left.rawValue < right.rawValue }
}

package struct SecurityConfiguration: Sendable, Equatable {
    package var client = TLSConfiguration()
    package var peer = TLSConfiguration()
    package var selfSignedCertValidityYears: UInt64 = 1
    package var cipherSuites: [String] = []
    package var tlsMinVersionText = TLSVersion.tls12.rawValue
    package var tlsMaxVersionText = ""
    /// The origins of the web pages that may send requests, sorted; `*` allows all.
    package var cors: [String] = []
    /// Allowed host names of plain HTTP requests, sorted; `*` allows all.
    package var hostWhitelist = ["*"]

    /// The lowest TLS version that is accepted. Nil leaves the choice to the TLS library.
    package var tlsMinVersion: TLSVersion? { TLSVersion(rawValue: tlsMinVersionText) }
    package var tlsMaxVersion: TLSVersion? { TLSVersion(rawValue: tlsMaxVersionText) }
}

package struct AuthConfiguration: Sendable, Equatable {
    package var token = "simple"
    package var bcryptCost: UInt64 = 10
    package var tokenTTLSeconds: UInt64 = 300
    /// The name of a variable because of which the member serves clients only with authentication.
    var passwordVariable: String?
}

package struct MonitoringConfiguration: Sendable, Equatable {
    package var enablePprof = false
    /// Whether the page `/status` is served, which shows the cluster to people.
    package var enableStatusPage = false
    package var metrics = "basic"
    /// The prefixes of keys for which the metrics have counts of their own.
    package var prefixMetrics: [String] = []
    /// The most prefixes. Each adds lines to the page of metrics, and a comparison to each request.
    package static let prefixMetricsMax = 100
    /// The interval at which the members' data is compared; zero disables this check.
    package var corruptCheckTime = GoDuration.zero
    package var compactHashCheckTime = GoDuration.minutes(1)

    package var extensiveMetrics: Bool { metrics == "extensive" }
}

package struct TracingConfiguration: Sendable, Equatable {
    package var enabled = false
    package var address = "localhost:4317"
    package var serviceName = "etcd"
    package var instanceID = ""
    package var samplingRatePerMillion: Int64 = 0
}

/// Settings of etcd 3.5 and 3.6 for features that were removed. The values are needed because turning such a feature off is
/// still accepted, while relying on it is an error.
package struct RemovedSettings: Sendable, Equatable {
    package var enableV2 = false
    /// Prefix of the keys that emulated the v2 API.
    package var v2EmulationPrefix = ""
    /// Address of a cluster's token at a discovery service with the v2 API.
    package var discoveryURL = ""
    package var discoveryProxy = ""
    /// Mode of the v2 proxy: off, readonly or on.
    package var proxy = "off"
    package var proxyMilliseconds: UInt64 = 0
}

package struct LoggingConfiguration: Sendable, Equatable {
    package var logger = "zap"
    package var outputs = [LogDestination.defaultOutput]
    package var levelText = "info"
    package var formatText = "json"
    package var enableRotation = false
    package var rotationJSON = LogRotation.defaultJSON

    package var level: LogLevel { LogLevel(name: levelText) ?? .info }
    package var format: LogFormat { LogFormat(rawValue: formatText) ?? .json }

    /// - Throws: etcd's error message if the outputs or the rotation settings are invalid.
    package func destinations() throws(LogSetupError) -> [LogDestination] {
        let destinations = try LogDestination.parse(
            outputs: outputs,
            rotation: enableRotation ? LogRotation() : nil
        )
        if !enableRotation { return destinations }
        let rotation = try LogRotation(json: rotationJSON)
        return destinations.map { destination in
            if case .rotatingFile(let path, _) = destination { .rotatingFile(path, rotation) } else { destination }
        }
    }
}

// All flags of the server, in the order of the help text, followed by the flags that etcd 3.7 removed (`removed`). The flags, their
// defaults and their keys in the configuration file are those of etcd 3.7. `ownNames` lists the flags that only this program
// has. `lease-checkpoint-interval` is only for tests.

enum FlagTable {
    /// The flags of etcd 3.7, and those that only this program has.
    static let current: [FlagDefinition] =
        member + clustering + discovery + security + authentication + operations + accessLog + backup + ignored

    static let all: [FlagDefinition] = current + removed

    static let byName = Dictionary(uniqueKeysWithValues: all.map { ($0.name, $0) })

    /// Warnings for flags that are deprecated but still in etcd 3.7.
    static let deprecated = [
        "max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
        "v2-deprecation": "--v2-deprecation is deprecated and scheduled for removal in v3.8. "
            + "The default value is enforced, ignoring user input.",
    ]

    private static let member: [FlagDefinition] = [
        .init("name", .string(\.name), .member, "Human-readable name of this member."),
        .init("data-dir", .string(\.dataDirectory), .member, shows: "${name}.etcd", "Directory for the member's data."),
        .init("wal-dir", .string(\.walDirectory), .member, "Directory for the write-ahead log (default: in the data directory)."),
        .init(
            "snapshot-count",
            .uint64(\.raft.snapshotCount),
            .member,
            "Number of applied entries between two snapshots."
        ),
        .init(
            "heartbeat-interval",
            .uint(\.raft.heartbeatMilliseconds),
            .member,
            "Heartbeat interval in milliseconds."
        ),
        .init(
            "election-timeout",
            .uint(\.raft.electionMilliseconds),
            .member,
            "Election timeout in milliseconds; at least five heartbeat intervals."
        ),
        .init(
            "initial-election-tick-advance",
            .bool(\.raft.initialElectionTickAdvance),
            .member,
            "Skip most of the first election timeout when starting, to elect a leader sooner."
        ),
        .init(
            "listen-peer-urls",
            .urls(\.listen.peerURLs),
            .member,
            "URLs to listen on for other members, separated by commas."
        ),
        .init(
            "listen-client-urls",
            .urls(\.listen.clientURLs),
            .member,
            "URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is set."
        ),
        .init(
            "listen-client-http-urls",
            .urls(\.listen.clientHTTPURLs),
            .member,
            "URLs to listen on for HTTP clients only; --listen-client-urls then serves only gRPC."
        ),
        .init(
            "max-snapshots",
            .uint(\.raft.maxSnapshots),
            .member,
            "Number of snapshot files to keep (0 keeps all). Deprecated since v3.6, to be removed in v3.8."
        ),
        .init("max-wals", .uint(\.raft.maxWALs), .member, "Number of write-ahead log files to keep (0 keeps all)."),
        .init("memory-mlock", .bool(\.storage.memoryLock), .member, "Lock the pages of the database in memory."),
        .init(
            "quota-backend-bytes",
            .int64(\.storage.quotaBackendBytes),
            .member,
            "Size of the database in bytes at which the cluster stops accepting writes. 0 means 2 GiB, "
                + "a negative number means no limit."
        ),
        .init(
            "quota-alarm-clear-percent",
            .uint64(\.storage.quotaAlarmClearPercent),
            .member,
            "The NOSPACE alarm ends when the database has at most this percentage of its quota (0 means never)."
        ),
        .init(
            "auto-repair",
            .bool(\.storage.autoRepair),
            .member,
            "Replace a damaged database with a copy from a healthy member. Not a flag of Go's etcd."
        ),
        .init(
            "auto-shrink-free-percent",
            .uint(\.storage.autoShrinkFreePercent),
            .member,
            "Shrink the database file when this percentage of it is free (0 turns this off). Not a flag of Go's etcd."
        ),
        .init(
            "backend-bbolt-freelist-type",
            .string(\.storage.freelistTypeText),
            .member,
            shows: "map",
            "Data structure for the free pages of the database file: array or map."
        ),
        .init(
            "backend-batch-interval",
            .duration(\.storage.batchIntervalSetting),
            .member,
            "Longest time before a database transaction is committed (0 means 1s, or 100ms once it has 1 MiB)."
        ),
        .init(
            "backend-batch-limit",
            .int(\.storage.batchLimitSetting),
            .member,
            "Number of operations after which a database transaction is committed (0 means 10000)."
        ),
        .init("max-txn-ops", .uint(\.requests.maxTxnOps), .member, "Maximum number of operations in a transaction."),
        .init(
            "max-request-bytes",
            .uint(\.requests.maxRequestBytes),
            .member,
            "Maximum size of a client request in bytes."
        ),
        .init(
            "memory-limit",
            .string(\.requests.memoryLimitText),
            .member,
            "Memory that the member may use, such as 512MiB. A lower cgroup limit also applies, unless this is 'none'. "
                + "Not in Go's etcd."
        ),
        .init(
            "read-memory-budget",
            .uint(\.requests.readMemoryBudget),
            .member,
            "Bytes of memory for running large reads, and for responses that clients have not read yet. "
                + "When this memory is used up, large reads wait. Not in Go's etcd."
        ),
        .init(
            "client-limits",
            .string(\.requests.clientLimitsFile),
            .member,
            "File with rate limits for individual clients, such as requests per second. Reloaded when it changes. Not in Go's etcd."
        ),
        .init(
            "max-concurrent-streams",
            .uint32(\.requests.maxConcurrentStreams),
            .member,
            "Maximum number of concurrent streams on a client connection."
        ),
        .init(
            "grpc-keepalive-min-time",
            .duration(\.requests.keepAliveMinTime),
            .member,
            "Shortest interval between two pings of a client."
        ),
        .init(
            "grpc-keepalive-interval",
            .duration(\.requests.keepAliveInterval),
            .member,
            "Interval at which the server pings idle clients (0 turns it off)."
        ),
        .init(
            "grpc-keepalive-timeout",
            .duration(\.requests.keepAliveTimeout),
            .member,
            "Timeout for the response to a ping of the server (0 turns pings off)."
        ),
        .init(
            "socket-reuse-port",
            .bool(\.listen.reusePort),
            .member,
            file: .path("socket-options.reuse-port"),
            "Set SO_REUSEPORT on listeners, so that several processes may share a port."
        ),
        .init(
            "socket-reuse-address",
            .bool(\.listen.reuseAddress),
            .member,
            file: .path("socket-options.reuse-address"),
            "Set SO_REUSEADDR on listeners, so that an address in TIME_WAIT may be bound."
        ),
        .init("enable-grpc-gateway", .bool(\.requests.enableGRPCGateway), .member, "Serve the JSON gateway."),
        .init(
            "raft-read-timeout",
            .duration(\.raft.peerReadTimeout),
            .member,
            file: .none,
            "Read timeout of connections to other members."
        ),
        .init(
            "raft-write-timeout",
            .duration(\.raft.peerWriteTimeout),
            .member,
            file: .none,
            "Write timeout of connections to other members."
        ),
        .init(
            "feature-gates",
            .featureGates,
            .member,
            "Features to turn on or off, as Name=true|false separated by commas:"
        ),
    ]

    private static let clustering: [FlagDefinition] = [
        .init(
            "initial-advertise-peer-urls",
            .urls(\.listen.advertisePeerURLs),
            .clustering,
            "The peer URLs at which other members can reach this member."
        ),
        .init(
            "initial-cluster",
            .string(\.cluster.initialCluster),
            .clustering,
            "The members of a new cluster, as name=url separated by commas."
        ),
        .init(
            "initial-cluster-state",
            .choice(\.cluster.initialClusterStateText, ["new", "existing", "auto", "join"]),
            .clustering,
            "'new' to bootstrap a cluster, 'existing' to join one; neither has an effect once the member has data. 'auto' bootstraps, "
                + "joins or heals by itself, and 'join' does so but never bootstraps; Go's etcd has neither."
        ),
        .init(
            "no-bootstrap-reason",
            .string(\.cluster.noBootstrapReason),
            .clustering,
            "If set, 'auto' bootstraps no empty cluster, and the waiting member shows this text. --auto-restore still restores. "
                + "Not a flag of Go's etcd."
        ),
        .init(
            "allow-unverified-join",
            .bool(\.cluster.allowsUnverifiedJoin),
            .clustering,
            "Admit members although authentication is enabled and the peer port verifies no certificates. Not a flag of Go's etcd."
        ),
        .init(
            "initial-root-password-file",
            .string(\.cluster.rootPasswordFile),
            .clustering,
            "File with the password of root. A new cluster enables authentication before it serves clients. Not a flag of Go's etcd."
        ),
        .init(
            "recover-without",
            .string(\.cluster.lostVoterText),
            .clustering,
            "The ID of a voter that is lost for good. The survivor of two voters removes it from the cluster, and keeps its own whole "
                + "WAL. Among more voters, a member whose WAL is in doubt stops waiting for it. Not a flag of Go's etcd."
        ),
        .init(
            "initial-cluster-token",
            .string(\.cluster.initialClusterToken),
            .clustering,
            "Token that distinguishes the new cluster from others with the same URLs."
        ),
        .init(
            "advertise-client-urls",
            .urls(\.listen.advertiseClientURLs),
            .clustering,
            "The client URLs at which clients can reach this member."
        ),
        .init(
            "strict-reconfig-check",
            .bool(\.cluster.strictReconfigCheck),
            .clustering,
            "Refuse membership changes that would lose the quorum."
        ),
        .init(
            "pre-vote",
            .bool(\.raft.preVote),
            .clustering,
            "Ask for votes before raising the term, so that a returning member does not disturb the cluster."
        ),
        .init(
            "leader-priority",
            .int(\.cluster.leaderPriority),
            .clustering,
            "Leadership moves to the healthy voter with the highest priority. A leader with priority 0 hands leadership to another voter. "
                + "Not a flag of Go's etcd."
        ),
        .init(
            "leader-priorities",
            .string(\.cluster.leaderPrioritiesText),
            .clustering,
            "Priorities by name, such as 'm1=2,m3=0'. A member's own entry replaces its --leader-priority. Not a flag of Go's etcd."
        ),
        .init(
            "read-replica",
            .bool(\.cluster.isReadReplica),
            .clustering,
            "Run as a read replica: a permanent learner, which has no vote, but serves all client requests. Not a flag of Go's etcd."
        ),
        .init(
            "auto-compaction-retention",
            .string(\.storage.autoCompactionRetentionText),
            .clustering,
            "History to keep when compacting automatically (0 turns it off)."
        ),
        .init(
            "auto-compaction-mode",
            .string(\.storage.autoCompactionModeText),
            .clustering,
            "Meaning of the retention: 'periodic' is a time (hours if no unit is given), 'revision' a number of "
                + "revisions."
        ),
        .init(
            "v2-deprecation",
            .choices(
                \.cluster.v2Deprecation,
                // "not-yet" was the default of etcd 3.5, so old command lines may contain it.
                ["gone", "not-yet", "write-only", "write-only-drop-data", "write-only-skip-check"]
            ),
            .clustering,
            shows: "write-only",
            "Has no effect. Deprecated, to be removed in v3.8."
        ),
        .init(
            "cluster-version-ceiling",
            .choice(\.cluster.versionCeilingText, ["", "3.5", "3.6", "3.7"]),
            .clustering,
            "Highest cluster and storage version to use (3.5, 3.6 or 3.7). Not a flag of Go's etcd."
        ),
    ]

    private static let discovery: [FlagDefinition] = [
        .init(
            "discovery-token",
            .string(\.cluster.discovery.token),
            .clustering,
            file: .path("discovery-config.token"),
            "Token of the cluster at the discovery service."
        ),
        .init(
            "discovery-endpoints",
            .uniqueStrings(\.cluster.discovery.endpoints),
            .clustering,
            file: .path("discovery-config.client.endpoints"),
            "gRPC endpoints of the discovery service."
        ),
        .init(
            "discovery-dial-timeout",
            .duration(\.cluster.discovery.dialTimeout),
            .clustering,
            file: .path("discovery-config.client.dial-timeout"),
            "Timeout for connecting to the discovery service."
        ),
        .init(
            "discovery-request-timeout",
            .duration(\.cluster.discovery.requestTimeout),
            .clustering,
            file: .path("discovery-config.client.request-timeout"),
            "Timeout for a request to the discovery service."
        ),
        .init(
            "discovery-keepalive-time",
            .duration(\.cluster.discovery.keepAliveTime),
            .clustering,
            file: .path("discovery-config.client.keepalive-time"),
            "Interval between pings to the discovery service."
        ),
        .init(
            "discovery-keepalive-timeout",
            .duration(\.cluster.discovery.keepAliveTimeout),
            .clustering,
            file: .path("discovery-config.client.keepalive-timeout"),
            "Timeout for the response to a ping to the discovery service."
        ),
        .init(
            "discovery-insecure-transport",
            .bool(\.cluster.discovery.insecureTransport),
            .clustering,
            file: .path("discovery-config.client.secure.insecure-transport"),
            "Connect to the discovery service without TLS."
        ),
        .init(
            "discovery-insecure-skip-tls-verify",
            .bool(\.cluster.discovery.insecureSkipTLSVerify),
            .clustering,
            file: .path("discovery-config.client.secure.insecure-skip-tls-verify"),
            "Do not verify the discovery service's certificate (for tests only)."
        ),
        .init(
            "discovery-cert",
            .string(\.cluster.discovery.certFile),
            .clustering,
            file: .path("discovery-config.client.secure.cert"),
            "Client certificate for the discovery service."
        ),
        .init(
            "discovery-key",
            .string(\.cluster.discovery.keyFile),
            .clustering,
            file: .path("discovery-config.client.secure.key"),
            "Client key for the discovery service."
        ),
        .init(
            "discovery-cacert",
            .string(\.cluster.discovery.caCertFile),
            .clustering,
            file: .path("discovery-config.client.secure.cacert"),
            "CA certificates for verifying the discovery service."
        ),
        .init(
            "discovery-user",
            .string(\.cluster.discovery.user),
            .clustering,
            file: .path("discovery-config.client.auth.username"),
            "User for the discovery service: name[:password]."
        ),
        .init(
            "discovery-password",
            .string(\.cluster.discovery.password),
            .clustering,
            file: .path("discovery-config.client.auth.password"),
            "Password for the discovery service."
        ),
        .init(
            "discovery-fallback",
            .choice(\.cluster.discovery.fallback, ["exit", "proxy"]),
            .clustering,
            file: .none,
            "Action if discovery fails: only 'exit' is supported."
        ),
        .init(
            "discovery-srv",
            .string(\.cluster.discovery.srvDomain),
            .clustering,
            "Domain whose SRV records name the members of a new cluster."
        ),
        .init(
            "discovery-srv-name",
            .string(\.cluster.discovery.srvServiceName),
            .clustering,
            "Suffix of the service name in the SRV records of --discovery-srv."
        ),
    ]
}

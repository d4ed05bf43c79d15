// Flags for monitoring, logging, tracing, maintenance and unsafe operation; also obsolete flags, which are accepted and
// ignored.

extension FlagTable {
    static let operations: [FlagDefinition] = [
        .init(
            "enable-pprof",
            .bool(\.monitoring.enablePprof),
            .profiling,
            "Serve profiles under /debug/pprof/ on the client URLs."
        ),
        .init(
            "enable-status-page",
            .bool(\.monitoring.enableStatusPage),
            .profiling,
            "Serve a page about the cluster for browsers at /status, wherever /metrics is served. Not a flag of Go's etcd."
        ),
        .init(
            "metrics", .string(\.monitoring.metrics), .profiling, "'basic' metrics, or 'extensive' ones with histograms of calls."),
        .init(
            "prefix-metrics",
            .uniqueStrings(\.monitoring.prefixMetrics),
            .profiling,
            "Count the requests for keys with these prefixes in /metrics, separated by commas."
        ),
        .init(
            "listen-metrics-urls",
            .urls(\.listen.metricsURLs),
            .profiling,
            "Additional URLs that serve /metrics and /health."
        ),
        .init("logger", .string(\.logging.logger), .logging, "Type of logger: only 'zap' is supported."),
        .init(
            "log-outputs",
            .uniqueStrings(\.logging.outputs),
            .logging,
            "Outputs of the log: 'default', 'stdout', 'stderr' or files, separated by commas."
        ),
        .init("log-level", .string(\.logging.levelText), .logging, "Lowest level to log: debug, info, warn, error, panic, fatal."),
        .init("log-format", .string(\.logging.formatText), .logging, "Format of the log: json or console."),
        .init(
            "enable-log-rotation",
            .bool(\.logging.enableRotation),
            .logging,
            "Rotate the log file. --log-outputs must contain a single file."
        ),
        .init(
            "log-rotation-config-json",
            .string(\.logging.rotationJSON),
            .logging,
            "Settings of log rotation: maxsize (MB), maxage (days), maxbackups (files; 0 means no limit), localtime, compress."
        ),
        .init(
            "warning-unary-request-duration",
            .duration(\.requests.warningUnaryRequestDuration),
            .logging,
            "Log requests that take longer than this."
        ),
        .init(
            "enable-distributed-tracing",
            .bool(\.tracing.enabled),
            .tracing,
            "Send traces to an OpenTelemetry collector."
        ),
        .init("distributed-tracing-address", .string(\.tracing.address), .tracing, "Address of the OpenTelemetry collector."),
        .init(
            "distributed-tracing-service-name",
            .string(\.tracing.serviceName),
            .tracing,
            "Service name in traces, the same on all members."
        ),
        .init(
            "distributed-tracing-instance-id",
            .string(\.tracing.instanceID),
            .tracing,
            "Instance ID in traces, different on each member."
        ),
        .init(
            "distributed-tracing-sampling-rate",
            .int(\.tracing.samplingRatePerMillion),
            .tracing,
            "Number of traces to sample per million."
        ),
        .init(
            "corrupt-check-time",
            .duration(\.monitoring.corruptCheckTime),
            .features,
            "Interval at which members compare their data (0 turns it off)."
        ),
        .init(
            "compact-hash-check-time",
            .duration(\.monitoring.compactHashCheckTime),
            .features,
            "Interval at which the leader compares hashes of compactions."
        ),
        .init(
            "compaction-batch-limit",
            .int(\.storage.compactionBatchLimitSetting),
            .features,
            "Number of revisions that one step of a compaction deletes (0 means 1000, and up to 5000 beside many writes)."
        ),
        .init(
            "compaction-sleep-interval",
            .duration(\.storage.compactionSleepIntervalSetting),
            .features,
            "Pause between two steps of a compaction (0 means 10ms)."
        ),
        .init(
            "watch-progress-notify-interval",
            .duration(\.requests.watchProgressNotifyIntervalSetting),
            .features,
            "Interval between progress notifications to idle watchers (0 means 10m)."
        ),
        .init(
            "warning-apply-duration",
            .duration(\.requests.warningApplyDuration),
            .features,
            "Log applied requests that take longer than this."
        ),
        .init(
            "bootstrap-defrag-threshold-megabytes",
            .uint(\.storage.bootstrapDefragThresholdMegabytes),
            .features,
            "Defragment at the start if this frees at least so many megabytes (0 turns it off)."
        ),
        .init("max-learners", .int(\.cluster.maxLearners), .features, "Maximum number of learners in the cluster."),
        .init(
            "downgrade-check-time",
            .duration(\.cluster.downgradeCheckTime),
            .features,
            "Interval at which the state of a downgrade is checked."
        ),
        .init(
            "snapshot-catchup-entries",
            .uint64(\.raft.snapshotCatchUpEntries),
            .features,
            "Number of log entries before a snapshot to keep for slow followers. Beyond 128 MiB, they are read from the WAL."
        ),
        .init(
            "force-new-cluster",
            .bool(\.cluster.forceNewCluster),
            .unsafe,
            "Start a new cluster with this member's data and no other members. If those still run, that is a split brain."
        ),
        .init(
            "unsafe-no-fsync",
            .bool(\.storage.unsafeNoFsync),
            .unsafe,
            "Never sync data to the disk. A power failure then loses data."
        ),
        // This flag is for tests only, which cannot wait for the default of five minutes.
        .init("lease-checkpoint-interval", .duration(\.storage.leaseCheckpointInterval), .hidden, file: .none, ""),
        .init("config-file", .configFile, .hidden, file: .none, "Configuration file."),
        .init("version", .version, .hidden, file: .none, "Print the version."),
    ]

    static let ignored: [FlagDefinition] = [
        "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
        "max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout",
        "retry-interval", "snapshot", "v", "vv", "test.coverprofile", "test.outputdir",
    ]
    .map { .init($0, .ignored, .hidden, file: .none, "") }
}

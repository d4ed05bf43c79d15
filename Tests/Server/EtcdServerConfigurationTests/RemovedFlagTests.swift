// Command lines, variables and files written for etcd 3.5 and 3.6: all their flags are known and have the same effect.
import EtcdGoCompatibility
import EtcdServerLog
import Testing

@testable import EtcdServerConfiguration

/// Every flag that a release of 3.5 (up to 3.5.33) or 3.6 (up to 3.6.14) has.
private let earlierFlags = """
    advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls
    backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost
    bootstrap-defrag-threshold-megabytes cert-file cipher-suites client-cert-allowed-hostname client-cert-auth
    client-cert-file client-crl-file client-key-file cluster-active-size cluster-remove-delay cluster-sync-interval
    compact-hash-check-time compaction-batch-limit compaction-sleep-interval config config-file corrupt-check-time cors
    data-dir discovery discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback
    discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time discovery-keepalive-timeout
    discovery-key discovery-password discovery-proxy discovery-request-timeout discovery-srv discovery-srv-name
    discovery-token discovery-user distributed-tracing-address distributed-tracing-instance-id
    distributed-tracing-sampling-rate distributed-tracing-service-name downgrade-check-time election-timeout
    enable-distributed-tracing enable-grpc-gateway enable-log-rotation enable-pprof enable-v2
    experimental-bootstrap-defrag-threshold-megabytes experimental-compact-hash-check-enabled
    experimental-compact-hash-check-time experimental-compaction-batch-limit experimental-compaction-sleep-interval
    experimental-corrupt-check-time experimental-distributed-tracing-address
    experimental-distributed-tracing-instance-id experimental-distributed-tracing-sampling-rate
    experimental-distributed-tracing-service-name experimental-downgrade-check-time
    experimental-enable-distributed-tracing experimental-enable-lease-checkpoint
    experimental-enable-lease-checkpoint-persist experimental-enable-v2v3 experimental-initial-corrupt-check
    experimental-memory-mlock experimental-peer-skip-client-san-verification experimental-snapshot-catchup-entries
    experimental-stop-grpc-service-on-defrag experimental-txn-mode-write-with-shared-buffer
    experimental-warning-apply-duration experimental-warning-unary-request-duration
    experimental-watch-progress-notify-interval feature-gates force force-new-cluster grpc-keepalive-interval
    grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval host-whitelist initial-advertise-peer-urls
    initial-cluster initial-cluster-state initial-cluster-token initial-election-tick-advance key-file
    listen-client-http-urls listen-client-urls listen-metrics-urls listen-peer-urls log-format log-level log-outputs
    log-rotation-config-json logger max-concurrent-streams max-learners max-request-bytes max-result-buffer
    max-retry-attempts max-snapshots max-txn-ops max-wals memory-mlock metrics name peer-auto-tls peer-cert-allowed-cn
    peer-cert-allowed-hostname peer-cert-file peer-client-cert-auth peer-client-cert-file peer-client-key-file
    peer-crl-file peer-election-timeout peer-heartbeat-interval peer-key-file peer-skip-client-san-verification
    peer-trusted-ca-file pre-vote proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval
    proxy-write-timeout quota-backend-bytes raft-read-timeout raft-write-timeout retry-interval
    self-signed-cert-validity snapshot snapshot-catchup-entries snapshot-count socket-reuse-address socket-reuse-port
    strict-reconfig-check test.coverprofile test.outputdir tls-max-version tls-min-version trusted-ca-file
    unsafe-no-fsync v v2-deprecation version vv wal-dir warning-apply-duration warning-unary-request-duration
    watch-progress-notify-interval
    """

/// A removed flag with a value, and the current flag or gate that it must set.
struct RemovedFlagRow: Sendable {
    let name: String
    let value: String
    let today: String
    /// The value in a configuration file, if it is written differently there.
    var yaml: String?
    var fileKey: String?
}

private let renamedFlags: [RemovedFlagRow] = [
    .init(name: "bootstrap-defrag-threshold-megabytes", value: "7", today: "bootstrap-defrag-threshold-megabytes"),
    .init(name: "compact-hash-check-time", value: "2m0s", today: "compact-hash-check-time", yaml: "120000000000"),
    .init(name: "compaction-batch-limit", value: "7", today: "compaction-batch-limit"),
    .init(name: "compaction-sleep-interval", value: "2s", today: "compaction-sleep-interval", yaml: "2000000000"),
    .init(name: "corrupt-check-time", value: "2h0m0s", today: "corrupt-check-time", yaml: "7200000000000"),
    .init(name: "distributed-tracing-address", value: "a:1", today: "distributed-tracing-address"),
    .init(name: "distributed-tracing-instance-id", value: "a", today: "distributed-tracing-instance-id"),
    .init(name: "distributed-tracing-sampling-rate", value: "7", today: "distributed-tracing-sampling-rate"),
    .init(name: "distributed-tracing-service-name", value: "a", today: "distributed-tracing-service-name"),
    .init(name: "downgrade-check-time", value: "2s", today: "downgrade-check-time", yaml: "2000000000"),
    .init(name: "enable-distributed-tracing", value: "true", today: "enable-distributed-tracing"),
    .init(name: "max-learners", value: "3", today: "max-learners"),
    .init(name: "memory-mlock", value: "true", today: "memory-mlock"),
    .init(name: "peer-skip-client-san-verification", value: "true", today: "peer-skip-client-san-verification"),
    .init(
        name: "snapshot-catchup-entries",
        value: "7",
        today: "snapshot-catchup-entries",
        fileKey: "experimental-snapshot-catch-up-entries"
    ),
    .init(name: "warning-apply-duration", value: "2s", today: "warning-apply-duration", yaml: "2000000000"),
    .init(
        name: "warning-unary-request-duration",
        value: "2s",
        today: "warning-unary-request-duration",
        yaml: "2000000000"
    ),
    .init(
        name: "watch-progress-notify-interval",
        value: "5s",
        today: "watch-progress-notify-interval",
        yaml: "5000000000"
    ),
]

private let flagsThatBecameGates: [RemovedFlagRow] = [
    .init(name: "compact-hash-check-enabled", value: "true", today: "CompactHashCheck"),
    .init(name: "enable-lease-checkpoint", value: "true", today: "LeaseCheckpoint"),
    .init(name: "initial-corrupt-check", value: "true", today: "InitialCorruptCheck"),
    .init(name: "stop-grpc-service-on-defrag", value: "true", today: "StopGRPCServiceOnDefrag"),
    .init(name: "txn-mode-write-with-shared-buffer", value: "false", today: "TxnModeWriteWithSharedBuffer"),
]

@Suite struct RemovedFlagTests {
    private func notices(_ lines: [ConfigurationLogLine], of name: String) -> [String] {
        lines.filter { $0.level == .warn && $0.message.hasPrefix("--\(name) ") }.map(\.message)
    }

    @Test func everyFlagOfEarlierReleasesIsKnown() {
        let names = earlierFlags.split(whereSeparator: \.isWhitespace).map(String.init)
        #expect(names.count == 161)
        for name in names {
            #expect(FlagTable.byName[name] != nil, "\(name)")
        }
        // Those that 3.7 removed, and one of OpenShift's 3.5.
        let removed = Set(names).subtracting(FlagTable.current.map(\.name)).union(["experimental-max-learners"])
        #expect(Set(FlagTable.removed.map(\.name)) == removed)
    }

    /// The removed flag, its variable and its key all set the current flag or gate, and each logs one warning.
    @Test(arguments: renamedFlags + flagsThatBecameGates) func removedFlagsStillWork(row: RemovedFlagRow) throws {
        let name = "experimental-" + row.name
        let variable = "ETCD_EXPERIMENTAL_" + row.name.uppercased().replacing("-", with: "_")
        let starts = [
            try run(["--\(name)=\(row.value)"]), try run([], environment: [variable: row.value]),
            try run(["--config-file=f"], file: "\(row.fileKey ?? name): \(row.yaml ?? row.value)\n"),
        ]
        for (configuration, lines) in starts {
            let new: String
            if let gate = FeatureGate(rawValue: row.today) {
                #expect(String(configuration.featureGates.isEnabled(gate)) == row.value)
                new = "feature-gates=\(row.today)=\(row.value)"
            } else {
                #expect(FlagTable.byName[row.today]?.text(in: configuration) == row.value)
                new = row.today
            }
            #expect(notices(lines, of: name) == ["--\(name) is deprecated. Use '--\(new)' instead."])
            #expect(!lines.contains { $0.message == "unrecognized environment variable" })
        }
    }

    @Test func persistedCheckpointsRequireCheckpoints() throws {
        let persist = "--experimental-enable-lease-checkpoint-persist"
        let gates = try run([persist, "--experimental-enable-lease-checkpoint"]).configuration.featureGates
        #expect(gates.isEnabled(.leaseCheckpoint) && gates.isEnabled(.leaseCheckpointPersist))
        #expect(
            try fail([persist]).message
                == "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"
        )
    }

    /// Old and new name together are an error on the command line, as in 3.6. In variables and files the old name is ignored,
    /// because etcd 3.7 doesn't know it and starts.
    @Test func oldAndNewFlagConflict() throws {
        #expect(
            try fail(["--experimental-corrupt-check-time=1s", "--corrupt-check-time=2s"]).message
                == "cannot set --experimental-corrupt-check-time and --corrupt-check-time at the same time, "
                + "please use --corrupt-check-time only"
        )
        #expect(
            try fail(["--experimental-initial-corrupt-check", "--feature-gates=InitialCorruptCheck=false"]).message
                == "cannot specify both flags: --experimental-initial-corrupt-check=true and "
                + "--feature-gates=InitialCorruptCheck=false at the same time, "
                + "please just use --feature-gates=InitialCorruptCheck=false"
        )
        let others = try run(["--experimental-initial-corrupt-check", "--feature-gates=CompactHashCheck=true"])
        #expect(others.configuration.featureGates.isEnabled(.initialCorruptCheck))

        let variables = [
            "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME": "1s", "ETCD_CORRUPT_CHECK_TIME": "2s",
            "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "true", "ETCD_FEATURE_GATES": "InitialCorruptCheck=false",
        ]
        let file = """
            experimental-corrupt-check-time: 1000000000
            corrupt-check-time: 2000000000
            experimental-initial-corrupt-check: true
            feature-gates: InitialCorruptCheck=false

            """
        for (configuration, lines) in [try run([], environment: variables), try run(["--config-file=f"], file: file)] {
            #expect(configuration.monitoring.corruptCheckTime == .seconds(2))
            #expect(!configuration.featureGates.isEnabled(.initialCorruptCheck))
            #expect(!lines.contains { $0.message.contains("is deprecated") })
        }
    }

    @Test func invalidValuesOfOldFlags() throws {
        #expect(
            try fail(["--experimental-corrupt-check-time=x"]).message
                == "invalid value \"x\" for flag -experimental-corrupt-check-time: parse error"
        )
        #expect(
            try fail(["--experimental-initial-corrupt-check=x"]).message
                == "invalid boolean value \"x\" for -experimental-initial-corrupt-check: parse error"
        )
        #expect(
            try fail([], environment: ["ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "x"]).message
                == "invalid value \"x\" for ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK: parse error"
        )
        #expect(
            try fail(["--config-file=f"], file: "experimental-initial-corrupt-check: x\n").message
                == "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal string into Go struct field "
                + "configYAML.experimental-initial-corrupt-check of type bool"
        )
    }

    @Test func v2APIIsRefused() throws {
        #expect(
            try fail(["--enable-v2=true"]).message == "--enable-v2=true is not supported: etcd 3.6 removed the v2 API"
        )
        #expect(
            try fail(["--experimental-enable-v2v3=/v2"]).message
                == "--experimental-enable-v2v3=/v2 is not supported: etcd 3.6 removed the v2 API"
        )
        let starts = [
            try run(["--enable-v2=false", "--experimental-enable-v2v3="]),
            // The sample file of 3.5 has it, and 3.6 and 3.7 start with it.
            try run(["--config-file=f"], file: "enable-v2: true\n"),
            try run([], environment: ["ETCD_ENABLE_V2": "true"]),
        ]
        for (_, lines) in starts {
            let found = notices(lines, of: "enable-v2")
            #expect(found == ["--enable-v2 has no effect: etcd 3.6 removed the v2 API."])
        }
    }

    /// A new member must not start a cluster of its own if it was configured as a proxy or for v2 discovery. A member with data
    /// ignores these settings.
    @Test func v2ProxyAndDiscoveryAreRefused() throws {
        let url = "https://discovery.example/1"
        for (arguments, variables, sentence) in [
            (["--proxy=on"], [:], "--proxy=on is not supported: etcd 3.6 removed the v2 proxy"),
            ([], ["ETCD_PROXY": "readonly"], "--proxy=readonly is not supported: etcd 3.6 removed the v2 proxy"),
            (
                ["--discovery", url], [:],
                "--discovery=xxxxx is not supported: etcd 3.7 removed discovery by the v2 API"
            ),
            (
                [], ["ETCD_DISCOVERY": url],
                "--discovery=xxxxx is not supported: etcd 3.7 removed discovery by the v2 API"
            ),
        ] as [([String], [String: String], String)] {
            let configuration = try run(arguments, environment: variables).configuration
            let error = #expect(throws: ConfigurationError.self) { try configuration.checkedBootstrapMembers() }
            #expect(error?.description.hasPrefix(sentence) == true)
            #expect(throws: ConfigurationError.self) { try configuration.checkedJoinMembers() }
        }
        for file in ["discovery: \(url)\n", "proxy: readonly\n"] {
            let configuration = try run(["--config-file=f"], file: file).configuration
            #expect(throws: ConfigurationError.self) { try configuration.checkedBootstrapMembers() }
        }

        for arguments in [
            [
                "--proxy=off", "--proxy-failure-wait", "5000", "--proxy-read-timeout=0", "--discovery=",
                "--discovery-proxy=",
            ],
            ["--discovery", url, "--initial-cluster=default=http://localhost:2380"],
        ] {
            #expect(try run(arguments).configuration.checkedBootstrapMembers().count == 1)
        }
    }

    /// The flags that kubeadm, kind and minikube pass to 3.5.
    @Test func kubeadmsManifestStarts() throws {
        let (configuration, lines) = try run([
            "--advertise-client-urls=https://10.0.0.2:2379", "--cert-file=/etc/kubernetes/pki/etcd/server.crt",
            "--client-cert-auth=true", "--data-dir=/var/lib/etcd", "--experimental-initial-corrupt-check=true",
            "--experimental-watch-progress-notify-interval=5s", "--initial-advertise-peer-urls=https://10.0.0.2:2380",
            "--initial-cluster=node=https://10.0.0.2:2380", "--key-file=/etc/kubernetes/pki/etcd/server.key",
            "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.2:2379",
            "--listen-metrics-urls=http://127.0.0.1:2381", "--listen-peer-urls=https://10.0.0.2:2380", "--name=node",
            "--peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt", "--peer-client-cert-auth=true",
            "--peer-key-file=/etc/kubernetes/pki/etcd/peer.key",
            "--peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt",
            "--snapshot-count=10000", "--trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt",
        ])
        #expect(configuration.featureGates.isEnabled(.initialCorruptCheck))
        #expect(configuration.requests.watchProgressNotifyInterval == .seconds(5))
        let deprecated = lines.filter { $0.message.contains("is deprecated") }
        #expect(deprecated.count == 2)
    }

    /// OpenShift sets some of the removed flags through variables.
    @Test func openShiftsVariablesCount() throws {
        let configuration = try run(
            ["--experimental-initial-corrupt-check=true", "--metrics=extensive"],
            environment: [
                "ETCD_EXPERIMENTAL_MAX_LEARNERS": "3", "ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION": "200ms",
                "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL": "5s", "ETCD_STATIC_POD_VERSION": "7",
            ]
        ).configuration
        #expect(configuration.cluster.maxLearners == 3)
        #expect(configuration.requests.warningApplyDuration == .milliseconds(200))
        #expect(configuration.requests.watchProgressNotifyInterval == .seconds(5))
        #expect(configuration.featureGates.isEnabled(.initialCorruptCheck))
    }

    /// The sample file that comes with 3.5 sets nearly everything to its default, and `enable-v2` to true.
    @Test func theSampleFileOfEarlierReleasesStarts() throws {
        let file = """
            name: 'default'
            discovery:
            discovery-fallback: 'proxy'
            discovery-proxy:
            initial-cluster:
            enable-v2: true
            proxy: 'off'
            proxy-failure-wait: 5000

            """
        let (configuration, lines) = try run(["--config-file=f"], file: file)
        #expect(try configuration.checkedBootstrapMembers().map(\.name) == ["default"])
        let withoutEffect = lines.filter { $0.message.contains("has no effect") }.map(\.message)
        #expect(
            withoutEffect == [
                "--enable-v2 has no effect: etcd 3.6 removed the v2 API.",
                "--proxy has no effect: etcd 3.6 removed the v2 proxy; use 'etcd grpc-proxy' or 'etcd gateway'.",
                "--proxy-failure-wait has no effect: "
                    + "etcd 3.6 removed the v2 proxy; use 'etcd grpc-proxy' or 'etcd gateway'.",
            ]
        )
        #expect(try run(["--v2-deprecation=not-yet"]).configuration.cluster.v2Deprecation == ["not-yet"])
    }
}

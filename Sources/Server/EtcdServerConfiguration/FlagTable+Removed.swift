// The flags that etcd 3.5 and 3.6 had and 3.7 removed, each with the flag or feature gate that replaced it. Manifests of kubeadm,
// kind, OpenShift and many charts still set the removed flags, also as variables or in a configuration file. If the member ignored
// them, checks that the operator has turned on would be off.

import EtcdBase

extension FlagTable {
    static let removed: [FlagDefinition] = renamed + becameGates + withoutReplacement + proxyTimes

    /// Flags that lost the prefix `experimental-` and otherwise kept their name.
    private static let renamed: [FlagDefinition] = [
        "bootstrap-defrag-threshold-megabytes", "compact-hash-check-time", "compaction-batch-limit",
        "compaction-sleep-interval", "corrupt-check-time", "distributed-tracing-address",
        "distributed-tracing-instance-id",
        "distributed-tracing-sampling-rate", "distributed-tracing-service-name", "downgrade-check-time",
        "enable-distributed-tracing",
        // `experimental-max-learners` existed in pre-releases of etcd 3.6 and in OpenShift's etcd 3.5.
        "max-learners",
        "memory-mlock", "peer-skip-client-san-verification", "snapshot-catchup-entries", "warning-apply-duration",
        "warning-unary-request-duration", "watch-progress-notify-interval",
    ]
    .compactMap { name -> FlagDefinition? in
        guard let flag = current.first(where: { $0.name == name }) else { return nil }
        // The configuration file's key for `snapshot-catchup-entries` had one more dash than the flag.
        let fileKey = name == "snapshot-catchup-entries" ? "snapshot-catch-up-entries" : name
        return FlagDefinition(
            "experimental-" + name,
            flag.target,
            .hidden,
            file: .path("experimental-" + fileKey),
            replacement: .flag(name),
            ""
        )
    }

    private static let gateFlags: [(name: String, gate: FeatureGate)] = [
        ("experimental-compact-hash-check-enabled", .compactHashCheck),
        ("experimental-enable-lease-checkpoint", .leaseCheckpoint),
        ("experimental-enable-lease-checkpoint-persist", .leaseCheckpointPersist),
        ("experimental-initial-corrupt-check", .initialCorruptCheck),
        ("experimental-stop-grpc-service-on-defrag", .stopGRPCServiceOnDefrag),
        ("experimental-txn-mode-write-with-shared-buffer", .txnModeWriteWithSharedBuffer),
    ]

    private static let becameGates: [FlagDefinition] = gateFlags.map {
        .init($0.name, .gate($0.gate), .hidden, replacement: .gate($0.gate), "")
    }

    private static let v2API = FlagDefinition.Replacement.nothing("etcd 3.6 removed the v2 API")
    private static let v2Discovery = FlagDefinition.Replacement.nothing(
        "etcd 3.7 removed discovery by the v2 API; use --discovery-endpoints and --discovery-token"
    )
    private static let v2Proxy = FlagDefinition.Replacement.nothing(
        "etcd 3.6 removed the v2 proxy; use 'etcd grpc-proxy' or 'etcd gateway'"
    )

    private static let withoutReplacement: [FlagDefinition] = [
        .init("enable-v2", .bool(\.removed.enableV2), .hidden, replacement: v2API, ""),
        .init("experimental-enable-v2v3", .string(\.removed.v2EmulationPrefix), .hidden, replacement: v2API, ""),
        .init("discovery", .string(\.removed.discoveryURL), .hidden, replacement: v2Discovery, ""),
        .init("discovery-proxy", .string(\.removed.discoveryProxy), .hidden, replacement: v2Discovery, ""),
        .init("proxy", .choice(\.removed.proxy, ["off", "readonly", "on"]), .hidden, replacement: v2Proxy, ""),
    ]

    private static let proxyTimes: [FlagDefinition] = [
        "dial-timeout", "failure-wait", "read-timeout", "refresh-interval", "write-timeout",
    ]
    .map { .init("proxy-" + $0, .uint(\.removed.proxyMilliseconds), .hidden, replacement: v2Proxy, "") }

    /// All flags in the order in which settings are read: removed flags last, because each takes effect only if its replacement
    /// is not set.
    static let readingOrder = current.sorted { $0.name < $1.name } + removed.sorted { $0.name < $1.name }

    /// The error for a setting that relies on a removed feature.
    static func unsupported(_ name: String, in configuration: ServerConfiguration) -> ConfigurationError {
        let flag = byName[name]
        let reason = if case .nothing(let text) = flag?.replacement { text } else { "it was removed" }
        let value = withoutSecrets(flag?.text(in: configuration) ?? "", of: name)
        return ConfigurationError("--\(name)=\(value) is not supported: \(reason)")
    }
}

extension FlagDefinition {
    /// Whether the replacement of this flag is set too. The removed flag's variable or key is then ignored, as in etcd 3.7.
    func isReplaced(by explicit: Set<String>, _ gates: FeatureGates) -> Bool {
        switch replacement {
        case .flag(let name): explicit.contains(name)
        case .gate(let gate): gates.named[gate] != nil
        case .nothing, nil: false
        }
    }

    /// The warning to log if the flag is set; nil for a flag that is not deprecated.
    func deprecationNotice(in configuration: ServerConfiguration) -> String? {
        switch replacement {
        case .flag(let new): "--\(name) is deprecated. Use '--\(new)' instead."
        case .gate(let gate):
            "--\(name) is deprecated. "
                + "Use '--feature-gates=\(gate.rawValue)=\(configuration.featureGates.isEnabled(gate))' instead."
        case .nothing(let reason): "--\(name) has no effect: \(reason)."
        case nil: FlagTable.deprecated[name]
        }
    }

    /// The error if the flag conflicts with others or needs a removed feature; nil if there is none. Errors that etcd 3.6
    /// reports too have its wording.
    func refusal(beside explicit: Set<String>, in configuration: ServerConfiguration) -> ConfigurationError? {
        let gates = configuration.featureGates
        switch replacement {
        case .flag(let new) where explicit.contains(new):
            return ConfigurationError("cannot set --\(name) and --\(new) at the same time, please use --\(new) only")
        case .gate(let gate):
            guard let old = gates.setByOwnFlag[gate], let value = gates.named[gate] else { return nil }
            let new = "--feature-gates=\(gate.rawValue)=\(value)"
            return ConfigurationError(
                "cannot specify both flags: --\(name)=\(old) and \(new) at the same time, please just use \(new)"
            )
        default: break
        }
        let needsV2API =
            name == "enable-v2" && configuration.removed.enableV2
            || name == "experimental-enable-v2v3" && !configuration.removed.v2EmulationPrefix.isEmpty
        return needsV2API ? FlagTable.unsupported(name, in: configuration) : nil
    }
}

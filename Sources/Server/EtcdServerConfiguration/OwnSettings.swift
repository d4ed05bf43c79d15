// The settings that Go's etcd does not have. It ignores its own flags and variables beside a configuration file, and people rely on that.
// Ours take effect there, because a member that ignored `--backup-to` would make no backups.

extension FlagTable {
    static let ownNames: Set<String> = Set((accessLog + backup).map(\.name)).union([
        "allow-unverified-join", "auto-repair", "auto-shrink-free-percent", "client-limits", "cluster-version-ceiling",
        "enable-status-page", "initial-root-password-file", "leader-priorities", "leader-priority", "lease-checkpoint-interval",
        "memory-limit", "no-bootstrap-reason", "prefix-metrics", "quota-alarm-clear-percent", "read-memory-budget", "read-replica",
        "recover-without",
    ])
}

extension FlagDefinition {
    fileprivate func isOwn(_ value: String) -> Bool {
        guard name == "initial-cluster-state" else { return FlagTable.ownNames.contains(name) }
        return [.auto, .join].contains(InitialClusterState(rawValue: value))
    }
}

extension ServerConfiguration {
    /// Adds our flags and variables to the settings of the file at `path`.
    /// - Returns: the names of the flags and variables that took effect, and of the others.
    mutating func addOwnSettings(
        _ flags: CommandLineFlags, _ environment: [String: String], besideFile path: String
    ) throws(ConfigurationError) -> (used: [String], ignored: [String]) {
        var used: [String] = []
        var ignored: [String] = []
        for flag in FlagTable.all where flag.name != "config-file" {
            var earlier: String? = isSet(flag.name) ? "\(flag.name) in \(path)" : nil
            let variable: String? = environment[flag.environmentVariable].flatMap { $0.isEmpty ? nil : $0 }
            for case (let source, let value?) in [("--\(flag.name)", flags.values[flag.name]), (flag.environmentVariable, variable)] {
                guard flag.isOwn(value) else {
                    ignored.append(source)
                    continue
                }
                let before: String = flag.text(in: self)
                do throws(FlagValueError) {
                    try flag.set(value, in: &self)
                } catch {
                    throw flag.invalidValue(value, of: source, error)
                }
                if let earlier, flag.text(in: self) != before {
                    throw ConfigurationError("\(source) contradicts \(earlier): remove one of them")
                }
                earlier = source
                explicitlySet.insert(flag.name)
                used.append(source)
            }
        }
        return (used, ignored)
    }
}

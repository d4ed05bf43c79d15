// `--leader-priorities` lets members with the same command line, such as the pods of a StatefulSet, have different priorities.
import EtcdGoCompatibility

extension ServerConfiguration {
    /// Takes this member's priority from the list, if the list names it. All entries are checked, so that every member reports a mistake.
    mutating func applyLeaderPriorities() throws(ConfigurationError) {
        var names: Set<Substring> = []
        for entry in cluster.leaderPrioritiesText.split(separator: ",") {
            let parts = entry.split(separator: "=", omittingEmptySubsequences: false)
            guard parts.count == 2, !parts[0].isEmpty, let priority = Int64(parts[1]), priority >= 0 else {
                throw ConfigurationError("--leader-priorities has \(goQuoted(String(entry))) in place of NAME=PRIORITY, with a number >=0")
            }
            guard names.insert(parts[0]).inserted else {
                throw ConfigurationError("--leader-priorities names \(goQuoted(String(parts[0]))) twice")
            }
            if parts[0] == name { cluster.leaderPriority = priority }
        }
    }
}

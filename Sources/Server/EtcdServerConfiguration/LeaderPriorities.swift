// `--leader-priorities` lets members with the same command line, such as the pods of a StatefulSet, have different priorities.
import EtcdBase
import EtcdGoCompatibility

extension ServerConfiguration {
    /// Takes this member's priority from the list, if the list names it. All entries are checked, so that every member reports a mistake.
    mutating func applyLeaderPriorities() throws(ConfigurationError) {
        if let priority = try leaderPriorities()[name] { cluster.leaderPriority = priority }
    }

    private func leaderPriorities() throws(ConfigurationError) -> [String: Int64] {
        var priorities: [String: Int64] = [:]
        for entry in cluster.leaderPrioritiesText.listItems {
            let parts: [String] = entry.split(separator: "=", omittingEmptySubsequences: false).map(\.trimmingWhiteSpace)
            guard parts.count == 2, !parts[0].isEmpty, let priority = Int64(parts[1]), priority >= 0 else {
                throw ConfigurationError("--leader-priorities has \(goQuoted(entry)) in place of NAME=PRIORITY, with a number >=0")
            }
            guard priorities.updateValue(priority, forKey: parts[0]) == nil else {
                throw ConfigurationError("--leader-priorities names \(goQuoted(parts[0])) twice")
            }
        }
        return priorities
    }

    /// Why entries of the list have no effect; nil if each names a member, or one that `--initial-cluster` expects.
    /// - Parameter members: the names of the cluster's members. One that has never started has an empty name, and may get any.
    package func doubtAboutPriorities(members: [String]) -> String? {
        guard !members.contains(""), let priorities = try? leaderPriorities() else { return nil }
        let listed: [String] = cluster.initialCluster.listItems.map { String($0.prefix { $0 != "=" }) }
        let unknown: [String] = Set(priorities.keys).subtracting(members + listed + [name]).sorted()
        if unknown.isEmpty { return nil }
        return "--leader-priorities names \(unknown.map { goQuoted($0) }.joined(separator: " and ")), but no member has such a name"
    }
}

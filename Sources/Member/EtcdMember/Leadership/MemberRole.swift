// What a member tells the others about its flags whenever they connect. It is not in the log, so a restart can change it.

package struct MemberRole: Sendable, Equatable {
    /// `--leader-priority`.
    package var leaderPriority: Int64
    /// `--read-replica`. It has an effect only while the member is a learner.
    package var isReadReplica: Bool
    /// False for members of Go etcd, which neither ask for leadership nor refuse it to anybody.
    package private(set) var knowsPriorities = true
    /// Whether the member appends a proposal that is bound to a term only as the leader of this term. False for Go etcd and for
    /// earlier releases.
    package var takesBoundProposals: Bool = true
    /// Whether the member takes receipts, and tells its `Vitals`. False for Go etcd and for earlier releases.
    package var knowsPartialFailures: Bool = true
    /// The flags that must be equal on all members, by their names. Earlier releases tell none.
    package var sharedSettings: [String: String] = [:]

    package init(leaderPriority: Int64 = 1, isReadReplica: Bool = false) {
        self.leaderPriority = leaderPriority
        self.isReadReplica = isReadReplica
    }

    /// The form on the wire, such as `priority=1,replica,bound-proposals,vitals,--max-learners=2`.
    package var text: String {
        "priority=\(leaderPriority)" + (isReadReplica ? ",replica" : "") + (takesBoundProposals ? ",bound-proposals" : "")
            + (knowsPartialFailures ? ",vitals" : "") + sharedSettings.map { ",--\($0)=\($1)" }.sorted().joined()
    }

    /// Skips words that a later release may add.
    /// - Parameter text: empty for a member of Go etcd.
    package init(text: String) {
        let words = text.split(separator: ",")
        let priority = words.first { $0.hasPrefix("priority=") }.flatMap { Int64($0.dropFirst("priority=".count)) }
        self.init(leaderPriority: max(0, priority ?? 1), isReadReplica: words.contains("replica"))
        knowsPriorities = priority != nil
        takesBoundProposals = words.contains("bound-proposals")
        knowsPartialFailures = words.contains("vitals")
        for word in words where word.hasPrefix("--") {
            let parts = word.dropFirst(2).split(separator: "=", maxSplits: 1)
            if parts.count == 2 { sharedSettings[String(parts[0])] = String(parts[1]) }
        }
    }
}

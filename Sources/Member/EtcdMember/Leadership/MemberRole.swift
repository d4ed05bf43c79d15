// What a member tells the others about its flags whenever they connect. It is not in the log, so a restart can change it.

package struct MemberRole: Sendable, Equatable {
    /// A release raises it when members must know that the others have a new ability.
    package static let ownProtocol: UInt = 1

    /// 0 for a member that announces none, such as one of Go etcd.
    package var protocolNumber: UInt = ownProtocol
    /// `--leader-priority`.
    package var leaderPriority: Int64
    /// `--read-replica`. It has an effect only while the member is a learner.
    package var isReadReplica: Bool
    /// The flags that must be equal on all members, by their names.
    package var sharedSettings: [String: String] = [:]

    package init(leaderPriority: Int64 = 1, isReadReplica: Bool = false) {
        self.leaderPriority = leaderPriority
        self.isReadReplica = isReadReplica
    }

    /// Whether the member asks for leadership by its priority, takes bound proposals and receipts, tells its `Vitals`, gives copies, and
    /// knows `RevisionRaise`.
    package var hasProtocol: Bool { protocolNumber > 0 }

    /// The form on the wire, such as `protocol=1,priority=1,replica,--max-learners=2`.
    package var text: String {
        "protocol=\(protocolNumber),priority=\(leaderPriority)" + (isReadReplica ? ",replica" : "")
            + sharedSettings.map { ",--\($0)=\($1)" }.sorted().joined()
    }

    /// Skips words that a later release may add.
    /// - Parameter text: empty for a member of Go etcd.
    package init(text: String) {
        let words = text.split(separator: ",")
        func value(_ prefix: String) -> Substring? { words.first { $0.hasPrefix(prefix) }?.dropFirst(prefix.count) }
        self.init(leaderPriority: max(0, value("priority=").flatMap { Int64($0) } ?? 1), isReadReplica: words.contains("replica"))
        protocolNumber = value("protocol=").flatMap { UInt($0) } ?? 0
        for word in words where word.hasPrefix("--") {
            let parts = word.dropFirst(2).split(separator: "=", maxSplits: 1)
            if parts.count == 2 { sharedSettings[String(parts[0])] = String(parts[1]) }
        }
    }
}

// Applies configuration changes from the log to the membership, with etcd's checks. The checks depend on the membership alone,
// so that a start can replay the entries: a change that was refused when it was applied is refused again.

package import EtcdBase
package import EtcdMembership
package import EtcdRaftMessages

/// The result of a configuration change.
package enum MembershipChange: Sendable, Equatable {
    case added(ClusterMember)
    case promoted(ClusterMember)
    case updated(ClusterMember)
    case removed(MemberID, ClusterMember?)
}

extension Membership {
    /// Checks a change and carries it out.
    /// - Parameter known: the IDs that the cluster had or had removed when this member joined; empty if they are unknown. The others have
    ///   refused any earlier learner that is not among them, perhaps under a lower limit than this member's.
    package mutating func apply(_ change: ConfChange, learnersMax: Int, known: Set<MemberID> = []) throws(MembershipError)
        -> MembershipChange
    {
        switch change.type {
        case .addNode, .addLearnerNode:
            let context = try Self.context(of: change)
            if context.isPromotion {
                try checkPromotion(of: change.nodeID)
                return .promoted(try changed(change.nodeID) { $0.isLearner = false })
            }
            var member = context.member
            member.isLearner = change.type == .addLearnerNode
            let isBeforeJoin: Bool = local == nil && !removed.contains(localID)
            let wasRefused: Bool = isBeforeJoin && known.contains(localID) && !known.contains(member.id)
            try checkAddition(of: member, learnersMax: wasRefused ? min(learnersMax, 1) : learnersMax)
            insert(member)
            return .added(member)
        case .removeNode:
            try checkRemoval(of: change.nodeID)
            return .removed(change.nodeID, remove(change.nodeID))
        case .updateNode:
            let urls = try Self.context(of: change).member.peerURLs
            try checkUpdate(of: change.nodeID, peerURLs: urls)
            return .updated(try changed(change.nodeID) { $0.peerURLs = urls })
        }
    }

    private mutating func changed(_ id: MemberID, _ body: (inout ClusterMember) -> Void) throws(MembershipError) -> ClusterMember {
        guard let member = update(id, body) else { throw .idNotFound }
        return member
    }

    private static func context(of change: ConfChange) throws(MembershipError) -> ConfigurationChangeContext {
        guard let json = try? JSONValue(parsing: change.context), let context = ConfigurationChangeContext(json: json),
            context.member.id == change.nodeID
        else { throw .malformedContext }
        return context
    }

    /// Raft's configuration with these members.
    package var confState: ConfState {
        ConfState(voters: voters.map(\.id), learners: learners.map(\.id))
    }
}

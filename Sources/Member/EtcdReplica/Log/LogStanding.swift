// What a member tells one whose log is in doubt.

package import EtcdBase
package import EtcdDataDirectory
package import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine

package struct LogStanding: Sendable, Equatable {
    /// The member's term, and the end of its log.
    package var position: VoteFloor
    package var isInDoubt: Bool
    /// Also those whose addition or promotion is not applied yet, because the others may count on them already.
    package var voters: [ClusterMember]
    package var removed: Set<MemberID>

    package init(position: VoteFloor, isInDoubt: Bool, voters: [ClusterMember], removed: Set<MemberID>) {
        self.position = position
        self.isInDoubt = isInDoubt
        self.voters = voters
        self.removed = removed
    }

    init(_ position: VoteFloor, isInDoubt: Bool, _ applied: Membership, unapplied: some Sequence<Entry>) {
        var newest: Membership = applied
        _ = newest.apply(unapplied, learnersMax: .max)
        let added: [ClusterMember] = newest.voters.filter { applied.member($0.id)?.isLearner != false }
        self.init(position: position, isInDoubt: isInDoubt, voters: applied.voters + added, removed: applied.removed)
    }
}

extension Replica {
    package var logStanding: LogStanding {
        LogStanding(
            VoteFloor(term: consensus.status.term, logEnd: consensus.logEnd), isInDoubt: consensus.isLogInDoubt, apply.state.membership,
            unapplied: consensus.changes(from: apply.appliedIndex + 1, through: .max))
    }
}

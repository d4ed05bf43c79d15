// The active configuration, with the progress of all members and the votes of the current election.

package import EtcdBase
package import EtcdRaftMessages

/// The voters and learners of a configuration.
///
/// Invariants: voters, learners and `learnersNext` have a `Progress`; learners are in neither half of the voters;
/// `learnersNext` are voters of the outgoing half; a configuration that is not joint has no `learnersNext` and no
/// `autoLeave`.
package struct RaftMembers: Sendable, Hashable {
    package internal(set) var voters = JointVoters()
    package internal(set) var learners = MemberSet()
    /// Voters that become learners when the joint configuration is left. Until then they vote in its outgoing half.
    package internal(set) var learnersNext = MemberSet()
    /// Whether the leader leaves the joint configuration as soon as it is applied.
    package internal(set) var autoLeave = false

    package init() {}

    package var confState: ConfState {
        ConfState(
            voters: voters.incoming.ids,
            learners: learners.ids,
            votersOutgoing: voters.outgoing.ids,
            learnersNext: learnersNext.ids,
            autoLeave: autoLeave
        )
    }

    /// Whether there is only one voter, which decides alone.
    package var isSingleton: Bool { voters.incoming.count == 1 && !voters.isJoint }
}

extension RaftMembers: CustomStringConvertible {
    package var description: String {
        var text = "voters=\(voters)"
        if !learners.isEmpty { text += " learners=\(learners)" }
        if !learnersNext.isEmpty { text += " learners_next=\(learnersNext)" }
        if autoLeave { text += " autoleave" }
        return text
    }
}

package struct ProgressTracker: Sendable, Hashable {
    package internal(set) var members = RaftMembers()
    package internal(set) var progress = ProgressMap()
    /// The votes of the current election. Only a voter's first vote counts.
    private var votes: [(id: MemberID, granted: Bool)] = []
    /// The window with which each follower starts.
    package let emptyInflights: Inflights

    package init(inflightsMax: Int, inflightsSizeBytesMax: UInt64 = .max) {
        emptyInflights = Inflights(countMax: inflightsMax, sizeBytesMax: inflightsSizeBytesMax)
    }

    /// The highest index up to which a quorum of voters has saved the log.
    package var committed: LogIndex {
        members.voters.committedIndex { id in progress.position(of: id).map { progress[position: $0].match } }
    }

    /// Whether a quorum of voters was active since the last check.
    package var isQuorumActive: Bool {
        members.voters.voteResult { id in
            guard let position = progress.position(of: id), !progress[position: position].isLearner else { return nil }
            return progress[position: position].isRecentlyActive
        } == .won
    }

    // MARK: Votes

    package mutating func resetVotes() {
        votes.removeAll(keepingCapacity: true)
    }

    package mutating func record(vote granted: Bool, of id: MemberID) {
        if !votes.contains(where: { $0.id == id }) { votes.append((id, granted)) }
    }

    /// The number of votes granted and rejected, without those of learners, and the result of the election.
    package func tallyVotes() -> (granted: Int, rejected: Int, result: VoteResult) {
        var (granted, rejected) = (0, 0)
        for vote in votes {
            guard let position = progress.position(of: vote.id), !progress[position: position].isLearner else {
                continue
            }
            if vote.granted { granted += 1 } else { rejected += 1 }
        }
        let result = members.voters.voteResult { id in votes.first { $0.id == id }?.granted }
        return (granted, rejected, result)
    }

    /// Whether the votes of these members are a quorum by themselves.
    func hasWon(among voters: Set<MemberID>) -> Bool {
        members.voters.voteResult { id in voters.contains(id) && votes.contains { $0.id == id && $0.granted } } == .won
    }

    package static func == (left: ProgressTracker, right: ProgressTracker) -> Bool {
        left.members == right.members && left.progress == right.progress
            && left.votes.elementsEqual(right.votes) { $0 == $1 } && left.emptyInflights == right.emptyInflights
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(members)
        hasher.combine(progress)
    }
}

extension ProgressTracker {
    /// Takes over the members and their progress from a completed change.
    package mutating func adopt(_ reconfiguration: Reconfiguration) {
        members = reconfiguration.members
        progress = reconfiguration.progress
    }
}

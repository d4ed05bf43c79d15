// When a member that may have lost entries has to hear the other voters before it starts.

package import EtcdBase
import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO
package import EtcdMembership
import EtcdRaft

/// What a start does with a log in doubt.
package enum DoubtPolicy: Sendable, Equatable {
    /// Start with a warning.
    case ignore
    /// Change nothing, so that the caller can ask the other voters, if there are any.
    case ask
    /// The same, except for a learner, because this one has never asked for a vote.
    case askAsVoter
    case settled(VoteFloor)
    /// Members of Go etcd do not tell their logs. So the member runs without a vote until it has heard `unheard`, or has caught up.
    case provisional(VoteFloor, unheard: Set<MemberID>)
    /// As `settled`, and a sound majority has everything that was committed. So the database is set aside, instead of replacing the log.
    case distrustsDatabase(VoteFloor)

    var floor: VoteFloor? {
        switch self {
        case .settled(let floor), .provisional(let floor, _), .distrustsDatabase(let floor): floor
        case .ignore, .ask, .askAsVoter: nil
        }
    }

    var floorToSave: VoteFloor? { if case .provisional = self { floor?.unreachable } else { floor } }
}

/// A member that has not started, because its log is in doubt.
package struct DoubtfulLog: Sendable {
    /// Names no path, because everybody may read it.
    package let cause: String
    package let membership: Membership
    package var origin: ClusterOrigin?
    package let standing: LogStanding
    /// The position of the log alone, if the database is ahead of it, no checksum shows that it really is, and a repair could replace it.
    package var logPosition: VoteFloor?
}

struct DoubtRules {
    let settings: BootstrapSettings
    let files: MemberDirectory

    /// A member that has published its client URLs has run before. Without a log, it has lost all that it ever acknowledged.
    func doubtOfEmptiedMember(in cluster: ExistingCluster) -> DoubtfulLog? {
        let members: Membership = Membership(clusterID: cluster.id, localID: cluster.localID, members: cluster.members)
        let nothing: VoteFloor = VoteFloor(term: 0, logEnd: EntryPosition(term: 0, index: 0))
        let standing: LogStanding = LogStanding(position: nothing, isInDoubt: true, voters: members.voters, removed: [])
        let doubt: DoubtfulLog = DoubtfulLog(
            cause: "the cluster knows this member, but it has no data", membership: members, origin: cluster.origin, standing: standing)
        guard members.local?.clientURLs.isEmpty == false, asks(doubt), members.voters.contains(where: { $0.id != cluster.localID }) else {
            return nil
        }
        return doubt
    }

    /// The first entries of a founder's log describe a cluster of one. With only those, it would serve beside its real cluster.
    /// - Parameter hadDatabase: without one, the power may have failed right after the bootstrap. Then only the flags can name others.
    func mayHaveLostVoters(_ doubt: DoubtfulLog, hadDatabase: Bool) throws(FileError) -> Bool {
        let isAlone: Bool = doubt.standing.voters.map(\.id) == [doubt.membership.localID]
        guard isAlone, settings.listsOthers || hadDatabase, !settings.forcesNewCluster else { return false }
        return try !files.has(.gate)
    }

    /// - Parameter isBelowFloor: the floor shows that there are other voters, even if the log names none yet.
    func waits(_ doubt: DoubtfulLog, isBelowFloor: Bool) -> Bool {
        // An operator who gives up the other voters wants these data as they are.
        guard !settings.forcesNewCluster, asks(doubt) else { return false }
        let others: [MemberID] = doubt.standing.voters.map(\.id).filter { $0 != doubt.membership.localID }
        // The lost entries may have added a third voter. If there is none, the second one is needed for a quorum in any case.
        return others.isEmpty ? isBelowFloor : !settings.lostVoters.isSuperset(of: others)
    }

    private func asks(_ doubt: DoubtfulLog) -> Bool {
        guard settings.doubtPolicy == .ask || settings.doubtPolicy == .askAsVoter else { return false }
        // Any other learner may have lost its promotion.
        let hasNeverAsked: Bool = settings.doubtPolicy == .askAsVoter || settings.isAutomatic && files[.standing] == .learner
        return !hasNeverAsked || doubt.standing.voters.contains { $0.id == doubt.membership.localID }
    }

    func causeOfFloor(isBelow: Bool) -> String? {
        if files[.voteFloor] == nil { return "the file that records how far the log has to catch up is damaged" }
        return isBelow ? "the log has not caught up since it was cut" : nil
    }
}

// What the tasks tell their host. The server writes most of it to its log.

package import EtcdBase
package import EtcdCondition
package import EtcdFileIO
package import EtcdMVCC
package import EtcdMember

/// From `MemberStart`. Those that repeat come at most twice a minute.
package enum StartNotice: Sendable {
    /// A learner was removed before its promotion, or a start without the data has replaced their member.
    case evicted(copy: String)
    /// `--force-new-cluster` has no effect, because the last start had it, too.
    case forceIgnored
    /// The voters no longer say that the member was removed.
    case removalWithdrawn
    case waitsForVoters(Finding, reason: String)
    case doubtSettled(cause: String)
    case staysOut(reason: String)
    case logDamaged(String)
    case setAside(copy: String, damage: String)
    /// - Parameter finding: nil unless the wait needs an operator.
    case waitsToJoin(reason: String, finding: Finding?, isWarning: Bool)
    case founds(votersAwaited: Int)
    /// An attempt of `--auto-restore` begins.
    case restores
    case restored(history: String, revision: Int64)
    case joined(ClusterID, as: MemberID)
}

/// From `MembershipKeeper` and `JoinService`. Those that repeat come at most twice a minute.
package enum KeeperNotice: Sendable {
    /// The note says why the member cannot go on. When it ends, the host has to start it again.
    case startsOver
    /// The same, and the host has to end the member now: another cluster has replaced that of this learner.
    case superseded
    /// The same: these voters list the member as removed, and leave it no quorum.
    case saidToBeRemoved(by: [String])
    /// A peer has answered with 403 or 410, but the member goes on.
    case doubtsRemoval(witnesses: [String])
    case tookOrigin(ClusterOrigin)
    case originNotWritten(FileError)
    case noteNotWritten(FileError)
    case noteNotRemoved(FileError)
    case flagsNotNoted(FileError)
    case gateStaysClosed(reason: String, isWarning: Bool)
    case gateOpens
    /// The host has to open the ports for clients.
    case ready
    case waitsToMove(reason: String)
    case moved(to: [String])
    /// For the first time.
    case asksForPromotion
    case waitsForPromotion(reason: String, isWarning: Bool)
    case promoted
    case nobodyElected(Finding)
    /// The other one of two voters does not answer, or answers without its data.
    case otherVoterMissing(ListedMember, MemberID, isLost: Bool)
    case otherCluster(members: [String])
    case admitsNobody
    case unlistedVoters([String])
    /// The member has caught up, so the host may call `MemberDirectory.removeOlderCopies`, which takes long.
    case olderCopiesAreObsolete

    case refused(asker: ListedMember, reason: String)
    case proposes(Doorkeeper.Change, asker: ListedMember)
    case applied(Doorkeeper.Change, asker: ListedMember)
}

/// From `CorruptionMonitor`.
package enum HashCheckNotice: Sendable {
    package enum Difference: Sendable {
        case initialHash, initialCompaction, laterCompaction, hash
    }

    case initialCheckBegins
    case initialCheckSkipped
    case initialCheckPassed
    /// - Parameter refusal: nil if the member has not responded.
    case noInitialHash(MemberID, refusal: String?)
    case differs(Difference, own: HashKVResult, PeerHash)
    case failed(String)
    case ownHashChanged(before: HashKVResult, after: HashKVResult)
    case laterRevision(own: Int64, PeerHash)
    case checked(peers: Int)

    case compactionCheckBegins
    case compactionCheckEnds(hashes: Int)
    case compactionSkipped(MemberID, reason: String)
    case compactionAgrees(revision: Int64, peers: Int)
    case compactionDiffers(own: HashKVResult, hash: UInt64, members: [MemberID], hasMajority: Bool)
}

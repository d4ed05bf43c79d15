// What the member knows about the others: which one leads, and which ones are connected.

import EtcdBase
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica

extension MemberState {
    package var isLeader: Bool { raftStatus.lead == settings.services.memberID }

    /// Whether calls that require a leader are refused. They are not while the next one is expected at any moment.
    var lacksLeader: Bool { raftStatus.lead == 0 && !leadership.election.isUnderWay(at: now) }

    var leaderTakesBoundProposals: Bool {
        let status: RaftBasicStatus = raftStatus
        return status.role == .leader || roles[status.lead]?.hasProtocol == true
    }

    /// Whether this member's disk hangs while the cluster commits further entries. These may have revoked leases that this member
    /// still knows, or granted new ones. If the cluster commits nothing, because this is the only voter or most disks hang, this
    /// member's state is still current.
    var isLagging: Bool { isStalled && appliedIndex < raftStatus.commit }

    /// Why this member is not ready although reads may succeed; nil if no disk hangs.
    var stallError: EtcdError? {
        if isDatabaseStalled { return .databaseStalled }
        if isLogStalled { return .stalled(settings.walDirectory) }
        if isStalled { return .databaseWriteStalled }
        return replica.stall.isQuorumStalled ? .quorumStalled : nil
    }

    func isConnected(_ id: MemberID, since: Instant) -> Bool {
        guard let active = activeSince(id) else { return false }
        return active < since
    }

    /// Counts this member, and the members that were connected before `since` and still are.
    func connectedCount(_ members: [ClusterMember], since: Instant) -> Int {
        members.count { $0.id == settings.services.memberID || isConnected($0.id, since: since) }
    }

    /// The error for a request about which only the leader can decide, if its deadline has passed.
    var leaderTimeoutError: EtcdError { raftStatus.lead == 0 ? .noLeader : .timeout }

    /// The error for a proposal that began at `begun` and was not applied in time. It depends on whether this member has been
    /// connected to the leader since then or, if it leads itself, to a quorum.
    func timeoutError(begun: Instant) -> EtcdError {
        let lead = raftStatus.lead
        if lead == settings.services.memberID {
            let members = membership.members
            if connectedCount(members, since: begun) < members.count / 2 + 1 { return .timeoutDueToConnectionLost }
        } else if lead != 0, !isConnected(lead, since: begun) {
            return .timeoutDueToConnectionLost
        }
        return .timeout
    }
}

extension EtcdError {
    static let notApplying = EtcdError(
        code: .unavailable, message: "etcdserver: this member applies no entries, because its database is damaged")
    static let databaseStalled = EtcdError(
        code: .unavailable, message: "etcdserver: the disk does not answer: a read of the database does not end")
    static let databaseWriteStalled: EtcdError = EtcdError(
        code: .unavailable, message: "etcdserver: the disk does not answer: a write of the database does not end")
    static let quorumStalled: EtcdError = EtcdError(
        code: .unavailable, message: "etcdserver: no write is committed, because too few voters store entries; their disks may hang")

    static func stalled(_ directory: String) -> EtcdError {
        EtcdError(code: .unavailable, message: "etcdserver: the disk does not answer: nothing becomes durable in \(directory)")
    }
}

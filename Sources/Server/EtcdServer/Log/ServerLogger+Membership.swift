// Log lines about refused changes of the members, and about a database whose members are not those of the Raft log.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdServerLog
import EtcdStateMachine

extension ServerLogger {
    func write(_ correction: MembershipCorrection) {
        func ids(_ key: String, _ members: [MemberID]) -> LogField { .strings(key, members.map(hexadecimal)) }
        warn(
            "corrected the members in the database, which were not those of the Raft log",
            [
                ids("database-voters", correction.stored.voters), ids("database-learners", correction.stored.learners),
                ids("voters", correction.logged.voters), ids("learners", correction.logged.learners),
            ])
    }

    /// Logs why a change of the members was refused, with etcd's texts and names. The client gets only a short error.
    func write(_ change: RefusedMembershipChange, localID: MemberID) {
        let local = LogField.string("local-member-id", hexadecimal(localID))
        let isUnhealthy = change.error == .unhealthy
        switch change {
        case .addition(let member, let error):
            let reason =
                isUnhealthy
                ? "local member has not been connected to majority peers, reconfigure breaks active quorum" : "not enough healthy members"
            let text =
                "{ID:\(hexadecimal(member.id)) RaftAttributes:{PeerURLs:[\(member.peerURLs.joined(separator: " "))] "
                + "IsLearner:\(member.isLearner)} Attributes:{Name: ClientURLs:[]}}"
            warn("rejecting member add request; \(reason)", [local, .string("requested-member-add", text), .error(error.message)])
        case .removal(let id, let error, let connected):
            let reason =
                isUnhealthy
                ? "local member has not been connected to all peers, reconfigure breaks active quorum" : "not enough healthy members"
            let key = isUnhealthy ? "requested-member-remove" : "requested-member-remove-id"
            let peers = isUnhealthy ? [LogField.int("active-peers", connected)] : []
            warn("rejecting member remove request; \(reason)", [local, .string(key, hexadecimal(id))] + peers + [.error(error.message)])
        case .promotion(let id, let error):
            // The key is etcd's.
            let requested = LogField.string("requested-member-remove-id", hexadecimal(id))
            warn("rejecting member promote request; not enough healthy members", [local, requested, .error(error.message)])
        case .lateLearner(let share, let required):
            error(
                "rejecting promote learner: learner is not ready",
                [.double("learner-ready-percent", share), .double("ready-percent-threshold", required)])
        }
    }
}

// The server's part of `--leader-priority` and `--read-replica`: what the other members have said, the log, and checks at the start.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog

extension MemberHost {
    func takeNewRoles() -> [MemberID: MemberRole] { transport?.takeNewRoles().mapValues(MemberRole.init(text:)) ?? [:] }

    func priority(of id: MemberID) -> Int64 { (id == memberID ? state.settings.role : state.roles[id] ?? MemberRole()).leaderPriority }

    func logPriorityTransfer(to target: MemberID) {
        logger.info(
            "moving leadership to a member with a higher priority",
            [
                .string("local-member-id", hexadecimal(memberID)),
                .string("current-leader-member-id", hexadecimal(raftStatus.lead)), .int("leader-priority", priority(of: raftStatus.lead)),
                .string("transferee-member-id", hexadecimal(target)), .int("transferee-priority", priority(of: target)),
            ])
    }

    /// The member goes on, because the quorum may need it.
    func logReadReplicaVotes() {
        logger.warn(
            "--read-replica has no effect, because this member is a voter; to make it a replica, remove it and add it as a learner",
            [.string("local-member-id", hexadecimal(memberID))])
    }
}

extension ServerConfiguration {
    /// Throws if a read replica without data would begin as a voter.
    /// - Parameter existing: the cluster that the member joins; nil if it founds one.
    func checkReadReplica(joining existing: ExistingCluster?) throws(ServerStartError) {
        guard cluster.isReadReplica else { return }
        guard let existing else {
            throw ServerStartError(
                description: "--read-replica cannot found a cluster: use --initial-cluster-state=auto, or add this member with "
                    + "etcdctl member add --learner and use --initial-cluster-state=existing")
        }
        guard existing.members.contains(where: { $0.id == existing.localID && !$0.isLearner }) else { return }
        let id = hexadecimal(existing.localID)
        throw ServerStartError(
            description: "--read-replica needs a learner, but member \(id) was added as a voter: start it without the flag, or run "
                + "etcdctl member remove \(id) and add it again with --learner")
    }
}

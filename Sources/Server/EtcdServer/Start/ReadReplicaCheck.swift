// Checks `--read-replica` at the first start of a member.

import EtcdBase
import EtcdMembership
import EtcdReplica
import EtcdServerConfiguration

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

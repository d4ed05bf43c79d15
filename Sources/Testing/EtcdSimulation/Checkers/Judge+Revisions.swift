// A cluster that is made from old data goes above the revisions that clients have seen. No other cluster is ever raised, and no member of
// Go etcd gets the entry for that.

import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages

extension Judge {
    /// To be called when the member begins to serve.
    func checkFirstRevision(of member: SimulatedMember) throws(Violation) {
        guard let floor = member.marks.revisionFloor.take(), let revision = member.state?.view.latestRevision, revision <= floor else {
            return
        }
        throw Violation(checker: "revisions", text: "clients have seen \(floor), and the restored \(member.name) serves \(revision)")
    }

    func checkRaise(by member: SimulatedMember) throws(Violation) {
        let clusters: SeveralClusters = world.joining.clusters
        if clusters.hasRestoredItself || clusters.wasForced || clusters.restoredIDs.contains(member.state?.membership.clusterID ?? 0) {
            return
        }
        throw Violation(checker: "revisions", text: "\(member.name) raises the revision of a cluster that was neither restored nor forced")
    }

    func checkUnderstands(_ member: SimulatedMember, _ messages: [Message]) throws(Violation) {
        guard !member.announcesProtocol, messages.contains(where: { $0.entries.contains { RevisionRaise(decoding: $0.data) != nil } })
        else { return }
        throw Violation(checker: "Go members", text: "\(member.name) gets the entry that raises the revision")
    }
}

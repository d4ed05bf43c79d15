// All findings of a member. Its log, its metrics, the status page and the tools show this list.

import EtcdAuth
import EtcdBase
package import EtcdCondition
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    package var findings: [Finding] { [finding].compactMap(\.self) + otherFindings }

    /// Those that do not count as damage.
    package var otherFindings: [Finding] {
        [otherCluster, mismatch, otherPeerURLs].compactMap(\.self) + sicknesses + hostFindings + readiness.findings(condition)
    }

    private var otherPeerURLs: Finding? {
        guard let urls = advertisedPeerURLs, let own = membership.local,
            !ListedMember(name: settings.name, peerURLs: urls).sharesURL(with: own.peerURLs)
        else { return nil }
        let (stored, given): (String, String) = (own.peerURLs.joined(separator: ","), urls.joined(separator: ","))
        var circumstances: Circumstances = Circumstances(
            name: settings.name, id: own.id, peerURLs: urls, others: raftStatus.lead == 0 ? .tooFew : .unknown)
        circumstances.isUnreachable = isUnreachable
        let obstacle: String? = isUnreachable ? "it does not answer there, so check --listen-peer-urls" : moveObstacle
        return Finding(
            .peerURLDiffers,
            cause: "the cluster lists it with the peer URL \(stored), but its --initial-advertise-peer-urls is \(given)"
                + (obstacle.map { "; \($0)" } ?? ""),
            circumstances)
    }

    private var readiness: Readiness {
        let localID: MemberID = settings.services.memberID
        func participant(_ id: MemberID, _ role: MemberRole?) -> Readiness.Participant {
            let member: ClusterMember? = membership.member(id)
            return Readiness.Participant(
                name: member.flatMap { $0.isStarted ? $0.name : nil } ?? hexadecimal(id),
                part: isReadReplica(id) ? .readReplica : member?.isLearner == false ? .voter : .learner,
                givesCopies: role?.hasProtocol == true, settings: role?.sharedSettings ?? [:])
        }
        let others: [MemberID] = membership.members.map(\.id).filter { $0 != localID }
        var readiness: Readiness = Readiness(
            local: participant(localID, settings.role), others: others.map { participant($0, activeSince($0) == nil ? nil : roles[$0]) })
        (readiness.repairsDatabase, readiness.heals) = (settings.repairsDatabase, settings.heals)
        readiness.mayAdmit = settings.trustsPeers || !isAuthEnabled
        return readiness
    }
}

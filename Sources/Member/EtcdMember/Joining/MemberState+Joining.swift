// What the decisions about joining need to know of a running member.

import EtcdAuth
package import EtcdBase
import EtcdLease
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    package var joinSituation: JoinSituation {
        JoinSituation(membership: membership, connections: connections, isAuthEnabled: isAuthEnabled, now: now)
    }

    package var hasUsersOrLeases: Bool { authRevision > 1 || lessor.leases.count > 0 }

    /// Whether a publication from after this start is among the first entries, and applied. Only a new log is short enough for that.
    package var hasAppliedNewPublication: Bool {
        replica.consensus.entries(from: 1, through: appliedIndex, sizeMax: 1 << 20).contains { entry in
            entry.type == .normal && (try? InternalRaftRequest(decoding: entry.data))?.header.map { publicationIDs.contains($0.id) } == true
        }
    }

    /// Whether the store or the log has something that a client wrote. In doubt, it has.
    package var holdsClientWrite: Bool {
        if latestRevision > 1 || hasUsersOrLeases || replica.hasStoppedApplying { return true }
        let window = replica.consensus.window
        // A snapshot is not installed yet, or many entries wait.
        if replica.consensus.storage.firstLoadedIndex > appliedIndex + 1 { return true }
        return replica.consensus.entries(from: appliedIndex + 1, through: window.last).contains { entry in
            guard entry.type == .normal, !entry.data.isEmpty else { return false }
            switch (try? InternalRaftRequest(decoding: entry.data))?.body {
            case .clusterVersionSet, .clusterMemberAttributesSet: return false
            default: return true
            }
        }
    }
}

extension Standing {
    /// Whether a learner that answers "no data" must drop its log and search again: its own cluster is silent, and another one answers.
    package static func supersede(_ cluster: ClusterIdentity, _ answers: [Standing]) -> Bool {
        let heard = answers.compactMap(\.cluster?.identity)
        return !heard.isEmpty && !heard.contains(where: cluster.fits)
    }
}

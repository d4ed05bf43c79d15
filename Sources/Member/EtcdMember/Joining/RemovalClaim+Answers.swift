// What the standings of the voters say about this member's removal. `Tests/Model/removal.pml` checks these rules.

package import EtcdBase
package import EtcdCondition
import EtcdMembership
import EtcdReplica

extension RemovalClaim {
    package var targets: [ListedMember] { voters.map(ListedMember.init) }
    package var witnessLabels: [String] { witnesses.map { ListedMember($0).label } }

    /// Voters count by their addresses, because they may have been replaced since. Silence changes nothing.
    /// - Parameter wasRefused: whether a peer has just answered a Raft request with 403 or 410.
    package mutating func hear(_ answers: [ListedMember: Standing], wasRefused: Bool) {
        for (position, voter) in voters.enumerated() {
            guard let answer = answers[ListedMember(voter)] else { continue }
            voters[position].isWitness = answer.listsAsRemoved(member, of: cluster, wasRefused: wasRefused || voter.isWitness)
        }
    }

    /// The witnesses that admit members, and have another one with this name and peer URL. It began while this member's data were away.
    package func witnesses(withSuccessorOf local: ListedMember, _ answers: [ListedMember: Standing]) -> [ListedMember] {
        witnesses.map(ListedMember.init).filter { witness in
            guard let view = answers[witness]?.cluster, view.admits else { return false }
            return view.members.contains { $0.name == local.name && local.sharesURL(with: $0.peerURLs) }
        }
    }
}

extension Standing {
    /// Go etcd tells only its members, and one that lags also lacks a new member. But it does not refuse that one.
    package func listsAsRemoved(_ member: MemberID, of identity: ClusterIdentity, wasRefused: Bool) -> Bool {
        guard let cluster, cluster.identity.fits(identity) else { return false }
        return log?.removed.contains(member) ?? (wasRefused && !cluster.members.contains { $0.id == member })
    }
}

extension ListedMember {
    fileprivate init(_ voter: RemovalClaim.Voter) { self.init(name: voter.name, peerURLs: voter.peerURLs) }
}

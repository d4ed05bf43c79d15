// Whether a member may run on the data that it has found. Two processes with one ID could vote twice in a term.

package import EtcdBase
package import EtcdMembership

package struct DataOwnership: Sendable {
    private let stored: Membership
    private let cluster: ClusterIdentity
    private let local: ListedMember
    private let forcesNewCluster: Bool

    /// - Parameters:
    ///   - stored: it has no members if the database cannot be read.
    ///   - local: the name and the peer URLs in the flags.
    package init(_ stored: Membership, origin: ClusterOrigin?, local: ListedMember, forcesNewCluster: Bool) {
        (self.stored, self.local, self.forcesNewCluster) = (stored, local, forcesNewCluster)
        cluster = ClusterIdentity(id: stored.clusterID, origin: origin)
    }

    /// Why the flags forbid these data; nil if they do not. A member that has never caught up knows too little to tell.
    /// - Parameter listsOthers: whether the flags name further members.
    package func refusal(listsOthers: Bool) -> String? {
        guard !forcesNewCluster, let own = stored.local, !local.sharesURL(with: own.peerURLs) else { return nil }
        let problem: String = "the data are those of \(Self.label(own)), but the flags describe \(local.label)"
        if let holder = stored.members.first(where: { local.sharesURL(with: $0.peerURLs) }) {
            return "\(problem), whose address belongs to \(Self.label(holder)). Correct --data-dir or the flags. If the directory is a "
                + "copy of another member's, move it away, and this member joins again"
        }
        guard listsOthers, own.isStarted, own.name != local.name else { return nil }
        return "\(problem), and list other members. Correct --data-dir or the flags. If the directory is from a restore, repeat the "
            + "restore on one machine, with that machine's --name and --initial-advertise-peer-urls, and an --initial-cluster that has "
            + "only this member"
    }

    /// Whether the flags have a peer URL at which the cluster calls this member.
    package var isAtStoredAddress: Bool { local.sharesURL(with: ownAddress.peerURLs) }

    private var ownAddress: ListedMember { ListedMember(name: "", peerURLs: stored.local?.peerURLs ?? local.peerURLs) }
    private var otherVoters: [ListedMember] {
        stored.voters.filter { $0.id != stored.localID }.map(ListedMember.init)
    }

    /// Those to ask once, before Raft starts.
    package var targets: [ListedMember] { [ownAddress] + (forcesNewCluster ? otherVoters : []) }

    /// Why the answers of `targets` forbid the start; nil if they do not. The starting process itself gives none.
    package func refusal(_ answers: [ListedMember: Standing]) -> String? {
        guard let twin = answers[ownAddress], twin.number == stored.localID, twin.cluster?.identity.fits(cluster) ?? true else {
            return nil
        }
        return "another process runs as the member \(hexadecimal(stored.localID)) at \(ownAddress.label), so these data are a copy "
            + "of its data. Stop one of the two. A new member needs an empty data directory, and a name and peer URL of its own"
    }

    /// The same for `--force-new-cluster`.
    package func refusalOfForce(_ answers: [ListedMember: Standing]) -> String? {
        let living: [ListedMember] = otherVoters.filter { voter in
            guard let answer = answers[voter], let view = answer.cluster, view.identity.fits(cluster) else { return false }
            return !view.members.contains { $0.id == answer.number && $0.isLearner }
        }
        guard forcesNewCluster, 2 * living.count > stored.voters.count else { return nil }
        return "--force-new-cluster would drop " + living.map(\.label).joined(separator: " and ")
            + ", which run, are a majority, and may have newer writes. Remove the flag; later starts ignore it. To give up "
            + "the data of those voters, stop them, start this member once without the flag, and then start it with the flag"
    }

    private static func label(_ member: ClusterMember) -> String {
        "the member \(hexadecimal(member.id)) (\(ListedMember(member).label))"
    }
}

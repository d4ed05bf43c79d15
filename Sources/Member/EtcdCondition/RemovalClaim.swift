// Other members say that this one was removed, and it has not applied that itself.

package import EtcdBase

/// Their word may be that of a member that was forced into a cluster of its own, so it holds only while they repeat it.
package struct RemovalClaim: Sendable, Equatable {
    package struct Voter: Sendable, Equatable {
        package let name: String
        package let peerURLs: [String]
        /// Whether the last answer from its address has listed the member as removed.
        package var isWitness: Bool

        package init(name: String, peerURLs: [String], isWitness: Bool = false) {
            (self.name, self.peerURLs, self.isWitness) = (name, peerURLs, isWitness)
        }
    }

    package let cluster: ClusterIdentity
    package let member: MemberID
    package let isVoter: Bool
    /// Without the member itself.
    package var voters: [Voter]

    package init(cluster: ClusterIdentity, member: MemberID, isVoter: Bool, voters: [Voter]) {
        (self.cluster, self.member, self.isVoter, self.voters) = (cluster, member, isVoter, voters)
    }

    package var witnesses: [Voter] { voters.filter(\.isWitness) }

    /// Whether the member could do nothing by running, so that it loses nothing by staying out.
    package var leavesNoQuorum: Bool {
        let (all, refusing): (Int, Int) = (voters.count + (isVoter ? 1 : 0), witnesses.count)
        return refusing > 0 && 2 * (all - refusing) <= all
    }

    var json: JSONValue {
        let others: [JSONValue] = voters.map { voter in
            .object([
                "name": .string(voter.name), "peerURLs": .array(voter.peerURLs.map(JSONValue.string)), "witness": .bool(voter.isWitness),
            ])
        }
        return .object([
            "cluster": .unsigned(cluster.id), "origin": cluster.origin.map { .string($0.description) } ?? .null,
            "member": .unsigned(member), "voter": .bool(isVoter), "voters": .array(others),
        ])
    }

    init?(json: JSONValue?) {
        guard let id = json?["cluster"]?.unsigned, let member = json?["member"]?.unsigned, let isVoter = json?["voter"]?.bool,
            let others = json?["voters"]?.array
        else { return nil }
        let voters: [Voter] = others.map { one in
            Voter(
                name: one["name"]?.string ?? "", peerURLs: one["peerURLs"]?.array?.compactMap(\.string) ?? [],
                isWitness: one["witness"]?.bool == true)
        }
        self.init(
            cluster: ClusterIdentity(id: id, origin: ClusterOrigin(text: json?["origin"]?.string)), member: member, isVoter: isVoter,
            voters: voters)
    }
}

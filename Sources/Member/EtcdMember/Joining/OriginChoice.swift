// The origin that a member takes if it knows none. `Tests/Model/origin.pml` checks this rule.

package import EtcdBase
package import EtcdMembership

extension ClusterOrigin {
    /// Nil if the origin stays unknown.
    /// - Parameters:
    ///   - equalVoters: the other voters whose data have just compared equal to this member's.
    ///   - answers: those of the other members, from after that comparison.
    package init?(equalVoters: Set<MemberID>, answers: [MemberID: Standing], _ membership: Membership) {
        let views: [MemberID: ClusterView] = answers.filter { $0.key == $0.value.number && $0.value.cluster?.id == membership.clusterID }
            .compactMapValues(\.cluster)
        let equal: [MemberID] = membership.voters.map(\.id).filter { $0 == membership.localID || equalVoters.contains($0) }
        let known: Set<ClusterOrigin> = Set(equal.compactMap { views[$0]?.origin })
        guard 2 * equal.count > membership.voters.count, known.count <= 1 else { return nil }
        if let origin = known.first {
            self = origin
            return
        }
        // If the voters have only lost their notes, a learner still has the origin, and another one would shut it out.
        let others: [MemberID] = membership.members.map(\.id).filter { $0 != membership.localID }
        guard equal.count == membership.voters.count, membership.local?.isLearner == false,
            others.allSatisfy({ views[$0]?.notesOrigins == true })
        else { return nil }
        let ofLearners: Set<ClusterOrigin> = Set(others.compactMap { views[$0]?.origin })
        guard ofLearners.isSubset(of: [.nothing]) else { return nil }
        self = .nothing
    }
}

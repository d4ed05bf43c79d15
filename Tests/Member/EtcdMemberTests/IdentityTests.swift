// What a member concludes about its origin, its removal and its data from the answers of the others.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdMembership
import EtcdRaft
import EtcdReplica
import Testing

@testable import EtcdMember

private func listed(_ id: MemberID) -> ListedMember { ListedMember(name: "m\(id)", peerURLs: ["http://m\(id):2380"]) }

private func members(_ voters: [MemberID], learners: [MemberID] = []) -> [ClusterMember] {
    (voters + learners).map { ClusterMember(id: $0, name: "m\($0)", peerURLs: listed($0).peerURLs, isLearner: learners.contains($0)) }
}

/// - Parameter removed: nil for an earlier release.
private func standing(_ id: MemberID, origin: UInt64? = nil, voters: [MemberID] = [1, 2, 3], removed: Set<MemberID>? = []) -> Standing {
    var view = ClusterView(id: 9, members: members(voters), admits: true)
    (view.origin, view.notesOrigins) = (origin.map { ClusterOrigin($0) }, removed != nil)
    var standing = Standing(name: "m\(id)", number: id, holding: .cluster(view), traits: nil)
    let position = VoteFloor(term: 1, logEnd: EntryPosition(term: 1, index: 1))
    standing.log = removed.map { LogStanding(position: position, isInDoubt: false, voters: [], removed: $0) }
    return standing
}

@Suite struct IdentityTests {
    @Test func anUnknownOriginFitsAllButHidesNoConflict() {
        let all = [nil, ClusterOrigin(1), nil, ClusterOrigin(2)].map { ClusterIdentity(id: 9, origin: $0) }
        #expect(ClusterIdentity.conflict(among: Array(all.prefix(3))) == nil)
        #expect(ClusterIdentity.conflict(among: all).map { [$0.0, $0.1] } == [1, 3])
        #expect(!all[0].fits(ClusterIdentity(id: 8, origin: nil)))
    }

    @Test func anOriginIsTakenOnlyFromEqualData() {
        let membership = Membership(clusterID: 9, localID: 1, members: members([1, 2, 3], learners: [4]))
        func origin(equal: Set<MemberID>, _ answers: Standing...) -> UInt64? {
            ClusterOrigin(equalVoters: equal, answers: Dictionary(uniqueKeysWithValues: answers.map { ($0.number, $0) }), membership)?.value
        }
        #expect(origin(equal: [2], standing(2, origin: 5), standing(3, origin: 6)) == 5)
        #expect(origin(equal: [2, 3], standing(2, origin: 5), standing(3, origin: 6)) == nil)
        #expect(origin(equal: [], standing(2, origin: 5), standing(3, origin: 5)) == nil)
        #expect(origin(equal: [2, 3], standing(2), standing(3), standing(4)) == 0)
        #expect(origin(equal: [2], standing(2), standing(3), standing(4)) == nil, "a voter may have other data")
        #expect(origin(equal: [2, 3], standing(2), standing(3, removed: nil), standing(4)) == nil, "an earlier release")
        #expect(origin(equal: [2, 3], standing(2), standing(3)) == nil, "a silent learner")
        #expect(origin(equal: [2, 3], standing(2), standing(3), standing(4, origin: 5)) == nil, "a learner knows one")
    }

    private var claim: RemovalClaim {
        RemovalClaim(
            cluster: ClusterIdentity(id: 9, origin: .nothing), member: 1, isVoter: true,
            voters: [2, 3].map { RemovalClaim.Voter(name: listed($0).name, peerURLs: listed($0).peerURLs) })
    }

    @Test func aRemovalHoldsWhileItsWitnessesLeaveNoQuorum() {
        var claim = claim
        func isOut(_ answers: Standing..., wasRefused: Bool = true) -> Bool {
            claim.hear(Dictionary(uniqueKeysWithValues: answers.map { (listed($0.number), $0) }), wasRefused: wasRefused)
            return claim.leavesNoQuorum
        }
        #expect(!isOut())
        #expect(!isOut(standing(2, removed: [1])))
        #expect(!isOut(standing(3, origin: 7, removed: [1])), "the word of another cluster")
        #expect(!isOut(standing(3, voters: [2, 3], removed: nil), wasRefused: false), "it may only lag")
        #expect(isOut(standing(3, voters: [2, 3], removed: nil)))
        #expect(isOut(standing(3, voters: [2, 3], removed: nil), wasRefused: false))
        #expect(isOut(), "silence")
        #expect(!isOut(standing(2)))
        #expect(StandingNote(decoding: StandingNote.saidToBeRemoved(claim).encoded) == .saidToBeRemoved(claim))
    }

    private func ownership(name: MemberID, address: MemberID, forces: Bool = false) -> DataOwnership {
        DataOwnership(
            Membership(clusterID: 9, localID: 1, members: members([1, 2, 3])), origin: .nothing,
            local: ListedMember(name: listed(name).name, peerURLs: listed(address).peerURLs), forcesNewCluster: forces)
    }

    @Test func aMemberMayChangeItsNameOrItsAddress() {
        #expect(ownership(name: 7, address: 1).refusal(listsOthers: true) == nil)
        #expect(ownership(name: 1, address: 7).refusal(listsOthers: true) == nil)
        #expect(ownership(name: 7, address: 7).refusal(listsOthers: true) != nil)
        #expect(ownership(name: 7, address: 7).refusal(listsOthers: false) == nil)
        #expect(ownership(name: 1, address: 2).refusal(listsOthers: false) != nil)
        #expect(ownership(name: 2, address: 2, forces: true).refusal(listsOthers: true) == nil)
    }

    @Test func forceIsRefusedOnlyBesideAMajorityOfThisCluster() {
        let forced = ownership(name: 1, address: 1, forces: true)
        #expect(forced.refusalOfForce([listed(2): standing(2), listed(3): standing(3)]) != nil)
        #expect(forced.refusalOfForce([listed(2): standing(2)]) == nil)
        #expect(forced.refusalOfForce([listed(2): standing(2), listed(3): standing(3, origin: 7)]) == nil)
    }
}

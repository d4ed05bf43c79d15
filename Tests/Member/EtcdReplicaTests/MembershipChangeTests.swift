import EtcdBase
import EtcdMembership
import EtcdRaftMessages
import EtcdStateMachine
import Testing

@Suite("Changes of the members")
struct MembershipChangeTests {
    @Test("only a member that has yet to join takes an unknown learner for a refused one", arguments: [false, true])
    func unknownLearner(isRemoved: Bool) {
        let all = (MemberID(1)...4).map { ClusterMember(id: $0, peerURLs: ["http://p\($0)"], isLearner: $0 % 2 == 0) }
        var membership = Membership(clusterID: 1, localID: 3, members: Array(all.prefix(isRemoved ? 3 : 2)))
        if isRemoved { _ = membership.remove(3) }
        let addition = ConfChange(type: .addLearnerNode, nodeID: 4, context: Bytes(all[3].json.encoded))
        _ = try? membership.apply(addition, learnersMax: 2, known: [1, 2, 3])
        #expect(membership.learners.map(\.id) == (isRemoved ? [2, 4] : [2]))
    }
}

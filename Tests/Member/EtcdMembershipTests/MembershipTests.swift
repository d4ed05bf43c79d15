import EtcdBase
import EtcdMembership
import Testing

@Suite("Membership")
struct MembershipTests {
    @Test("member and cluster IDs are the same as Go etcd computes from the same flags")
    func identifiers() {
        let id = ClusterMember.identifier(peerURLs: ["http://localhost:2380"], token: "etcd-cluster")
        #expect(hexadecimal(id) == "8e9e05c52164694d")
        #expect(hexadecimal(ClusterMember.clusterIdentifier(of: [id])) == "cdf818194e3a8c32")
    }

    @Test("a member's row is the JSON that etcd stores")
    func row() throws {
        let member = ClusterMember(id: 10, name: "a", peerURLs: ["http://p"], clientURLs: ["http://c"], isLearner: true)
        #expect(
            member.rowValue.description
                == #"{"id":10,"peerURLs":["http://p"],"isLearner":true,"name":"a","clientURLs":["http://c"]}"#
        )
        #expect(ClusterMember(json: try JSONValue(parsing: member.rowValue)) == member)
        #expect(member.rowKey == "a")
    }

    @Test("the membership can be restored from its rows and from a v2 snapshot")
    func storage() throws {
        var membership = Membership(clusterID: 1, localID: 10)
        membership.insert(ClusterMember(id: 20, peerURLs: ["http://q"], isLearner: true))
        membership.insert(ClusterMember(id: 10, name: "a", peerURLs: ["http://p"], clientURLs: ["http://c"]))
        membership.remove(30)
        membership.clusterVersion = SemanticVersion(3, 5)

        #expect(Membership(clusterID: 1, localID: 10, v2Snapshot: membership.v2Snapshot) == membership)

        membership.downgrade = DowngradeState(targetVersion: "3.6.0", isEnabled: true)
        var rows = MembershipRows()
        rows.members = membership.members.map { ($0.rowKey, $0.rowValue) }
        rows.removed = [ClusterMember.rowKey(30)]
        rows.clusterVersion = "3.5.0"
        rows.downgrade = membership.downgrade.rowValue
        #expect(try Membership(clusterID: 1, localID: 10, rows: rows) == membership)

        rows.members = [("a", #"{"id":10,"peerUSLs":["http://a:2380"]}"#)]
        #expect(throws: MembershipRowError.self) { try Membership(clusterID: 1, localID: 10, rows: rows) }
    }

    @Test("membership changes in the v2 requests of 3.5 are understood")
    func v2Requests() {
        let attributes = V2MembershipChange(
            path: "/0/members/8e9e05c52164694d/attributes",
            value: #"{"name":"n","clientURLs":["http://c"]}"#
        )
        #expect(attributes == .attributes(0x8e9e_05c5_2164_694d, name: "n", clientURLs: ["http://c"]))
        #expect(V2MembershipChange(path: "/0/version", value: "3.5.0") == .clusterVersion(SemanticVersion(3, 5)))
        #expect(V2MembershipChange(path: "/1/key", value: "x") == .unrelated)
    }

    @Test("a peer URL is found in another spelling of its address")
    func spellings() {
        var membership = Membership(clusterID: 1, localID: 10)
        membership.insert(ClusterMember(id: 10, peerURLs: ["http://[::1]:2380"]))
        #expect(membership.hasEquivalentPeerURL(to: ["http://[0::1]:2380"]))
        #expect(!membership.hasEquivalentPeerURL(to: ["http://[0::1]:2380"], except: 10))
        #expect(
            !membership.hasEquivalentPeerURL(to: ["http://[0::1]:2381", "http://[::1]:2380"]), "equal texts are found when applied")
    }

    @Test("changes that contradict the membership are refused")
    func checks() {
        var membership = Membership(clusterID: 1, localID: 10)
        membership.insert(ClusterMember(id: 10, peerURLs: ["http://p"]))
        membership.insert(ClusterMember(id: 11, peerURLs: ["http://l"], isLearner: true))
        membership.remove(12)
        #expect(throws: MembershipError.idRemoved) { try membership.checkAddition(of: ClusterMember(id: 12, peerURLs: []), learnersMax: 1) }
        #expect(throws: MembershipError.idExists) { try membership.checkAddition(of: ClusterMember(id: 10, peerURLs: []), learnersMax: 1) }
        #expect(throws: MembershipError.peerURLExists) {
            try membership.checkAddition(of: ClusterMember(id: 13, peerURLs: ["http://p"]), learnersMax: 1)
        }
        #expect(throws: MembershipError.tooManyLearners) {
            try membership.checkAddition(of: ClusterMember(id: 13, peerURLs: ["http://x"], isLearner: true), learnersMax: 1)
        }
        #expect(throws: MembershipError.notLearner) { try membership.checkPromotion(of: 10) }
        #expect(throws: MembershipError.idNotFound) { try membership.checkRemoval(of: 99) }
        #expect(throws: MembershipError.peerURLExists) { try membership.checkUpdate(of: 11, peerURLs: ["http://p"]) }
        #expect(throws: Never.self) { try membership.checkUpdate(of: 10, peerURLs: ["http://p"]) }
    }

    @Test("the cluster version never exceeds the ceiling, and decreases only during a downgrade")
    func versions() {
        let three5 = SemanticVersion(3, 5), three6 = SemanticVersion(3, 6), three7 = SemanticVersion(3, 7)
        let none = DowngradeState()
        #expect(VersionRules.nextClusterVersion(current: nil, lowestMember: .server, downgrade: none, ceiling: nil) == three7)
        #expect(VersionRules.nextClusterVersion(current: nil, lowestMember: .server, downgrade: none, ceiling: three5) == three5)
        #expect(VersionRules.nextClusterVersion(current: three5, lowestMember: .server, downgrade: none, ceiling: nil) == three7)
        #expect(VersionRules.nextClusterVersion(current: three5, lowestMember: .server, downgrade: none, ceiling: three5) == nil)
        #expect(VersionRules.nextClusterVersion(current: three7, lowestMember: three6, downgrade: none, ceiling: nil) == nil)
        let down = DowngradeState(targetVersion: "3.6.0", isEnabled: true)
        #expect(VersionRules.nextClusterVersion(current: three7, lowestMember: three7, downgrade: down, ceiling: nil) == three6)
    }

    @Test("there is no downgrade to 3.4, which would end members of Go etcd 3.5")
    func lowestDowngrade() {
        let three4 = SemanticVersion(3, 4), three5 = SemanticVersion(3, 5)
        #expect(VersionRules.isAllowedDowngrade(from: SemanticVersion(3, 6), to: three5))
        #expect(!VersionRules.isAllowedDowngrade(from: three5, to: three4))
        // A member of Go etcd accepts the request.
        let down = DowngradeState(targetVersion: "3.4.0", isEnabled: true)
        #expect(VersionRules.nextClusterVersion(current: three5, lowestMember: three5, downgrade: down, ceiling: nil) == nil)
    }
}

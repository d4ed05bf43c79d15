// The members of the cluster, and the cluster's version. `StateMachine` changes this value and stores it.
//
// Invariants: an identifier is in `members` or in `removed`, never in both; a removed identifier never returns.

package import EtcdBase

/// A downgrade under way.
package struct DowngradeState: Sendable, Equatable {
    /// The version to downgrade to, such as "3.6.0"; empty if no downgrade is under way.
    package var targetVersion: String
    package var isEnabled: Bool

    package init(targetVersion: String = "", isEnabled: Bool = false) {
        self.targetVersion = targetVersion
        self.isEnabled = isEnabled
    }
}

package struct Membership: Sendable, Equatable {
    package let clusterID: ClusterID
    package let localID: MemberID
    /// The members in ascending order of their identifiers, as etcd lists them.
    package private(set) var members: [ClusterMember]
    package private(set) var removed: Set<MemberID>
    /// The cluster's version; nil until the leader has set it.
    package var clusterVersion: SemanticVersion?
    package var downgrade: DowngradeState

    package init(
        clusterID: ClusterID,
        localID: MemberID,
        members: [ClusterMember] = [],
        removed: Set<MemberID> = [],
        clusterVersion: SemanticVersion? = nil,
        downgrade: DowngradeState = DowngradeState()
    ) {
        self.clusterID = clusterID
        self.localID = localID
        self.members = members.sorted { $0.id < $1.id }
        self.removed = removed
        self.clusterVersion = clusterVersion
        self.downgrade = downgrade
    }

    package func member(_ id: MemberID) -> ClusterMember? { members.first { $0.id == id } }

    package var local: ClusterMember? { member(localID) }
    package var isLocalLearner: Bool { local?.isLearner ?? false }
    package var voters: [ClusterMember] { members.filter { !$0.isLearner } }
    package var learners: [ClusterMember] { members.filter(\.isLearner) }

    // MARK: Changes; the caller stores the results

    package mutating func insert(_ member: ClusterMember) {
        members.removeAll { $0.id == member.id }
        let position = members.firstIndex { $0.id > member.id } ?? members.endIndex
        members.insert(member, at: position)
    }

    /// Returns the removed member, or nil if there was none with this identifier.
    @discardableResult
    package mutating func remove(_ id: MemberID) -> ClusterMember? {
        removed.insert(id)
        guard let position = members.firstIndex(where: { $0.id == id }) else { return nil }
        return members.remove(at: position)
    }

    /// Changes one member in place and returns it; nil if there is none with this identifier.
    package mutating func update(_ id: MemberID, _ change: (inout ClusterMember) -> Void) -> ClusterMember? {
        guard let position = members.firstIndex(where: { $0.id == id }) else { return nil }
        change(&members[position])
        return members[position]
    }
}

// MARK: - Checks before a change

/// The reason why a change of the configuration is refused.
package enum MembershipError: Error, Sendable, Equatable {
    case idRemoved
    case idExists
    case idNotFound
    case peerURLExists
    case notLearner
    case tooManyLearners
    case malformedContext
}

extension Membership {
    /// Throws if the member's identifier is in use or was removed, if one of its peer URLs is in use, or if there are too many
    /// learners.
    package func checkAddition(of member: ClusterMember, learnersMax: Int) throws(MembershipError) {
        if removed.contains(member.id) { throw .idRemoved }
        if self.member(member.id) != nil { throw .idExists }
        try checkPeerURLs(member.peerURLs, except: nil)
        if member.isLearner && learners.count >= learnersMax { throw .tooManyLearners }
    }

    package func checkRemoval(of id: MemberID) throws(MembershipError) {
        if removed.contains(id) { throw .idRemoved }
        if member(id) == nil { throw .idNotFound }
    }

    package func checkPromotion(of id: MemberID) throws(MembershipError) {
        if removed.contains(id) { throw .idRemoved }
        guard let member = member(id) else { throw .idNotFound }
        if !member.isLearner { throw .notLearner }
    }

    package func checkUpdate(of id: MemberID, peerURLs: [String]) throws(MembershipError) {
        if removed.contains(id) { throw .idRemoved }
        if member(id) == nil { throw .idNotFound }
        try checkPeerURLs(peerURLs, except: id)
    }

    /// Whether another member has one of these URLs, even if an IPv6 address in it is spelled differently. Call this only before a
    /// change is proposed. When a change is applied, all members must decide alike, and Go etcd compares the URLs as plain text.
    package func hasEquivalentPeerURL(to urls: [String], except id: MemberID? = nil) -> Bool {
        let (exact, wanted) = (Set(urls), Set(urls.map { IPAddress.normalized(inURL: $0) }))
        return members.contains { member in
            member.id != id
                && member.peerURLs.contains { !exact.contains($0) && wanted.contains(IPAddress.normalized(inURL: $0)) }
        }
    }

    private func checkPeerURLs(_ urls: [String], except: MemberID?) throws(MembershipError) {
        let urls = Set(urls)
        for member in members where member.id != except {
            if member.peerURLs.contains(where: urls.contains) { throw .peerURLExists }
        }
    }
}

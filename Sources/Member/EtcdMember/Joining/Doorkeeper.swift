// What a voter does with a request to admit, promote or move a member. Its host takes one request at a time through these steps:
//
// 1. `refusal(of:_:)`, which needs nobody else.
// 2. It calls each peer URL of the asker, for `refusal(of:heardAt:)`, and asks the other members for their traits, for `heard`.
// 3. It waits for a read index.
// 4. `decide`. It proposes each change that this returns, waits until it is applied, and calls `decide` again.

package import EtcdBase
import EtcdCondition
package import EtcdMembership
package import EtcdRaftMessages

/// The state of a running member, as far as the joining of others depends on it.
package struct JoinSituation: Sendable {
    package var membership: Membership
    /// The other members that are connected, and since when.
    package var connections: [MemberID: Instant]
    package var isAuthEnabled: Bool
    package var now: Instant
    /// Whether the cluster serves no clients yet.
    package var isGateClosed = false

    package init(membership: Membership, connections: [MemberID: Instant], isAuthEnabled: Bool, now: Instant) {
        self.membership = membership
        self.connections = connections
        self.isAuthEnabled = isAuthEnabled
        self.now = now
    }

    var quorumChecks: QuorumChecks { QuorumChecks(membership, connections: connections, now: now) }
}

package struct Doorkeeper: Sendable {
    package enum Decision: Sendable, Equatable {
        case answer(JoinAnswer)
        case propose(Change)
    }

    package enum Change: Sendable, Equatable {
        case addLearner(ClusterMember)
        case promote(MemberID)
        case move(ClusterMember)
        case removeFormerSelf(MemberID)
        case removeSilentLearner(MemberID)

        package var confChange: ConfChange {
            switch self {
            case .addLearner(let member): return ConfChange(type: .addLearnerNode, nodeID: member.id, context: Bytes(member.json.encoded))
            case .promote(let id):
                let context = ConfigurationChangeContext(member: ClusterMember(id: id, peerURLs: []), isPromotion: true)
                return ConfChange(type: .addNode, nodeID: id, context: Bytes(context.json.encoded))
            case .move(let member): return ConfChange(type: .updateNode, nodeID: member.id, context: Bytes(member.json.encoded))
            case .removeFormerSelf(let id), .removeSilentLearner(let id): return ConfChange(type: .removeNode, nodeID: id)
            }
        }
    }

    /// How long a joining learner may be silent before it loses its place to another one. A restart of its machine takes less.
    package var silenceMax = Duration.seconds(300)
    /// The traits that were last heard of the other members.
    package var traits: [MemberID: MemberTraits] = [:]
    private let token: String
    private let learnersMax: Int
    private let trustsPeers: Bool
    private let listed: [ListedMember]
    private var silentSince: [MemberID: Instant] = [:]

    /// - Parameter trustsPeers: whether the peer port verifies certificates, or the operator has said that it need not.
    package init(token: String, learnersMax: Int, trustsPeers: Bool, listed: [ListedMember]) {
        self.token = token
        self.learnersMax = learnersMax
        self.trustsPeers = trustsPeers
        self.listed = listed
    }

    // MARK: What is known of the others

    /// To be called every few seconds.
    package mutating func observe(_ situation: JoinSituation) {
        let silent = situation.membership.learners.filter { situation.connections[$0.id] == nil }
        silentSince = Dictionary(uniqueKeysWithValues: silent.map { ($0.id, silentSince[$0.id] ?? situation.now) })
        traits = traits.filter { situation.membership.member($0.key) != nil }
    }

    /// Notes the answer from the peer URL of the member `id`.
    package mutating func heard(_ standing: Standing, from id: MemberID) {
        // Go etcd does not tell its limit, and its default is 1.
        guard let told = standing.traits else { return traits[id] = MemberTraits(learnersMax: 1, wantsVote: false) }
        guard standing.number == id else {
            // The process of a member that has lost its data still has its flags.
            if standing.cluster == nil, traits[id] == nil { traits[id] = told }
            return
        }
        traits.merge(standing.heard) { own, _ in own }
        traits[id] = told
    }

    // MARK: Who may ask

    package func refusal(of request: JoinRequest, _ situation: JoinSituation) -> String? {
        if situation.membership.local?.isLearner != false { return "is not a voter" }
        if request.token != token { return "has another --initial-cluster-token" }
        if !ClusterService.arePeerURLs(request.asker.peerURLs) { return "finds the peer URLs of this member invalid" }
        // Raft has no member 0, and uses the two highest IDs itself.
        if request.number == 0 || request.number > .max - 2 { return "rejects the member ID that this member proposes" }
        if situation.isAuthEnabled, !trustsPeers {
            return "has authentication enabled, and its peer port verifies no certificates; start the voters with "
                + "--peer-client-cert-auth and https peer URLs, or with --allow-unverified-join"
        }
        if let version = situation.membership.clusterVersion, version.withoutPatch > request.version.withoutPatch {
            return "has the cluster version \(version), which is newer than this member's \(request.version)"
        }
        return nil
    }

    /// The asker must be the one who answers at its URLs. Otherwise a doubled name or stale DNS could evict a living member.
    /// - Parameter answers: by URL; silent ones are missing.
    package static func refusal(of request: JoinRequest, heardAt answers: [String: Standing]) -> String? {
        for url in request.asker.peerURLs {
            guard let standing = answers[url] else { return "cannot reach this member at \(url)" }
            if standing.number != request.number { return "reaches another process at \(url); check --initial-advertise-peer-urls and DNS" }
        }
        return nil
    }

    // MARK: The decision

    /// - Parameter situation: from after a read index that was requested after the request had arrived.
    package mutating func decide(_ request: JoinRequest, _ situation: JoinSituation) -> Decision {
        if let reason = refusal(of: request, situation) { return Self.refuse(reason) }
        let membership = situation.membership
        if membership.removed.contains(request.number) { return .answer(.removed) }
        switch request.wish {
        case .admission(let former): return admit(request, replacing: former, situation)
        case .promotion(let members): return promote(request, seeing: members, situation)
        case .move: return move(request, membership)
        case .assurance:
            // A member that was removed while it was down must not return by way of its damage.
            guard membership.members.contains(where: { request.asker.sharesURL(with: $0.peerURLs) }) else {
                return .answer(.refused(Remedy.advice(.memberUnknownToVoters), isRemoved: true))
            }
            return .answer(.granted(membership.members))
        }
    }

    private static func refuse(_ reason: String) -> Decision { .answer(.refused(reason)) }

    private mutating func admit(_ request: JoinRequest, replacing named: MemberID?, _ situation: JoinSituation) -> Decision {
        let (membership, asker) = (situation.membership, request.asker)
        if let added = membership.member(request.number) {
            guard added.isLearner, added.peerURLs == asker.peerURLs.sorted() else { return .answer(.removed) }
            traits[added.id] = request.traits
            return .answer(.granted(membership.members, removed: membership.removed))
        }
        let holders = membership.members.filter { asker.sharesURL(with: $0.peerURLs) }
        if holders.count > 1 { return Self.refuse("has several members with the peer URLs of this one") }
        let former = holders.first
        if let former, former.id != named { return Self.refuse("reports that the member list has changed in the meantime") }
        if let former, former.id == membership.localID || situation.connections[former.id] != nil {
            return Self.refuse("is still connected to the member \(hexadecimal(former.id)), which has this peer URL")
        }
        let rest = membership.members.filter { $0.id != former?.id }
        // `member replace` adds a learner for the successor of a member that still runs, and removes that member in the end.
        let hasPlace: Bool = former.map { !$0.isStarted || $0.name == asker.name } ?? named.map(membership.removed.contains) ?? false
        if !hasPlace, let namesake = rest.first(where: { $0.name == asker.name }) {
            return Self.refuse(
                "has a member named \"\(asker.name)\" at \(namesake.peerURLs.joined(separator: ",")); choose another --name, or if that "
                    + "member is gone for good, run: etcdctl member remove \(hexadecimal(namesake.id))")
        }
        // A replica would forward the writes of its clients.
        if situation.isGateClosed, !request.traits.wantsVote {
            return Self.refuse("admits read replicas only once the cluster serves clients")
        }
        if let decision = makeRoom(for: request, among: rest, situation) { return decision }
        if let former {
            guard situation.quorumChecks.refusal(ofRemoving: former.id) == nil else { return Self.refuse(Self.unhealthy) }
            return .propose(.removeFormerSelf(former.id))
        }
        guard situation.quorumChecks.refusal(ofAddingLearner: true) == nil else { return Self.refuse(Self.unhealthy) }
        return .propose(.addLearner(ClusterMember(id: request.number, peerURLs: asker.peerURLs.sorted(), isLearner: true)))
    }

    private static let unhealthy = "waits until enough voters have been connected for five seconds"

    /// Nil if there is a learner's place for the asker. Each member checks its own limit when it applies the entry, so a learner beyond
    /// the lowest limit would give them different members.
    private func makeRoom(for request: JoinRequest, among members: [ClusterMember], _ situation: JoinSituation) -> Decision? {
        let limits = members.map { member in
            (of: Self.label(member), value: member.id == situation.membership.localID ? learnersMax : traits[member.id]?.learnersMax ?? 1)
        }
        let own = (of: request.asker.name, value: request.traits.learnersMax)
        let lowest = limits.reduce(own) { $1.value < $0.value ? $1 : $0 }
        let learners = members.filter(\.isLearner)
        // A replica leaves a place free, because healing needs one.
        let needed = learners.count + (request.traits.wantsVote ? 1 : 2)
        if needed <= lowest.value { return nil }
        if needed - 1 <= lowest.value, let silent = learners.first(where: { hasGivenUp($0, situation.now) }) {
            return .propose(.removeSilentLearner(silent.id))
        }
        return Self.refuse(
            "has no place for a learner"
                + (learners.isEmpty ? "" : " beside \(learners.map(Self.label).joined(separator: ", ")), which may still be joining")
                + "; one more learner needs --max-learners=\(needed) on all members"
                + (request.traits.wantsVote ? "" : ", because read replicas must leave room for a voter that rejoins")
                + ", but the limit is \(lowest.value) for \(lowest.of)")
    }

    private func hasGivenUp(_ learner: ClusterMember, _ now: Instant) -> Bool {
        guard let since = silentSince[learner.id], now - since >= silenceMax else { return false }
        // A learner that nobody remembers may be a replica, unless it never ran or the list has it.
        return traits[learner.id]?.wantsVote ?? (!learner.isStarted || listed.contains { $0.sharesURL(with: learner.peerURLs) })
    }

    private func promote(_ request: JoinRequest, seeing members: [MemberID], _ situation: JoinSituation) -> Decision {
        let membership = situation.membership
        guard let learner = membership.member(request.number) else { return Self.refuse("does not know this member") }
        guard learner.isLearner else { return .answer(.granted(membership.members)) }
        guard learner.isStarted, situation.connections[learner.id] != nil else { return Self.refuse("is not connected to this member yet") }
        // A learner with a low limit has skipped the entries of the log that once exceeded it.
        guard members == membership.members.map(\.id) else {
            return Self.refuse(
                "has a different member list than this member; if that lasts, start this member with an empty data directory "
                    + "and the same --max-learners as the other members")
        }
        guard situation.quorumChecks.refusalOfPromotion == nil else { return Self.refuse("has too few started voters") }
        return .propose(.promote(learner.id))
    }

    private func move(_ request: JoinRequest, _ membership: Membership) -> Decision {
        guard let member = membership.member(request.number) else { return Self.refuse("does not know this member") }
        if request.asker.hasSameURLs(as: member.peerURLs) { return .answer(.granted(membership.members)) }
        if let holder = membership.members.first(where: { $0.id != member.id && request.asker.sharesURL(with: $0.peerURLs) }) {
            return Self.refuse("has the member \(Self.label(holder)) at this peer URL")
        }
        return .propose(.move(ClusterMember(id: member.id, peerURLs: request.asker.peerURLs.sorted(), isLearner: member.isLearner)))
    }

    private static func label(_ member: ClusterMember) -> String { member.isStarted ? member.name : hexadecimal(member.id) }
}

// Takes the requests of members that want to join through the steps of `Doorkeeper`.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdRaft
import EtcdServerConfiguration
import EtcdServerLog
import NIOHTTP1

/// Confined to the member's event loop.
final class JoinService {
    /// Each request opens connections to all members. More members than this never join at once.
    private static let requestsMax = 16

    private weak var member: MemberHost?
    private let client: JoinClient
    private(set) var doorkeeper: Doorkeeper
    /// Whether this member is a founder that serves no clients yet.
    var isGateClosed = false
    private var isChanging = false
    private var requests = 0
    private var repeats = RepeatFilter()

    init(_ member: MemberHost, _ client: JoinClient, listed: [ListedMember]) {
        self.member = member
        self.client = client
        let configuration = member.configuration
        doorkeeper = Doorkeeper(
            token: configuration.cluster.initialClusterToken, learnersMax: Int(configuration.cluster.maxLearners),
            trustsPeers: configuration.cluster.allowsUnverifiedJoin || configuration.verifiesPeers, listed: listed)
    }

    private func situation(of member: MemberHost) -> JoinSituation {
        var situation = member.state.joinSituation
        situation.isGateClosed = isGateClosed
        return situation
    }

    /// Asks the other members and `more` for their standing, and notes their traits.
    func askMembers(and more: [ListedMember], _ done: @escaping (MemberHost, StandingRound) -> Void) {
        guard let member else { return }
        let others = member.membership.members.filter { $0.id != member.memberID }
        client.standings(of: Array(Set(others.map(ListedMember.init) + more))) { [self] round in
            guard let member = self.member, !member.lifecycle.isStopping else { return }
            for other in others {
                if let standing = round.answers[ListedMember(other)] { doorkeeper.heard(standing, from: other.id) }
            }
            doorkeeper.observe(situation(of: member))
            done(member, round)
        }
    }

    func respond(_ posted: PeerRequest, _ reply: PeerReply) {
        guard posted.method == "POST" else { return reply(.methodNotAllowed("POST")) }
        guard let member, posted.headers.first(name: "X-Etcd-Cluster-ID") == hexadecimal(member.clusterID) else {
            return reply(.text(412, "cluster ID mismatch"))
        }
        guard let request = JoinRequest(decoding: posted.body) else { return reply(.text(400, "error unmarshalling request")) }
        requests += 1
        check(request, member) { [self, logger = member.logger] answer in
            requests -= 1
            if case .refused(let reason) = answer, repeats.admits(request.asker.label + reason, now: MemberHost.now()) {
                logger.info(
                    "refused a request to join",
                    [.string("asker", request.asker.label.excerpt()), .string("reason", "this member " + reason)])
            }
            reply(.json(200, answer.encoded))
        }
    }

    private func check(_ request: JoinRequest, _ member: MemberHost, _ finish: @escaping (JoinAnswer) -> Void) {
        guard member.configuration.cluster.looksAfterMembers else {
            return finish(.refused("was not started with --initial-cluster-state=auto or join"))
        }
        if let reason = doorkeeper.refusal(of: request, situation(of: member)) { return finish(.refused(reason)) }
        if member.raftStatus.lead == 0 { return finish(.refused(Self.noQuorum(member.membership, request))) }
        if requests > Self.requestsMax { return finish(.refused("is busy with other members")) }
        let calls = request.asker.peerURLs.map { ListedMember(name: "", peerURLs: [$0]) }
        askMembers(and: calls) { [self] member, round in
            var answers: [String: Standing] = [:]
            for call in calls { answers[call.peerURLs[0]] = round.answers[call] }
            if let reason = Doorkeeper.refusal(of: request, heardAt: answers) {
                let cause = calls.lazy.compactMap { round.failures[$0] }.first
                return finish(.refused(reason + (cause.map { " (\($0))" } ?? "")))
            }
            member.whenCurrent { [self] outcome in
                guard let member = self.member else { return }
                guard case .success = outcome else { return finish(.refused(Self.noQuorum(member.membership, request))) }
                if isChanging { finish(.refused("is busy with another change of the members")) } else { decide(request, finish) }
            }
        }
    }

    private func decide(_ request: JoinRequest, _ finish: @escaping (JoinAnswer) -> Void) {
        guard let member else { return }
        switch doorkeeper.decide(request, situation(of: member)) {
        case .answer(let answer): finish(answer)
        case .propose(let change):
            isChanging = true
            write(change, for: request, member.logger)
            member.changeMembers(change) { [self] outcome in
                isChanging = false
                guard case .failure(let error) = outcome else { return decide(request, finish) }
                finish(.refused("could not change the members: \(error.message)"))
            }
        }
    }

    private func write(_ change: Doorkeeper.Change, for request: JoinRequest, _ logger: ServerLogger) {
        let (text, id) =
            switch change {
            case .addLearner(let added): ("admitting a member as a learner", added.id)
            case .promote(let id): ("promoting a learner that has caught up", id)
            case .removeFormerSelf(let id): ("removing the former self of a member that has lost its data", id)
            case .removeSilentLearner(let id): ("removing a silent learner, because another member asks for its place", id)
            }
        logger.info(text, [.string("asker", request.asker.label.excerpt()), .string("member-id", hexadecimal(id))])
    }

    private static func noQuorum(_ membership: Membership, _ request: JoinRequest) -> String {
        let voters = membership.voters
        guard voters.count == 2, let lost = voters.first(where: { $0.id != membership.localID }), lost.id != request.number,
            request.asker.sharesURL(with: lost.peerURLs)
        else {
            return "has no quorum; waiting for a majority of " + voters.map { ListedMember($0).label }.joined(separator: " and ")
                + ". If a majority has no data, make a cluster of one with etcdutl recover or snapshot restore"
        }
        return "has no quorum, because \(request.asker.name.excerpt()) was the other one of two voters; start the survivor again with "
            + recovery(without: lost.id)
    }

    static func recovery(without lost: MemberID) -> String { "--recover-without=\(hexadecimal(lost))" }
}

// Takes the requests of members that want to join through the steps of `Doorkeeper`.

package import EtcdBase
import EtcdCondition
package import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft

package final class JoinService {
    /// Each request opens connections to all members. More members than this never join at once.
    private static let requestsMax: Int = 16

    package var doorkeeper: Doorkeeper
    private let gates: GateWatch
    private weak var host: (any TaskHost)?
    private let isAutomatic: Bool
    private var isChanging: Bool = false
    private var requests: Int = 0
    private var repeats: RepeatFilter = RepeatFilter()

    init(_ host: any TaskHost, _ flags: JoinSettings, listed: [ListedMember], _ gates: GateWatch) {
        (self.host, isAutomatic, self.gates) = (host, flags.isAutomatic, gates)
        doorkeeper = Doorkeeper(token: flags.token, learnersMax: flags.traits.learnersMax, trustsPeers: flags.trustsPeers, listed: listed)
    }

    private func situation(_ host: any TaskHost) -> JoinSituation {
        var situation: JoinSituation = host.state.joinSituation
        situation.isGateClosed = gates.gate?.holdsCluster == true
        return situation
    }

    /// Asks the other members and `more` for their standing, and notes their traits.
    func askMembers(and more: [ListedMember], _ done: @escaping (any TaskHost, StandingRound) -> Void) {
        guard let host else { return }
        let others: [ClusterMember] = host.state.membership.members.filter { $0.id != host.localID }
        var seen: Set<ListedMember> = []
        host.standings(of: (others.map(ListedMember.init) + more).filter { seen.insert($0).inserted }) { [self] round in
            guard let host = self.host, !host.isStopping else { return }
            for other in others {
                if let standing = round.answers[ListedMember(other)] { doorkeeper.heard(standing, from: other.id) }
            }
            doorkeeper.observe(situation(host))
            done(host, round)
        }
    }

    package func respond(to request: JoinRequest, _ reply: @escaping (JoinAnswer) -> Void) {
        guard let host else { return }
        requests += 1
        check(request, host) { [self] answer in
            requests -= 1
            if case .refused(let reason, _) = answer, let host = self.host, repeats.admits(request.asker.label + reason, now: host.now) {
                host.report(.refused(asker: request.asker, reason: reason))
            }
            reply(answer)
        }
    }

    private func check(_ request: JoinRequest, _ host: any TaskHost, _ finish: @escaping (JoinAnswer) -> Void) {
        guard isAutomatic else { return finish(.refused("was not started with --initial-cluster-state=auto or join")) }
        if let reason = doorkeeper.refusal(of: request, situation(host)) { return finish(.refused(reason)) }
        if host.state.raftStatus.lead == 0 { return finish(.refused(Self.noQuorum(host.state.membership, request))) }
        if requests > Self.requestsMax { return finish(.refused("is busy with other members")) }
        let calls: [ListedMember] = request.asker.peerURLs.map { ListedMember(name: "", peerURLs: [$0]) }
        askMembers(and: calls) { [self] host, round in
            var answers: [String: Standing] = [:]
            for call in calls { answers[call.peerURLs[0]] = round.answers[call] }
            if let reason = Doorkeeper.refusal(of: request, heardAt: answers) {
                let cause: String? = calls.lazy.compactMap { round.failures[$0] }.first
                return finish(.refused(reason + (cause.map { " (\($0))" } ?? "")))
            }
            host.catchUp { [self] error in
                guard let host = self.host else { return }
                guard error == nil else { return finish(.refused(Self.noQuorum(host.state.membership, request))) }
                if isChanging { finish(.refused("is busy with another change of the members")) } else { decide(request, finish) }
            }
        }
    }

    private func decide(_ request: JoinRequest, _ finish: @escaping (JoinAnswer) -> Void) {
        guard let host else { return }
        switch doorkeeper.decide(request, situation(host)) {
        case .answer(let answer): finish(answer)
        case .propose(let change):
            isChanging = true
            host.report(.proposes(change, asker: request.asker))
            host.request(.changeMembers(change)) { [self] response in
                guard case .applied(let outcome) = response else { return }
                isChanging = false
                if case .failure(let error) = outcome { return finish(.refused("could not change the members: \(error.message)")) }
                self.host?.report(.applied(change, asker: request.asker))
                decide(request, finish)
            }
        }
    }

    private static func noQuorum(_ membership: Membership, _ request: JoinRequest) -> String {
        let voters: [ClusterMember] = membership.voters
        guard voters.count == 2, let lost = voters.first(where: { $0.id != membership.localID }), lost.id != request.number,
            request.asker.sharesURL(with: lost.peerURLs)
        else {
            return "has no quorum; waiting for a majority of " + voters.map { ListedMember($0).label }.joined(separator: " and ")
                + ". If a majority has no data, make a cluster of one with etcdutl recover or snapshot restore"
        }
        return "has no quorum, because \(request.asker.name.excerpt()) was one of only two voters; start the survivor again with "
            + recovery(without: lost.id)
    }

    package static func recovery(without lost: MemberID) -> String { "--recover-without=\(hexadecimal(lost))" }
}

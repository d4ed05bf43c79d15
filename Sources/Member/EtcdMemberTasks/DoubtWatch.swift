// Looks after a doubt that the start could not settle: beside Go etcd, and if a member that has lost its disk has bootstrapped again with
// `new`, because nobody answered. It also says why a member in doubt elects nobody.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica

final class DoubtWatch {
    private weak var host: (any TaskHost)?
    private let flags: JoinSettings
    private let files: MemberDirectory
    private let answers: WaitingAnswers
    private let told: [ClusterMember]
    private let begun: Instant
    /// Whether `member/vote-floor` has a floor that no log reaches.
    private var isProvisional: Bool
    /// Whether the member has started with only the entries of its bootstrap, and does not know yet if it has run before.
    private var mayHaveRun: Bool
    private var isProposing: Bool = false
    /// Nil during a round of questions.
    private var nextRound: Instant?
    private var repeats: RepeatFilter = RepeatFilter()

    /// - Parameter told: see `MemberStart.toldMembers`.
    init(_ host: any TaskHost, _ flags: JoinSettings, told: [ClusterMember], _ files: MemberDirectory, _ answers: WaitingAnswers) {
        (self.host, self.flags, self.told, self.files, begun, nextRound) = (host, flags, told, files, host.now, host.now)
        self.answers = answers
        isProvisional = !host.state.replica.consensus.floor.unheardVoters.isEmpty
        mayHaveRun = host.state.replica.consensus.floor.vetsCandidates && host.state.replica.logStanding.position.logEnd.term == 1
    }

    func tick() {
        guard let host else { return }
        // A leader's entries can show that, too. The member may not get the rest of them, and Raft vets only for a log without any.
        if mayHaveRun, host.state.membership.local?.clientURLs.isEmpty == false {
            if host.state.raftStatus.role == .leader || host.state.hasAppliedNewPublication { mayHaveRun = false } else { doubt(host) }
        }
        let floor: ElectionFloor = host.state.replica.consensus.floor
        if !floor.unheardVoters.isEmpty {
            publish(host)
            ask(floor.unheardVoters, host) { answer, host in
                guard let position = answer.log?.position else { return }
                host.state.replica.consensus.hear(answer.number, term: position.term, logEnd: position.logEnd)
            }
        } else if let candidate = floor.unvettedCandidate {
            ask([candidate], host, vet)
        } else if isProvisional {
            // After a failure, the next tick tries again, and the next start would ask the voters.
            isProvisional = (try? files.write(.voteFloor, VoteFloor(term: floor.term, logEnd: floor.logEnd))) == nil
        }
        warn(floor, host)
    }

    /// The member's usual publication proves nothing, because the log may have one from an earlier start.
    private func publish(_ host: any TaskHost) {
        guard host.state.raftStatus.lead != 0, !exchange(&isProposing, with: true) else { return }
        let attributes: MemberAttributes = MemberAttributes(name: host.state.settings.name, clientURLs: host.state.settings.clientURLs)
        let request = ClusterMemberAttributesSetRequest(memberID: host.localID, attributes: attributes)
        host.request(.propose(.clusterMemberAttributesSet(request))) { [self] response in
            isProposing = false
            guard case .applied(.success) = response, let host = self.host else { return }
            host.state.replica.consensus.stopAwaitingVoters()
            tick()
        }
    }

    /// A member whose client URLs are published has run before. If it has only just published them, its leader soon ends the doubt.
    private func vet(_ answer: Standing, _ host: any TaskHost) {
        let member: MemberState = host.state
        let isKnown: Bool = answer.cluster?.members.contains { $0.id == host.localID && !$0.clientURLs.isEmpty } == true
        if isKnown { doubt(host) } else { member.replica.consensus.endVetting(awaiting: []) }
    }

    private func doubt(_ host: any TaskHost) {
        let member: MemberState = host.state
        let floor: VoteFloor = VoteFloor(term: 0, logEnd: member.replica.consensus.floor.logEnd)
        // After a failure, the next tick tries again.
        guard (try? files.write(.voteFloor, floor.unreachable)) != nil else { return }
        (isProvisional, mayHaveRun) = (true, false)
        member.replica.consensus.endVetting(awaiting: Set(member.membership.voters.map(\.id)).subtracting([host.localID]))
    }

    /// Asks, because a voter that is in doubt, too, asks for no votes, and so would never be heard.
    private func ask(_ ids: Set<MemberID>, _ host: any TaskHost, _ use: @escaping (Standing, any TaskHost) -> Void) {
        guard let due = nextRound, host.now >= due else { return }
        nextRound = nil
        host.standings(of: members(ids, host).map(ListedMember.init)) { [self] round in
            guard let host = self.host, !host.isStopping else { return }
            nextRound = host.now + flags.electionTimeout
            for answer in round.answers.values.sorted(by: { $0.number < $1.number }) {
                if answer.cluster?.identity.fits(host.state.identity) == true { use(answer, host) }
            }
        }
    }

    private func members(_ ids: Set<MemberID>, _ host: any TaskHost) -> [ClusterMember] {
        ids.sorted().compactMap { id in told.first { $0.id == id } ?? host.state.membership.member(id) }
    }

    private func warn(_ floor: ElectionFloor, _ host: any TaskHost) {
        let member: MemberState = host.state
        guard member.replica.consensus.isLogInDoubt, member.raftStatus.lead == 0, host.now - begun >= flags.electionTimeout * 6 else {
            return
        }
        var cause: String =
            "no leader is elected, and this member votes only for a candidate that has the entries which this member may have lost"
        if !floor.unheardVoters.isEmpty {
            let labels: [String] = members(floor.unheardVoters, host).map { ListedMember($0).label }
            let voters: Int = max(member.membership.voters.count, told.count { !$0.isLearner })
            cause += "; waiting for \(labels.joined(separator: " and ")). " + LogDoubt.wayOut(without: floor.unheardVoters, voters: voters)
        }
        answers.explain(cause)
        if repeats.admits(cause, now: host.now) { host.report(.nobodyElected(LogDoubt.finding(cause))) }
    }
}

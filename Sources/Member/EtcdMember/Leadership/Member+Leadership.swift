// Connects `LeaderChoice`, `VitalsMonitor`, `LeaderSilence` and `EarlyElection` with Raft.

package import EtcdBase
import EtcdCondition
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

/// What a member decides about leaders, beside Raft.
struct Leadership {
    var choice: LeaderChoice
    var resignation: Resignation
    var silence: LeaderSilence
    var election: EarlyElection
    var isDraining = false
    var hasReportedVote = false

    init(_ settings: MemberSettings) {
        let timeout = settings.services.electionTimeout
        choice = LeaderChoice(id: settings.services.memberID, role: settings.role, electionTimeout: timeout)
        resignation = Resignation(electionTimeout: timeout)
        silence = LeaderSilence(electionTimeout: timeout)
        election = EarlyElection(electionTimeout: timeout)
    }
}

extension MemberState {
    /// Whether this member is an ordinary learner, which refuses most calls.
    var servesAsLearner: Bool { membership.isLocalLearner && !settings.role.isReadReplica }

    /// Whether the member is a learner that ran with `--read-replica` when it was last connected.
    package func isReadReplica(_ id: MemberID) -> Bool {
        let role = id == settings.services.memberID ? settings.role : roles[id]
        return role?.isReadReplica == true && membership.member(id)?.isLearner == true
    }
}

extension Member {
    /// Passes a message of another member to Raft.
    func receiveFromPeer(_ message: Message) {
        switch message.type {
        case .readIndexResponse where message.isVitals: return receiveVitals(message)
        case .vote, .timeoutNow: state.leadership.choice.electionBegins(message, situation(), now: state.now)
        case .voteResponse where message.reject: state.leadership.election.voteRefused(in: message.term)
        case .transferLeader where message.context == LeaderChoice.requestContext:
            let situation = situation(hearing: message.from)
            if message.term == situation.raft.term, state.leadership.choice.grants(message.from, situation, now: state.now) {
                giveWay(to: message.from, .priority)
            }
            return
        default: break
        }
        if needsSilence { state.leadership.silence.received(message, state.raftStatus) }
        state.replica.receive(message)
    }

    func learn(_ roles: [MemberID: MemberRole]) {
        if roles.isEmpty { return }
        state.roles.merge(roles) { $1 }
        let readers: Set<MemberID> = Set(state.roles.filter { $0.value.hasProtocol }.keys)
        state.replica.setReadersOfRaise(readers)
    }

    /// A candidate wins in a later step, at the earliest when its own vote is saved. Its log does not change until then.
    mutating func considerRaise(_ status: RaftBasicStatus) {
        if exchange(&tasks.meansToRaise, with: false), status.role == .leader, !state.replica.hasRaise { state.record(.revisionNotRaised) }
        tasks.meansToRaise = status.role == .candidate && state.replica.awaitsRaise
        let unixTime: Int64 = Int64(clamping: state.now.nanoseconds) &+ state.unixOffset
        state.replica.prepare(tasks.meansToRaise ? RevisionRaise(requestID: services.shared.proposals.newID(), unixTime: unixTime) : nil)
    }

    private func receiveVitals(_ message: Message) {
        if let echo = Vitals.Echo(decoding: message.context) { return state.vitals.heard(message.from, echo: echo, now: state.now) }
        guard let vitals = try? Vitals(decoding: message.context) else { return }
        state.vitals.heard(message.from, vitals, now: state.now)
        guard let sentAt = vitals.sentAt else { return }
        let echo: Bytes = Vitals.Echo(sentAt: sentAt).encoded
        state.replica.outbox.peers.append(Message(vitals: echo, to: message.from, from: state.settings.services.memberID))
    }

    /// Begins an early election if it is the leader that has refused.
    mutating func connectionRefused(by id: MemberID) {
        let status: RaftBasicStatus = state.raftStatus
        guard status.role == .follower, status.lead == id, state.replica.consensus.usesPreVote else { return }
        // Higher priorities go first, so that leadership need not move again.
        let voters: [(priority: Int64, id: MemberID)] = state.membership.voters.filter { $0.id != id }.map {
            (state.priority(of: $0.id), $0.id)
        }
        guard let rank = voters.sorted(by: >).firstIndex(where: { $0.id == status.id }) else { return }
        state.record(.earlyElection(formerLeader: id))
        state.replica.consensus.forgetLeader()
        state.leadership.election.begin(status, rank: rank, of: voters.count, now: state.now)
        effects.wakeAfter = state.leadership.election.delay(from: state.now)
    }

    mutating func continueEarlyElection() {
        if state.leadership.election.isDue(state.raftStatus, now: state.now), isFitToLead { state.replica.consensus.campaign() }
        effects.wakeAfter = state.leadership.election.delay(from: state.now)
    }

    private var isFitToLead: Bool { state.condition.allows(.lead) && !state.isStalled && !state.leadership.isDraining }

    /// Called with every tick.
    func exchangeVitals(_ times: HostTimes) {
        let localID = state.settings.services.memberID
        let others = state.membership.members.map(\.id).filter { $0 != localID }
        for id in others where state.roles[id]?.hasProtocol == false && state.connections[id] != nil {
            state.vitals.heard(id, nil, now: state.now)
        }
        var own = Vitals(isStalled: state.isLogStalled, isFitToLead: tasks.hasPublished && isFitToLead, applied: state.appliedIndex)
        own.roomBytes = state.volume.own.map { max(0, $0.bytes) }
        let commit = state.replica.stall.knownCommit
        guard let vitals = state.vitals.tick(own, times, others: others, commit: commit, now: state.now) else { return }
        // A member that waits for its first snapshot knows no others.
        for id in Set(others).union(state.connections.keys).sorted() where state.roles[id]?.hasProtocol == true {
            state.replica.outbox.peers.append(Message(vitals: vitals.encoded, to: id, from: localID))
        }
    }

    /// Called with every tick.
    func tickLeadership() {
        if state.leadership.silence.isTooLong(now: state.now, isWatched: needsSilence) { state.replica.consensus.forgetLeader() }
        if state.settings.role.isReadReplica { tickReadReplica() }
        let situation = situation()
        switch state.leadership.choice.tick(situation, now: state.now) {
        case .ask(let leader):
            // With the term, a member that no longer leads drops the request instead of passing it on.
            state.replica.outbox.peers.append(
                Message(
                    type: .transferLeader, to: leader, from: situation.raft.id, term: situation.raft.term,
                    context: LeaderChoice.requestContext))
            // Our leaders write the line themselves, if they agree.
            if state.roles[leader]?.hasProtocol == false { state.record(.handsOver(to: situation.raft.id, .priority)) }
        case .handOn(let target, let reason): giveWay(to: target, reason)
        case nil: break
        }
    }

    private func giveWay(to target: MemberID, _ reason: HandoverReason) {
        state.record(.handsOver(to: target, reason))
        state.replica.consensus.transferLeadership(to: target)
    }

    /// Whether this member may be unable to campaign. An entry that changes the members forbids it until it is applied.
    private var needsSilence: Bool {
        state.settings.role.isReadReplica && state.membership.isLocalLearner || state.replica.hasStoppedApplying
            || state.replica.consensus.isLogInDoubt
    }

    private func tickReadReplica() {
        if !state.membership.isLocalLearner, tasks.hasPublished, !state.leadership.hasReportedVote, state.membership.local != nil {
            state.leadership.hasReportedVote = true
            state.record(.readReplicaVotes)
        }
    }

    /// - Parameter sender: a member that is active for certain. For Raft, none is right after a check of the quorum.
    private func situation(hearing sender: MemberID = 0) -> LeaderChoice.Situation {
        let raft = state.fullRaftStatus
        var situation = LeaderChoice.Situation(
            raft: raft.basic, applied: state.appliedIndex,
            isHealthy: tasks.hasPublished && isFitToLead && (state.isLeader || !state.vitals.isLogTooSlowToLead),
            voters: state.membership.voters.map(\.id), connections: state.connections, roles: state.roles,
            knownCommit: state.replica.stall.knownCommit, cluster: state.vitals.cluster)
        for position in raft.progress.indices {
            let (id, progress) = (raft.progress.id(at: position), raft.progress[position: position])
            if progress.state == .replicate, progress.isRecentlyActive || id == sender { situation.matches[id] = progress.match }
        }
        return situation
    }
}

// Questions and requests about joining on their way, and the simulated host of the voter that answers them. `Doorkeeper` makes the
// decisions, as in the server.

import EtcdBase
import EtcdMember
import EtcdMembership

extension Simulation {
    private static let questionTimeout = VirtualTime.milliseconds(1000)
    /// Shorter than a voter may take, so that requests are also carried out after their senders have given up.
    private static let requestTimeout = VirtualTime.milliseconds(2000)

    // MARK: Time and the network

    func later(after delay: VirtualTime, _ action: @escaping () throws -> Void) {
        let number = newNumber()
        joining.actions[number] = action
        scheduler.schedule(.joining(number), after: delay)
    }

    /// The action is dropped if the member's process has ended or has begun its log meanwhile, and waits while it is paused.
    func later(on member: SimulatedMember, incarnation: Int? = nil, after delay: VirtualTime, _ action: @escaping () throws -> Void) {
        let incarnation = incarnation ?? member.incarnation
        later(after: delay) { [self] in
            guard member.incarnation == incarnation, member.isUp else { return }
            if member.pausedUntil > now { return later(on: member, after: member.pausedUntil - now, action) }
            try action()
        }
    }

    func runAction(_ number: UInt64) throws(Violation) {
        do {
            try joining.actions.removeValue(forKey: number)?()
        } catch {
            throw error as? Violation ?? Violation(checker: "simulation", text: "\(error)")
        }
    }

    /// During random faults, one in 20 messages takes up to three seconds.
    private func transit(from source: SimulatedMember, to target: SimulatedMember) -> VirtualTime {
        let isLate = settings.hasFaults && !isHealed && network.roll(0.05)
        let delay = isLate ? VirtualTime.random(in: 0...(.milliseconds(3000)), using: &rng) : network.delay()
        return max(now + delay, network.clogEnd(source.slot, target.slot)) - now
    }

    /// - Parameter end: is called once, with nil if there was no answer in time.
    private func call<Answer>(
        _ callee: ListedMember, from source: SimulatedMember, timeout: VirtualTime,
        serve: @escaping (SimulatedMember, _ respond: @escaping (Answer?) -> Void) -> Void, end: @escaping (Answer?) throws -> Void
    ) {
        let incarnation = source.incarnation
        var hasEnded = false
        func finish(_ answer: Answer?, after delay: VirtualTime) {
            later(on: source, incarnation: incarnation, after: delay) {
                if hasEnded { return }
                hasEnded = true
                try end(answer)
            }
        }
        finish(nil, after: timeout)
        guard let target = members.first(where: { callee.sharesURL(with: [$0.peerURL]) }), !network.isCut(source.slot, target.slot) else {
            return
        }
        guard target.isUp else { return finish(nil, after: network.delay()) }
        later(on: target, after: transit(from: source, to: target)) { [self] in
            serve(target) { [self] answer in
                if !network.isCut(target.slot, source.slot) { finish(answer, after: transit(from: target, to: source)) }
            }
        }
    }

    func askForStandings(
        of targets: [ListedMember], by member: SimulatedMember, end: @escaping ([ListedMember: Standing]) throws -> Void
    ) {
        if targets.isEmpty { return later(on: member, after: 0) { try end([:]) } }
        var answers: [ListedMember: Standing] = [:]
        var missing = targets.count
        for target in targets {
            call(target, from: member, timeout: Self.questionTimeout) { [self] other, respond in
                respond(standing(of: other))
            } end: { (answer: Standing?) in
                answers[target] = answer
                missing -= 1
                if missing == 0 { try end(answers) }
            }
        }
    }

    func send(
        _ request: JoinRequest, to voter: ListedMember, of cluster: ClusterID, from member: SimulatedMember,
        end: @escaping (JoinAnswer?) throws -> Void
    ) {
        call(
            voter, from: member, timeout: Self.requestTimeout,
            serve: { [self] voter, respond in receive(request, for: cluster, at: voter, respond) }, end: end)
    }

    func request(_ request: HostRequest, of member: SimulatedMember, then continuation: @escaping (HostResponse) throws -> Void) {
        // Lower tokens are those of the tasks for the database.
        let token = newNumber() | 1 << 63
        joining.continuations[token] = continuation
        member.post(.request(token, request))
        scheduleIteration(member)
    }

    func continueJoining(_ token: UInt64, _ response: HostResponse, of member: SimulatedMember) {
        guard let continuation = joining.continuations.removeValue(forKey: token) else { return }
        later(on: member, after: network.delay()) { try continuation(response) }
    }

    // MARK: The voter

    private func receive(_ request: JoinRequest, for cluster: ClusterID, at voter: SimulatedMember, _ end: @escaping (JoinAnswer?) -> Void)
    {
        guard let state = voter.state, state.membership.clusterID == cluster else { return end(nil) }
        if let reason = voter.doorkeeper?.refusal(of: request, state.joinSituation) { return end(.refused(reason)) }
        askForStandings(of: [request.asker], by: voter) { [self] answers in
            let heard = answers[request.asker].map { [request.asker.peerURLs[0]: $0] } ?? [:]
            if let reason = Doorkeeper.refusal(of: request, heardAt: heard) { return end(.refused(reason)) }
            self.request(.readIndex, of: voter) { [self] response in
                guard case .current(.success) = response else { return end(.refused("has no quorum")) }
                if voter.isChangingMembers { end(.refused("is busy")) } else { decide(request, at: voter, end) }
            }
        }
    }

    private func decide(_ request: JoinRequest, at voter: SimulatedMember, _ end: @escaping (JoinAnswer) -> Void) {
        guard var situation = voter.state?.joinSituation else { return }
        situation.isGateClosed = voter.marks.gate != nil
        switch voter.doorkeeper?.decide(request, situation) {
        case .answer(let answer): end(answer)
        case .propose(.removeFormerSelf) where settings.bug == .keepFormerSelf: end(.refused("keeps the former self"))
        case .propose(let change):
            reached("proposes \(Self.label(change)) for \(request.asker.name)", by: voter)
            voter.isChangingMembers = true
            self.request(.changeMembers(change), of: voter) { [self] response in
                voter.isChangingMembers = false
                guard case .applied(.success) = response else { return end(.refused("has failed to change the members")) }
                if case .removeFormerSelf = change { counts.removals += 1 }
                if case .removeSilentLearner = change { counts.evictedLearners += 1 }
                if case .promote = change { counts.promotions += 1 }
                reached("has applied \(Self.label(change)) for \(request.asker.name)", by: voter)
                decide(request, at: voter, end)
            }
        case nil: break
        }
    }

    private static func label(_ change: Doorkeeper.Change) -> String {
        switch change {
        case .addLearner: "the addition"
        case .promote: "the promotion"
        case .removeFormerSelf: "the removal of a former self"
        case .removeSilentLearner: "the removal of a silent learner"
        }
    }
}

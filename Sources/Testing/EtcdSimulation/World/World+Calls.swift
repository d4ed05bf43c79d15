// The calls between the tasks of members, on their way and at the member that answers.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership

extension World {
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

    /// Runs a check where nothing can throw. The event loop ends the run after this event.
    func checking(_ check: () throws(Violation) -> Void) {
        do throws(Violation) { try check() } catch { pendingViolation = pendingViolation ?? error }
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

    /// Calls all at once. The answers are in the order of `targets`.
    private func call<Answer>(
        all targets: [ListedMember], from member: SimulatedMember,
        serve: @escaping (SimulatedMember, _ respond: @escaping (Answer?) -> Void) -> Void, end: @escaping ([Answer?]) throws -> Void
    ) {
        if targets.isEmpty { return later(on: member, after: 0) { try end([]) } }
        var (answers, missing): ([Answer?], Int) = (targets.map { _ in nil }, targets.count)
        for (position, target) in targets.enumerated() {
            call(target, from: member, timeout: Self.questionTimeout, serve: serve) { answer in
                answers[position] = answer
                missing -= 1
                if missing == 0 { try end(answers) }
            }
        }
    }

    func askForStandings(of targets: [ListedMember], by member: SimulatedMember, end: @escaping (StandingRound) throws -> Void) {
        call(all: targets, from: member) { [self] other, respond in
            respond(standing(of: other))
        } end: { (answers: [Standing?]) in
            var round: StandingRound = StandingRound()
            for (target, answer) in zip(targets, answers) { round.answers[target] = answer }
            try end(round)
        }
    }

    func askForHashes(at revision: Int64, of targets: [ClusterMember], by member: SimulatedMember, end: @escaping ([HashOutcome]) -> Void) {
        call(all: targets.map { ListedMember(name: $0.name, peerURLs: $0.peerURLs) }, from: member) { [self] other, respond in
            guard let state = other.state, state.condition.allows(.showState) else { return respond(nil) }
            let view: StoreView = state.view
            request(.hash(view, revision: revision), of: other) { response in
                guard case .hash(.success(let result)) = response else { return respond(nil) }
                var hash: PeerHash = PeerHash(
                    id: other.id, hash: UInt64(result.hash), compactRevision: result.compactRevision, revision: view.latestRevision)
                hash.isDamaged = !state.condition.allows(.vouch)
                respond(hash)
            }
        } end: { (answers: [PeerHash?]) in
            end(zip(targets, answers).map { target, hash in hash.flatMap { $0.id == target.id ? .hash($0) : nil } ?? .none(target.id) })
        }
    }

    func send(
        _ request: JoinRequest, to voter: ListedMember, of cluster: ClusterIdentity, from member: SimulatedMember,
        end: @escaping (JoinAnswer?) throws -> Void
    ) {
        call(voter, from: member, timeout: Self.requestTimeout) { voter, respond in
            guard voter.state?.identity.fits(cluster) == true, let keeper = voter.process?.keeper else { return respond(nil) }
            keeper.joins.respond(to: request, respond)
        } end: {
            try end($0)
        }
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

    /// The tokens of requests for copies are above those of the simulator's other requests.
    private static let firstQueryToken: UInt64 = 1 << 32

    func send(_ query: AddressedQuery, from source: SimulatedMember) {
        let number = Self.firstQueryToken + newNumber()
        queries[number] = QueryInTransit(source: source.slot, incarnation: source.incarnation, query: query)
        scheduler.schedule(.queryArrives(number), after: network.delay())
        scheduler.schedule(.queryEnds(number), after: .milliseconds(1000))
    }

    func queryArrives(_ number: UInt64) {
        guard let transit = queries[number], let target = members.first(where: { $0.id == transit.query.target }),
            let state = target.state, target.pausedUntil <= now, !network.isCut(transit.source, target.slot),
            !network.isCut(target.slot, transit.source),
            settings.joining != .script(.misledSource) || knowsAddress(members[transit.source], of: target)
        else { return }
        switch transit.query.query {
        case .digest where !settings.knowsDigests(slot: target.slot): answer(number, .digest(.refused(.unsupported)))
        case .digest(let request): target.post(.request(number, .digest(request)))
        case .hash where !state.condition.allows(.showState): answer(number, .none)
        case .hash(let revision, _): target.post(.request(number, .hash(state.view, revision: revision)))
        case .copy(let request): target.post(.request(number, .sendCopy(request)))
        }
        scheduleIteration(target)
    }

    /// Does nothing unless the response is for a query.
    func answer(_ number: UInt64, _ response: HostResponse, of member: SimulatedMember) {
        switch response {
        case .copy(let copy): answer(number, .copy(copy))
        case .digest(let digest): answer(number, .digest(digest))
        case .hash(let outcome):
            answer(number, .hash(DataSummary(revision: member.state?.view.latestRevision ?? 0, hash: try? outcome.get())))
        default: break
        }
    }

    func answer(_ number: UInt64, _ answer: PeerAnswer) {
        queries[number]?.answer = answer
        scheduler.schedule(.queryEnds(number), after: network.delay())
    }

    func queryEnds(_ number: UInt64) {
        guard let transit = queries.removeValue(forKey: number), members[transit.source].incarnation == transit.incarnation else { return }
        members[transit.source].post(.peerAnswered(transit.query, transit.answer ?? .none))
        scheduleIteration(members[transit.source])
    }

    func newNumber() -> UInt64 {
        nextNumber += 1
        return nextNumber
    }

    var servingMembers: [SimulatedMember] {
        members.filter { $0.isRunning && !$0.isRemoved && $0.pausedUntil <= now && !$0.harm.isUnproven && !$0.isGateClosed }
    }

}

/// A query on its way to another member, and later its answer on the way back.
struct QueryInTransit {
    let source: Int
    let incarnation: Int
    let query: AddressedQuery
    var answer: PeerAnswer?
}

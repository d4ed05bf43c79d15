// Clients that only compete for locks and elections. They cancel calls at any stage and repeat them on any member, while the first
// member's clean-up is late. Each round has a lease of its own, which outlasts the run, so that no expiry hides a key that is left.

import EtcdBase
import EtcdMember
import EtcdMessages

extension Clients {
    private static let contenders = 6
    private static let leaseSeconds: Int64 = 600
    /// A key that stays in doubt blocks its queue, so the contenders move on to new queues after this time.
    private static let queueLifetime = VirtualTime.milliseconds(1000)
    /// Longer than the members' timeout for requests.
    private static let overdueDelay = VirtualTime.milliseconds(8000)
    /// The time without clients at the end of a run, in which a lost deletion times out and is repeated.
    static let cleanUpSeconds = 12

    func startContenders() {
        // The administrator has the number after those of the ordinary clients.
        for client in settings.clients + 1...settings.clients + Self.contenders {
            plans[client] = []
            world.scheduler.schedule(.client(client), after: .milliseconds(1500))
        }
    }

    private func oneIn(_ count: Int) -> Bool { Int.random(in: 0..<count, using: &world.clientRNG) == 0 }

    /// Sends the next request of the contender's plan, or begins a round.
    func contend(_ client: Int, at member: SimulatedMember) throws(Violation) {
        guard let next = plans[client]?.first else {
            return try send(.grant(LeaseGrantRequest(ttl: Self.leaseSeconds, id: LeaseID(world.newNumber()))), client, of: member)
        }
        plans[client]?.removeFirst()
        guard let (name, lease) = next.queueEntry else { return try send(next, client, of: member) }
        // The call ends before its key is put, while it reads the queue, or while it waits.
        let patience = VirtualTime.milliseconds([15, 60, 400][Int.random(in: 0..<3, using: &world.clientRNG)])
        try send(next, client, of: member, timeout: .random(in: 0...patience, using: &world.clientRNG))
        if oneIn(12) { try send(.revoke(LeaseRevokeRequest(id: lease)), of: member) }
        if case .campaign = next, oneIn(6) { try send(.observe(name: name), of: member, timeout: Self.never) }
    }

    func planRound(of client: Int, with lease: LeaseID) {
        let name = "\(QueueHistory.prefix)\(now / Self.queueLifetime)"
        let call: ClientOperation.Kind = oneIn(2) ? .lock(name: Bytes(name + "l"), lease) : .campaign(name: Bytes(name + "e"), lease)
        // After a single call, the contender relies on the member to delete its key.
        plans[client] = oneIn(4) ? [call] : Array(repeating: call, count: 5) + [.revoke(LeaseRevokeRequest(id: lease))]
    }

    /// Plans what a winner does: it may call again, and a leader proclaims, also after it has resigned.
    func planOwnership(after call: ClientOperation, _ lease: LeaseID, release: ClientOperation.Kind) {
        if plans[call.client]?.contains(where: { $0.releasedKey != nil }) == true { return }
        func work() -> ClientOperation.Kind {
            if case .resign(let leader) = release {
                .proclaim(leader, value: Bytes("value-\(world.newNumber())"))
            } else {
                .read(randomKey())
            }
        }
        plans[call.client] = [oneIn(2) ? call.kind : work(), work(), release, work(), .revoke(LeaseRevokeRequest(id: lease))]
    }

    /// Cancels a contender's call. If it will be repeated, the member may learn of that late, or its messages may be slow.
    func cancel(_ number: CallID, ofContender client: Int, at member: SimulatedMember) {
        var delay: VirtualTime = 0
        if plans[client]?.first?.queueEntry != nil {
            world.counts.repeatedCalls += 1
            let lag = VirtualTime.random(in: 0...(.milliseconds(200)), using: &world.clientRNG)
            if oneIn(2) { delay = lag } else if !member.isLeader, oneIn(2) { delayMessages(of: member, by: lag) }
        }
        world.scheduler.schedule(.callCloses(slot: member.slot, incarnation: member.incarnation, call: number), after: delay)
    }

    private func delayMessages(of member: SimulatedMember, by delay: VirtualTime) {
        for other in members {
            world.network.clog(member.slot, other.slot, until: max(now + delay, world.network.clogEnd(member.slot, other.slot)))
        }
    }

    /// Lets a lock and a campaign fail with a timeout, and put their keys afterwards. The cluster has to be quiet: otherwise their member
    /// would get a snapshot, and not learn the outcome.
    func sendOverdueCalls() throws(Violation) {
        guard let follower = members.first(where: { !$0.isLeader }), let leader = members.first(where: \.isLeader) else { return }
        let lease = LeaseID(world.newNumber())
        try send(.grant(LeaseGrantRequest(ttl: Self.leaseSeconds, id: lease)), of: leader)
        delayMessages(of: follower, by: Self.overdueDelay)
        try send(.lock(name: Bytes(QueueHistory.prefix + "overdue-l"), lease), of: follower, timeout: Self.never)
        try send(.campaign(name: Bytes(QueueHistory.prefix + "overdue-e"), lease), of: follower, timeout: Self.never)
    }

    func checkQueues() throws(Violation) {
        let (history, revocations) = (QueueHistory(judge.checkers.reference.changes), judge.checkers.reference.revocations)
        try judge.checkers.queues.checkWinners(history, revocations: revocations)
        guard !plans.isEmpty else { return }
        let present = Set(members.filter(\.isRunning).map(\.witness))
        world.counts.abandonedKeys = try judge.checkers.queues.checkAbandonedKeys(history, revocations: revocations, present: present)
        let open = operations.compactMapValues { call -> Bytes? in if case .observe(let name) = call.kind { name } else { nil } }
        try judge.checkers.queues.checkObservers(history, open: open)
    }
}

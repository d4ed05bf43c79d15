// Takes sectors from logs, or whole logs. Power failures leave holes, too, but lose nothing durable.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdSimulatedDisk

extension LossPlan {
    private static let sectorBytes: Int = 512

    /// Cuts the power, and zeroes a sector that records follow.
    func loseLogSector(of member: SimulatedMember) {
        world.crash(member, "a sector of its log is lost")
        let wal: String = DataDirectory("d").wal
        guard let name = (try? member.disk.list(wal))?.last(where: { $0.hasSuffix(".wal") }),
            let end = (try? member.disk.contents(of: "\(wal)/\(name)"))?.array.lastIndex(where: { $0 != 0 }), end >= Self.sectorBytes
        else { return }
        // A hole near the end is not shown by the database, too.
        var sectors: Range<Int> = (0..<end / Self.sectorBytes).suffix(settings.joining == .random && world.network.roll(0.5) ? .max : 2)
        // Without its first sector, a log is damaged for certain. `JoiningPlan.harm` has the operator who then replaces the member.
        if settings.joining == .byHand { sectors = sectors.clamped(to: 1..<Int.max) }
        if sectors.isEmpty { return }
        let start: Int = Int.random(in: sectors, using: &rng) * Self.sectorBytes
        world.harms.erase(start..<start + Self.sectorBytes, of: "\(wal)/\(name)", member)
        world.counts.lostLogSectors += 1
        member.marks.hasLostRecords = true
        judge.forgetPromises(of: member)
    }

    /// The member boots without its volume. It keeps its ID, so this counts as the loss of all its records.
    /// - Parameter isNew: whether it has `new`, and not `existing`.
    func empty(_ member: SimulatedMember, isNew: Bool) {
        member.existingCluster = (isNew ? nil : member.state).map {
            ExistingCluster(id: $0.identity.id, members: $0.membership.members, localID: member.id, origin: $0.identity.origin)
        }
        world.crash(member, "it loses its volume")
        member.disk = SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
        member.marks.hasLostRecords = true
        judge.forgetPromises(of: member)
    }

    func fillFounderByHalf() throws(Violation) {
        try run(until: now + .milliseconds(500))
        let followers: [SimulatedMember] = members.filter { !$0.isLeader }
        guard let leader = members.first(where: \.isLeader) else { return try require("a member leads", false) }
        let (behind, emptied): (SimulatedMember, SimulatedMember) = (followers[0], followers[1])
        // No message has room for two of these.
        for _ in 0..<3 { try write(at: leader, padding: 700_000) }
        try run(until: now + .milliseconds(500))
        // A power failure could leave it in doubt, and its vote is needed.
        world.shutDown(behind)
        try write(at: leader)
        emptied.marks.isHeld = true
        empty(emptied, isNew: true)
        // A new term makes the leader forget what the emptied member had.
        world.shutDown(leader)
        try wait("the leader is elected again") { leader.isLeader }
        behind.marks.isHeld = true
        world.crash(behind, "power")
        emptied.marks.isHeld = false
        try world.restart(emptied.slot)
        try wait("the first entries are applied") { emptied.state?.membership.local?.clientURLs.isEmpty == false }
        leader.marks.isHeld = true
        world.crash(leader, "power")
        behind.marks.isHeld = false
        try world.restart(behind.slot)
        try run(until: now + .milliseconds(10_000))
        leader.marks.isHeld = false
        try world.restart(leader.slot)
    }

    func runByHand() throws(Violation) {
        try wait("each member has seen all run") {
            members.allSatisfy { $0.state?.membership.members.count { !$0.clientURLs.isEmpty } == members.count }
        }
        try run(until: now + .milliseconds(1000))
        world.scheduler.schedule(.fault, after: .milliseconds(.random(in: 0...5000, using: &rng)))
        strikeByHand()
        try run(until: world.faultsEnd)
    }

    private func strikeByHand() {
        guard !world.isHealed else { return }
        world.later(after: .milliseconds(.random(in: 500...4000, using: &rng))) { [self] in strikeByHand() }
        if world.network.roll(0.4) { world.network.heal() }
        guard let victim = members.randomElement(using: &rng), victim.isVoter, !victim.marks.hasLostRecords,
            world.keepsMajority(without: victim)
        else { return }
        // The leader is the one most likely to have the other copy of what is lost.
        if world.network.roll(0.5), let leader = members.first(where: \.isLeader), leader !== victim { world.crash(leader, "power") }
        if world.network.roll(0.5) { loseLogSector(of: victim) } else { empty(victim, isNew: world.network.roll(0.5)) }
    }

    /// The advice of a member whose leader counts on entries that it has lost.
    func replaceLeader() {
        guard let leader = members.first(where: \.isLeader), let term = leader.leaderTerm else { return }
        world.later(after: .milliseconds(300)) { [self] in if leader.leaderTerm == term { world.shutDown(leader) } }
    }

    func noteCatchingUp(_ member: SimulatedMember) {
        guard let state = member.state, !member.marks.hasUnreadDamage, !member.marks.hasDamagedSnapshot, state.raftStatus.lead != 0,
            !state.replica.consensus.isLogInDoubt,
            // A member that has bootstrapped again is in no doubt yet, and has applied all its entries before it gets any.
            settings.joining != .byHand || state.appliedIndex >= judge.checkers.committed.lastIndex,
            state.appliedIndex == state.replica.consensus.window.last
        else { return }
        member.marks.hasLostRecords = false
    }
}

extension SimulatedMember {
    var isLogInDoubt: Bool { standing?.log?.isInDoubt == true }
}

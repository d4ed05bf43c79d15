// Random faults: their kinds and frequencies, and how they are healed.

import EtcdBase
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

final class RandomFaults: WorldPart {
    var isTransferDue = false

    func fault() throws(Violation) {
        if world.isHealed {
            // The cluster may only now carry out requests to add members.
            startForgotten()
            return world.scheduler.schedule(.fault, after: .milliseconds(100))
        }
        world.scheduler.schedule(.fault, after: UInt64.random(in: .milliseconds(50)...(.milliseconds(settings.faultPauseMax)), using: &rng))
        let running = members.filter { $0.isRunning && !$0.isRemoved }
        guard let member = running.randomElement(using: &rng) else { return }
        if isTransferDue { transferLeadership(running) }
        if settings.scenario == .partialFailures, Bool.random(using: &rng) { return world.scripts.sicken(member, among: running) }
        if settings.hangsDisks, Int.random(in: 0..<3, using: &rng) == 0 {
            member.diskHangsUntil = min(now + .milliseconds(.random(in: 300...5000, using: &rng)), world.faultsEnd)
            member.sickness.hangsOnlyLog = Bool.random(using: &rng)
            return record("\(member.name) disk hangs until \(member.diskHangsUntil / 1000)")
        }
        if Int.random(in: 0..<100, using: &rng) < settings.membershipShare { return try changeMembers(running) }
        switch Int.random(in: 0..<100, using: &rng) {
        case 0..<5: world.shutDown(member)
        case 5..<10: world.crash(member, "power")
        case 10..<14: world.crash(member, "killed", isSilent: false)
        case 14..<26:
            // The power fails during one of the disk's next 60 operations.
            let operation = member.disk.operationCount + Int.random(in: 1...60, using: &rng)
            // Sectors are not torn: disks promise to write them as a whole, and etcd's log relies on that to recognise a torn
            // tail.
            member.disk.plan(DiskFaults(powerFailsAtOperation: operation))
        case 26..<30:
            let number = member.disk.synchronizationCount + Int.random(in: 1...10, using: &rng)
            member.disk.plan(DiskFaults(failingSynchronization: number))
        case 30..<33: fillDisk(member)
        case 33..<38:
            member.isDiskSlow.toggle()
            record("\(member.name) disk slow: \(member.isDiskSlow)")
        case 38..<51: partition(running)
        case 51..<54:
            let target: SimulatedMember = running.first(where: \.isLeader) ?? member
            for other in running where other !== target && Int.random(in: 0..<3, using: &rng) > 0 {
                world.reject(other, at: target, Firewall.allCases.randomElement(using: &rng) ?? .everything)
            }
        case 54..<64:
            world.network.heal()
            record("network heals")
        case 64..<68:
            for other in running where other.slot != member.slot {
                let end = now + UInt64.random(in: 100_000_000...3_000_000_000, using: &rng)
                world.network.clog(member.slot, other.slot, until: min(end, world.faultsEnd))
            }
            record("\(member.name) clogged")
        case 68..<71: world.network.slowDown(by: UInt64.random(in: 1...20, using: &rng))
        case 71..<76:
            // The pause must end before `faultsEnd`. `heal` can end a pause early, but the events that the pause has postponed stay
            // postponed until its planned end.
            member.pausedUntil = min(now + UInt64.random(in: 50_000_000...4_000_000_000, using: &rng), world.faultsEnd)
            record("\(member.name) pauses until \(member.pausedUntil / 1000)")
        case 76..<79:
            let ahead = UInt64.random(in: 10_000_000...2_000_000_000, using: &rng)
            member.clock.jump(ahead)
            judge.checkers.leases.clockJumped(ahead)
        case 79..<84: transferLeadership(running)
        case 84..<87:
            member.post(.defragment)
            world.scheduleIteration(member)
        case 87..<90: world.network.resetAll(of: member.slot)
        case 90..<97: try changeMembers(running)
        default:
            member.state?.replica.triggerSnapshot()
            world.scheduleIteration(member)
        }
    }

    /// Lets the leader be replaced without noticing it. Clients renew leases just before that, then at the next leader, and at the old one
    /// as soon as it continues.
    func replaceLeader() throws(Violation) {
        guard let leader = members.first(where: \.isLeader) else { return }
        try askAboutLeases(leader)
        world.scheduler.schedule(.suspendLeader(slot: leader.slot), after: .milliseconds(30))
    }

    func suspend(leader: SimulatedMember) {
        world.counts.suspendedLeaders += 1
        // Its timer has just fired, so it will look for expired leases before it reads the messages of the next leader.
        leader.post(.runPeriodicTasks(unixOffset: 0, supportingCheckpoints: Set(leader.connections.keys)))
        leader.pausedUntil = now + UInt64.random(in: .milliseconds(2500)...(.milliseconds(4500)), using: &rng)
        record("\(leader.name) pauses until \(leader.pausedUntil / 1000)")
        if Bool.random(using: &rng) {
            for other in members where other.slot != leader.slot { world.network.cut(other.slot, leader.slot) }
        }
        world.scheduler.schedule(.askAboutLeases(slot: (leader.slot + 1) % members.count), at: leader.pausedUntil - .milliseconds(300))
        world.scheduler.schedule(.askAboutLeases(slot: leader.slot), at: leader.pausedUntil)
    }

    /// Renews half of the leases, and asks for the remaining time of some others.
    func askAboutLeases(_ member: SimulatedMember) throws(Violation) {
        for lease in clients.knownLeases {
            switch Int.random(in: 0..<4, using: &rng) {
            case 0, 1: try clients.send(.renew(lease), of: member)
            case 2: try clients.send(.timeToLive(lease), of: member)
            default: break
            }
        }
    }

    func hangLeaderDisk() {
        guard let leader = members.first(where: \.isLeader) else { return }
        leader.diskHangsUntil = now + Self.hangTime
        record("\(leader.name) disk hangs")
    }

    private static let hangTime = VirtualTime.milliseconds(8000)

    /// Whether a disk has hung for three seconds, which is enough for an election timeout and an election.
    var isHangOld: Bool {
        members.contains { $0.diskHangsUntil > now && $0.diskHangsUntil < now + Self.hangTime - .milliseconds(3000) }
    }

    private func fillDisk(_ member: SimulatedMember) {
        let capacity = UInt64.random(in: 0...100_000, using: &rng)
        member.disk.plan(DiskFaults(capacityBytes: usedBytes(member.disk, "d") + capacity))
        record("\(member.name) disk nearly full")
    }

    private func usedBytes(_ disk: SimulatedDisk, _ path: String) -> UInt64 {
        guard let status = try? disk.status(path) else { return 0 }
        guard status.isDirectory else { return status.sizeBytes }
        return ((try? disk.list(path)) ?? []).reduce(0) { $0 + usedBytes(disk, path + "/" + $1) }
    }

    private func partition(_ running: [SimulatedMember]) {
        world.counts.partitions += 1
        world.partitionedAt = now
        world.network.heal()
        let isOneWay = Int.random(in: 0..<3, using: &rng) == 0
        var groups: [Int: Bool] = [:]
        for member in members { groups[member.slot] = Bool.random(using: &rng) }
        for one in members {
            for other in members where groups[one.slot] == true && groups[other.slot] == false {
                world.network.cut(one.slot, other.slot)
                if !isOneWay { world.network.cut(other.slot, one.slot) }
            }
        }
        let side = members.filter { groups[$0.slot] == true }.map(\.name).joined(separator: " ")
        record("partition\(isOneWay ? " one way" : ""): \(side)")
    }

    /// Transfers leadership to a random member. Does nothing if there is no leader, which is common under faults; a later fault
    /// tries again.
    private func transferLeadership(_ running: [SimulatedMember]) {
        isTransferDue = true
        guard let leader = running.first(where: \.isLeader),
            let target = running.filter({ $0.slot != leader.slot }).randomElement(using: &rng)
        else { return }
        isTransferDue = false
        world.counts.transfers += 1
        record("\(leader.name) transfers to \(target.name)")
        leader.post(.transferLeadership(to: target.id))
        world.scheduleIteration(leader)
    }

    /// Adds, promotes or removes a member as a careful operator would: usually with all members up, and only removing one of
    /// more than three.
    private func changeMembers(_ running: [SimulatedMember]) throws(Violation) {
        guard settings.joining == nil, let leader = running.first(where: \.isLeader), let membership = leader.state?.membership,
            let requested = running.filter({ !$0.harm.isUnproven }).randomElement(using: &rng)
        else { return }
        startForgotten(membership)
        let current = members.filter { !$0.isRemoved && $0.incarnation > 0 }
        guard membership.members.count == current.count, current.count == running.count || Bool.random(using: &rng) else { return }
        if let learner = membership.learners.first, Int.random(in: 0..<4, using: &rng) > 0 {
            record("promoting \(hexadecimal(learner.id))")
            try clients.send(.promote(learner.id), of: requested)
        } else if current.count > 3, Bool.random(using: &rng) {
            guard let victim = running.randomElement(using: &rng), mayRemove(victim, from: membership) else { return }
            victim.isRemovalRequested = true
            record("removing \(victim.name)")
            try clients.send(.removeMember(victim.id), of: requested)
        } else if members.count < World.slotsMax, current.count < settings.members + 2 {
            let slot = members.count
            world.addMember(slot)
            // Keeps the member from being started before it is part of the cluster.
            members[slot].isRestartScheduled = true
            let asLearner = Bool.random(using: &rng)
            record("adding \(members[slot].name)\(asLearner ? " as learner" : "")")
            try clients.send(.addMember(slot: slot, asLearner: asLearner), of: requested)
        }
    }

    /// Whether two voters remain, even if all earlier requests for removals still take effect. With only one, Raft may get stuck: a leader
    /// can commit its own removal and stop before the last voter learns of that, so that this voter waits for the leader's vote forever.
    private func mayRemove(_ victim: SimulatedMember, from membership: Membership) -> Bool {
        let leaving = Set(members.filter { $0.isRemovalRequested || $0 === victim }.map(\.id))
        return membership.members.count(where: { !$0.isLearner && !leaving.contains($0.id) }) >= 2
    }

    /// Starts members that were added although the client never got the response. An operator would find them in the member
    /// list.
    func startForgotten(_ membership: Membership) {
        for member in members where member.incarnation == 0 && member.existingCluster == nil {
            guard membership.members.contains(where: { $0.peerURLs == [member.peerURL] }) else { continue }
            clients.join(member.slot, membership)
        }
    }

    /// A deposed leader may have an outdated member list, so the longest list of all members is used.
    private func startForgotten() {
        let memberships = members.compactMap { $0.state?.membership }
        if let known = memberships.max(by: { $0.members.count < $1.members.count }) { startForgotten(known) }
    }

    func heal() {
        world.isHealed = true
        record("everything is healed")
        startForgotten()
        world.network.heal()
        if settings.bug == .staysCutOff {
            for slot in 1..<settings.members {
                world.network.cut(0, slot)
                world.network.cut(slot, 0)
            }
        }
        world.network.resetChance = 0
        world.network.duplicateChance = 0
        for member in members where !member.isRemoved {
            (member.isDiskSlow, member.syncTime, member.sickness.isStarved) = (false, nil, false)
            (member.pausedUntil, member.sickness.distance) = (0, 0)
            // A member may still run although its disk has lost power, if it ignored the error of the operation in which the power
            // failed.
            if member.isRunning, member.disk.powerIsOff { world.crash(member, "power") }
            // Frees disk space, also for members that are down, because their disks may be full.
            member.disk.plan(DiskFaults())
            if member.incarnation > 0, !member.isRunning {
                world.scheduler.schedule(.restart(slot: member.slot), after: .milliseconds(100))
            }
        }
    }
}

// Scenarios with `--leader-priority` and `--read-replica`.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica

extension SimulationSettings {
    mutating func addRoles(for scenario: Scenario) {
        switch scenario {
        case .crashingPreferredLeader: seconds = 60
        case .cutOffReplica: break
        case .rolesUnderFaults: (hasFaults, seconds, clients) = (true, 8, 2)
        default: return
        }
        (hasRoles, checksReconfiguration) = (true, false)
    }
}

extension Scripts {
    /// The priorities of the first members. All that are added later run as read replicas, also those that are added as voters.
    private static let priorities: [Int64] = [0, 2, 5]

    /// Nil in runs without these flags.
    func role(of member: SimulatedMember) -> MemberRole? {
        if settings.harmsFiles { return MemberRole(isReadReplica: world.isReplica(member)) }
        if settings.scenario == .slowLeaderDisk { return MemberRole(leaderPriority: 0) }
        guard settings.hasRoles else { return nil }
        guard member.slot < Self.priorities.count else { return MemberRole(isReadReplica: true) }
        return MemberRole(leaderPriority: Self.priorities[member.slot])
    }

    /// What the connected members have told this one.
    func roles(knownTo member: SimulatedMember) -> [MemberID: MemberRole] {
        members.reduce(into: [:]) { roles, other in
            guard member.connections[other.id] != nil else { return }
            roles[other.id] = announcedRole(of: other)
        }
    }

    func announcedRole(of member: SimulatedMember) -> MemberRole {
        var told: MemberRole = role(of: member) ?? MemberRole()
        if !member.announcesProtocol, settings.bug != .sendRaiseToAll { told.protocolNumber = 0 }
        return told
    }

    func crashPreferredLeader() throws(Violation) {
        let preferred = members[2]
        // A minute of requests would make the run slow.
        world.areClientsPaused = true
        try wait("the highest priority leads") { preferred.isLeader }
        var absences: [VirtualTime] = []
        for _ in 0..<3 {
            try run(until: now + .milliseconds(500))
            let begun = now
            world.crash(preferred, "the scenario")
            try wait("another member leads") { members.contains(where: \.isLeader) }
            try wait("the highest priority leads again") { preferred.isLeader }
            absences.append(now - begun)
        }
        try require("the third crash costs a pause of 20 s, not \(absences)", absences[2] > .milliseconds(19_000))
        let elections = world.counts.elections
        try run(until: world.faultsEnd)
        try require("leadership stays", world.counts.elections == elections)
        world.areClientsPaused = false
        world.scheduler.schedule(.client(0), after: .milliseconds(1))
    }

    func cutOffReplica(of leader: SimulatedMember) throws(Violation) {
        let replica = try addReplica(at: leader)
        try wait("the replica has a leader") { replica.state?.membership.local?.isStarted == true }
        try requireSuccess(of: [beginPut(at: replica), begin(.read(clients.randomKey()), at: replica)], at: replica)
        for member in members { world.network.cut(member.slot, replica.slot) }
        let begun = now
        try wait("the replica forgets its leader") { replica.state?.raftStatus.lead == 0 }
        try require("that takes an election timeout", now - begun > .milliseconds(850) && now - begun < .milliseconds(1300))
        let read = try begin(.read(clients.randomKey()), at: replica)
        try wait("the read has ended") { clients.operations[read] == nil }
        try require("the read is refused", replica.errors[read] == .noLeader)
        world.network.heal()
        try wait("the replica has a leader again") { replica.state?.raftStatus.lead != 0 }
        try requireSuccess(of: [begin(.read(clients.randomKey()), at: replica)], at: replica)
    }

    func outlastFaults(beginningAt leader: SimulatedMember) throws(Violation) {
        _ = try addReplica(at: leader)
        try run(until: world.faultsEnd + .milliseconds(UInt64(settings.servingSeconds) * 1000))
        func bestLeads() -> Bool {
            guard let leader = members.first(where: \.isLeader), let voters = leader.state?.membership.voters.map(\.id) else {
                return false
            }
            let priorities = members.filter { voters.contains($0.id) }.compactMap { role(of: $0)?.leaderPriority }
            return role(of: leader)?.leaderPriority == priorities.max()
        }
        // The longest pause of a member is 160 s.
        try run(until: now + .milliseconds(200_000), or: bestLeads)
        try require("the highest priority leads in the end", bestLeads())
    }

    private func addReplica(at leader: SimulatedMember) throws(Violation) -> SimulatedMember {
        let slot = members.count
        world.addMember(slot)
        // Keeps the member from being started before it is part of the cluster.
        members[slot].isRestartScheduled = true
        try clients.send(.addMember(slot: slot, asLearner: true), of: leader)
        return members[slot]
    }
}

// Scenarios in which disks are slow or hang, while their members go on answering heartbeats.

import EtcdBase
import EtcdLease
import EtcdMember
import EtcdMessages
import EtcdReplica

/// The partial failures of a member, and what only their scenarios ask about it.
struct Sickness {
    /// Whether the database is on another disk, which works.
    var hangsOnlyLog: Bool = false
    var databaseHangsUntil: VirtualTime = 0
    /// The write of the database that waits for the disk.
    var databaseHang: (since: VirtualTime, incarnation: Int)?
    /// What a message takes longer if this member sends or receives it.
    var distance: VirtualTime = 0
    /// Whether the member's thread runs for only 5 ms in 100.
    var isStarved: Bool = false
    var times: HostTimes = HostTimes()
    var lastWrite: VirtualTime = 0
    var passedProbes: [CallID: Bool] = [:]
    /// The seconds that each renewal has given.
    var renewals: [CallID: Int64] = [:]
    /// What other members have sent to it.
    var appends: Int = 0
    var entries: Int = 0
}

extension Scripts {
    func slowDownDisk(of leader: SimulatedMember) throws(Violation) {
        let follower: SimulatedMember = members[(leader.slot + 1) % members.count]
        let lease: LeaseID = try grantLease(seconds: 2, at: leader)
        leader.syncTime = .milliseconds(850)
        // At the bound, it applies nothing before its sync. With a priority of 0, nobody takes over.
        leader.state?.replica.unsavedBytesMax = 0
        for turn in 0..<15 {
            try commit(puts: 1, at: follower)
            let begun: VirtualTime = now
            try require("the lease lives", try renewal(of: lease, at: members[turn % members.count]) == 2)
            try require("the renewal has waited for no sync", now - begun < .milliseconds(400))
            try run(until: now + .milliseconds(300))
        }
        try requireSuccess(of: [try begin(.revoke(LeaseRevokeRequest(id: lease)), at: follower)], at: follower)
        try require("the leader has not applied the revocation", leader.isLeader && leader.state?.lessor.contains(lease) == true)
        try require("a revoked lease is not renewed", try renewal(of: lease, at: settings.seed % 2 == 0 ? leader : follower) == 0)
    }

    func hangMajority(beside leader: SimulatedMember) throws(Violation) {
        let lease: LeaseID = try grantLease(seconds: 4, at: leader)
        let end: VirtualTime = now + .milliseconds(7000)
        for member in members.filter({ $0 !== leader }).prefix(members.count / 2 + 1) { member.diskHangsUntil = end }
        _ = try beginPut(at: leader)
        try run(until: now + .milliseconds(2500))
        for member in members {
            try require("\(member.name) is not ready", try !passesProbe(member))
            try require("\(member.name) is alive", try passesProbe(member, isSerializable: true))
        }
        try run(until: end + .milliseconds(600))
        try require("the lease has outlasted the stall", try renewal(of: lease, at: leader) == 4)
        for member in members { try require("\(member.name) is ready again", try passesProbe(member)) }
        try wait("leases expire again") { leader.state?.lessor.contains(lease) == false }
    }

    func hangDisk(ofFormer leader: SimulatedMember) throws(Violation) {
        try commit(puts: 1, at: leader)
        leader.diskHangsUntil = now + .milliseconds(7000)
        // At the bound, it sends no receipts.
        leader.state?.replica.unsavedBytesMax = 0
        _ = try beginPut(at: leader)
        try wait("another member leads") { members.contains { $0.isLeader && $0 !== leader } && !leader.isLeader }
        let successor: SimulatedMember = members.first(where: \.isLeader) ?? leader
        try commit(puts: 5, at: successor)
        try run(until: now + .milliseconds(300))
        leader.sickness = Sickness()
        let end: VirtualTime = now + .milliseconds(2000)
        // Each read causes a heartbeat.
        while now < end {
            try clients.send(.read(clients.randomKey()), of: successor)
            try run(until: now + .milliseconds(10))
        }
        try require("no entry is sent again, instead of \(leader.sickness.entries)", leader.sickness.entries == 0)
        try require("at most a probe a tick, instead of \(leader.sickness.appends)", leader.sickness.appends <= 22)
    }

    func hangDatabase(beside leader: SimulatedMember) throws(Violation) {
        let sick: SimulatedMember = members[(leader.slot + Int(settings.seed % 2)) % members.count]
        try commit(puts: 1, at: leader)
        let end: VirtualTime = now + .milliseconds(13_000)
        sick.sickness.databaseHangsUntil = end
        let isBacklogFull: Bool = settings.seed % 4 >= 2
        if isBacklogFull { sick.state?.replica.applySettings.uncommittedBytesMax = 200 }
        try commit(puts: 20, at: members[(sick.slot + 1) % members.count])
        try run(until: now + .milliseconds(isBacklogFull ? 4000 : 7000))
        try require("it is not ready, and another member leads", try !passesProbe(sick) && !sick.isLeader)
        try require("it rejects calls only with a full backlog", sick.state?.isAside == isBacklogFull)
        guard let next = members.first(where: \.isLeader) else { throw Self.missed("a member leads") }
        for other in members.filter({ $0 !== sick && $0 !== next }).prefix(members.count / 2) { other.pausedUntil = end }
        try requireSuccess(of: [try beginPut(at: next)], at: next)
        try run(until: now + .milliseconds(3000))
        try require("it stays while the quorum needs it", now < end && sick.state?.isStalled == false && sick.state?.isAside == false)
    }

    /// As under a flood of writes on equally slow disks.
    func slowDownDatabases(with leader: SimulatedMember) throws(Violation) {
        keepLeader()
        for member in members { member.state?.replica.applySettings.uncommittedBytesMax = 200 }
        let (begun, period): (VirtualTime, VirtualTime) = (now, .milliseconds(2000))
        while now < begun + 5 * period {
            // Their writes end at different moments.
            for member in members where member.sickness.databaseHangsUntil + .milliseconds(50) <= now {
                member.sickness.databaseHangsUntil = now + period + .milliseconds(300) * UInt64(member.slot)
            }
            _ = try beginPut(at: leader)
            try run(until: now + .milliseconds(50))
            try require("all members stay ready", members.allSatisfy { $0.state?.isStalled == false })
        }
    }

    /// - Returns: the seconds that the lease has now; nil after an error.
    private func renewal(of lease: LeaseID, at member: SimulatedMember) throws(Violation) -> Int64? {
        let call: CallID = try begin(.renew(lease), at: member)
        try wait("the renewal has ended") { clients.operations[call] == nil }
        return member.sickness.renewals[call]
    }

    private func passesProbe(_ member: SimulatedMember, isSerializable: Bool = false) throws(Violation) -> Bool {
        let call: CallID = world.newNumber()
        member.post(.probe(call, isSerializable: isSerializable))
        world.scheduleIteration(member)
        try wait("the probe has ended") { member.sickness.passedProbes[call] != nil }
        return member.sickness.passedProbes[call] == true
    }
}

// Scenarios with one sick member or link, and with many of them among all other faults.

import EtcdAdmission
import EtcdBase
import EtcdCondition
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica

extension Scripts {
    // MARK: Disks

    func stallLog(beside leader: SimulatedMember) throws(Violation) {
        let sick: SimulatedMember = members[(leader.slot + Int(settings.seed % 2)) % members.count]
        try commit(puts: 1, at: leader)
        (sick.diskHangsUntil, sick.sickness.hangsOnlyLog) = (world.faultsEnd, true)
        // These are more appends than the leader's window holds.
        for _ in 0..<600 { try serve(at: sick) }
        try require("the stall is named", diagnosis.has(.diskStalled) && diagnosis.criticalCount == 0 && !sick.isLeader)
        world.crash(sick, "power")
        sick.diskHangsUntil = 0
    }

    func stepAside(beside leader: SimulatedMember) throws(Violation) {
        let sick: SimulatedMember = members[(leader.slot + 1) % members.count]
        try commit(puts: 1, at: leader)
        sick.state?.replica.unsavedBytesMax = 2000
        sick.diskHangsUntil = now + .milliseconds(5000)
        try commit(puts: 50, at: leader)
        try wait("the member steps aside") { sick.state?.isAside == true }
        let call: CallID = try beginPut(at: sick)
        try run(until: now + .milliseconds(50))
        try require("a write is declined at once", sick.errors[call] == .declined && diagnosis.has(.callsFail))
        try wait("the member serves again") { sick.state?.isAside == false }
        try serve(at: sick)
    }

    func stall(joining learner: SimulatedMember) throws(Violation) {
        world.loseDisk(of: learner)
        try wait("the learner has applied its addition") { learner.state?.membership.isLocalLearner == true }
        (learner.diskHangsUntil, learner.sickness.hangsOnlyLog) = (now + .milliseconds(5000), true)
        let steps: Int = world.counts.joiningSteps
        try commit(puts: 1, at: members[0])
        try run(until: now + .milliseconds(4000))
        try require("it has not asked for its promotion", world.counts.joiningSteps == steps)
        try require("it keeps up", learner.state?.membership.local?.isStarted == true && learner.state?.isAside == false)
    }

    // MARK: Links and leaders

    func cutLink(of leader: SimulatedMember) throws(Violation) {
        let follower: SimulatedMember = members[(leader.slot + 1) % members.count]
        try run(until: now + .milliseconds(4000))
        if settings.seed % 4 != 0 { world.network.cut(leader.slot, follower.slot) }
        if settings.seed % 4 != 1 { world.network.cut(follower.slot, leader.slot) }
        try run(until: now + .milliseconds(4500))
        for member in members { try serve(at: member) }
        try require(
            "the link is named", diagnosis.entries.contains { $0.code == .linkDown && Set($0.members) == [leader.name, follower.name] })
        keepLeader()
    }

    func leaveAndReturn(beside leader: SimulatedMember) throws(Violation) {
        let absent: SimulatedMember = members[(leader.slot + Int(settings.seed / 2 % 2)) % members.count]
        try run(until: now + .milliseconds(4000))
        let end: VirtualTime = now + .milliseconds(.random(in: 2000...4000, using: &rng))
        if settings.seed % 2 == 0 {
            absent.pausedUntil = end
        } else {
            absent.isRestartScheduled = true
            world.crash(absent, "power")
            world.scheduler.schedule(.restart(slot: absent.slot), after: end - now)
        }
        while now < end + .milliseconds(4000) {
            try run(until: now + .milliseconds(10))
            try require("no link is blamed", members.compactMap(\.state).allSatisfy(\.linkFindings.isEmpty) && !diagnosis.has(.linkDown))
        }
        try require("the member is back", diagnosis.criticalCount == 0)
    }

    func starve(_ leader: SimulatedMember) throws(Violation) {
        try run(until: now + .milliseconds(5000))
        leader.sickness.isStarved = true
        try run(until: now + .milliseconds(7000))
        try require("another member leads", !leader.isLeader && members.contains(where: \.isLeader))
        try require("the cause is named", diagnosis.has(.processStarved) && !diagnosis.has(.diskSlow))
        keepLeader()
    }

    func starve(_ leader: SimulatedMember, withDistances distances: [UInt64]) throws(Violation) {
        world.network.hasStalls = false
        let followers: [SimulatedMember] = members.filter { $0 !== leader }
        for follower in followers { follower.sickness.distance = .milliseconds(distances.randomElement(using: &rng) ?? 0) }
        // The members beside the leader cannot take over, so only the distance speaks against a handover.
        if settings.seed % 2 == 0 {
            for follower in followers.prefix(members.count / 2) { (follower.sickness.distance, follower.sickness.isStarved) = (0, true) }
        }
        leader.sickness.isStarved = true
        let before: VirtualTime = try commitTime(at: leader)
        try run(until: now + .milliseconds(9000))
        guard let next = members.first(where: \.isLeader), next !== leader else { return }
        let after: VirtualTime = try commitTime(at: next)
        guard after > before else { return }
        throw Violation(
            checker: "handover", text: "a commit took \(before / 1000) µs at \(leader.name), and \(after / 1000) at \(next.name)")
    }

    /// The mean of some puts that begin at random moments.
    private func commitTime(at leader: SimulatedMember) throws(Violation) -> VirtualTime {
        var total: VirtualTime = 0
        for _ in 0..<8 {
            try run(until: now + .milliseconds(.random(in: 0..<100, using: &rng)))
            let begun: VirtualTime = now
            try requireSuccess(of: [beginPut(at: leader)], at: leader)
            total += now - begun
        }
        return total / 8
    }

    func slowDownLog(of leader: SimulatedMember) throws(Violation) {
        keepLeader()
        leader.syncTime = .milliseconds(settings.seed % 2 == 0 ? 30 : 600)
        while now + .milliseconds(1000) < world.faultsEnd { try serve(at: leader) }
        try require("the disk is named", diagnosis.has(.diskSlow))
    }

    func slowDownAll(with leader: SimulatedMember) throws(Violation) {
        keepLeader()
        for member in members { member.syncTime = .milliseconds(150) }
        while now + .milliseconds(1000) < world.faultsEnd { try commit(puts: 1, at: leader) }
        try require("the disks are named", diagnosis.has(.diskSlow))
    }

    func keepLeader() { judge.checkers.stability.term = members.compactMap(\.leaderTerm).max() }

    private func serve(at member: SimulatedMember) throws(Violation) {
        let begun: VirtualTime = now
        try requireSuccess(of: [beginPut(at: member), begin(.read(clients.randomKey()), at: member)], at: member)
        try require("\(member.name) serves without a pause", now - begun < .milliseconds(1000))
    }

    // MARK: At random

    /// Half of the faults of `Scenario.partialFailures`.
    func sicken(_ member: SimulatedMember, among running: [SimulatedMember]) {
        let kind: Int = Int.random(in: 0..<8, using: &rng)
        record("\(member.name) gets the sickness \(kind)")
        switch kind {
        case 0..<4:
            member.diskHangsUntil = min(now + .milliseconds(.random(in: 300...18_000, using: &rng)), world.faultsEnd)
            member.sickness.hangsOnlyLog = kind < 3
            member.state?.replica.unsavedBytesMax = [4000, 100_000, Limits.unsavedBytes].randomElement(using: &rng) ?? 0
        case 4: member.syncTime = member.syncTime == nil ? .milliseconds(.random(in: 30...1500, using: &rng)) : nil
        case 5: member.sickness.isStarved.toggle()
        default:
            guard let other = running.filter({ $0 !== member }).randomElement(using: &rng) else { return }
            world.network.cut(member.slot, other.slot)
            if kind == 6 { world.network.cut(other.slot, member.slot) }
        }
    }

    func outlastPartialFailures() throws(Violation) {
        var honesty: HonestDiagnosis = HonestDiagnosis()
        while now < world.faultsEnd {
            let voters: [SimulatedMember] = world.servingMembers.filter(\.isVoter)
            for member in voters { try clients.send(.put(PutRequest(key: clients.randomKey(), value: clients.newValue())), of: member) }
            try run(until: now + .milliseconds(500))
            let lastWrites: [(name: String, time: VirtualTime)] = voters.map { ($0.name, $0.sickness.lastWrite) }
            try honesty.check(diagnosis, lastWrites: lastWrites, partitionedAt: world.partitionedAt, now: now)
        }
        // The medians have forgotten the faults by then.
        try run(until: world.faultsEnd + .milliseconds(8000))
        if world.lastRemoval < world.faultsEnd { keepLeader() }
    }

    /// What `etcdctl check cluster` would find without trying a read.
    private var diagnosis: ClusterDiagnosis {
        let listed: [ObservedMember] = members.compactMap(\.state).max { $0.appliedIndex < $1.appliedIndex }?.observedCluster.members ?? []
        return ClusterDiagnosis(ObservedCluster(listed.map(asked)))
    }

    private func asked(_ listed: ObservedMember) -> ObservedMember {
        let state: MemberState? = members.first { $0.id == listed.id && $0.pausedUntil <= now }?.state
        var observed: ObservedMember = state?.observedCluster.members.first { $0.id == listed.id } ?? listed
        if state == nil { observed.contact = .silent(error: "it is down or paused") }
        if settings.bug == .hideFindings { observed.findings = [] }
        return observed
    }
}

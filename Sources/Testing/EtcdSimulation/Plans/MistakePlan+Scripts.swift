// The mistakes of an operator with data directories and flags, and a proxy that answers for the members.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

extension MistakePlan {

    func answerWithWrongStatuses(for time: VirtualTime) {
        record("a proxy answers with 403")
        world.joining.wrongStatusesEnd = now + time
    }

    /// Each step from a restore to the first client meets a crash in some run.
    func interruptFirstElection(of member: SimulatedMember, after notice: MemberNotice) {
        switch notice {
        case .status, .event(.revisionRaised), .snapshotTriggered, .snapshotInstalled:
            guard world.network.roll(0.15) else { return }
            world.later(on: member, after: .random(in: 0 ... .milliseconds(20), using: &rng)) { [self] in
                if member.marks.revisionFloor != nil { world.crash(member, "in the first election") }
            }
        default: break
        }
    }

    func forbidAll() throws(Violation) {
        answerWithWrongStatuses(for: .milliseconds(10_000))
        for member in members { world.cutOff(member) }
        try run(until: world.joining.wrongStatusesEnd)
        for member in members { world.crash(member, "power") }
    }

    /// A machine boots once without its volume.
    func bringVolumeBack() throws(Violation) {
        let member: SimulatedMember = members[2]
        world.shutDown(member)
        let (volume, former): (SimulatedDisk, MemberID) = (member.disk.copy(), member.id)
        world.forgetID(of: member)
        member.disk = SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
        try wait("the member has replaced itself") { world.isWhole }
        world.stop(member)
        world.forgetID(of: member)
        (member.disk, member.marks.hasFormerData) = (volume, true)
        world.scheduleRestart(member)
        try wait("the old data are set aside") { (try? member.files.newestCopy()) != nil }
        try require("the former ID stays removed", world.newestMembership?.removed.contains(former) == true)
    }

    /// Two members start with each other's directories, and one of them with a copy while its owner runs.
    func mixUpDirectories() throws(Violation) {
        let (one, other): (SimulatedMember, SimulatedMember) = (members[1], members[2])
        for member in [one, other] { world.shutDown(member) }
        let disks: [SimulatedDisk] = [one.disk.copy(), other.disk.copy()]
        (one.disk, other.disk) = (disks[1].copy(), disks[0].copy())
        (one.marks.hasForeignData, other.marks.hasForeignData) = (true, true)
        try run(until: now + .milliseconds(7000))
        world.stop(one)
        (one.disk, one.marks.hasForeignData) = (disks[0], false)
        world.scheduleRestart(one)
        try run(until: now + .milliseconds(7000))
        world.stop(other)
        (other.disk, other.marks.hasForeignData) = (disks[1], false)
        world.scheduleRestart(other)
    }

    /// The leader is forced into a cluster of its own, and keeps the flag. A member that was thought lost returns.
    func forgetForceFlag() throws(Violation) {
        world.areClientsPaused = true
        try run(until: now + .milliseconds(2000))
        let others: [SimulatedMember] = members.filter { !$0.isLeader }
        guard let forced = members.first(where: \.isLeader) else { return try require("a member leads", false) }
        let (lost, returning): (SimulatedMember, SimulatedMember) = (others[0], others[1])
        forced.hasForceFlag = true
        world.shutDown(forced)
        for other in others {
            other.marks.isHeld = true
            world.shutDown(other)
        }
        try wait("the forced member leads alone") { forced.isLeader && forced.state?.membership.members.count == 1 }
        world.loseDisk(of: lost)
        try wait("a second voter has joined") { lost.isVoter }
        returning.marks.isHeld = false
        world.scheduleRestart(returning)
        try wait("all report two clusters") { members.allSatisfy { $0.state?.findings.contains { $0.code == .twoClusters } == true } }
        world.loseDisk(of: returning)
        try wait("all are voters") { world.isWhole }
        world.areClientsPaused = false
        world.scheduler.schedule(.client(0), after: .milliseconds(1))
        // Nobody answers, so nothing but its own mark keeps the member from forcing again.
        world.shutDown(forced)
        world.cutOff(forced)
        try run(until: now + .milliseconds(8000))
        try require("the flag has no effect", forced.state?.membership.members.count == members.count)
    }

    func forceBesideMajority() throws(Violation) {
        guard let forced = members.first(where: { !$0.isLeader }) else { return try require("a member follows", false) }
        forced.hasForceFlag = true
        world.shutDown(forced)
        try wait("the flag has had its attempt") { (try? forced.files.has(.forced)) == true }
        world.cutOff(forced)
        try run(until: now + .milliseconds(10_000))
        try require("the flag has no effect", forced.state?.membership.members.count == members.count)
    }

    func bootstrapAgain() throws(Violation) {
        try awaitWhole()
        try writeEverywhere()
        let (survivor, others): (SimulatedMember, [SimulatedMember]) = (members[0], Array(members.dropFirst()))
        survivor.marks.isHeld = true
        world.shutDown(survivor)
        for other in others { exchangeDirectory(of: other, for: nil) }
        world.counts.foundings = 2
        try wait("the others have a leader") { others.contains(where: \.isLeader) }
        // Their log becomes the longer one.
        for _ in 0..<4 { try writeEverywhere() }
        survivor.marks.isHeld = false
        world.scheduleRestart(survivor)
        try judge.checkReports()
        try judge.checkLastCopies()
    }

    /// Every member loses the note of its origin, as if Go etcd had written the directories.
    func forgetOrigins() throws(Violation) {
        for member in members {
            world.shutDown(member)
            member.disk.lose(member.files.path(of: .origin(cluster: 0, member: 0)), keepsName: false)
        }
        try wait("all know the origin again") { members.allSatisfy { $0.state?.identity.origin == .nothing } }
    }
}

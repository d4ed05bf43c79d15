// An operator who reads the findings every few seconds, also during faults, and at once does what their remedies say. No guard of a
// command stands between: the advice alone must be safe.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

final class Operator: WorldPart {
    func operate() throws(Violation) {
        if world.areClientsPaused, world.isHealed { return }
        let isBusy: Bool = members.contains { $0.marks.isGivenUp || $0.marks.isAdded }
        world.later(after: .milliseconds(.random(in: 500...(isBusy ? 1000 : 3000), using: &rng))) { [self] in try operate() }
        for member in members { try continueReplacement(of: member) }
        for member in members.shuffled(using: &rng) where member.pausedUntil <= now {
            for finding in findings(of: member) { if try follow(finding, of: member) { return } }
        }
        judgeAlarms()
    }

    private func findings(of member: SimulatedMember) -> [Finding] {
        if let state = member.state { return state.findings }
        guard let refusal = member.marks.refusal, let membership = world.newestMembership else { return [] }
        // The advice of a member that does not start depends on the others, which `etcdctl check cluster` shows.
        let voters: [(responds: Bool, isDamaged: Bool)] = membership.voters.filter { $0.id != member.id }.map { voter in
            let other: MemberState? = members.first { $0.id == voter.id }?.state
            return (other != nil, other?.finding != nil)
        }
        let others: Circumstances.Others = Circumstances.Others(voters, isSilentVoter: membership.member(member.id)?.isLearner == false)
        var circumstances: Circumstances = Circumstances(name: member.name, others: others)
        circumstances.isReadReplica = world.isReplica(member)
        circumstances.hasLearnerPlace = Circumstances.hasLearnerPlace(
            startedLearners: membership.learners.filter { $0.id != member.id }.map(\.isStarted), limit: settings.setup.learnersMax)
        return switch refusal {
        case .damage(let damage): [damage.finding(cause: "it does not start", circumstances)].compactMap(\.self)
        case .initialCheck(let check): [check.finding(circumstances)]
        }
    }

    /// - Returns: whether the operator has changed anything.
    private func follow(_ finding: Finding, of member: SimulatedMember) throws(Violation) -> Bool {
        switch finding.remedy.action {
        case .replace, .addReplicaAgain: return try replace(member, for: finding)
        case .compare, .compareMembers, .compareLeases, .setPasswords:
            // A person can tell whose data are right. In the scripts, the operator gets no further than that.
            guard settings.joining == .harm, let wrong = ([member] + members).first(where: \.harm.isWrong) else { return false }
            if case .initialCheck = member.marks.refusal {
                if wrong === member { member.marks.repairsDatabase = true } else { member.marks.skipsInitialCheck = true }
            }
            guard world.repairsDatabase(wrong), !wrong.marks.isGivenUp else { return try replace(wrong, for: finding) }
            try checkGivingUp(wrong, for: finding)
            moveDatabaseAway(of: wrong)
            return true
        case .saveOpenFile, .repairKeys, .repairOthers, .rebuildDatabase, .restoreBackup, .restoreDatabase:
            // A voter that a wrong majority has outvoted has told the others that it is damaged.
            guard judge.soundVoters(besides: member).contains(where: { !$0.harm.hasMetWrongMajority }), !judge.isStranded else {
                return false
            }
            if world.exempts(.outdatedAdvice, if: judge.hasJustStrandedOthers(member)) { return false }
            throw Violation(
                checker: "advice", text: "another voter is sound, but \(member.name) advises \(finding.remedy.action): \(world.summary)")
        case .makePlace:
            // The replacement that has begun ends by itself, unless its learner cannot start.
            let stuck = members.first { $0 !== member && $0.marks.refusal?.needsReplacement == true && isLearner($0) }
            guard let stuck else { return false }
            return try replace(stuck, for: finding)
        case .enableRepair:
            // Without damage, the operator wants the flag.
            guard finding.code != .repairOff else { return false }
            (member.marks.repairsDatabase, member.marks.refusal) = (true, nil)
            return true
        // Members that are down come back by themselves, and `callOperator` does what waiting members say.
        case .wait, .startMembers, .startVoters, .awaitMembers, .readLog, .judgeAlarm, .prepareHealing, .startNewMember:
            return false
        case .mendDisk, .giveProcessor, .mendLink, .awaitCatchingUp: return false
        // The command only writes the right URL again.
        case .updateMember where member.hasDamage, .moveOneAtATime where member.hasDamage: return !world.exempts(.harmedPeerURL)
        case .freeSpace, .freeMemory, .freeVolume, .logIn, .renewCertificate, .alignSettings, .correctSetting, .chooseCluster,
            .updateMember, .moveOneAtATime,
            .chooseHistory, .inspectBackup, .abandonHistories, .placeFiles, .alignKeys, .mendClientPort, .unblockLog, .mendBackup,
            .mendCertificate:
            throw Violation(checker: "advice", text: "without a reason, \(member.name) advises: \(finding.remedy.line)")
        }
    }

    private func isLearner(_ member: SimulatedMember) -> Bool { world.newestMembership?.member(member.id)?.isLearner == true }

    private func checkGivingUp(_ member: SimulatedMember, for finding: Finding) throws(Violation) {
        record("the operator follows \(finding.code.rawValue) of \(member.name): \(finding.remedy.action)")
        guard member.hasDamage || member.marks.hasLostRecords || member.marks.isSpoilt else {
            throw Violation(checker: "advice", text: "\(member.name) is sound, but advises: \(finding.remedy.line)")
        }
    }

    func moveDatabaseAway(of member: SimulatedMember) {
        world.counts.settledDisputes += 1
        member.harm.isWrong = false
        world.crash(member, "an operator moves its database away")
        member.disk.lose(SimulatedMember.directory.database, keepsName: false)
    }

    // MARK: Alarms

    /// To be called when one of etcd's checks blames a member.
    func raised(_ alarm: AlarmRequest, by leader: SimulatedMember) throws(Violation) {
        record("\(leader.name) raises CORRUPT for \(hexadecimal(alarm.memberID))")
        world.counts.corruptAlarms += 1
        if world.counts.damages == 0 {
            throw Violation(checker: "repair", text: "all members are sound, but \(leader.name) raises an alarm")
        }
        guard alarm.memberID != leader.id, leader.state?.condition.cause != nil else { return }
        throw Violation(checker: "repair", text: "\(leader.name) knows of its own damage, but blames \(hexadecimal(alarm.memberID))")
    }

    /// The remedy `judgeAlarm`.
    private func judgeAlarms() {
        guard members.allSatisfy({ $0.isRunning && $0.state?.finding == nil && $0.state?.mismatch == nil && !$0.harm.isWrong }),
            let leader = members.first(where: \.isLeader), let alarm = leader.state?.alarms.members.first(where: { $0.alarm == .corrupt })
        else { return }
        record("the operator disarms CORRUPT of \(hexadecimal(alarm.memberID))")
        world.counts.disarmedAlarms += 1
        leader.post(.propose(.alarm(AlarmRequest(action: .deactivate, memberID: alarm.memberID, alarm: .corrupt))))
        world.scheduleIteration(leader)
    }

    // MARK: Replacing a member

    private func replace(_ member: SimulatedMember, for finding: Finding) throws(Violation) -> Bool {
        try checkGivingUp(member, for: finding)
        member.marks.isGivenUp = true
        try sendAsOperator(.removeMember(member.id))
        return true
    }

    /// The further requests of `etcdctl member replace` for a member that keeps its address, and the start with the settings that it prints.
    private func continueReplacement(of member: SimulatedMember) throws(Violation) {
        guard let membership = world.newestMembership else { return }
        if member.marks.isGivenUp, membership.removed.contains(member.id) {
            world.counts.replacements += 1
            world.loseDisk(of: member)
            (member.marks.isAdded, member.marks.isHeld) = (true, true)
        }
        guard member.marks.isAdded else { return }
        guard let new = membership.members.first(where: { $0.peerURLs == [member.peerURL] }),
            judge.checkers.histories.isUnused(new.id) || new.id == member.id
        else {
            return member.marks.isHeld ? try sendAsOperator(.addMember(slot: member.slot, asLearner: true)) : ()
        }
        if exchange(&member.marks.isHeld, with: false) {
            member.marks.startsByHand = true
            member.existingCluster = ExistingCluster(id: membership.clusterID, members: membership.members, localID: new.id)
            return try world.launch(member)
        }
        guard world.isReplica(member) ? new.isStarted : !new.isLearner else {
            return world.isReplica(member) ? () : try sendAsOperator(.promote(new.id))
        }
        (member.marks.isAdded, member.marks.startsByHand) = (false, false)
        if settings.setup.isAutomatic, member.isRunning { world.shutDown(member) }
    }

    private func sendAsOperator(_ request: ClientOperation.Kind) throws(Violation) {
        // The operator shares the administrator's session, and waits for a new login after a refusal.
        let token: String? = clients.access[clients.access.administrator].login?.token
        if exchange(&clients.access[-1].needsLogin, with: false) {
            (world.joining.refusedToken, clients.access[clients.access.administrator].needsLogin) = (token, true)
        }
        guard token != world.joining.refusedToken || !judge.checkers.reference.access.isEnabled else { return }
        if let member = world.servingMembers.filter(\.isVoter).randomElement(using: &rng) { try clients.send(request, of: member) }
    }

    /// Follows the manual in the two disputes that no member can settle: about another revision, and between two voters. Any other one
    /// is a fault.
    func settleDispute(of member: SimulatedMember) {
        guard member.slot == world.harms.victimSlot, let state = member.state else { return }
        let hasOtherRevision = state.finding?.code == .dataDisputed && state.condition.corruption?.hasOtherRevision == true
        let isTie = world.isHealed && state.membership.voters.count == 2 && state.mismatch?.remedy.action == .compare
        if hasOtherRevision || isTie { moveDatabaseAway(of: member) }
    }

    /// Follows the remedy of the members in doubt, where it loses nothing.
    /// - Returns: whether there were any.
    func startWithoutWaiting() -> Bool {
        let hasLostVoter: Bool = members.contains(where: world.hasLostLog)
        var isFollowed: Bool = false
        for member in members where hasLostVoter && member.isLogInDoubt && !member.marks.hasLostRecords {
            let voters: Set<MemberID> = Set(((member.standing?.log?.voters ?? []) + (world.newestMembership?.voters ?? [])).map(\.id))
            let lost: Set<MemberID> = voters.filter { id in !world.keepsLog(id) || members.contains { $0.id == id && world.hasLostLog($0) }
            }
            guard !lost.isEmpty, voters.count == 2 || 2 * lost.count < voters.count else { continue }
            world.counts.startsWithoutWaiting += 1
            if voters.count == 2 { world.counts.recoveries += 1 }
            (member.lostVoters, isFollowed) = (lost, true)
            world.crash(member, "restarted, so that it does not wait")
        }
        return isFollowed
    }

    /// Does what the waiting members advise.
    /// - Returns: false if only a restore would help.
    func callOperator() -> Bool {
        if startWithoutWaiting() { return true }
        if members.allSatisfy({ $0.standing.map { $0.holding == .nothing && $0.obstacle == nil } == true }) {
            world.counts.founderRestarts += 1
            world.crash(members[0], "restarted, so that it forgets the cluster that it has heard")
            return true
        }
        for survivor in world.survivors where survivor.isVoter {
            let voters = survivor.state?.membership.voters ?? []
            guard voters.count == 2, let lost = voters.first(where: { !world.keepsLog($0.id) }) else { continue }
            world.counts.recoveries += 1
            // A refusal has named a learner whose promotion ends the log, and no leader was elected since.
            let learners = world.counts.refusedRecoveries > 0 ? survivor.state?.membership.learners ?? [] : []
            survivor.lostVoters = Set([lost.id] + learners.map(\.id))
            world.shutDown(survivor)
            return true
        }
        return false
    }
}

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

extension Simulation {
    func operate() throws(Violation) {
        if areClientsPaused, isHealed { return }
        let isBusy: Bool = members.contains { $0.marks.isGivenUp || $0.marks.isAdded }
        later(after: .milliseconds(.random(in: 500...(isBusy ? 1000 : 3000), using: &rng))) { [self] in try operate() }
        for member in members { try continueReplacement(of: member) }
        for member in members.shuffled(using: &rng) where member.pausedUntil <= now {
            for finding in findings(of: member) { if try follow(finding, of: member) { return } }
        }
        judgeAlarms()
    }

    private func findings(of member: SimulatedMember) -> [Finding] {
        if let state = member.state { return state.findings }
        guard let refusal = member.marks.refusal, let membership = newestMembership else { return [] }
        // The advice of a member that does not start depends on the others, which `etcdctl check cluster` shows.
        let voters: [(responds: Bool, isDamaged: Bool)] = membership.voters.filter { $0.id != member.id }.map { voter in
            let other: MemberState? = members.first { $0.id == voter.id }?.state
            return (other != nil, other?.finding != nil)
        }
        let others: Circumstances.Others = Circumstances.Others(voters, isSilentVoter: membership.member(member.id)?.isLearner == false)
        var circumstances: Circumstances = Circumstances(name: member.name, others: others)
        circumstances.isReadReplica = isReplica(member)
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
            guard repairsDatabase(wrong), !wrong.marks.isGivenUp else { return try replace(wrong, for: finding) }
            try checkGivingUp(wrong, for: finding)
            moveDatabaseAway(of: wrong)
            return true
        case .saveOpenFile, .repairKeys, .repairOthers, .rebuildDatabase, .restoreBackup, .restoreDatabase:
            // A voter that a wrong majority has outvoted has told the others that it is damaged.
            guard soundVoters(besides: member).contains(where: { !$0.harm.hasMetWrongMajority }), !isStranded else { return false }
            throw Violation(
                checker: "advice", text: "another voter is sound, but \(member.name) advises \(finding.remedy.action): \(summary)")
        case .enableRepair:
            // Without damage, the operator wants the flag.
            guard finding.code != .repairOff else { return false }
            (member.marks.repairsDatabase, member.marks.refusal) = (true, nil)
            return true
        // Members that are down come back by themselves, and `callOperator` does what waiting members say.
        case .wait, .startMembers, .startVoters, .awaitMembers, .readLog, .judgeAlarm, .prepareHealing, .makePlace, .startNewMember:
            return false
        case .mendDisk, .giveProcessor, .mendLink, .awaitCatchingUp: return false
        // The command only writes the right URL again.
        case .updateMember where member.hasDamage, .moveOneAtATime where member.hasDamage: return !exempts(.harmedPeerURL)
        case .freeSpace, .logIn, .renewCertificate, .alignSettings, .correctSetting, .chooseCluster, .updateMember, .moveOneAtATime,
            .chooseHistory, .inspectBackup, .mendClientPort, .unblockLog, .mendBackup, .mendCertificate:
            throw Violation(checker: "advice", text: "without a reason, \(member.name) advises: \(finding.remedy.line)")
        }
    }

    private func checkGivingUp(_ member: SimulatedMember, for finding: Finding) throws(Violation) {
        record("the operator follows \(finding.code.rawValue) of \(member.name): \(finding.remedy.action)")
        guard member.hasDamage || member.marks.hasLostRecords || member.marks.isSpoilt else {
            throw Violation(checker: "advice", text: "\(member.name) is sound, but advises: \(finding.remedy.line)")
        }
    }

    func moveDatabaseAway(of member: SimulatedMember) {
        counts.settledDisputes += 1
        member.harm.isWrong = false
        crash(member, "an operator moves its database away")
        member.disk.lose(SimulatedMember.directory.database, keepsName: false)
    }

    // MARK: Alarms

    /// To be called when one of etcd's checks blames a member.
    func raised(_ alarm: AlarmRequest, by leader: SimulatedMember) throws(Violation) {
        record("\(leader.name) raises CORRUPT for \(hexadecimal(alarm.memberID))")
        counts.corruptAlarms += 1
        if counts.damages == 0 { throw Violation(checker: "repair", text: "all members are sound, but \(leader.name) raises an alarm") }
        guard alarm.memberID != leader.id, leader.state?.condition.cause != nil else { return }
        throw Violation(checker: "repair", text: "\(leader.name) knows of its own damage, but blames \(hexadecimal(alarm.memberID))")
    }

    /// The remedy `judgeAlarm`.
    private func judgeAlarms() {
        guard members.allSatisfy({ $0.isRunning && $0.state?.finding == nil && $0.state?.mismatch == nil && !$0.harm.isWrong }),
            let leader = members.first(where: \.isLeader), let alarm = leader.state?.alarms.members.first(where: { $0.alarm == .corrupt })
        else { return }
        record("the operator disarms CORRUPT of \(hexadecimal(alarm.memberID))")
        counts.disarmedAlarms += 1
        leader.post(.propose(.alarm(AlarmRequest(action: .deactivate, memberID: alarm.memberID, alarm: .corrupt))))
        scheduleIteration(leader)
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
        guard let membership = newestMembership else { return }
        if member.marks.isGivenUp, membership.removed.contains(member.id) {
            counts.replacements += 1
            loseDisk(of: member)
            (member.marks.isAdded, member.marks.isHeld) = (true, true)
        }
        guard member.marks.isAdded else { return }
        guard let new = membership.members.first(where: { $0.peerURLs == [member.peerURL] }),
            checkers.histories.isUnused(new.id) || new.id == member.id
        else {
            return member.marks.isHeld ? try sendAsOperator(.addMember(slot: member.slot, asLearner: true)) : ()
        }
        if exchange(&member.marks.isHeld, with: false) {
            member.marks.startsByHand = true
            member.existingCluster = ExistingCluster(id: membership.clusterID, members: membership.members, localID: new.id)
            return try launch(member)
        }
        guard isReplica(member) ? new.isStarted : !new.isLearner else {
            return isReplica(member) ? () : try sendAsOperator(.promote(new.id))
        }
        (member.marks.isAdded, member.marks.startsByHand) = (false, false)
        if settings.setup.isAutomatic, member.isRunning { shutDown(member) }
    }

    private func sendAsOperator(_ request: ClientOperation.Kind) throws(Violation) {
        // The operator shares the administrator's session, and waits for a new login after a refusal.
        let token: String? = access[access.administrator].login?.token
        if exchange(&access[-1].needsLogin, with: false) { (joining.refusedToken, access[access.administrator].needsLogin) = (token, true) }
        guard token != joining.refusedToken || !checkers.reference.access.isEnabled else { return }
        if let member = servingMembers.filter(\.isVoter).randomElement(using: &rng) { try send(request, of: member) }
    }
}

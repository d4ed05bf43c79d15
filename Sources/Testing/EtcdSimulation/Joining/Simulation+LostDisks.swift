// A run of a `JoiningPlan`: its faults, and the judgement whether the cluster heals.

import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

extension Simulation {
    /// Each new voter takes up to seven seconds, and a recovery may leave four to add.
    private static let healingSecondsMax = 90
    /// The operator acts when the cluster has been unable to heal for this long, which is longer than a founder listens.
    private static let patienceSeconds = 8

    func run(_ plan: JoiningPlan) throws(Violation) {
        // The closures refer to the simulation.
        defer { (joining.actions, joining.continuations) = ([:], [:]) }
        if settings.setup.hasReplica { addMember(settings.members) }
        for member in members {
            // Otherwise it would count as a member that an operator has yet to start.
            member.incarnation = 1
            scheduleRestart(member)
        }
        exempts(.severalClusters, if: plan.hasSeveralClusters)
        switch plan {
        case .random:
            network.resetChance = Double.random(in: 0...0.003, using: &rng)
            scheduler.schedule(.fault, after: .milliseconds(.random(in: 0...20_000, using: &rng)))
            later(after: .milliseconds(.random(in: 0...20_000, using: &rng))) { [self] in strikeAtRandom() }
            try run(until: faultsEnd)
        case .harm: try runHarm()
        case .mistakes: return try runMistakes()
        case .restores: return try runRestores()
        case .interrupt(let step, _):
            try run(until: faultsEnd) { counts.joiningSteps > step || isWhole }
            try run(until: now + .milliseconds(100))
        case .script(let script):
            try wait("all members are voters, and have served") { isWhole && lastAcknowledged > 0 }
            try play(script)
            // These end with damage that only an operator could mend.
            if script == .outvotedSoundMember || script == .damagedBranch { return }
        }
        heal()
        guard try awaitHealing() else {
            if plan != .harm || needsBackup { throw .end(.needsBackup) }
            throw Violation(checker: "healing", text: "a majority had its files, but only a restore would help: \(summary)")
        }
        let healedAt = now
        try run(until: now + .milliseconds(UInt64(settings.servingSeconds) * 1000))
        try run(until: now + .milliseconds(20_000)) { lastAcknowledged > healedAt }
        guard lastAcknowledged > healedAt, isWhole else { throw Violation(checker: "healing", text: "not for long: \(summary)") }
        areClientsPaused = true
        try run(until: now + .milliseconds(UInt64(settings.catchUpSeconds) * 1000))
        // Leases go on expiring.
        try run(until: now + .milliseconds(1000)) { Set(members.map { $0.state?.appliedIndex }).count == 1 }
        try checkEnd()
        counts.healedClusters += 1
    }

    func beginClients() {
        if joining.haveClientsBegun || settings.joining?.hasSeveralClusters == true { return }
        joining.haveClientsBegun = true
        for client in 0..<settings.clients { scheduler.schedule(.client(client), after: 0) }
        startWatching()
        startAuthentication()
    }

    // MARK: Faults

    /// To be called at each step of a founding or a join.
    func reached(_ step: String, by member: SimulatedMember) {
        record("step \(counts.joiningSteps): \(member.name) \(step)")
        defer { counts.joiningSteps += 1 }
        switch settings.joining {
        case .interrupt(counts.joiningSteps, let blow): strike(blow, after: member)
        case .restores: strikeRecovery(after: member)
        case .random where !isHealed && network.roll(0.1):
            let slot = Bool.random(using: &rng) ? member.slot : Int.random(in: members.indices, using: &rng)
            let power = JoiningPlan.Blow.failPower(afterOperations: .random(in: 1...60, using: &rng))
            strike([.crash(slot: slot), .loseDisk(slot: slot), power][Int.random(in: 0..<3, using: &rng)], after: member)
        default: break
        }
    }

    private func strike(_ blow: JoiningPlan.Blow, after member: SimulatedMember) {
        if case .failPower(let count) = blow {
            return member.disk.plan(DiskFaults(powerFailsAtOperation: member.disk.operationCount + count))
        }
        // In this time, a proposal may or may not be stored and committed.
        later(after: .random(in: 0...(.milliseconds(8)), using: &rng)) { [self] in
            switch blow {
            case .crash(let slot): crash(members[slot], "power")
            case .crashAll: for member in members { crash(member, "power") }
            case .loseDisk(let slot): if maySpoil(members[slot]) { loseDisk(of: members[slot]) }
            case .failPower: break
            }
        }
    }

    private func strikeAtRandom() {
        guard !isHealed else { return }
        later(after: .milliseconds(.random(in: 500...6000, using: &rng))) { [self] in strikeAtRandom() }
        let victims = members.shuffled(using: &rng)
        switch Int.random(in: 0..<100, using: &rng) {
        case 0..<20: if maySpoil(victims[0]) { loseDisk(of: victims[0]) }
        case 20..<30: for victim in victims.prefix(2) where maySpoil(victim) { loseDisk(of: victim) }
        case 30..<40:
            cutOff(victims[0])
            if maySpoil(victims[0]) { loseDisk(of: victims[0]) }
        case 40..<50: if victims[0].isVoter, maySpoil(victims[0]) { damageLog(of: victims[0]) }
        // The usual faults spare the members that search.
        case 50..<60: crash(victims[0], "power")
        case 60..<72:
            // The promise holds from three voters on.
            let stored = victims[0].state.flatMap { try? MembershipRows($0.replica.apply.state.backend.fileReader) }
            let voters = stored.flatMap { try? Membership(clusterID: 0, localID: 0, rows: $0) }?.voters ?? []
            if victims[0].isVoter, voters.count >= 3, maySpoil(victims[0]) { loseLogSector(of: victims[0]) }
        case 72..<78: answerWithWrongStatuses(for: .milliseconds(.random(in: 200...5000, using: &rng)))
        default:
            network.heal()
            record("network heals")
        }
    }

    /// Most random runs spare a majority of the voters, because they would otherwise soon have nothing left to heal.
    private func maySpoil(_ member: SimulatedMember) -> Bool {
        settings.joining != .random || settings.seed % 5 == 0 || keepsMajority(without: member)
    }

    func loseDisk(of member: SimulatedMember) {
        record("\(member.name) loses its disk")
        counts.lostDisks += 1
        checkers.histories.lostDisk(of: member.slot)
        stop(member)
        forgetID(of: member)
        scheduleRestart(member)
        member.disk = SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
    }

    private func damageLog(of member: SimulatedMember) {
        member.marks.isSpoilt = true
        crash(member, "its log is damaged")
        let wal = DataDirectory("d").wal
        let segments = ((try? member.disk.list(wal)) ?? []).filter { $0.hasSuffix(".wal") }.map { "\(wal)/\($0)" }
        if let last = segments.last, network.roll(0.7) {
            // These bytes of a segment are in the record with the IDs.
            _ = member.disk.flipBit(of: last, at: .random(in: 36..<48, using: &rng), bit: .random(in: 0..<8, using: &rng))
        } else {
            for segment in segments { try? member.disk.remove(segment) }
            try? member.disk.syncDirectory(wal)
        }
    }

    func cutOff(_ member: SimulatedMember) {
        record("\(member.name) is cut off")
        for other in members where other !== member {
            network.cut(member.slot, other.slot)
            network.cut(other.slot, member.slot)
        }
    }

    private func play(_ script: JoiningPlan.Script) throws(Violation) {
        switch script {
        case .founderCutOff:
            cutOff(members[0])
            loseDisk(of: members[0])
            try run(until: now + .milliseconds(12_000))
        case .twoOfFive, .twoOfThree: for member in members.prefix(2) { loseDisk(of: member) }
        case .allDisks: for member in members { loseDisk(of: member) }
        case .damagedLog: damageLog(of: members[1])
        case .lostSector: try loseAcknowledgedWrite()
        case .onlyCopyLeft:
            damageLog(of: members[0])
            try wait("the log is set aside") { (try? members[0].files.newestCopy()) != nil }
            for member in members.dropFirst() { loseDisk(of: member) }
        case .survivorOfTwo:
            loseDisk(of: members[2])
            try wait("two voters are left") { members.prefix(2).allSatisfy { $0.state?.membership.voters.count == 2 } }
            cutOff(members[2])
            try run(until: now + .milliseconds(500))
            guard let leader = members.first(where: \.isLeader) else { return try require("a member leads", false) }
            try write(at: leader)
            loseDisk(of: leader)
        case .laggingSurvivor: try recoverLaggingVoter()
        case .outvotedSoundMember: try outvoteSoundMember()
        case .damagedBranch: try damageBranch()
        case .damagedLeader: try damageLeader()
        case .damagedFollower: try damageFollower()
        case .databaseAhead: try putDatabaseAhead()
        case .deletedLog: try deleteLog()
        case .forbiddingProxy: try forbidAll()
        case .returningVolume: try bringVolumeBack()
        case .mixedUpDirectories: try mixUpDirectories()
        case .forgottenForce: try forgetForceFlag()
        case .unknownOrigin: try forgetOrigins()
        case .silentLearner:
            loseDisk(of: members[3])
            try wait("a learner has started") { members[3].isRunning }
            cutOff(members[3])
            loseDisk(of: members[4])
            try wait("the other one is a voter") { members[4].isVoter }
        case .stalledLearner: try stall(joining: members[2])
        }
    }

    private func loseAcknowledgedWrite() throws(Violation) {
        try run(until: now + .milliseconds(500))
        let followers = members.filter { !$0.isLeader }
        guard let leader = members.first(where: \.isLeader) else { return try require("a member leads", false) }
        // The hole must not hit the first sector, without which the log would be damaged for certain.
        for _ in 0..<12 { try write(at: leader) }
        crash(followers[0], "power")
        try write(at: leader)
        // Keeps it down.
        leader.isRestartScheduled = true
        crash(leader, "power")
        loseLogSector(of: followers[1])
        try run(until: now + .milliseconds(10_000))
        try restart(leader.slot)
    }

    private func recoverLaggingVoter() throws(Violation) {
        loseDisk(of: members[2])
        try wait("a third voter is promoted") { members.contains { $0.state?.membership.member(members[2].id)?.isLearner == false } }
        guard let leader = members.first(where: \.isLeader), let lagging = members.prefix(2).first(where: { !$0.isLeader }) else {
            return try require("a member leads", false)
        }
        try require("one voter has not heard of the promotion", lagging.state?.membership.voters.count == 2)
        // Keeps it down.
        lagging.isRestartScheduled = true
        crash(lagging, "power")
        try run(until: now + .milliseconds(500))
        try write(at: leader)
        lagging.lostVoters = [leader.id]
        loseDisk(of: leader)
        try restart(lagging.slot)
    }

    private func write(at member: SimulatedMember) throws(Violation) {
        try send(.put(PutRequest(key: randomKey(), value: newValue())), of: member, timeout: Self.never)
        try wait("the write is acknowledged") { !operations.values.contains { $0.client < 0 } }
        try require("the write has succeeded", lastAcknowledged == now)
    }

    // MARK: Healing

    /// Whether all members have their places in one cluster, and know it. After harm, nothing may be left of that either.
    var isWhole: Bool {
        members.allSatisfy { member in
            guard let state = member.state, !member.isGateClosed, !member.marks.isAdded else { return false }
            // Its leader may yet show that it has lost entries which it had acknowledged.
            if state.replica.consensus.isLogInDoubt { return false }
            let isSound = state.finding == nil && state.mismatch == nil && state.condition.isConfirmed && state.alarms.members.isEmpty
            return state.membership.members.count == members.count
                && members.allSatisfy { state.membership.member($0.id)?.isLearner == isReplica($0) }
                && (!settings.harmsFiles || isSound && !member.harm.isUnproven && !member.harm.isUnchecked)
        }
    }

    private var survivors: [SimulatedMember] { members.filter { $0.state?.membership.clusterID == joining.clusterID } }

    private func keepsLog(_ id: MemberID) -> Bool { members.contains { $0.id == id && !$0.marks.isSpoilt } }

    var newestMembership: Membership? { survivors.compactMap(\.state).max { $0.appliedIndex < $1.appliedIndex }?.membership }

    /// Goes by the newest voters that a running member has applied. A change that only lost members knew to be committed helps nobody.
    func keepsMajority(without victim: SimulatedMember? = nil) -> Bool {
        // The promotion of a learner may already be in the log.
        let promoted = newestMembership?.members.filter { one in !members.contains { $0.id == one.id && isReplica($0) } } ?? []
        return keepsMajority(of: newestMembership?.voters ?? [], without: victim)
            && (victim == nil || !settings.harmsFiles || keepsMajority(of: promoted, without: victim))
    }

    private func keepsMajority(of voters: [ClusterMember], without victim: SimulatedMember?) -> Bool {
        // Lost records come back from the others, unless one of them is lost, too.
        let isAnyLost = victim != nil || !voters.allSatisfy { keepsLog($0.id) }
        let harmed = members.filter { $0 === victim || isAnyLost && $0.marks.hasLostRecords || victim != nil && $0.marks.isGivenUp }.map(
            \.id)
        return 2 * voters.count { keepsLog($0.id) && !harmed.contains($0.id) } > voters.count
    }

    /// - Returns: false if the cluster has lost too much to heal. The checkers of safety have then watched it try.
    private func awaitHealing() throws(Violation) -> Bool {
        var stuckSeconds = 0
        var givenUp: Set<MemberID> = []
        for _ in 0..<Self.healingSecondsMax {
            try run(until: now + .milliseconds(1000)) { isWhole }
            if isWhole { return true }
            if joining.isHistoryLost { return false }
            // A voter with a damaged log that the operator's recovery has removed waits, and asks for the deletion of its directory.
            for member in members where member.marks.isSpoilt && givenUp.contains(member.id) {
                if survivors.contains(where: { $0.state?.membership.removed.contains(member.id) == true }) { loseDisk(of: member) }
            }
            // A learner that asked for its promotion just after its founder was lost keeps its data, and the others wait.
            let clusters = Set(members.compactMap { $0.standing?.cluster?.id })
            let waitsForLostVoter =
                members.contains { $0.isLogInDoubt && !$0.marks.hasLostRecords } && members.contains { $0.isSearching }
            stuckSeconds = keepsMajority() && clusters.count == 1 && !waitsForLostVoter ? 0 : stuckSeconds + 1
            guard stuckSeconds == Self.patienceSeconds else { continue }
            stuckSeconds = 0
            if !callOperator() { return false }
            givenUp.formUnion(members.flatMap(\.lostVoters))
        }
        if needsBackup { return false }
        throw Violation(checker: "healing", text: "not all members are voters: \(summary)")
    }

    /// Does what the waiting members advise.
    /// - Returns: false if only a restore would help.
    private func callOperator() -> Bool {
        if startWithoutWaiting() { return true }
        if members.allSatisfy({ $0.standing.map { $0.holding == .nothing && $0.obstacle == nil } == true }) {
            counts.founderRestarts += 1
            crash(members[0], "restarted, so that it forgets the cluster that it has heard")
            return true
        }
        for survivor in survivors where survivor.isVoter {
            let voters = survivor.state?.membership.voters ?? []
            guard voters.count == 2, let lost = voters.first(where: { !keepsLog($0.id) }) else { continue }
            counts.recoveries += 1
            // A refusal has named a learner whose promotion ends the log, and no leader was elected since.
            let learners = counts.refusedRecoveries > 0 ? survivor.state?.membership.learners ?? [] : []
            survivor.lostVoters = Set([lost.id] + learners.map(\.id))
            shutDown(survivor)
            return true
        }
        return false
    }
}

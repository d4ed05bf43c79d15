// A run of a `JoiningPlan`: its faults, and the judgement whether the cluster heals.

import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

final class LossPlan: WorldPart {
    /// Each new voter takes up to seven seconds, and a recovery may leave four to add.
    private static let healingSecondsMax = 90
    /// The operator acts when the cluster has been unable to heal for this long, which is longer than a founder listens.
    private static let patienceSeconds = 8

    func run(_ plan: JoiningPlan) throws(Violation) {
        // The closures refer to the simulation.
        defer { (world.joining.actions, world.joining.continuations) = ([:], [:]) }
        if settings.setup.hasReplica { world.addMember(settings.members) }
        for member in members {
            // Otherwise it would count as a member that an operator has yet to start.
            member.incarnation = 1
            world.scheduleRestart(member)
        }
        world.exempts(.severalClusters, if: plan.hasSeveralClusters)
        switch plan {
        case .random:
            world.network.resetChance = Double.random(in: 0...0.003, using: &rng)
            world.scheduler.schedule(.fault, after: .milliseconds(.random(in: 0...20_000, using: &rng)))
            world.later(after: .milliseconds(.random(in: 0...20_000, using: &rng))) { [self] in strikeAtRandom() }
            try run(until: world.faultsEnd)
        case .byHand: try runByHand()
        case .harm: try world.harms.runHarm()
        case .mistakes, .mistakesByHand: return try world.mistakes.runMistakes()
        case .restores: return try world.disasters.runRestores()
        case .interrupt(let step, _):
            try run(until: world.faultsEnd) { world.counts.joiningSteps > step || world.isWhole }
            try run(until: now + .milliseconds(100))
        case .script(.secondBootstrap): return try play(.secondBootstrap)
        case .script(let script):
            try wait("all members are voters, and have served") { world.isWhole && world.lastAcknowledged > 0 }
            try play(script)
            // These end with damage that only an operator could mend.
            if [.outvotedSoundMember, .disputedCopy, .misledSource, .damagedBranch].contains(script) { return }
        }
        world.faults.heal()
        guard try awaitHealing() else {
            if plan == .byHand {
                throw Violation(checker: "healing", text: "a majority had its logs, but does not serve: \(world.summary)")
            }
            if plan != .harm || judge.needsBackup { throw .end(.needsBackup) }
            throw Violation(checker: "healing", text: "a majority had its files, but only a restore would help: \(world.summary)")
        }
        let healedAt = now
        try run(until: now + .milliseconds(UInt64(settings.servingSeconds) * 1000))
        let hasLateDamage: Bool = members.contains { $0.harm.hasHarmedCompaction && $0.state?.condition.damage != nil }
        if world.exempts(.harmedCompaction, if: hasLateDamage) { _ = try awaitHealing() }
        try run(until: now + .milliseconds(20_000)) { world.lastAcknowledged > healedAt }
        guard world.lastAcknowledged > healedAt, world.isWhole else {
            throw Violation(checker: "healing", text: "not for long: \(world.summary)")
        }
        world.areClientsPaused = true
        try run(until: now + .milliseconds(UInt64(settings.catchUpSeconds) * 1000))
        // Leases go on expiring.
        try run(until: now + .milliseconds(1000)) { Set(members.map { $0.state?.appliedIndex }).count == 1 }
        try judge.checkEnd()
        world.counts.healedClusters += 1
    }

    // MARK: Faults

    /// To be called at each step of a founding or a join.
    func reached(_ step: String, by member: SimulatedMember) {
        record("step \(world.counts.joiningSteps): \(member.name) \(step)")
        defer { world.counts.joiningSteps += 1 }
        switch settings.joining {
        case .interrupt(world.counts.joiningSteps, let blow): strike(blow, after: member)
        case .restores: world.disasters.strikeRecovery(after: member)
        case .random where !world.isHealed && world.network.roll(0.1):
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
        world.later(after: .random(in: 0...(.milliseconds(8)), using: &rng)) { [self] in
            switch blow {
            case .crash(let slot): world.crash(members[slot], "power")
            case .crashAll: for member in members { world.crash(member, "power") }
            case .loseDisk(let slot): if maySpoil(members[slot]) { world.loseDisk(of: members[slot]) }
            case .failPower: break
            }
        }
    }

    private func strikeAtRandom() {
        guard !world.isHealed else { return }
        world.later(after: .milliseconds(.random(in: 500...6000, using: &rng))) { [self] in strikeAtRandom() }
        let victims = members.shuffled(using: &rng)
        switch Int.random(in: 0..<100, using: &rng) {
        case 0..<20: if maySpoil(victims[0]) { world.loseDisk(of: victims[0]) }
        case 20..<30: for victim in victims.prefix(2) where maySpoil(victim) { world.loseDisk(of: victim) }
        case 30..<40:
            world.cutOff(victims[0])
            if maySpoil(victims[0]) { world.loseDisk(of: victims[0]) }
        case 40..<50: if victims[0].isVoter, maySpoil(victims[0]) { damageLog(of: victims[0]) }
        // The usual faults spare the members that search.
        case 50..<60: world.crash(victims[0], "power")
        case 60..<72:
            // The promise holds from three voters on.
            let stored = victims[0].state.flatMap { try? MembershipRows($0.replica.stateMachine.backend.fileReader) }
            let voters = stored.flatMap { try? Membership(clusterID: 0, localID: 0, rows: $0) }?.voters ?? []
            if victims[0].isVoter, voters.count >= 3, maySpoil(victims[0]) { loseLogSector(of: victims[0]) }
        case 72..<78: world.mistakes.answerWithWrongStatuses(for: .milliseconds(.random(in: 200...5000, using: &rng)))
        default:
            world.network.heal()
            record("network heals")
        }
    }

    /// Most random runs spare a majority of the voters, because they would otherwise soon have nothing left to heal.
    private func maySpoil(_ member: SimulatedMember) -> Bool {
        settings.joining != .random || settings.seed % 5 == 0 || world.keepsMajority(without: member)
    }

    private func damageLog(of member: SimulatedMember) {
        member.marks.isSpoilt = true
        world.crash(member, "its log is damaged")
        let wal = DataDirectory("d").wal
        let segments = ((try? member.disk.list(wal)) ?? []).filter { $0.hasSuffix(".wal") }.map { "\(wal)/\($0)" }
        if let last = segments.last, world.network.roll(0.7) {
            // These bytes of a segment are in the record with the IDs.
            _ = member.disk.flipBit(of: last, at: .random(in: 36..<48, using: &rng), bit: .random(in: 0..<8, using: &rng))
        } else {
            for segment in segments { try? member.disk.remove(segment) }
            try? member.disk.syncDirectory(wal)
        }
    }

    private func play(_ script: JoiningPlan.Script) throws(Violation) {
        switch script {
        case .founderCutOff:
            world.cutOff(members[0])
            world.loseDisk(of: members[0])
            try run(until: now + .milliseconds(12_000))
        case .twoOfFive, .twoOfThree: for member in members.prefix(2) { world.loseDisk(of: member) }
        case .allDisks: for member in members { world.loseDisk(of: member) }
        case .damagedLog: damageLog(of: members[1])
        case .lostSector, .lostSectorByHand, .lostSectorBesideGo: try loseAcknowledgedWrite(by: loseLogSector)
        case .emptiedMember, .emptiedMemberBesideGo: try loseAcknowledgedWrite { empty($0, isNew: false) }
        case .emptiedFounder, .emptiedFounderBesideGo: try loseAcknowledgedWrite { empty($0, isNew: true) }
        case .halfFilledFounder: try fillFounderByHalf()
        case .onlyCopyLeft:
            damageLog(of: members[0])
            try wait("the log is set aside") { (try? members[0].files.newestCopy()) != nil }
            for member in members.dropFirst() { world.loseDisk(of: member) }
        case .survivorOfTwo, .damagedOneOfTwo:
            world.loseDisk(of: members[2])
            try wait("two voters are left") { members.prefix(2).allSatisfy { $0.state?.membership.voters.count == 2 } }
            world.cutOff(members[2])
            try run(until: now + .milliseconds(500))
            guard let leader = members.first(where: \.isLeader) else { return try require("a member leads", false) }
            try write(at: leader)
            if script == .survivorOfTwo { world.loseDisk(of: leader) } else { damageLog(of: leader) }
        case .laggingSurvivor: try recoverLaggingVoter()
        case .outvotedSoundMember: try world.harms.outvoteSoundMember()
        case .disputedCopy: try world.harms.disputeCopy()
        case .misledSource: try world.harms.misleadSource()
        case .damagedBranch: try world.harms.damageBranch()
        case .damagedLeader: try world.harms.damageLeader()
        case .damagedFollower: try world.harms.damageFollower()
        case .databaseAhead: try world.harms.putDatabaseAhead()
        case .damagedLearner: try world.harms.damageLearnerAndVoter()
        case .deletedLog: try world.harms.deleteLog()
        case .forbiddingProxy: try world.mistakes.forbidAll()
        case .returningVolume: try world.mistakes.bringVolumeBack()
        case .mixedUpDirectories: try world.mistakes.mixUpDirectories()
        case .forgottenForce: try world.mistakes.forgetForceFlag()
        case .forceByHand: try world.mistakes.forceBesideMajority()
        case .secondBootstrap: try world.mistakes.bootstrapAgain()
        case .unknownOrigin: try world.mistakes.forgetOrigins()
        case .silentLearner:
            world.loseDisk(of: members[3])
            try wait("a learner has started") { members[3].isRunning }
            world.cutOff(members[3])
            world.loseDisk(of: members[4])
            try wait("the other one is a voter") { members[4].isVoter }
        case .stalledLearner: try world.scripts.stall(joining: members[2])
        }
    }

    private func loseAcknowledgedWrite(by harm: (SimulatedMember) -> Void) throws(Violation) {
        try run(until: now + .milliseconds(500))
        let followers = members.filter { !$0.isLeader }
        guard let leader = members.first(where: \.isLeader) else { return try require("a member leads", false) }
        // The hole must not hit the first sector, without which the log would be damaged for certain.
        for _ in 0..<12 { try write(at: leader) }
        world.crash(followers[0], "power")
        try write(at: leader)
        // Keeps it down.
        leader.isRestartScheduled = true
        world.crash(leader, "power")
        harm(followers[1])
        try run(until: now + .milliseconds(10_000))
        try world.restart(leader.slot)
    }

    private func recoverLaggingVoter() throws(Violation) {
        world.loseDisk(of: members[2])
        try wait("a third voter is promoted") { members.contains { $0.state?.membership.member(members[2].id)?.isLearner == false } }
        guard let leader = members.first(where: \.isLeader), let lagging = members.prefix(2).first(where: { !$0.isLeader }) else {
            return try require("a member leads", false)
        }
        try require("one voter has not heard of the promotion", lagging.state?.membership.voters.count == 2)
        // Keeps it down.
        lagging.isRestartScheduled = true
        world.crash(lagging, "power")
        try run(until: now + .milliseconds(500))
        try write(at: leader)
        lagging.lostVoters = [leader.id]
        world.loseDisk(of: leader)
        try world.restart(lagging.slot)
    }

    func write(at member: SimulatedMember, padding: Int = 40) throws(Violation) {
        try clients.send(
            .put(PutRequest(key: clients.randomKey(), value: clients.newValue(padding: padding))), of: member, timeout: Clients.never)
        try wait("the write is acknowledged") { !clients.operations.values.contains { $0.client < 0 } }
        try require("the write has succeeded", world.lastAcknowledged == now)
    }

    // MARK: Healing

    /// - Returns: false if the cluster has lost too much to heal. The checkers of safety have then watched it try.
    private func awaitHealing() throws(Violation) -> Bool {
        var stuckSeconds = 0
        var givenUp: Set<MemberID> = []
        for _ in 0..<Self.healingSecondsMax {
            try run(until: now + .milliseconds(1000)) { world.isWhole }
            if world.isWhole { return true }
            if world.joining.isHistoryLost { return false }
            // A voter with a damaged log that the operator's recovery has removed waits, until its directory is moved away.
            // So does a learner with a damaged log that has lost its place to another learner.
            for member in members where member.marks.isSpoilt {
                let isEvicted = !member.marks.wasVoter && !member.marks.isGivenUp && member.answers?.code == .memberRemoved
                guard isEvicted || givenUp.contains(member.id) else { continue }
                if world.survivors.contains(where: { $0.state?.membership.removed.contains(member.id) == true }) {
                    world.loseDisk(of: member)
                }
            }
            // A learner that asked for its promotion just after its founder was lost keeps its data, and the others wait.
            let clusters = Set(members.compactMap { $0.standing?.cluster?.id })
            let waitsForLostVoter =
                members.contains { $0.isLogInDoubt && !$0.marks.hasLostRecords } && members.contains(where: world.hasLostLog)
            stuckSeconds = world.keepsMajority() && clusters.count == 1 && !waitsForLostVoter ? 0 : stuckSeconds + 1
            guard stuckSeconds == Self.patienceSeconds else { continue }
            stuckSeconds = 0
            if !world.operating.callOperator() { return false }
            givenUp.formUnion(members.flatMap(\.lostVoters))
        }
        if judge.needsBackup { return false }
        throw Violation(checker: "healing", text: "not all members are voters: \(world.summary)")
    }
}

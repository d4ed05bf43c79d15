// Starts the process of a member in a `JoiningPlan`. It carries out the steps of `MemberStart`, as the server does.

import EtcdBackup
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
import Synchronization

extension World {
    var listedMembers: [ListedMember] { members.prefix(settings.members).map(\.listed) }

    func isReplica(_ member: SimulatedMember) -> Bool { settings.joining != nil && member.slot >= settings.members }

    /// Such a member ignores its own doubt, and tells nobody its log.
    func playsGo(_ member: SimulatedMember) -> Bool { settings.setup.hasGoMembers && !member.marks.hasLostRecords }

    /// Go etcd has no `auto`, so such a member restores no cluster by itself.
    func leadsAsGo(_ member: SimulatedMember) -> Bool { !member.announcesProtocol && !settings.setup.isAutomatic }

    /// The answer to other members.
    func standing(of member: SimulatedMember) -> Standing? {
        guard playsGo(member), var view = member.standing?.cluster else { return member.standing }
        (view.leader, view.origin, view.notesOrigins) = (0, nil, false)
        return Standing(name: "", number: 0, holding: .cluster(view), traits: nil)
    }

    func joinSettings(_ member: SimulatedMember) -> JoinSettings {
        let isAutomatic: Bool = settings.setup.isAutomatic && !member.marks.startsByHand
        let traits: MemberTraits = MemberTraits(learnersMax: settings.setup.learnersMax, wantsVote: isAutomatic && !isReplica(member))
        var flags: JoinSettings = JoinSettings(local: member.listed, token: "simulated", traits: traits, electionTimeout: .seconds(1))
        (flags.isAutomatic, flags.isReadReplica, flags.trustsPeers) = (isAutomatic, isReplica(member), true)
        flags.forcesNewCluster = member.hasForceFlag || settings.bug == .recoverByForce && !member.lostVoters.isEmpty
        flags.restoresItself = settings.joining == .restores
        flags.writesBackups = flags.restoresItself
        if settings.setup.hasRootPassword, settings.bug != .forgetRootPassword { flags.rootPassword = { .success("hash") } }
        return flags
    }

    func launch(_ member: SimulatedMember) throws(Violation) {
        guard !member.isUp, !member.marks.isHeld else { return }
        if member.disk.powerIsOff { member.disk = member.disk.crash(seed: rng.next()) }
        let flags: JoinSettings = joinSettings(member)
        try starting(member) {
            try prepareDirectory(of: member)
            if settings.bug == .forceAgain { try member.files.markForced(false) }
            let answers: WaitingAnswers = WaitingAnswers()
            (member.answers, member.start) = (answers, MemberStart(bootstrapSettings(member), flags, member.files, answers))
        }
        try continueStart(of: member, after: .nothing)
    }

    private func continueStart(of member: SimulatedMember, after result: StartStepResult) throws(Violation) {
        try starting(member) {
            let step: StartStep<Void>? = try member.start?.next(after: result, SimulatedStart(world: self, member: member))
            if member.id != 0, member.answers?.standing?.holding == .nothing { forgetID(of: member) }
            switch step {
            case .running, nil: member.start = nil
            case .waiting(.pause(let time)):
                later(on: member, after: VirtualTime(time)) { [self] in try continueStart(of: member, after: .nothing) }
            case .waiting(.ask(let targets)), .waiting(.check(let targets)):
                askForStandings(of: targets, by: member) { [self] in try continueStart(of: member, after: .standings(planted($0, member))) }
            case .waiting(.send(let request, let voter, let cluster)):
                if settings.bug == .takeFormerID, case .admission(let former?) = request.wish {
                    member.existingCluster = ExistingCluster(
                        id: cluster.id, members: [ClusterMember(id: former, peerURLs: [])], localID: former)
                    return try bootstrap(member)
                }
                send(request, to: voter, of: cluster, from: member) { [self] in try continueStart(of: member, after: .answer($0)) }
            }
        }
    }

    private func planted(_ heard: StandingRound, _ member: SimulatedMember) -> StandingRound {
        var round: StandingRound = settings.bug == .overlookMajority ? StandingRound() : heard
        for other in listedMembers {
            if settings.bug == .takeSilenceForNoData, round.answers[other] == nil {
                round.answers[other] = Standing(name: other.name, number: 1, holding: .nothing, traits: joinSettings(member).traits)
            }
            if settings.bug == .overlookCopies { round.answers[other]?.obstacle = nil }
        }
        if settings.bug == .overlookCopies { member.answers?.withSearch { $0?.settings.obstacle = nil } }
        return round
    }

    fileprivate func handle(_ notice: StartNotice, of member: SimulatedMember) throws(Violation) {
        record("\(member.name) \(notice)")
        switch notice {
        case .logDamaged(let damage):
            guard member.marks.isSpoilt || member.marks.hasLostRecords || member.hasDamage else {
                throw Violation(checker: "healing", text: "\(member.name) gives up sound files: \(damage)")
            }
            if !member.marks.isSpoilt, !member.marks.hasLostRecords { joining.logsLostToDatabases.insert(member.id) }
            member.marks.isSpoilt = true
        case .staysOut:
            guard member.marks.isGivenUp || member.marks.hasFormerData else {
                throw Violation(checker: "healing", text: "\(member.name) stays out, but no operator has removed it")
            }
        case .evicted, .setAside:
            counts.logsSetAside += 1
            losses.reached("has set its data aside", by: member)
        case .doubtSettled: counts.settledDoubts += 1
        case .founds:
            try judge.checkers.histories.founds(member.name)
            try judge.checkFounding(by: member)
            counts.foundings += 1
            if joining.haveClientsBegun { joining.isHistoryLost = true } else { losses.reached("founds a cluster", by: member) }
        case .joined: losses.reached("joins as a learner", by: member)
        case .restores:
            joining.clusters.hasRestoredItself = true
            disasters.interruptRestore(of: member)
        case .restored:
            try judge.checkers.histories.founds(member.name)
            counts.restores += 1
            member.marks.isRestoredAlone = true
            losses.reached("has restored the cluster", by: member)
        case .waitsToJoin(_, let finding, _): if member.slot == 0 { disasters.restores.blockage = finding?.cause }
        case .waitsForVoters, .forceIgnored, .removalWithdrawn: break
        }
    }

    /// A message for a former member still reaches its peer URL.
    func overhear(_ message: Message, from source: SimulatedMember) {
        guard let slot = judge.checkers.histories.slots[message.to], !network.isCut(source.slot, slot) else { return }
        members[slot].answers?.heardRaft(from: message.from)
    }

    /// To be called when the member has no files of its ID any more.
    func forgetID(of member: SimulatedMember) {
        for other in members { other.connections[member.id] = nil }
        network.forgetLinks(of: member.slot)
        (member.id, member.marks, member.harm, member.existingCluster) = (0, JoiningMarks(), HarmMarks(), nil)
    }

    /// To be called when the member has been started from its disk.
    func began(_ member: SimulatedMember, in cluster: ClusterID) throws(Violation) {
        if member.marks.isSpoilt { throw Violation(checker: "healing", text: "\(member.name) runs with a damaged log") }
        if member.marks.hasForeignData { throw Violation(checker: "identity", text: "\(member.name) runs with another member's data") }
        try judge.checkers.histories.started(member.id, in: member.slot)
        if cluster != joining.clusterID, !joining.earlierClusters.contains(cluster) {
            joining.earlierClusters.insert(joining.clusterID)
            joining.clusterID = cluster
            let histories: MemberHistories = judge.checkers.histories
            judge.checkers = Checkers()
            judge.checkers.histories = histories
        }
        if member.marks.hasUnreadDamage { judge.forgetPromises(of: member) }
        (member.lostVoters, member.marks.hasUnreadDamage, member.marks.refusal) = ([], false, nil)
    }

    func setBucketClock() { bucket.state.withLock { $0.now = now } }

    func openBackup(for member: SimulatedMember) throws -> BackupDirectory {
        setBucketClock()
        return try BackupDirectory(bucket, key: nil).adding(spool: SimulatedBackup.spool, in: member.disk)
    }

    /// The answer can be some seconds old, as that of the server's thread.
    func earlierBackup(for member: SimulatedMember, mayBeOld: Bool) -> BackupKnowledge {
        if let reading = member.backupReading, now < reading.until, mayBeOld { return reading.knowledge }
        let survey: BackupSurvey? = try? openBackup(for: member).survey(sharingSpool: true)
        let unread: BackupKnowledge = settings.bug == .takeUnreadBucketForEmpty ? .none : .unreachable("cannot read its bucket")
        let knowledge: BackupKnowledge = survey.map { BackupKnowledge($0, obstacle: "has a backup") } ?? unread
        member.backupReading = (knowledge, now + .milliseconds(.random(in: 2000...(survey == nil ? 2000 : 40_000), using: &rng)))
        return knowledge
    }

    func loseDisk(of member: SimulatedMember) {
        record("\(member.name) loses its disk")
        counts.lostDisks += 1
        judge.checkers.histories.lostDisk(of: member.slot)
        stop(member)
        forgetID(of: member)
        scheduleRestart(member)
        member.disk = SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
    }

    /// Whether all members have their places in one cluster, and know it. After harm, nothing may be left of that either.
    var isWhole: Bool {
        members.allSatisfy { member in
            guard let state = member.state, !member.isGateClosed, !member.marks.isAdded else { return false }
            // Only a leader can show that it has lost entries which it had acknowledged.
            if state.replica.consensus.isLogInDoubt || member.marks.hasLostRecords && state.raftStatus.lead == 0 { return false }
            let isSound = state.finding == nil && state.mismatch == nil && state.condition.isConfirmed && state.alarms.members.isEmpty
            return state.membership.members.count == members.count
                && members.allSatisfy { state.membership.member($0.id)?.isLearner == isReplica($0) }
                && (!settings.harmsFiles || isSound && !member.harm.isUnproven && !member.harm.isUnchecked)
        }
    }

    var survivors: [SimulatedMember] { members.filter { $0.state?.membership.clusterID == joining.clusterID } }

    func keepsLog(_ id: MemberID) -> Bool { members.contains { $0.id == id && !$0.marks.isSpoilt } }

    /// Whether the member itself says so. With `auto` it searches then, and without it, it refuses to start.
    func hasLostLog(_ member: SimulatedMember) -> Bool {
        member.isSearching || settings.harmsFiles && !settings.setup.isAutomatic && member.marks.refusal?.needsReplacement == true
    }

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
}

private struct SimulatedStart: StartHost {
    let world: World
    let member: SimulatedMember

    var now: Instant { world.clock(member) }
    var circumstances: Circumstances { Circumstances(name: member.name, others: .unknown) }
    func listedMembers() -> [ListedMember] { world.listedMembers }
    func earlierBackup(mayBeOld: Bool) -> BackupKnowledge {
        world.settings.joining == .restores ? world.earlierBackup(for: member, mayBeOld: mayBeOld) : .none
    }
    func openBackup() throws -> BackupDirectory { try world.openBackup(for: member) }
    func room() -> DiskRoom? { nil }
    func randomNumber(in range: ClosedRange<UInt64>) -> UInt64 { .random(in: range, using: &world.rng) }
    func report(_ notice: StartNotice) { world.checking { () throws(Violation) in try world.handle(notice, of: member) } }

    func firstCluster() -> FirstCluster {
        let first: FirstCluster = world.firstCluster(of: member)
        guard world.settings.joining == .mistakesByHand, case .new(let listed, let token) = first,
            let id = try? NewCluster(listed, token: token, localName: member.name).identity.memberID
        else { return first }
        // The server refuses `new` if another member has seen this one run. The operator then starts it with `existing`.
        let witness: MemberState? = world.members.lazy.filter { !world.network.isCut($0.slot, member.slot) }.compactMap(\.state).first {
            $0.membership.member(id)?.clientURLs.isEmpty == false
        }
        return witness.map {
            .existing(ExistingCluster(id: $0.identity.id, members: $0.membership.members, localID: id, origin: $0.identity.origin))
        } ?? first
    }

    func bootstrap(_ settings: BootstrapSettings) throws -> StartOutcome<Void> {
        // The checkers follow one history, so the run ends here.
        if world.joining.isHistoryLost { return .ready(()) }
        var chosen: BootstrapSettings = settings
        if world.settings.bug == .ignoreDoubt || world.playsGo(member) { chosen.doubtPolicy = .ignore }
        if world.settings.bug == .voteBesideGo, case .provisional(let floor, _) = chosen.doubtPolicy {
            chosen.doubtPolicy = .settled(floor)
        }
        return try world.bootstrap(member, chosen)
    }
}

extension SimulatedMember {
    var files: MemberDirectory { MemberDirectory(Self.directory, disk) }
    var listed: ListedMember { ListedMember(name: name, peerURLs: [peerURL]) }
    /// Whether its process runs, be it only to wait.
    var isUp: Bool { isRunning || start != nil }
    var isSearching: Bool { answers?.withSearch { $0 != nil } == true }
    var isVoter: Bool { state?.membership.local?.isLearner == false }
    var isGateClosed: Bool { process?.keeper?.isGateClosed == true }
    /// Its answer to other members.
    var standing: Standing? { isRunning ? process?.keeper?.standing : answers?.standing }
}

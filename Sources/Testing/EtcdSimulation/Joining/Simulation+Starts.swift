// Starts the process of a member in a `JoiningPlan`. With `auto`, it carries out the steps of `AutomaticStart`, as the server does.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk

extension Simulation {
    var listedMembers: [ListedMember] { members.prefix(settings.members).map(\.listed) }

    func isReplica(_ member: SimulatedMember) -> Bool { settings.joining != nil && member.slot >= settings.members }

    func joinSettings(_ member: SimulatedMember) -> JoinSettings {
        let isAutomatic: Bool = settings.setup.isAutomatic && !member.marks.startsByHand
        let traits: MemberTraits = MemberTraits(learnersMax: settings.setup.learnersMax, wantsVote: isAutomatic && !isReplica(member))
        var flags: JoinSettings = JoinSettings(local: member.listed, token: "simulated", traits: traits, electionTimeout: .seconds(1))
        (flags.isAutomatic, flags.isReadReplica, flags.trustsPeers) = (isAutomatic, isReplica(member), true)
        flags.forcesNewCluster = member.hasForceFlag || settings.bug == .recoverByForce && !member.lostVoters.isEmpty
        flags.restoresItself = settings.joining == .restores
        if settings.setup.hasRootPassword, settings.bug != .forgetRootPassword { flags.rootPassword = { .success("hash") } }
        return flags
    }

    func launch(_ member: SimulatedMember) throws(Violation) {
        guard !member.isUp, !member.marks.isHeld else { return }
        if member.disk.powerIsOff { member.disk = member.disk.crash(seed: rng.next()) }
        let flags: JoinSettings = joinSettings(member)
        guard flags.isAutomatic else { return try start(member) }
        try starting(member) {
            try prepareDirectory(of: member)
            if settings.bug == .forceAgain { try member.files.markForced(false) }
            let answers: WaitingAnswers = WaitingAnswers()
            (member.answers, member.start) = (answers, AutomaticStart(bootstrapSettings(member), flags, member.files, answers))
        }
        try continueStart(of: member, after: .nothing)
    }

    private func continueStart(of member: SimulatedMember, after result: StartStepResult) throws(Violation) {
        try starting(member) {
            let step: StartStep<Void>? = try member.start?.next(after: result, SimulatedStart(simulation: self, member: member))
            if member.id != 0, member.answers?.standing?.holding == .nothing { forgetID(of: member) }
            switch step {
            case .running, nil: member.start = nil
            case .pause(let time): later(on: member, after: VirtualTime(time)) { [self] in try continueStart(of: member, after: .nothing) }
            case .ask(let targets), .check(let targets):
                askForStandings(of: targets, by: member) { [self] in try continueStart(of: member, after: .standings(planted($0, member))) }
            case .send(let request, let voter, let cluster):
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
        var round: StandingRound = heard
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
            if !member.marks.isSpoilt, !member.marks.hasLostRecords { member.marks.hasDatabaseCostLog = true }
            member.marks.isSpoilt = true
        case .staysOut:
            guard member.marks.isGivenUp || member.marks.hasFormerData else {
                throw Violation(checker: "healing", text: "\(member.name) stays out, but no operator has removed it")
            }
        case .evicted, .setAside:
            counts.logsSetAside += 1
            reached("has set its data aside", by: member)
        case .doubtSettled: counts.settledDoubts += 1
        case .founds:
            try checkers.histories.founds(member.name)
            try checkFounding(by: member)
            counts.foundings += 1
            if joining.haveClientsBegun { joining.isHistoryLost = true } else { reached("founds a cluster", by: member) }
        case .joined: reached("joins as a learner", by: member)
        case .restores: interruptRestore(of: member)
        case .restored:
            try checkers.histories.founds(member.name)
            counts.restores += 1
            member.marks.isRestoredAlone = true
            reached("has restored the cluster", by: member)
        case .waitsToJoin(_, let finding, _): if member.slot == 0 { restores.blockage = finding?.cause }
        case .waitsForVoters, .forceIgnored, .removalWithdrawn: break
        }
    }

    /// A message for a former member still reaches its peer URL.
    func overhear(_ message: Message, from source: SimulatedMember) {
        guard let slot = checkers.histories.slots[message.to], !network.isCut(source.slot, slot) else { return }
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
        try checkers.histories.started(member.id, in: member.slot)
        if cluster != joining.clusterID, !joining.earlierClusters.contains(cluster) {
            joining.earlierClusters.insert(joining.clusterID)
            joining.clusterID = cluster
            let histories: MemberHistories = checkers.histories
            checkers = Checkers()
            checkers.histories = histories
        }
        if member.marks.hasUnreadDamage { forgetPromises(of: member) }
        (member.lostVoters, member.marks.hasUnreadDamage, member.marks.refusal) = ([], false, nil)
    }
}

private struct SimulatedStart: StartHost {
    let simulation: Simulation
    let member: SimulatedMember

    var now: Instant { simulation.clock(member) }
    var circumstances: Circumstances { Circumstances(name: member.name, others: .unknown) }
    func listedMembers() -> [ListedMember] { simulation.listedMembers }
    func earlierBackup() -> BackupKnowledge { simulation.settings.joining == .restores ? simulation.earlierBackup(for: member) : .none }
    func openBackup() -> BackupDirectory { simulation.openBackup() }
    func room() -> DiskRoom? { nil }
    func randomNumber(in range: ClosedRange<UInt64>) -> UInt64 { .random(in: range, using: &simulation.rng) }
    func report(_ notice: StartNotice) { simulation.checking { () throws(Violation) in try simulation.handle(notice, of: member) } }

    func bootstrap(_ settings: BootstrapSettings) throws {
        // The checkers follow one history, so the run ends here.
        if simulation.joining.isHistoryLost { return }
        var chosen: BootstrapSettings = settings
        if simulation.settings.bug == .ignoreDoubt { chosen.doubtPolicy = .ignore }
        try simulation.bootstrap(member, chosen)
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

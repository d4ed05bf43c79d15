// The start of a member with `--initial-cluster-state=auto` or `join`. With sound data that `DataOwnership` allows, it starts as any other.
// Otherwise it waits here until `LogDoubt` lets it start, or `ClusterSearch` lets it found, restore or join a cluster.
//
// The host calls `next`, carries out the step, and calls `next` with its result, until the member runs. The calls block on files.

package import EtcdBackup
package import EtcdBase
package import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO
package import EtcdMember
import EtcdMembership
package import EtcdReplica
import EtcdRestore

/// Whether a backup shows that this is no first start. The texts are those of `Standing.obstacle`.
package enum BackupKnowledge: Sendable {
    case none
    case found(String, BackupSurvey)
    /// Nothing shows a client's data. That forbids no founding, but `--auto-restore` first looks for users and leases, which the files of
    /// earlier releases do not show.
    case unused(BackupSurvey)
    /// The files are there, but do not open, for instance without their key.
    case unreadable(String)
    /// A bucket has not answered yet. That never counts as an empty one.
    case unknown(String)
    /// It has failed to answer, perhaps also to the writers.
    case unreachable(String)

    /// - Parameter obstacle: what the member says if a client has written to the backed-up cluster.
    package init(_ survey: BackupSurvey, obstacle: String) {
        self = survey.isOfUsedCluster ? .found(obstacle, survey) : survey.hasHistory ? .unused(survey) : .none
    }
}

package protocol StartHost {
    associatedtype Running

    var now: Instant { get }
    /// Of `--initial-cluster`, or of the SRV records as they are now.
    func listedMembers() throws -> [ListedMember]
    /// Is asked in each round. The host has to keep reading until it has found a backup, and with `--auto-restore` after that, too.
    /// - Parameter mayBeOld: false if the member is about to found a cluster.
    func earlierBackup(mayBeOld: Bool) -> BackupKnowledge
    /// For one attempt to restore it.
    func openBackup() throws -> BackupDirectory
    /// What the flags say about the member.
    var circumstances: Circumstances { get }
    /// Nil if it is unknown.
    func room() -> DiskRoom?
    func randomNumber(in range: ClosedRange<UInt64>) -> UInt64
    /// Runs `Bootstrap`, which reads or creates the data.
    func bootstrap(_ settings: BootstrapSettings) throws -> Running
    func report(_ notice: StartNotice)
}

package enum StartStep<Running> {
    case running(Running)
    /// The result is `standings`.
    case ask([ListedMember])
    /// The same for a member that does not wait, so the ports for clients stay as they are.
    case check([ListedMember])
    /// The result is `answer`.
    case send(JoinRequest, to: ListedMember, of: ClusterIdentity)
    case pause(Duration)
}

package enum StartStepResult: Sendable {
    /// For the first call, and after a pause.
    case nothing
    case standings(StandingRound)
    /// Nil if there was none.
    case answer(JoinAnswer?)
}

/// `DataOwnership` forbids the start.
package struct ForeignData: Error, CustomStringConvertible {
    package let description: String
    package let isOfForce: Bool
}

package final class AutomaticStart {
    /// The pause between two rounds of questions. It is short at first, because the others usually start at the same time.
    private static let pauses: (first: Duration, later: Duration, after: Duration) = (.milliseconds(400), .seconds(1), .seconds(30))

    private enum Phase {
        case beginning
        case checking(DataOwnership)
        case inDoubt(LogDoubt, cause: String)
        /// - Parameter assuredBy: the voter that has confirmed the removal after a read index, just before this round.
        case stayingOut(RemovalClaim?, assuredBy: ListedMember?)
        case seekingAssurance(RemovalClaim, of: ListedMember)
        case searching(since: Instant)
        /// The last round before the restored database gets its log.
        case confirming(PreparedRestore, since: Instant)
        /// - Parameter gate: that of the voter's cluster.
        case asking(ListedMember, ClusterIdentity, JoinRequest, gate: Gate?, since: Instant)
    }

    /// Gets the cluster that a new log belongs to.
    package private(set) var settings: BootstrapSettings
    private let flags: JoinSettings
    private let files: MemberDirectory
    private let answers: WaitingAnswers
    private var phase: Phase = .beginning
    /// Why the files must be set aside before the member joins.
    private var damage: String?
    /// See `MemberDirectory.storedMemberCount`. It is read only beside `damage`.
    private var storedMemberCount: Int?
    /// Whether the search does not know yet if there is a backup, or has to follow it.
    private var awaitsBackup: Bool = false
    /// Whether the search has seen one. A volume that is gone for a moment must not lead to an empty cluster.
    private var hasFoundBackup: Bool = false
    /// Whether the files of the backup do not open.
    private var isBackupUnreadable: Bool = false
    /// That of the command which the member names.
    private var restoreToken: String?
    /// Nil without `--auto-restore`.
    private var restore: AutomaticRestore?
    private var repeats: RepeatFilter = RepeatFilter()

    package init(_ settings: BootstrapSettings, _ flags: JoinSettings, _ files: MemberDirectory, _ answers: WaitingAnswers) {
        (self.settings, self.flags, self.files, self.answers) = (settings, flags, files, answers)
        restore = flags.restoresItself ? AutomaticRestore(flags, files) : nil
    }

    package func next<Host: StartHost>(after result: StartStepResult, _ host: Host) throws -> StartStep<Host.Running> {
        // An operator has restored the directory without stopping this member.
        if case .searching = phase, damage == nil, try files.isRestored {
            answers.withSearch { $0 = nil }
            answers.explain("waiting for a leader")
            phase = .beginning
        }
        switch phase {
        case .searching(let begun), .asking(_, _, _, _, let begun):
            // Founding or joining would spoil what the operator is restoring.
            guard let obstacle = try files.unfinishedRestore() else { break }
            phase = .searching(since: begun)
            return wait("unless etcdutl is still running: " + obstacle.text(files.layout), begun, host)
        default: break
        }
        return switch (phase, result) {
        case (.beginning, _): try begin(host)
        case (.checking(let ownership), .standings(let round)): try open(ownership, after: round, host)
        case (.checking(let ownership), _): .check(ownership.targets)
        case (.inDoubt(let doubt, let cause), .standings(let round)): try settle(doubt, cause, round, host)
        case (.inDoubt(let doubt, _), _): .ask(doubt.targets)
        case (.stayingOut(let claim, let voter), _): try stayOut(claim, assuredBy: voter, after: result, host)
        case (.seekingAssurance(let claim, let voter), .answer(.removed)): try stayOut(claim, assuredBy: voter, after: .nothing, host)
        case (.seekingAssurance(let claim, _), _): waitOutside(claim, host)
        case (.searching(let begun), .standings(let round)): try decide(round, begun, host)
        case (.confirming(let prepared, let begun), .standings(let round)): try decide(round, begun, prepared: prepared, host)
        case (.confirming, _): .ask(targets)
        case (.asking(let voter, let cluster, let request, let gate, let begun), .answer(let answer)):
            try answered(answer, request, by: voter, of: cluster, gate: gate ?? .ofOpenCluster, begun, host)
        case (.searching(let begun), _), (.asking(_, _, _, _, let begun), _): askAround(begun, host)
        }
    }

    // MARK: Data and flags

    private func begin<Host: StartHost>(_ host: Host) throws -> StartStep<Host.Running> {
        if !flags.forcesNewCluster {
            try files.markForced(false)
        } else if try files.has(.forced) {
            host.report(.forceIgnored)
            settings.forcesNewCluster = false
        } else {
            settings.forcedOrigin = ClusterOrigin(randomNumber(host))
        }
        guard let stored = files.storedMembership else { return try open(unless: nil, host) }
        let ownership: DataOwnership = DataOwnership(
            stored, origin: files[.origin(cluster: stored.clusterID, member: stored.localID)], local: flags.local,
            forcesNewCluster: settings.forcesNewCluster)
        if let reason = ownership.refusal(listsOthers: flags.listsOthers) { return try open(unless: reason, host) }
        phase = .checking(ownership)
        return .check(ownership.targets)
    }

    private func open<Host: StartHost>(
        _ ownership: DataOwnership, after round: StandingRound, _ host: Host
    ) throws -> StartStep<Host.Running> {
        let reason: String? = ownership.refusalOfForce(round.answers)
        // A supervisor would repeat the start until one of the others happens to be down.
        if reason != nil { try files.markForced(true) }
        let foreign = ownership.refusal(round.answers)
        return try open(unless: foreign ?? reason, isOfForce: foreign == nil, host)
    }

    private func open<Host: StartHost>(unless refusal: String?, isOfForce: Bool = false, _ host: Host) throws -> StartStep<Host.Running> {
        if let refusal {
            throw ForeignData(
                description: "cannot use \(settings.directory.path): \(refusal). The data are unchanged", isOfForce: isOfForce)
        }
        return try open(policy: flags.isReadReplica ? .askAsVoter : .ask, host)
    }

    private func open<Host: StartHost>(policy: DoubtPolicy, _ host: Host) throws -> StartStep<Host.Running> {
        var restart: BootstrapSettings = settings
        restart.doubtPolicy = policy
        restart.listsOthers = flags.listsOthers
        switch try files.start(restart, didSetAside: { host.report(.evicted(copy: $0)) }, bootstrap: host.bootstrap) {
        case .running(let running):
            // If the member crashes before this, it is still alone, and forcing it again does no harm.
            try files.markForced(flags.forcesNewCluster)
            return .running(running)
        case .searching(let found):
            damage = found
            return try beginSearch(host)
        case .stayingOut(let claim):
            answers.answer(
                with: Standing(name: flags.local.name, number: claim?.member ?? 0, holding: .removedMember, traits: flags.traits))
            return waitOutside(claim, host)
        case .inDoubt(let log):
            let doubt: LogDoubt = LogDoubt(
                log, origin: files[.origin(cluster: log.membership.clusterID, member: log.membership.localID)],
                name: flags.local.name, traits: flags.traits, electionTimeout: flags.electionTimeout, now: host.now)
            answers.answer(with: doubt.standing)
            phase = .inDoubt(doubt, cause: log.cause)
            return .ask(doubt.targets)
        }
    }

    private func settle<Host: StartHost>(
        _ asked: LogDoubt, _ cause: String, _ round: StandingRound, _ host: Host
    ) throws -> StartStep<Host.Running> {
        var doubt: LogDoubt = asked
        switch doubt.decide(round.answers, now: host.now) {
        case .start(let policy):
            if policy != .ignore { host.report(.doubtSettled(cause: cause)) }
            answers.explain("waiting for a leader")
            answers.answer(with: nil)
            return try open(policy: policy, host)
        case .wait(let text):
            let (reason, finding): (String, Finding) = (round.adding(failuresOf: asked.targets, to: text), LogDoubt.finding(cause))
            answers.explain("\(LogDoubt.problem): \(cause); \(reason); \(finding.remedy.line)")
            if repeats.admits(reason, now: host.now) { host.report(.waitsForVoters(finding, reason: reason)) }
            phase = .inDoubt(doubt, cause: cause)
            return .pause(Self.pauses.first)
        }
    }

    // MARK: A removed member

    /// Waits until the operator has deleted the data, or the voters' answers end the claim.
    private func stayOut<Host: StartHost>(
        _ noted: RemovalClaim?, assuredBy assurer: ListedMember?, after result: StartStepResult, _ host: Host
    ) throws -> StartStep<Host.Running> {
        if try files.isDeleted() {
            answers.answer(with: nil)
            try files.disk.createDirectory(files.layout.path, mode: 0o700)
            return try beginSearch(host)
        }
        guard var claim = noted else { return waitOutside(nil, host) }
        guard case .standings(let round) = result else {
            phase = .stayingOut(claim, assuredBy: assurer)
            return .ask(claim.targets)
        }
        claim.hear(round.answers, wasRefused: false)
        let voters: [ListedMember] = claim.witnesses(withSuccessorOf: flags.local, round.answers)
        if !claim.leavesNoQuorum {
            host.report(.removalWithdrawn)
            try files.remove(.standing)
        } else if voters.contains(where: { $0 == assurer }) {
            try files.write(.standing, .evicted)
        } else {
            guard !voters.isEmpty else { return waitOutside(claim, host) }
            let voter: ListedMember = voters[Int(host.randomNumber(in: 0...UInt64(voters.count - 1)))]
            phase = .seekingAssurance(claim, of: voter)
            // The voter also calls this member's peer URL, which shows that the successor does not run there.
            let request: JoinRequest = JoinRequest(
                .assurance, asker: flags.local, number: claim.member, token: flags.token, traits: flags.traits)
            return .send(request, to: voter, of: claim.cluster)
        }
        answers.answer(with: nil)
        answers.explain("waiting for a leader")
        return try open(unless: nil, host)
    }

    private func waitOutside<Host: StartHost>(_ claim: RemovalClaim?, _ host: Host) -> StartStep<Host.Running> {
        let reason: String =
            claim.map {
                "this member was removed according to \($0.witnessLabels.joined(separator: " and ")), and stays out while that is so; "
                    + Remedy.advice(.memberSaidToBeRemoved(settings.directory.member))
            } ?? "this member was removed, and stays out as long as it has its data; "
            + Remedy.advice(.removedMember(settings.directory.member))
        answers.explain(reason, .memberRemoved)
        if repeats.admits(reason, now: host.now) { host.report(.staysOut(reason: reason)) }
        phase = .stayingOut(claim, assuredBy: nil)
        return .pause(Self.pauses.later)
    }

    // MARK: The search

    /// Raft has no member 0, and uses the two highest IDs itself.
    private func randomNumber(_ host: some StartHost) -> UInt64 { host.randomNumber(in: 1...UInt64.max - 2) }

    private func beginSearch<Host: StartHost>(_ host: Host) throws -> StartStep<Host.Running> {
        if let damage {
            host.report(.logDamaged(damage))
            storedMemberCount = files.storedMemberCount
        }
        let listed: [ListedMember] = flags.usesRecords ? [] : try host.listedMembers()
        var search: ClusterSearch.Settings = ClusterSearch.Settings(
            local: listed.first { $0.name == flags.local.name } ?? flags.local, listed: listed,
            mayFound: flags.mayFound && !flags.usesRecords && !flags.isReadReplica, token: flags.token, traits: flags.traits,
            electionTimeout: flags.electionTimeout)
        search.noBootstrapReason = flags.noBootstrapReason
        search.obstacle = try files.newestCopy().map(Standing.obstacle(ofCopy:))
        awaitsBackup = search.obstacle == nil
        if awaitsBackup { noteBackup(in: &search, host) }
        if restore != nil, damage == nil { try files.removeLeftovers() }
        search.wantsRoot = flags.rootPassword != nil
        (search.hasDamagedLog, search.comparesNames) = (damage != nil, !flags.usesRecords)
        search.wasJoining = try !flags.isReadReplica && files.read(.standing) == .learner
        let (number, begun): (UInt64, Instant) = (randomNumber(host), host.now)
        answers.withSearch { $0 = ClusterSearch(search, number: number, now: begun) }
        return askAround(begun, host)
    }

    private func noteBackup(in search: inout ClusterSearch.Settings, _ host: some StartHost) {
        let mayFound = search.obstacle == nil && answers.withSearch { $0?.hasFoundNobody == true }
        let knowledge: BackupKnowledge = host.earlierBackup(mayBeOld: !mayFound)
        var survey: BackupSurvey?
        switch knowledge {
        case .none where hasFoundBackup, .unused where hasFoundBackup:
            search.obstacle = "has seen a backup of an earlier cluster, which is gone now; to start empty, start the member again"
        case .unused(let found) where restore != nil && search.wouldFound:
            survey = found
            search.obstacle = "has the backup of a cluster without keys, and has not looked for its users yet"
        case .none, .unused: search.obstacle = nil
        case .unknown(let text): search.obstacle = text
        case .unreachable(let text):
            search.obstacle = text
            restore?.noteOutage(now: host.now)
        case .unreadable(let text): (search.obstacle, hasFoundBackup) = (text, true)
        case .found(let text, let found): (search.obstacle, survey, hasFoundBackup) = (text, found, true)
        }
        if hasFoundBackup { awaitsBackup = restore != nil }
        isBackupUnreadable = if case .unreadable = knowledge { true } else { false }
        if isBackupUnreadable { restore?.noteOutage(now: host.now) }
        restore?.note(survey, now: host.now)
        if restore?.isEmpty == true { (search.obstacle, survey) = (nil, nil) }
        // An empty cluster is the restore of an empty backup.
        search.noBootstrapReason = restore?.isEmpty == true ? nil : flags.noBootstrapReason
        // The command would fail where the member has.
        search.backup = (restore?.obstacle == nil ? survey?.revision : nil).map { revision in
            let token: String = restoreToken ?? "restored-" + hexadecimal(randomNumber(host))
            restoreToken = token
            return (revision, host.circumstances.restoreCommand(token: token) + (survey?.onlyUsedHistory.map { " --history=" + $0 } ?? ""))
        }
        (search.backupEnd, search.restore) = (try? survey?.newest.get(), restore?.offer(now: host.now))
    }

    private var targets: [ListedMember] { answers.withSearch { $0?.targets ?? [] } }

    private func askAround<Host: StartHost>(_ begun: Instant, _ host: Host) -> StartStep<Host.Running> {
        phase = .searching(since: begun)
        if awaitsBackup, var settings = answers.withSearch({ $0?.settings }) {
            noteBackup(in: &settings, host)
            answers.withSearch { $0?.settings = settings }
        }
        // The records change while members start.
        if flags.usesRecords {
            do {
                let listed: [ListedMember] = try host.listedMembers()
                answers.withSearch { $0?.settings.listed = listed }
            } catch {
                return wait("waiting for the SRV records (\(error))", begun, host)
            }
        }
        return .ask(targets)
    }

    private func decide<Host: StartHost>(
        _ round: StandingRound, _ begun: Instant, prepared: PreparedRestore? = nil, _ host: Host
    ) throws -> StartStep<Host.Running> {
        let (asked, room, now): ([ListedMember], DiskRoom?, Instant) = (targets, host.room(), host.now)
        let decision: (step: ClusterSearch.Step, local: ListedMember)? = answers.withSearch { search in
            search?.settings.room = room
            guard let local = search?.settings.local, let step = search?.decide(round.answers, now: now) else { return nil }
            if case .found = step { search = nil }
            if case .restore = step, prepared != nil { search = nil }
            return (step, local)
        }
        guard let decision else { preconditionFailure("the search has ended") }
        if let prepared {
            if case .restore(let gate) = decision.step { return try complete(prepared, gate: gate, host) }
            try prepared.staged.abandon()
            phase = .searching(since: begun)
        }
        switch decision.step {
        case .restore: return try prepareRestore(as: decision.local, begun, host)
        case .wait(let text): return wait(round.adding(failuresOf: asked, to: text), begun, host)
        case .ask(let voter, let cluster, let request):
            phase = .asking(voter, cluster, request, gate: round.answers[voter]?.gate, since: begun)
            return .send(request, to: voter, of: cluster)
        case .setAside:
            if let found = damage.take() { try setAside(found, host) }
            return askAround(begun, host)
        case .found(let gate):
            _ = try flags.rootPassword?().get()
            host.report(.founds(votersAwaited: gate.voters))
            try files.apply(.bootstrap(gate, hasForceFlag: flags.forcesNewCluster))
            settings.isNewCluster = true
            settings.initialMembers = [(decision.local.name, decision.local.peerURLs)]
            settings.token = hexadecimal(randomNumber(host)) + hexadecimal(randomNumber(host))
            return .running(try host.bootstrap(settings))
        }
    }

    private func prepareRestore<Host: StartHost>(as local: ListedMember, _ begun: Instant, _ host: Host) throws -> StartStep<Host.Running> {
        answers.explain("restoring the cluster from the backup")
        host.report(.restores)
        let cluster = try NewCluster(
            [(local.name, local.peerURLs)], token: hexadecimal(randomNumber(host)) + hexadecimal(randomNumber(host)), localName: local.name)
        let plan = Restore(cluster, random: randomNumber(host))
        guard let prepared = restore?.prepare(plan, settings, host) else { return askAround(begun, host) }
        phase = .confirming(prepared, since: begun)
        return .ask(targets)
    }

    private func complete<Host: StartHost>(_ prepared: PreparedRestore, gate: Gate, _ host: Host) throws -> StartStep<Host.Running> {
        guard restore?.complete(prepared, gate: gate, now: host.now) == true else {
            return try beginSearch(host)
        }
        host.report(
            .restored(history: prepared.history, revision: prepared.staged.state.revision, raisedTo: prepared.staged.raisedRevision))
        answers.explain("waiting for a leader")
        return try begin(host)
    }

    private func answered<Host: StartHost>(
        _ answer: JoinAnswer?, _ request: JoinRequest, by voter: ListedMember, of cluster: ClusterIdentity, gate: Gate, _ begun: Instant,
        _ host: Host
    ) throws -> StartStep<Host.Running> {
        let fresh: UInt64 = randomNumber(host)
        answers.withSearch { $0?.answered(answer, freshNumber: fresh) }
        switch answer {
        case .refused(let text, let isRemoved):
            defer { if isRemoved { answers.explain(answers.reason, .memberRemoved) } }
            return wait("\(voter.label) \(text)", begun, host)
        case .removed: return wait("\(voter.label) has removed this member's new ID; asking again", begun, host)
        case nil: return wait("waiting for an answer from \(voter.label)", begun, host)
        case .granted(let members, let removed):
            if let found = damage.take() {
                try setAside(found, host)
                return askAround(begun, host)
            }
            answers.withSearch { $0 = nil }
            answers.explain("catching up with the cluster \(hexadecimal(cluster.id)) as a learner")
            try files.apply(.join(gate.ofJoiningMember, hasForceFlag: flags.forcesNewCluster))
            host.report(.joined(cluster.id, as: request.number))
            (settings.isNewCluster, settings.existingCluster) = (
                false, ExistingCluster(id: cluster.id, members: members, localID: request.number, origin: cluster.origin)
            )
            settings.existingCluster?.removed = removed
            return .running(try host.bootstrap(settings))
        }
    }

    private func setAside(_ damage: String, _ host: some StartHost) throws {
        guard let path = try files.apply(.setAside(as: .damaged(reason: damage))) else { return }
        host.report(.setAside(copy: path, damage: damage))
        (awaitsBackup, restore) = (false, nil)
        answers.withSearch { search in
            search?.settings.hasDamagedLog = false
            search?.settings.obstacle = Standing.obstacle(ofCopy: path)
            search?.settings.backup = nil
            search?.settings.backupEnd = nil
            search?.settings.restore = nil
        }
    }

    /// The finding of a member with a damaged log that nobody will ever admit. It goes on waiting all the same, because only an operator
    /// can know that no member has joined that its files and its list lack.
    private func findingOfOnlyMember(since begun: Instant, _ host: some StartHost) -> Finding? {
        guard let damage, storedMemberCount.map({ $0 == 1 }) ?? targets.isEmpty,
            host.now - begun >= flags.electionTimeout * ClusterSearch.listeningTimeouts, answers.withSearch({ $0?.hasHeardOthers }) == false
        else { return nil }
        var circumstances: Circumstances = host.circumstances
        (circumstances.others, circumstances.hasDatabase) = (.absent, storedMemberCount != nil)
        return StartDamage.log.finding(cause: damage, circumstances)
    }

    /// The finding of the member that would restore the cluster, if the backups do not let it.
    private func findingOfRestore(_ host: some StartHost) -> Finding? {
        guard let restore, let search = answers.withSearch({ $0 }), search.settings.wouldFound, !search.hasHeardOthers else { return nil }
        let cause: String? =
            search.newerBackup.map { "the backup of \($0.label) has entries that this member's lacks" } ?? restore.obstacle
            ?? (isBackupUnreadable ? "the backup cannot be read" : nil)
        return cause.map { Finding(.restoreBlocked, cause: "--auto-restore does not act, because \($0)", host.circumstances) }
    }

    private func wait<Host: StartHost>(_ text: String, _ begun: Instant, _ host: Host) -> StartStep<Host.Running> {
        let reason: String = text + (damage.map { "; the log of this member is damaged: \($0)" } ?? "")
        let (alone, blocked): (Finding?, Finding?) = (findingOfOnlyMember(since: begun, host), findingOfRestore(host))
        let advised: String =
            (blocked.map { "\($0.code.rawValue): \($0.cause); " } ?? "") + reason
            + (alone.map { ". It has no other member. \($0.remedy.text)" } ?? "")
        answers.explain(advised)
        if repeats.admits(advised, now: host.now) {
            let finding = alone ?? blocked
            let isWarning = finding != nil || damage != nil || repeats.isOverdue(now: host.now)
            host.report(.waitsToJoin(reason: blocked == nil ? reason : advised, finding: finding, isWarning: isWarning))
        }
        return .pause(host.now - begun < Self.pauses.after ? Self.pauses.first : Self.pauses.later)
    }
}

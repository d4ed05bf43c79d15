// The stage in which a member with `--initial-cluster-state=auto` or `join` has no usable data. It waits until `ClusterSearch` lets it
// found, restore or join a cluster.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdReplica
import EtcdRestore

final class AutomaticSearch {
    enum Step {
        case waiting(StartWait)
        /// The notes for the first log of this cluster are written.
        case creates(FirstCluster)
        /// The member or an operator has restored the directory.
        case hasData
    }

    private enum Phase {
        case searching(since: Instant)
        /// The last round before the restored database gets its log.
        case confirming(PreparedRestore, since: Instant)
        /// - Parameter gate: that of the voter's cluster.
        case asking(ListedMember, ClusterIdentity, JoinRequest, gate: Gate?, since: Instant)
    }

    private let settings: BootstrapSettings
    private let flags: JoinSettings
    private let files: MemberDirectory
    private let answers: WaitingAnswers
    /// Nil before `begin`.
    private var phase: Phase?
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

    init(_ settings: BootstrapSettings, _ flags: JoinSettings, _ files: MemberDirectory, _ answers: WaitingAnswers) {
        (self.settings, self.flags, self.files, self.answers) = (settings, flags, files, answers)
        restore = flags.restoresItself ? AutomaticRestore(flags, files) : nil
    }

    func next(after result: StartStepResult, _ host: some StartHost) throws -> Step {
        guard let phase else { preconditionFailure("the search has not begun") }
        // An operator has restored the directory without stopping this member.
        if case .searching = phase, damage == nil, try files.isRestored {
            answers.withSearch { $0 = nil }
            answers.explain("waiting for a leader")
            return .hasData
        }
        switch phase {
        case .searching(let begun), .asking(_, _, _, _, let begun):
            // Founding or joining would spoil what the operator is restoring.
            guard let obstacle = try files.unfinishedRestore() else { break }
            self.phase = .searching(since: begun)
            return wait("unless etcdutl is still running: " + obstacle.text(files.layout), begun, host)
        case .confirming: break
        }
        return switch (phase, result) {
        case (.searching(let begun), .standings(let round)): try decide(round, begun, host)
        case (.confirming(let prepared, let begun), .standings(let round)): try decide(round, begun, prepared: prepared, host)
        case (.confirming, _): .waiting(.ask(targets))
        case (.asking(let voter, let cluster, let request, let gate, let begun), .answer(let answer)):
            try answered(answer, request, by: voter, of: cluster, gate: gate ?? .ofOpenCluster, begun, host)
        case (.searching(let begun), _), (.asking(_, _, _, _, let begun), _): askAround(begun, host)
        }
    }

    /// - Parameter damage: why the files must be set aside before the member joins; nil if there are none.
    func begin(damage: String?, _ host: some StartHost) throws -> Step {
        self.damage = damage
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
        search.obstacle = try files.newestCopy().map(Standing.obstacle(ofCopy:)) ?? files.nearbyData.first.map { "sees that " + $0.text }
        awaitsBackup = search.obstacle == nil
        if awaitsBackup { noteBackup(in: &search, host) }
        if restore != nil, damage == nil { try files.removeLeftovers() }
        search.wantsRoot = flags.rootPassword != nil
        (search.hasDamagedLog, search.comparesNames) = (damage != nil, !flags.usesRecords)
        search.wasJoining = try !flags.isReadReplica && files.read(.standing) == .learner
        let (number, begun): (UInt64, Instant) = (host.randomID(), host.now)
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
            let token: String = restoreToken ?? "restored-" + hexadecimal(host.randomID())
            restoreToken = token
            return (revision, host.circumstances.restoreCommand(token: token) + (survey?.onlyUsedHistory.map { " --history=" + $0 } ?? ""))
        }
        (search.backupEnd, search.restore) = (try? survey?.newest.get(), restore?.offer(now: host.now))
    }

    private var targets: [ListedMember] { answers.withSearch { $0?.targets ?? [] } }

    private func askAround(_ begun: Instant, _ host: some StartHost) -> Step {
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
        return .waiting(.ask(targets))
    }

    private func decide(
        _ round: StandingRound, _ begun: Instant, prepared: PreparedRestore? = nil, _ host: some StartHost
    ) throws -> Step {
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
            return .waiting(.send(request, to: voter, of: cluster))
        case .setAside:
            if let found = damage.take() { try setAside(found, host) }
            return askAround(begun, host)
        case .found(let gate):
            _ = try flags.rootPassword?().get()
            host.report(.founds(votersAwaited: gate.voters))
            try files.apply(.bootstrap(gate, hasForceFlag: flags.forcesNewCluster))
            let token: String = hexadecimal(host.randomID()) + hexadecimal(host.randomID())
            return .creates(.new(members: [(decision.local.name, decision.local.peerURLs)], token: token))
        }
    }

    private func prepareRestore(as local: ListedMember, _ begun: Instant, _ host: some StartHost) throws -> Step {
        answers.explain("restoring the cluster from the backup")
        host.report(.restores)
        let cluster = try NewCluster(
            [(local.name, local.peerURLs)], token: hexadecimal(host.randomID()) + hexadecimal(host.randomID()), localName: local.name)
        let plan = Restore(cluster, random: host.randomID())
        guard let prepared = restore?.prepare(plan, settings, host) else { return askAround(begun, host) }
        phase = .confirming(prepared, since: begun)
        return .waiting(.ask(targets))
    }

    private func complete(_ prepared: PreparedRestore, gate: Gate, _ host: some StartHost) throws -> Step {
        guard restore?.complete(prepared, gate: gate, now: host.now) == true else {
            return try begin(damage: damage, host)
        }
        host.report(
            .restored(history: prepared.history, revision: prepared.staged.state.revision))
        answers.explain("waiting for a leader")
        return .hasData
    }

    private func answered(
        _ answer: JoinAnswer?, _ request: JoinRequest, by voter: ListedMember, of cluster: ClusterIdentity, gate: Gate, _ begun: Instant,
        _ host: some StartHost
    ) throws -> Step {
        let fresh: UInt64 = host.randomID()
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
            var existing = ExistingCluster(id: cluster.id, members: members, localID: request.number, origin: cluster.origin)
            existing.removed = removed
            return .creates(.existing(existing))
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

    private func wait(_ text: String, _ begun: Instant, _ host: some StartHost) -> Step {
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
        return .waiting(.pause(host.now - begun < StartPause.firstPeriod ? StartPause.first : StartPause.later))
    }
}

// The start of a member, with any `--initial-cluster-state`. The host calls `next`, carries out the step, and calls `next` with its result,
// until the member runs. The calls block on files.
//
// These hold after every step, and so after every crash:
//
// - A member with sound data and without `--force-new-cluster` starts without waiting for another one.
// - A log in doubt is cut only when `member/vote-floor` keeps the doubt, or when no other voter is left to ask.
// - `--force-new-cluster` acts at most once until a start without it. A refusal counts as that attempt.
// - Only `auto` and `join` give up a log, or take a new ID.
// - No cluster is bootstrapped beside another data directory.

import EtcdBase
import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
package import EtcdMembership
package import EtcdReplica

/// `DataOwnership` forbids the start.
package struct ForeignData: Error, CustomStringConvertible {
    package let description: String
    package let isOfForce: Bool
}

package final class MemberStart {
    private enum Phase {
        case beginning
        case checking(DataOwnership)
        case inDoubt(LogDoubt, cause: String)
        /// - Parameter assuredBy: the voter that has confirmed the removal after a read index, just before this round.
        case stayingOut(RemovalClaim?, assuredBy: ListedMember?)
        case seekingAssurance(RemovalClaim, of: ListedMember)
        case searching
    }

    /// The members that others have named. They send messages long before the log names them.
    package private(set) var toldMembers: [ClusterMember] = []
    private var settings: BootstrapSettings
    private let flags: JoinSettings
    private let files: MemberDirectory
    private let answers: WaitingAnswers
    private let search: AutomaticSearch
    private var phase: Phase = .beginning
    private var repeats: RepeatFilter = RepeatFilter()

    package init(_ settings: BootstrapSettings, _ flags: JoinSettings, _ files: MemberDirectory, _ answers: WaitingAnswers) {
        (self.settings, self.flags, self.files, self.answers) = (settings, flags, files, answers)
        search = AutomaticSearch(settings, flags, files, answers)
        (self.settings.isAutomatic, self.settings.listsOthers) = (flags.isAutomatic, flags.listsOthers)
    }

    package func next<Host: StartHost>(after result: StartStepResult, _ host: Host) throws -> StartStep<Host.Running> {
        switch (phase, result) {
        case (.beginning, _): try begin(host)
        case (.checking(let ownership), .standings(let round)): try judge(ownership, by: round, host)
        case (.checking(let ownership), _): .waiting(.check(ownership.targets))
        case (.inDoubt(let doubt, let cause), .standings(let round)): try settle(doubt, cause, round, host)
        case (.inDoubt(let doubt, _), _): .waiting(.ask(doubt.targets))
        case (.stayingOut(let claim, let voter), _): try stayOut(claim, assuredBy: voter, after: result, host)
        case (.seekingAssurance(let claim, let voter), .answer(.removed)): try stayOut(claim, assuredBy: voter, after: .nothing, host)
        case (.seekingAssurance(let claim, _), _): waitOutside(claim, host)
        case (.searching, _): try follow(try search.next(after: result, host), host)
        }
    }

    // MARK: Data and flags

    private func begin<Host: StartHost>(_ host: Host) throws -> StartStep<Host.Running> {
        if !flags.forcesNewCluster { try files.markForced(false) }
        settings.forcesNewCluster = try flags.forcesNewCluster && !files.has(.forced)
        guard flags.isAutomatic || flags.forcesNewCluster, let stored = files.storedMembership else { return try openFirst(host) }
        let ownership: DataOwnership = DataOwnership(
            stored, origin: files[.origin(cluster: stored.clusterID, member: stored.localID)], local: flags.local,
            forcesNewCluster: settings.forcesNewCluster)
        if flags.isAutomatic, let reason = ownership.refusal(listsOthers: flags.listsOthers) { throw refusal(reason, isOfForce: false) }
        phase = .checking(ownership)
        return .waiting(.check(ownership.targets))
    }

    private func judge<Host: StartHost>(
        _ ownership: DataOwnership, by round: StandingRound, _ host: Host
    ) throws -> StartStep<Host.Running> {
        let twin: String? = ownership.refusal(round.answers)
        if !flags.isAutomatic, twin != nil {
            // Forcing a copy is etcd's way to clone a cluster. The copy has the original's mark, and must not run as its twin.
            settings.forcesNewCluster = true
        } else if flags.isAutomatic || ownership.isAtStoredAddress, let reason = ownership.refusalOfForce(round.answers) {
            // A supervisor would repeat the start until one of the others happens to be down.
            try files.markForced(true)
            throw refusal(twin ?? reason, isOfForce: twin == nil)
        } else if let twin {
            throw refusal(twin, isOfForce: false)
        }
        return try openFirst(host)
    }

    private func refusal(_ reason: String, isOfForce: Bool) -> ForeignData {
        ForeignData(description: "cannot use \(settings.directory.path): \(reason). The data are unchanged", isOfForce: isOfForce)
    }

    private func openFirst<Host: StartHost>(_ host: Host) throws -> StartStep<Host.Running> {
        if settings.forcesNewCluster {
            settings.forcedOrigin = ClusterOrigin(host.randomID())
        } else if flags.forcesNewCluster {
            host.report(.forceIgnored)
        }
        return try open(host)
    }

    /// - Parameter policy: nil until the voters have answered.
    private func open<Host: StartHost>(policy: DoubtPolicy? = nil, _ host: Host) throws -> StartStep<Host.Running> {
        settings.doubtPolicy = policy ?? (flags.isReadReplica ? .askAsVoter : .ask)
        switch try host.bootstrap(settings) {
        case .ready(let running):
            // If the member crashes before this, it is still alone, and forcing it again does no harm.
            try files.markForced(flags.forcesNewCluster)
            return .running(running)
        case .held(.searching(let damage)): return try findCluster(damage: damage, host)
        case .held(.evicted(let copy)):
            if let copy { host.report(.evicted(copy: copy)) }
            return try findCluster(damage: nil, host)
        case .held(.stayingOut(let claim)):
            answers.answer(
                with: Standing(name: flags.local.name, number: claim?.member ?? 0, holding: .removedMember, traits: flags.traits))
            return waitOutside(claim, host)
        case .held(.inDoubt(let log)):
            let isAlone: Bool = log.standing.voters.allSatisfy { $0.id == log.membership.localID }
            let doubt: LogDoubt = LogDoubt(
                log, name: flags.local.name, traits: flags.traits, listed: isAlone ? try host.listedMembers() : [],
                lost: settings.lostVoters, electionTimeout: flags.electionTimeout, now: host.now)
            answers.answer(with: doubt.standing)
            phase = .inDoubt(doubt, cause: log.cause)
            return .waiting(.ask(doubt.targets))
        }
    }

    // MARK: A member without data

    private func findCluster<Host: StartHost>(damage: String?, _ host: Host) throws -> StartStep<Host.Running> {
        if flags.isAutomatic { return try follow(try search.begin(damage: damage, host), host) }
        // This precedes the lookup, because discovery would register the member.
        if flags.mayFound, let data = files.nearbyData.first { throw BootstrapError(.dataNearby(data), in: files.layout) }
        return try create(try host.firstCluster(), host)
    }

    private func follow<Host: StartHost>(_ step: AutomaticSearch.Step, _ host: Host) throws -> StartStep<Host.Running> {
        phase = .searching
        switch step {
        case .waiting(let wait): return .waiting(wait)
        case .creates(let cluster): return try create(cluster, host)
        case .hasData: return try begin(host)
        }
    }

    private func create<Host: StartHost>(_ cluster: FirstCluster, _ host: Host) throws -> StartStep<Host.Running> {
        settings.firstCluster = cluster
        if case .existing(let existing) = cluster { toldMembers = existing.members }
        return try open(host)
    }

    // MARK: A log in doubt

    private func settle<Host: StartHost>(
        _ asked: LogDoubt, _ cause: String, _ round: StandingRound, _ host: Host
    ) throws -> StartStep<Host.Running> {
        var doubt: LogDoubt = asked
        switch doubt.decide(round.answers, now: host.now) {
        case .start(let policy):
            host.report(.doubtSettled(cause: cause))
            if toldMembers.isEmpty { toldMembers = doubt.members }
            // Other voters are left, so the lost ones are removed in the usual way.
            settings.lostVoters = []
            answers.explain("waiting for a leader")
            answers.answer(with: nil)
            return try open(policy: policy, host)
        case .wait(let text):
            let (reason, finding): (String, Finding) = (round.adding(failuresOf: asked.targets, to: text), LogDoubt.finding(cause))
            answers.explain("\(LogDoubt.problem): \(cause); \(reason); \(finding.remedy.line)")
            if repeats.admits(reason, now: host.now) { host.report(.waitsForVoters(finding, reason: reason)) }
            phase = .inDoubt(doubt, cause: cause)
            return .waiting(.pause(StartPause.first))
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
            return try findCluster(damage: nil, host)
        }
        guard var claim = noted else { return waitOutside(nil, host) }
        guard case .standings(let round) = result else {
            phase = .stayingOut(claim, assuredBy: assurer)
            return .waiting(.ask(claim.targets))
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
            return .waiting(.send(request, to: voter, of: claim.cluster))
        }
        answers.answer(with: nil)
        answers.explain("waiting for a leader")
        return try open(host)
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
        return .waiting(.pause(StartPause.later))
    }
}

// Compares this member's data with those of the voters, and reports the result to its `Condition`.
//
//     digests → (if too few voters know digests) hashes → (if this member seems to lag) a read index
//
// Agreement with a majority confirms what the member had to take from its file, and ends the differences that it covers.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

final class DataComparison {
    /// Longer than hosts wait for an answer, so it matters only if one is lost.
    private static let roundTime: Duration = .seconds(360)
    /// For this long, a voter that lags is asked again with every tick, unless another comparison is due.
    private static let catchUpTime: Duration = .seconds(1)
    /// Equal hashes do not show that the voters have reached a skipped entry, so they are compared again for this long.
    private static let skipTime: Duration = .seconds(300)

    private enum Round {
        case digests(DigestRound)
        case hashes(HashRound)
        case catchingUp(HashRound)
    }

    private let member: MemberState
    private let shared: SharedComponents
    private let hasher: KeyHasher
    private let source: DigestSource
    /// Nil before the first tick.
    private var schedule: ComparisonSchedule?
    private var round: Round?
    private var number: UInt64 = 0
    private var begun: Instant = Instant(nanoseconds: 0)
    /// The voters whose answers the round waits for, and those of them that the next tick asks.
    private var missing: Set<MemberID> = []
    private var unasked: [MemberID] = []
    /// The last entry that this member could not apply, until a majority has agreed with what came of it.
    private var skipped: (index: LogIndex, time: Instant)?
    /// Whether the last hashes have differed. Once proves nothing: a voter that has just compacted a store without keys has another kind
    /// of hash for that revision.
    private var haveHashesDiffered: Bool = false
    /// The compaction after which the hashes of the oldest rows have agreed.
    private var agreedCompaction: Int64?
    /// Whether the member has shared the majority's history since it loaded its database.
    private var hasSameHistory: Bool = false
    /// Whether a majority has judged this member's users, or never will.
    private var hasAskedAboutUsers: Bool = false
    private var disputes: Disputes = Disputes()
    private var alarms: StaleAlarms
    /// The alarms that could end now, and those that were already on when the round began.
    private var staleAlarms: [AlarmMember] = []
    private var judgedAlarms: [AlarmMember] = []
    /// The majority whose data are equal, and differ from this member's. Empty if none is known.
    private(set) var differingMajority: [MemberID] = []

    init(_ shared: SharedComponents, _ hasher: KeyHasher, _ source: DigestSource) {
        (member, self.shared, self.hasher, self.source) = (shared.member, shared, hasher, source)
        alarms = StaleAlarms(shared.member.alarms)
    }

    private var localID: MemberID { member.settings.services.memberID }
    private var now: Instant { member.now }

    // MARK: Reasons to compare

    private var doubts: Set<ComparisonSchedule.Doubt> {
        var doubts: Set<ComparisonSchedule.Doubt> = []
        if !member.condition.isConfirmed { doubts.insert(.unconfirmed) }
        if member.condition.corruption != nil || member.condition.mismatch != nil { doubts.insert(.differs) }
        if member.alarms.contains(.corrupt) { doubts.insert(.corruptAlarm) }
        if let skipped { doubts.insert(.skipped(skipped.index)) }
        if !staleAlarms.isEmpty { doubts.insert(.staleAlarm) }
        return doubts
    }

    /// Whether a comparison is about to show if this member's users are right.
    var awaitsVerdictOnUsers: Bool {
        member.settings.comparisonInterval != nil && !hasAskedAboutUsers && !member.condition.hasConfirmedUsers
            && member.condition.allows(.vouch) && member.membership.voters.contains { $0.id != localID }
    }

    /// Why this member must give no copy, although its condition allows it.
    var copyObstacle: CopyAnswer? { member.settings.comparisonInterval == nil ? nil : disputes.obstacle }

    func copyObstacle(for request: CopyRequest) -> CopyAnswer? {
        guard member.settings.comparisonInterval != nil else { return nil }
        return disputes.obstacle(ownURLs: member.membership.peerURLsByID, askersURLs: request.peerURLs)
    }

    func hurry() { schedule?.hurry(now: now) }
    func entrySkipped(_ index: LogIndex) { skipped = (index, now) }
    func compacted() { if member.membership.members.count > 1 { schedule?.compacted(now: now) } }
    func alarmsChanged() { alarms.changed(member.alarms) }

    func storeReplaced() {
        (round, skipped, haveHashesDiffered, agreedCompaction, differingMajority) = (nil, nil, false, nil, [])
        (alarms, hasSameHistory, hasAskedAboutUsers, disputes) = (StaleAlarms(member.alarms), false, false, Disputes())
        hurry()
    }

    /// - Parameter wasRepaired: see `StaleAlarms.find`.
    func tick(wasRepaired: Bool, hasLostLeader: Bool) {
        // Only a dispute during this leadership counts. The rival may have resigned since, because it knows of its own damage.
        if !member.isLeader { member.observe(.rival(nil)) }
        guard let interval = member.settings.comparisonInterval else { return }
        let voters: [MemberID] = member.membership.voters.map(\.id)
        let connected: [MemberID] = voters.filter { $0 != localID && member.activeSince($0) != nil }
        staleAlarms = alarms.find(
            member.alarms, member.membership, isLeader: member.isLeader, hasRoom: member.quota.mayEndAlarms(member.expectedSize),
            wasRepaired: wasRepaired)
        if schedule == nil { schedule = ComparisonSchedule(interval: interval, now: now) }
        schedule?.update(doubts, connected: Set(connected), now: now)
        // A repair decides about a damaged database, and its file cannot be hashed.
        guard member.condition.allows(.copyFile) else { return round == nil ? () : end() }
        guard round == nil else { return now >= begun + Self.roundTime ? end() : ask(connected) }
        // A damaged voter may be unable to campaign until it has a copy, which only a confirmed member gives.
        guard connected.count + (voters.contains(localID) ? 1 : 0) > voters.count / 2,
            member.raftStatus.lead != 0 || hasLostLeader && (!member.condition.isConfirmed || copyObstacle != nil),
            !member.replica.isInstalling, schedule?.begin(now: now) == true
        else { return }
        judgedAlarms = staleAlarms
        let request: DigestRequest = DigestRequest(index: member.appliedIndex, since: member.replica.stateMachine.loaded.index)
        let digests: DigestRound = DigestRound(
            localID: localID, voters: voters, request: request, hasConfirmedRows: member.condition.hasConfirmedRows)
        begin(.digests(digests), with: connected)
        guard source.begin(request, for: .comparison(number: number)) == nil else { return end() }
        ask(connected)
    }

    // MARK: Asking

    private func begin(_ round: Round, with voters: [MemberID]) {
        number += 1
        (self.round, begun, missing, unasked) = (round, now, Set(voters), voters)
    }

    private func ask(_ connected: [MemberID]) {
        missing.formIntersection(connected)
        for id in exchange(&unasked, with: []) where missing.contains(id) {
            switch round {
            case .digests(let digests): member.ask(id, .digest(digests.request), number: number)
            case .hashes(let hashes): member.ask(id, .hash(revision: hashes.revision, wantsAuthRevision: skipped != nil), number: number)
            case .catchingUp, nil: break
            }
        }
        advance()
    }

    func answered(_ query: AddressedQuery, _ answer: PeerAnswer) {
        guard query.number == number, missing.contains(query.target) else { return }
        switch (round, answer) {
        case (.digests, .digest(.refused(.later))) where now < begun + Self.catchUpTime && schedule?.isDue(now: now) == false:
            return unasked.append(query.target)
        case (.digests(var digests), .digest(let answer)):
            digests.answers[query.target] = answer
            round = .digests(digests)
        case (.hashes(var hashes), .hash(let summary)):
            hashes.answers[query.target] = summary
            round = .hashes(hashes)
        default: break
        }
        missing.remove(query.target)
        advance()
    }

    func digested(_ digest: DataDigest, number: UInt64) {
        guard number == self.number, case .digests(var digests) = round else { return }
        digests.own = digest
        round = .digests(digests)
        advance()
    }

    func hashed(_ outcome: Result<HashKVResult, MVCCError>, number: UInt64) {
        guard number == self.number, case .hashes(var hashes) = round else { return }
        guard case .success(let hash) = outcome else { return end() }
        hashes.own = hash
        round = .hashes(hashes)
        advance()
    }

    /// - Parameter isCurrent: whether this member has applied all that was committed when the voters had answered.
    func caughtUp(_ isCurrent: Bool, number: UInt64) {
        guard number == self.number, case .catchingUp(let hashes) = round else { return }
        guard isCurrent else { return end() }
        guard let lag = lag(behind: hashes) else { return conclude(hashes) }
        outvoted(lag, by: [])
        end()
    }

    private func lag(behind hashes: HashRound) -> MemberCorruption? {
        hashes.lag(revision: member.latestRevision, authRevision: member.authRevision)
    }

    private func advance() {
        guard missing.isEmpty else { return }
        switch round {
        case .digests(let digests) where digests.own != nil:
            if !digests.users.isUndecided || digests.needsHashes || digests.hasOnlyCopy { hasAskedAboutUsers = true }
            disputes.record(digests)
            if digests.showsSameHistory { hasSameHistory = true }
            if digests.needsHashes { beginHashes(after: digests) } else { conclude(digests) }
        case .hashes(let hashes) where hashes.own != nil:
            guard lag(behind: hashes) != nil else { return conclude(hashes) }
            round = .catchingUp(hashes)
            shared.reads.wait(then: .comparison(number: number), now: now)
        default: break
        }
    }

    /// The voters are asked a tick later, so that they have reached the revision.
    private func beginHashes(after digests: DigestRound) {
        let (view, version): (StoreView, SemanticVersion?) = (member.view, member.membership.clusterVersion)
        // With hashes that cannot be compared, only revisions are left, and they are worth reading every database only after a skip.
        guard view.compactRevision < 0 || version.map({ $0 >= HashRound.clusterVersionMin }) == true || skipped != nil else {
            return conclude(digests)
        }
        var (scope, revision): (HashRound.Scope, Int64) = (.newest, view.latestRevision == view.compactRevision ? 0 : view.latestRevision)
        let hasDoubtfulRows: Bool = !member.condition.hasConfirmedRows || member.condition.corruption != nil
        if schedule?.isOnlyForCompaction(now: now) == true, let kept = hasher.compactions.hashes.last, kept.revision > 0 {
            (scope, revision) = (.compaction, kept.revision)
        } else if hasDoubtfulRows, (0..<view.latestRevision - 1).contains(view.compactRevision), agreedCompaction != view.compactRevision {
            (scope, revision) = (.oldRows, view.compactRevision + 1)
        }
        let hashes: HashRound = HashRound(digests: digests, scope: scope, revision: revision, clusterVersion: version)
        begin(.hashes(hashes), with: digests.voters.filter { $0 != localID })
        hasher.hash(view, at: revision, then: .comparison(number: number))
    }

    // MARK: Results

    private func conclude(_ round: DigestRound) {
        guard let mark = round.own?.mark else { return end() }
        let (keys, users, passwords): (Verdict, Verdict, Verdict) = (round.keys, round.users, round.passwords)
        // Passwords that a confirmed checksum covers were written like this, and the member cannot do better.
        let hasWrongUsers: Bool = users.isOutvoted || passwords.isOutvoted && !member.condition.hasConfirmedUsers
        let isAgreed: Bool = keys == .agreed && users == .agreed && !hasWrongUsers
        // That a majority has lost its databases since says nothing for a member that it has outvoted.
        let hasOnlyCopy: Bool = round.hasOnlyCopy && member.condition.corruption == nil
        confirm(
            rowsThrough: keys == .agreed || hasOnlyCopy ? mark.revision : 0,
            users: (isAgreed || hasOnlyCopy && !hasWrongUsers) && round.arePasswordsJudged)
        if hasWrongUsers || keys.isOutvoted {
            let revision: Int64 = hasWrongUsers ? MemberCorruption.users.revision : mark.revision
            let majority: Verdict? = [users, keys, passwords].first(where: \.isOutvoted)
            let corruption: MemberCorruption = MemberCorruption(revision: revision, hasOtherRevision: !hasSameHistory)
            outvoted(corruption, by: majority?.opponents ?? [])
        } else if isAgreed {
            if mark.index >= skipped?.index ?? 0 { skipped = nil }
            agreed(through: .max, revision: mark.revision, hash: round.own?.rows ?? 0)
            member.observe(.mismatch(round.mismatch))
            if member.identity.origin == nil { member.equalVoters = round.equalVoters }
        } else {
            if keys == .agreed { member.observe(.agreed(revision: mark.revision)) }
            undecided(keys.opponents + users.opponents)
        }
        endAlarms(corrupt: round.areAllEqual, noSpace: round.haveAllRoom)
        end(isAgreed: isAgreed)
    }

    private func conclude(_ round: HashRound) {
        guard let own = round.own, member.condition.allows(.copyFile) else { return end() }
        let others: [MemberID] = round.digests.voters.filter { $0 != localID }
        if let time = skipped?.time, !round.keys.isOutvoted {
            member.record(.comparedAfterSkip(voters: others.count, answers: others.compactMap { round.answers[$0] }))
            if now >= time + Self.skipTime { skipped = nil }
        }
        switch (round.keys, round.scope) {
        case (.undecided(let differing), _): undecided(differing + round.digests.keys.opponents + round.digests.users.opponents)
        case (.outvoted(let majority), _):
            guard exchange(&haveHashesDiffered, with: true) else {
                schedule?.hurry(now: now + .seconds(1))
                break
            }
            outvoted(MemberCorruption(revision: own.revision), by: majority)
        case (.agreed, .oldRows):
            agreedCompaction = own.compactRevision
            hurry()
        case (.agreed, .compaction): return end(isAgreed: true, isFull: false)
        case (.agreed, .newest):
            confirm(rowsThrough: own.revision, users: false)
            member.observe(.usersIncomparable)
            agreed(through: own.revision, revision: own.revision, hash: UInt64(own.hash))
            member.observe(.mismatch(round.digests.users.opponents.isEmpty ? nil : .dataUndecided))
            endAlarms(corrupt: others.allSatisfy { round.answers[$0]?.hash == own } && member.condition.allows(.vouch), noSpace: false)
            return end(isAgreed: true)
        }
        end()
    }

    private func confirm(rowsThrough revision: Int64, users: Bool) {
        if member.replica.confirmRows(through: revision, users: users) { member.record(.rowsConfirmed) }
        member.replica.collectEvidence()
    }

    private func agreed(through covered: Int64, revision: Int64, hash: UInt64) {
        member.observe(.agreed(revision: covered))
        member.record(.keysAgreed(revision: revision, hash: hash))
        (haveHashesDiffered, differingMajority) = (false, [])
    }

    private func outvoted(_ corruption: MemberCorruption, by majority: [MemberID]) {
        differingMajority = majority
        member.observe(skipped == nil ? .outvoted(corruption) : .missedEntry(corruption))
    }

    private func undecided(_ differing: [MemberID]) {
        member.observe(.rival(member.isLeader ? differing.first : nil))
        if !differing.isEmpty { member.observe(.mismatch(.dataUndecided)) }
    }

    private func endAlarms(corrupt: Bool, noSpace: Bool) {
        for alarm in judgedAlarms where staleAlarms.contains(alarm) && (alarm.alarm == .corrupt ? corrupt : noSpace) {
            member.record(.staleAlarmEnds(alarm))
            shared.proposer.proposeInternally(.alarm(AlarmRequest(action: .deactivate, memberID: alarm.memberID, alarm: alarm.alarm)))
        }
    }

    private func end(isAgreed: Bool = false, isFull: Bool = true) {
        round = nil
        schedule?.ended(isSettled: isAgreed && doubts.isEmpty, isFull: isFull, now: now)
    }
}

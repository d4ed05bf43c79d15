// Decides when this member replaces its damaged database, from whom it takes the copy, and how often it tries.
//
//     idle → asking → handingOver → fetching → waitingForLog → installing → idle
//
// Applying stops only from `fetching` on, so a member that nobody can help goes on as well as it can. A step that fails leads to the
// next member, and after the last one to a pause.

import EtcdBase
import EtcdCondition
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

final class DatabaseRepair {
    /// A disk that damages each new copy is broken, and further repairs would hide that. Each transfer loads a sound member.
    private static let repairsMax = 3, transfersMax = 10
    private static let limitPeriod = Duration.seconds(24 * 3600)
    /// The longest pause between two rounds of questions to all members.
    private static let pauseMax = Duration.seconds(8)
    /// For an answer, for a transfer of leadership, and for the source to begin.
    private static let stepTime = Duration.seconds(5)
    /// How often the source is asked whether the copy is still on its way.
    private static let pollInterval = Duration.milliseconds(500)
    /// The sender detects a connection that hangs, so this only ends the wait for a source whose disk hangs.
    private static let transferTime = Duration.seconds(3600)
    /// The log commits nothing without a leader, and this member may be unable to campaign until it applies again.
    private static let logTime = Duration.seconds(60)
    /// For this long after a repair, a CORRUPT alarm is about the old data: the leader may have hashed those.
    private static let alarmTime = Duration.seconds(60)

    private enum Phase {
        case idle
        case asking(MemberID)
        case handingOver(MemberID)
        case fetching(MemberID, until: Instant)
        case waitingForLog(RepairCopy)
        case installing(RepairCopy)
    }

    private let member: MemberState
    private let comparison: DataComparison
    private let proposer: RequestProposer
    private var phase = Phase.idle
    /// When the phase has failed; in `idle`, when the next round begins.
    private var deadline = Instant(nanoseconds: 0)
    /// When the request of the phase is repeated.
    private var nextPoll = Instant(nanoseconds: 0)
    /// It doubles with each failure in a row.
    private var pause = Duration.seconds(1)
    /// The members that the last round could ask, and what each has answered last.
    private var sources: [MemberID] = []
    private var answers: [MemberID: CopyAnswer] = [:]
    /// Also kept without a repair.
    private var others: DamageSurvey = DamageSurvey()
    private var nextSurvey = Instant(nanoseconds: 0)
    /// Identifies the attempt. It differs between starts, because a source remembers the last one.
    private var number: UInt64
    /// The members that this round has not asked yet, and why the others have not helped.
    private var candidates: [MemberID] = []
    private var refusals: [String] = []
    private var transfers: [Instant] = []
    private var repairs: [Instant] = []
    private var begun = Instant(nanoseconds: 0)
    /// The damage for which the copy is fetched. The installed copy no longer shows it.
    private var cause = ""
    private(set) var status = RepairStatus()

    init(_ shared: SharedComponents, _ comparison: DataComparison) {
        member = shared.member
        proposer = shared.proposer
        self.comparison = comparison
        number = member.settings.services.startMilliseconds &* 1000
    }

    private var localID: MemberID { member.settings.services.memberID }
    private var now: Instant { member.now }
    private var damage: String? { member.condition.cause }
    /// Whether a comparison has had its time.
    private var hasWaitedLong: Bool { pause == Self.pauseMax }

    /// Whether a copy is fetched as soon as this member no longer leads.
    var waitsForSuccessor: Bool { if case .handingOver = phase { true } else { false } }

    /// Whether a CORRUPT alarm may be about the data that a repair has replaced.
    var isRecent: Bool { repairs.last.map { now < $0 + Self.alarmTime } ?? false }

    func knowsDamage(of id: MemberID) -> Bool { others.knowsDamage(of: id, isConnected: member.activeSince(id) != nil) }
    func knowsNoDamage(of id: MemberID) -> Bool { others.knowsNoDamage(of: id) }

    /// Whether a repair runs, or will begin without an operator.
    var isExpected: Bool {
        guard member.settings.repairsDatabase, member.condition.allows(.takeCopy), member.membership.members.count > 1 else { return false }
        guard case .blocked = status.state else { return true }
        return sources.contains { id in
            switch answers[id] {
            case _ where member.activeSince(id) == nil, .damaged, .unsupported, .stranger: false
            case .unconfirmed, .otherPasswords, .otherMembers, .otherLeases: !hasWaitedLong
            case .ready, .sending, .later, .failed, nil: true
            }
        }
    }

    /// The difference between the sources that keeps them from giving a copy.
    var dispute: Finding.Code? {
        let last: [CopyAnswer] = sources.compactMap { member.activeSince($0) == nil ? nil : answers[$0] }
        if last.contains(.otherPasswords) { return .passwordsDiffer }
        return last.contains(.otherMembers) ? .membersDiffer : last.contains(.otherLeases) ? .leasesDiffer : nil
    }

    private func name(_ id: MemberID) -> String {
        member.membership.member(id).flatMap { $0.name.isEmpty ? nil : $0.name } ?? hexadecimal(id)
    }

    // MARK: Time

    /// Called with every tick.
    func tick() {
        survey()
        guard member.settings.repairsDatabase else { return }
        switch phase {
        case .idle:
            guard damage != nil else { return endAlarm() }
            if now >= deadline { beginRound() }
        case .asking(let source): if now >= deadline { failed(source, "does not respond") }
        case .handingOver(let source): handOver(source)
        case .fetching(let source, let end):
            if now >= min(deadline, end) { return failed(source, CopyAnswer.later.reason) }
            if now >= nextPoll { poll(source) }
        case .waitingForLog(let copy): install(copy)
        case .installing: break
        }
    }

    /// A request without an index is only a question. No attempt has the number 0.
    private func survey() {
        guard damage != nil else { return (others, nextSurvey) = (DamageSurvey(), now) }
        let connected = member.membership.voters.map(\.id).filter { member.activeSince($0) != nil }
        guard now >= nextSurvey, !connected.isEmpty else { return }
        nextSurvey = now + Member.damageSurveyInterval
        others.beginRound()
        for id in connected { member.ask(id, .copy(CopyRequest(from: localID, number: 0, indexMin: nil)), number: 0) }
    }

    /// Ends this member's CORRUPT alarm after a repair.
    private func endAlarm() {
        if case .blocked = status.state { status.state = .none }
        guard isRecent, now >= nextPoll, member.alarms.isRaised(.corrupt, by: localID) else { return }
        nextPoll = now + Self.pollInterval
        proposer.proposeInternally(.alarm(AlarmRequest(action: .deactivate, memberID: localID, alarm: .corrupt)))
    }

    // MARK: Finding a source

    private func beginRound() {
        sources = []
        transfers.removeAll { now >= $0 + Self.limitPeriod }
        repairs.removeAll { now >= $0 + Self.limitPeriod }
        if repairs.count >= Self.repairsMax { return block("it has repaired itself \(repairs.count) times in 24 hours. Check its disk") }
        if transfers.count >= Self.transfersMax { return block("it has asked for \(transfers.count) copies in 24 hours") }
        candidates = member.membership.members.map(\.id).filter { $0 != localID }
        if candidates.isEmpty { return block("there is no other member") }
        guard member.condition.allows(.takeCopy) else {
            let corruption = member.condition.corruption
            return block(
                corruption?.hasOtherRevision == true
                    ? "the majority has another revision after the same entry, so its data may come from another restore"
                    : "its \(corruption?.isOfUsers == true ? "users and roles" : "rows") match their checksums, so the majority may be wrong"
            )
        }
        if member.condition.damage == nil {
            if !hasWaitedLong { sources = candidates }
            candidates = comparison.differingMajority
            if candidates.isEmpty { return block("no comparison has shown yet which members have equal keys") }
        }
        sources = candidates
        // The leader has enough to do. The order changes, so that a source whose copies fail does not get all attempts.
        let turn = transfers.count % candidates.count, leader = member.raftStatus.lead
        candidates = candidates.filter { $0 != leader } + candidates.filter { $0 == leader }
        candidates = Array(candidates[turn...] + candidates[..<turn])
        refusals = []
        askNext()
    }

    private func askNext() {
        guard !candidates.isEmpty, transfers.count < Self.transfersMax else { return block(refusals.sorted().joined(separator: "; ")) }
        let source = candidates.removeFirst()
        number &+= 1
        (phase, deadline) = (.asking(source), now + Self.stepTime)
        ask(source, indexMin: nil)
    }

    private func ask(_ source: MemberID, indexMin: LogIndex?) {
        // This member may have stopped applying before an operator has corrected a URL.
        let peerURLs: [MemberID: Set<String>] = member.replica.committedMembership().peerURLsByID
        member.ask(source, .copy(CopyRequest(from: localID, number: number, indexMin: indexMin, peerURLs: peerURLs)), number: number)
    }

    private func block(_ reason: String) {
        (phase, deadline) = (.idle, now + pause)
        pause = min(pause * 2, Self.pauseMax)
        if status.state != .blocked(reason) { member.record(.repair(.impossible(reason))) }
        status.state = .blocked(reason)
    }

    /// - Parameter reason: continues a sentence that begins with the source's name.
    private func failed(_ source: MemberID, _ reason: String) {
        let text = "\(name(source)) \(reason)"
        if case .running = status.state {
            status.failures += 1
            status.state = .blocked(text)
            member.record(.repair(.failed(text)))
        }
        endAttempt()
        refusals.append(text)
        askNext()
    }

    private func endAttempt() {
        if case .waitingForLog(let copy) = phase { discard(copy) }
        member.observe(.copy(isAwaited: false))
        phase = .idle
    }

    func answered(_ query: AddressedQuery, _ answer: PeerAnswer) {
        if case .copy(let answer) = answer, damage != nil { others.note(query.target, isDamaged: answer == .damaged) }
        guard query.number == number, number != 0 else { return }
        answers[query.target] = if case .copy(let answer) = answer { answer } else { nil }
        switch (phase, answer) {
        case (.asking(let source), .copy(.ready)):
            (phase, deadline) = (.handingOver(source), now + Self.stepTime)
            handOver(source)
        case (.asking(let source), .none): failed(source, "does not respond")
        case (.fetching, .copy(.sending)): deadline = now + Self.stepTime
        case (.fetching, .copy(.later)): nextPoll = now
        case (.asking(let source), .copy(let refusal)), (.fetching(let source, _), .copy(let refusal)): failed(source, refusal.reason)
        default: break
        }
    }

    // MARK: Fetching

    private func handOver(_ source: MemberID) {
        // A comparison may have found the keys sound again.
        guard let damage else { return endAttempt() }
        if member.raftStatus.role == .leader, member.membership.voters.contains(where: { $0.id != localID }) {
            if now >= deadline { failed(source, "has a copy, but no other member takes over the leadership") }
            return
        }
        member.observe(.copy(isAwaited: true))
        cause = damage
        transfers.append(now)
        (phase, deadline, begun) = (.fetching(source, until: now + Self.transferTime), now + Self.stepTime, now)
        status.state = .running(source: name(source))
        member.record(.repair(.began(source: source, damage: damage)))
        poll(source)
    }

    private func poll(_ source: MemberID) {
        nextPoll = now + Self.pollInterval
        ask(source, indexMin: member.appliedIndex)
    }

    /// Called when a copy is durable on this member's disk.
    func arrived(_ copy: RepairCopy) {
        switch phase {
        case .fetching(let source, _) where copy.source == source && copy.number == number:
            (phase, deadline) = (.waitingForLog(copy), now + Self.logTime)
            install(copy)
        // A repeated transfer has written the same file.
        case .waitingForLog(let own) where own.number == copy.number, .installing(let own) where own.number == copy.number: break
        default: discard(copy)
        }
    }

    private func discard(_ copy: RepairCopy) { member.replica.outbox.commit.append(.discard(copy)) }

    // MARK: Installing

    private func install(_ copy: RepairCopy) {
        // A comparison may have found the keys sound while the copy was on its way.
        guard member.condition.allows(.takeCopy) else { return failed(copy.source, "has sent a copy that is no longer needed") }
        switch member.replica.install(copy) {
        case .begun: phase = .installing(copy)
        case .waitsForLog: if now >= deadline { failed(copy.source, "has sent a copy whose entries this member's log has not committed") }
        case .refused(let reason): failed(copy.source, "has sent a copy that cannot be used: \(reason)")
        }
    }

    /// Called when the backend writer has refused the copy.
    func refused(_ copy: RepairCopy, _ reason: String) {
        if case .installing = phase { failed(copy.source, "has sent a copy that cannot be used: \(reason)") }
    }

    /// Called when the copy has replaced the database, before `storeReplaced`.
    func installed(_ copy: RepairCopy, oldFile: String?) {
        succeeded(from: name(copy.source), cause)
        member.record(.repair(.finished(source: copy.source, index: copy.index, took: now - begun, oldFile: oldFile)))
    }

    /// Called when a leader's snapshot has replaced the database, before `storeReplaced`. That ends all damage, too.
    /// - Parameter damage: that of the old database.
    func snapshotInstalled(ending damage: String?) {
        guard member.settings.repairsDatabase, let damage else { return endAttempt() }
        succeeded(from: "the leader's snapshot", damage)
    }

    private func succeeded(from source: String, _ damage: String) {
        endAttempt()
        repairs.append(now)
        answers = [:]
        pause = .seconds(1)
        deadline = now
        status.repairs += 1
        status.state = .finished(source: source, damage: damage)
    }
}

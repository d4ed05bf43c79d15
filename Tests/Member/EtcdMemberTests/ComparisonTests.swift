// The decisions of a comparison with the voters. This member has the ID 1.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdStateMachine
import Testing

@testable import EtcdMember

@Suite("Comparison")
struct ComparisonTests {
    private static func digest(_ change: (inout DataDigest) -> Void = { _ in }) -> DataDigest {
        let mark = StateMark(index: 9, revision: 7, compactRevision: -1, users: 1, passwords: 1, leases: 1, members: 1, peerURLs: 1)
        var digest = DataDigest(mark: mark, rows: 1, isSound: true, hasRoom: true)
        digest.earlierRevision = 3
        change(&digest)
        return digest
    }

    private let same = DigestAnswer.digest(digest())

    private func other(_ change: (inout DataDigest) -> Void) -> DigestAnswer { .digest(Self.digest(change)) }

    private func round(_ answers: DigestAnswer?..., isVoter: Bool = true) -> DigestRound {
        var round = DigestRound(
            localID: 1, voters: (isVoter ? [1] : []) + answers.indices.map { MemberID($0 + 2) }, request: DigestRequest(index: 9, since: 4))
        round.own = Self.digest()
        for (position, answer) in answers.enumerated() { round.answers[MemberID(position + 2)] = answer }
        return round
    }

    @Test("only a majority of all voters decides, and a learner does not count")
    func verdicts() {
        let (second, third) = (other { $0.rows = 2 }, other { $0.rows = 3 })
        #expect(round().keys == .agreed && round(same, nil).keys == .agreed && round(second, same).keys == .agreed)
        #expect(round(second, second).keys == .outvoted(by: [2, 3]))
        #expect(round(second, same, second, second).keys == .outvoted(by: [2, 4, 5]))
        #expect(round(second, third).keys == .undecided(differing: [2, 3]) && round(second).keys == .undecided(differing: [2]))
        #expect(round(second, second, nil, nil).keys == .undecided(differing: [2, 3]))
        #expect(round(second, second, nil, isVoter: false).keys == .outvoted(by: [2, 3]))
        #expect(round(same, nil, nil, isVoter: false).keys == .undecided(differing: []))
        #expect(round(same, same, nil, isVoter: false).keys == .agreed)
    }

    @Test("another revision is a difference, and another compaction only hides the rows")
    func revisions() {
        let (later, compacted) = (other { $0.mark.revision = 8 }, other { ($0.mark.compactRevision, $0.rows) = (3, 2) })
        #expect(round(later, later).keys.isOutvoted && round(later, later).revisions.isOutvoted)
        #expect(round(later, other { ($0.mark.revision, $0.rows) = (8, 2) }).keys.isOutvoted)
        #expect(round(later, later).showsSameHistory)
        for earlier in [nil, 4] as [Int64?] {
            let foreign = other { ($0.mark.revision, $0.earlierRevision) = (8, earlier) }
            #expect(!round(foreign, foreign).showsSameHistory)
        }
        #expect(round(compacted, compacted).keys == .undecided(differing: []))
        #expect(round(other { $0.mark.compactRevision = 0 }).keys == .agreed)
    }

    @Test("unconfirmed rows give way if they are compacted further than the majority's")
    func furtherCompaction() {
        func compacted(at own: Int64, isConfirmed: Bool) -> DigestRound {
            let majority = other { $0.mark.compactRevision = 3 }
            var round = round(majority, majority)
            round.own?.mark.compactRevision = own
            round.hasConfirmedRows = isConfirmed
            return round
        }
        #expect(compacted(at: 4, isConfirmed: false).keys == .outvoted(by: [2, 3]) && !compacted(at: 4, isConfirmed: false).hasOnlyCopy)
        #expect(!compacted(at: 4, isConfirmed: true).keys.isOutvoted && !compacted(at: 2, isConfirmed: false).keys.isOutvoted)
    }

    @Test("leases, members, passwords and differences without a majority are only findings")
    func mismatches() {
        let parts: [(DigestAnswer, Finding.Code)] = [
            (other { $0.mark.leases = 2 }, .leasesDiffer), (other { $0.mark.members = 2 }, .membersDiffer),
            (other { $0.mark.passwords = 2 }, .passwordsDiffer), (other { $0.mark.peerURLs = 2 }, .membersDiffer),
        ]
        for (answer, code) in parts {
            #expect(round(answer, answer).mismatch == code && round(answer).mismatch == code && round(answer, same).mismatch == nil)
            #expect(round(answer, answer).keys == .agreed && round(answer, answer).users == .agreed)
        }
        #expect(round(other { $0.mark.users = 2 }, nil).users == .undecided(differing: [2]) && round(nil, nil).mismatch == nil)
    }

    @Test("hashes are needed only if other releases leave no majority")
    func fallback() {
        let (older, empty) = (DigestAnswer.refused(.unsupported), DigestAnswer.refused(.noDatabase))
        #expect(round(older, older).needsHashes && round(other { $0.rows = 2 }, older).needsHashes)
        #expect(!round(same, older).needsHashes && !round(nil, .refused(.unknown)).needsHashes)
        #expect(round(empty, empty).hasOnlyCopy && !round(empty, nil).hasOnlyCopy && !round(empty, isVoter: false).hasOnlyCopy)
    }

    @Test("voters without a database leave the verdict to the rest, if these are unanimous")
    func abstentions() {
        let empty = DigestAnswer.refused(.noDatabase)
        #expect(round(same, empty, empty, empty).hasOnlyCopy)
        #expect(!round(other { $0.rows = 2 }, empty, empty, empty).hasOnlyCopy && !round(same, nil, empty, empty).hasOnlyCopy)
    }

    @Test("a differing password is not confirmed while a silent voter could outvote it")
    func passwords() {
        let (second, third) = (other { $0.mark.passwords = 2 }, other { $0.mark.passwords = 3 })
        #expect(!round(second, nil).arePasswordsJudged && !round(second, .refused(.later)).arePasswordsJudged)
        #expect(round(same, nil).arePasswordsJudged && round(second, third).arePasswordsJudged)
        #expect(round(second, .refused(.unsupported)).arePasswordsJudged)
        #expect(!round(second, .refused(.noDatabase)).arePasswordsJudged)
        #expect(round(.refused(.noDatabase), .refused(.noDatabase)).arePasswordsJudged)
    }

    private func obstacle(after rounds: DigestRound...) -> CopyAnswer? { rounds.reduce(into: Disputes()) { $0.record($1) }.obstacle }

    @Test("a member gives no copy of what another voter disputes, unless the last majority was on its side")
    func disputes() {
        let empty = DigestAnswer.refused(.noDatabase)
        let parts: [(DigestAnswer, CopyAnswer)] = [
            (other { $0.mark.passwords = 2 }, .otherPasswords), (other { $0.mark.peerURLs = 2 }, .otherMembers),
            (other { $0.mark.members = 2 }, .otherMembers), (other { $0.mark.users = 2 }, .unconfirmed),
            (other { $0.mark.leases = 2 }, .otherLeases),
        ]
        for (rival, answer) in parts {
            #expect(obstacle(after: round(rival, empty)) == answer && obstacle(after: round(rival, empty), round(nil, empty)) == answer)
            #expect(obstacle(after: round(rival, rival), round(empty, nil)) == answer)
            #expect(obstacle(after: round(rival, same), round(rival, empty)) == nil)
            #expect(obstacle(after: round(rival, rival), round(same, empty)) == nil)
            #expect(obstacle(after: round(rival, rival), round(empty, empty)) == nil, "the only copy")
        }
    }

    @Test("an asker with another peer URL gets a copy only if a majority was on this member's side")
    func askersURLs() {
        func obstacle(_ round: DigestRound, _ asker: [MemberID: Set<String>]) -> CopyAnswer? {
            var disputes = Disputes()
            disputes.record(round)
            return disputes.obstacle(ownURLs: [1: ["a"], 2: ["b"]], askersURLs: asker)
        }
        let empty = DigestAnswer.refused(.noDatabase)
        #expect(obstacle(round(nil, empty), [1: ["a"], 2: ["c"]]) == .otherMembers)
        #expect(obstacle(round(nil, empty), [1: ["a"], 3: ["c"]]) == nil, "one of the two is behind")
        #expect(obstacle(round(same, empty), [2: ["c"]]) == nil && obstacle(round(empty, empty), [2: ["c"]]) == nil)
    }

    @Test("the first copy after a start waits for a comparison, and for a voter that lags only a few")
    func firstCopy() {
        let lagging = round(.refused(.later), .refused(.noDatabase))
        #expect(obstacle() == .unconfirmed && obstacle(after: lagging) == .unconfirmed)
        #expect(obstacle(after: lagging, lagging, lagging) == nil && obstacle(after: round(.refused(.later), same)) == nil)
    }

    @Test("an alarm needs the answer of every voter")
    func everybody() {
        #expect(round(same, same).areAllEqual && round(same, same).haveAllRoom)
        for answer in [nil, other { $0.isSound = false }, other { $0.rows = 2 }, other { $0.mark.users = 2 }] {
            #expect(!round(same, answer).areAllEqual)
        }
        for answer in [nil, other { $0.hasRoom = false }] { #expect(!round(same, answer).haveAllRoom) }
    }

    private func hashes(_ answers: DataSummary..., compacted: Int64 = 2, minor: Int = 6) -> HashRound {
        var round = HashRound(digests: round(nil, nil), scope: .newest, revision: 6, clusterVersion: SemanticVersion(3, minor))
        round.own = summary(compacted: compacted).hash
        for (position, answer) in answers.enumerated() { round.answers[MemberID(position + 2)] = answer }
        return round
    }

    private func summary(revision: Int64 = 7, auth: UInt64 = 3, hash: UInt32 = 1, compacted: Int64 = 2) -> DataSummary {
        DataSummary(revision: revision, authRevision: auth, hash: HashKVResult(hash: hash, compactRevision: compacted, revision: 6))
    }

    @Test("hashes count only after the same compaction, and those of 3.5 only before the first")
    func hashVerdicts() {
        let (wrong, elsewhere, early) = (summary(hash: 2), summary(hash: 2, compacted: 3), summary(hash: 2, compacted: -1))
        #expect(hashes(wrong, summary()).keys == .agreed && hashes(wrong, wrong).keys.isOutvoted)
        #expect(hashes(elsewhere, elsewhere).keys == .undecided(differing: []))
        #expect(hashes(wrong, wrong, minor: 5).keys == .undecided(differing: []))
        #expect(hashes(early, early, compacted: -1, minor: 5).keys.isOutvoted)
    }

    @Test("a member that has caught up must not have lower revisions than a majority")
    func lag() {
        let differences = [(summary(revision: 8), MemberCorruption(revision: 8, hasOtherRevision: true)), (summary(auth: 4), .users)]
        for (ahead, expected) in differences {
            #expect(hashes(ahead, ahead).lag(revision: 7, authRevision: 3) == expected)
            for third in [summary(), DataSummary()] { #expect(hashes(ahead, third).lag(revision: 7, authRevision: 3) == nil) }
        }
        #expect(hashes(summary(), summary()).lag(revision: 8, authRevision: 4) == nil)
    }

    @Test("only a member's own metrics count")
    func metrics() {
        let page: Bytes = "etcd_debugging_auth_revision 1.000002e+06\netcd_server_id{server_id=\"ab\"} 1\n"
        #expect(DataSummary.authRevision(of: 0xab, inMetrics: page) == 1_000_002)
        #expect(DataSummary.authRevision(of: 0xa, inMetrics: page) == nil)
    }

    /// The seconds in which comparisons begin, if each ends at once.
    private func starts(until end: Int, _ prepare: (Int, inout ComparisonSchedule) -> Void) -> [Int] {
        var schedule = ComparisonSchedule(interval: .seconds(3600), now: .seconds(0))
        return (0..<end).filter { second in
            let now = Instant.seconds(Double(second))
            prepare(second, &schedule)
            guard schedule.begin(now: now) else { return false }
            schedule.ended(isSettled: schedule.doubts.isEmpty, isFull: !schedule.isOnlyForCompaction(now: now), now: now)
            return true
        }
    }

    @Test("a member compares after its start, after compactions and hourly, and while in doubt less and less often")
    func schedule() {
        #expect(starts(until: 4000) { if (100...103).contains($0) { $1.compacted(now: .seconds(Double($0))) } } == [0, 105, 3600])
        let doubtful = starts(until: 1200) { $1.update([.unconfirmed], connected: [2], now: .seconds(Double($0))) }
        #expect(doubtful == [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 811, 1111])
        let renewed = starts(until: 42) { second, schedule in
            schedule.update(
                second < 20 ? [.differs] : [.differs, .skipped(4)], connected: second < 40 ? [2] : [2, 3], now: .seconds(Double(second)))
        }
        #expect(renewed == [0, 1, 3, 7, 15, 20, 21, 23, 27, 35, 40, 41])
    }

    @Test("only the alarms of former members and of member 0 are stale, and after a repair every CORRUPT")
    func staleAlarms() {
        var membership = Membership(clusterID: 1, localID: 1)
        for id in 1...3 as ClosedRange<MemberID> { membership.insert(ClusterMember(id: id, peerURLs: ["http://m\(id):2380"])) }
        _ = membership.remove(3)
        // One member belonged to the cluster before a restore. The alarms of 4 were raised by hand before the start, and the last after it.
        let old: MemberID = 1 << 60
        for type in [AlarmType.noSpace, .corrupt] {
            let all = AlarmSet([0, 1, 2, 3, 4, old, .max].map { AlarmMember(memberID: $0, alarm: type) })
            var alarms = StaleAlarms(AlarmSet(all.members.dropLast()))
            func stale(isLeader: Bool = true, hasRoom: Bool = true, wasRepaired: Bool = false) -> [MemberID] {
                alarms.find(all, membership, isLeader: isLeader, hasRoom: hasRoom, wasRepaired: wasRepaired).map(\.memberID)
            }
            #expect(stale() == (type == .corrupt ? [0, 3, old] : [3, old]) && stale(isLeader: false) == [])
            #expect(stale(hasRoom: false).isEmpty == (type == .noSpace))
            #expect(stale(isLeader: false, wasRepaired: true).count == (type == .corrupt ? 7 : 0))
            alarms.changed(AlarmSet())
            #expect(!stale().contains(old))
        }
    }
}

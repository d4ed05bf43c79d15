// The decisions of `--initial-cluster-state=auto`: those of a member without data, and those of the voter that it asks.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdMembership
import Testing

@testable import EtcdMember

private func listed(_ number: UInt64) -> ListedMember { ListedMember(name: "m\(number)", peerURLs: ["http://m\(number):2380"]) }
private func at(_ seconds: UInt64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }
private let voting = MemberTraits(learnersMax: 1, wantsVote: true)

private func member(_ id: MemberID, isLearner: Bool = false) -> ClusterMember {
    ClusterMember(id: id, name: listed(id).name, peerURLs: listed(id).peerURLs, isLearner: isLearner)
}

@Suite struct ClusterSearchTests {
    private func search(as local: UInt64 = 1, mayFound: Bool = true) -> ClusterSearch {
        let settings = ClusterSearch.Settings(
            local: listed(local), listed: [1, 2, 3].map(listed), mayFound: mayFound, token: "t", traits: voting,
            electionTimeout: .seconds(1))
        return ClusterSearch(settings, number: 100, now: at(0))
    }

    @Test("a learner that has lost its place while its files were damaged needs no assurance", arguments: [false, true])
    func evictedWithDamage(wasJoining: Bool) {
        var search = search(as: 3)
        (search.settings.hasDamagedLog, search.settings.wasJoining) = (true, wasJoining)
        #expect(search.decide([listed(1): running(1)], now: at(0)) != .setAside, "it still has its place")
        #expect((search.decide([listed(1): running(1, members: [1, 2])], now: at(0)) == .setAside) == wasJoining)
    }

    private var empty: [ListedMember: Standing] {
        Dictionary(
            uniqueKeysWithValues: [1, 2, 3].map { (listed($0), Standing(name: "m\($0)", number: $0, holding: .nothing, traits: voting)) })
    }

    private func running(_ id: MemberID, cluster: ClusterID = 9, members: [MemberID] = [1, 2, 3], admits: Bool = true) -> Standing {
        let view = ClusterView(id: cluster, members: members.map { member($0) }, leader: 3, admits: admits)
        return Standing(name: "m\(id)", number: id, holding: .cluster(view), traits: voting)
    }

    private func founds(_ search: inout ClusterSearch, _ answers: [ListedMember: Standing], at seconds: UInt64...) -> [Bool] {
        seconds.map { search.decide(answers, now: at($0)) == .found(Gate(.founded, voters: 3)) }
    }

    @Test func onlyTheFirstFoundsAndOnlyAfterListening() {
        var (first, second, joiner) = (search(), search(as: 2), search(mayFound: false))
        #expect(founds(&first, empty, at: 0, 4, 5) == [false, false, true])
        #expect(founds(&second, empty, at: 5, 6) == [false, false])
        #expect(founds(&joiner, empty, at: 5, 6) == [false, false])
    }

    @Test func twoRoundsMustHearTheSameProcesses() {
        var (search, answers) = (search(), empty)
        #expect(founds(&search, answers, at: 5) == [false])
        answers[listed(2)]?.number = 77
        #expect(founds(&search, answers, at: 6, 7) == [false, true])
    }

    /// All three have a backup of the history 5, and the first one's ends with entry 40.
    private func restoring(isSilent: Bool = true) -> (ClusterSearch, [ListedMember: Standing]) {
        var (search, answers) = (search(), empty)
        (search.settings.obstacle, search.settings.restore) = ("has a backup", .init(ends: [4: 90, 5: 40], isSilent: isSilent))
        for number: UInt64 in [2, 3] {
            answers[listed(number)]?.obstacle = "has a backup"
            answers[listed(number)]?.backupEnd = BackupEnd(history: 5, index: 40)
        }
        return (search, answers)
    }

    @Test(arguments: 0..<9) func aMemberRestoresOnlyWhereItCouldFoundButForBackupsThatItsOwnCovers(change: Int) {
        var (search, answers) = restoring(isSilent: change != 2)
        switch change {
        case 1: answers[listed(3)]?.backupEnd = BackupEnd(history: 4, index: 90)
        case 3: answers[listed(3)]?.backupEnd = BackupEnd(history: 5, index: 41)
        case 4: answers[listed(3)]?.backupEnd = BackupEnd(history: 6, index: 1)
        case 5: answers[listed(3)]?.backupEnd = nil
        case 6: answers[listed(3)] = nil
        case 7: answers[listed(3)]?.holding = .damagedLog
        case 8: search.heardRaft(from: 77)
        default: break
        }
        let steps = [5, 6].map { search.decide(answers, now: at($0)) }
        #expect(steps.map { $0 == .restore(Gate(.restored, voters: 2, needsBackup: true)) } == [false, change < 2])
        #expect(!steps.contains(.found(Gate(.founded, voters: 3))))
        #expect(search.newerBackup == ([3, 4].contains(change) ? listed(3) : nil))
    }

    @Test(arguments: [1, 2] as [UInt64]) func aReasonAgainstBootstrappingKeepsEachMemberWaiting(local: UInt64) {
        var search = search(as: local)
        search.settings.noBootstrapReason = "it had data"
        let waiting = ClusterSearch.Step.wait("no listed member has data, and no empty cluster is bootstrapped: it had data")
        #expect([5, 6].map { search.decide(empty, now: at($0)) } == [waiting, waiting])
    }

    @Test func aReasonAgainstBootstrappingAllowsARestore() {
        var (search, answers) = restoring()
        search.settings.noBootstrapReason = "it had data"
        let steps = [5, 6].map { search.decide(answers, now: at($0)) }
        #expect(steps.last == .restore(Gate(.restored, voters: 2, needsBackup: true)))
        answers[listed(2)] = running(2)
        guard case .ask = search.decide(answers, now: at(7)) else { return #expect(Bool(false), "it does not join") }
    }

    @Test func nobodyNamesACommandWhileTheFirstIsGoingToRestore() {
        var (first, answers) = restoring(isSilent: false)
        _ = first.decide(answers, now: at(1))
        var second = search(as: 2)
        (second.settings.obstacle, second.settings.backup, second.settings.restore) = (
            "has a backup", (9, "restore"), first.settings.restore
        )
        answers[listed(1)] = first.standing
        #expect(second.decide(answers, now: at(9)) == .wait("waiting for m1 at http://m1:2380 to restore the cluster from its backup"))
    }

    @Test(arguments: 0..<6) func anyDoubtForbidsFounding(doubt: Int) {
        var (search, answers) = (search(), empty)
        switch doubt {
        case 0: answers[listed(3)] = nil
        case 1: answers[listed(3)]?.name = "m2"
        case 2: answers[listed(3)]?.obstacle = "has a copy"
        case 3: answers[listed(3)]?.holding = .damagedLog
        case 4: answers[listed(3)]?.holding = .removedMember
        default: answers[listed(3)]?.wouldFound = true
        }
        _ = search.decide(answers, now: at(5))
        guard case .wait(let reason) = search.decide(answers, now: at(6)) else { return #expect(Bool(false), "it does not wait") }
        #expect(reason.contains("m3 at http://m3:2380"))
    }

    @Test func aClusterThatFallsSilentStillForbidsFounding() {
        var (called, answered, excused) = (search(), search(), search())
        called.heardRaft(from: 55)
        _ = answered.decide([listed(2): running(2)], now: at(1))
        // A learner calls, too, and answers that it has no data.
        excused.heardRaft(from: 2)
        #expect(founds(&called, empty, at: 100, 101) == [false, false])
        #expect(founds(&answered, empty, at: 100, 101) == [false, false])
        #expect(founds(&excused, empty, at: 100, 101) == [false, true])
    }

    @Test func itNamesItsFormerSelfToTheLeaderAndThenToAnotherVoter() {
        var search = search()
        let answers = [listed(2): running(2), listed(3): running(3)]
        let request = JoinRequest(.admission(replacing: 1), asker: listed(1), number: 100, token: "t", traits: voting)
        #expect(search.decide(answers, now: at(0)) == .ask(listed(3), ClusterIdentity(id: 9, origin: nil), request))
        search.answered(nil, freshNumber: 101)
        #expect(search.decide(answers, now: at(0)) == .ask(listed(2), ClusterIdentity(id: 9, origin: nil), request))
        search.answered(.removed, freshNumber: 102)
        #expect(search.standing.number == 102)
    }

    @Test func itAsksVotersThatTheListLacksAndNeitherOfTwoClusters() {
        var search = search()
        _ = search.decide([listed(2): running(2, members: [1, 2, 4], admits: false)], now: at(0))
        #expect(search.targets == [2, 3, 4].map(listed))
        let step = search.decide([listed(2): running(2), listed(3): running(3, cluster: 8)], now: at(0))
        guard case .wait = step else { return #expect(Bool(false), "it does not wait") }
    }
}

@Suite struct DoorkeeperTests {
    private var keeper = Doorkeeper(token: "t", learnersMax: 3, trustsPeers: false, listed: [])

    private func situation(voters: [MemberID], learners: [MemberID] = [], connected: [MemberID], now: UInt64 = 10) -> JoinSituation {
        JoinSituation(
            membership: Membership(
                clusterID: 9, localID: 1, members: voters.map { member($0) } + learners.map { member($0, isLearner: true) }, removed: [66]),
            connections: Dictionary(uniqueKeysWithValues: connected.map { ($0, at(0)) }), isAuthEnabled: false, now: at(now))
    }

    private func request(_ wish: JoinRequest.Wish, from name: UInt64 = 3, number: UInt64 = 100, wantsVote: Bool = true) -> JoinRequest {
        JoinRequest(wish, asker: listed(name), number: number, token: "t", traits: MemberTraits(learnersMax: 3, wantsVote: wantsVote))
    }

    private mutating func hear(_ id: MemberID, limit: Int, wantsVote: Bool = true) {
        let traits = MemberTraits(learnersMax: limit, wantsVote: wantsVote)
        keeper.heard(Standing(name: "m\(id)", number: id, holding: .nothing, traits: traits), from: id)
    }

    private mutating func refusal(_ request: JoinRequest, _ situation: JoinSituation) -> String {
        if case .answer(.refused(let reason, _)) = keeper.decide(request, situation) { reason } else { "" }
    }

    private let added = ClusterMember(id: 100, peerURLs: listed(3).peerURLs, isLearner: true)

    @Test mutating func aFormerSelfIsReplacedAndARepeatedRequestChangesNothing() {
        let request = request(.admission(replacing: 3))
        #expect(keeper.decide(request, situation(voters: [1, 2, 3], connected: [2])) == .propose(.removeFormerSelf(3)))
        var after = situation(voters: [1, 2], connected: [2])
        #expect(keeper.decide(request, after) == .propose(.addLearner(added)))
        after.membership.insert(added)
        #expect(keeper.decide(request, after) == .answer(.granted(after.membership.members, removed: after.membership.removed)))
        // The late request of an earlier process must not remove this one.
        #expect(refusal(self.request(.admission(replacing: 3), number: 99), after).contains("changed"))
        #expect(keeper.decide(self.request(.admission(replacing: nil), number: 66), after) == .answer(.removed))
    }

    @Test mutating func aLivingMemberIsNotEvictedAndTheStrictChecksApply() {
        #expect(refusal(request(.admission(replacing: 3)), situation(voters: [1, 2, 3], connected: [2, 3])).contains("still connected"))
        #expect(refusal(request(.admission(replacing: nil)), situation(voters: [1, 2], connected: [2], now: 4)).contains("five seconds"))
        var moved = request(.admission(replacing: nil))
        moved.asker = ListedMember(name: "m2", peerURLs: ["http://new:2380"])
        #expect(refusal(moved, situation(voters: [1, 2], connected: [2])).contains("member remove 2"))
    }

    @Test mutating func theLowestLimitCountsAndReplicasLeaveAPlace() {
        let full = situation(voters: [1, 2, 3], learners: [4], connected: [2, 4])
        let replica = request(.admission(replacing: nil), from: 5, wantsVote: false)
        hear(4, limit: 3)
        #expect(refusal(request(.admission(replacing: 3)), full).contains("limit is 1 for m2"))
        hear(2, limit: 2)
        #expect(keeper.decide(request(.admission(replacing: 3)), full) == .propose(.removeFormerSelf(3)))
        #expect(refusal(replica, situation(voters: [1, 2], learners: [4], connected: [2, 4])).contains("--max-learners=3"))
    }

    @Test mutating func aLearnerThatHasLostItsDataStillTellsItsLimit() {
        let full = situation(voters: [1, 2, 3], learners: [4], connected: [2])
        hear(2, limit: 2)
        #expect(refusal(request(.admission(replacing: 3)), full).contains("limit is 1 for m4"))
        let traits = MemberTraits(learnersMax: 2, wantsVote: false)
        keeper.heard(Standing(name: "m4", number: 44, holding: .damagedLog, traits: traits), from: 4)
        #expect(keeper.decide(request(.admission(replacing: 3)), full) == .propose(.removeFormerSelf(3)))
    }

    @Test(arguments: [true, false]) mutating func onlyAJoiningLearnerLosesItsPlaceAfterFiveMinutes(isJoining: Bool) {
        hear(4, limit: 1, wantsVote: isJoining)
        func silent(_ now: UInt64) -> JoinSituation { situation(voters: [1], learners: [4], connected: [], now: now) }
        let (begun, early, late) = (silent(10), silent(309), silent(310))
        keeper.observe(begun)
        #expect(refusal(request(.admission(replacing: nil)), early).contains("no place"))
        #expect((keeper.decide(request(.admission(replacing: nil)), late) == .propose(.removeSilentLearner(4))) == isJoining)
    }

    @Test mutating func aLearnerIsPromotedOnlyWithTheSameMembers() {
        let now = situation(voters: [1, 2], learners: [3], connected: [2, 3])
        #expect(keeper.decide(request(.promotion(members: [1, 2, 3]), number: 3), now) == .propose(.promote(3)))
        #expect(refusal(request(.promotion(members: [1, 3]), number: 3), now).contains("other members"))
    }

    @Test mutating func aDamagedMemberThatWasRemovedStaysOut() {
        #expect(refusal(request(.assurance), situation(voters: [1, 2], connected: [2])).contains("was removed"))
        #expect(refusal(request(.assurance), situation(voters: [1, 2, 3], connected: [2])).isEmpty)
    }
}

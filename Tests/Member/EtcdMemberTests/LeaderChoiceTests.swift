import EtcdBase
import EtcdRaft
import EtcdRaftMessages
import Testing

@testable import EtcdMember

/// One of the members 1, 2 and 3, with an election timeout of a second. All are connected and have caught up.
private struct Voter {
    var choice: LeaderChoice
    var situation: LeaderChoice.Situation
    var now = Instant(nanoseconds: 0)

    /// - Parameter priorities: nil for a member of Go etcd.
    init(_ id: MemberID, _ priorities: [Int64?], leader: MemberID) {
        var roles: [MemberID: MemberRole] = [:]
        for (position, priority) in priorities.enumerated() {
            roles[MemberID(position + 1)] = priority.map { MemberRole(leaderPriority: $0) } ?? MemberRole(text: "")
        }
        choice = LeaderChoice(id: id, role: roles.removeValue(forKey: id) ?? MemberRole(), electionTimeout: .seconds(1))
        situation = LeaderChoice.Situation(
            raft: RaftBasicStatus(id: id, commit: 10), applied: 10, isHealthy: true, voters: [1, 2, 3],
            connections: roles.mapValues { _ in Instant(nanoseconds: 0) }, roles: roles, matches: roles.mapValues { _ in 10 })
        elect(leader)
    }

    mutating func elect(_ leader: MemberID) {
        situation.raft.term += 1
        situation.raft.lead = leader
        situation.raft.role = leader == situation.raft.id ? .leader : .follower
        _ = choice.tick(situation, now: now)
    }

    /// Ticks once a second, and returns the first step with the seconds until it.
    @discardableResult
    mutating func run(_ seconds: Int = 300) -> (step: LeaderChoice.Step, after: Int)? {
        for second in 1...seconds {
            now = now + .seconds(1)
            if let step = choice.tick(situation, now: now) { return (step, second) }
        }
        return nil
    }

    /// The seconds until this leader gives way to a follower that asks all the time.
    mutating func secondsUntilGranting(_ follower: MemberID) -> Int? {
        for second in 0...300 {
            if choice.grants(follower, situation, now: now) { return second }
            run(1)
        }
        return nil
    }

    mutating func seeTransfer(to target: MemberID, context: Bytes = Bytes()) {
        let message =
            target == situation.raft.id
            ? Message(type: .timeoutNow, from: situation.raft.lead, context: context)
            : Message(type: .vote, from: target, context: "CampaignTransfer")
        choice.electionBegins(message, situation, now: now)
        elect(target)
    }
}

@Suite("Priorities of leaders")
struct LeaderChoiceTests {
    @Test(arguments: [[1, 1, 1], [0, 0, 0], [5, 5, 1], [nil, 1, nil]] as [[Int64?]]) func tiesMoveNothing(priorities: [Int64?]) {
        var follower = Voter(2, priorities, leader: 1), leader = Voter(1, priorities, leader: 1)
        #expect(follower.run()?.step == nil)
        #expect(leader.run()?.step == nil)
        #expect(leader.secondsUntilGranting(2) == nil)
    }

    @Test func theBestFollowerAsksFirst() {
        var (best, second) = (Voter(2, [1, 5, 3], leader: 1), Voter(3, [1, 5, 3], leader: 1))
        let (first, later) = (best.run(), second.run())
        #expect(first?.step == .ask(leader: 1) && first?.after == 5)
        #expect(later?.after == 7)
        var (one, other) = (Voter(2, [1, 5, 5], leader: 1), Voter(3, [1, 5, 5], leader: 1))
        #expect([one.run()?.after, other.run()?.after] == [7, 5])
    }

    enum Flaw: CaseIterable { case unhealthy, behind, alone, learner, unknownLeader }

    @Test(arguments: Flaw.allCases) func aFollowerAsksOnlyAfterBeingFitForAWhile(flaw: Flaw) {
        var follower = Voter(2, [1, 5, 1], leader: 1)
        let fit = follower.situation
        follower.run(1)
        switch flaw {
        case .unhealthy: follower.situation.isHealthy = false
        case .behind: follower.situation.knownCommit = 11
        case .alone: follower.situation.voters = [1, 2, 4, 5]
        case .learner: follower.situation.voters = [1, 3]
        case .unknownLeader: follower.situation.roles[1] = nil
        }
        #expect(follower.run()?.step == nil)
        follower.situation = fit
        follower.situation.applied = 11
        #expect(follower.run()?.after == 6)
    }

    @Test func theTimeOfASuspendedProcessDoesNotCount() {
        var follower = Voter(2, [1, 5, 1], leader: 1)
        follower.now = follower.now + .seconds(30)
        #expect(follower.run()?.after == 6)
    }

    @Test func aLeaderGivesWayOnlyToAFollowerThatHasCaughtUp() {
        var leader = Voter(1, [1, 5, 1], leader: 1)
        leader.run(2)
        for match in [9, nil] as [LogIndex?] {
            leader.situation.matches[2] = match
            #expect(leader.secondsUntilGranting(2) == nil)
        }
        leader.situation.matches[2] = 10
        #expect(leader.secondsUntilGranting(2) == 0)
    }

    @Test func priorityZeroHandsOn() {
        var follower = Voter(2, [0, 1, 0], leader: 1)
        #expect(follower.run()?.after == 1)
        var amongOurs = Voter(1, [0, 1, 1], leader: 1)
        #expect(amongOurs.run()?.step == nil)
        var besideGo = Voter(1, [0, 0, nil], leader: 1)
        let step = besideGo.run()
        #expect(step?.step == .handOn(to: 3) && step?.after == 1)
        var besideBoth = Voter(1, [0, 5, nil], leader: 1)
        #expect(besideBoth.run()?.after == 3)
    }

    @Test func aMemberThatKeepsFailingPausesLongerEachTime() {
        var other = Voter(1, [1, 5, 1], leader: 2)
        var pauses: [Int?] = []
        for _ in 0..<7 {
            other.elect(1)
            pauses.append(other.secondsUntilGranting(2))
            other.elect(2)
        }
        #expect(pauses == [5, 10, 20, 40, 80, 160, 160])
        other.run(600)
        other.elect(1)
        #expect(other.secondsUntilGranting(2) == 5)
    }

    @Test func failedTransfersAreRepeatedEverMoreRarely() {
        var leader = Voter(1, [1, 5, 1], leader: 1)
        #expect((0..<4).map { _ in leader.secondsUntilGranting(2) } == [0, 5, 10, 20])
        var underGo = Voter(2, [nil, 5, nil], leader: 1)
        #expect((0..<4).map { _ in underGo.run()?.after } == [5, 6, 10, 20])
    }

    @Test func theChoiceOfAnOperatorStandsForAMinute() {
        var former = Voter(2, [0, 5, 3], leader: 2)
        former.choice.operatorChose(1, now: former.now)
        var messages = [Message(type: .timeoutNow, to: 1), Message(type: .heartbeat, to: 1), Message(type: .timeoutNow, to: 3)]
        former.choice.mark(&messages, now: former.now)
        #expect(messages.map(\.context) == [LeaderChoice.moveContext, Bytes(), Bytes()])
        former.elect(1)
        #expect(former.run()?.after == 61)
        var target = Voter(1, [0, 5, 3], leader: 2)
        target.seeTransfer(to: 1, context: messages[0].context)
        #expect(target.secondsUntilGranting(3) == 60)
    }

    @Test func theChoiceEndsWithItsLeader() {
        var former = Voter(2, [1, 5, 1], leader: 2)
        former.choice.operatorChose(1, now: former.now)
        former.elect(1)
        former.elect(3)
        #expect(former.run()?.after == 5)
    }

    @Test func otherTransfersAmongOurMembersAreNoChoice() {
        var target = Voter(1, [1, 5, 3], leader: 2)
        target.seeTransfer(to: 1)
        #expect(target.secondsUntilGranting(3) == 0)
    }

    @Test func aTransferBesideGoCountsAsAChoiceUnlessTheFormerLeaderStops() {
        var follower = Voter(3, [nil, nil, 5], leader: 1)
        follower.seeTransfer(to: 2)
        var afterStop = follower
        #expect(follower.run()?.after == 65)
        afterStop.situation.connections[1] = nil
        #expect(afterStop.run()?.after == 6)
        var afterRise = Voter(3, [nil, 2, 5], leader: 1)
        afterRise.seeTransfer(to: 2)
        #expect(afterRise.run()?.after == 5)
    }

    @Test func rolesOnTheWire() {
        let role = MemberRole(leaderPriority: 7, isReadReplica: true)
        #expect(role.text == "protocol=1,priority=7,replica")
        let unnumbered = MemberRole(text: "priority=7,replica,vitals")
        #expect(!unnumbered.hasProtocol && unnumbered.isReadReplica && unnumbered.leaderPriority == 7)
        #expect(MemberRole(text: "protocol=2").hasProtocol)
        #expect(MemberRole(text: "later," + role.text) == role)
        for text in ["", "priority=", "priority=99999999999999999999"] {
            #expect(MemberRole(text: text).leaderPriority == 1 && !MemberRole(text: text).hasProtocol)
        }
    }

    @Test func onlyMessagesOfALeaderEndItsSilence() {
        var silence = LeaderSilence(electionTimeout: .seconds(1))
        let status = RaftBasicStatus(id: 4, term: 2, lead: 1)
        func isTooLong(atMilliseconds time: UInt64) -> Bool { silence.isTooLong(now: Instant(nanoseconds: time * 1_000_000)) }
        #expect([0, 900].map(isTooLong) == [false, false])
        silence.received(Message(type: .heartbeat, from: 2, term: 1), status)
        silence.received(Message(type: .preVote, from: 2, term: 3), status)
        #expect(isTooLong(atMilliseconds: 1000))
        silence.received(Message(type: .heartbeat, from: 1, term: 2), status)
        #expect([5000, 5900, 6000].map(isTooLong) == [false, false, true])
    }
}

extension Voter {
    /// The leader 1, with the median lateness of all members in milliseconds, and with what each adds to a round trip.
    fileprivate init(lateness: [Int?], distances: [Int] = [0, 0, 0], priorities: [Int64?] = [1, 1, 1]) {
        self.init(1, priorities, leader: 1)
        set(lateness: lateness, distances: distances)
    }

    fileprivate mutating func set(lateness: [Int?], distances: [Int] = [0, 0, 0]) {
        let all = lateness.indices.map { own in
            var vitals = Vitals(lateness: lateness[own].map { .milliseconds($0) }, steady: [1, 2, 3])
            for other in lateness.indices where other != own {
                vitals.roundTrips[MemberID(other + 1)] = .milliseconds(distances[own] + distances[other])
            }
            return vitals
        }
        situation.cluster = ClusterVitals(own: all[0], reached: [2: all[1], 3: all[2]])
    }
}

@Suite("Reach and slowness of leaders")
struct AbdicationTests {
    @Test(arguments: [[20, 1, 1], [400, 100, 100], [300, nil, nil], [nil, 1, 1], [1, 300, 300]] as [[Int?]])
    func smallOrUnknownDifferencesMoveNothing(lateness: [Int?]) {
        var leader = Voter(lateness: lateness)
        #expect(leader.run()?.step == nil)
    }

    @Test func aSlowDiskNeitherMovesLeadershipNorKeepsItFromAHigherPriority() {
        var leader = Voter(lateness: [1, 1, 1], priorities: [1, 1, 5])
        leader.situation.cluster.own.sync = .milliseconds(300)
        leader.situation.cluster.reached[2]?.sync = .milliseconds(1)
        #expect(leader.run()?.step == nil)
        leader.situation.cluster.own.sync = .milliseconds(1)
        leader.situation.cluster.reached[3]?.sync = .milliseconds(300)
        #expect(leader.secondsUntilGranting(3) == 0)
    }

    @Test func aStarvedLeaderGivesWayToTheQuickest() {
        var leader = Voter(lateness: [300, 1, 50])
        #expect(leader.run(2)?.step == .handOn(to: 2, for: .slowness))
    }

    @Test func aSuccessorMustCommitSoonerFromWhereItStands() {
        var far = Voter(lateness: [50, 1, 50], distances: [0, 200, 0])
        #expect(far.run()?.step == nil)
        var allFar = Voter(lateness: [50, 1, 1], distances: [100, 100, 100])
        #expect(allFar.run()?.step == nil, "a fifth of a commit's time is not worth an election")
        allFar.set(lateness: [300, 1, 1], distances: [100, 100, 100])
        #expect(allFar.run(2)?.step == .handOn(to: 3, for: .slowness))
        var unmeasured = Voter(lateness: [300, 1, 1])
        for id: MemberID in [2, 3] { unmeasured.situation.cluster.reached[id]?.roundTrips = [:] }
        #expect(unmeasured.run()?.step == nil)
        var needed = Voter(lateness: [300, 1, 1])
        needed.situation.cluster.reached[3] = nil
        #expect(needed.run()?.step == nil, "with a member down, each commit waits for the starved one")
    }

    @Test(arguments: [[1, 0, 1], [2, 1, 2]] as [[Int64?]]) func aSuccessorMustBeWanted(priorities: [Int64?]) {
        var leader = Voter(lateness: [300, 1, 100], priorities: priorities)
        #expect(leader.run()?.step == nil)
    }

    @Test func aSuccessorMustBeElectableAndNotAboutToStall() {
        var slow = Voter(lateness: [300, 1, 100])
        slow.situation.cluster.reached[2]?.sync = .milliseconds(1500)
        slow.situation.cluster.own.lateness = .seconds(4)
        slow.situation.cluster.reached[3]?.isFitToLead = false
        #expect(slow.run()?.step == nil)
        var stalled = Voter(lateness: [300, 1, 1])
        stalled.situation.cluster.own.isStalled = true
        stalled.situation.cluster.reached[3] = Vitals(isStalled: true)
        #expect(stalled.run()?.step == nil)
    }

    @Test func betterReachOverridesPriorityAndTheOperator() {
        var leader = Voter(lateness: [1, 1, 1], priorities: [5, 1, 0])
        leader.choice.operatorChose(1, now: leader.now)
        (leader.situation.cluster.reached[2], leader.situation.cluster.lost) = (nil, [2])
        var alike = leader
        #expect(leader.run(2)?.step == .handOn(to: 3, for: .reach))
        alike.situation.cluster.reached[3]?.steady = [1]
        #expect(alike.run()?.step == nil, "a member that is down is lost for all")
    }

    @Test func aCutOffMemberAsksInVain() {
        var leader = Voter(lateness: [1, 1, 1], priorities: [1, 5, 1])
        leader.situation.cluster.reached[3]?.unheard = [2]
        #expect(leader.secondsUntilGranting(2) == nil)
        leader.set(lateness: [1, 1, 1])
        #expect(leader.secondsUntilGranting(2) == 0)
    }

    @Test func aLearnersLinkGivesNoLeadershipToAnUnwantedOrStarvedMember() {
        var leader = Voter(lateness: [1, 1, 300], priorities: [1, 0, 1])
        leader.situation.cluster.lost = [4]
        for id: MemberID in [2, 3] { leader.situation.cluster.reached[id]?.steady.insert(4) }
        #expect(leader.run()?.step == nil)
        leader.situation.cluster.reached[3]?.lateness = .milliseconds(1)
        #expect(leader.run(2)?.step == .handOn(to: 3, for: .reach))
    }

    @Test func theOperatorsChoiceHoldsForItsMinute() {
        var leader = Voter(lateness: [1, 1, 1])
        leader.elect(3)
        leader.seeTransfer(to: 1, context: LeaderChoice.moveContext)
        leader.run(10)
        leader.set(lateness: [300, 1, 1])
        #expect(leader.run()?.after == 50)
    }

    @Test func slownessThatFollowsLeadershipMakesAllWait() {
        var member = Voter(lateness: [1, 300, 1])
        member.elect(2)
        member.elect(1)
        member.set(lateness: [300, 1, 1])
        #expect(member.run()?.after == 31)
        member.elect(3)
        member.set(lateness: [1, 1, 300])
        member.elect(1)
        member.set(lateness: [300, 1, 1])
        #expect(member.run(600)?.after == 481)
    }
}

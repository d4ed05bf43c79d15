import EtcdBase
import EtcdDataDirectory
import EtcdMember
import EtcdMembership
import EtcdRaft
import Testing

@testable import EtcdReplica

@Suite("A log in doubt")
struct LogDoubtTests {
    private let traits = MemberTraits(learnersMax: 1, wantsVote: true)

    private func floor(_ term: Term, _ logTerm: Term, _ index: LogIndex) -> VoteFloor {
        VoteFloor(term: term, logEnd: EntryPosition(term: logTerm, index: index))
    }

    private func members(_ ids: some Sequence<MemberID>) -> [ClusterMember] {
        ids.map { ClusterMember(id: $0, name: "\($0)", peerURLs: ["http://m\($0)"]) }
    }

    private func answer(_ id: MemberID, _ position: VoteFloor, leader: MemberID = 0, isInDoubt: Bool = false) -> Standing {
        var standing = Standing(
            name: "\(id)", number: id, holding: .cluster(ClusterView(id: 9, members: [], leader: leader)), traits: traits)
        standing.log = LogStanding(position: position, isInDoubt: isInDoubt, voters: [], removed: [])
        return standing
    }

    /// What member 1 does after rounds of one second each; nil if it waits.
    private func policy(voters: MemberID, _ answers: [Standing], rounds: UInt64 = 9) -> DoubtPolicy? {
        if case .start(let policy) = step(voters: voters, answers, rounds: rounds) { policy } else { nil }
    }

    private func step(voters: MemberID, _ answers: [Standing], rounds: UInt64, logPosition: VoteFloor? = nil, lost: Set<MemberID> = [])
        -> LogDoubt.Step
    {
        var step = LogDoubt.Step.wait("")
        let own = LogStanding(position: floor(1, 1, 5), isInDoubt: true, voters: members(1...voters), removed: [])
        var doubt = LogDoubt(
            DoubtfulLog(cause: "", membership: Membership(clusterID: 9, localID: 1), standing: own, logPosition: logPosition), name: "1",
            traits: traits, listed: members([2]).map(ListedMember.init), lost: lost,
            electionTimeout: .seconds(1), now: Instant(nanoseconds: 0))
        for round in 1...rounds {
            var heard: [ListedMember: Standing] = [:]
            for target in doubt.targets { heard[target] = answers.first { $0.name == target.name } }
            step = doubt.decide(heard, now: Instant(nanoseconds: round * 1_000_000_000))
            if case .start = step { break }
        }
        return step
    }

    @Test("a database that is ahead without a checksum gives way to a sound majority, and only to that")
    func distrust() {
        let (log, second) = (floor(1, 1, 2), answer(2, floor(1, 1, 3)))
        #expect(step(voters: 3, [second, answer(3, log)], rounds: 1, logPosition: log) == .start(.distrustsDatabase(floor(1, 1, 3))))
        #expect(
            step(voters: 3, [second, answer(3, log, isInDoubt: true)], rounds: 1, logPosition: log) == .start(.settled(floor(1, 1, 5))))
    }

    @Test("all voters settle it at once, even if they are in doubt, but nobody speaks for a lost one")
    func all() {
        let (second, third) = (answer(2, floor(4, 2, 9), isInDoubt: true), answer(3, floor(3, 3, 7), isInDoubt: true))
        #expect(policy(voters: 3, [second, third], rounds: 1) == .settled(floor(4, 3, 7)))
        #expect(policy(voters: 3, [answer(2, floor(2, 2, 9), leader: 2)]) == nil)
        var (empty, stranger, older) = (third, third, third)
        (empty.holding, stranger.holding, older.log) = (.nothing, .cluster(ClusterView(id: 8, members: [])), nil)
        #expect(policy(voters: 3, [second, empty]) == nil && policy(voters: 3, [second, stranger]) == nil)
        #expect(policy(voters: 3, [older], rounds: 2) == nil)
        #expect(policy(voters: 3, [older], rounds: 3) == .provisional(floor(1, 1, 5), unheard: [2, 3]))
        #expect(policy(voters: 3, [second, older]) == .provisional(floor(4, 2, 9), unheard: [3]))
        for (answer, words) in [(empty, "check its volume"), (stranger, "another member answers")] {
            #expect("\(step(voters: 3, [second, answer], rounds: 1))".contains(words))
        }
    }

    @Test("a majority must be sound, have the newest leader, and be asked after old campaigns have ended")
    func majority() {
        let end = floor(2, 2, 9), two = [answer(2, end, leader: 2), answer(3, end, leader: 2)]
        #expect(policy(voters: 5, two + [answer(4, end)], rounds: 3) == .settled(end))
        #expect(policy(voters: 5, two + [answer(4, end)], rounds: 2) == nil)
        #expect(policy(voters: 5, two + [answer(4, end, isInDoubt: true)]) == nil)
        #expect(policy(voters: 5, two + [answer(4, floor(3, 2, 9))]) == nil)
        #expect(policy(voters: 5, (2...4).map { answer($0, end, leader: 5) }) == nil)
    }

    @Test("the answers tell of voters that came and went in the lost entries")
    func changedVoters() {
        var second = answer(2, floor(2, 2, 9))
        second.log?.voters = members([1, 2, 4])
        second.log?.removed = [3]
        #expect(policy(voters: 3, [second]) == nil)
        #expect(policy(voters: 3, [second, answer(4, floor(2, 2, 12))]) == .settled(floor(2, 2, 12)))
    }

    @Test("the flag that the member prints ends its wait, and is printed only if a quorum is left")
    func lostVoter() {
        let second = answer(2, floor(2, 2, 9))
        #expect("\(step(voters: 3, [second], rounds: 1))".contains("--recover-without=3"))
        #expect(step(voters: 3, [second], rounds: 1, lost: [3]) == .start(.settled(floor(2, 2, 9))))
        #expect("\(step(voters: 3, [], rounds: 1, lost: [3]))".contains("etcdutl recover"))
        for wrong: MemberID in [1, 2, 7] {
            let text = "\(step(voters: 3, [second], rounds: 1, lost: [wrong]))"
            #expect(text.contains("names \(wrong), which is no missing voter") && text.contains("--recover-without=3"))
        }
        #expect("\(step(voters: 2, [], rounds: 1))".contains("--recover-without=2"))
    }

    @Test("a log that names no other voter learns them from the listed members")
    func emptyLog() {
        var second = answer(2, floor(2, 2, 9))
        second.log?.voters = members(1...3)
        #expect(policy(voters: 1, []) == nil && policy(voters: 1, [second]) == nil)
        #expect(policy(voters: 1, [second, answer(3, floor(2, 2, 12))]) == .settled(floor(2, 2, 12)))
    }

    @Test("version 1 of the file is read")
    func recording() throws {
        let recorded: Bytes = #"{"version":1,"term":4,"logTerm":3,"logIndex":7}"#
        #expect(VoteFloor(json: try JSONValue(parsing: recorded)) == floor(4, 3, 7) && Bytes(floor(4, 3, 7).json.encoded) == recorded)
    }
}

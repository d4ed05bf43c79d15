// Which log recover takes, and what it says about losses.

import EtcdBase
import EtcdMembership
import Testing

@testable import EtcdRestore

@Suite("recover")
struct RecoveryPlanTests {
    private func survivor(_ id: MemberID, term: Term, index: LogIndex, commit: LogIndex = 0, cluster: ClusterID = 9) -> SurvivorSummary {
        SurvivorSummary(path: "m\(id)", clusterID: cluster, memberID: id, end: LogEnd(term: term, index: index), commit: commit)
    }

    private func plan(_ survivors: [SurvivorSummary], voters: ClosedRange<MemberID>) throws -> RecoveryPlan {
        var plan = try RecoveryPlan(survivors)
        plan.revision = 40
        plan.members = voters.map { ClusterMember(id: $0, name: "n\($0)", peerURLs: []) }
        return plan
    }

    @Test("a later term is newer than a longer log, and within a term the longer log is")
    func newest() throws {
        #expect(try RecoveryPlan([survivor(1, term: 2, index: 90), survivor(2, term: 3, index: 50)]).newest == 1)
        #expect(try RecoveryPlan([survivor(1, term: 3, index: 51), survivor(2, term: 3, index: 50)]).newest == 0)
    }

    @Test("a minority may have lost writes that only the missing members had")
    func losses() throws {
        let plan = try plan([survivor(1, term: 3, index: 51, commit: 49), survivor(2, term: 3, index: 50)], voters: 1...5)
        #expect(!plan.hasMajority && plan.missing.map(\.id) == [3, 4, 5] && plan.unconfirmed == 2)
        #expect(plan.text.contains("the last 2 entries"))
        #expect(plan.text.hasSuffix("lost: writes after revision 40, if there were any. Only n3 (3), n4 (4), n5 (5) had them\n"))
        #expect(plan.json["newest"]?.string == "m1" && plan.json["hasMajority"]?.bool == false)
    }

    @Test("a majority has lost nothing and needs no new cluster")
    func majority() throws {
        let survivors = [survivor(1, term: 3, index: 50, commit: 50), survivor(2, term: 3, index: 50)]
        let plan = try plan(survivors, voters: 1...3)
        #expect(plan.hasMajority && plan.unconfirmed == 0 && plan.text.contains("lost: nothing"))
    }

    @Test("half of the members cannot go on by themselves, but have every acknowledged write")
    func half() throws {
        let plan = try plan([survivor(1, term: 3, index: 50), survivor(2, term: 3, index: 50)], voters: 1...4)
        #expect(!plan.hasMajority && !plan.mayLoseWrites && plan.text.contains("lost: nothing that was acknowledged"))
    }

    @Test("a log in doubt vouches for no acknowledged write")
    func doubt() throws {
        var survivors = [survivor(1, term: 3, index: 50), survivor(2, term: 3, index: 40)]
        survivors[0].doubt = "a hole"
        let plan = try plan(survivors, voters: 1...3)
        #expect(!plan.hasMajority && plan.mayLoseWrites && !plan.text.contains("lost: nothing"))
        #expect(plan.text.contains("m1: the log may have lost acknowledged writes: a hole"))
        #expect(try !self.plan(survivors + [survivor(3, term: 3, index: 40)], voters: 1...3).mayLoseWrites)
    }

    @Test("the newest log is tried with its own database first, and never with a damaged one")
    func candidates() throws {
        var survivors = [survivor(1, term: 3, index: 40), survivor(2, term: 3, index: 50), survivor(3, term: 3, index: 45)]
        (survivors[0].applied, survivors[1].applied, survivors[2].applied) = (40, 30, 45)
        #expect(try RecoveryPlan(survivors).candidates.map { [$0.log, $0.database] } == [[1, 1], [1, 2], [1, 0]])
        survivors[1].databaseDamage = "page 7"
        #expect(try RecoveryPlan(survivors).candidates.map { [$0.log, $0.database] } == [[1, 2], [1, 0]])
        let plan = try plan(Array(survivors[..<2]), voters: 1...3)
        #expect(!plan.hasMajority && plan.text.contains("m2: the database cannot be used: page 7\n"))
        #expect(plan.refusal { _ in 33 }.contains("--survivors=m1: keeps revision 33 and entry 40, loses the entries of m2 up to 50\n"))
    }

    @Test("only a majority of equal databases shows which one is damaged")
    func differences() throws {
        func candidates(of count: MemberID, differing pairs: [Set<Int>]) throws -> Set<Int> {
            var plan = try RecoveryPlan((1...count).map { survivor($0, term: 3, index: 50) })
            plan.compare(pairs.map { DatabaseDifference(survivors: $0, row: "a row") })
            return Set(plan.candidates.map(\.database))
        }
        #expect(try candidates(of: 2, differing: [[0, 1]]) == [])
        #expect(try candidates(of: 3, differing: [[0, 1], [0, 2]]) == [1, 2])
        #expect(try candidates(of: 3, differing: [[0, 1], [0, 2], [1, 2]]) == [])
        #expect(try candidates(of: 4, differing: [[0, 2], [0, 3], [1, 2], [1, 3]]) == [])
    }

    @Test("directories of other clusters and copies of one member are refused")
    func mismatches() {
        #expect(throws: RestoreError.self) { try RecoveryPlan([]) }
        #expect(throws: RestoreError.self) { try RecoveryPlan([survivor(1, term: 1, index: 1), survivor(1, term: 1, index: 2)]) }
        #expect(throws: RestoreError.self) {
            try RecoveryPlan([survivor(1, term: 1, index: 1), survivor(2, term: 1, index: 1, cluster: 8)])
        }
    }
}

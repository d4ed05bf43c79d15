// What follows from evidence, and when a leader resigns.

import EtcdBase
import EtcdCondition
import Testing

@Suite("Condition")
struct ConditionTests {
    private static let outvoted = Evidence.outvoted(MemberCorruption(revision: 7))

    private func condition(_ evidence: [Evidence]) -> Condition {
        ([.rows(areConfirmed: true), .users(areConfirmed: true)] + evidence).reduce(into: Condition()) { $0.record($1) }
    }

    private func forbidden(_ evidence: Evidence...) -> Set<Condition.Act> {
        Set(Condition.Act.allCases.filter { !condition(evidence).allows($0) })
    }

    @Test("each evidence forbids its acts")
    func acts() {
        let damaged: Set<Condition.Act> = [.lead, .compact, .copyFile, .vouch, .giveCopy]
        let corrupt: Set<Condition.Act> = [.read, .lead, .vouch, .giveCopy, .saveChecksums]
        #expect(forbidden() == [.takeCopy] && !Condition().allows(.giveCopy))
        #expect(forbidden(.damaged("")) == damaged)
        #expect(forbidden(.unwritable(""), .damaged("")) == damaged.union([.apply]))
        #expect(forbidden(.unappliable(3, "")) == damaged.union([.apply]))
        #expect(forbidden(.unloadable(""), .unwritable("")) == damaged.union([.apply, .showState]))
        #expect(forbidden(Self.outvoted) == corrupt.union([.takeCopy]))
        #expect(forbidden(Self.outvoted, .rows(areConfirmed: false)) == corrupt.union([.keepChecksums]))
        #expect(forbidden(.alarm(isOn: true)) == [.lead, .giveCopy, .takeCopy])
        #expect(forbidden(.rival(2)) == [.takeCopy] && forbidden(.mismatch(.leasesDiffer)) == [.takeCopy])
        #expect(forbidden(.rival(2), .rows(areConfirmed: false)) == [.lead, .giveCopy, .takeCopy])
        #expect(forbidden(.outvoted(.users)) == corrupt.union([.authorize, .takeCopy]))
    }

    @Test("unconfirmed users withhold only a copy, and give way to a majority")
    func users() {
        let doubt = Evidence.users(areConfirmed: false)
        #expect(forbidden(doubt) == [.giveCopy, .takeCopy] && forbidden(doubt, .usersIncomparable) == [.takeCopy])
        #expect(forbidden(doubt, .usersIncomparable, .mismatch(.dataUndecided)).contains(.giveCopy))
        #expect(condition([doubt, .outvoted(.users)]).allows(.takeCopy) && condition([doubt, Self.outvoted]).code == .dataDisputed)
        #expect(condition([doubt, .outvoted(.users)]).allows(.keepChecksums))
        #expect(condition([.rows(areConfirmed: false), .outvoted(.users)]).code == .dataDisputed)
    }

    @Test("a member with another revision keeps its data and its checksums, even unconfirmed ones")
    func otherRevision() {
        let found = Evidence.outvoted(MemberCorruption(revision: 7, hasOtherRevision: true))
        let result = condition([.rows(areConfirmed: false), .users(areConfirmed: false), found, Self.outvoted, .outvoted(.users)])
        #expect(result.code == .dataDisputed && !result.allows(.takeCopy) && result.allows(.keepChecksums))
    }

    @Test("agreement clears only the difference that it covers, and another database clears all")
    func clearing() {
        #expect(condition([Self.outvoted, .agreed(revision: 6)]).code == .dataDisputed)
        #expect(condition([Self.outvoted, .agreed(revision: 7)]) == condition([]))
        #expect(condition([Self.outvoted, .missedEntry(.users), .agreed(revision: 9)]).code == .dataDiffer)
        #expect(condition([.mismatch(.dataUndecided), .missedEntry(.users), .agreed(revision: .max)]) == condition([]))
        #expect(condition([.missedEntry(.users), .voters(isAlone: true)]).corruption == nil)
        #expect(condition([.missedEntry(MemberCorruption(revision: 7))]).code == .dataDiffer)
        #expect(condition([.damaged("first"), .damaged("second"), .agreed(revision: 7)]).cause == "first")
        #expect(condition([.unloadable(""), Self.outvoted, .copy(isAwaited: true), .replaced]) == Condition())
    }

    @Test("a leader resigns less and less often, unless it applies nothing, and in a dispute only to its rival")
    func resignation() {
        func transfers(_ evidence: Evidence..., delays: Bool = false) -> [Int: MemberID] {
            var resignation = Resignation(electionTimeout: .seconds(1))
            return (0...10).reduce(into: [:]) { found, second in
                let now = Instant(nanoseconds: UInt64(second) * 1_000_000_000)
                found[second] = resignation.successor(condition(evidence), candidates: [2, 3], delaysRepair: delays, now: now)
            }
        }
        #expect(transfers().isEmpty)
        #expect(transfers(.damaged("")) == [0: 3, 3: 2, 9: 3])
        #expect(transfers(.unwritable("")) == [0: 3, 3: 2, 6: 3, 9: 2])
        #expect(transfers(.damaged(""), delays: true) == [0: 3, 3: 2, 6: 3, 9: 2])
        #expect(transfers(.rows(areConfirmed: false), .rival(2)) == [0: 2, 3: 2, 9: 2])
    }
}

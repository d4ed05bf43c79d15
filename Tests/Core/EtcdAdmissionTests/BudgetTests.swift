import EtcdAdmission
import Testing

@Suite("The budget of an iteration")
struct BudgetTests {
    @Test("a kind of work gets what the others have left, within its least and its largest share")
    func shares() {
        let budget = Budget(total: 100)
        budget.setShare(20...60, of: .watches)
        var left: [Int] = []
        for cost in [0, 50, 500] {
            budget.charge(cost, to: .requests)
            left.append(budget.left(for: .watches))
        }
        #expect(left == [60, 50, 20] && budget.isOver(for: .requests))
        budget.spend(on: .watches, each: 3) { pieces in
            #expect(pieces == 7)
            pieces -= 5
        }
        #expect(budget.left(for: .watches) == 5)
        budget.iterationEnded()
        #expect(budget.left(for: .requests) == 100)
    }
}

// Divides the budget of watches among their jobs that take several iterations.

import EtcdAdmission

/// Half of what is left, and at least one piece of work. So no job stops the next one, and something remains for new changes.
struct WatchSlice {
    let budget: Budget
    private let end: Int

    init(_ budget: Budget) { (self.budget, end) = (budget, budget.spent + max(1, budget.left(for: .watches) / 2)) }

    var isOver: Bool { budget.spent >= end }
}

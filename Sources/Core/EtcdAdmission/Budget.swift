// Limits what a thread does in one iteration, before it looks at its sockets and mailboxes again.

/// The work of one iteration. The member estimates it in units of which a small request costs `Limits.requestCost`, so that the
/// simulator can repeat a run. Event loops count nanoseconds, which they may measure.
///
/// A kind of work may use what the others have left, up to its largest share. It always gets its least share, so none can stop another.
package final class Budget {
    package enum Kind: Int, Sendable, CaseIterable {
        /// Receiving and beginning calls.
        case requests
        /// Examining keys and rows.
        case reads
        /// Applying committed entries.
        case entries
        /// Notifying and visiting watchers.
        case watches
    }

    package var total: Int
    private var least = SIMD4<Int>.zero
    private var most = SIMD4<Int>(repeating: .max)
    private var spentByKind = SIMD4<Int>.zero

    package init(total: Int) { self.total = total }

    package func setShare(_ costs: ClosedRange<Int>, of kind: Kind) {
        (least[kind.rawValue], most[kind.rawValue]) = (costs.lowerBound, costs.upperBound)
    }

    /// What the iteration has cost so far.
    package var spent: Int { spentByKind.wrappedSum() }

    /// What further work of this kind may cost. Work may begin while anything is left.
    package func left(for kind: Kind) -> Int {
        let own = spentByKind[kind.rawValue]
        return max(0, min(total - spent, most[kind.rawValue] - own), least[kind.rawValue] - own)
    }

    package func isOver(for kind: Kind) -> Bool { left(for: kind) == 0 }

    package func charge(_ cost: Int, to kind: Kind) { spentByKind[kind.rawValue] += cost }

    /// Runs work that counts its own pieces.
    /// - Parameter work: gets the number of pieces that it may do, and subtracts those that it does.
    package func spend<Failure>(on kind: Kind, each cost: Int, _ work: (inout Int) throws(Failure) -> Void) throws(Failure) {
        let allowed = (left(for: kind) + cost - 1) / cost
        var pieces = allowed
        try work(&pieces)
        charge((allowed - pieces) * cost, to: kind)
    }

    package func iterationEnded() { spentByKind = .zero }
}

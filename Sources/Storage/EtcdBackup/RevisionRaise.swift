// Decides by how much a command raises the revision, and whether clients may then see a revision twice.
//
// A snapshot file does not know what later clusters have handed out. So a cluster of one begins at a number that grows with the time,
// faster than any cluster writes.

package struct RevisionRaise: Sendable {
    package enum Request: Sendable, Equatable {
        /// Neither flag is given.
        case nothing
        /// The operator has chosen the number.
        case amount(UInt64)
        case byClock(fallback: UInt64)

        /// The amount if the clock is not used.
        package var fixedAmount: UInt64 {
            switch self {
            case .nothing: 0
            case .amount(let amount), .byClock(let amount): amount
            }
        }
    }

    /// Why the clock is not used although the operator has chosen no number above 0.
    package enum Doubt: Sendable, Equatable {
        case notRequested
        /// Each one would read another time.
        case severalMembers
        case clockIsBehind
        case clockIsTooFar
    }

    package struct Outcome: Sendable, Equatable {
        package let amount: UInt64
        package var doubt: Doubt?
        /// Whether the cluster begins below `knownRevision`.
        package var repeatsKnownRevisions: Bool = false
        /// For `--bump-revision`, if `amount` may be too small.
        package var safeAmount: UInt64 = 0

        package var needsWarning: Bool { doubt != nil || repeatsKnownRevisions }
    }

    /// 2026-01-01T00:00:00Z, in nanoseconds.
    package static let epoch: Int64 = 1_767_225_600_000_000_000
    /// 100,000 revisions in a second.
    private static let nanosecondsPerRevision: Int64 = 10_000
    /// Clients in Lua lose digits of larger numbers. The clock reaches it in 2057.
    private static let clockRevisionMax: Int64 = 100_000_000_000_000

    package let request: Request
    package let isClusterOfOne: Bool
    package let clockRevision: Int64
    /// The highest revision in the source and in the member's backup.
    package let knownRevision: Int64

    /// - Parameter now: in nanoseconds since 1970.
    package init(_ request: Request, isClusterOfOne: Bool, knownRevision: Int64, now: Int64) {
        self.request = request
        self.isClusterOfOne = isClusterOfOne
        self.knownRevision = knownRevision
        clockRevision = (max(now, Self.epoch) - Self.epoch) / Self.nanosecondsPerRevision
    }

    /// - Parameter revision: that of the restored data.
    package func outcome(from revision: Int64) -> Outcome {
        var outcome: Outcome
        switch request {
        case .nothing: outcome = Outcome(amount: 0, doubt: .notRequested)
        case .amount(let amount): outcome = Outcome(amount: amount, doubt: amount == 0 ? .notRequested : nil)
        case .byClock(let fallback):
            let doubt: Doubt? = isClusterOfOne ? doubtAboutClock(from: revision) : .severalMembers
            outcome = Outcome(amount: doubt == nil ? RevisionBump.distance(from: revision, to: clockRevision) : fallback, doubt: doubt)
        }
        outcome.repeatsKnownRevisions = outcome.amount < RevisionBump.distance(from: revision, to: knownRevision)
        outcome.safeAmount = safeAmount(from: revision)
        return outcome
    }

    /// Nil if the clock gives a number that no cluster has reached.
    package func doubtAboutClock(from revision: Int64) -> Doubt? {
        if clockRevision > Self.clockRevisionMax { return .clockIsTooFar }
        return max(revision, knownRevision) >= clockRevision ? .clockIsBehind : nil
    }

    private func safeAmount(from revision: Int64) -> UInt64 {
        let toKnown: UInt64 = RevisionBump.distance(from: revision, to: knownRevision)
        let toClock: UInt64 = clockRevision > Self.clockRevisionMax ? 0 : RevisionBump.distance(from: revision, to: clockRevision)
        // An earlier restore with the fixed bump may be ahead of the clock. Otherwise, staying with the clock lets later restores use it.
        return toClock >= toKnown + 2 * RevisionBump.usual ? toClock : max(toClock, toKnown) + RevisionBump.usual
    }
}

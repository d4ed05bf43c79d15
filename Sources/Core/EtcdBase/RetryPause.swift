// The pauses between the attempts of work that has failed.

/// A pause that doubles with each failure in a row.
package struct RetryPause: Sendable {
    private let range: ClosedRange<Duration>
    private var next: Duration

    package init(_ range: ClosedRange<Duration>) {
        self.range = range
        next = range.lowerBound
    }

    /// Returns the time until the next attempt.
    package mutating func failed() -> Duration {
        defer { next = min(next * 2, range.upperBound) }
        return next
    }

    package mutating func succeeded() { next = range.lowerBound }
}

// Counts the work of a long step, and estimates the time left.

import Synchronization

package final class Progress: Sendable {
    private let done: Atomic<UInt64> = Atomic(0)

    package init() {}

    package var amount: UInt64 { done.load(ordering: .relaxed) }

    /// Runs a step that prints nothing itself, and erases the line afterwards.
    /// - Parameters:
    ///   - label: short enough for a narrow terminal, because a line that wraps cannot be erased.
    ///   - total: the amount of work, in any unit; 0 if it is unknown.
    ///   - measure: the work done, for a step that cannot call `advance`. Called on another thread.
    package static func show<Result, Failure>(
        _ label: String, total: UInt64 = 0, measure: (@Sendable () -> UInt64)? = nil, _ step: (Progress) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let progress = Progress()
        let shown = progress.show(label, total: total, measure: measure)
        defer { shown.end() }
        return try step(progress)
    }

    package func show(_ label: String, total: UInt64, measure: (@Sendable () -> UInt64)? = nil) -> ProgressLine {
        let start = ContinuousClock.now
        return ProgressLine {
            let done = self.done.max(measure?() ?? 0, ordering: .relaxed).newValue
            return Self.line(label, done: done, total: total, elapsed: .now - start)
        }
    }

    package func advance(by amount: Int) { done.add(UInt64(amount), ordering: .relaxed) }

    package static func line(_ label: String, done: UInt64, total: UInt64, elapsed: Duration) -> String {
        let seconds = elapsed / .seconds(1)
        guard total > 0 else { return "\(label): \(clock(seconds)) so far" }
        // A total can be an estimate, and a step that still runs is not complete.
        let part = min(Double(done) / Double(total), 0.99)
        let text = "\(label): \(Int(part * 100)) %"
        // An estimate from less than a percent would mostly be noise.
        guard part >= 0.01 else { return text }
        return "\(text), \(clock((seconds * (1 - part) / part).rounded(.up))) left"
    }

    private static func clock(_ seconds: Double) -> String {
        let whole = Int(seconds)
        return whole < 60 ? "\(whole) s" : "\(whole / 60) min \(whole % 60) s"
    }
}

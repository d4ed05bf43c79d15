// Shows how far a long step is, and the time left, on one line of standard error. Prints nothing unless that is a terminal.

import Dispatch
import EtcdCommandLineKit
import Synchronization

final class Progress: Sendable {
    /// The time between two updates of the line.
    private static let interval = DispatchTimeInterval.milliseconds(200)
    /// Returns to the start of the line, and erases it.
    private static let erase = "\r\u{1B}[K"

    private let state = Mutex((done: UInt64(0), isFinished: false))

    /// Runs a step that prints nothing itself, and erases the line afterwards.
    /// - Parameters:
    ///   - label: short enough for a narrow terminal, because a line that wraps cannot be erased.
    ///   - total: the amount of work, in any unit; 0 if it is unknown.
    ///   - measure: the work done, for a step that cannot call `advance`. Called on another thread.
    static func show<Result, Failure>(
        _ label: String, total: UInt64 = 0, measure: (@Sendable () -> UInt64)? = nil, _ step: (Progress) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let progress = Progress()
        guard Terminal.isErrorTerminal else { return try step(progress) }
        let start = ContinuousClock.now
        Terminal.error(erase + line(label, done: 0, total: total, elapsed: .zero))
        let timer = DispatchSource.makeTimerSource(queue: DispatchQueue(label: "progress"))
        timer.schedule(deadline: .now() + interval, repeating: interval)
        timer.setEventHandler { @Sendable in
            let measured = measure?()
            // Printing under the lock keeps a late update from following the end of the step.
            progress.state.withLock { state in
                if state.isFinished { return }
                state.done = max(state.done, measured ?? 0)
                Terminal.error(erase + line(label, done: state.done, total: total, elapsed: .now - start))
            }
        }
        timer.resume()
        defer {
            timer.cancel()
            progress.state.withLock { $0.isFinished = true }
            Terminal.error(erase)
        }
        return try step(progress)
    }

    func advance(by amount: Int) { state.withLock { $0.done += UInt64(amount) } }

    static func line(_ label: String, done: UInt64, total: UInt64, elapsed: Duration) -> String {
        let seconds = elapsed / .seconds(1)
        guard total > 0 else { return "\(label): \(clock(seconds)) so far" }
        // A total can be an estimate, and a step that still runs is not complete.
        let part = min(Double(done) / Double(total), 0.99)
        let text = "\(label): \(Int(part * 100)) %"
        // An estimate from less than a second or a percent would mostly be noise.
        guard seconds >= 1, part >= 0.01 else { return text }
        return "\(text), \(clock((seconds * (1 - part) / part).rounded(.up))) left"
    }

    private static func clock(_ seconds: Double) -> String {
        let whole = Int(seconds)
        return whole < 60 ? "\(whole) s" : "\(whole / 60) min \(whole % 60) s"
    }
}

// One line of standard error that shows how far a long step is.

import Dispatch
import Synchronization

/// Scripts often read a terminal, too, as with `docker exec -t`. So a quick step prints nothing, and neither does a command whose output
/// is meant for machines.
package final class ProgressLine: Sendable {
    private enum State { case waiting, shown, ended }

    private static let delay: DispatchTimeInterval = .seconds(1)
    private static let interval: DispatchTimeInterval = .milliseconds(200)
    /// Returns to the start of the line, and erases it.
    private static let erase: String = "\r\u{1B}[K"
    private static let hasReader: Atomic<Bool> = Atomic(false)

    private let text: @Sendable () -> String
    private let state: Mutex<State> = Mutex(.waiting)

    /// Whether this command shows its progress.
    package static var isEnabled: Bool { hasReader.load(ordering: .relaxed) }

    static func enable(forFormat format: String) {
        hasReader.store(Terminal.isErrorTerminal && ["simple", "table"].contains(format), ordering: .relaxed)
    }

    /// For a command whose output is data. `kubectl exec -it` saves all that a terminal shows, and the line would spoil the file.
    package static func disableIfOutputIsTerminal() {
        if Terminal.isOutputTerminal { hasReader.store(false, ordering: .relaxed) }
    }

    /// Shows the line until `end` is called.
    /// - Parameter text: is called on another thread. It should fit a narrow terminal, because a line that wraps cannot be erased.
    package init(_ text: @escaping @Sendable () -> String) {
        self.text = text
        if Self.isEnabled { update(after: Self.delay) }
    }

    package func end() {
        state.withLock { state in
            if state == .shown { Terminal.error(Self.erase) }
            state = .ended
        }
    }

    private func update(after pause: DispatchTimeInterval) {
        DispatchQueue.global().asyncAfter(deadline: .now() + pause) { [self] in
            // Printing under the lock keeps a late update from following the end of the step.
            state.withLock { state in
                guard state != .ended else { return }
                state = .shown
                Terminal.error(Self.erase + text())
                update(after: Self.interval)
            }
        }
    }
}

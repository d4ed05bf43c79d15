// Lets an event loop serve its sockets between two parts of a long task.

import EtcdAdmission
package import NIOCore

extension NIOIsolatedEventLoop {
    /// Runs `body` after the event loop has served its sockets. With `execute`, all parts of a long task would run before the event
    /// loop serves another connection.
    /// - Parameter pause: the time until `body` runs. The event loop looks at its sockets only when no task is due. The pause must
    ///   therefore be longer than the event loop's other tasks take, such as freeing the memory of large requests.
    package func executeAfterSockets(pause: TimeAmount = .nanoseconds(Int64(Limits.loopGapNanosecondsMin)), _ body: @escaping () -> Void) {
        scheduleTask(in: pause, body)
    }
}

/// Decides when an event loop serves its sockets before it takes the next batch from another thread.
///
/// An event loop runs tasks as long as there are any, and looks at its sockets only then. Under load, each batch from another thread
/// arrives while the one before it is handled, so the sockets could wait for hundreds of milliseconds.
package struct BatchSchedule: Sendable {
    /// When the first batch since the sockets were served began, and when the last one ended.
    private var (begun, ended): (UInt64, UInt64) = (0, 0)

    package init() {}

    /// Whether the sockets must be served before the next batch. It can then begin in any case.
    /// - Parameter now: the time in nanoseconds.
    package mutating func mustServeSockets(now: UInt64) -> Bool {
        // After half a gap without a batch, the event loop was idle, and has served its sockets.
        if now &- ended > Limits.loopGapNanosecondsMin / 2 { begun = now }
        guard now &- begun > Limits.loopBatchesNanoseconds else { return false }
        begun = now
        return true
    }

    /// Records the end of a batch.
    package mutating func batchEnded(now: UInt64) { ended = now }
}

// Requests of the thread for backups to the member's event loop.

package import NIOCore
import Synchronization

/// Waits for responses of an event loop, but not after `end`. The thread for backups can hang until the event loop has ended. It would
/// then wait for a response forever.
package final class MemberRequests: Sendable {
    private let eventLoop: any EventLoop
    private let hasEnded = Mutex(false)

    package init(_ eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    /// Runs `body` on the event loop and waits for its result. Blocks.
    /// - Returns: nil after an error, and after `end`.
    package func response<Value: Sendable>(_ body: @escaping @Sendable () -> EventLoopFuture<Value>) -> Value? {
        // Under the lock, so that the event loop gets no request after `end`.
        let response = hasEnded.withLock { hasEnded in hasEnded ? nil : eventLoop.flatSubmit(body) }
        return try? response?.wait()
    }

    /// Accepts no more requests. To be called before the event loop ends.
    func end() { hasEnded.withLock { $0 = true } }
}

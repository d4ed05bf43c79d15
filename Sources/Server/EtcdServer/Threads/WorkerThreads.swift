// Threads that share a queue, so that one long job doesn't hold up the others. They have a low priority, so that the threads of the
// member and of its clients run first when all cores are busy.

import Dispatch
import EtcdThreads
import NIOCore
import Synchronization

/// Runs each message on the first of its threads that is free.
final class WorkerThreads<Message: Sendable>: Sendable {
    private struct Queue {
        var messages = CircularBuffer<Message>()
        var isClosed = false
    }

    private let queue = Mutex(Queue())
    private let signal = DispatchSemaphore(value: 0)
    /// The threads that have not ended yet.
    private let running = DispatchGroup()

    /// - Parameters:
    ///   - isUrgent: whether the threads keep the ordinary priority, because all clients wait for them.
    ///   - stackBytes: the size of each stack; nil for the system's default. Most recursion follows trees of limited depth, for which
    ///     one megabyte is enough.
    ///   - run: handles one message; called on any of the threads.
    init(name: String, count: Int, isUrgent: Bool = false, stackBytes: Int? = 1 << 20, run: @escaping @Sendable (Message) -> Void) {
        for _ in 0..<count {
            running.enter()
            startThread(named: name, stackBytes: stackBytes) { [self] in
                if !isUrgent { lowerThreadPriority() }
                while let message = next() { run(message) }
                // Wakes the next thread, which has to end as well.
                signal.signal()
                running.leave()
            }
        }
    }

    func post(_ message: Message) {
        let isAccepted = queue.withLock { queue in
            if !queue.isClosed { queue.messages.append(message) }
            return !queue.isClosed
        }
        if isAccepted { signal.signal() }
    }

    /// Drops the queued messages and ends the threads. Doesn't wait for messages that are being handled, because one may take
    /// minutes.
    func stop() {
        queue.withLock { queue in
            queue.isClosed = true
            queue.messages.removeAll()
        }
        signal.signal()
    }

    /// Waits until the threads have ended. Call `stop` first.
    func waitForEnd() { running.wait() }

    /// Waits for the next message. Returns nil if the thread has to end.
    private func next() -> Message? {
        signal.wait()
        return queue.withLock { $0.messages.popFirst() }
    }
}

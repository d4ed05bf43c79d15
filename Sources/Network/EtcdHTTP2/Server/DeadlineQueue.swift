// The calls of a connection that have a deadline, and their timer. Calls without a deadline cost nothing.

import EtcdBase
import NIOCore

/// One timer serves all calls.
struct DeadlineQueue {
    /// The timer fires this long after a deadline, to handle several at once. Clients' timeouts are usually much longer.
    static let step = TimeAmount.milliseconds(10)
    /// The timer never runs longer than this, whatever timeout a client sends.
    private static let timerMax = TimeAmount.hours(24)

    private var heap: DeadlineHeap<ServerStream> = DeadlineHeap()
    private var timer: (due: NIODeadline, task: Scheduled<Void>)?

    /// Makes sure that `body` runs soon after the next deadline, if there is one. `body` must call `timerFired`.
    mutating func startTimer(_ loop: any EventLoop, _ body: @escaping () -> Void) {
        guard let deadline = heap.first?.deadline else { return }
        let due = min(deadline, loop.now + Self.timerMax) + Self.step
        if let timer {
            if timer.due <= due { return }
            timer.task.cancel()
        }
        timer = (due, loop.assumeIsolated().scheduleTask(deadline: due, body))
    }

    mutating func timerFired() { timer = nil }

    /// Whether the call's deadline has passed. Clients know it, too, and cancel the call at about the same time.
    static func isDue(_ stream: ServerStream, at now: NIODeadline?) -> Bool {
        guard stream.isOpen, let deadline = stream.deadline, let now else { return false }
        return deadline <= now + step
    }

    /// Removes the stream with the earliest deadline, and returns it. Returns nil if there is none before `now`.
    mutating func takeFirst(before now: NIODeadline) -> ServerStream? {
        guard let stream = heap.first, let deadline = stream.deadline, deadline <= now else { return nil }
        remove(stream)
        return stream
    }

    mutating func cancel() {
        timer?.task.cancel()
        self = DeadlineQueue()
    }

    /// - Parameter stream: a stream that has a deadline and is not in the queue yet.
    mutating func insert(_ stream: ServerStream) { heap.insert(stream) }

    /// Does nothing if the stream is not in the queue.
    mutating func remove(_ stream: ServerStream) { heap.remove(stream) }
}

extension ServerStream: HasDeadline {
    /// Streams with equal deadlines are ordered by identifier, so that the order is always the same.
    package func isDue(before other: ServerStream) -> Bool {
        let (first, second) = (deadline ?? .distantFuture, other.deadline ?? .distantFuture)
        return first == second ? id < other.id : first < second
    }
}

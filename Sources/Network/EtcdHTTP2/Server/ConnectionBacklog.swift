// Holds back the requests of a client that does not read its responses. It could otherwise send any number of requests without ever
// opening the flow-control window for their responses.
//
// The responses of streaming calls are not counted, because each stream has its own limit (`Limits.streamUnreadBytes`). Besides,
// a client may stop reading a stream until another call has ended. That call must not wait for the unread stream.

import DequeModule
import EtcdAdmission

/// The unread responses of one connection, and its streams that wait until the client has read enough of them.
struct ConnectionBacklog {
    private var responses: SharedPool.Account
    /// How many bytes of complete responses this connection has produced since the event loop last served other connections.
    private var iterationBytes = 0
    var requests: SharedPool.Account
    private let turns: LoopTurns
    /// The waiting streams; the one that has waited longest comes first. Streams that have ended are removed only when there are
    /// many.
    private var waiting = Deque<ServerStream>()
    private var endedWaiters = 0
    private var isRunScheduled = false

    init(_ memory: ConnectionMemory, _ turns: LoopTurns) {
        self.turns = turns
        requests = memory.requests.account()
        responses = memory.responses.account()
    }

    var isFull: Bool { responses.isOverloaded }

    /// Whether the connection keeps too much, so that its newest request must be refused.
    /// - Parameter isWaiting: whether that request is kept because the client does not read its responses.
    func hasTooManyRequests(isWaiting: Bool) -> Bool { requests.isOverloaded || isWaiting && requests.bytes > Limits.connectionUnreadBytes }

    private func addWaiting(_ change: Int) {
        turns.advanceMeter()
        turns.meter.addWaiting(change, for: .responseMemory)
    }

    /// - Returns: whether a waiting stream may continue.
    mutating func record(_ change: Int) -> Bool {
        responses.record(change)
        iterationBytes += max(0, change)
        return change < 0 && !waiting.isEmpty && !isFull
    }

    /// Whether other connections should be served before this one responds to more requests.
    var isIterationOver: Bool { iterationBytes > HTTP2ServerSettings.writeBytesMax }

    mutating func iterationEnded() { iterationBytes = 0 }

    /// - Returns: false if a run of the waiting streams is scheduled already.
    mutating func scheduleRun() -> Bool {
        defer { isRunScheduled = true }
        return !isRunScheduled
    }

    mutating func runBegins() {
        isRunScheduled = false
        iterationEnded()
    }

    /// Runs the stream's `backlogCallback` when the client has read enough of the connection's responses.
    mutating func wait(_ stream: ServerStream) {
        waiting.append(stream)
        addWaiting(1)
    }

    /// Must be called when a waiting stream has ended.
    mutating func waiterEnded() {
        addWaiting(-1)
        endedWaiters += 1
        guard endedWaiters > 64, endedWaiters > waiting.count / 2 else { return }
        waiting.removeAll { $0.backlogCallback == nil }
        endedWaiters = 0
    }

    mutating func takeNext() -> (() -> Void)? {
        while !isFull, let stream = waiting.popFirst() {
            guard let callback = stream.backlogCallback else { continue }
            stream.backlogCallback = nil
            addWaiting(-1)
            return callback
        }
        return nil
    }

    mutating func forgetWaiting() { waiting = [] }
}

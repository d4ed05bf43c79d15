// A queue of waiting calls, and a limit on the number of calls that run at the same time.

import EtcdBase

/// Calls that wait, in an order of their own.
private protocol WaitingCalls {
    init()
    var isEmpty: Bool { get }
    var count: Int { get }
    /// Whether the client of any call is still connected.
    var hasOpenCalls: Bool { get }
    /// Removes and returns the next call whose client may get another response; nil if there is none.
    mutating func next(_ mayContinue: (any ResponseWriter) -> Bool) -> (any ResponseWriter)?
}

/// When this many calls or queues are waiting, those of disconnected clients are removed before the next one is added. After that,
/// they are removed each time the number has doubled.
private let sweepCountMin = 1024

/// A queue of waiting calls. A client can begin and cancel many calls while the first one waits. So the queue removes cancelled
/// calls each time its length has doubled.
struct CallQueue: WaitingCalls {
    private var calls: ArraySlice<any ResponseWriter> = []
    private var sweepCount = sweepCountMin

    var isEmpty: Bool { calls.isEmpty }
    var count: Int { calls.count }
    var hasOpenCalls: Bool { calls.contains(where: \.isOpen) }

    mutating func append(_ writer: any ResponseWriter) {
        if calls.count >= sweepCount {
            calls = ArraySlice(calls.filter(\.isOpen))
            sweepCount = max(sweepCountMin, 2 * calls.count)
        }
        calls.append(writer)
    }

    mutating func popFirst() -> (any ResponseWriter)? {
        guard let next = calls.popFirst() else { return nil }
        // Frees the storage. A slice keeps the elements that were removed from its front.
        if calls.isEmpty { calls = [] }
        return next
    }

    mutating func next(_ mayContinue: (any ResponseWriter) -> Bool) -> (any ResponseWriter)? {
        guard let first = calls.first, mayContinue(first) else { return nil }
        return popFirst()
    }
}

/// Queues that take turns.
private struct CallTurns<Key: Hashable, Queue: WaitingCalls>: WaitingCalls {
    private var queues: [Key: Queue] = [:]
    /// The keys of all queues, in the order of their turns.
    private var turns: ArraySlice<Key> = []
    private var sweepCount = sweepCountMin

    init() {}

    var isEmpty: Bool { turns.isEmpty }
    var count: Int { queues.values.reduce(0) { $0 + $1.count } }
    var hasOpenCalls: Bool { queues.values.contains(where: \.hasOpenCalls) }

    /// - Parameter append: adds a call to the queue with this key.
    mutating func append(to key: Key, _ append: (inout Queue) -> Void) {
        if queues[key] == nil {
            if turns.count >= sweepCount { removeAbandoned() }
            turns.append(key)
        }
        append(&queues[key, default: Queue()])
    }

    private mutating func removeAbandoned() {
        queues = queues.filter { $0.value.hasOpenCalls }
        turns = ArraySlice(turns.filter { queues[$0] != nil })
        sweepCount = max(sweepCountMin, 2 * turns.count)
    }

    mutating func next(_ mayContinue: (any ResponseWriter) -> Bool) -> (any ResponseWriter)? {
        for _ in turns.indices {
            guard let key = turns.popFirst() else { break }
            let call = queues[key]?.next(mayContinue)
            if queues[key]?.isEmpty ?? true { queues[key] = nil } else { turns.append(key) }
            if let call { return call }
        }
        return nil
    }
}

/// Limits how many calls with large responses run at the same time. Further calls wait. The callers take turns, and so do the
/// connections of a caller. `next` skips connections with too many unread responses. A connection can get too many unread responses
/// while its calls are in the queue, because all these calls may have arrived before the first response was sent.
struct ConcurrencyLimiter {
    private let underWayMax: Int
    private let needsReadMemory: Bool
    private var underWay = 0
    private var waiting = CallTurns<CallerName, CallTurns<ObjectIdentifier, CallQueue>>()

    /// - Parameters:
    ///   - underWayMax: the most calls that run at the same time. More calls than worker threads would only keep more responses in
    ///     memory.
    ///   - needsReadMemory: whether the calls of clients without `hasReadMemory` wait.
    init(underWayMax: Int = 8, needsReadMemory: Bool = false) {
        self.underWayMax = underWayMax
        self.needsReadMemory = needsReadMemory
    }

    var isFull: Bool { underWay >= underWayMax }
    var waitingCount: Int { waiting.count }

    /// - Returns: false if the limit is reached.
    mutating func enter() -> Bool {
        guard !isFull else { return false }
        underWay += 1
        return true
    }

    mutating func leave() { underWay -= 1 }

    /// Queues the call until `next` returns it.
    mutating func wait(_ writer: any ResponseWriter) {
        waiting.append(to: writer.caller) { connections in
            connections.append(to: writer.connectionID) { $0.append(writer) }
        }
    }

    /// Removes and returns the next waiting call; nil if the limit is reached or no call may continue. The call has not entered yet.
    /// - Parameter callers: their calls stay in the queue.
    mutating func next(except callers: Set<CallerName> = []) -> (any ResponseWriter)? {
        if isFull || waiting.isEmpty { return nil }
        let needsReadMemory = needsReadMemory
        return waiting.next {
            !$0.isBacklogFull && (!needsReadMemory || $0.hasReadMemory) && (callers.isEmpty || !callers.contains($0.caller))
        }
    }

    mutating func removeAll() { waiting = CallTurns() }
}

/// Calls that wait for memory for their responses. Their callers take turns. All calls in a queue use the same share of the memory, so
/// that no call waits behind one that may not continue.
struct MemoryQueue {
    private var waiting = CallTurns<CallerName, CallQueue>()

    var isEmpty: Bool { waiting.isEmpty }

    /// Queues the call until `next` returns it.
    mutating func wait(_ writer: any ResponseWriter) {
        waiting.append(to: writer.memoryCaller) { $0.append(writer) }
    }

    /// Removes and returns the next call that may continue; nil if there is none.
    mutating func next(where mayContinue: (any ResponseWriter) -> Bool) -> (any ResponseWriter)? {
        waiting.isEmpty ? nil : waiting.next(mayContinue)
    }

    mutating func removeAll() { waiting = CallTurns() }
}

// Queues requests for the leader while too many forwarded requests are in flight.
//
// Equal requests are forwarded once for all their callers. Streams take turns, so that a stream that renews many leases does not
// delay the others.

struct ForwardingQueue {
    private struct Waiting {
        var turn: Int
        var callers: [ForwardingContinuation]
    }

    private var waiting: [ForwardedRequest: Waiting] = [:]
    /// The requests of each turn, in order of arrival. A request that has moved to an earlier turn is also still in the list of its
    /// old turn, where it is ignored.
    private var turns: [Int: ArraySlice<ForwardedRequest>] = [:]
    private var turn = 0
    /// The turn of the newest request of each stream. All unary calls count as one stream.
    private var lastTurns: [ObjectIdentifier?: Int] = [:]

    var isEmpty: Bool { waiting.isEmpty }

    mutating func append(_ request: ForwardedRequest, _ caller: ForwardingContinuation) {
        var stream: ObjectIdentifier?
        if case .renewLease = request { stream = caller.writer.map { ObjectIdentifier($0) } }
        let next = max(turn, lastTurns[stream].map { $0 + 1 } ?? 0)
        if let earlier = waiting[request], earlier.turn <= next {
            waiting[request]?.callers.append(caller)
            return
        }
        lastTurns[stream] = next
        waiting[request, default: Waiting(turn: next, callers: [])].callers.append(caller)
        waiting[request]?.turn = next
        turns[next, default: []].append(request)
    }

    /// Removes and returns the next request that somebody still waits for.
    mutating func popFirst() -> (request: ForwardedRequest, callers: [ForwardingContinuation])? {
        defer { reset() }
        while !waiting.isEmpty {
            guard let request = turns[turn]?.popFirst() else {
                turns[turn] = nil
                turn += 1
                continue
            }
            guard let next = waiting[request], next.turn == turn else { continue }
            waiting[request] = nil
            let callers = next.callers.filter(\.isOpen)
            if !callers.isEmpty { return (request, callers) }
        }
        return nil
    }

    /// Removes and returns callers in the order of their turns.
    mutating func remove(where isRemoved: (ForwardedRequest, ForwardingContinuation) -> Bool) -> [ForwardingContinuation] {
        var removed: [ForwardingContinuation] = []
        for turn in turns.keys.sorted() {
            let requests = turns[turn] ?? []
            for request in requests {
                guard let callers = waiting[request], callers.turn == turn else { continue }
                let left = callers.callers.filter { !isRemoved(request, $0) }
                if left.count == callers.callers.count { continue }
                removed += callers.callers.filter { isRemoved(request, $0) }
                waiting[request] = left.isEmpty ? nil : Waiting(turn: turn, callers: left)
            }
            turns[turn] = ArraySlice(requests.filter { waiting[$0]?.turn == turn })
        }
        lastTurns = lastTurns.filter { $0.value >= turn }
        reset()
        return removed
    }

    /// Frees the storage once nothing waits.
    private mutating func reset() {
        if waiting.isEmpty { self = ForwardingQueue() }
    }
}

// Visits watchers in several iterations, because there may be millions of them.

import EtcdAdmission

/// A queue of streams whose watchers have to be ended or checked. Their order is deterministic only within a small stream.
struct WatcherSweep {
    /// Sorting more watchers would take too long.
    private static let sortedMax = 1024

    /// Whether a stream forgets its watchers when it is their turn, so that they are freed one by one.
    private let takesWatchers: Bool
    /// Streams whose watchers are looked up when it is their turn.
    private var streams: [WatchStream] = []
    /// The stream whose turn it is. Its watchers do not keep it in memory.
    private var current: WatchStream?
    /// The watchers of `current` that are left, in reverse order.
    private var watchers: [Watcher] = []

    init(takesWatchers: Bool) { self.takesWatchers = takesWatchers }

    /// Dictionaries hold streams by their addresses, in an order that a simulated run could not repeat. Many are not sorted.
    static func ordered(_ streams: some Collection<WatchStream>) -> [WatchStream] {
        streams.count <= sortedMax ? streams.sorted { $0.number < $1.number } : Array(streams)
    }

    /// Becomes true only after `next` has returned the last watcher and was called again.
    var isEmpty: Bool { streams.isEmpty && current == nil }

    mutating func add(_ added: some Sequence<WatchStream>) { streams += added }

    mutating func removeAll() { (streams, current, watchers) = ([], nil, []) }

    /// The next watcher that has not ended; nil if none is left, or if the slice is over.
    mutating func next(_ slice: WatchSlice) -> Watcher? {
        while !slice.isOver, !isEmpty {
            slice.budget.charge(Limits.watcherVisitCost, to: .watches)
            guard let watcher = watchers.popLast() else {
                beginNextStream()
                continue
            }
            if watcher.state != .ended { return watcher }
        }
        return nil
    }

    private mutating func beginNextStream() {
        current = streams.popLast()
        watchers = []
        guard let stream = current else { return }
        watchers = stream.watchers.count <= Self.sortedMax ? stream.sortedWatchers.reversed() : Array(stream.watchers.values)
        if takesWatchers { stream.watchers = [:] }
    }
}

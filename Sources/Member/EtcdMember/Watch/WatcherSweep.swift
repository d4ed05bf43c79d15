// Visits watchers in several iterations, because there may be millions of them.

/// A queue of streams whose watchers have to be ended or checked. Their order is deterministic only within a small stream.
struct WatcherSweep {
    /// The most watchers and streams that an iteration visits. This takes a millisecond for single keys, and some for ranges.
    static let visitsMax = 1024

    /// Whether a stream forgets its watchers when it is their turn, so that they are freed one by one.
    private let takesWatchers: Bool
    /// Streams whose watchers are looked up when it is their turn.
    private var streams: [WatchStream] = []
    /// The stream whose turn it is. Its watchers do not keep it in memory.
    private var current: WatchStream?
    /// The watchers of `current` that are left, in reverse order.
    private var watchers: [Watcher] = []
    private var visits = 0

    init(takesWatchers: Bool) { self.takesWatchers = takesWatchers }

    /// Becomes true only after `next` has returned the last watcher and was called again.
    var isEmpty: Bool { streams.isEmpty && current == nil }

    mutating func add(_ added: some Sequence<WatchStream>) { streams += added }

    mutating func removeAll() { (streams, current, watchers) = ([], nil, []) }

    /// The next watcher that has not ended; nil if none is left, or if the iteration has visited enough.
    mutating func next() -> Watcher? {
        while visits < Self.visitsMax, !isEmpty {
            visits += 1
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
        // Sorting the watchers of a large stream would take too long.
        watchers = stream.watchers.count <= Self.visitsMax ? stream.sortedWatchers.reversed() : Array(stream.watchers.values)
        if takesWatchers { stream.watchers = [:] }
    }

    /// To be called at the end of an iteration.
    mutating func iterationEnded() { visits = 0 }
}

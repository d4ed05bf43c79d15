// The unsynced watchers of one stream, in the order in which scans of the history take them.

import DequeModule
import EtcdBase

struct WatcherQueue {
    private var watchers = Deque<Watcher>()
    /// Whether the next scans will take watchers from this queue.
    var isScheduled = false

    /// - Returns: whether the queue has watchers and was not scheduled before.
    mutating func schedule() -> Bool {
        if isScheduled || watchers.isEmpty { return false }
        isScheduled = true
        return true
    }

    mutating func append(_ watcher: Watcher) {
        // Removes ended watchers. Otherwise a client that reads nothing could make the queue grow without limit by creating and
        // cancelling watchers.
        if watchers.count > 2 * watcher.stream.watchers.count { watchers.removeAll { $0.state == .ended } }
        watchers.append(watcher)
    }

    /// Returns a watcher to the front of the queue.
    mutating func putBack(_ watcher: Watcher) { watchers.prepend(watcher) }

    /// Removes and returns the next watcher, which may have ended.
    mutating func next() -> Watcher? { watchers.popFirst() }
}

extension KeyRange {
    /// The size of the range's first key and its end, in bytes.
    var bytes: Int { key.count + end.count }
}

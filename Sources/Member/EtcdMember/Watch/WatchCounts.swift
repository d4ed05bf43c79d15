// What the metrics and `etcdctl top` show of the watches.

import EtcdBase

/// Metrics of all watches.
package struct WatchCounts: Sendable {
    package let eventsSent: UInt64
    package let streams: Int
    package let watchers: Int
    /// Watchers that have not received all events yet.
    package let slow: Int
    /// Events that were sent and that clients have not read yet.
    package let pendingEvents: Int
}

extension WatchCounts {
    /// - Parameter generation: that of the table of synced watchers.
    init(_ streams: some Collection<WatchStream>, eventsSent: UInt64, generation: Int) {
        let watchers = streams.reduce(0) { $0 + $1.watchers.count }
        self.init(
            eventsSent: eventsSent, streams: streams.count, watchers: watchers,
            slow: watchers - streams.reduce(0) { $0 + $1[tableCountIn: generation] },
            pendingEvents: streams.reduce(0) { $0 + $1.pendingEvents })
    }
}

extension WatchedKeys {
    /// Collects the keys of at most `max` watchers.
    init(_ streams: some Collection<WatchStream>, max: Int) {
        self.init(
            keys: streams.lazy.flatMap(\.watchers.values).prefix(max).map(\.range.key),
            watchers: streams.reduce(0) { $0 + $1.watchers.count })
    }
}

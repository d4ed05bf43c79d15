// Makes all synced watchers unsynced, in several iterations, because there may be millions of them.

import DequeModule
import EtcdBase
import EtcdMVCC

/// Watchers that were taken out of the table together. They still count as synced, but get no events until `next` has returned them.
struct DetachedWatchers {
    /// A former table.
    private struct Table {
        var groups: RemovedWatchGroups<Watcher>
        /// The notifications that were not finished.
        let notifications: GroupNotifications
        /// The first revision that was not matched against the table.
        let revision: Int64
        /// The first and last key that this revision has changed; nil if they are not known.
        let changed: ClosedRange<Bytes>?

        /// The first revision whose events the watchers of a range may lack. Others than those of the changed keys skip `revision`,
        /// because reading its changes may take long.
        func firstRevision(of range: KeyRange) -> Int64 {
            notifications[range]?.firstRevision ?? (changed.map(range.overlaps) == false ? revision + 1 : revision)
        }
    }

    private var tables = Deque<Table>()
    /// The watchers that are left of the current group, and the first revision whose events they may lack.
    private var (watchers, revision): ([Watcher], Int64) = ([], 0)

    /// How often the table was emptied.
    private(set) var generation = 0

    var isEmpty: Bool { tables.isEmpty }

    /// Whether one of the stream's watchers is detached.
    func hasWatchers(of stream: WatchStream) -> Bool { stream[tableCountIn: generation] != stream.syncedCount }

    /// Takes all watchers out of the table, and ends their notifications.
    /// - Parameters:
    ///   - revision: the first revision that was not matched against the table.
    ///   - changed: the first and last key that this revision has changed, if they are known.
    mutating func add(
        _ table: inout WatchTable<Watcher>, _ notifications: inout GroupNotifications, from revision: Int64, changed: ClosedRange<Bytes>?
    ) {
        generation += 1
        tables.append(Table(groups: table.removeAll(), notifications: notifications, revision: revision, changed: changed))
        notifications.removeAll()
    }

    /// Removes and returns a watcher, which may have ended. Its `nextRevision` is the first one whose events it has not received.
    mutating func next() -> Watcher? {
        while watchers.isEmpty, !tables.isEmpty {
            guard let group = tables[0].groups.next() else {
                tables.removeFirst()
                continue
            }
            (watchers, revision) = (group.watchers, tables[0].firstRevision(of: group.range))
        }
        guard let watcher = watchers.popLast() else { return nil }
        watcher.nextRevision = max(watcher.nextRevision, revision)
        return watcher
    }
}

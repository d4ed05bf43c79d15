// Finds the watchers of a key: those of a single key in a hash table, those of a range in a search tree over the ranges.
//
// Watchers of the same range share a group, so that a change needs one lookup for any number of them.

package import EtcdBase

/// A watcher in a `WatchTable`. It stores its position in the table, so that it can be removed in constant time.
package protocol WatchTableMember: AnyObject {
    var range: KeyRange { get }
    /// The index of the watcher in its group. Only the table changes it.
    var slot: Int { get set }
}

/// The watchers of one range.
package final class WatchGroup<Watcher: WatchTableMember> {
    package let range: KeyRange
    /// A removed watcher is replaced by the last one.
    package fileprivate(set) var watchers: [Watcher] = []
    /// The numbers of the events that these watchers get next. Only the owner of the table uses them.
    package var events: [Int32] = []

    fileprivate init(_ range: KeyRange) { self.range = range }
}

package struct WatchTable<Watcher: WatchTableMember> {
    package typealias Group = WatchGroup<Watcher>

    private var keys: [Bytes: Group] = [:]
    private var ranges = RangeTree<Watcher>()
    package private(set) var count = 0

    package init() {}

    package var isEmpty: Bool { count == 0 }

    private func group(of range: KeyRange) -> Group? { range.isSingleKey ? keys[range.key] : ranges.group(of: range) }

    package mutating func insert(_ watcher: Watcher) {
        let range = watcher.range
        let group = group(of: range) ?? Group(range)
        if group.watchers.isEmpty {
            if range.isSingleKey { keys[range.key] = group } else { ranges.insert(group) }
        }
        watcher.slot = group.watchers.count
        group.watchers.append(watcher)
        count += 1
    }

    /// - Returns: whether the watcher was in the table.
    @discardableResult
    package mutating func remove(_ watcher: Watcher) -> Bool {
        guard let group = group(of: watcher.range), group.watchers.indices.contains(watcher.slot),
            group.watchers[watcher.slot] === watcher
        else { return false }
        let last = group.watchers.removeLast()
        if last !== watcher {
            group.watchers[watcher.slot] = last
            last.slot = watcher.slot
        }
        count -= 1
        guard group.watchers.isEmpty else { return true }
        if watcher.range.isSingleKey { keys[watcher.range.key] = nil } else { ranges.remove(watcher.range) }
        return true
    }

    /// Calls `body` once for each watcher whose range contains `key`.
    package func forEach(watching key: Bytes, _ body: (Watcher) -> Void) {
        var rangesLeft = Int.max
        forEachGroup(watching: key, rangesLeft: &rangesLeft) { for watcher in $0.watchers { body(watcher) } }
    }

    /// Calls `body` once for each group of watchers whose range contains `key`.
    /// - Parameter rangesLeft: decreases with each range that is not a single key. If it becomes negative, groups were left out.
    package func forEachGroup(watching key: Bytes, rangesLeft: inout Int, _ body: (Group) -> Void) {
        if let group = keys[key] { body(group) }
        ranges.forEach(from: key, through: key, left: &rangesLeft, body)
    }

    /// The groups that may watch one of `changed`, or all if it is nil. Their order is deterministic.
    /// - Returns: nil if more than `rangesMax` of them are not single keys.
    package func groups(overlapping changed: ClosedRange<Bytes>?, rangesMax: Int) -> [Group]? {
        var groups = keys.values.filter { changed?.contains($0.range.key) ?? true }.sorted { $0.range.key < $1.range.key }
        var left = rangesMax
        ranges.forEach(from: changed?.lowerBound, through: changed?.upperBound, left: &left) { groups.append($0) }
        return left < 0 ? nil : groups
    }

    /// Empties the table, and returns its groups.
    package mutating func removeAll() -> RemovedWatchGroups<Watcher> {
        defer { self = WatchTable() }
        return RemovedWatchGroups(keys: Array(keys.values), ranges: ranges)
    }
}

/// The groups that were in a table. They are freed one by one, because freeing millions of them at once would take long.
package struct RemovedWatchGroups<Watcher: WatchTableMember> {
    /// The order of up to this many single keys is deterministic. Sorting more would take too long.
    private static var sortedMax: Int { 1024 }

    private var keys: [WatchGroup<Watcher>]
    private var ranges: RangeTree<Watcher>

    fileprivate init(keys: [WatchGroup<Watcher>], ranges: RangeTree<Watcher>) {
        self.keys = keys.count <= Self.sortedMax ? keys.sorted { $0.range.key > $1.range.key } : keys
        self.ranges = ranges
    }

    /// Removes and returns a group. Single keys come first.
    package mutating func next() -> WatchGroup<Watcher>? { keys.popLast() ?? ranges.takeApart() }
}

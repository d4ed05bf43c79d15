// The keys that one user may read and write: the ranges of all roles, merged where they overlap or touch, so that a check is
// one binary search.

import EtcdBase

/// A half-open interval of keys.
struct KeyInterval: Sendable, Equatable {
    /// The first key. An empty one comes after all keys, as in etcd, so that the interval contains none. Databases can have such
    /// permissions, because etcd before 3.4.25 and 3.5.8 accepted them.
    var start: Bytes
    /// Nil if the interval is unbounded.
    var end: Bytes?

    /// A single key `k` becomes [k, k + zero byte).
    init(_ range: KeyRange) {
        start = range.key
        end = range.isSingleKey ? Bytes(range.key.array + [0]) : range.isUnbounded ? nil : range.end
    }

    /// Whether the interval begins after this key.
    func begins(after key: Bytes) -> Bool { start.isEmpty || key < start }

    /// Orders intervals by their start, and then by their end.
    static func < (left: KeyInterval, right: KeyInterval) -> Bool {
        if left.start != right.start { return !left.start.isEmpty && right.begins(after: left.start) }
        guard let end = left.end else { return false }
        return right.end.map { end < $0 } ?? true
    }
}

/// The keys in at least one of several ranges.
struct KeyIntervals: Sendable, Equatable {
    /// Decides about ranges that end before they begin.
    private let tree: PermissionTree
    /// Disjoint intervals, sorted.
    private var intervals: [KeyInterval] = []

    init(_ ranges: [KeyRange]) {
        let granted = ranges.map { KeyInterval($0) }
        tree = PermissionTree(granted)
        for next in granted.filter({ !$0.start.isEmpty }).sorted(by: { $0.start < $1.start }) {
            guard let last = intervals.last, last.end.map({ $0 >= next.start }) ?? true else {
                intervals.append(next)
                continue
            }
            guard let lastEnd = last.end else { break }
            intervals[intervals.count - 1].end = next.end.map { max($0, lastEnd) }
        }
    }

    /// Whether the whole range is inside one of the intervals.
    func hold(_ range: KeyRange) -> Bool {
        if !range.isSingleKey, !range.isUnbounded, range.end <= range.key { return tree.permits(emptyRange: range) }
        var (low, high) = (0, intervals.count)
        while low < high {
            let middle = (low + high) / 2
            if intervals[middle].start <= range.key { low = middle + 1 } else { high = middle }
        }
        guard low > 0 else { return false }
        guard let end = intervals[low - 1].end else { return true }
        // A single key has no range end to compare: it is in the interval if it comes before the interval's end.
        if range.isSingleKey { return range.key < end }
        guard !range.isUnbounded else { return false }
        return range.end <= end
    }
}

struct RangeGrants: Sendable, Equatable {
    var read: KeyIntervals
    var write: KeyIntervals
    /// An estimate. The keys are those of the roles.
    let memoryBytes: Int

    init(_ permissions: [Permission]) {
        memoryBytes = 300 + 350 * (permissions.count(where: \.kind.allowsRead) + permissions.count(where: \.kind.allowsWrite))
        read = KeyIntervals(permissions.filter(\.kind.allowsRead).map(\.range))
        write = KeyIntervals(permissions.filter(\.kind.allowsWrite).map(\.range))
    }
}

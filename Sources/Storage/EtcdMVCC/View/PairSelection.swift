// Selects the pairs of a filtered or sorted response from all pairs that are read. For what `IndexSelection` cannot decide.

import EtcdBase
import EtcdMessages

/// Stores at most twice as many pairs as the limit allows in the response, so that finding the smallest of a million values
/// does not need memory for all of them.
struct PairSelection {
    /// The field by which a pair is sorted.
    private enum Rank {
        case number(Int64)
        case bytes(Bytes)
    }

    private let request: RangeRequest
    private let limit: Int
    private var kept: [(rank: Rank, pair: KeyValue)] = []
    /// The size of the keys and values in `kept`.
    private(set) var bytes = 0
    /// The rank of the last pair within the limit; nil as long as there are fewer pairs than the limit.
    private var lastRank: Rank?
    /// The number of pairs that pass the filters.
    private(set) var count = 0

    /// What the pairs need, with their copy in the response.
    var memoryBytes: Int { 2 * bytes + kept.count * 300 }

    private var target: SortTarget { request.sortTarget }

    /// - Parameter request: not sorted by key. Order NONE then means ascending, as in etcd.
    init(_ request: RangeRequest) {
        self.request = request
        limit = request.limit > 0 ? Int(clamping: request.limit) : .max
    }

    /// Adds the pair of a row if it passes the filters and is within the limit.
    /// - Returns: false if the row is malformed.
    mutating func offer(_ row: UnsafeRawBufferPointer) -> Bool {
        guard let pair = StoredPair(row) else { return false }
        guard request.matchesFilters(modRevision: pair.modRevision, createRevision: pair.createRevision) else { return true }
        count += 1
        if let lastRank, !isBefore(pair, lastRank) { return true }
        keep(pair)
        if kept.count / 2 >= limit { cut() }
        return true
    }

    private mutating func keep(_ pair: StoredPair) {
        var copy = KeyValue(
            key: Bytes(copying: pair.key), createRevision: pair.createRevision, modRevision: pair.modRevision,
            version: pair.version, lease: pair.lease)
        if request.keysOnly {
            // If the value is not needed, etcd builds the response from its index, which does not know leases.
            if target != .value { copy.lease = 0 }
        } else {
            copy.value = Bytes(copying: pair.value)
        }
        kept.append((rank(pair, copy), copy))
        bytes += Self.size(kept[kept.count - 1])
    }

    private static func size(_ element: (rank: Rank, pair: KeyValue)) -> Int {
        // If only the order needs the value, the rank contains it.
        var valueBytes = element.pair.value.count
        if case .bytes(let rank) = element.rank { valueBytes = max(valueBytes, rank.count) }
        return element.pair.key.count + valueBytes
    }

    private func rank(_ pair: StoredPair, _ copy: KeyValue) -> Rank {
        switch target {
        case .version: .number(pair.version)
        case .create: .number(pair.createRevision)
        case .mod: .number(pair.modRevision)
        default: .bytes(request.keysOnly ? Bytes(copying: pair.value) : copy.value)
        }
    }

    /// Whether `pair` comes before a pair with this rank. Pairs of equal rank stay in the order of their keys.
    private func isBefore(_ pair: StoredPair, _ rank: Rank) -> Bool {
        let order: Int
        switch rank {
        case .number(let other):
            let number = target == .version ? pair.version : target == .create ? pair.createRevision : pair.modRevision
            order = number < other ? -1 : number > other ? 1 : 0
        case .bytes(let other):
            order = other.withUnsafeBytes { compareBytes(pair.value, $0) }
        }
        return request.sortOrder == .descend ? order > 0 : order < 0
    }

    private static func isLess(_ left: Rank, _ right: Rank) -> Bool {
        switch (left, right) {
        case (.number(let left), .number(let right)): left < right
        case (.bytes(let left), .bytes(let right)): left < right
        default: false
        }
    }

    private mutating func cut() {
        // The sort is stable: equal pairs stay in ascending order of their keys, even if the order is descending.
        if request.sortOrder == .descend {
            kept.sort { Self.isLess($1.rank, $0.rank) }
        } else {
            kept.sort { Self.isLess($0.rank, $1.rank) }
        }
        if kept.count >= limit {
            kept.removeSubrange(limit...)
            bytes = kept.reduce(0) { $0 + Self.size($1) }
            lastRank = kept.last?.rank
        }
    }

    /// The selected pairs, in order.
    mutating func finish() -> [KeyValue] {
        cut()
        return kept.map(\.pair)
    }
}

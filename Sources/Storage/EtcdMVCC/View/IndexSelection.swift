// Filters and sorts a range in the key index, so that only the values of the response are read.

import EtcdBase
import EtcdMessages

/// Keeps at most twice as many keys as the limit allows in the response.
struct IndexSelection {
    struct Choice {
        let mark: RevisionMark
        /// Sorts in ascending order.
        fileprivate let rank: Int64
        /// The encoded pair if the request wants no values, and otherwise nil.
        let pair: Bytes?
    }

    private let request: RangeRequest
    private let needsDetails: Bool
    /// One more than the limit, to find out if there are more.
    private let wanted: Int
    private var kept: [Choice] = []
    private var pairBytes: Int = 0
    /// The rank of the last wanted key; nil as long as there are fewer keys.
    private var lastRank: Int64?
    /// Whether a key was of an earlier generation, whose create revision and version only its row has.
    private(set) var lacksDetails: Bool = false

    /// - Returns: nil if the order depends on values.
    init?(_ request: RangeRequest) {
        guard [.mod, .create, .version].contains(request.sortTarget) else { return nil }
        self.request = request
        let filtersCreations: Bool = request.minCreateRevision != 0 || request.maxCreateRevision != 0
        needsDetails = request.keysOnly || filtersCreations || request.sortTarget == .create || request.sortTarget == .version
        wanted = request.limit > 0 && request.limit < Int64(Int.max) ? Int(request.limit) + 1 : .max
    }

    /// With room for the array's growth, and for the pairs' copy in the response.
    var memoryBytes: Int { 2 * (kept.count * MemoryLayout<Choice>.stride + pairBytes) }

    /// - Parameter mark: the key's change at the revision of the read.
    /// - Returns: whether further keys are needed.
    mutating func offer(_ key: UnsafeRawBufferPointer, _ mark: RevisionMark, _ history: KeyHistory) -> Bool {
        guard let (createRevision, version) = needsDetails ? history.details(at: mark.revision) : (0, 0) else {
            lacksDetails = true
            return false
        }
        guard request.matchesFilters(modRevision: mark.main, createRevision: createRevision) else { return true }
        let number: Int64 = request.sortTarget == .mod ? mark.main : request.sortTarget == .create ? createRevision : version
        // With a target other than the key, order NONE means ascending, as in etcd.
        let rank: Int64 = request.sortOrder == .descend ? -number : number
        if let lastRank, rank >= lastRank { return true }
        var pair: Bytes?
        if request.keysOnly {
            pair = KeyValue(key: Bytes(copying: key), createRevision: createRevision, modRevision: mark.main, version: version).encoded()
            pairBytes += Self.size(pair)
        }
        kept.append(Choice(mark: mark, rank: rank, pair: pair))
        if kept.count / 2 >= wanted { cut() }
        return true
    }

    private static func size(_ pair: Bytes?) -> Int { pair.map { $0.count + StoreView.revisionFieldBytes } ?? 0 }

    private mutating func cut() {
        // The sort is stable: equal ranks stay in ascending order of their keys, even if the order is descending.
        kept.sort { $0.rank < $1.rank }
        guard kept.count >= wanted else { return }
        kept.removeSubrange(wanted...)
        pairBytes = kept.reduce(0) { $0 + Self.size($1.pair) }
        lastRank = kept.last?.rank
    }

    /// The keys of the response in order, and one more if the limit cuts it off.
    mutating func finish() -> [Choice] {
        cut()
        return kept
    }
}

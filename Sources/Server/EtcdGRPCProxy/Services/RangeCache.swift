// Caches range responses for serializable reads of callers without a token, who all have the same permissions. Every call through this
// proxy that changes keys removes the responses that it may affect. The proxy does not learn of other changes, such as the expiry of a
// lease, so responses have a greatest age.
//
// A response is not cached if an overlapping write began during the read, because the response may be outdated.

import EtcdBase

struct RangeCache: Sendable {
    /// Identifies a cached response by its encoded request. The other properties are decoded from that request.
    struct CacheKey: Hashable, Sendable {
        let request: Bytes
        /// The first key of the range that is read.
        let key: Bytes
        let end: Bytes
        /// The revision that is read; 0 for the newest one. Writes remove only responses for the newest revision.
        let revision: Int64

        static func == (left: CacheKey, right: CacheKey) -> Bool { left.request == right.request }
        func hash(into hasher: inout Hasher) { hasher.combine(request) }
    }

    /// A read in progress.
    struct Fill: Sendable {
        fileprivate let cacheKey: CacheKey
        /// The value of `Reads.writes` for this key or range when the read began.
        fileprivate let writes: Int
        fileprivate let begun: ContinuousClock.Instant
    }

    /// The reads in progress of one key or one range.
    private struct Reads {
        var count = 0
        /// How many overlapping writes there were since the first of these reads began.
        var writes = 0
    }

    enum Found: Sendable {
        case response([UInt8])
        /// The requested revision is known to be compacted.
        case compacted
    }

    private struct Entry {
        let response: [UInt8]
        /// When the read began.
        let begun: ContinuousClock.Instant
        var used: UInt64
    }

    private var entries: [CacheKey: Entry] = [:]
    private var currentKeys: [Bytes: Set<CacheKey>] = [:]
    private var currentRanges: Set<CacheKey> = []
    private var keyReads: [Bytes: Reads] = [:]
    private var rangeReads: [CacheKey: Reads] = [:]
    private var clock: UInt64 = 0
    private var byteCount = 0
    private var compactRevision: Int64 = 0
    private(set) var hits = 0
    private(set) var misses = 0

    private let countMax: Int
    private let bytesMax: Int
    /// The largest number of cached responses, as in etcd's proxy.
    static let defaultCountMax = 2048
    /// The largest total size of the cached responses, so that a few thousand large ones don't use up the memory.
    static let defaultBytesMax = 64 << 20
    /// The greatest age of a response. The members still get only one read in this time for a range, however many clients poll it.
    static let ageMax = Duration.seconds(5)
    /// A response is only cached if it is at most this fraction (one eighth) of the cache's size limit.
    private static let sharesMin = 8

    init(countMax: Int = defaultCountMax, bytesMax: Int = defaultBytesMax) {
        self.countMax = countMax
        self.bytesMax = bytesMax
    }

    var count: Int { entries.count }

    /// The cached response, or nil.
    mutating func find(_ cacheKey: CacheKey, now: ContinuousClock.Instant = .now) -> Found? {
        if cacheKey.revision > 0, cacheKey.revision < compactRevision {
            hits += 1
            return .compacted
        }
        if let begun = entries[cacheKey]?.begun, now - begun >= Self.ageMax { remove(cacheKey) }
        guard var entry = entries[cacheKey] else {
            misses += 1
            return nil
        }
        hits += 1
        clock += 1
        entry.used = clock
        entries[cacheKey] = entry
        return .response(entry.response)
    }

    /// Records that a read begins. Call this before the request is sent to a member.
    mutating func begin(_ cacheKey: CacheKey, now: ContinuousClock.Instant = .now) -> Fill {
        func add(_ reads: inout Reads) -> Fill {
            reads.count += 1
            return Fill(cacheKey: cacheKey, writes: reads.writes, begun: now)
        }
        if cacheKey.end.isEmpty { return add(&keyReads[cacheKey.key, default: Reads()]) }
        return add(&rangeReads[cacheKey, default: Reads()])
    }

    /// - Returns: whether the response may be outdated, because an overlapping write began during the read.
    private mutating func finish(_ fill: Fill) -> Bool {
        func remove(_ reads: inout Reads?) -> Bool {
            guard let known = reads else { return true }
            reads = known.count > 1 ? Reads(count: known.count - 1, writes: known.writes) : nil
            return known.writes != fill.writes
        }
        if fill.cacheKey.end.isEmpty { return remove(&keyReads[fill.cacheKey.key]) }
        return remove(&rangeReads[fill.cacheKey])
    }

    /// Ends a read, and caches the response unless it may be outdated. Call this exactly once for each `begin`.
    /// - Parameter response: nil if the read failed.
    mutating func end(_ fill: Fill, _ response: [UInt8]?) {
        let isOutdated = finish(fill)
        guard !isOutdated, let response, response.count <= bytesMax / Self.sharesMin else { return }
        let cacheKey = fill.cacheKey
        clock += 1
        byteCount += response.count
        if let old = entries.updateValue(Entry(response: response, begun: fill.begun, used: clock), forKey: cacheKey) {
            byteCount -= old.response.count
        } else if cacheKey.revision == 0 {
            if cacheKey.end.isEmpty {
                currentKeys[cacheKey.key, default: []].insert(cacheKey)
            } else {
                currentRanges.insert(cacheKey)
            }
        }
        if entries.count > countMax || byteCount > bytesMax { evict() }
    }

    /// Removes the responses that a write to these keys affects. Call this before and after the write.
    mutating func invalidate(key: Bytes, end: Bytes) {
        if end.isEmpty {
            keyReads[key]?.writes += 1
            for cacheKey in currentKeys[key] ?? [] { remove(cacheKey) }
        } else {
            for other in keyReads.keys where Self.contains(key, end, other) { keyReads[other]?.writes += 1 }
            for (other, cacheKeys) in currentKeys where Self.contains(key, end, other) {
                for cacheKey in cacheKeys { remove(cacheKey) }
            }
        }
        for cacheKey in rangeReads.keys where Self.overlap(cacheKey, key, end) { rangeReads[cacheKey]?.writes += 1 }
        for cacheKey in currentRanges where Self.overlap(cacheKey, key, end) { remove(cacheKey) }
    }

    /// Removes all responses, because callers without a token have lost access.
    mutating func removeAll() {
        entries.removeAll()
        currentKeys.removeAll()
        currentRanges.removeAll()
        byteCount = 0
    }

    /// Remembers that the revisions below `revision` were compacted.
    mutating func compact(_ revision: Int64) { compactRevision = max(compactRevision, revision) }

    private mutating func remove(_ cacheKey: CacheKey) {
        guard let entry = entries.removeValue(forKey: cacheKey) else { return }
        byteCount -= entry.response.count
        currentRanges.remove(cacheKey)
        currentKeys[cacheKey.key]?.remove(cacheKey)
        if currentKeys[cacheKey.key]?.isEmpty == true { currentKeys[cacheKey.key] = nil }
    }

    /// Removes the least recently used quarter of the responses. Removing many at once makes the slow sorting rare.
    private mutating func evict() {
        for cacheKey in entries.sorted(by: { $0.value.used < $1.value.used }).map(\.key) {
            if entries.count <= countMax - countMax / 4, byteCount <= bytesMax - bytesMax / 4 { return }
            remove(cacheKey)
        }
    }

    // MARK: Ranges

    private static let openEnd: Bytes = [0]

    private static func overlap(_ cacheKey: CacheKey, _ key: Bytes, _ end: Bytes) -> Bool {
        if cacheKey.end.isEmpty { return contains(key, end, cacheKey.key) }
        if end.isEmpty { return contains(cacheKey.key, cacheKey.end, key) }
        let beginsBefore = end == openEnd || cacheKey.key < end
        let endsAfter = cacheKey.end == openEnd || key < cacheKey.end
        return beginsBefore && endsAfter
    }

    private static func contains(_ key: Bytes, _ end: Bytes, _ other: Bytes) -> Bool {
        if end.isEmpty { return key == other }
        return key <= other && (end == openEnd || other < end)
    }
}

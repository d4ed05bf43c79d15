// Which responses the proxy's cache returns, and what removes them.

import EtcdBase
import Testing

@testable import EtcdGRPCProxy

@Suite("gRPC proxy: range cache")
struct RangeCacheTests {
    func cacheKey(_ key: String, _ end: String = "", revision: Int64 = 0) -> RangeCache.CacheKey {
        RangeCache.CacheKey(
            request: Bytes("\(key)|\(end)|\(revision)"),
            key: Bytes(key),
            end: Bytes(end),
            revision: revision
        )
    }

    func fill(_ cache: inout RangeCache, _ cacheKey: RangeCache.CacheKey, _ response: String) {
        let fill = cache.begin(cacheKey)
        cache.end(fill, Array(response.utf8))
    }

    func response(_ cache: inout RangeCache, _ cacheKey: RangeCache.CacheKey) -> String? {
        guard case .response(let bytes)? = cache.find(cacheKey) else { return nil }
        return String(decoding: bytes, as: UTF8.self)
    }

    @Test("a cached response is returned until all are removed")
    func hit() {
        var cache = RangeCache()
        fill(&cache, cacheKey("a"), "1")
        #expect(response(&cache, cacheKey("a")) == "1")
        #expect(response(&cache, cacheKey("b")) == nil)
        #expect(cache.hits == 1 && cache.misses == 1)
        cache.removeAll()
        #expect(response(&cache, cacheKey("a")) == nil && cache.count == 0)
        fill(&cache, cacheKey("a"), "2")
        #expect(response(&cache, cacheKey("a")) == "2")
    }

    @Test(
        "a write removes the responses of overlapping ranges",
        arguments: [
            ("b", "", "b", "", true), ("b", "", "c", "", false), ("a", "c", "b", "", true), ("a", "c", "c", "", false),
            ("b", "", "a", "c", true), ("a", "c", "b", "d", true), ("a", "c", "c", "d", false),
            ("b", "\0", "z", "", true),
            ("b", "\0", "a", "", false), ("x", "", "b", "\0", true), ("a", "", "b", "\0", false),
        ]
    )
    func invalidation(_ key: String, _ end: String, _ writtenKey: String, _ writtenEnd: String, _ isGone: Bool) {
        var cache = RangeCache()
        fill(&cache, cacheKey(key, end), "1")
        cache.invalidate(key: Bytes(writtenKey), end: Bytes(writtenEnd))
        #expect((response(&cache, cacheKey(key, end)) == nil) == isGone)
    }

    @Test("a response that was being read during an overlapping write is not cached")
    func race() {
        var cache = RangeCache()
        let stale = cache.begin(cacheKey("a"))
        cache.invalidate(key: "a", end: "")
        cache.end(stale, Array("old".utf8))
        #expect(response(&cache, cacheKey("a")) == nil)
        let other = cache.begin(cacheKey("a"))
        cache.invalidate(key: "b", end: "")
        cache.end(other, Array("new".utf8))
        #expect(response(&cache, cacheKey("a")) == "new")
    }

    @Test("of several reads at the same time, only those that began before an overlapping write are outdated")
    func simultaneousReads() {
        for read in [cacheKey("b"), cacheKey("a", "c")] {
            for written in [("b", ""), ("a", "\0")] {
                var cache = RangeCache()
                let old = cache.begin(read)
                cache.invalidate(key: Bytes(written.0), end: Bytes(written.1))
                let new = cache.begin(read)
                cache.end(old, Array("old".utf8))
                #expect(response(&cache, read) == nil)
                cache.end(new, Array("new".utf8))
                #expect(response(&cache, read) == "new")
            }
        }
    }

    @Test("a response has a greatest age, counted from the beginning of its read")
    func age() {
        var cache = RangeCache()
        let begun = ContinuousClock.now
        let fill = cache.begin(cacheKey("a"), now: begun)
        cache.end(fill, [1])
        let young = cache.find(cacheKey("a"), now: begun + RangeCache.ageMax / 2)
        let old = cache.find(cacheKey("a"), now: begun + RangeCache.ageMax)
        #expect(young != nil && old == nil && cache.count == 0)
    }

    @Test("responses for old revisions stay after writes, until a compaction")
    func past() {
        var cache = RangeCache()
        fill(&cache, cacheKey("a", revision: 5), "5")
        cache.invalidate(key: "a", end: "")
        #expect(response(&cache, cacheKey("a", revision: 5)) == "5")
        cache.compact(6)
        guard case .compacted? = cache.find(cacheKey("a", revision: 5)) else {
            Issue.record("the revision is compacted")
            return
        }
    }

    @Test("the cache is limited and evicts the least recently used responses")
    func bounds() {
        var cache = RangeCache(countMax: 8, bytesMax: 1 << 20)
        for number in 0..<8 { fill(&cache, cacheKey("k\(number)"), "v") }
        _ = response(&cache, cacheKey("k0"))
        fill(&cache, cacheKey("k8"), "v")
        #expect(cache.count <= 8)
        #expect(response(&cache, cacheKey("k0")) == "v")
        #expect(response(&cache, cacheKey("k1")) == nil)
        var small = RangeCache(countMax: 8, bytesMax: 64)
        fill(&small, cacheKey("big"), String(repeating: "x", count: 9))
        #expect(small.count == 0)
    }
}

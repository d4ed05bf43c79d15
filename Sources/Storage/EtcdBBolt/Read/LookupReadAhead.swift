// Requests the pages for many lookups together, so that the disk works on all of them while the reader waits for the first.

package import EtcdBase
import EtcdFileIO

/// Costs little while the pages are in memory, because it then examines only one key of each window.
package struct LookupReadAhead {
    package static let keysMax: Int = 128
    /// Limits a window of large values. Syncs of the log wait behind its requests.
    private static let bytesMax: Int = 4 << 20

    private let bucket: ReadBucket
    /// The first lookup after the current window.
    private var end: Int = 0
    /// Whether a page of the last window was missing.
    private var isCold: Bool = false

    package init(_ bucket: ReadBucket) { self.bucket = bucket }

    /// Call this before each lookup.
    /// - Parameters:
    ///   - position: the number of the lookup, from 0 to `count`. Another series may follow.
    ///   - key: returns the key of a lookup.
    @inline(__always)
    package mutating func willLookUp(_ position: Int, of count: Int, key: (Int) -> Bytes) {
        if position >= end || position == 0 { beginWindow(position..<min(count, position + Self.keysMax), key) }
    }

    private mutating func beginWindow(_ lookups: Range<Int>, _ key: (Int) -> Bytes) {
        end = lookups.upperBound
        guard lookups.count > 1, bucket.transaction.source.waitsForDisk else { return }
        // The first keys may be in memory only because the previous piece of a stream has requested them. A damaged page is reported
        // by the lookup itself.
        guard let last = try? path(to: key(lookups.upperBound - 1)), last.depth > 0, isCold || last.wasMissing else { return }
        // The size of a leaf is known only when its first page is read. Values of one bucket are often alike.
        end = min(end, lookups.lowerBound + max(1, Self.bytesMax / last.leafBytes))
        let keys: [Bytes] = (lookups.lowerBound..<end).map(key)
        let isMissing: Bool? = try? request(keys, depth: last.depth, leafBytes: min(last.leafBytes, ReadAhead.gapBytesMax))
        isCold = last.wasMissing || isMissing == true
    }

    /// Reads the way to a key.
    /// - Returns: the number of branches on it, the size of the leaf, and whether the leaf had to come from the disk.
    private func path(to key: Bytes) throws(BBoltError) -> (depth: Int, leafBytes: Int, wasMissing: Bool) {
        let source: PageSource = bucket.transaction.source
        var page: PageView = try bucket.root.view(in: source)
        var (depth, wasMissing): (Int, Bool) = (0, false)
        while !page.isLeaf, depth < PageLayout.depthMax {
            let next: PageID = try child(of: page, for: key)
            wasMissing = missingPart(at: next, bytes: source.pageSize) != nil
            page = try source.page(next)
            depth += 1
        }
        return (depth, page.bytes.count, wasMissing)
    }

    /// Descends to all keys level by level, so that it waits only once for each level. Does not wait for the leaves.
    /// - Returns: whether a leaf is missing.
    private func request(_ keys: [Bytes], depth: Int, leafBytes: Int) throws(BBoltError) -> Bool {
        let source: PageSource = bucket.transaction.source
        var pages: [PageID] = Array(repeating: bucket.root.page, count: keys.count)
        var missing: [Range<Int>] = []
        for level in 1...depth {
            for (index, key) in keys.enumerated() {
                let branch: PageView = try source.page(pages[index])
                guard !branch.isLeaf else { return false }
                pages[index] = try child(of: branch, for: key)
            }
            missing = pages.compactMap { missingPart(at: $0, bytes: level == depth ? leafBytes : source.pageSize) }
            source.readAhead(missing)
        }
        return !missing.isEmpty
    }

    private func child(of branch: PageView, for key: Bytes) throws(BBoltError) -> PageID {
        try key.withUnsafeBytes { (wanted) throws(BBoltError) in
            branch.child(try bucket.transaction.source.reading(branch) { (page) throws(PageProblem) in try page.childIndex(for: wanted) })
        }
    }

    /// So many bytes of the file from a page on; nil if that page is in memory, or does not exist.
    private func missingPart(at page: PageID, bytes: Int) -> Range<Int>? {
        let source: PageSource = bucket.transaction.source
        guard let first = source.extent(ofBranch: page), first.upperBound <= source.limit, !source.region.seemsInMemory(first) else {
            return nil
        }
        return first.lowerBound..<min(source.limit, first.lowerBound + bytes)
    }
}

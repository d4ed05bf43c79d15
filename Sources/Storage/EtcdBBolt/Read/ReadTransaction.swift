// A view of the file as it was after one commit. The view does not change, because its pages are not reused while the transaction
// exists.

package import EtcdBase
import EtcdFileIO

package final class ReadTransaction: Sendable {
    let source: PageSource
    private let release: @Sendable (TransactionID) -> Void

    init(source: PageSource, release: @escaping @Sendable (TransactionID) -> Void) {
        self.source = source
        self.release = release
    }

    deinit { release(source.meta.transaction) }

    /// The number of the commit whose state this reads.
    package var transactionID: UInt64 { source.meta.transaction }
    /// The size of all pages up to the highest one ever used, in bytes.
    package var sizeBytes: UInt64 { source.meta.highWater * UInt64(source.meta.pageSize) }
    package var path: String { source.path }
    /// Tells this state from the other states of the file. Go etcd and the tools number the commits anew when they defragment it.
    package var stateID: UInt64 { source.meta.encoded.withUnsafeBytes { fnv1a64($0) } }

    /// A copy of this transaction whose reads throw `notInMemory` instead of waiting for the disk.
    package func withoutWaiting() -> ReadTransaction {
        ReadTransaction(source: source.withoutWaiting()) { [self] _ in withExtendedLifetime(self) {} }
    }

    /// Call this every few seconds if any transaction must not wait for the disk. Such transactions remember which
    /// pages are in memory, but the system may have dropped some of these pages since then.
    package func forgetResidentPages() { source.region.forgetResidentPages() }

    var rootBucket: ReadBucket {
        ReadBucket(transaction: self, root: BucketRoot(page: source.meta.root, sequence: source.meta.rootSequence))
    }

    /// The top-level bucket with this name; nil if there is none.
    package func bucket(_ name: Bytes) throws(BBoltError) -> ReadBucket? {
        try rootBucket.bucket(name)
    }

    /// The names of all top-level buckets, in ascending order.
    package func bucketNames() throws(BBoltError) -> [Bytes] {
        var names: [Bytes] = []
        var cursor = rootBucket.cursor()
        var found = try cursor.first()
        while found {
            if cursor.isBucket { names.append(Bytes(copying: cursor.key)) }
            found = try cursor.next()
        }
        return names
    }

    /// Searches the pages that this state does not use, in ascending order. Reads the whole file.
    /// - Parameter pause: called after each few megabytes.
    package func unusedPages(pause: () -> Void) throws(BBoltError) -> [Range<UInt64>] {
        var walk = PageWalk(source)
        return try walk.unreachableRuns {
            // Otherwise the whole file would stay in this process's memory.
            dropResidentPages()
            pause()
        }
    }

    /// Drops the pages of the mapping from this process's memory. Call this after a full scan.
    package func dropResidentPages() {
        source.region.dropResidentPages(0..<source.limit)
    }
}

/// A bucket of a read transaction. It keeps the transaction alive.
package struct ReadBucket: Sendable {
    let transaction: ReadTransaction
    let root: BucketRoot

    package var sequence: UInt64 { root.sequence }

    package func cursor() -> ReadCursor { ReadCursor(bucket: self) }

    /// A copy of this bucket whose reads throw `notInMemory` instead of waiting for the disk.
    package func withoutWaiting() -> ReadBucket { ReadBucket(transaction: transaction.withoutWaiting(), root: root) }

    /// Calls `body` with the value of `key`.
    ///
    /// This is faster than a cursor, because it does not record the path to the key.
    /// - Returns: false if there is no such key, or it belongs to a bucket.
    package func withValue(
        of key: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(BBoltError) -> Bool {
        let source = transaction.source
        var page = try root.view(in: source)
        var depth = 1
        while !page.isLeaf {
            let next = page.child(try source.reading(page) { (page) throws(PageProblem) in try page.childIndex(for: key) })
            guard depth < PageLayout.depthMax else { throw source.corruption(next, "the tree is too deep: it has a cycle") }
            page = try source.page(next)
            depth += 1
        }
        let index = try source.reading(page) { (page) throws(PageProblem) in try page.lowerBound(key) }
        guard index < page.count else { return false }
        let found = try source.reading(page) { (page) throws(PageProblem) in try page.key(index) }
        guard compareBytes(found, key) == 0, page.flags(index) & PageLayout.bucketElementFlag == 0 else { return false }
        body(try source.reading(page) { (page) throws(PageProblem) in try page.value(index) })
        return true
    }

    /// A copy of the value; nil if there is no such key, or it belongs to a bucket.
    package func get(_ key: Bytes) throws(BBoltError) -> Bytes? {
        var copy: Bytes?
        _ = try key.withUnsafeBytes { (wanted) throws(BBoltError) in
            try withValue(of: wanted) { copy = Bytes(copying: $0) }
        }
        return copy
    }

    /// The bucket with this name inside this one; nil if there is none.
    package func bucket(_ name: Bytes) throws(BBoltError) -> ReadBucket? {
        var cursor = cursor()
        let found = try name.withUnsafeBytes { (wanted) throws(BBoltError) in
            try cursor.seek(wanted) && compareBytes(cursor.key, wanted) == 0
        }
        guard found, cursor.isBucket else { return nil }
        return try cursor.nestedBucket()
    }
}

// Checks the keys of a file in parts. Each part can have a transaction of its own, so that the file can reuse its free pages before
// the whole check has ended.

package import EtcdBase

/// Where the next part of a check begins.
package struct CheckPosition: Sendable, Equatable {
    /// The name of a top-level bucket.
    package let bucket: Bytes
    /// The first key that was not checked.
    let key: Bytes
}

extension ReadTransaction {
    /// Checks the pages as a commit does, and that a lookup finds each key.
    /// - Parameters:
    ///   - position: where this part begins; nil for the start of the file.
    ///   - bytesMax: the size of the keys and values after which this part ends.
    ///   - problem: gets the name of a top-level bucket, and a key in it with its value. Returns the problem with them; nil if
    ///     there is none.
    /// - Returns: where the next part begins; nil at the end of the file.
    /// - Throws: ``BBoltError`` for the first problem.
    package func checkKeys(
        from position: CheckPosition?, bytesMax: Int,
        problem: (_ bucket: Bytes, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> String? = { _, _, _ in nil }
    ) throws(BBoltError) -> CheckPosition? {
        var bytesLeft = Int.max
        _ = try rootBucket.checkKeys(from: Bytes(), &bytesLeft) { _, _ in nil }
        bytesLeft = bytesMax
        let firstName = position?.bucket ?? Bytes()
        for name in try bucketNames() where name >= firstName {
            guard let found = try bucket(name) else { throw source.corruption(source.meta.root, "bucket \(name) is in the wrong place") }
            let start = name == firstName ? position?.key : nil
            let next = try found.checkKeys(from: start ?? Bytes(), &bytesLeft) { problem(name, $0, $1) }
            if let next { return CheckPosition(bucket: name, key: next) }
        }
        return nil
    }
}

extension ReadBucket {
    /// Checks the pages on which a lookup of the key depends.
    /// - Parameter path: those of the last lookup, from the root down, which are not checked again.
    private func checkPages(to key: UnsafeRawBufferPointer, _ path: inout [PageID]) throws(BBoltError) {
        let source = transaction.source
        var (page, bounds) = (try root.view(in: source), KeyBounds())
        for depth in 0..<PageLayout.depthMax {
            let child = try source.reading(page) { (page) throws(PageProblem) -> PageID? in
                if depth == path.count || path[depth] != page.id {
                    try page.check(bounds, pageSize: source.pageSize)
                    path[depth...] = [page.id]
                }
                if page.isLeaf { return nil }
                let index = try page.childIndex(for: key)
                bounds.lowest = Bytes(copying: try page.key(index))
                if index + 1 < page.count { bounds.end = Bytes(copying: try page.key(index + 1)) }
                return page.child(index)
            }
            guard let child else { return }
            page = try source.page(child)
        }
        throw source.corruption(page.id, "the tree is too deep: it has a cycle")
    }

    /// - Parameter bytesLeft: how many bytes of keys and values this part may still check.
    /// - Returns: the first key that was not checked; nil at the end of the bucket.
    fileprivate func checkKeys(
        from start: Bytes, _ bytesLeft: inout Int, _ problem: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> String?
    ) throws(BBoltError) -> Bytes? {
        var path: [PageID] = []
        try start.withUnsafeBytes { (key) throws(BBoltError) in try checkPages(to: key, &path) }
        var cursor = cursor()
        var hasElement = try cursor.seek(start)
        var previous: UnsafeRawBufferPointer?
        while hasElement {
            let key = cursor.key
            if bytesLeft <= 0 { return Bytes(copying: key) }
            bytesLeft -= key.count + cursor.value.count
            let isAscending = previous.map { compareBytes($0, key) < 0 } ?? start.withUnsafeBytes { compareBytes($0, key) <= 0 }
            if path.last != cursor.elementPage { try checkPages(to: key, &path) }
            guard isAscending, path.last == cursor.elementPage else {
                throw transaction.source.corruption(cursor.elementPage, PageProblem.misplacedKey.reason)
            }
            // A nested bucket has no value, also if it is a row with a damaged flag.
            let value = cursor.isBucket ? UnsafeRawBufferPointer(start: nil, count: 0) : cursor.value
            if let problem = problem(key, value) { throw transaction.source.corruption(cursor.elementPage, problem) }
            previous = key
            hasElement = try cursor.next()
        }
        return nil
    }
}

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
    /// Checks that keys are in ascending order, and that a lookup finds each of them.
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
        var bytesLeft = bytesMax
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
    /// - Parameter bytesLeft: how many bytes of keys and values this part may still check.
    /// - Returns: the first key that was not checked; nil at the end of the bucket.
    fileprivate func checkKeys(
        from start: Bytes, _ bytesLeft: inout Int, _ problem: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> String?
    ) throws(BBoltError) -> Bytes? {
        var cursor = cursor()
        var hasElement = try cursor.seek(start)
        var previous: UnsafeRawBufferPointer?
        while hasElement {
            let key = cursor.key
            if bytesLeft <= 0 { return Bytes(copying: key) }
            bytesLeft -= key.count + cursor.value.count
            let isAscending = previous.map { compareBytes($0, key) < 0 } ?? start.withUnsafeBytes { compareBytes($0, key) <= 0 }
            // A lookup finds no buckets.
            var isFound = cursor.isBucket
            if !isFound { isFound = try withValue(of: key) { _ in } }
            guard isAscending, isFound else { throw transaction.source.corruption(cursor.elementPage, "a key is in the wrong place") }
            // A nested bucket has no value, also if it is a row with a damaged flag.
            let value = cursor.isBucket ? UnsafeRawBufferPointer(start: nil, count: 0) : cursor.value
            if let problem = problem(key, value) { throw transaction.source.corruption(cursor.elementPage, problem) }
            previous = key
            hasElement = try cursor.next()
        }
        return nil
    }
}

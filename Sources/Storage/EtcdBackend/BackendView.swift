// Reads the rows of bucket `key`: first among those that are not written yet, then in the file.

package import EtcdBBolt
package import EtcdBase

/// Bucket `key` in one state of the file, or the error that occurred when it was looked up.
final class KeyBucket: Sendable {
    let outcome: Result<ReadBucket?, BBoltError>
    /// Like `outcome`, but reads throw `notInMemory` instead of waiting for the disk.
    let outcomeWithoutWaiting: Result<ReadBucket?, BBoltError>
    /// The checksums of the other buckets in this state. They are kept here, so that a view needs no reference more.
    let sums: BucketSums?

    init(_ reader: ReadTransaction, sums: BucketSums? = nil) {
        self.sums = sums
        do throws(BBoltError) {
            outcome = .success(try reader.bucket(Bucket.key.name))
        } catch {
            outcome = .failure(error)
        }
        outcomeWithoutWaiting = outcome.map { $0?.withoutWaiting() }
    }
}

/// All rows of bucket `key` at the time when the view was made. Immutable, for use on any thread.
package struct BackendView: Sendable {
    let current: RowLog
    /// Batches with rows that the file does not hold yet, oldest first.
    let sealed: [SealedBatch]
    package let reader: ReadTransaction
    let keyBucket: KeyBucket
    /// Whether reads wait for pages that have to come from the disk. If not, they throw `notInMemory`.
    package var waitsForDisk = true

    /// The checksums of the other buckets in the state of `reader`; nil before the first commit.
    package var sums: BucketSums? { keyBucket.sums }

    /// Bucket `key` in the file.
    func storedRows() throws(BBoltError) -> ReadBucket? {
        try (waitsForDisk ? keyBucket.outcome : keyBucket.outcomeWithoutWaiting).get()
    }

    /// A reader for many rows. It finds the next row without searching the B+tree again.
    package func rowReader() throws(BBoltError) -> RowReader {
        try RowReader(self)
    }

    /// Calls `body` with the value of the row at `revision`, which must not be a tombstone. False if there is no such row.
    package func withValue(
        at revision: Revision, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(BBoltError) -> Bool {
        if let firstUnwritten, firstUnwritten <= revision, let value = unwrittenValue(at: revision) {
            value.withUnsafeBytes(body)
            return true
        }
        guard let bucket = try storedRows() else { return false }
        return try withRowKey(revision) { (key) throws(BBoltError) in try bucket.withValue(of: key, body) }
    }

    /// Rows from this revision on are not in the file.
    package var firstUnwritten: Revision? { sealed.first?.rows.firstRevision ?? current.firstRevision }

    /// The value of a row that is not in the file yet.
    func unwrittenValue(at revision: Revision) -> Bytes? {
        if let first = current.firstRevision, first <= revision { return current.value(at: revision) }
        var (low, high) = (0, sealed.count)
        while low < high {
            let middle = (low + high) >> 1
            guard let last = sealed[middle].rows.lastRevision else { return nil }
            if last < revision { low = middle + 1 } else { high = middle }
        }
        return low < sealed.count ? sealed[low].rows.value(at: revision) : nil
    }

    /// Calls `body` with the rows of bucket `key` from `start` on, in order, until it returns false. Rows whose removal
    /// is not in the file yet may still appear.
    package func forEachRow(
        from start: RevisionKey, _ body: (RevisionKey, UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) throws(BBoltError) {
        if var cursor = try storedRows()?.cursor() {
            var found = try cursor.seek(start.bytes)
            while found {
                guard let key = RevisionKey(cursor.key) else {
                    found = try cursor.next()
                    continue
                }
                if !body(key, cursor.key, cursor.value) { return }
                found = try cursor.next()
            }
        }
        func visit(_ row: RevisionRow) -> Bool {
            row.key < start || row.key.bytes.withUnsafeBytes { key in row.value.withUnsafeBytes { body(row.key, key, $0) } }
        }
        for batch in sealed where !batch.rows.forEach(visit) { return }
        _ = current.forEach(visit)
    }
}

/// Calls `body` with the key of a row that is not a tombstone. The key is on the stack, because every read needs a key and an
/// allocation would slow it down.
@inline(__always)
private func withRowKey<R>(
    _ revision: Revision, _ body: (UnsafeRawBufferPointer) throws(BBoltError) -> R
) throws(BBoltError) -> R {
    var key = (UInt64(0), UInt64(0), UInt8(0))
    return try withUnsafeMutableBytes(of: &key) { (key) throws(BBoltError) -> R in
        key.storeBytes(of: revision.main.bigEndian, toByteOffset: 0, as: Int64.self)
        key.storeBytes(of: UInt8(ascii: "_"), toByteOffset: 8, as: UInt8.self)
        key.storeBytes(of: revision.sub.bigEndian, toByteOffset: 9, as: Int64.self)
        return try body(UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(key)[..<RevisionKey.size]))
    }
}

/// Looks up rows by revision.
package struct RowReader {
    private let view: BackendView
    private var cursor: ReadCursor?
    private var ahead: LookupReadAhead?
    /// Rows from this revision on are not in the file.
    private let firstUnwritten: Revision?
    /// The revision of the row at the cursor; nil if the last search found nothing.
    private var lastRevision: Revision?

    init(_ view: BackendView) throws(BBoltError) {
        self.view = view
        let bucket: ReadBucket? = try view.storedRows()
        cursor = bucket?.cursor()
        ahead = bucket.map(LookupReadAhead.init)
        firstUnwritten = view.firstUnwritten
    }

    /// Keeps a reader that ends after so many bytes from requesting many times as much.
    package mutating func expect(bytesMax: Int) { cursor?.readAheadBytesMax = bytesMax }

    /// Call this before each of `count` rows is read, so that the missing ones come from the disk together.
    @inline(__always)
    package mutating func willRead(_ position: Int, of count: Int, revision: (Int) -> Revision) {
        ahead?.willLookUp(position, of: count) { RevisionKey(revision($0)).bytes }
    }

    /// Calls `body` with the value of the row at `revision`. False if there is no such row.
    package mutating func withValue(
        at revision: Revision, isTombstone: Bool = false, _ body: (UnsafeRawBufferPointer) -> Void
    ) throws(BBoltError) -> Bool {
        if let firstUnwritten, firstUnwritten <= revision, let value = view.unwrittenValue(at: revision) {
            value.withUnsafeBytes(body)
            return true
        }
        guard try isTombstone ? findTombstone(revision) : find(revision), let value = cursor?.value else { return false }
        body(value)
        return true
    }

    private mutating func findTombstone(_ revision: Revision) throws(BBoltError) -> Bool {
        let wanted = RevisionKey(revision, isTombstone: true)
        let isFound: Bool = try cursor?.seek(wanted.bytes) == true && cursor.flatMap { RevisionKey($0.key) } == wanted
        lastRevision = isFound ? revision : nil
        return isFound
    }

    private mutating func find(_ revision: Revision) throws(BBoltError) -> Bool {
        let isNext = lastRevision.map { revision == Revision(main: $0.main + 1) || revision == Revision(main: $0.main, sub: $0.sub + 1) }
        let isFound = try withRowKey(revision) { (wanted) throws(BBoltError) -> Bool in
            // Rows are often read in the order in which they were written. So the row after the last one is tried
            // before a search.
            if isNext == true, try cursor?.next() == true, cursor.map({ compareBytes($0.key, wanted) == 0 }) == true { return true }
            return try cursor?.seek(wanted) == true && cursor.map { compareBytes($0.key, wanted) == 0 } == true
        }
        lastRevision = isFound ? revision : nil
        return isFound
    }

    package mutating func value(at revision: Revision) throws(BBoltError) -> Bytes? {
        var copy: Bytes?
        _ = try withValue(at: revision) { copy = Bytes(copying: $0) }
        return copy
    }
}

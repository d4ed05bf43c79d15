// The applier's side of the database: collects changes in memory and hands them over in batches. It never waits for the disk.
//
// Invariant: every batch has the index of the last entry whose changes it contains. So after a power failure the file
// has exactly the state after one entry.

package import EtcdBBolt
package import EtcdBase

package struct Backend: ~Copyable {
    private var rows = RowLog()
    private var removed: [RevisionKey] = []
    private var changes: [SmallChange] = []
    /// The sealed batches that are not in the file yet, oldest first.
    private var sealed: [SealedBatch] = []
    /// The batches of `sealed` that contain rows. Reads only search these.
    private var sealedWithRows: [SealedBatch] = []
    private var reader: ReadTransaction
    /// Bucket `key` of `reader`. It is kept here, so that not every read has to look it up.
    private var keyBucket: KeyBucket
    private var nextNumber: BatchNumber = 1
    /// The approximate memory of `rows`, in bytes.
    package private(set) var rowBytes = 0
    /// The approximate memory of all rows of bucket `key` that are not in the file yet, in bytes.
    package private(set) var uncommittedBytes = 0
    /// The approximate memory of a row in addition to its value, in bytes.
    private static let rowOverhead = 64
    private var isIndexChanged = false
    /// The index of the last applied entry. It is stored with every batch.
    package private(set) var consistentIndex: LogIndex
    package private(set) var consistentTerm: Term

    package init(reader: ReadTransaction) throws(BBoltError) {
        let stored = try StoredMeta(reader)
        self.reader = reader
        keyBucket = KeyBucket(reader)
        consistentIndex = stored.consistentIndex
        consistentTerm = stored.term
    }

    // MARK: Changes

    package mutating func put(_ bucket: Bucket, key: Bytes, value: Bytes) {
        changes.append(SmallChange(bucket: bucket, key: key, value: value))
    }

    package mutating func delete(_ bucket: Bucket, key: Bytes) {
        changes.append(SmallChange(bucket: bucket, key: key, value: nil))
    }

    /// Adds a row to bucket `key`. Rows must be added in the order of their revisions.
    /// - Parameter checksum: the CRC-32C of the value, if the caller has it.
    package mutating func putRevision(_ key: RevisionKey, value: Bytes, checksum: UInt32? = nil) {
        rows.append(RevisionRow(key: key, checksum: checksum ?? CRC32C.checksum(value), value: value))
        rowBytes += value.count + Self.rowOverhead
        uncommittedBytes += value.count + Self.rowOverhead
    }

    package mutating func removeRevision(_ key: RevisionKey) {
        removed.append(key)
    }

    package mutating func setConsistentIndex(_ index: LogIndex, term: Term) {
        consistentIndex = index
        consistentTerm = term
        isIndexChanged = true
    }

    /// The number of changes that are not sealed yet.
    package var pendingOperations: Int { rows.count + removed.count + changes.count }
    package var hasPendingChanges: Bool { pendingOperations > 0 || isIndexChanged }
    /// Whether rows that compaction removed are still in the file.
    package var hasUncommittedRemovals: Bool { !removed.isEmpty || sealed.contains { !$0.removed.isEmpty } }
    /// The number of sealed batches that are not in the file yet.
    package var uncommittedBatches: Int { sealed.count }

    /// Closes the current batch and returns it for the backend writer; nil if there are no changes.
    package mutating func seal(lastRequest: @autoclosure () -> RequestMark? = nil) -> SealedBatch? {
        guard hasPendingChanges else { return nil }
        var taken: (rows: RowLog, removed: [RevisionKey], changes: [SmallChange]) = (RowLog(), [], [])
        swap(&taken.rows, &rows)
        swap(&taken.removed, &removed)
        swap(&taken.changes, &changes)
        let batch = SealedBatch(
            number: nextNumber, rows: taken.rows, removed: taken.removed, changes: taken.changes, rowBytes: rowBytes,
            consistentIndex: consistentIndex, term: consistentTerm, lastRequest: lastRequest())
        nextNumber += 1
        rowBytes = 0
        isIndexChanged = false
        sealed.append(batch)
        if !batch.rows.isEmpty { sealedWithRows.append(batch) }
        return batch
    }

    /// Records that the batches up to `number` are in the file. `reader` reads the file in this state.
    package mutating func committed(through number: BatchNumber, reader: ReadTransaction, sums: BucketSums? = nil) {
        for batch in sealed where batch.number <= number { uncommittedBytes -= batch.rowBytes }
        sealed.removeAll { $0.number <= number }
        sealedWithRows.removeAll { $0.number <= number }
        self.reader = reader
        keyBucket = KeyBucket(reader, sums: sums)
    }

    // MARK: Reads

    /// Reads the file in the state after the last reported commit.
    package var fileReader: ReadTransaction { reader }

    /// The current state for reads. Creating a view is cheap. While it is in use, the next change copies at most one
    /// short piece of the rows.
    package var currentView: BackendView {
        BackendView(current: rows, sealed: sealedWithRows, reader: reader, keyBucket: keyBucket)
    }
}

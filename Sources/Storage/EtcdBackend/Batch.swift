// Changes that are not in the database file yet. The applier collects them in a batch and seals it, and the backend
// writer commits it. Until then reads find the changes here.

package import EtcdBase

/// A row of bucket `key`, before it is in the file.
package struct RevisionRow: Sendable {
    package var key: RevisionKey
    /// The CRC-32C of `value`. It fills a gap.
    package var checksum: UInt32
    /// The encoded `KeyValue`. For a tombstone it contains only the key.
    package var value: Bytes
}

/// A change in a bucket other than `key`. The value nil deletes the row.
package struct SmallChange: Sendable {
    package var bucket: Bucket
    package var key: Bytes
    package var value: Bytes?

    package init(bucket: Bucket, key: Bytes, value: Bytes?) {
        self.bucket = bucket
        self.key = key
        self.value = value
    }
}

/// Identifies an entry with data. Each request has an identifier of its own, so two entries never have the same data.
package struct RequestMark: Sendable, Equatable {
    package let index: LogIndex
    package let checksum: UInt32

    package init(index: LogIndex, checksum: UInt32) {
        self.index = index
        self.checksum = checksum
    }
}

/// The number of a sealed batch, counted from the start of the member.
package typealias BatchNumber = UInt64

/// A finished batch. Immutable, so views and the backend writer share it.
package final class SealedBatch: Sendable {
    package let number: BatchNumber
    /// The new rows of bucket `key`, in the order of their revisions.
    package let rows: RowLog
    /// Rows of bucket `key` that compaction removed.
    package let removed: [RevisionKey]
    package let changes: [SmallChange]
    /// The approximate memory of `rows`, in bytes.
    package let rowBytes: Int
    /// The index of the last entry that is applied when this batch is in the file. 0 leaves the stored index unchanged.
    package let consistentIndex: LogIndex
    package let term: Term
    /// The last applied entry with data; nil if it is unknown.
    package let lastRequest: RequestMark?

    init(
        number: BatchNumber, rows: RowLog, removed: [RevisionKey], changes: [SmallChange], rowBytes: Int, consistentIndex: LogIndex,
        term: Term, lastRequest: RequestMark? = nil
    ) {
        self.number = number
        self.rows = rows
        self.removed = removed
        self.changes = changes
        self.rowBytes = rowBytes
        self.consistentIndex = consistentIndex
        self.term = term
        self.lastRequest = lastRequest
    }
}

extension [RevisionRow] {
    /// The value of the row at `revision`.
    func value(at revision: Revision) -> Bytes? {
        guard let first, first.key.revision <= revision, let last, last.key.revision >= revision else { return nil }
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) >> 1
            if self[middle].key.revision < revision { low = middle + 1 } else { high = middle }
        }
        return low < count && self[low].key.revision == revision ? self[low].value : nil
    }
}

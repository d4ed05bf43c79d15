// Checksums of the small buckets: users, roles, leases, members, alarms and the `meta` bucket. A member reads these once, and then
// works with its memory. So nothing else would show that the file has changed, until a start or a follower reads it.

package import EtcdBBolt
import EtcdBase

/// For each bucket, the sum of its rows' checksums. A sum follows a change without reading the other rows.
package struct BucketSums: Sendable, Equatable {
    /// The state of the file to which the sums belong; see `ReadTransaction.stateID`.
    package internal(set) var stateID: UInt64
    /// In the order of `Bucket`. A bucket that exists begins at 1. The rows of bucket `key` don't count, because the key index has
    /// their checksums.
    package private(set) var values: [UInt32]

    /// Returns nil unless there is a value for each bucket.
    package init?(stateID: UInt64, values: [UInt32]) {
        guard values.count == Bucket.allCases.count else { return nil }
        (self.stateID, self.values) = (stateID, values)
    }

    init(_ reader: ReadTransaction) throws(BBoltError) {
        stateID = reader.stateID
        values = Bucket.allCases.map { _ in 0 }
        for bucket in Bucket.allCases {
            guard var cursor = try reader.bucket(bucket.name)?.cursor() else { continue }
            values[bucket.rawValue] = 1
            var found = bucket == .key ? false : try cursor.first()
            while found {
                // A lookup would not find a row that is flagged as a bucket.
                if !cursor.isBucket { values[bucket.rawValue] &+= Self.checksum(cursor.key, cursor.value) }
                found = try cursor.next()
            }
        }
    }

    private static func checksum(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> UInt32 {
        // The length shows a moved boundary between key and value.
        var crc = CRC32C(UInt32(truncatingIfNeeded: key.count))
        crc.update(key)
        crc.update(value)
        return crc.value
    }

    /// Makes a change in the file and in the sums.
    /// - Parameter old: the value that was written last; nil to read it from the file.
    mutating func write(_ change: SmallChange, to bucket: WriteBucket, replacing old: Bytes? = nil) throws(BBoltError) {
        func checksum(_ value: Bytes?) -> UInt32 {
            change.key.withUnsafeBytes { key in value?.withUnsafeBytes { Self.checksum(key, $0) } ?? 0 }
        }
        values[change.bucket.rawValue] &+= checksum(change.value) &- checksum(try old == nil ? bucket.get(change.key) : old)
        if let value = change.value { try bucket.put(change.key, value) } else { try bucket.delete(change.key) }
    }

    /// Throws if the file has other rows. Does nothing if `reader` has another state than the sums.
    package func check(_ reader: ReadTransaction) throws(BBoltError) {
        guard reader.stateID == stateID else { return }
        if let bucket = try differences(from: reader).first { throw Self.mismatch(bucket, in: reader) }
    }

    /// The buckets that have other rows in the file, whichever state that has.
    package func differences(from reader: ReadTransaction) throws(BBoltError) -> [Bucket] { differences(from: try BucketSums(reader)) }

    package func differences(from other: BucketSums) -> [Bucket] {
        Bucket.allCases.filter { other.values[$0.rawValue] != values[$0.rawValue] }
    }

    package func isEmpty(_ bucket: Bucket) -> Bool { values[bucket.rawValue] == 1 }

    package static func mismatch(_ bucket: Bucket, in reader: ReadTransaction) -> BBoltError {
        .changed(path: reader.path, reason: "bucket \(bucket.name) does not match its checksum in the key index")
    }
}

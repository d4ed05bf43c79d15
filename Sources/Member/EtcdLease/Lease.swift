// One lease and its row in the backend.

package import EtcdBase
package import EtcdWireFormat

/// A grant for a limited time. Keys attached to it are deleted when it ends.
package struct Lease: Sendable, Equatable {
    package let id: LeaseID
    /// The granted time to live, in seconds.
    package var grantedTTL: Int64
    /// The remaining seconds according to the last checkpoint; 0 without a checkpoint.
    package var checkpointedTTL: Int64
    /// The keys attached to the lease. While an entry is applied in slices, they include its changes so far, unlike the result of
    /// `Lessor.keys(of:)`.
    package var keys = SegmentedSet<Bytes>()
    /// The total length of `keys`.
    var keyBytes: Int = 0
    /// Rises with each attached key. An earlier permission check of all keys is outdated if this number has changed since.
    package var attachCount: UInt64 = 0
    /// When the primary considers the lease expired; nil on other members.
    package var expiry: Instant?
    /// When the primary next checks whether to propose a checkpoint of the remaining time.
    var checkpointDue: Instant?
    /// Whether the primary has proposed a checkpoint with less than the granted time that is not applied yet.
    var isCheckpointUnderWay = false
    /// Whether it was loaded from a database that keeps no checkpoints. Members that have run since may still have one.
    package var mayLackCheckpoint: Bool = false

    package init(id: LeaseID, grantedTTL: Int64, checkpointedTTL: Int64 = 0) {
        self.id = id
        self.grantedTTL = grantedTTL
        self.checkpointedTTL = checkpointedTTL
    }

    /// The time to live, in seconds, that the lease gets from a new primary: the time in its last checkpoint, or else the granted
    /// time.
    var effectiveTTL: Int64 { checkpointedTTL > 0 ? checkpointedTTL : grantedTTL }

    var size: LeaseSize { LeaseSize(keys: keys.count, keyBytes: keyBytes) }

    /// Whether there is a checkpoint with less than the granted time, either applied or proposed.
    var hasCheckpoint: Bool { checkpointedTTL > 0 || isCheckpointUnderWay }

    mutating func attach(_ key: Bytes) -> LeaseSize {
        let count: Int = keys.count
        keys.insert(key)
        attachCount += 1
        if keys.count > count { keyBytes += key.count }
        return size
    }

    mutating func detach(_ key: Bytes) -> LeaseSize {
        let count: Int = keys.count
        keys.remove(key)
        if keys.count < count { keyBytes -= key.count }
        return size
    }

    // MARK: The row

    /// The key of the lease's row: its identifier as eight bytes, big endian.
    package static func rowKey(_ id: LeaseID) -> Bytes {
        Bytes(withUnsafeBytes(of: id.bigEndian) { Array($0) })
    }

    /// The row's value, a `leasepb.Lease` message.
    package var rowValue: Bytes {
        var writer = WireWriter(capacity: 32)
        writer.field(1, id)
        writer.field(2, grantedTTL)
        writer.field(3, checkpointedTTL)
        return writer.bytes
    }

    package init(row: Bytes) throws(WireError) {
        var (id, granted, left): (LeaseID, Int64, Int64) = (0, 0, 0)
        var reader = WireReader(row)
        while let field = try reader.next() {
            switch field.number {
            case 1: id = try reader.int64(field)
            case 2: granted = try reader.int64(field)
            case 3: left = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
        self.init(id: id, grantedTTL: granted, checkpointedTTL: left)
    }
}

/// What the end of a lease deletes.
package struct LeaseSize: Sendable, Equatable {
    package let keys: Int
    package let keyBytes: Int

    package init(keys: Int = 0, keyBytes: Int = 0) { (self.keys, self.keyBytes) = (keys, keyBytes) }

    package func adding(_ other: LeaseSize, times: Int = 1) -> LeaseSize {
        LeaseSize(keys: keys + times * other.keys, keyBytes: keyBytes + times * other.keyBytes)
    }

    /// The end of a smaller lease fits beside a full store at every limit of memory.
    var isLarge: Bool { keys > 2000 || keyBytes > 256 << 10 }
}

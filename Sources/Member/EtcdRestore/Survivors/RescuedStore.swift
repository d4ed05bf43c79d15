// The keys that a damaged database still has, as a store that can be read like a sound one.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdFileIO
import EtcdMVCC
import EtcdReplica

/// What a reader of rescued keys has to know.
package struct RescueDoubts: Sendable {
    /// See `KeyRescue.lostRevisions`.
    package let lostRevisions: ClosedRange<Int64>?
    package let uncertainKeys: Set<Bytes>
    /// The number of keys whose values have no checksum.
    package let uncheckedCount: Int
}

extension OfflineStore {
    /// Copies the newest row of each key into a new database. The source is only read.
    /// - Parameters:
    ///   - keyIndex: the path of the member's key index file, if the source is a member's database.
    ///   - scratch: the path of the new database. The caller may remove it at once.
    /// - Returns: nil if the file has no row at all.
    package static func rescuing(_ path: String, keyIndex: String?, keys range: KeyRange, scratch: String, _ host: any RestoreHost) throws
        -> OfflineStore?
    {
        let lock = try host.lockShared(path)
        defer { withExtendedLifetime(lock) {} }
        let file = try host.disk.open(path, .read)
        defer { file.close() }
        let rescue = try host.showing("searching intact keys", total: 0) { _ in
            KeyRescue(try PageSalvage(file), keys: range, checksums: keyIndex.map { KeyIndexFile(host.disk, path: $0).checksums() } ?? [:])
        }
        guard rescue.revision > 0 else { return nil }
        var database = try NewDatabase(path: scratch, fileSystem: host.disk)
        try host.showing("copying keys", total: UInt64(rescue.rows.count)) { try copy(rescue, from: file, to: &database, $0) }
        try database.finish().close()
        var store = try OfflineStore(database: scratch, keys: range, host)
        store.doubts = RescueDoubts(
            lostRevisions: rescue.lostRevisions, uncertainKeys: Set(rescue.rows.filter(\.isUncertain).map(\.key)),
            uncheckedCount: rescue.rows.count { !$0.isChecked })
        return store
    }

    private static func copy(_ rescue: KeyRescue, from file: any File, to database: inout NewDatabase, _ didCopy: (Int) -> Void) throws {
        // No earlier state can be read.
        database.put(.meta, key: MetaKey.finishedCompactRevision, value: RevisionKey(Revision(main: rescue.revision)).bytes)
        for row in rescue.rows {
            try database.putRevision(row.rowKey, value: Bytes(try file.read(count: row.place.count, at: row.place.lowerBound)))
            didCopy(1)
        }
    }
}

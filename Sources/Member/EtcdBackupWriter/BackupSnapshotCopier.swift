// Copies the database into a full snapshot, in parts.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase

struct BackupSnapshotCopier: ~Copyable {
    /// The size of one part, in bytes.
    private static let partBytes = 1 << 20

    let mark: BackupMark
    let sizeBytes: UInt64
    private var writer: BackupSnapshotWriter
    private let database: RevocableReader
    private var offset: UInt64 = 0

    /// - Parameter time: nanoseconds since 1970, not before `database` was opened.
    init(_ database: RevocableReader, into directory: BackupDirectory, of source: BackupSource, time: Int64) throws {
        let mark = try database.read { try Self.mark($0, time: time) }
        writer = try directory.beginSnapshot(of: source, at: mark)
        self.mark = mark
        self.database = database
        sizeBytes = database.sizeBytes
    }

    private static func mark(_ reader: ReadTransaction, time: Int64) throws -> BackupMark {
        let meta = try StoredMeta(reader)
        // A store without keys has revision 1.
        var revision = max(1, meta.scheduledCompactRevision)
        if var rows = try reader.bucket(Bucket.key.name)?.cursor(), try rows.last() {
            revision = max(revision, RevisionKey(rows.key)?.revision.main ?? 0)
        }
        return BackupMark(time: time, index: meta.consistentIndex, revision: revision)
    }

    /// Checks the next part of the database, or then copies one. After the last one, reads the copy in parts to check it.
    /// - Returns: whether the snapshot is complete and checked.
    mutating func copyPart() throws -> Bool {
        if offset >= sizeBytes { return try writer.checkNext() }
        guard try database.checkPart() else { return false }
        let start = offset
        let part: [UInt8] = try database.read { DatabaseImage(of: $0).read(from: start, count: Self.partBytes) }
        try writer.append(Bytes(part))
        offset += UInt64(part.count)
        if offset >= sizeBytes {
            // The database can use its old pages again while the copy is checked.
            database.release()
            try writer.endDatabase()
        }
        return false
    }

    /// - Parameter log: the log that continues the snapshot.
    /// - Returns: the finished files.
    consuming func publish(in log: inout BackupLogWriter) throws -> [BackupFile] { try writer.publish(in: &log) }
}

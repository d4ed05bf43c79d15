// Finds damage in a stopped member's database. Its pages have no checksums, so a changed value shows only in a comparison with
// the key index file, or with another member's database.

package import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdDataDirectory
package import EtcdFileIO
import EtcdGoCompatibility
package import EtcdMVCC
import EtcdMessages
package import EtcdReplica
import EtcdStateMachine

extension ReadTransaction {
    /// The problems of the pages, or else the first problem of a row; empty if none was found.
    package func damage(_ host: any RestoreHost) -> [String] {
        let problems = host.showing("checking pages", total: 0) { _ in check() }
        guard problems.isEmpty else { return problems }
        let name = Bucket.key.name
        // The size includes free pages, so the estimate of the time errs on the long side.
        return host.showing("checking keys", total: sizeBytes) { advance in
            do throws(BBoltError) {
                _ = try checkKeys(from: nil, bytesMax: .max) { bucket, key, value in
                    advance(key.count + value.count)
                    return bucket == name ? Self.problem(row: Bytes(copying: key), Bytes(copying: value)) : nil
                }
                return []
            } catch {
                return [error.description]
            }
        }
    }

    /// A row's value repeats the revision of its key, which shows rows that were overwritten or cut off.
    private static func problem(row: Bytes, _ value: Bytes) -> String? {
        guard let key = RevisionKey(row) else { return "a row without a revision" }
        // `--bump-revision` adds an empty row.
        if value.isEmpty { return nil }
        guard let pair = try? KeyValue(decoding: value), key.isTombstone || pair.modRevision == key.revision.main else {
            return "the row of revision \(key.revision.main) is damaged"
        }
        return nil
    }

    /// The first row that both databases have, with different contents; nil if there is none. A row never changes, so this holds
    /// however far each member has applied and compacted.
    func firstDifference(from other: ReadTransaction, _ host: any RestoreHost) throws -> String? {
        guard var cursor = try bucket(Bucket.key.name)?.cursor(), let rows = try other.bucket(Bucket.key.name) else { return nil }
        return try host.showing("comparing databases", total: sizeBytes) { advance in
            var found = try cursor.first()
            while found {
                let (row, value) = (Bytes(copying: cursor.key), Bytes(copying: cursor.value))
                if let otherValue = try rows.get(row), otherValue != value {
                    let key = (try? KeyValue(decoding: value))?.key ?? Bytes()
                    return "the key \(key.array.quoted) at revision \(RevisionKey(row)?.revision.main ?? 0)"
                }
                advance(row.count + value.count)
                found = try cursor.next()
            }
            return nil
        }
    }
}

extension DataDirectory {
    /// So many damaged keys are named in one line.
    private static let namedRowsMax = 10

    /// The problems of the member's database; empty if none was found. The first one names the damaged keys, if they are known.
    package func damage(_ reader: ReadTransaction, _ host: any RestoreHost) -> [String] { inspect(reader, host).problems }

    /// `damage`, and whether the values were compared with checksums.
    package func inspect(_ reader: ReadTransaction, _ host: any RestoreHost) -> (problems: [String], hasChecksums: Bool) {
        let problems = reader.damage(host)
        do {
            // A database from a leader has no checksums here.
            guard reader.path == database, let store = try store(reader, host) else { return (problems, false) }
            guard let problem = store.problem(host) else { return (problems, true) }
            let rows = host.showing("finding damaged keys", total: 0) { _ in store.view.damagedRows(limit: Self.namedRowsMax + 1) }
            let names = rows.prefix(Self.namedRowsMax).map(\.text) + (rows.count > Self.namedRowsMax ? ["and more"] : [])
            let first: String = (problems.first ?? problem) + (rows.isEmpty ? "" : "; damaged keys: " + names.joined(separator: ", "))
            return ([first] + problems.dropFirst(), true)
        } catch {
            let cause: String = (error as? MVCCError).map { EtcdError($0).message } ?? "\(error)"
            return (problems.isEmpty ? [cause] : problems, false)
        }
    }

    /// The store with the checksums of the key index file; nil if it has none for this database.
    package func store(_ reader: ReadTransaction, _ host: any RestoreHost) throws -> StoppedStore? {
        try host.showing("reading the key index", total: 0) { _ in
            try StoppedStore(reader, KeyIndexFile(host.disk, path: keyIndex), walDirectory: wal)
        }
    }

    /// Why the member has found itself corrupt while it ran; nil if it has not.
    package func notedCorruption(_ host: any RestoreHost) -> String? {
        let files = MemberDirectory(self, host.disk)
        return files[.corrupt].map { _ in "the member has found that its data differ from the majority's (\(files.path(of: .corrupt)))" }
    }
}

extension StoppedStore {
    /// The first difference between the database and the checksums; nil if there is none.
    package func problem(_ host: any RestoreHost) -> String? {
        host.showing("checking checksums", total: 0) { _ in
            var check = check
            do throws(MVCCError) {
                while !check.isFinished { try check.checkPart(isLastOfState: false) {} }
                return nil
            } catch {
                return EtcdError(error).message
            }
        }
    }
}

extension DamagedRow {
    package var text: String { "\(key.array.quoted) at revision \(rowKey.revision.main)" }
}

// Finds damage in a stopped member's database. Its pages have no checksums, so a changed value shows only in a comparison with
// another member's database.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMessages

extension ReadTransaction {
    /// The problems of the pages, or else the first problem of a row; empty if none was found.
    func damage() -> [String] {
        let problems = Progress.show("checking pages") { _ in check() }
        guard problems.isEmpty else { return problems }
        let name = Bucket.key.name
        // The size includes free pages, so the estimate of the time errs on the long side.
        return Progress.show("checking keys", total: sizeBytes) { progress in
            do throws(BBoltError) {
                _ = try checkKeys(from: nil, bytesMax: .max) { bucket, key, value in
                    progress.advance(by: key.count + value.count)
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
    func firstDifference(from other: ReadTransaction) throws -> String? {
        guard var cursor = try bucket(Bucket.key.name)?.cursor(), let rows = try other.bucket(Bucket.key.name) else { return nil }
        return try Progress.show("comparing databases", total: sizeBytes) { progress in
            var found = try cursor.first()
            while found {
                let (row, value) = (Bytes(copying: cursor.key), Bytes(copying: cursor.value))
                if let otherValue = try rows.get(row), otherValue != value {
                    let key = (try? KeyValue(decoding: value))?.key ?? Bytes()
                    return "the key \(key.array.quoted) at revision \(RevisionKey(row)?.revision.main ?? 0)"
                }
                progress.advance(by: row.count + value.count)
                found = try cursor.next()
            }
            return nil
        }
    }
}

extension DataDirectory {
    /// Why the member has found itself corrupt while it ran; nil if it has not.
    var corruptionNote: String? {
        let note = join(path, "member/corrupt")
        return (try? disk.exists(note)) == true ? "the member has found that its data differ from the majority's (\(note))" : nil
    }
}

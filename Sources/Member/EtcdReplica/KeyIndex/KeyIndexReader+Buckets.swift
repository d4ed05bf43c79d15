// Checks users, roles and leases in a database that has another state than the stored sums, as after a power failure. A sum holds as long
// as the log shows no entry that changes its bucket. The other small buckets also change without an entry.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMVCC
import EtcdMessages
import EtcdRaftMessages
import EtcdWAL

extension KeyIndexReader {
    /// To be called when `restore` has found that the file belongs to this database.
    /// - Returns: whether the sums of authentication, users and roles hold.
    @discardableResult
    func checkUnchangedBuckets(
        _ reader: ReadTransaction, _ log: WALContents, in walDirectory: String, _ fileSystem: any FileSystem
    ) throws(BBoltError) -> Bool {
        guard let sums else { return false }
        if sums.stateID == reader.stateID { return true }
        guard let summed = journal.last?.applied, let lastRequest, log.entryChecksum == lastRequest.checksum else { return false }
        let changed: [Bucket] = try sums.differences(from: reader).filter((Bucket.authentication + [.lease]).contains)
        let meta: StoredMeta = try StoredMeta(reader)
        let (first, last): (LogIndex, LogIndex) = (min(summed, meta.consistentIndex), max(summed, meta.consistentIndex))
        // The rest of the log may be far larger than the member's memory.
        let retention = EntryRetention(applied: meta.consistentIndex, countMax: 0, bytesMax: 0) {
            $0.index <= last && !$0.changedBuckets.isEmpty
        }
        // The entries before a leader's snapshot may not be those that were applied.
        guard let entries = try? WriteAheadLog.inspect(fileSystem, walDirectory, after: first, retention: retention).entries,
            entries.last?.index ?? first >= last, entries.allSatisfy({ $0.index != meta.consistentIndex || $0.term == meta.term })
        else { return false }
        var explained: Set<Bucket> = Set(entries.lazy.filter { $0.index <= last }.flatMap(\.changedBuckets))
        // The first start writes the revision of authentication.
        if try summed <= meta.consistentIndex ? sums.isEmpty(.auth) : reader.rows(of: .auth).isEmpty { explained.insert(.auth) }
        if let bucket = changed.first(where: { !explained.contains($0) }) { throw BucketSums.mismatch(bucket, in: reader) }
        // Even equal sums say nothing then: damage may have undone the change.
        return explained.isDisjoint(with: Bucket.authentication)
    }

    /// Throws if the database names a compaction that nobody has asked for. The start would go on with it, and remove sound rows. One
    /// changed revision makes the scheduled and the finished one differ, so the log is read only then.
    func checkCompaction(_ reader: ReadTransaction, in walDirectory: String, _ fileSystem: any FileSystem) throws(BBoltError) {
        let meta: StoredMeta = try StoredMeta(reader)
        let (revision, applied): (Int64, LogIndex) = (
            max(meta.scheduledCompactRevision, meta.finishedCompactRevision), meta.consistentIndex
        )
        let retention = EntryRetention(applied: applied, countMax: 0, bytesMax: 0) { $0.index <= applied && $0.mayCompact(at: revision) }
        guard meta.scheduledCompactRevision != meta.finishedCompactRevision, sums?.stateID != reader.stateID,
            let known = compaction, known.revision < revision, known.applied <= applied,
            let read = try? WriteAheadLog.inspect(fileSystem, walDirectory, after: known.applied, retention: retention),
            case let later = read.entries.prefix(while: { $0.index <= applied }),
            later.last?.index ?? known.applied == applied, later.last?.term ?? meta.term == meta.term,
            !later.contains(where: { $0.mayCompact(at: revision) })
        else { return }
        throw .changed(path: reader.path, reason: "it is compacted at revision \(revision), but the log has no such compaction")
    }
}

extension Entry {
    fileprivate func mayCompact(at revision: Int64) -> Bool {
        guard type == .normal, !data.isEmpty else { return false }
        // Another release may have understood it. The revision of a raise can depend on that of the store.
        guard !raisesRevision, let request = try? InternalRaftRequest(decoding: data) else { return true }
        return if case .compaction(let compaction) = request.body { compaction.revision == revision } else { false }
    }

    /// Those of users, roles and leases that this entry may change.
    fileprivate var changedBuckets: [Bucket] {
        guard type == .normal, !data.isEmpty else { return [] }
        guard let request = try? InternalRaftRequest(decoding: data) else {
            // Another release may have understood it.
            return Bucket.authentication + [.lease]
        }
        return switch request.body {
        case .leaseGrant, .leaseRevoke, .leaseCheckpoint: [.lease]
        case .encoded(let kind, _):
            [.authenticate, .authStatus, .authUserGet, .authUserList, .authRoleGet, .authRoleList].contains(kind)
                ? [] : Bucket.authentication
        case .none, .range, .put, .deleteRange, .txn, .compaction, .alarm, .clusterVersionSet, .clusterMemberAttributesSet,
            .downgradeInfoSet:
            []
        }
    }
}

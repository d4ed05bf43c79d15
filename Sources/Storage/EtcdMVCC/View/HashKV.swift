// HashKV: the hash of the history, by which members check that their data are equal.
//
// The rule is etcd's, and members of every version must agree on it. All rows up to the hash revision are included, with one
// exception: of the rows at or below the compact revision, only those are included that a compaction at the *hash* revision
// would keep. So a row that the last compaction kept is not included if its key was changed again before the hash revision. If
// a compaction at the hash revision would keep no row at all, the exception does not apply.
//
// A tombstone at the compact revision is never included, because some versions of etcd delete it in a compaction.
//
// The hash that a compaction computes differs in one point: the exception always applies. A compaction keeps at least the rows at
// its own revision, and here tombstones count, too.
//
// The hash is that of the rows as they are in the file, so that other members see a difference. If they don't match their checksums,
// this member records its own damage. Comparing two sums needs no search in the index for each row.

import EtcdBBolt
import EtcdBackend
import EtcdBase

package struct HashKVResult: Sendable, Equatable {
    package var hash: UInt32
    /// The revision of the last compaction; -1 if the store was never compacted.
    package var compactRevision: Int64
    package var revision: Int64

    package init(hash: UInt32, compactRevision: Int64, revision: Int64) {
        self.hash = hash
        self.compactRevision = compactRevision
        self.revision = revision
    }
}

extension StoreView {
    /// The CRC-32C of the text "key" and the rows up to `revision` (0: the newest), except those that the rule at the top of this
    /// file leaves out. Reads all rows, so it should run on a separate thread.
    /// - Parameter isCompaction: whether a compaction at `revision` computes the hash.
    package func hashKV(_ revision: Int64, isCompaction: Bool = false) throws(MVCCError) -> HashKVResult {
        try ViewHandover(self).hashKV(revision, isCompaction: isCompaction)
    }
}

extension ViewHandover {
    /// See `StoreView.hashKV`. It keeps no key index while it reads the rows.
    package func hashKV(_ revision: Int64, isCompaction: Bool = false) throws(MVCCError) -> HashKVResult {
        var scan = try HashKVScan(take(), revision: revision, isCompaction: isCompaction)
        while true {
            if let result = try scan.step(rowsMax: .max) { return result }
        }
    }
}

/// Computes the hash in steps.
package struct HashKVScan: Sendable {
    private static let bytesBetweenPauses: Int = 1 << 20

    /// May be replaced by a later state that still has all included rows from `next` on.
    var rows: BackendView
    private let upTo: Int64
    private let compactRevision: Int64
    private let kept: CompactedRows
    private let damageLog: DamageLog
    private var crc = CRC32C()
    /// The sum of the checksums of the included rows in the index, minus that of the rows that were read.
    private var balance: UInt32 = 0
    private(set) var next = RevisionKey(Revision(main: 0))

    /// - Parameters:
    ///   - revision: the hash revision; 0 for the newest.
    ///   - isCompaction: whether a compaction at `revision` computes the hash.
    package init(_ view: StoreView, revision: Int64, isCompaction: Bool = false) throws(MVCCError) {
        if revision > 0 && revision < view.compactRevision { throw .compacted }
        if revision > view.latestRevision { throw .futureRevision }
        upTo = revision == 0 ? view.latestRevision : revision
        compactRevision = view.compactRevision
        rows = view.rows
        kept = CompactedRows(view.index, hashRevision: upTo, compactRevision: view.compactRevision, isCompaction: isCompaction)
        damageLog = view.damageLog
        crc.update("key")
        view.index.forEachHistory { history in
            history.forEachMark { if $0.main <= upTo, isIncluded($0.rowKey) { balance &+= $0.summand } }
        }
    }

    private func isIncluded(_ key: RevisionKey) -> Bool {
        key.revision.main > compactRevision || kept.contains(key)
    }

    /// Continues with about `rowsMax` rows or `bytesMax` bytes.
    /// - Parameter pause: called after each megabyte.
    /// - Returns: the result when all rows are read, or else nil.
    package mutating func step(rowsMax: Int, bytesMax: Int = .max, pause: () -> Void = {}) throws(MVCCError) -> HashKVResult? {
        var (bytes, nextPause): (Int, Int) = (0, Self.bytesBetweenPauses)
        var (left, crc, balance, stoppedAt) = (rowsMax, crc, balance, RevisionKey?.none)
        do throws(BBoltError) {
            try rows.forEachRow(from: next) { key, keyBytes, value in
                if key.revision.main > upTo { return false }
                if left == 0 || bytes >= bytesMax {
                    stoppedAt = key
                    return false
                }
                left -= 1
                bytes += keyBytes.count + value.count
                if bytes >= nextPause {
                    pause()
                    nextPause = bytes + Self.bytesBetweenPauses
                }
                guard isIncluded(key) else { return true }
                balance &-= RevisionMark(key, row: value).summand
                crc.update(keyBytes)
                crc.update(value)
                return true
            }
        } catch {
            throw damageLog.record(MVCCError(error))
        }
        (self.crc, self.balance) = (crc, balance)
        guard let stoppedAt else {
            if balance != 0 { damageLog.record(.backend(.changed(path: rows.reader.path, reason: "rows do not match the key index"))) }
            return HashKVResult(hash: crc.value, compactRevision: compactRevision, revision: upTo)
        }
        next = stoppedAt
        return nil
    }
}

extension RevisionMark {
    /// The checksum, made to depend on the row's key, too.
    fileprivate var summand: UInt32 { checksum ^ UInt32(truncatingIfNeeded: main) ^ subAndKind.byteSwapped }
}

/// The rows at or below the compact revision that the hash includes.
private struct CompactedRows: Sendable {
    /// The revisions of the included rows, in ascending order for binary search.
    private let revisions: [Revision]

    init(_ index: KeyIndex, hashRevision: Int64, compactRevision: Int64, isCompaction: Bool) {
        guard compactRevision >= 0 else {
            revisions = []
            return
        }
        var (kept, isAnyKept) = ([Revision](), isCompaction)
        index.forEachHistory { history in
            guard let revision = history.keptRevision(at: hashRevision) else { return }
            isAnyKept = true
            if revision.main <= compactRevision { kept.append(revision) }
        }
        if !isAnyKept {
            // If a compaction at the hash revision would keep no row, etcd includes all rows that are in the file. After a
            // complete compaction, these are the rows that the compaction at the compact revision keeps. Selecting them here
            // gives the same hash while a compaction is still running.
            index.forEachHistory { history in
                if let revision = history.keptRevision(at: compactRevision) { kept.append(revision) }
            }
        }
        kept.sort()
        revisions = kept
    }

    func contains(_ key: RevisionKey) -> Bool {
        if key.isTombstone { return false }
        var (low, high) = (0, revisions.count)
        while low < high {
            let middle = (low + high) >> 1
            if revisions[middle] < key.revision { low = middle + 1 } else { high = middle }
        }
        return low < revisions.count && revisions[low] == key.revision
    }
}

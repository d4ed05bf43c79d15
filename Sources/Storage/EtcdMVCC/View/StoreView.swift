// An immutable view of the store at one revision. All reads use one, on any thread.

import EtcdBBolt
import EtcdBackend
package import EtcdBase

package struct StoreView: Sendable {
    let index: KeyIndex
    var rows: BackendView
    let damageLog: DamageLog
    /// The revision of a read that does not specify one. Inside a transaction this includes its own changes.
    package let currentRevision: Int64
    /// The revision of the last completed transaction.
    package let latestRevision: Int64
    package let compactRevision: Int64

    /// Whether reads wait for pages that have to come from the disk. If not, they throw `notInMemory`. The thread that runs Raft
    /// must not wait, and leaves such reads to another thread.
    package var waitsForDisk: Bool {
        get { rows.waitsForDisk }
        set { rows.waitsForDisk = newValue }
    }

    /// The number of keys in the index, including deleted ones that are not compacted yet.
    package var keyCount: Int { index.count }

    /// The encoded `KeyValue` of a key; nil if the key does not exist now.
    package func pair(_ key: Bytes) throws(MVCCError) -> Bytes? {
        guard let mark = index.history(of: key)?.mark(at: currentRevision) else { return nil }
        return try row(mark)
    }

    /// The number of keys in `range` that exist now, computed without visiting each key.
    package func liveCount(_ range: KeyRange) -> Int { index.liveCount(in: range) }

    /// About the memory that deleting keys needs until their tombstones are in the file. They are a single revision, so that the change,
    /// the row and the database's pages of all keys exist at once. Readers keep the index as it was before, so its leaves exist twice.
    /// Peaks of the heap with keys of 20 to 3,000 bytes were at most 0.95 of this estimate.
    package static func deletionBytes(keys: Int, keyBytes: Int) -> Int { 400 * keys + 11 * keyBytes / 2 }

    /// - Returns: 0 for a single key, which can always be deleted.
    package func deletionBytes(_ range: KeyRange) -> Int {
        let count: Int = liveCount(range)
        guard count > 1 else { return 0 }
        var (sampled, keyBytes): (Int, Int) = (0, 0)
        index.forEach(range, skipsDead: true) { key, _ in
            (sampled, keyBytes) = (sampled + 1, keyBytes + key.count)
            return sampled < 100
        }
        return Self.deletionBytes(keys: count, keyBytes: count * keyBytes / max(1, sampled))
    }

    /// Whether the current row of a key can be read without waiting for the disk. Also true if there is no such key.
    package func isInMemory(_ key: Bytes) -> Bool {
        guard let revision = index.history(of: key)?.revision(at: currentRevision) else { return true }
        var view = self
        view.waitsForDisk = false
        do throws(BBoltError) { _ = try view.rows.withValue(at: revision) { _ in } } catch { return MVCCError(error) != .notInMemory }
        return true
    }

    /// Whether the key exists now.
    package func contains(_ key: Bytes) -> Bool {
        index.history(of: key)?.revision(at: currentRevision) != nil
    }

    /// The revision that a request refers to: 0 and negative numbers mean the newest. Throws if it is compacted or in the
    /// future.
    package func resolve(_ revision: Int64) throws(MVCCError) -> Int64 {
        if revision <= 0 { return currentRevision }
        if revision > currentRevision { throw .futureRevision }
        if revision < compactRevision { throw .compacted }
        return revision
    }

    /// The revisions to read for `range` at `revision`, at most `limit` (0: all), and the total number of keys.
    func revisions(
        _ range: KeyRange, at revision: Int64, limit: Int, cost: inout ReadCost
    ) throws(MVCCError) -> (found: [RevisionMark], count: Int) {
        var found: [RevisionMark] = []
        var isCutOff = false
        index.forEach(range) { _, history in
            guard cost.countKey() else { return false }
            guard let mark = history.mark(at: revision) else { return true }
            if limit > 0 && found.count == limit {
                isCutOff = true
                return false
            }
            found.append(mark)
            return true
        }
        try cost.check()
        let count = try isCutOff ? count(range, at: revision, cost: &cost) : found.count
        return (found, count)
    }

    /// The number of keys in `range` that exist at `revision`.
    func count(_ range: KeyRange, at revision: Int64, cost: inout ReadCost) throws(MVCCError) -> Int {
        if revision >= currentRevision { return index.liveCount(in: range) }
        var count = 0
        index.forEach(range) { _, history in
            if history.revision(at: revision) != nil { count += 1 }
            return cost.countKey()
        }
        try cost.check()
        return count
    }
}

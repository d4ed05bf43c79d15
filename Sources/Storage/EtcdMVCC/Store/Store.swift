// The multi-version store, which the applier owns: the key index, the current revision and transactions.
//
// A transaction has one main revision. Its changes are numbered by `sub`. Each row is encoded once and goes to the backend at
// once. Readers see it in views that are taken after the transaction has ended.

package import EtcdBackend
package import EtcdBase
package import EtcdMessages
import EtcdWireFormat

/// One change of a transaction, in the form that watchers need.
package struct StoreChange: Sendable {
    package var key: Bytes
    package var revision: Revision
    package var isDelete: Bool
    /// The size of the value, for metrics. It fills a gap.
    package var valueBytes: UInt32 = 0
    /// The encoded `KeyValue`. For a delete it contains only the key; the event for watchers adds the mod revision.
    package var row: Bytes
}

package struct Store: ~Copyable {
    var index = KeyIndex()
    /// The main revision of the last transaction that changed anything. 1 in an empty store.
    package private(set) var currentRevision: Int64 = 1
    /// Revisions below this one cannot be read; -1 if the store was never compacted.
    package internal(set) var compactRevision: Int64 = -1
    /// The progress of removing compacted rows; nil if there is nothing to remove.
    var removal: Removal?
    /// Counts the lists of revisions that compactions and puts replace, while the views that it belongs to exist.
    private weak var oldestViews: RetiredLeaves.Share?
    /// The part of `KeyIndex.replacedListBytes` that is counted.
    private var chargedListBytes: Int = 0
    /// The number of rows that compactions have removed since the process started.
    package internal(set) var compactedRows: UInt64 = 0
    var unconfirmed = UnconfirmedRows()
    var damageLog = DamageLog()
    private var changes: [StoreChange] = []
    private var isInTransaction = false
    /// The lowest and the highest key that the last transaction changed. Only recorded if many changes were expected;
    /// nil otherwise.
    package private(set) var changedKeys: ClosedRange<Bytes>?
    private var hasManyChanges = false

    package init() {}

    /// The number of keys in `range` that exist now, computed without visiting each key.
    package func liveCount(_ range: KeyRange) -> Int { index.liveCount(in: range) }

    // MARK: Transactions

    package mutating func hasViews() -> Bool { index.hasCopies() }

    /// With the rows that have left the index, but not yet the file.
    package var indexBytes: Int { index.memoryBytes + (removal?.rows.memoryBytes ?? 0) }
    /// The parts of the index that only old views still need.
    package var retiredBytes: Int { index.retiredBytes }

    /// The main revision of the current transaction's changes.
    private var nextRevision: Int64 { currentRevision + 1 }

    /// - Parameter changesMax: an upper bound on the number of changes, if there will be many. The list of changes then
    ///   gets its capacity in advance, because growing it would copy all of it at once.
    package mutating func begin(changesMax: Int = 0) {
        precondition(!isInTransaction, "transactions don't nest")
        chargeOldestViews()
        isInTransaction = true
        hasManyChanges = changesMax > 0
        changedKeys = nil
        if hasManyChanges { changes.reserveCapacity(min(changesMax, index.liveCount)) }
    }

    /// Later views have fewer of the replaced lists, so the oldest ones answer for all.
    mutating func chargeOldestViews() {
        let replaced: Int = max(0, index.replacedListBytes - exchange(&chargedListBytes, with: index.replacedListBytes))
        if let oldestViews { return oldestViews.add(replaced) }
        let views: RetiredLeaves.Share? = index.chargeViews(replaced)
        (oldestViews, index.viewedRevision) = (views, views == nil ? 0 : currentRevision)
    }

    private mutating func recordChange(of keys: ClosedRange<Bytes>) {
        guard let known = changedKeys else { return changedKeys = keys }
        changedKeys = min(known.lowerBound, keys.lowerBound)...max(known.upperBound, keys.upperBound)
    }

    /// Ends the transaction and returns its changes. The current revision increases if there are any.
    package mutating func end() -> [StoreChange] {
        precondition(isInTransaction)
        isInTransaction = false
        if changes.isEmpty { return [] }
        currentRevision += 1
        removal?.addedRows += changes.count
        if changes.count > 1, let last = changes.last { index.revisionEnds.append(RevisionMark(last.revision, isTombstone: last.isDelete)) }
        var taken: [StoreChange] = []
        swap(&taken, &changes)
        return taken
    }

    /// The newest revision that a read sees. Inside a transaction this includes its own changes.
    package var readRevision: Int64 { changes.isEmpty ? currentRevision : nextRevision }

    package mutating func put(_ key: Bytes, value: Bytes, lease: LeaseID, to backend: inout Backend) {
        _ = put(key, value, lease, &backend) { _ in true }
    }

    /// Puts the key of a comparison that `needsOnlyIndex` and has no range.
    /// - Returns: false if the comparison does not hold. Nothing is changed then.
    package mutating func put(if compare: Compare, value: Bytes, lease: LeaseID, to backend: inout Backend) -> Bool {
        put(compare.key, value, lease, &backend) { compare.accepts(latest: $0) }
    }

    @inline(__always)
    private mutating func put(_ key: Bytes, _ value: Bytes, _ lease: LeaseID, _ backend: inout Backend, if accepts: (KeyHistory?) -> Bool)
        -> Bool
    {
        precondition(isInTransaction)
        let revision = Revision(main: nextRevision, sub: Int64(changes.count))
        var (row, checksum) = (Bytes(), UInt32(0))
        index.update(key) { history in
            guard accepts(history) else { return }
            if history == nil {
                history = KeyHistory(put: revision, hasLease: lease != 0)
            } else {
                history?.put(revision, hasLease: lease != 0)
            }
            row = Self.encode(
                key: key, value: value, createRevision: history?.createRevision ?? 0, modRevision: revision.main,
                version: history?.version ?? 0, lease: lease)
            checksum = CRC32C.checksum(row)
            history?.setRow(bytes: row.count, checksum: checksum)
        }
        if row.isEmpty { return false }
        backend.putRevision(RevisionKey(revision), value: row, checksum: checksum)
        changes.append(StoreChange(key: key, revision: revision, isDelete: false, valueBytes: UInt32(value.count), row: row))
        if hasManyChanges { recordChange(of: key...key) }
        return true
    }

    /// Deletes the first keys of `range`. Another call deletes the next ones.
    /// - Parameter limit: the maximal number of keys to delete, at least 1.
    /// - Returns: the deleted keys, in order. Fewer than `limit` if no key of the range is left.
    package mutating func deleteRange(_ range: KeyRange, limit: Int = .max, in backend: inout Backend) -> [Bytes] {
        precondition(isInTransaction)
        var keys: [Bytes] = []
        index.forEach(range, skipsDead: true) { key, history in
            if history.isLive { keys.append(Bytes(copying: key)) }
            return keys.count < limit
        }
        if hasManyChanges, let first = keys.first, let last = keys.last { recordChange(of: first...last) }
        for key in keys {
            let revision = Revision(main: nextRevision, sub: Int64(changes.count))
            let row = Self.tombstone(of: key)
            let checksum = CRC32C.checksum(row)
            index.update(key) { $0?.delete(revision, checksum: checksum) }
            backend.putRevision(RevisionKey(revision, isTombstone: true), value: row, checksum: checksum)
            // The row of a tombstone ends with the key. The change uses this part of the row instead of a copy, because
            // there may be a million changes.
            changes.append(StoreChange(key: row[row.count - key.count..<row.count], revision: revision, isDelete: true, row: row))
        }
        return keys
    }

    /// Goes on at a higher revision. The row is the one that `--bump-revision` leaves, which has no key and no value. Go etcd and its
    /// tools take the revision from the last row.
    package mutating func raise(to revision: Int64, in backend: inout Backend) {
        precondition(!isInTransaction && revision > currentRevision)
        chargeOldestViews()
        let mark: RevisionMark = RevisionMark(Revision(main: revision), isTombstone: false, checksum: CRC32C.checksum(Bytes()))
        index.update(Bytes()) { history in
            if history == nil { history = KeyHistory(mark) } else { history?.append(mark) }
        }
        backend.putRevision(mark.rowKey, value: Bytes(), checksum: mark.checksum)
        currentRevision = revision
    }

    /// The row that deletes a key.
    static func tombstone(of key: Bytes) -> Bytes {
        var writer = WireWriter(capacity: key.count + 4)
        writer.field(1, key)
        return writer.bytes
    }

    /// Encodes an `mvccpb.KeyValue`, with its fields in ascending order.
    private static func encode(
        key: Bytes, value: Bytes, createRevision: Int64, modRevision: Int64, version: Int64, lease: LeaseID
    ) -> Bytes {
        var writer = WireWriter(capacity: key.count + value.count + 48)
        writer.field(1, key)
        writer.field(2, createRevision)
        writer.field(3, modRevision)
        writer.field(4, version)
        writer.field(5, value)
        writer.field(6, lease)
        return writer.bytes
    }

    // MARK: Views

    /// An immutable view of the current state, created in constant time. While a view exists, each change copies the few nodes
    /// and rows that it affects.
    package func currentView(_ backend: borrowing Backend) -> StoreView {
        StoreView(
            index: index, rows: backend.currentView, damageLog: damageLog, currentRevision: readRevision,
            latestRevision: currentRevision, compactRevision: compactRevision)
    }

    // MARK: Start

    mutating func restored(currentRevision: Int64, compactRevision: Int64) {
        self.currentRevision = currentRevision
        self.compactRevision = compactRevision
    }
}

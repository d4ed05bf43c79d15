// Encodes the key index, and restores a store from it. This is much faster than reading all rows of the database, because the
// values are not needed. If the database has changed since, only the newer rows are read.
//
// The first block has numbers about the store, and the rows that a compaction still has to remove. The others have the keys. All
// numbers are varints.
//
//     first block   current revision, compact revision, number of keys, 1 if leases are stored, number of rows, rows
//     row           main revision minus that of the row before, 2 * sub revision + 1 for a tombstone
//     key           length, bytes, number of rows, rows, and if the key exists now: create revision, version, lease
//
// If leases are not stored, the number 1 stands for any lease, which is then read from the key's row.

package import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdWireFormat

// MARK: Encoding

extension Store {
    /// Encodes the key index in blocks. Call this only between transactions.
    /// - Parameters:
    ///   - lease: returns the lease to which a key is attached, if any.
    ///   - write: gets each block. Returns false to end early.
    package func encodeIndex(lease: (UnsafeRawBufferPointer) -> LeaseID?, write: (Bytes) -> Bool) {
        encodeIndex(blockBytes: IndexSummary.blockBytesDefault, lease: lease, write: write)
    }

    func encodeIndex(blockBytes: Int, lease: (UnsafeRawBufferPointer) -> LeaseID?, write: (Bytes) -> Bool) {
        var rows = removal?.rows ?? DroppedRows()
        let summary = IndexSummary(
            currentRevision: currentRevision, compactRevision: compactRevision, keyCount: index.count, hasLeases: true,
            unremoved: rows.take(.max))
        summary.encode(index, blockBytes: blockBytes, lease: { key, _ in lease(key) ?? 0 }, write: write)
    }
}

extension Store {
    /// The key index in its current state. No compaction may be under way.
    package var indexSnapshot: KeyIndexSnapshot {
        KeyIndexSnapshot(index: index, currentRevision: currentRevision, compactRevision: compactRevision)
    }
}

/// The key index of a running member, for another thread that encodes it.
package struct KeyIndexSnapshot: Sendable {
    fileprivate let index: KeyIndex
    fileprivate let currentRevision: Int64
    fileprivate let compactRevision: Int64

    /// Encodes the key index in blocks.
    /// - Parameter write: gets each block. Returns false to end early.
    package func encode(write: (Bytes) -> Bool) { encode(blockBytes: IndexSummary.blockBytesDefault, write: write) }

    func encode(blockBytes: Int, write: (Bytes) -> Bool) {
        let summary = IndexSummary(
            currentRevision: currentRevision, compactRevision: compactRevision, keyCount: index.count, hasLeases: false, unremoved: [])
        summary.encode(index, blockBytes: blockBytes, lease: { _, history in history.hasLease ? 1 : 0 }, write: write)
    }
}

/// The first block.
private struct IndexSummary {
    /// A block is complete when it has at least this many bytes.
    static let blockBytesDefault = 1 << 20
    /// No real store has so high a revision, and calculations with higher ones could overflow.
    static let revisionMax: Int64 = 1 << 62

    let currentRevision: Int64
    let compactRevision: Int64
    let keyCount: Int
    let hasLeases: Bool
    /// Rows that have left the index, but not the database.
    let unremoved: [RevisionMark]

    func encode(
        _ index: KeyIndex, blockBytes: Int, lease: (UnsafeRawBufferPointer, KeyHistory) -> LeaseID, write: (Bytes) -> Bool
    ) {
        var block = WireWriter()
        block.varint(UInt64(bitPattern: currentRevision))
        block.varint(UInt64(bitPattern: compactRevision))
        block.varint(UInt64(keyCount))
        block.varint(hasLeases ? 1 : 0)
        block.append(unremoved)
        guard write(block.bytes) else { return }

        block = WireWriter(capacity: blockBytes + blockBytes / 8)
        var isEnded = false
        index.forEachKey { key, history in
            block.varint(UInt64(key.count))
            block.append(key)
            block.append(history.older, history.latest)
            if history.isLive {
                block.varint(UInt64(bitPattern: history.createRevision))
                block.varint(UInt64(bitPattern: history.version))
                block.varint(UInt64(bitPattern: lease(key, history)))
            }
            if block.count < blockBytes { return true }
            isEnded = !write(block.bytes)
            block = WireWriter(capacity: blockBytes + blockBytes / 8)
            return !isEnded
        }
        if !isEnded, block.count > 0 { _ = write(block.bytes) }
    }
}

extension WireWriter {
    /// Appends the number of rows, the rows, and `last` after them.
    fileprivate mutating func append(_ rows: some Collection<RevisionMark>, _ last: RevisionMark? = nil) {
        varint(UInt64(rows.count) + (last == nil ? 0 : 1))
        var previous: Int64 = 0
        for row in rows {
            append(row, after: previous)
            previous = row.main
        }
        if let last { append(last, after: previous) }
    }

    private mutating func append(_ row: RevisionMark, after previous: Int64) {
        varint(UInt64(bitPattern: row.main &- previous))
        varint(UInt64(row.sub) << 1 | (row.isTombstone ? 1 : 0))
    }
}

// MARK: Restoring

extension Store {
    /// Fills this store, which must be empty, from the blocks of `encodeIndex`, and from newer rows of the database.
    /// - Parameters:
    ///   - isComplete: whether the database still has the state of the encoded store. Otherwise it has a later state.
    ///   - next: returns the next block; nil if there is none.
    /// - Returns: the keys that are attached to leases. Nil if the blocks are malformed, do not belong to the database, or are too
    ///   old. The store is still empty then.
    package mutating func restore(
        _ reader: ReadTransaction, isComplete: Bool, index next: () -> Bytes?
    ) throws(MVCCError) -> [LeaseAttachment]? {
        let meta = try onBackend { () throws(BBoltError) in try StoredMeta(reader) }
        let (finished, scheduled) = (meta.finishedCompactRevision, meta.scheduledCompactRevision)
        let compactRevision = try Self.compactRevision(in: reader, meta)
        guard let summary = next()?.withUnsafeBytes({ IndexSummary($0) }),
            isComplete
                ? compactRevision == summary.compactRevision
                : summary.canBeCompleted(compactRevision: compactRevision, finished: finished),
            var decoded = DecodedIndex(summary, next), try decoded.belongs(to: reader, summary, compactRevision)
        else { return nil }
        var (newest, leases): (Int64, [LeaseAttachment]) = (0, [])
        if !isComplete {
            (newest, leases) = try decoded.index.addRows(of: reader, after: summary.currentRevision)
            decoded.dropChangedLeases()
            // Drops what compactions have removed from the database meanwhile.
            _ = decoded.index.compact(from: nil, at: finished, KeyIndex.Slice(keys: .max, rows: .max)) { _ in }
        }
        guard let unchanged = try decoded.attachments(reader) else { return nil }
        index = decoded.index
        restored(currentRevision: max(summary.currentRevision, newest, compactRevision), compactRevision: compactRevision)
        if scheduled > finished {
            // The compaction begins again with the first key. Rows that have already left the index would otherwise stay in the
            // database forever.
            var rows = DroppedRows()
            for row in summary.unremoved { rows.append(row) }
            removal = Removal(revision: scheduled, rows: rows)
        }
        return unchanged + leases
    }

    /// Whether both stores have the same revisions of the same keys, apart from those that unfinished compactions will remove. For
    /// tests and the simulator.
    package func hasSameKeys(as other: borrowing Store) -> Bool {
        currentRevision == other.currentRevision && compactRevision == other.compactRevision
            && Self.histories(index, removal) == Self.histories(other.index, other.removal)
    }

    private static func histories(_ index: KeyIndex, _ removal: Removal?) -> [Bytes: KeyHistory] {
        var index = index
        if let removal { _ = index.compact(from: nil, at: removal.revision, KeyIndex.Slice(keys: .max, rows: .max)) { _ in } }
        var histories: [Bytes: KeyHistory] = [:]
        index.forEachKey { key, history in
            // A loaded index does not know the sizes of rows.
            var history = history
            history.setRowBytes(0)
            histories[Bytes(copying: key)] = history
            return true
        }
        return histories
    }
}

extension IndexSummary {
    init?(_ block: UnsafeRawBufferPointer) {
        var reader = BlockReader(block)
        guard let currentRevision = reader.number(), let compactRevision = reader.number(), let keyCount = reader.number(),
            let hasLeases = reader.number(), let unremoved = reader.rows(), reader.isAtEnd, keyCount >= 0,
            (1...Self.revisionMax).contains(currentRevision), (-1...currentRevision).contains(compactRevision)
        else { return nil }
        self.init(
            currentRevision: currentRevision, compactRevision: compactRevision, keyCount: Int(keyCount), hasLeases: hasLeases == 1,
            unremoved: unremoved)
    }

    /// Whether newer rows of the database are enough to complete the index.
    /// - Parameters:
    ///   - compactRevision: the compact revision of the database.
    ///   - finished: the last compaction that has removed all its rows from the database.
    func canBeCompleted(compactRevision: Int64, finished: Int64) -> Bool {
        // A later compaction may have removed a key together with its tombstone. If both were newer than the index, nothing in the
        // database would show that the key no longer exists. So the compaction must not have examined any newer revision.
        let isOldEnough = compactRevision <= currentRevision
        // Rows that have left the index must also have left the database, which may have come from another member since. Otherwise
        // nobody would ever remove them.
        return isOldEnough && finished >= self.compactRevision
    }
}

/// Reads a block. Each function returns nil if the block is malformed.
private struct BlockReader {
    let bytes: UnsafeRawBufferPointer
    private var position = 0

    init(_ bytes: UnsafeRawBufferPointer) {
        self.bytes = bytes
    }

    var isAtEnd: Bool { position == bytes.count }

    mutating func number() -> Int64? { StoredPair.varint(bytes, &position).map { Int64(bitPattern: $0) } }

    mutating func key() -> UnsafeRawBufferPointer? {
        guard let count = number(), count >= 0, count <= bytes.count - position else { return nil }
        defer { position += Int(count) }
        return UnsafeRawBufferPointer(rebasing: bytes[position..<position + Int(count)])
    }

    /// The number of the rows that follow.
    private mutating func rowCount() -> Int? {
        // Each row has at least two bytes.
        guard let count = number(), count >= 0, count <= (bytes.count - position) / 2 else { return nil }
        return Int(count)
    }

    private mutating func rows(_ count: Int) -> [RevisionMark]? {
        var rows: [RevisionMark] = []
        if count > 0 { rows.reserveCapacity(count) }
        for _ in 0..<count {
            guard let row = row(after: rows.last?.main ?? 0) else { return nil }
            rows.append(row)
        }
        return rows
    }

    mutating func rows() -> [RevisionMark]? {
        guard let count = rowCount() else { return nil }
        return rows(count)
    }

    private mutating func row(after previous: Int64) -> RevisionMark? {
        guard let distance = number(), let sub = number(), sub >= 0, sub >> 1 <= Int64(UInt32.max) else { return nil }
        return RevisionMark(Revision(main: previous &+ distance, sub: sub >> 1), isTombstone: sub & 1 == 1)
    }

    /// - Returns: the history, and the lease if the key exists now and is attached to one.
    mutating func history() -> (history: KeyHistory, lease: LeaseID)? {
        guard let count = rowCount(), count > 0, let older = rows(count - 1), let latest = row(after: older.last?.main ?? 0) else {
            return nil
        }
        var (createRevision, version, lease): (Int64, Int64, LeaseID) = (0, 0, 0)
        if !latest.isTombstone {
            // The first two are 0 for the row with an empty key that a restore with a raised revision leaves.
            guard let first = number(), let second = number(), let third = number(), first >= 0, first <= latest.main,
                (0...IndexSummary.revisionMax).contains(second), (first == 0) == (second == 0)
            else { return nil }
            (createRevision, version, lease) = (first, second, third)
        }
        let history = KeyHistory(
            older: older, latest: latest, createRevision: createRevision, version: version, hasLease: lease != 0)
        return history.map { ($0, lease) }
    }
}

/// The key index in the blocks.
private struct DecodedIndex {
    /// A key that is attached to a lease, and its latest revision.
    private struct LeasedKey {
        var key: Bytes
        var revision: Revision
        /// 1 if leases are not stored.
        var lease: LeaseID
    }

    var index = KeyIndex()
    private let hasLeases: Bool
    private var leased: [LeasedKey] = []
    /// The newest change in the index.
    private var newest: RevisionMark?
    /// Some keys that exist, for a comparison with the database.
    private var samples: [(key: Bytes, history: KeyHistory)] = []
    private static let samplesMax = 16

    init?(_ summary: IndexSummary, _ next: () -> Bytes?) {
        hasLeases = summary.hasLeases
        while index.count < summary.keyCount {
            guard let block = next(), block.withUnsafeBytes({ append($0) }) else { return nil }
        }
        if index.count != summary.keyCount { return nil }
    }

    /// Adds the keys of a block. Returns false if the block is malformed, or has a key that the index has already.
    private mutating func append(_ block: UnsafeRawBufferPointer) -> Bool {
        var reader = BlockReader(block)
        while !reader.isAtEnd {
            guard let key = reader.key(), let (decoded, lease) = reader.history() else { return false }
            if lease != 0 { leased.append(LeasedKey(key: Bytes(copying: key), revision: decoded.latest.revision, lease: lease)) }
            var isNew = false
            index.update(key) { history in
                isNew = history == nil
                if isNew { history = decoded }
            }
            if !isNew { return false }
            if decoded.latest.revision > newest?.revision ?? Revision(main: 0) { newest = decoded.latest }
            if samples.count < Self.samplesMax, decoded.isLive { samples.append((Bytes(copying: key), decoded)) }
        }
        return true
    }

    /// Forgets the leases of keys that newer rows have changed.
    mutating func dropChangedLeases() {
        let index = self.index
        leased.removeAll { index.history(of: $0.key)?.latest.revision != $0.revision }
    }

    /// The keys that are attached to leases. Nil if the database has no lease for one of them.
    func attachments(_ reader: ReadTransaction) throws(MVCCError) -> [LeaseAttachment]? {
        if hasLeases { return leased.map { LeaseAttachment(key: $0.key, lease: $0.lease) } }
        let rows = try RowLookup(reader)
        var attachments: [LeaseAttachment] = []
        // In the order of the database.
        for one in leased.sorted(by: { $0.revision < $1.revision }) {
            var lease: LeaseID = 0
            _ = try rows.find(RevisionKey(one.revision)) { lease = $0.lease }
            if lease == 0 { return nil }
            attachments.append(LeaseAttachment(key: one.key, lease: lease))
        }
        return attachments
    }

    /// Compares the newest changes and some other keys with the database, which may have been replaced by another one since.
    /// - Parameter compactRevision: the compact revision of the database. Compactions may have removed rows up to it.
    func belongs(to reader: ReadTransaction, _ summary: IndexSummary, _ compactRevision: Int64) throws(MVCCError) -> Bool {
        let rows = try RowLookup(reader)
        if let newest {
            if newest.main > summary.currentRevision { return false }
            let isKept = !newest.isTombstone || newest.main > compactRevision
            if isKept, try !rows.find(RevisionKey(newest.revision, isTombstone: newest.isTombstone), { _ in }) { return false }
        }
        for (key, history) in samples {
            var isEqual = false
            _ = try rows.find(RevisionKey(history.latest.revision)) { pair in
                isEqual =
                    Bytes(copying: pair.key) == key && pair.createRevision == history.createRevision && pair.version == history.version
            }
            if !isEqual { return false }
        }
        if compactRevision >= summary.currentRevision { return true }
        return try rows.last(Self.samplesMax, in: compactRevision + 1...summary.currentRevision) { row, key in
            index.history(of: key)?.contains(row) == true
        }
    }
}

/// Finds rows of the database.
private struct RowLookup {
    private let bucket: ReadBucket?

    init(_ reader: ReadTransaction) throws(MVCCError) {
        bucket = try onBackend { () throws(BBoltError) in try reader.bucket(Bucket.key.name) }
    }

    /// - Returns: false if there is no such row, or it is malformed.
    func find(_ key: RevisionKey, _ body: (StoredPair) -> Void) throws(MVCCError) -> Bool {
        guard let bucket else { return false }
        var isSound = false
        _ = try onBackend { () throws(BBoltError) in
            try key.bytes.withUnsafeBytes { (key) throws(BBoltError) in
                try bucket.withValue(of: key) { value in
                    guard let pair = StoredPair(value) else { return }
                    isSound = true
                    body(pair)
                }
            }
        }
        return isSound
    }

    /// Calls `isRight` with the last rows in a range of main revisions and their keys, at most `count`. Returns false if it does.
    func last(
        _ count: Int, in revisions: ClosedRange<Int64>, _ isRight: (RevisionMark, Bytes) -> Bool
    ) throws(MVCCError) -> Bool {
        guard var cursor = bucket?.cursor() else { return true }
        return try onBackend { () throws(BBoltError) in
            let hasLater = try cursor.seek(RevisionKey(Revision(main: revisions.upperBound + 1)).bytes)
            var found = try hasLater ? cursor.previous() : cursor.last()
            var left = count
            while found, left > 0, let row = RevisionKey(cursor.key), row.revision.main >= revisions.lowerBound {
                guard let pair = StoredPair(cursor.value),
                    isRight(RevisionMark(row.revision, isTombstone: row.isTombstone), Bytes(copying: pair.key))
                else { return false }
                left -= 1
                found = try cursor.previous()
            }
            return true
        }
    }
}

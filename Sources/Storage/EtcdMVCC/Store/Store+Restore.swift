// Restores the store from the rows of a database file.

package import EtcdBBolt
import EtcdBackend
package import EtcdBase

/// A key that is attached to a lease.
package struct LeaseAttachment: Sendable {
    package var key: Bytes
    package var lease: LeaseID
}

/// The keys in a database. Reading them takes seconds for gigabytes, so a running member does it on another thread.
package struct StoredKeys: Sendable {
    fileprivate var index = KeyIndex()
    fileprivate let newest: Int64
    fileprivate let leases: [LeaseAttachment]
    fileprivate let unconfirmed: UnconfirmedRows

    /// - Parameter unconfirmed: the revisions whose rows the caller has not compared with confirmed checksums; nil for all.
    package init(_ reader: ReadTransaction, unconfirmed: [ClosedRange<Int64>]? = nil) throws(MVCCError) {
        try self.init(reader, rowsPerChunk: RestoreChunk.rowsMaxDefault, unconfirmed: unconfirmed)
    }

    /// Nil if the key index would take more than `bytesMax`. All rows are then checked nevertheless.
    package static func read(_ reader: ReadTransaction, bytesMax: Int) throws(MVCCError) -> StoredKeys? {
        do throws(MVCCError) {
            return try StoredKeys(reader, rowsPerChunk: RestoreChunk.rowsMaxDefault, bytesMax: bytesMax)
        } catch {
            guard case .exceedsMemory = error else { throw error }
            _ = try StoredKeys(reader, in: KeyRange(key: [1], end: [1])) { _ in }
            return nil
        }
    }

    /// Only some of the keys, for a store that is only read. All rows are checked.
    /// - Parameter didRead: counts the bytes of the rows.
    package init(_ reader: ReadTransaction, in range: KeyRange, didRead: (Int) -> Void) throws(MVCCError) {
        var (loader, index) = (RowLoader(), KeyIndex())
        var newest: Int64 = 0
        try reader.forEachRow(after: nil) { (mark, value) throws(MVCCError) in
            guard let row = IndexRow(mark, value: value) else { throw .corruptRow(mark.revision) }
            if range.contains(Bytes(copying: row.key)) { loader.add(row, to: &index) }
            newest = mark.main
            didRead(value.count)
            return true
        }
        leases = loader.finish(&index)
        unconfirmed = index.finishLoading(unconfirmed: [])
        self.newest = newest
        self.index = index
    }

    init(_ reader: ReadTransaction, rowsPerChunk: Int, unconfirmed: [ClosedRange<Int64>]? = nil, bytesMax: Int = .max) throws(MVCCError) {
        var loader = RowLoader(rowsPerChunk: rowsPerChunk)
        try loader.addRows(of: reader, after: nil, to: &index, bytesMax: bytesMax)
        leases = loader.finish(&index)
        if index.memoryBytes > bytesMax { throw .exceedsMemory(bytes: index.memoryBytes) }
        newest = loader.newest
        let meta = try onBackend { () throws(BBoltError) in try StoredMeta(reader) }
        // A database without keys may still have users.
        let isUsed = newest > 0 || meta.consistentIndex > 0
        self.unconfirmed = index.finishLoading(unconfirmed: unconfirmed ?? (isUsed ? [1...max(newest, 1)] : []))
    }
}

extension Store {
    /// Fills this store, which must be empty, with all rows of `reader`. An unfinished compaction continues afterwards.
    /// - Returns: the keys that are attached to leases.
    package mutating func restore(_ reader: ReadTransaction) throws(MVCCError) -> [LeaseAttachment] {
        try restore(reader, StoredKeys(reader))
    }

    /// - Parameter keys: the keys in the database of `reader`.
    package mutating func restore(_ reader: ReadTransaction, _ keys: StoredKeys) throws(MVCCError) -> [LeaseAttachment] {
        let meta = try onBackend { () throws(BBoltError) in try StoredMeta(reader) }
        let (finished, scheduled) = (meta.finishedCompactRevision, meta.scheduledCompactRevision)
        (index, unconfirmed) = (keys.index, keys.unconfirmed)
        restored(
            currentRevision: max(1, keys.newest, finished, scheduled), compactRevision: try Self.compactRevision(in: reader, meta))
        if scheduled > finished { removal = Removal() }
        return keys.leases
    }

    /// The revision of the last compaction; -1 if there was none.
    static func compactRevision(in reader: ReadTransaction, _ stored: StoredMeta) throws(MVCCError) -> Int64 {
        let isCompacted = try onBackend { () throws(BBoltError) in
            // 0 is a valid compact revision, too, so only the presence of the row matters.
            guard let meta = try reader.bucket(Bucket.meta.name) else { return false }
            if try meta.get(MetaKey.finishedCompactRevision) != nil { return true }
            return try meta.get(MetaKey.scheduledCompactRevision) != nil
        }
        return isCompacted ? max(stored.finishedCompactRevision, stored.scheduledCompactRevision) : -1
    }
}

/// What the key index keeps of a row. The key's bytes belong to the row or to a block.
struct IndexRow {
    var key: UnsafeRawBufferPointer
    var mark: RevisionMark
    /// These numbers are 0 for a tombstone.
    var createRevision: Int64 = 0
    var version: Int64 = 0
    var lease: LeaseID = 0
}

extension IndexRow {
    /// Whether a member that loads the file can index this row.
    static func isWellFormed(_ row: RevisionKey, value: UnsafeRawBufferPointer) -> Bool {
        let mark = RevisionMark(row.revision, isTombstone: row.isTombstone)
        return mark.rowKey == row && mark.main >= 0 && IndexRow(mark, value: value) != nil
    }

    /// Returns nil if the row is malformed.
    init?(_ mark: RevisionMark, value: UnsafeRawBufferPointer) {
        // `etcdutl snapshot restore --bump-revision` leaves an empty row. etcd treats its empty key like any other key in
        // compactions and hashes, and no range contains it. All other puts repeat their revision.
        guard let pair = StoredPair(value), mark.isTombstone || value.isEmpty || pair.modRevision == mark.main else { return nil }
        self.init(mark, pair)
    }

    init(_ mark: RevisionMark, _ pair: StoredPair) {
        self.init(key: pair.key, mark: mark)
        if !mark.isTombstone { (createRevision, version, lease) = (pair.createRevision, pair.version, pair.lease) }
    }
}

/// Adds rows to an index, in the order of their revisions.
struct RowLoader {
    /// The highest main revision of the added rows; 0 without rows.
    private(set) var newest: Int64 = 0
    private var chunk: RestoreChunk
    private var leases: [Bytes: LeaseID] = [:]

    init(rowsPerChunk: Int = RestoreChunk.rowsMaxDefault) { chunk = RestoreChunk(rowsMax: rowsPerChunk) }

    mutating func add(_ row: IndexRow, to index: inout KeyIndex) {
        newest = max(newest, row.mark.main)
        chunk.append(row)
        if chunk.isFull { chunk.drain(into: &index) }
        if row.lease != 0 || !leases.isEmpty { leases[Bytes(copying: row.key)] = row.lease == 0 ? nil : row.lease }
    }

    /// Adds rows of the database, and makes their checksums.
    /// - Parameters:
    ///   - revision: only rows with a higher main revision are added; nil for all rows.
    ///   - bytesMax: no further rows are added to an index of more than this size.
    mutating func addRows(
        of reader: ReadTransaction, after revision: Int64?, to index: inout KeyIndex, bytesMax: Int = .max
    ) throws(MVCCError) {
        try reader.forEachRow(after: revision) { (mark, value) throws(MVCCError) in
            guard let row = IndexRow(mark, value: value) else { throw .corruptRow(mark.revision) }
            add(row, to: &index)
            return index.memoryBytes <= bytesMax
        }
    }

    mutating func flush(into index: inout KeyIndex) { chunk.drain(into: &index) }

    /// - Returns: which keys the rows attach to leases.
    mutating func finish(_ index: inout KeyIndex) -> [LeaseAttachment] {
        flush(into: &index)
        return leases.keys.sorted().compactMap { key in leases[key].map { LeaseAttachment(key: key, lease: $0) } }
    }
}

extension ReadTransaction {
    /// The number of rows after which the file's resident pages are dropped. Otherwise a restart would need memory for the
    /// whole file.
    private static let rowsBetweenDrops = 1 << 16

    /// Throws if a page or a row is malformed.
    package func checkRows() throws(BBoltError) {
        let name = Bucket.key.name
        var position: CheckPosition?
        repeat {
            position = try checkKeys(from: position, bytesMax: 16 << 20) { bucket, key, value in
                guard bucket == name else { return nil }
                guard let row = RevisionKey(key) else { return "a row without a revision" }
                return IndexRow.isWellFormed(row, value: value) ? nil : "the row of revision \(row.revision.main) is damaged"
            }
            dropResidentPages()
        } while position != nil
    }

    /// Calls `body` with rows in order, until it returns false.
    /// - Parameter revision: the rows up to this main revision are left out; nil for none.
    /// - Throws: also if a row has no revision, or is out of order. An index without that row would hide its loss.
    func forEachRow(
        after revision: Int64?, _ body: (RevisionMark, UnsafeRawBufferPointer) throws(MVCCError) -> Bool
    ) throws(MVCCError) {
        guard var cursor = try onBackend({ () throws(BBoltError) in try bucket(Bucket.key.name) })?.cursor() else { return }
        // Opening the file may have read all of its pages into memory.
        dropResidentPages()
        defer { dropResidentPages() }
        var (rows, next) = (0, Revision(main: revision.map { $0 + 1 } ?? 0))
        var found = try onBackend { () throws(BBoltError) in try revision == nil ? cursor.first() : cursor.seek(RevisionKey(next).bytes) }
        while found {
            guard let key = RevisionKey(cursor.key), key.revision >= next else { throw .corruptRow(next) }
            let mark = RevisionMark(key, row: cursor.value)
            guard mark.rowKey == key else { throw .corruptRow(key.revision) }
            guard try body(mark, cursor.value) else { return }
            next = Revision(main: key.revision.main, sub: key.revision.sub + 1)
            rows += 1
            if rows % Self.rowsBetweenDrops == 0 { dropResidentPages() }
            found = try onBackend { () throws(BBoltError) in try cursor.next() }
        }
    }
}

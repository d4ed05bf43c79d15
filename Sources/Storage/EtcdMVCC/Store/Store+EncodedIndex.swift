// The blocks of an encoded key index. A start reads them much faster than all rows of the database, and they have the checksums with
// which the rows were written.
//
// The first block has numbers about the store. The next ones have the keys. A block of the journal has the rows of a later commit. All
// numbers but the checksums are varints.
//
//     first block   current revision, compact revision, number of keys, 1 if leases are stored, number of rows that a compaction still
//                   has to remove, these rows, and the first and the last revision of each unconfirmed run
//     row           main revision minus that of the row before, 2 * sub revision + 1 for a tombstone, checksum (u32 LE)
//     key           length, bytes, number of rows, rows, and if the key exists now: create revision, version, lease
//     journal       for each row: length and bytes of the key, row, and for a put: create revision, version, lease
//
// If leases are not stored, the number 1 stands for any lease, which is then read from the key's row.

package import EtcdBackend
package import EtcdBase
import EtcdWireFormat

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
            unremoved: rows.take(.max), unconfirmed: unconfirmedRevisions)
        summary.encode(index, blockBytes: blockBytes, lease: { key, _ in lease(key) ?? 0 }, write: write)
    }
}

extension Store {
    /// The key index in its current state. No compaction may be under way.
    package var indexSnapshot: KeyIndexSnapshot {
        KeyIndexSnapshot(
            index: index, currentRevision: currentRevision, compactRevision: compactRevision, unconfirmed: unconfirmedRevisions)
    }
}

/// The key index of a running member, for another thread that encodes it.
package struct KeyIndexSnapshot: Sendable {
    fileprivate let index: KeyIndex
    fileprivate let currentRevision: Int64
    fileprivate let compactRevision: Int64
    fileprivate let unconfirmed: [ClosedRange<Int64>]

    /// Encodes the key index in blocks.
    /// - Parameters:
    ///   - lease: returns the lease to which a key is attached, if any. Nil if the leases are not to be stored.
    ///   - write: gets each block. Returns false to end early.
    package func encode(lease: ((UnsafeRawBufferPointer) -> LeaseID?)? = nil, write: (Bytes) -> Bool) {
        encode(blockBytes: IndexSummary.blockBytesDefault, lease: lease, write: write)
    }

    func encode(blockBytes: Int, lease: ((UnsafeRawBufferPointer) -> LeaseID?)? = nil, write: (Bytes) -> Bool) {
        let summary = IndexSummary(
            currentRevision: currentRevision, compactRevision: compactRevision, keyCount: index.count, hasLeases: lease != nil,
            unremoved: [], unconfirmed: unconfirmed)
        let lease = lease ?? { _ in 1 }
        summary.encode(index, blockBytes: blockBytes, lease: { key, history in history.hasLease ? lease(key) ?? 0 : 0 }, write: write)
    }
}

/// The checksum and the six varints of a row in the journal.
private let journalNumberBytesMax: Int = 4 + 2 * 5 + 4 * 10

/// Encodes the rows of a commit for the journal.
package func encodeJournal(of batches: [SealedBatch]) -> Bytes {
    // A buffer that grows would need the keys of a large delete three times.
    var capacity: Int = 0
    for batch in batches {
        _ = batch.rows.forEach { row in
            capacity += row.value.withUnsafeBytes { StoredPair($0)?.key.count ?? 0 } + journalNumberBytesMax
            return true
        }
    }
    var block = WireWriter(capacity: capacity)
    var previous: Int64 = 0
    for batch in batches {
        _ = batch.rows.forEach { row in
            row.value.withUnsafeBytes { value in
                guard let pair = StoredPair(value) else { return }
                block.varint(UInt64(pair.key.count))
                block.append(pair.key)
                block.append(RevisionMark(row.key.revision, isTombstone: row.key.isTombstone, checksum: row.checksum), after: previous)
                previous = row.key.revision.main
                if row.key.isTombstone { return }
                block.varint(UInt64(bitPattern: pair.createRevision))
                block.varint(UInt64(bitPattern: pair.version))
                block.varint(UInt64(bitPattern: pair.lease))
            }
            return true
        }
    }
    return block.bytes
}

/// The first block.
struct IndexSummary {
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
    let unconfirmed: [ClosedRange<Int64>]

    func encode(
        _ index: KeyIndex, blockBytes: Int, lease: (UnsafeRawBufferPointer, KeyHistory) -> LeaseID, write: (Bytes) -> Bool
    ) {
        var block = WireWriter()
        block.varint(UInt64(bitPattern: currentRevision))
        block.varint(UInt64(bitPattern: compactRevision))
        block.varint(UInt64(keyCount))
        block.varint(hasLeases ? 1 : 0)
        block.append(unremoved)
        for run in unconfirmed {
            block.varint(UInt64(run.lowerBound))
            block.varint(UInt64(run.upperBound))
        }
        guard write(block.bytes) else { return }

        block = WireWriter(capacity: blockBytes + blockBytes / 8)
        var isEnded = false
        index.forEachKey { key, history in
            block.varint(UInt64(key.count))
            block.append(key)
            block.append(history)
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
    /// Appends the number of rows, and the rows.
    fileprivate mutating func append(_ rows: some Collection<RevisionMark>) {
        varint(UInt64(rows.count))
        var previous: Int64 = 0
        for row in rows {
            append(row, after: previous)
            previous = row.main
        }
    }

    fileprivate mutating func append(_ row: RevisionMark, after previous: Int64) {
        varint(UInt64(bitPattern: row.main &- previous))
        varint(UInt64(row.subAndKind))
        withUnsafeBytes(of: row.checksum.littleEndian) { append($0) }
    }
}

extension IndexSummary {
    init?(_ block: UnsafeRawBufferPointer) {
        var reader = BlockReader(block)
        guard let currentRevision = reader.number(), let compactRevision = reader.number(), let keyCount = reader.number(),
            let hasLeases = reader.number(), let unremoved = reader.rows(), keyCount >= 0,
            (1...Self.revisionMax).contains(currentRevision), (-1...currentRevision).contains(compactRevision)
        else { return nil }
        var unconfirmed: [ClosedRange<Int64>] = []
        while !reader.isAtEnd {
            guard let first = reader.number(), let last = reader.number(), first > unconfirmed.last?.upperBound ?? 0, first <= last,
                last <= currentRevision
            else { return nil }
            unconfirmed.append(first...last)
        }
        self.init(
            currentRevision: currentRevision, compactRevision: compactRevision, keyCount: Int(keyCount), hasLeases: hasLeases == 1,
            unremoved: unremoved, unconfirmed: unconfirmed)
    }
}

/// Reads a block. Each function returns nil if the block is malformed.
struct BlockReader {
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
        guard let distance = number(), let sub = number(), sub >= 0, sub <= Int64(UInt32.max), bytes.count - position >= 4 else {
            return nil
        }
        let checksum = UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: position, as: UInt32.self))
        position += 4
        return RevisionMark(Revision(main: previous &+ distance, sub: sub >> 1), isTombstone: sub & 1 == 1, checksum: checksum)
    }

    mutating func journalRow(after previous: Int64) -> IndexRow? {
        guard let key = key(), let mark = row(after: previous), (0...IndexSummary.revisionMax).contains(mark.main) else { return nil }
        if mark.isTombstone { return IndexRow(key: key, mark: mark) }
        guard let createRevision = number(), let version = number(), let lease = number() else { return nil }
        return IndexRow(key: key, mark: mark, createRevision: createRevision, version: version, lease: lease)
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
                (0...KeyHistory.versionMax).contains(second), (first == 0) == (second == 0)
            else { return nil }
            (createRevision, version, lease) = (first, second, third)
        }
        let history = KeyHistory(
            older: older, latest: latest, createRevision: createRevision, version: version, hasLease: lease != 0)
        return history.map { ($0, lease) }
    }
}

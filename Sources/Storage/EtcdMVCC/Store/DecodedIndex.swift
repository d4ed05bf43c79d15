// Builds a key index from its encoded blocks and their journal.

import EtcdBBolt
import EtcdBackend
import EtcdBase

/// The compactions that a database has had.
struct Compactions {
    private let reader: ReadTransaction
    private let finished, scheduled: Int64

    init(_ reader: ReadTransaction, _ meta: StoredMeta) {
        (self.reader, finished, scheduled) = (reader, meta.finishedCompactRevision, meta.scheduledCompactRevision)
    }

    /// Rows that an unfinished compaction has left in the file stay, so that it finds them again.
    /// - Parameter known: the index has all changes up to this main revision.
    fileprivate func dropRemovedRows(from index: inout KeyIndex, before known: Int64) {
        index.dropOldest { history in
            var gone: Int = history.droppedCount(at: min(finished, known - 1))
            guard scheduled > finished else { return gone }
            // A key's rows leave the file in their order.
            var end: Int = history.droppedCount(at: min(scheduled, known - 1))
            while gone < end {
                let middle: Int = (gone + end) / 2
                if reader.row(history[middle]) == nil { gone = middle + 1 } else { end = middle }
            }
            return gone
        }
    }
}

struct DecodedIndex {
    /// A key that is attached to a lease, and its latest change.
    private struct LeasedKey {
        var key: Bytes
        var mark: RevisionMark
        /// Nil if leases are not stored.
        var lease: LeaseID?
    }

    private static let samplesMax = 16
    /// Each pass goes over all keys.
    private static let growthBytesMin: Int = 1 << 20

    var index = KeyIndex()
    /// The index has all changes up to this main revision.
    private(set) var revision: Int64
    /// Whether the journal has later rows, which do not follow that revision.
    private(set) var hasGap: Bool = false
    private var leased: [LeasedKey] = []

    init?(_ summary: IndexSummary, _ next: () -> Bytes?) {
        revision = summary.currentRevision
        while index.count < summary.keyCount {
            guard let block = next(), block.withUnsafeBytes({ append($0, hasLeases: summary.hasLeases) }) else { return nil }
        }
        if index.count != summary.keyCount { return nil }
    }

    /// Adds the keys of a block. Returns false if the block is malformed, or has a key that the index has already.
    private mutating func append(_ block: UnsafeRawBufferPointer, hasLeases: Bool) -> Bool {
        var reader = BlockReader(block)
        while !reader.isAtEnd {
            guard let key = reader.key(), let (decoded, lease) = reader.history(), decoded.latest.main <= revision else { return false }
            if lease != 0 { leased.append(LeasedKey(key: Bytes(copying: key), mark: decoded.latest, lease: hasLeases ? lease : nil)) }
            var isNew = false
            index.update(key) { history in
                isNew = history == nil
                if isNew { history = decoded }
            }
            if !isNew { return false }
        }
        return true
    }

    /// Adds the rows of the journal that follow the index without a gap. Returns false if a block is malformed.
    /// - Parameters:
    ///   - compactions: those since the index. The member has reused what they freed, so not all rows may fit at once.
    ///   - isContinued: whether the journal has all commits since the index. The row that raises the revision is then no gap.
    mutating func addJournal(_ next: () -> Bytes?, _ compactions: Compactions? = nil, isContinued: Bool = false) -> Bool {
        var loader = RowLoader()
        var keptBytes: Int = 0
        var first = Revision(main: revision + 1)
        while !hasGap, let block = next() {
            if let compactions, index.memoryBytes > keptBytes + max(keptBytes / 8, Self.growthBytesMin) {
                loader.flush(into: &index)
                compactions.dropRemovedRows(from: &index, before: revision)
                leased.removeAll { [index] in index.history(of: $0.key)?.latest != $0.mark }
                keptBytes = index.memoryBytes
            }
            let isSound = block.withUnsafeBytes { block in
                var (reader, previous) = (BlockReader(block), Int64(0))
                while !reader.isAtEnd, !hasGap {
                    guard let row = reader.journalRow(after: previous) else { return false }
                    previous = row.mark.main
                    hasGap = row.mark.main > revision + 1 && !(isContinued && row.key.isEmpty)
                    if hasGap || row.mark.revision < first { continue }
                    loader.add(row, to: &index)
                    (revision, first) = (row.mark.main, Revision(main: row.mark.main, sub: row.mark.revision.sub + 1))
                }
                return true
            }
            if !isSound { return false }
        }
        for attachment in loader.finish(&index) {
            guard let mark = index.history(of: attachment.key)?.latest else { continue }
            leased.append(LeasedKey(key: attachment.key, mark: mark, lease: attachment.lease))
        }
        return true
    }

    /// Some versions of Go etcd remove the tombstones at the compact revision. Watchers would otherwise take that for damage.
    mutating func dropTombstones(at main: Int64, absentFrom reader: ReadTransaction) {
        let absent = Set(index.sortedMarks { mark, _ in mark.isTombstone && mark.main == main && reader.row(mark) == nil }.map(\.rowKey))
        if absent.isEmpty { return }
        index.dropOldest { $0.lastIndex { absent.contains($0.rowKey) }.map { $0 + 1 } ?? 0 }
    }

    /// The keys that are attached to leases, and that newer rows have not changed. Nil if a lease is neither stored nor readable.
    func attachments(_ reader: ReadTransaction) -> [LeaseAttachment]? {
        var attachments: [LeaseAttachment] = []
        for one in leased where index.history(of: one.key)?.latest == one.mark {
            var lease = one.lease
            if lease == nil {
                lease = reader.row(one.mark)?.withUnsafeBytes { one.mark.matches($0) ? StoredPair($0)?.lease : nil }
            }
            guard let lease else { return nil }
            attachments.append(LeaseAttachment(key: one.key, lease: lease))
        }
        return attachments
    }

    /// Compares some keys with the database, which may have been replaced by another one beside the same log. A single other key, or
    /// a row that cannot be read, is more likely damage.
    func hasOtherKeys(than reader: ReadTransaction) -> Bool {
        var (position, same, other) = (0, 0, 0)
        let stride = max(1, index.count / Self.samplesMax)
        index.forEachKey { key, history in
            position += 1
            guard position % stride == 0 else { return true }
            reader.row(history.latest)?.withUnsafeBytes { row in
                guard let pair = StoredPair(row), !pair.key.isEmpty else { return }
                if compareBytes(pair.key, key) == 0 { same += 1 } else { other += 1 }
            }
            return true
        }
        return other > max(1, same)
    }
}

extension ReadTransaction {
    /// Nil if there is no such row, or it cannot be read.
    func row(_ mark: RevisionMark) -> Bytes? { try? bucket(Bucket.key.name)?.get(mark.rowKey.bytes) }
}

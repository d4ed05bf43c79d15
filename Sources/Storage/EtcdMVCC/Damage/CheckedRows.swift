// Reads rows, and compares each with its checksum in the key index. No other way leads from the file to a response.

import EtcdBBolt
import EtcdBackend
import EtcdBase

extension StoreView {
    /// Runs a read of the file, and records the damage that it finds.
    @inline(__always)
    func reading<R>(_ body: () throws(BBoltError) -> R) throws(MVCCError) -> R {
        do throws(BBoltError) { return try body() } catch { throw damageLog.record(MVCCError(error)) }
    }

    func rowReader() throws(MVCCError) -> RowReader { try reading { () throws(BBoltError) in try rows.rowReader() } }

    /// Calls `body` with the row of a put.
    /// - Throws: `corruptRow` if the row is missing or has changed. `body` is not called then.
    func withRow(_ mark: RevisionMark, _ body: (UnsafeRawBufferPointer) -> Void) throws(MVCCError) {
        var isSound = false
        _ = try reading { () throws(BBoltError) in
            try rows.withValue(at: mark.revision) { row in
                isSound = mark.matches(row)
                if isSound { body(row) }
            }
        }
        if !isSound { throw damageLog.record(.corruptRow(mark.revision)) }
    }

    /// The same for one of many rows, which may be a tombstone.
    func withRow(_ mark: RevisionMark, from reader: inout RowReader, _ body: (UnsafeRawBufferPointer) -> Void) throws(MVCCError) {
        var isSound = false
        _ = try reading { () throws(BBoltError) in
            try reader.withValue(at: mark.revision, isTombstone: mark.isTombstone) { row in
                isSound = mark.matches(row)
                if isSound { body(row) }
            }
        }
        if !isSound { throw damageLog.record(.corruptRow(mark.revision)) }
    }

    func row(_ mark: RevisionMark) throws(MVCCError) -> Bytes {
        var value = Bytes()
        try withRow(mark) { value = Bytes(copying: $0) }
        return value
    }
}

/// Checks the rows that a scan of the file returns: each must be in the index with its checksum, and none may be missing between them.
struct RowSequence {
    private let view: StoreView
    private var previous: Revision?
    /// All rows before this revision were seen.
    private var next: Revision

    /// - Parameter first: the main revision at which the scan begins. It is not below the compact revision.
    init(_ view: StoreView, from first: Int64) {
        self.view = view
        // The first change of a store has revision 2.
        next = Revision(main: max(first, 2))
    }

    /// - Returns: the row's pair; nil if a compaction is about to remove the row.
    mutating func accept(_ key: RevisionKey, _ row: UnsafeRawBufferPointer, _ cost: inout ReadCost) throws(MVCCError) -> StoredPair? {
        let revision = key.revision
        guard let pair = StoredPair(row), let mark = IndexNode.find(view.index.root, pair.key, { $0.mark(of: key) }) ?? nil else {
            // If a row that counts looks like this, it is found to be missing.
            guard revision.main == view.compactRevision, try mark(&cost, where: { $0.revision == revision }) == nil else {
                throw view.damageLog.record(.corruptRow(revision))
            }
            return nil
        }
        guard mark.matches(row), previous.map({ $0 < revision }) ?? true else { throw view.damageLog.record(.corruptRow(revision)) }
        try end(before: revision, &cost)
        previous = revision
        next = max(next, view.index.revision(after: revision))
        return pair
    }

    /// Throws if a row before this revision was not seen. A gap is rare, and only the index can tell whether it is right.
    func end(before revision: Revision, _ cost: inout ReadCost) throws(MVCCError) {
        guard next < revision else { return }
        let (gap, compacted) = (next..<revision, view.compactRevision)
        let missing = try mark(&cost) {
            gap.contains($0.revision)
        } isNeeded: {
            $0.isTombstone || $1.needsRow($0, compactedAt: compacted)
        }
        if let missing { throw view.damageLog.record(.corruptRow(missing.revision)) }
    }

    /// Searches the whole index for a change.
    private func mark(
        _ cost: inout ReadCost, where isWanted: (RevisionMark) -> Bool, isNeeded: (RevisionMark, KeyHistory) -> Bool = { _, _ in true }
    ) throws(MVCCError) -> RevisionMark? {
        var found: RevisionMark?
        view.index.forEachKey { _, history in
            history.forEachMark { if isWanted($0), isNeeded($0, history) { found = $0 } }
            return found == nil && cost.countKey()
        }
        try cost.check()
        return found
    }
}

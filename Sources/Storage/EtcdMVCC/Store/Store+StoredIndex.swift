// Restores a store from an encoded key index, its journal, and newer rows of the database.
//
// An index that differs from the database is not simply discarded, because checksums that are made anew would hide the damage. It is
// only discarded if the database has another history.

package import EtcdBBolt
import EtcdBackend
package import EtcdBase

extension Store {
    /// Fills this store, which must be empty.
    /// - Parameters:
    ///   - isComplete: whether the database still has the state of the encoded store. Otherwise it has a later state.
    ///   - isContinued: whether the journal has all commits since then.
    ///   - isBehind: whether the database has applied entries that neither the index nor the journal includes.
    ///   - isSameHistory: whether the caller has proved that the entries behind the index are this member's. If not, all rows are read.
    ///   - next: returns the next block of `encodeIndex`; nil if there is none.
    ///   - journal: returns the next block of `encodeJournal`; nil if there is none.
    /// - Returns: the keys that are attached to leases. Nil if the blocks are malformed, or do not belong to the database. The store is
    ///   still empty then.
    package mutating func restore(
        _ reader: ReadTransaction, isComplete: Bool, isContinued: Bool = false, isBehind: Bool = false, isSameHistory: Bool = true,
        index next: () -> Bytes?, journal: () -> Bytes? = { nil }
    ) throws(MVCCError) -> [LeaseAttachment]? {
        let meta = try onBackend { () throws(BBoltError) in try StoredMeta(reader) }
        let (finished, scheduled) = (meta.finishedCompactRevision, meta.scheduledCompactRevision)
        let compactRevision = try Self.compactRevision(in: reader, meta)
        // Rows that have left the index must also have left the database, if that may have come from another member since. Otherwise
        // nobody would ever remove them.
        guard let summary = next()?.withUnsafeBytes({ IndexSummary($0) }),
            isComplete ? compactRevision == summary.compactRevision : isContinued || finished >= summary.compactRevision,
            var decoded = DecodedIndex(summary, next),
            decoded.addJournal(
                journal, compactRevision > summary.compactRevision ? Compactions(reader, meta) : nil, isContinued: isContinued)
        else { return nil }
        let known = decoded.revision
        if isSameHistory, compactRevision <= known {
            if decoded.hasOtherKeys(than: reader) { return nil }
        } else {
            let survey = RowSurvey(reader, of: decoded.index, through: known, compactRevision, unconfirmed: summary.unconfirmed)
            if survey.showsOtherHistory(isSameLog: isSameHistory) { return nil }
            // A later compaction may have removed a key together with its tombstone. Only the absence of its rows shows that.
            if compactRevision > known { try survey.dropAbsentRows(from: &decoded.index) }
        }
        var newer = RowLoader()
        if !isComplete {
            // If the journal's last row is missing, what seems to be newer is that row with a damaged revision.
            let last = isContinued && compactRevision <= known ? decoded.index.sortedMarks { mark, _ in mark.main == known }.last : nil
            if last.map({ reader.row($0) != nil }) ?? true { try newer.addRows(of: reader, after: known, to: &decoded.index) }
        }
        let attached = newer.finish(&decoded.index)
        // Drops what compactions have removed from the database meanwhile.
        if !isComplete { _ = decoded.index.compact(from: nil, at: finished, KeyIndex.Slice(keys: .max, rows: .max)) { _ in } }
        if !isComplete, !isContinued { decoded.dropTombstones(at: compactRevision, absentFrom: reader) }
        guard let unchanged = decoded.attachments(reader) else { return nil }
        let current = max(known, newer.newest, compactRevision)
        index = decoded.index
        let runs = summary.unconfirmed + (current > known ? [known + 1...current] : [])
        unconfirmed = index.finishLoading(unconfirmed: isBehind || decoded.hasGap ? Self.doubtingEnd(current, runs) : runs)
        restored(currentRevision: current, compactRevision: compactRevision)
        if scheduled > finished {
            // The compaction begins again with the first key. Rows that have already left the index would otherwise stay in the
            // database forever.
            var rows = DroppedRows()
            for row in summary.unremoved { rows.append(row) }
            removal = Removal(rows: rows)
        }
        return unchanged + attached
    }

    /// The same if the database has an earlier state than the encoded store. All rows are read.
    package mutating func restore(
        _ reader: ReadTransaction, isSameHistory: Bool, newerIndex next: () -> Bytes?
    ) throws(MVCCError) -> [LeaseAttachment]? {
        let meta = try onBackend { () throws(BBoltError) in try StoredMeta(reader) }
        let compactRevision = try Self.compactRevision(in: reader, meta)
        guard let summary = next()?.withUnsafeBytes({ IndexSummary($0) }), var decoded = DecodedIndex(summary, next) else { return nil }
        let rewound = try RewoundIndex(decoded.index, to: reader, compacted: (summary.compactRevision, compactRevision))
        let all = 1...rewound.revision
        let survey = RowSurvey(reader, of: rewound.index, through: rewound.revision, compactRevision, unconfirmed: summary.unconfirmed)
        guard rewound.revision <= summary.currentRevision, compactRevision <= summary.compactRevision,
            !survey.showsOtherHistory(isSameLog: isSameHistory)
        else { return nil }
        if let problem = rewound.problem { throw problem }
        decoded.index = rewound.index
        guard let unchanged = decoded.attachments(reader) else { return nil }
        index = rewound.index
        let runs = rewound.hasRowsFromFile ? [all] : summary.unconfirmed.filter { $0.overlaps(all) }.map { $0.clamped(to: all) }
        let mayLackRows = rewound.revision < summary.currentRevision
        unconfirmed = index.finishLoading(unconfirmed: mayLackRows ? Self.doubtingEnd(rewound.revision, runs) : runs)
        restored(currentRevision: rewound.revision, compactRevision: compactRevision)
        if meta.scheduledCompactRevision > meta.finishedCompactRevision { removal = Removal() }
        return unchanged + rewound.leases
    }

    /// Adds the last revision to the unconfirmed runs. Only the file says that no row follows it, and damage may hide such rows.
    private static func doubtingEnd(_ revision: Int64, _ runs: [ClosedRange<Int64>]) -> [ClosedRange<Int64>] {
        runs.last?.upperBound ?? 0 >= revision ? runs : runs + [revision...revision]
    }

    /// The checksums of all rows in the blocks, without a database; empty if the blocks are malformed.
    package static func checksums(inIndex next: () -> Bytes?, journal: () -> Bytes?) -> StoredChecksums {
        guard let summary = next()?.withUnsafeBytes({ IndexSummary($0) }), var decoded = DecodedIndex(summary, next),
            decoded.addJournal(journal)
        else { return [:] }
        return StoredChecksums(decoded.index.sortedMarks { _, _ in true }.map { ($0.rowKey, $0.checksum) }) { $1 }
    }

    /// - Parameter block: the first one of `encodeIndex`.
    package static func compactRevision(inIndex block: Bytes) -> Int64? { block.withUnsafeBytes { IndexSummary($0) }?.compactRevision }

    /// Whether both stores have the same revisions of the same keys, apart from those that unfinished compactions will remove. For
    /// tests and the simulator.
    package func hasSameKeys(as other: borrowing Store) -> Bool {
        currentRevision == other.currentRevision && compactRevision == other.compactRevision
            && histories() == other.histories()
    }

    private func histories() -> [Bytes: KeyHistory] {
        var index = index
        if isCompacting { _ = index.compact(from: nil, at: compactRevision, KeyIndex.Slice(keys: .max, rows: .max)) { _ in } }
        var histories: [Bytes: KeyHistory] = [:]
        index.forEachKey { key, history in
            // A loaded index does not know the sizes of rows.
            var history = history
            history.setRow(bytes: 0, checksum: history.latest.checksum)
            histories[Bytes(copying: key)] = history
            return true
        }
        return histories
    }
}

// Compares all rows of a database with a stored key index, if the log cannot tell whether they have the same history, or if a
// compaction has gone beyond the index. Both happen after a time under Go etcd.

import EtcdBBolt
import EtcdBackend
import EtcdBase

struct RowSurvey {
    /// One differing row, and one more for this many equal ones, counts as damage. More count as another history.
    private static let rowsPerDamagedRow = 1000

    /// The rows of the database in ascending order, with the checksums that they have now.
    private var rows: [RevisionMark] = []
    /// Why not all rows could be read, or else the first row that the index lacks.
    private var problem: MVCCError?
    private var (same, changed, absent, unknown) = (0, 0, 0, 0)
    /// Whether a row differs from a checksum that may be wrong itself.
    private var hasChangedUnconfirmed = false

    /// - Parameters:
    ///   - revision: the index has all changes up to this main revision.
    ///   - compactRevision: that of the database.
    init(
        _ reader: ReadTransaction, of index: KeyIndex, through revision: Int64, _ compactRevision: Int64, unconfirmed: [ClosedRange<Int64>]
    ) {
        do throws(MVCCError) {
            try reader.forEachRow(after: nil) { mark, _ in
                if mark.main <= revision { rows.append(mark) }
                return mark.main <= revision
            }
        } catch {
            problem = error
        }
        var isKnown = rows.map { $0.isTombstone && $0.main <= compactRevision }
        index.forEachHistory { history in
            history.forEachMark { mark in
                guard let position = position(of: mark) else {
                    let isNeeded = compactRevision <= revision && history.needsRow(mark, compactedAt: compactRevision)
                    if isNeeded, problem == nil { absent += 1 }
                    return
                }
                isKnown[position] = true
                if rows[position] == mark { return same += 1 }
                changed += 1
                if unconfirmed.contains(where: { $0.contains(mark.main) }) { hasChangedUnconfirmed = true }
            }
        }
        unknown = isKnown.count { !$0 }
        if problem == nil, let first = isKnown.firstIndex(of: false) { problem = .corruptRow(rows[first].revision) }
    }

    private func position(of mark: RevisionMark) -> Int? {
        var (low, high) = (0, rows.count)
        while low < high {
            let middle = (low + high) >> 1
            if rows[middle].revision < mark.revision { low = middle + 1 } else { high = middle }
        }
        return low < rows.count && rows[low].rowKey == mark.rowKey ? low : nil
    }

    /// - Parameter isSameLog: whether the log has proved to be that of the index. Only the database can be another one then.
    func showsOtherHistory(isSameLog: Bool) -> Bool {
        // A row with a damaged revision is both absent and unknown.
        let different = changed + max(absent, unknown)
        if isSameLog { return different > max(1, same) }
        return hasChangedUnconfirmed || different > min(same, 1 + same / Self.rowsPerDamagedRow)
    }

    /// Drops the rows that compactions have removed from the database.
    /// - Throws: if damage may be the reason for their absence.
    func dropAbsentRows(from index: inout KeyIndex) throws(MVCCError) {
        if let problem { throw problem }
        index.dropOldest { $0.prefix { position(of: $0) == nil }.count }
    }
}

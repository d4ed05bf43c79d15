// Checks the database file against the key index in memory. The pages of the file have no checksums. The index shows what the pages
// alone cannot show: rows that are missing because the disk has lost a write, and rows that have changed.
//
// Every row of the file must be in the index, with the same checksum. If the file has as many rows as the
// index, none is missing. This needs no lookup in the file for each key, which would read it in random order.

package import EtcdBBolt
package import EtcdBackend
import EtcdBase

/// A check of the whole file in parts. Each part can use a newer state of the store, so that the file can reuse free pages before
/// the check has ended.
package struct StoreCheck: Sendable {
    /// The number of keys of the index that are counted between two pauses, which takes about a millisecond.
    private static let keysPerPause = 1 << 16

    /// The size of the keys and values that are checked between two pauses.
    var sliceBytes = 1 << 20
    /// The number of slices in a part. With the longest pauses of the check after a start, this takes a minute.
    var slicesMax = 60
    /// A part ends early when writes have copied this much of the key index beside it.
    package var copiedBytesMax: Int = .max
    private var state: State
    private var position: CheckPosition?
    package private(set) var isFinished = false
    /// The revisions that were checked since the last count, and the number of their rows.
    private var revisions = Revision(main: 0)..<Revision(main: 0)
    private var rowCount = 0
    private var areRowsChecked = false
    /// The revisions of compacted rows that only a later tombstone would hide, by the hashes of their keys. The keys themselves could
    /// need as much memory as the index had before the compaction.
    private var unhidden: [UInt64: Revision] = [:]

    /// - Parameters:
    ///   - view: the state in which the next part is checked.
    ///   - hasCompactedRows: whether the file may still have rows that a compaction has removed from the index.
    ///   - last: the check of the earlier parts in an older state; nil at the start of the file.
    package init(_ view: StoreView, hasCompactedRows: Bool, after last: StoreCheck? = nil) {
        let state = State(view, hasCompactedRows: hasCompactedRows)
        if let last {
            self = last
            self.state = state
            // The compaction may have removed their tombstones since.
            unhidden = [:]
        } else {
            self.state = state
        }
    }

    /// The state of the file that the next part checks.
    package var reader: ReadTransaction { state.reader }

    /// Reads another state of the file, which has all changes of the view.
    package mutating func use(_ result: CommitResult) {
        (state.reader, state.sums) = (result.reader, result.sums)
        state.firstUnwritten = nil
    }

    /// Checks the next part.
    /// - Parameters:
    ///   - isLastOfState: whether the next part will use another state.
    ///   - pause: called after each few milliseconds.
    /// - Throws: the first problem, which the store then reports as its damage.
    package mutating func checkPart(isLastOfState: Bool, pause: () -> Void) throws(MVCCError) {
        do throws(MVCCError) { try check(isLastOfState: isLastOfState, pause: pause) } catch { throw state.damageLog.record(error) }
    }

    private mutating func check(isLastOfState: Bool, pause: () -> Void) throws(MVCCError) {
        var slices = 0
        let copiedBefore: Int = state.index.retiredBytes
        while !isFinished, slices < slicesMax, slices == 0 || state.index.retiredBytes - copiedBefore <= copiedBytesMax {
            if slices > 0 { pause() }
            try checkSlice()
            slices += 1
        }
        // Without this, the process's memory would contain the whole file at the end of the check.
        if slices > 1 { state.reader.dropResidentPages() }
        if isLastOfState || isFinished { try countRows(pause: pause) }
        if isFinished { try onBackend { [state] () throws(BBoltError) in try state.sums?.check(state.reader) } }
    }

    private mutating func checkSlice() throws(MVCCError) {
        let (state, start, name, bytesMax) = (state, position, Bucket.key.name, sliceBytes)
        var (end, count, unhidden) = (revisions.upperBound, rowCount, exchange(&unhidden, with: [:]))
        position = try onBackend { () throws(BBoltError) in
            try state.reader.checkKeys(from: start, bytesMax: bytesMax) { bucket, key, value in
                guard bucket == name else { return nil }
                guard let row = RevisionKey(key) else { return "a row without a revision" }
                end = Revision(main: row.revision.main, sub: row.revision.sub &+ 1)
                switch state.compare(row, value) {
                case .same: count += 1
                case .ignored where state.isHidden(row, value, &unhidden): break
                case .ignored, .different: return "the row of revision \(row.revision.main) does not match the key index"
                }
                return nil
            }
        }
        isFinished = position == nil
        if !areRowsChecked, position.map({ $0.bucket > name }) ?? true {
            areRowsChecked = true
            if let revision = unhidden.values.min() { throw .corruptRow(revision) }
            end = state.firstUnwritten ?? Revision(main: .max)
        }
        revisions = revisions.lowerBound..<max(revisions.lowerBound, end)
        (rowCount, self.unhidden) = (count, unhidden)
    }

    /// Compares the number of rows since the last count with the key index.
    private mutating func countRows(pause: () -> Void) throws(MVCCError) {
        if revisions.isEmpty { return }
        var (expected, keys) = (0, 0)
        state.index.forEachHistory { history in
            history.forEachMark { if revisions.contains($0.revision), state.expects($0, of: history) { expected += 1 } }
            keys += 1
            if keys % Self.keysPerPause == 0 { pause() }
        }
        if expected != rowCount { throw .corruptRow(try state.missingRow(in: revisions)) }
        revisions = revisions.upperBound..<revisions.upperBound
        rowCount = 0
    }
}

/// The state of file and index in which a part is checked.
private struct State: Sendable {
    var reader: ReadTransaction
    var sums: BucketSums?
    let damageLog: DamageLog
    let index: KeyIndex
    let compactRevision: Int64
    let hasCompactedRows: Bool
    /// Rows from this revision on are not in the file; nil if it has all of them.
    var firstUnwritten: Revision?

    init(_ view: StoreView, hasCompactedRows: Bool) {
        reader = view.rows.reader
        sums = view.rows.sums
        damageLog = view.damageLog
        index = view.index
        compactRevision = view.compactRevision
        self.hasCompactedRows = hasCompactedRows
        firstUnwritten = view.rows.firstUnwritten
    }

    /// Some versions of etcd remove a tombstone at the compact revision from the file, and others keep it.
    func ignores(_ mark: RevisionMark) -> Bool { mark.isTombstone && mark.main <= compactRevision }

    /// Whether the file must have the row. During a compaction, the index can still have rows that are no longer in the file: after a
    /// crash, it is completed from an older state, and the compaction continues.
    func expects(_ mark: RevisionMark, of history: KeyHistory) -> Bool {
        if ignores(mark) { return false }
        return !hasCompactedRows || history.needsRow(mark, compactedAt: compactRevision)
    }

    enum Comparison {
        case same, different, ignored
    }

    /// Compares a row of the file with the index.
    func compare(_ row: RevisionKey, _ value: UnsafeRawBufferPointer) -> Comparison {
        let history = StoredPair(value).flatMap { IndexNode.find(index.root, $0.key) { $0 } }
        guard let history, let mark = history.mark(of: row) else {
            let main = row.revision.main
            return (hasCompactedRows && main <= compactRevision) || (row.isTombstone && main < compactRevision) ? .ignored : .different
        }
        guard mark.matches(value) else { return .different }
        return expects(mark, of: history) ? .same : .ignored
    }

    /// Whoever loads the file indexes the compacted rows, too. With a changed key, one would bring a key back, or delete one.
    /// - Parameter unhidden: gets the rows that are harmless only if a tombstone follows.
    /// - Returns: false if the row is not harmless in any case.
    func isHidden(_ row: RevisionKey, _ value: UnsafeRawBufferPointer, _ unhidden: inout [UInt64: Revision]) -> Bool {
        // Other members refuse a copy with a malformed row.
        guard IndexRow.isWellFormed(row, value: value), let pair = StoredPair(value) else { return false }
        if let kept = IndexNode.find(index.root, pair.key, { $0 })?.keptRevision(at: compactRevision) {
            return kept > row.revision
        }
        // The tombstone may not be in the file yet. A copy has all rows.
        if let firstUnwritten, firstUnwritten.main <= compactRevision { return true }
        unhidden[fnv1a64(pair.key)] = row.isTombstone ? nil : row.revision
        return true
    }

    /// The first of these revisions, in the order of keys, whose row is not in the file.
    func missingRow(in revisions: Range<Revision>) throws(MVCCError) -> Revision {
        let bucket = try onBackend { () throws(BBoltError) in try reader.bucket(Bucket.key.name) }
        var missing: Revision?
        index.forEachHistory { history in
            history.forEachMark { mark in
                guard missing == nil, revisions.contains(mark.revision), expects(mark, of: history) else { return }
                let key = mark.rowKey.bytes
                if (try? bucket?.get(key)) == nil { missing = mark.revision }
            }
        }
        return missing ?? revisions.lowerBound
    }
}

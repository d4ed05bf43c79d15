// Reads past events for unsynced watchers. One scan over the rows serves many watchers. Where most rows concern none
// of them, the key index names those that do.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdMessages

/// A request for the past events of one watcher.
package struct HistoryRequest: Sendable, Hashable {
    package var range: KeyRange
    /// The first revision to return.
    package var from: Int64
    package var wantsPrevious: Bool
    package var skipsPuts: Bool
    package var skipsDeletes: Bool
    /// Whether the events of a large revision may be left for later, as `HistoryPart.rest`.
    package var allowsPieces: Bool

    package init(range: KeyRange, from: Int64, wantsPrevious: Bool, skipsPuts: Bool, skipsDeletes: Bool, allowsPieces: Bool = false) {
        self.range = range
        self.from = from
        self.wantsPrevious = wantsPrevious
        self.skipsPuts = skipsPuts
        self.skipsDeletes = skipsDeletes
        self.allowsPieces = allowsPieces
    }

    func wants(isDelete: Bool) -> Bool { !(isDelete ? skipsDeletes : skipsPuts) }
}

/// The response to one `HistoryRequest`.
package struct HistoryPart: Sendable {
    /// Encoded events with tag and length, of whole revisions only. `ends` has the end of each event in `events`.
    package var events = Bytes()
    package var ends: [Int] = []
    /// The first revision that the watcher has not received yet.
    package var next: Int64 = 0
    /// Whether the requested start revision is compacted.
    package var isCompacted = false
    /// Whether the events of other watchers have used up the memory. This watcher then has to request its events again.
    package var isPostponed = false
    /// The events of one large revision, instead of `events`.
    package var rest: (events: ResponseRest, count: Int)?

    package var hasEvents: Bool { !ends.isEmpty || rest != nil }
}

extension StoreView {
    /// The most bytes of events in one scan, unless memory is short. The scan needs twice as much.
    package static let scanBytesMax: Int = 16 << 20
    /// Reading and checking a row takes about as long as visiting this many keys of the index.
    private static let keysPerRow: Int = 32
    /// Fewer rows than this are read sooner than the index is asked.
    private static let skippedRowsMin: Int = 8

    /// The past events for each request, up to the newest revision or until the response is full.
    /// - Parameter revisionBytesMax: the most memory for the events of one revision, if that is less than `bytesMax`.
    package func history(
        _ requests: [HistoryRequest], bytesMax: Int = scanBytesMax, revisionBytesMax: Int = .max
    ) throws(MVCCError) -> [HistoryPart] {
        var cost = ReadCost(bytesMax: .max)
        return try history(requests, bytesMax: bytesMax, revisionBytesMax: revisionBytesMax, cost: &cost)
    }

    /// - Parameter cost: limits the number of rows that are examined, because a single revision may have a million.
    package func history(
        _ requests: [HistoryRequest], bytesMax: Int = scanBytesMax, revisionBytesMax: Int = .max, cost: inout ReadCost
    ) throws(MVCCError) -> [HistoryPart] {
        var scan = HistoryScan(self, requests, bytesMax: bytesMax, revisionBytesMax: min(bytesMax, revisionBytesMax))
        if scan.first <= latestRevision, let rest = try readRows(into: &scan, &cost) { try read(rest, into: &scan, &cost) }
        return scan.finish()
    }

    /// Reads one row after the other. Nobody knows in advance how many of them are events. So the index takes over as soon as the
    /// rows that were none have cost as much as visiting the watched keys does, and the scan costs little more than the better way.
    /// - Returns: the changes that are left; nil if the scan is complete.
    private func readRows(into scan: inout HistoryScan, _ cost: inout ReadCost) throws(MVCCError) -> WatchedChanges? {
        var sequence = RowSequence(self, from: scan.first)
        var (skipped, nextTry): (Int, Int) = (0, max(Self.skippedRowsMin, scan.openCount))
        var last: Int64 = scan.first
        var rest: WatchedChanges?
        var failure: MVCCError?
        try reading { () throws(BBoltError) in
            try rows.forEachRow(from: RevisionKey(Revision(main: scan.first))) { key, _, row in
                let main: Int64 = key.revision.main
                if main >= scan.end { return false }
                if skipped >= nextTry, main > last {
                    var keysLeft: Int = skipped * Self.keysPerRow
                    rest = WatchedChanges(scan.open, in: last + 1..<scan.end, index, keysLeft: &keysLeft)
                    cost.countKeys(skipped - keysLeft / Self.keysPerRow)
                    if rest != nil { return false }
                    nextTry = 2 * skipped
                }
                last = main
                cost.countRow(row.count)
                guard cost.countKey(), !cost.isExceeded else { return false }
                do throws(MVCCError) {
                    guard let pair = try sequence.accept(key, row, &cost) else { return true }
                    if try !scan.take(key, row, pair, &cost) { skipped += 1 }
                } catch {
                    failure = error
                }
                return failure == nil
            }
        }
        if let failure { throw failure }
        try cost.check()
        try sequence.end(before: Revision(main: rest == nil ? scan.end : last + 1), &cost)
        return rest
    }

    private func read(_ rest: WatchedChanges, into scan: inout HistoryScan, _ cost: inout ReadCost) throws(MVCCError) {
        for group in rest.groups {
            for watcher in group.watchers { watcher.end = group.end }
        }
        var reader: RowReader = try rowReader()
        var last: RevisionMark?
        for (position, (mark, group)) in rest.changes.enumerated() {
            if mark.main >= scan.end { return }
            if mark == last || rest.groups[group].watchers.allSatisfy(\.isFull) { continue }
            last = mark
            reader.willRead(position, of: rest.changes.count) { rest.changes[$0].mark.revision }
            var failure: MVCCError?
            try withRow(mark, from: &reader) { row in
                cost.countRow(row.count)
                guard cost.countKey(), !cost.isExceeded else { return }
                do throws(MVCCError) {
                    guard let pair = StoredPair(row) else { throw damageLog.record(.corruptRow(mark.revision)) }
                    _ = try scan.take(mark.rowKey, row, pair, &cost)
                } catch {
                    failure = error
                }
            }
            if let failure { throw failure }
            try cost.check()
        }
    }
}

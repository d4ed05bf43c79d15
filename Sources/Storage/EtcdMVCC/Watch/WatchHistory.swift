// Reads past events for unsynced watchers. One scan over the rows serves many watchers.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdMessages

/// A request for the past events of one watcher.
package struct HistoryRequest: Sendable {
    package var range: KeyRange
    /// The first revision to return.
    package var from: Int64
    package var wantsPrevious: Bool
    package var skipsPuts: Bool
    package var skipsDeletes: Bool

    package init(range: KeyRange, from: Int64, wantsPrevious: Bool, skipsPuts: Bool, skipsDeletes: Bool) {
        self.range = range
        self.from = from
        self.wantsPrevious = wantsPrevious
        self.skipsPuts = skipsPuts
        self.skipsDeletes = skipsDeletes
    }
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
}

extension StoreView {
    /// The maximal number of revisions in one response, as in etcd.
    private static let revisionsMax = 1000
    /// How many bytes of events one watcher's response and a whole scan may have. Both may exceed this by one revision, because
    /// revisions are not split.
    private static let partBytesMax = 4 << 20, scanBytesMax = 64 << 20

    private final class UnsyncedWatcher: WatchTableMember {
        let range: KeyRange
        let request: HistoryRequest
        var slot = 0
        /// The watcher's events, as numbers in `SharedEvents`.
        var events: [Int32] = []
        var bytes = 0
        var lastRevision: Int64 = 0
        var revisions = 0
        /// The revision to continue with if this watcher's response is full.
        var next: Int64?

        init(_ request: HistoryRequest) {
            range = request.range
            self.request = request
        }
    }

    /// The past events for each request, up to the newest revision or until the response is full.
    package func history(_ requests: [HistoryRequest]) throws(MVCCError) -> [HistoryPart] {
        var cost = ReadCost(bytesMax: .max)
        return try history(requests, cost: &cost)
    }

    /// - Parameter cost: limits the number of rows that are examined, because a single revision may have a million.
    package func history(_ requests: [HistoryRequest], cost: inout ReadCost) throws(MVCCError) -> [HistoryPart] {
        let watchers = requests.map(UnsyncedWatcher.init)
        var table = WatchTable<UnsyncedWatcher>()
        var first = Int64.max
        var watchersWithRoom = 0
        for watcher in watchers where watcher.request.from >= compactRevision {
            table.insert(watcher)
            watchersWithRoom += 1
            first = min(first, watcher.request.from)
        }
        var events = SharedEvents()
        var (bytes, stoppedAt): (Int, Int64?) = (0, nil)
        var failure: MVCCError?
        if !table.isEmpty, first <= latestRevision {
            var sequence = RowSequence(self, from: first)
            try reading { () throws(BBoltError) in
                try rows.forEachRow(from: RevisionKey(Revision(main: first))) { key, _, row in
                    let main = key.revision.main
                    if main > latestRevision { return false }
                    cost.countRow(row.count)
                    guard cost.countKey(), !cost.isExceeded else { return false }
                    if bytes > Self.scanBytesMax, stoppedAt == nil { stoppedAt = main + 1 }
                    if let stoppedAt, main >= stoppedAt { return false }
                    let pair: StoredPair
                    do throws(MVCCError) {
                        guard let accepted = try sequence.accept(key, row, &cost) else { return true }
                        pair = accepted
                    } catch {
                        failure = error
                        return false
                    }
                    let (isDelete, isCreate) = (key.isTombstone, pair.version == 1)
                    let name = Bytes(copying: pair.key)
                    var (plain, withPrevious): (Int32?, Int32?) = (nil, nil)
                    table.forEach(watching: name) { watcher in
                        guard watcher.next == nil, main >= watcher.request.from,
                            !(isDelete ? watcher.request.skipsDeletes : watcher.request.skipsPuts)
                        else { return }
                        if main != watcher.lastRevision {
                            if watcher.revisions == Self.revisionsMax || watcher.bytes > Self.partBytesMax {
                                watcher.next = main
                                watchersWithRoom -= 1
                                if watchersWithRoom == 0 { stoppedAt = main }
                                return
                            }
                            watcher.revisions += 1
                            watcher.lastRevision = main
                        }
                        let wantsPrevious = watcher.request.wantsPrevious && !isCreate
                        let event: Int32
                        if let known = wantsPrevious ? withPrevious : plain {
                            event = known
                        } else {
                            var previous: Bytes?
                            if wantsPrevious {
                                do throws(MVCCError) { previous = try self.pair(name, before: main) } catch { failure = error }
                            }
                            event = events.add(row, isDelete: isDelete, modRevision: main, previous: previous)
                            if wantsPrevious { withPrevious = event } else { plain = event }
                        }
                        watcher.events.append(event)
                        watcher.bytes += events.size(of: event)
                        bytes += events.size(of: event)
                    }
                    return failure == nil
                }
            }
            if let failure { throw failure }
            try cost.check()
            try sequence.end(before: Revision(main: stoppedAt ?? latestRevision + 1), &cost)
        }
        return watchers.map { watcher in
            if watcher.request.from < compactRevision { return HistoryPart(next: watcher.request.from, isCompacted: true) }
            let next = max(watcher.next ?? stoppedAt ?? (latestRevision + 1), watcher.request.from)
            if watcher.events.isEmpty { return HistoryPart(next: next) }
            guard let joined = events.joined(watcher.events, bytesMax: Self.scanBytesMax) else {
                return HistoryPart(next: watcher.request.from, isPostponed: true)
            }
            return HistoryPart(events: joined.bytes, ends: joined.ends, next: next)
        }
    }
}

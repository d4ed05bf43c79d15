// Collects the past events of watchers from rows, which it gets in the order of their revisions.

import EtcdBackend
import EtcdBase

struct HistoryScan {
    /// The maximal number of revisions in one response, as in etcd.
    static let revisionsMax: Int = 1000
    /// How many bytes of events one watcher's response may have at most.
    private static let partBytesMax: Int = 4 << 20

    /// What an event takes in memory besides its bytes.
    private static let eventOverheadBytes: Int = 96

    /// The events of one watcher in one revision.
    fileprivate struct RevisionEvents {
        var rows: ClosedRange<Revision> = Revision(main: 0)...Revision(main: 0)
        var count: Int = 0
        var bytes: Int = 0
        /// False once they are only measured.
        var areKept: Bool = true
    }

    /// Stands for all equal requests.
    final class Watcher: WatchTableMember {
        let range: KeyRange
        let request: HistoryRequest
        /// The number of the first of these requests.
        let position: Int
        var slot: Int = 0
        /// The watcher's events, as numbers in `SharedEvents`.
        fileprivate var events: [Int32] = []
        fileprivate var bytes: Int = 0
        fileprivate var requestCount: Int = 0
        /// Those of the newest revision so far.
        fileprivate var last: RevisionEvents = RevisionEvents()
        fileprivate var revisions: Int = 0
        /// The first revision that this response leaves to the next one.
        var end: Int64 = .max
        fileprivate(set) var isFull: Bool = false

        init(position: Int, _ request: HistoryRequest) {
            self.position = position
            range = request.range
            self.request = request
        }
    }

    private let view: StoreView
    private let bytesMax: Int
    /// The share of each watcher, so that those which are far behind leave room for the others. A response may exceed it by one
    /// revision, because revisions are not split.
    private let partBytes: Int
    private let revisionBytesMax: Int
    /// The memory that the events of the newest revision take.
    private var kept: (main: Int64, bytes: Int) = (0, 0)
    private var all: [Watcher] = []
    /// The position in `all` for each request.
    private var positions: [Int] = []
    private var table: WatchTable<Watcher> = WatchTable()
    private var events: SharedEvents = SharedEvents()
    private var bytes: Int = 0
    private(set) var openCount: Int = 0
    /// The first revision that any watcher needs.
    private(set) var first: Int64 = .max
    /// The first revision that the scan leaves to the next one.
    private(set) var end: Int64

    /// - Parameters:
    ///   - bytesMax: of all responses together. They may exceed this by one revision.
    ///   - revisionBytesMax: the further events of a revision are only measured, for the watchers that allow pieces.
    init(_ view: StoreView, _ requests: [HistoryRequest], bytesMax: Int, revisionBytesMax: Int) {
        (self.view, self.bytesMax, self.revisionBytesMax) = (view, bytesMax, revisionBytesMax)
        partBytes = min(Self.partBytesMax, bytesMax / 2 / max(1, requests.count))
        var known: [HistoryRequest: Int] = [:]
        for (number, request) in requests.enumerated() {
            let position: Int = known[request] ?? all.count
            if position == all.count {
                known[request] = position
                all.append(Watcher(position: number, request))
            }
            all[position].requestCount += 1
            positions.append(position)
        }
        end = view.latestRevision + 1
        for watcher in open {
            table.insert(watcher)
            openCount += 1
            first = min(first, watcher.request.from)
        }
    }

    /// The watchers whose responses have room.
    var open: [Watcher] { all.filter { !$0.isFull && $0.request.from >= view.compactRevision } }

    /// - Parameter pair: the fields of `row`.
    /// - Returns: whether the row is an event of any watcher.
    mutating func take(
        _ key: RevisionKey, _ row: UnsafeRawBufferPointer, _ pair: StoredPair, _ cost: inout ReadCost
    ) throws(MVCCError) -> Bool {
        let (main, isDelete, isCreate) = (key.revision.main, key.isTombstone, pair.version == 1)
        if kept.main != main { kept = (main, 0) }
        let (name, isLarge): (Bytes, Bool) = (Bytes(copying: pair.key), kept.bytes > revisionBytesMax)
        var (plain, withPrevious): (Int32?, Int32?) = (nil, nil)
        var (stored, isRead, isEvent): (Bytes?, Bool, Bool) = (nil, false, false)
        var failure: MVCCError?
        let table: WatchTable<Watcher> = table
        table.forEach(watching: name) { watcher in
            guard main >= watcher.request.from, main < watcher.end, watcher.request.wants(isDelete: isDelete), hasRoom(watcher, for: main),
                !isLarge || !watcher.request.allowsPieces || beginsToMeasure(watcher, main)
            else { return }
            isEvent = true
            let wantsPrevious: Bool = watcher.request.wantsPrevious && !isCreate
            if wantsPrevious, !exchange(&isRead, with: true) {
                do throws(MVCCError) { stored = try view.pair(name, before: main) } catch { failure = error }
                cost.countRow(stored?.count ?? 0)
            }
            let previous: Bytes? = wantsPrevious ? stored : nil
            let size: Int = eventBytes(rowBytes: row.count, isDelete: isDelete, modRevision: main, previous: previous)
            watcher.last.rows = (watcher.last.count == 0 ? key.revision : watcher.last.rows.lowerBound)...key.revision
            watcher.last.count += 1
            watcher.last.bytes += size
            watcher.bytes += size
            bytes += size * watcher.requestCount
            guard watcher.last.areKept else { return }
            let known: Int32? = wantsPrevious ? withPrevious : plain
            let event: Int32 = known ?? events.add(row, isDelete: isDelete, modRevision: main, previous: previous)
            if wantsPrevious { withPrevious = event } else { plain = event }
            watcher.events.append(event)
            kept.bytes += MemoryLayout<Int32>.stride + (known == nil ? size + Self.eventOverheadBytes : 0)
        }
        if let failure { throw failure }
        if bytes > bytesMax { end = min(end, main + 1) }
        return isEvent
    }

    /// Drops the watcher's events of a revision that has turned out to be large. Such a revision gets a response of its own.
    /// - Returns: false if the watcher has earlier events, so that its response ends before the revision.
    private mutating func beginsToMeasure(_ watcher: Watcher, _ main: Int64) -> Bool {
        guard watcher.last.areKept else { return true }
        watcher.events.removeLast(watcher.last.count)
        watcher.last.areKept = !watcher.events.isEmpty
        if watcher.last.areKept { close(watcher, before: main) }
        return !watcher.last.areKept
    }

    private mutating func hasRoom(_ watcher: Watcher, for main: Int64) -> Bool {
        if watcher.last.count > 0, main == watcher.last.rows.upperBound.main { return true }
        guard watcher.revisions < Self.revisionsMax, watcher.bytes <= partBytes, watcher.last.areKept else {
            close(watcher, before: main)
            return false
        }
        watcher.revisions += 1
        watcher.last = RevisionEvents()
        return true
    }

    private mutating func close(_ watcher: Watcher, before main: Int64) {
        watcher.end = main
        watcher.isFull = true
        openCount -= 1
        if openCount == 0 { end = main }
    }

    /// The responses, in the order of the requests.
    mutating func finish() -> [HistoryPart] {
        let parts: [HistoryPart] = all.map { watcher in
            if watcher.request.from < view.compactRevision { return HistoryPart(next: watcher.request.from, isCompacted: true) }
            let next: Int64 = max(min(watcher.end, end), watcher.request.from)
            if case let last = watcher.last, !last.areKept {
                let rest = ResponseRest(.events(EventCursor(watcher.request, rows: last.rows, view)), elementBytes: last.bytes)
                return HistoryPart(next: next, rest: (rest, last.count))
            }
            if watcher.events.isEmpty { return HistoryPart(next: next) }
            guard let joined = events.joined(watcher.events, bytesMax: bytesMax) else {
                return HistoryPart(next: watcher.request.from, isPostponed: true)
            }
            return HistoryPart(events: joined.bytes, ends: joined.ends, next: next)
        }
        return positions.map { parts[$0] }
    }
}

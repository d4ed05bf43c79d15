// Collects the past events of watchers from rows, which it gets in the order of their revisions.

import EtcdBackend
import EtcdBase

struct HistoryScan {
    /// The maximal number of revisions in one response, as in etcd.
    static let revisionsMax: Int = 1000
    /// How many bytes of events one watcher's response may have at most.
    private static let partBytesMax: Int = 4 << 20

    final class Watcher: WatchTableMember {
        let range: KeyRange
        let request: HistoryRequest
        /// The number of the request.
        let position: Int
        var slot: Int = 0
        /// The watcher's events, as numbers in `SharedEvents`.
        fileprivate var events: [Int32] = []
        fileprivate var bytes: Int = 0
        fileprivate var lastRevision: Int64 = 0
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
    private let all: [Watcher]
    private var table: WatchTable<Watcher> = WatchTable()
    private var events: SharedEvents = SharedEvents()
    private var bytes: Int = 0
    private(set) var openCount: Int = 0
    /// The first revision that any watcher needs.
    private(set) var first: Int64 = .max
    /// The first revision that the scan leaves to the next one.
    private(set) var end: Int64

    /// - Parameter bytesMax: of all responses together. They may exceed this by one revision.
    init(_ view: StoreView, _ requests: [HistoryRequest], bytesMax: Int) {
        self.view = view
        self.bytesMax = bytesMax
        partBytes = min(Self.partBytesMax, bytesMax / 2 / max(1, requests.count))
        all = requests.enumerated().map { Watcher(position: $0.offset, $0.element) }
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
    mutating func take(_ key: RevisionKey, _ row: UnsafeRawBufferPointer, _ pair: StoredPair) throws(MVCCError) -> Bool {
        let (main, isDelete, isCreate) = (key.revision.main, key.isTombstone, pair.version == 1)
        let name = Bytes(copying: pair.key)
        var (plain, withPrevious): (Int32?, Int32?) = (nil, nil)
        var failure: MVCCError?
        let table: WatchTable<Watcher> = table
        table.forEach(watching: name) { watcher in
            guard main >= watcher.request.from, main < watcher.end, !(isDelete ? watcher.request.skipsDeletes : watcher.request.skipsPuts),
                hasRoom(watcher, for: main)
            else { return }
            let wantsPrevious: Bool = watcher.request.wantsPrevious && !isCreate
            let event: Int32
            if let known = wantsPrevious ? withPrevious : plain {
                event = known
            } else {
                var previous: Bytes?
                if wantsPrevious {
                    do throws(MVCCError) { previous = try view.pair(name, before: main) } catch { failure = error }
                }
                event = events.add(row, isDelete: isDelete, modRevision: main, previous: previous)
                if wantsPrevious { withPrevious = event } else { plain = event }
            }
            watcher.events.append(event)
            watcher.bytes += events.size(of: event)
            bytes += events.size(of: event)
        }
        if let failure { throw failure }
        if bytes > bytesMax { end = min(end, main + 1) }
        return plain != nil || withPrevious != nil
    }

    private mutating func hasRoom(_ watcher: Watcher, for main: Int64) -> Bool {
        if main == watcher.lastRevision { return true }
        if watcher.revisions < Self.revisionsMax, watcher.bytes <= partBytes {
            watcher.revisions += 1
            watcher.lastRevision = main
            return true
        }
        watcher.end = main
        watcher.isFull = true
        openCount -= 1
        if openCount == 0 { end = main }
        return false
    }

    /// The responses, in the order of the requests.
    mutating func finish() -> [HistoryPart] {
        all.map { watcher in
            if watcher.request.from < view.compactRevision { return HistoryPart(next: watcher.request.from, isCompacted: true) }
            let next: Int64 = max(min(watcher.end, end), watcher.request.from)
            if watcher.events.isEmpty { return HistoryPart(next: next) }
            guard let joined = events.joined(watcher.events, bytesMax: bytesMax) else {
                return HistoryPart(next: watcher.request.from, isPostponed: true)
            }
            return HistoryPart(events: joined.bytes, ends: joined.ends, next: next)
        }
    }
}

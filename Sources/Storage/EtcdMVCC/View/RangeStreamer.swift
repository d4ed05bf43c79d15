// RangeStream: one large read, split into parts that fit into a message, all at the revision of the first.

import EtcdBBolt
import EtcdBackend
import EtcdBase
package import EtcdMessages
import EtcdWireFormat

package struct RangeStreamer: Sendable {
    /// The number of keys in the first part. Later parts have twice as many as the one before, until they are large enough.
    private static let firstLimit: Int64 = 10

    private let request: RangeRequest
    private let revision: Int64
    /// The current revision of the store when the stream began. The header of the last part contains it, even if the
    /// stream reads an older revision.
    private let headerRevision: Int64
    private var nextKey: Bytes
    private var limit = Self.firstLimit
    private var sent: Int64 = 0
    private let targetSize: Int
    /// The number of keys in the range. It is computed only once, because for an old revision this scans all keys.
    private var total: Int?
    package private(set) var isFinished = false

    /// - Parameters:
    ///   - request: must be in the order of keys.
    ///   - targetSize: the largest size of a part with several pairs, in bytes, from `--max-request-bytes`.
    package init(_ request: RangeRequest, on view: StoreView, targetSize: Int) throws(MVCCError) {
        self.request = request
        self.targetSize = targetSize
        revision = try view.resolve(request.revision)
        headerRevision = view.currentRevision
        nextKey = request.key
    }

    /// The next part, an encoded `RangeResponse`. Only the last one has the fields `count` and `more`, and the header.
    /// - Parameter head: writes the header of the last part; nil omits it.
    package mutating func next(on view: StoreView, head: MessageHead? = nil) throws(MVCCError) -> RangeResult {
        var cost = ReadCost()
        if total == nil { total = try view.count(request.range, at: revision, cost: &cost) }
        if request.countOnly { return last(RangeResponse(), head) }
        let left = request.limit > 0 ? request.limit - sent : Int64.max
        var piece = request
        piece.key = nextKey
        piece.revision = revision
        // A negative limit means no limit. As in etcd, the parts then do not begin small.
        let wanted: Int64 = request.limit < 0 ? .max : min(limit, left)
        piece.limit = max(1, try view.pairs(of: piece, upTo: wanted, fitting: targetSize, cost: &cost).count)
        let reply = try view.range(piece, head: nil, cost: &cost, countsAll: false)
        guard let response = try? RangeResponse(decoding: reply.body) else { throw .corruptRow(Revision(main: revision)) }
        sent += Int64(response.kvs.count)
        if let last = response.kvs.last, let pair = try? KeyValue(decoding: last) {
            nextKey = Bytes(pair.key.array + [0])
        }
        if request.isSingle || !response.more || sent == request.limit {
            return last(RangeResponse(kvs: response.kvs, more: response.more), head)
        }
        limit = max(limit, 2 * Int64(response.kvs.count))
        // The pairs come first, so that they need no copy.
        let endingBytes: Int = RangeResponse(more: response.more, count: response.count).encoded().count
        return RangeResult(body: reply.body[0..<reply.body.count - endingBytes], revision: headerRevision, pairCount: response.kvs.count)
    }

    private mutating func last(_ response: RangeResponse, _ head: MessageHead?) -> RangeResult {
        isFinished = true
        var response = response
        response.count = Int64(total ?? 0)
        let fields = response.encoded()
        guard let head else { return RangeResult(body: fields, revision: headerRevision, pairCount: response.kvs.count) }
        var writer = head.begin(revision: headerRevision, capacity: fields.count)
        writer.append(fields)
        return RangeResult(body: writer.bytes, revision: headerRevision, pairCount: response.kvs.count)
    }
}

extension RangeRequest {
    fileprivate var isSingle: Bool { rangeEnd.isEmpty }
}

extension StoreView {
    /// Whether the whole response to a request in the order of keys has at most `bytes`, and is quickly read.
    package func fits(_ request: RangeRequest, into bytes: Int, cost: inout ReadCost) -> Bool {
        if request.countOnly { return true }
        return (try? pairs(of: request, upTo: request.limit > 0 ? request.limit : .max, fitting: bytes, cost: &cost).areAll) ?? false
    }

    /// How many of the first `limit` pairs of a range fit into `bytes`. The index knows the size of most rows.
    fileprivate func pairs(
        of request: RangeRequest, upTo limit: Int64, fitting bytes: Int, cost: inout ReadCost
    ) throws(MVCCError) -> (count: Int64, areAll: Bool) {
        let revision: Int64 = try resolve(request.revision)
        var (count, left): (Int64, Int) = (0, bytes)
        var failure: MVCCError?
        // Keys that are not counted yet, from the first one whose row must be read on. Such rows come from the disk together.
        var waiting: [(revision: Revision, bytes: Int?)] = []
        func add(_ size: Int) -> Bool {
            left -= size + Self.rowOverhead
            if left >= 0 { count += 1 }
            return left >= 0 && count < limit
        }
        func addWaiting() -> Bool {
            defer { waiting.removeAll(keepingCapacity: true) }
            do throws(MVCCError) {
                var reader: RowReader = try rowReader()
                for (position, row) in waiting.enumerated() {
                    reader.willRead(position, of: waiting.count) { waiting[$0].revision }
                    // The read itself reports a missing row.
                    var size: Int = row.bytes ?? 0
                    if row.bytes == nil {
                        _ = try reading { () throws(BBoltError) in try reader.withValue(at: row.revision) { size = $0.count } }
                    }
                    if !add(size) { return false }
                }
                return true
            } catch {
                failure = error
                return false
            }
        }
        index.forEach(request.range) { key, history in
            guard cost.countKey() else { return false }
            guard let mark = history.revision(at: revision) else { return true }
            if request.keysOnly { return add(key.count + Self.revisionFieldBytes) }
            let size: Int? = history.rowBytes > 0 && mark == history.latest.revision ? Int(history.rowBytes) : nil
            if let size, waiting.isEmpty { return add(size) }
            waiting.append((mark, size))
            return waiting.count < min(Int64(LookupReadAhead.keysMax), limit - count) || addWaiting()
        }
        if !waiting.isEmpty, !cost.isExceeded { _ = addWaiting() }
        if let failure { throw failure }
        try cost.check()
        return (count, left >= 0)
    }

    /// The most that a pair without a value has besides its key.
    static let revisionFieldBytes: Int = 48
}

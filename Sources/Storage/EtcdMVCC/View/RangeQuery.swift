// Responses to a `RangeRequest`, with limits, filters and sort orders applied as in etcd, including its quirks.
//
// The key index chooses the rows wherever it can. They are then copied from the file into the response without being decoded.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
package import EtcdMessages
import EtcdWireFormat

package struct RangeResult: Sendable {
    /// The encoded `RangeResponse`. It has no header if the request was made without a `MessageHead`.
    package var body: Bytes
    /// The revision of the store for the header.
    package var revision: Int64
    /// The number of pairs in the response.
    package var pairCount: Int
    /// What follows `body`; nil if that is the whole response.
    package var rest: ResponseRest?

    package var messageBytes: Int { body.count + (rest?.bytes ?? 0) }
}

extension RangeRequest {
    package var range: KeyRange { KeyRange(key: key, end: rangeEnd) }

    package var hasRevisionFilter: Bool {
        minModRevision != 0 || maxModRevision != 0 || minCreateRevision != 0 || maxCreateRevision != 0
    }

    /// - Parameter createRevision: nil if it is not known, and so may match.
    func matchesFilters(modRevision: Int64, createRevision: Int64?) -> Bool {
        (maxModRevision == 0 || modRevision <= maxModRevision)
            && (minModRevision == 0 || modRevision >= minModRevision)
            && (maxCreateRevision == 0 || createRevision ?? .min <= maxCreateRevision)
            && (minCreateRevision == 0 || createRevision ?? .max >= minCreateRevision)
    }

    /// For a request that is not sorted by key, the number of keys to read: one more than the limit, to find out if there are more.
    /// 0 means all. As in etcd, order NONE sorts only these keys.
    var readLimit: Int {
        if sortOrder != .none || hasRevisionFilter || limit <= 0 { return 0 }
        return limit < Int64(Int.max) ? Int(limit) + 1 : 0
    }
}

extension Store {
    /// What `StoreView.size` returns for the current pair of one key, without the cost of a view.
    /// - Returns: nil for other requests, and if the index does not know the size.
    package func knownSize(of request: RangeRequest, cost: inout ReadCost) -> Int? {
        guard request.rangeEnd.isEmpty, request.revision == 0 else { return nil }
        guard let row = index.latestRow(of: request.key) else { return 0 }
        guard !row.isLive || row.bytes > 0, cost.countKey() else { return nil }
        return row.isLive ? Int(row.bytes) + StoreView.rowOverhead : 0
    }
}

extension StoreView {
    /// - Parameter head: writes the header of the response; nil omits it.
    /// - Throws: `compacted`, `futureRevision`, or an error of the backend.
    package func range(_ request: RangeRequest, head: MessageHead? = nil) throws(MVCCError) -> RangeResult {
        var cost = ReadCost()
        return try range(request, head: head, cost: &cost)
    }

    /// The complete response to a plain read of one key, which is the most common request.
    /// - Returns: nil if the request has other options.
    package func rangeSingle(_ request: RangeRequest, head: MessageHead) throws(MVCCError) -> RangeResult? {
        guard request.rangeEnd.isEmpty, !request.countOnly, !request.keysOnly, !request.hasRevisionFilter,
            request.sortOrder == .none, request.sortTarget == .key
        else { return nil }
        let revision = try resolve(request.revision)
        guard let mark = index.history(of: request.key)?.mark(at: revision) else {
            return RangeResult(body: head.begin(revision: currentRevision, capacity: 0).bytes, revision: currentRevision, pairCount: 0)
        }
        var response = Bytes()
        try withRow(mark) { row in
            var encoder = RangeResponseEncoder(
                header: nil, into: head.begin(revision: currentRevision, capacity: row.count + Self.rowOverhead + Self.responseOverhead))
            encoder.append(encoded: row)
            response = encoder.finish(more: false, count: 1).bytes
        }
        return RangeResult(body: response, revision: currentRevision, pairCount: 1)
    }

    /// - Parameters:
    ///   - cost: limits how much the read may examine. Beyond that it throws `costExceeded`.
    ///   - countsAll: false for the parts of a stream, because `RangeStreamer` counts the keys once.
    package func range(
        _ request: RangeRequest, head: MessageHead?, cost: inout ReadCost, countsAll: Bool = true
    ) throws(MVCCError) -> RangeResult {
        let revision = try resolve(request.revision)
        let range = request.range
        if request.countOnly {
            let count = try count(range, at: revision, cost: &cost)
            var encoder = RangeResponseEncoder(header: nil, into: begin(head, capacity: Self.responseOverhead))
            return finish(&encoder, 0, more: false, count: count)
        }
        if request.sortTarget == .key { return try inKeyOrder(request, at: revision, head, countsAll, &cost) }
        if let response = try selectInIndex(request, at: revision, head, &cost) { return response }
        let (found, count) = try revisions(range, at: revision, limit: request.readLimit, cost: &cost)
        return try select(found, request, count, head, &cost)
    }

    /// The total size of the pairs in a range, in bytes. This is the size of a response without limit and filter.
    /// - Throws: `costExceeded` if the range has too many keys, or the same errors as `range`.
    package func size(of request: RangeRequest, cost: inout ReadCost) throws(MVCCError) -> Int {
        let revision = try resolve(request.revision)
        var bytes = 0
        var unknown: [Revision] = []
        index.forEach(request.range) { _, history in
            guard cost.countKey() else { return false }
            guard let mark = history.revision(at: revision) else { return true }
            if history.rowBytes > 0, mark == history.latest.revision {
                bytes += Int(history.rowBytes) + Self.rowOverhead
            } else {
                unknown.append(mark)
            }
            return true
        }
        try cost.check()
        for mark in unknown {
            let isFound = try reading { () throws(BBoltError) in
                try rows.withValue(at: mark) { bytes += $0.count + Self.rowOverhead }
            }
            guard isFound else { throw damageLog.record(.corruptRow(mark)) }
        }
        return bytes
    }

    private func begin(_ head: MessageHead?, capacity: Int) -> WireWriter {
        head?.begin(revision: currentRevision, capacity: capacity) ?? WireWriter(capacity: capacity)
    }

    /// Returns the response and removes it from `encoder`. If both referred to it, the next change would copy the response, which
    /// may have many megabytes.
    private func finish(_ encoder: inout RangeResponseEncoder, _ pairs: Int, more: Bool, count: Int) -> RangeResult {
        var whole = RangeResponseEncoder(header: nil)
        swap(&whole, &encoder)
        let writer = (consume whole).finish(more: more, count: Int64(count))
        return RangeResult(body: writer.bytes, revision: currentRevision, pairCount: pairs)
    }

    /// Creates a response with the rows of `found`, up to the limit. A row is an encoded `KeyValue`, so it is copied as it is.
    private func stream(
        _ found: [RevisionMark], _ request: RangeRequest, _ count: Int, _ head: MessageHead?, _ cost: inout ReadCost
    ) throws(MVCCError) -> RangeResult {
        let shown = request.limit > 0 ? min(found.count, Int(clamping: request.limit)) : found.count
        var output: PairOutput = output(head, cost)
        var reader = try rowReader()
        for (position, mark) in found[..<shown].enumerated() {
            reader.willRead(position, of: shown) { found[$0].revision }
            try withRow(mark, from: &reader) { row in
                cost.countRow(row.count + Self.rowOverhead)
                if !cost.isExceeded, !cost.onlyMeasures { output.add(row, expected: shown - position) }
            }
            try cost.check()
        }
        try cost.checkAllowance()
        return RangeResult(body: output.finish(more: found.count > shown, count: count).bytes, revision: currentRevision, pairCount: shown)
    }

    /// Bytes for the tag and length of each row, and for the fields `more` and `count` at the end.
    static let rowOverhead = 6, responseOverhead = RangeResponseEncoder.tailBytes

    private func output(_ head: MessageHead?, _ cost: ReadCost) -> PairOutput {
        let allowance: ResponseAllowance = cost.allowance
        return PairOutput(
            into: begin(head, capacity: allowance.expectedBytes > 0 ? allowance.bytes : Self.responseOverhead),
            bytesMax: max(0, allowance.bytes - cost.bytes))
    }

    /// Builds the response as far as the allowance goes, and measures the rest.
    private func inKeyOrder(
        _ request: RangeRequest, at revision: Int64, _ head: MessageHead?, _ countsAll: Bool, _ cost: inout ReadCost
    ) throws(MVCCError) -> RangeResult {
        var cursor: PairCursor = PairCursor(request, at: revision)
        var first: PairOutput = output(head, cost)
        try cursor.read(self, into: &first, &cost)
        var (end, later): (PairCursor, PairOutput) = (cursor, PairOutput())
        try end.read(self, into: &later, &cost)
        if !cost.allowance.allowsPieces { try cost.checkAllowance() }
        let pairs: Int = first.pairs + later.pairs
        let isCounted: Bool = !countsAll || !end.hasMore && !request.hasRevisionFilter
        let count: Int = try isCounted ? pairs : count(request.range, at: revision, cost: &cost)
        guard later.pairs > 0 else {
            return RangeResult(body: first.finish(more: end.hasMore, count: count).bytes, revision: currentRevision, pairCount: pairs)
        }
        let rest: ResponseRest = ResponseRest(
            .pairs(cursor), elementBytes: later.bytes, tail: later.finish(more: end.hasMore, count: count).bytes)
        return RangeResult(body: first.finish().bytes, revision: currentRevision, pairCount: pairs, rest: rest)
    }

    /// Filters and sorts without reading rows.
    /// - Returns: nil if the index does not know enough.
    private func selectInIndex(
        _ request: RangeRequest, at revision: Int64, _ head: MessageHead?, _ cost: inout ReadCost
    ) throws(MVCCError) -> RangeResult? {
        guard var selection = IndexSelection(request) else { return nil }
        let readLimit: Int = request.readLimit
        var (seen, wantsMore): (Int, Bool) = (0, true)
        index.forEach(request.range) { key, history in
            guard cost.countKey() else { return false }
            guard let mark = history.mark(at: revision) else { return true }
            seen += 1
            wantsMore = selection.offer(key, mark, history) && seen != readLimit
            return wantsMore && selection.memoryBytes <= cost.allowance.bytes
        }
        try cost.check()
        if selection.lacksDetails { return nil }
        if selection.memoryBytes > cost.allowance.bytes { throw .exceedsMemory(bytes: selection.memoryBytes) }
        let count: Int = try wantsMore ? seen : count(request.range, at: revision, cost: &cost)
        let chosen: [IndexSelection.Choice] = selection.finish()
        guard request.keysOnly else { return try stream(chosen.map(\.mark), request, count, head, &cost) }
        let pairs: [Bytes] = chosen.prefix(request.limit > 0 ? Int(clamping: request.limit) : .max).compactMap(\.pair)
        let bytes: Int = pairs.reduce(0) { $0 + $1.count + Self.rowOverhead }
        cost.countRow(bytes)
        try cost.check()
        var encoder = RangeResponseEncoder(header: nil, into: begin(head, capacity: bytes + Self.responseOverhead))
        for pair in pairs { encoder.append(encoded: pair) }
        return finish(&encoder, pairs.count, more: chosen.count > pairs.count, count: count)
    }

    /// Reads and filters all rows, and returns the first ones in the requested order.
    private func select(
        _ found: [RevisionMark], _ request: RangeRequest, _ count: Int, _ head: MessageHead?, _ cost: inout ReadCost
    ) throws(MVCCError) -> RangeResult {
        var selection = PairSelection(request)
        var reader = try rowReader()
        for (position, mark) in found.enumerated() {
            reader.willRead(position, of: found.count) { found[$0].revision }
            var isPair = false
            try withRow(mark, from: &reader) { row in
                cost.countExaminedRow(row.count)
                isPair = selection.offer(row)
            }
            if !isPair { throw damageLog.record(.corruptRow(mark.revision)) }
            try cost.check()
            if selection.bytes > ReadCost.messageBytesMax { throw .costExceeded }
            if selection.memoryBytes > cost.allowance.bytes { throw .exceedsMemory(bytes: selection.memoryBytes) }
        }
        let pairs = selection.finish()
        var encoder = RangeResponseEncoder(
            header: nil, into: begin(head, capacity: selection.bytes + pairs.count * Self.revisionFieldBytes))
        for pair in pairs { encoder.append(pair) }
        return finish(&encoder, pairs.count, more: selection.count > pairs.count, count: count)
    }
}

// Reads the pairs of a range in the order of their keys, upwards or downwards. It holds no view, so it can go on in a later one.

import EtcdBackend
import EtcdBase
import EtcdMessages

struct PairCursor: Sendable {
    /// Receives an encoded pair, and about how many are to come, including this one. Returns whether the cursor should go on.
    typealias Receiver = (_ pair: UnsafeRawBufferPointer, _ expected: Int) -> Bool

    /// The keys that one walk of the index has passed.
    private struct Batch {
        /// The pairs whose rows have to be read.
        var marks: [RevisionMark] = []
        /// The keys after the batch; nil if there are none.
        var rest: KeyRange?
        /// Whether the limit ends the response after `marks`.
        var isCutOff: Bool = false
        var isPaused: Bool = false
    }

    /// The rows of a batch come from the disk together.
    private static let keysPerBatch: Int = 1024

    private let request: RangeRequest
    let revision: Int64
    private var rest: KeyRange?
    /// How many further pairs the limit allows.
    private var left: Int
    /// Whether the limit has cut off a pair.
    private(set) var hasMore: Bool = false

    init(_ request: RangeRequest, at revision: Int64) {
        (self.request, self.revision, rest) = (request, revision, request.range)
        left = request.limit > 0 ? Int(clamping: request.limit) : .max
    }

    private var isDescending: Bool { request.sortOrder == .descend }
    private var filtersCreations: Bool { request.minCreateRevision != 0 || request.maxCreateRevision != 0 }

    /// Passes the next pairs to `receiver`, until it returns false or none is left.
    mutating func read(_ view: StoreView, _ cost: inout ReadCost, _ receiver: Receiver) throws(MVCCError) {
        while let range = rest {
            var batch: Batch = walk(range, view, &cost, receiver)
            try cost.check()
            if !batch.marks.isEmpty { try readRows(&batch, range, view, &cost, receiver) }
            (rest, hasMore) = (batch.isCutOff ? nil : batch.rest, batch.isCutOff)
            if batch.isPaused { return }
        }
    }

    /// Pairs without values come from the index alone, as long as they are of their keys' current generations.
    private mutating func walk(_ range: KeyRange, _ view: StoreView, _ cost: inout ReadCost, _ receiver: Receiver) -> Batch {
        var batch: Batch = Batch()
        let (hasFilter, needsDetails): (Bool, Bool) = (request.hasRevisionFilter, request.keysOnly || filtersCreations)
        var (keys, allMatch): (Int, Bool) = (0, true)
        func offer(_ key: UnsafeRawBufferPointer, _ mark: RevisionMark, _ history: KeyHistory) {
            let details: (createRevision: Int64, version: Int64)? = needsDetails ? history.details(at: mark.revision) : nil
            if hasFilter, !request.matchesFilters(modRevision: mark.main, createRevision: details?.createRevision) { return }
            if details == nil, hasFilter, filtersCreations { allMatch = false }
            if allMatch, batch.marks.count == left { return batch.isCutOff = true }
            guard request.keysOnly, batch.marks.isEmpty, let details else { return batch.marks.append(mark) }
            batch.isPaused = !pass(key, details.createRevision, mark.main, details.version, &cost, receiver)
        }
        func visit(_ key: UnsafeRawBufferPointer, _ history: KeyHistory) -> Bool {
            guard cost.countKey() else { return false }
            if let mark = history.mark(at: revision) { offer(key, mark, history) }
            keys += 1
            if batch.isCutOff { return false }
            guard batch.isPaused || keys == Self.keysPerBatch else { return true }
            batch.rest = self.keys(after: key, in: range)
            return false
        }
        if request.sortOrder == .descend { view.index.forEachBackwards(range, visit) } else { view.index.forEach(range, visit) }
        return batch
    }

    private mutating func readRows(
        _ batch: inout Batch, _ range: KeyRange, _ view: StoreView, _ cost: inout ReadCost, _ receiver: Receiver
    ) throws(MVCCError) {
        let marks: [RevisionMark] = batch.marks
        let isPlain: Bool = !request.keysOnly && !filtersCreations
        let later: Int = request.hasRevisionFilter ? 0 : batch.rest.map(view.liveCount) ?? 0
        var reader: RowReader = try view.rowReader()
        for (position, mark) in marks.enumerated() {
            reader.willRead(position, of: marks.count) { marks[$0].revision }
            var (isPair, hasEnded): (Bool, Bool) = (true, false)
            let expected: Int = min(left, marks.count - position + later)
            try view.withRow(mark, from: &reader) { row in
                if isPlain {
                    batch.isPaused = !pass(row, expected: expected, &cost, receiver)
                    if !batch.isPaused { return }
                }
                guard let pair = StoredPair(row) else { return isPair = false }
                if !isPlain {
                    let matches: Bool = request.matchesFilters(modRevision: pair.modRevision, createRevision: pair.createRevision)
                    if !matches || request.keysOnly { cost.countExaminedRow(row.count) }
                    guard matches else { return }
                    if left == 0 { return (batch.isCutOff, hasEnded) = (true, true) }
                    batch.isPaused =
                        request.keysOnly
                        ? !pass(pair.key, pair.createRevision, pair.modRevision, pair.version, &cost, receiver)
                        : !pass(row, expected: expected, &cost, receiver)
                }
                if batch.isPaused { (batch.rest, batch.isCutOff, hasEnded) = (keys(after: pair.key, in: range), false, true) }
            }
            if !isPair { throw view.damageLog.record(.corruptRow(mark.revision)) }
            try cost.check()
            if hasEnded { return }
        }
    }

    /// A row is an encoded `KeyValue`, so it is passed on as it is.
    private mutating func pass(_ pair: UnsafeRawBufferPointer, expected: Int, _ cost: inout ReadCost, _ receiver: Receiver) -> Bool {
        left -= 1
        cost.countRow(pair.count + StoreView.rowOverhead)
        return !cost.isExceeded && receiver(pair, expected)
    }

    /// As in etcd, a pair without a value has no lease either.
    private mutating func pass(
        _ key: UnsafeRawBufferPointer, _ created: Int64, _ changed: Int64, _ version: Int64, _ cost: inout ReadCost, _ receiver: Receiver
    ) -> Bool {
        let pair: Bytes = KeyValue(key: Bytes(copying: key), createRevision: created, modRevision: changed, version: version).encoded()
        return pair.withUnsafeBytes { pass($0, expected: 1, &cost, receiver) }
    }

    /// Nil if there can be none.
    private func keys(after key: UnsafeRawBufferPointer, in range: KeyRange) -> KeyRange? {
        if range.isSingleKey { return nil }
        guard isDescending else { return KeyRange(key: Bytes(Array(key) + [0]), end: range.end) }
        // As an end, the lowest key would mean that there is no end.
        let end: Bytes = Bytes(copying: key)
        return end <= [0] ? nil : KeyRange(key: range.key, end: end)
    }
}

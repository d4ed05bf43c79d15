// Reads the pairs of a range in the order of their keys, upwards or downwards. It holds no view, so it can go on in a later one.

import EtcdBackend
import EtcdBase
import EtcdMessages

struct PairCursor: Sendable {
    /// The keys that one walk of the index has passed.
    private struct Batch {
        /// The pairs whose rows have to be read.
        var marks: [RevisionMark] = []
        /// The keys after the batch; nil if there are none.
        var rest: KeyRange?
        /// Whether the limit ends the response after `marks`.
        var isCutOff: Bool = false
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

    /// Adds the next pairs to `output`, until it is full or none is left.
    mutating func read(_ view: StoreView, into output: inout PairOutput, _ cost: inout ReadCost) throws(MVCCError) {
        // A new reader for each batch would request the same pages ahead again.
        var reader: RowReader?
        while let range = rest {
            let before: Int = output.pairs
            var batch: Batch = walk(range, view, &output, &cost)
            try cost.check()
            if !batch.marks.isEmpty {
                var rows: RowReader = if let kept = reader.take() { kept } else { try view.rowReader() }
                rows.expect(bytesMax: output.bytesMax ?? .max)
                try readRows(&batch, range, view, &rows, left: left - (output.pairs - before), &output, &cost)
                reader = rows
            }
            left -= output.pairs - before
            (rest, hasMore) = (batch.isCutOff ? nil : batch.rest, batch.isCutOff)
            if output.isFull { return }
        }
    }

    /// Pairs without values come from the index alone, as long as they are of their keys' current generations.
    private func walk(_ range: KeyRange, _ view: StoreView, _ output: inout PairOutput, _ cost: inout ReadCost) -> Batch {
        var batch: Batch = Batch()
        let (keysOnly, hasFilter, filtersCreations): (Bool, Bool, Bool) = (request.keysOnly, request.hasRevisionFilter, filtersCreations)
        let revision: Int64 = revision
        var (keys, left, allMatch): (Int, Int, Bool) = (0, left, true)
        func offer(_ key: UnsafeRawBufferPointer, _ mark: RevisionMark, _ history: KeyHistory) {
            let details: (createRevision: Int64, version: Int64)? = keysOnly || filtersCreations ? history.details(at: mark.revision) : nil
            if hasFilter, !request.matchesFilters(modRevision: mark.main, createRevision: details?.createRevision) { return }
            if filtersCreations, details == nil { allMatch = false }
            if allMatch, left == 0 { return batch.isCutOff = true }
            left -= 1
            guard keysOnly, batch.marks.isEmpty, let (created, version) = details else { return batch.marks.append(mark) }
            let size: Int = output.add(PairWithoutValue(key: key, createRevision: created, modRevision: mark.main, version: version))
            cost.countRow(size + StoreView.rowOverhead)
        }
        func visit(_ key: UnsafeRawBufferPointer, _ history: KeyHistory) -> Bool {
            guard cost.countKey() else { return false }
            if let mark = history.mark(at: revision) { offer(key, mark, history) }
            keys += 1
            if batch.isCutOff { return false }
            guard keys == Self.keysPerBatch || keysOnly && output.isFull else { return true }
            batch.rest = self.keys(after: key, in: range)
            return false
        }
        if isDescending { view.index.forEachBackwards(range, visit) } else { view.index.forEach(range, visit) }
        return batch
    }

    /// - Parameter left: how many further pairs the limit allows.
    private func readRows(
        _ batch: inout Batch, _ range: KeyRange, _ view: StoreView, _ reader: inout RowReader, left: Int, _ output: inout PairOutput,
        _ cost: inout ReadCost
    ) throws(MVCCError) {
        let marks: [RevisionMark] = batch.marks
        let isPlain: Bool = !request.keysOnly && !filtersCreations
        let later: Int = request.hasRevisionFilter || output.onlyMeasures ? 0 : batch.rest.map(view.liveCount) ?? 0
        var left: Int = left
        for (position, mark) in marks.enumerated() {
            reader.willRead(position, of: marks.count) { marks[$0].revision }
            var (isPair, hasEnded): (Bool, Bool) = (true, false)
            try view.withRow(mark, from: &reader) { row in
                func addRow() {
                    cost.countRow(row.count + StoreView.rowOverhead)
                    if !cost.isExceeded { output.add(row, expected: min(left, marks.count - position + later)) }
                }
                if isPlain {
                    addRow()
                    left -= 1
                    if !output.isFull { return }
                }
                guard let pair = StoredPair(row) else { return isPair = false }
                if !isPlain {
                    let matches: Bool = request.matchesFilters(modRevision: pair.modRevision, createRevision: pair.createRevision)
                    if !matches || request.keysOnly { cost.countExaminedRow(row.count) }
                    guard matches else { return }
                    if left == 0 { return (batch.isCutOff, hasEnded) = (true, true) }
                    if request.keysOnly { cost.countRow(output.add(pair.withoutValue) + StoreView.rowOverhead) } else { addRow() }
                    left -= 1
                }
                if output.isFull { (batch.rest, batch.isCutOff, hasEnded) = (keys(after: pair.key, in: range), false, true) }
            }
            if !isPair { throw view.damageLog.record(.corruptRow(mark.revision)) }
            try cost.check()
            if hasEnded { return }
        }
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

extension StoredPair {
    /// As in etcd, it has no lease either.
    fileprivate var withoutValue: PairWithoutValue {
        PairWithoutValue(key: key, createRevision: createRevision, modRevision: modRevision, version: version)
    }
}

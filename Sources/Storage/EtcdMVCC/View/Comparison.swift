// The comparisons of transactions with the current state.
//
// Every member evaluates the comparisons when it applies the transaction, on the thread that runs Raft. They must therefore be
// fast, and can pause. The index knows revisions and versions, and the scan of a range stops at the first key that decides the
// result. Rows are only read for values and leases, and are not copied.

import EtcdBackend
import EtcdBase
package import EtcdMessages

/// The progress of a comparison, which may have to look at many keys.
package struct CompareScan: Sendable {
    fileprivate let compare: Compare
    /// The keys that are left.
    fileprivate var range: KeyRange
    fileprivate var isEmpty = true

    package init(_ compare: Compare) {
        self.compare = compare
        range = KeyRange(key: compare.key, end: compare.rangeEnd)
    }
}

extension StoreView {
    /// Whether the comparison holds for every key in its range. If the range contains no keys, numbers are compared with 0, and
    /// a comparison of values is false, even with an empty value.
    package func holds(_ compare: Compare, cost: inout ReadCost) throws(MVCCError) -> Bool {
        var scan = CompareScan(compare)
        return try holds(&scan, cost: &cost)
    }

    /// Continues a comparison. If this throws `costExceeded`, another call continues after the keys that were compared. Each
    /// call compares at least one key if `cost` allows any.
    package func holds(_ scan: inout CompareScan, cost: inout ReadCost) throws(MVCCError) -> Bool {
        let compare = scan.compare
        var reader: RowReader?
        if !compare.needsOnlyIndex { reader = try rowReader() }
        var (isEmpty, holds) = (scan.isEmpty, true)
        var next: Bytes?
        var failure: MVCCError?
        index.forEach(scan.range, skipsDead: true) { key, history in
            guard cost.countKey() else {
                next = Bytes(copying: key)
                return false
            }
            guard let mark = history.mark(at: currentRevision) else { return true }
            isEmpty = false
            guard var rows = reader.take() else {
                holds = compare.accepts(createRevision: history.createRevision, modRevision: mark.main, version: history.version)
                return holds
            }
            var pair: Bool?
            defer { reader = rows }
            do throws(MVCCError) {
                try withRow(mark, from: &rows) { row in
                    cost.countRow(row.count)
                    pair = StoredPair(row).map { compare.accepts($0) }
                }
            } catch {
                failure = error
                return false
            }
            guard let pair else {
                failure = damageLog.record(.corruptRow(mark.revision))
                return false
            }
            holds = pair
            // The next key in order is this one with a zero byte added. It does not belong to a comparison of a single key.
            if cost.isExceeded, !compare.rangeEnd.isEmpty { next = Bytes(Array(key) + [0]) }
            return holds && !cost.isExceeded
        }
        if let failure { throw failure }
        if !holds { return false }
        if let next {
            (scan.range.key, scan.isEmpty) = (next, isEmpty)
            throw .costExceeded
        }
        if isEmpty { return compare.target != .value && compare.accepts(createRevision: 0, modRevision: 0, version: 0) }
        return true
    }
}

extension Compare {
    /// Whether the comparison reads no rows.
    package var needsOnlyIndex: Bool { target != .value && target != .lease }

    /// Compares the current state of a key.
    func accepts(latest history: KeyHistory?) -> Bool {
        guard let history, history.isLive else { return accepts(createRevision: 0, modRevision: 0, version: 0) }
        return accepts(createRevision: history.createRevision, modRevision: history.latest.main, version: history.version)
    }

    /// Compares a revision or a version, which the index knows. For a key that does not exist, all numbers are 0, also the lease.
    fileprivate func accepts(createRevision: Int64, modRevision: Int64, version: Int64) -> Bool {
        switch (target, targetUnion) {
        case (.create, .createRevision(let wanted)?): accepts(createRevision, wanted)
        case (.create, _): accepts(createRevision, 0)
        case (.mod, .modRevision(let wanted)?): accepts(modRevision, wanted)
        case (.mod, _): accepts(modRevision, 0)
        case (.version, .version(let wanted)?): accepts(version, wanted)
        case (.version, _): accepts(version, 0)
        case (.lease, .lease(let wanted)?): accepts(0, wanted)
        default: accepts(0, 0)
        }
    }

    fileprivate func accepts(_ pair: StoredPair) -> Bool {
        if target == .lease {
            if case .lease(let wanted)? = targetUnion { return accepts(pair.lease, wanted) }
            return accepts(pair.lease, 0)
        }
        var wanted = Bytes()
        if case .value(let value)? = targetUnion { wanted = value }
        return accepts(order: wanted.withUnsafeBytes { compareBytes(pair.value, $0) })
    }

    private func accepts(_ stored: Int64, _ wanted: Int64) -> Bool {
        accepts(order: stored < wanted ? -1 : stored > wanted ? 1 : 0)
    }

    private func accepts(order: Int) -> Bool {
        switch result {
        case .equal: order == 0
        case .notEqual: order != 0
        case .greater: order > 0
        case .less: order < 0
        default: true
        }
    }
}

// Takes a stored key index back to an earlier state of its database. A file returns to the commit before its last one if a meta page is
// damaged, and that is when checksums are needed most.

import EtcdBBolt
import EtcdBackend
import EtcdBase

struct RewoundIndex {
    private(set) var index: KeyIndex = KeyIndex()
    /// The revision of the database.
    private(set) var revision: Int64
    /// The leases of the keys whose latest change is now an earlier one.
    private(set) var leases: [LeaseAttachment] = []
    /// Whether rows were taken from the file, because a later compaction had removed them from the index.
    private(set) var hasRowsFromFile: Bool = false
    /// Set if a row is damaged that alone has the version and the lease of its key.
    private(set) var problem: MVCCError?

    /// - Parameter compacted: the compact revisions of the index and of the database.
    init(_ newer: KeyIndex, to reader: ReadTransaction, compacted: (index: Int64, database: Int64)) throws(MVCCError) {
        var known: ArraySlice<RevisionMark> = newer.sortedMarks { mark, _ in mark.main <= compacted.index }[...]
        var removed: [Bytes: [RevisionMark]] = [:]
        var newest: Int64 = max(1, compacted.database)
        try reader.forEachRow(after: nil) { (mark, value) throws(MVCCError) in
            newest = max(newest, mark.main)
            known = known.drop { $0.revision < mark.revision }
            guard mark.main <= compacted.index, known.first?.revision != mark.revision else { return true }
            guard let row = IndexRow(mark, value: value) else { throw .corruptRow(mark.revision) }
            removed[Bytes(copying: row.key), default: []].append(mark)
            return true
        }
        revision = newest
        hasRowsFromFile = !removed.isEmpty
        newer.forEachKey { key, history in
            let key: Bytes = Bytes(copying: key)
            var marks: [RevisionMark] = removed.removeValue(forKey: key) ?? []
            history.forEachMark { if $0.main <= newest { marks.append($0) } }
            add(key, marks, history, reader)
            return true
        }
        for (key, marks) in removed.sorted(by: { $0.key < $1.key }) { add(key, marks, nil, reader) }
    }

    private mutating func add(_ key: Bytes, _ marks: [RevisionMark], _ newer: KeyHistory?, _ reader: ReadTransaction) {
        guard let latest = marks.last else { return }
        var last: KeyHistory = KeyHistory(latest)
        if let newer, newer.latest == latest {
            last = newer
        } else if !latest.isTombstone {
            // SAFETY: Only the row's numbers are used after the closure, and not its key.
            if let row = reader.row(latest)?.withUnsafeBytes({ latest.matches($0) ? IndexRow(latest, value: $0) : nil }) {
                last = KeyHistory(latest, createRevision: row.createRevision, version: row.version, hasLease: row.lease != 0)
                if row.lease != 0 { leases.append(LeaseAttachment(key: key, lease: row.lease)) }
            } else {
                problem = problem ?? .corruptRow(latest.revision)
            }
        }
        let history: KeyHistory? = KeyHistory(
            older: marks.dropLast(), latest: latest, createRevision: last.createRevision, version: last.version, hasLease: last.hasLease)
        guard let history else { return problem = problem ?? .corruptRow(latest.revision) }
        key.withUnsafeBytes { index.update($0) { $0 = history } }
    }
}

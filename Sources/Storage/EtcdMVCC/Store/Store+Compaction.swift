// Compaction. Readers see it at once. The rows are then removed in slices, first from the index and then from the database
// file.

package import EtcdBackend
package import EtcdBase

extension Store {
    /// The number of keys that one slice examines. This takes about a millisecond.
    package static let keysPerSlice = 4000
    /// The number of rows that one slice removes from the index. This takes about another millisecond. A key with more
    /// revisions takes several slices.
    package static let rowsPerSlice = 4000
    /// The number of rows that one slice removes from the file if nothing is written. Go etcd commits equally many together.
    package static let rowsPerCommit = 1000

    /// Makes revisions below `revision` unreadable. The owner must then call `compactionSlice` until the compaction is done.
    package mutating func compact(_ revision: Int64, in backend: inout Backend) throws(MVCCError) {
        // Revision 0 is allowed if the store was never compacted. etcd accepts it, too, and then reports 0 as the compact
        // revision.
        if revision <= compactRevision { throw .compacted }
        if revision > currentRevision { throw .futureRevision }
        compactRevision = revision
        index.revisionEnds.removeFirst(index.endCount(before: revision))
        backend.put(.meta, key: MetaKey.scheduledCompactRevision, value: RevisionKey(Revision(main: revision)).bytes)
        // An unfinished compaction becomes part of this one. The index is scanned again from its start at the higher revision.
        // Rows that have already left the index must still be removed from the file.
        removal = Removal(revision: revision, rows: removal?.rows ?? DroppedRows())
    }

    /// Whether compacted rows still have to be removed.
    package var isCompacting: Bool { removal != nil }
    /// Whether some of them are still in the key index.
    package var isCompactingIndex: Bool { removal?.isIndexDone == false }

    /// Removes the next part of the compacted rows.
    ///
    /// A commit writes a new copy of every page that loses a row, and the old page is only free after the commit. The owner
    /// must therefore commit the removals of each slice before it calls for the next one. Otherwise the file would grow by the
    /// copies of all slices together.
    /// - Parameters:
    ///   - rowsMax: the maximal number of rows to remove; nil for a number that takes about a millisecond.
    ///   - end: rows from this revision on stay in the file for now; see `CompactionHash`.
    /// - Returns: the revision of the compaction if this slice has finished it, or else nil.
    package mutating func compactionSlice(in backend: inout Backend, rowsMax: Int? = nil, before end: Revision? = nil) -> Int64? {
        let slice = KeyIndex.Slice(keys: Self.keysPerSlice, rows: max(1, rowsMax ?? Self.rowsPerSlice))
        // The more is written, the longer each slice waits for its commit. With a fixed number, the writes would outrun the compaction.
        let rows = Self.rowsPerCommit + min(removal?.addedRows ?? 0, Self.rowsPerSlice)
        return compactionSlice(slice, removing: max(1, rowsMax ?? rows), before: end, in: &backend)
    }

    mutating func compactionSlice(
        _ slice: KeyIndex.Slice, removing rowsMax: Int, before end: Revision? = nil, in backend: inout Backend
    ) -> Int64? {
        guard var work = removal else { return nil }
        removal = nil
        work.addedRows = 0
        if !work.isIndexDone {
            let (start, revision) = (work.next, work.revision)
            var unconfirmed = unconfirmed
            let progress = index.compact(from: start, at: revision, slice) { mark in
                work.rows.append(mark)
                unconfirmed.add(-1, at: mark.main)
            }
            self.unconfirmed = unconfirmed
            if case .more(let next) = progress { work.next = next } else { work.isIndexDone = true }
        }
        if work.isIndexDone {
            let rows = work.rows.take(rowsMax, before: end)
            compactedRows += UInt64(rows.count)
            for row in rows { backend.removeRevision(row.rowKey) }
        }
        guard work.isIndexDone, work.rows.isEmpty else {
            removal = work
            return nil
        }
        backend.put(.meta, key: MetaKey.finishedCompactRevision, value: RevisionKey(Revision(main: work.revision)).bytes)
        return work.revision
    }
}

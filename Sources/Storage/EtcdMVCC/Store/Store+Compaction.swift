// Compaction. Readers see it at once. The rows are then removed in slices, first from the index and then from the database
// file. If they would take too much memory on that way, this is repeated for one range of revisions after the other.

package import EtcdBackend
package import EtcdBase

extension Store {
    struct Removal {
        enum Stage {
            case new
            case dividing(CompactionRanges)
            /// With the key to continue with; nil at the beginning.
            case index(next: Bytes?)
            case file
        }

        var stage: Stage = .new
        /// The compact revision when the work began.
        var revision: Int64 = 0
        /// The ends of the current range and of the later ones, without the last.
        var ends: ArraySlice<Revision> = []
        /// Rows that have left the index, but not the file.
        var rows: DroppedRows = DroppedRows()
        /// The number of rows that were written since the last slice.
        var addedRows: Int = 0
    }

    /// However little memory is free, a range may take this part of the index's size. Each range costs a pass over all keys.
    private static let rangeDivisor: Int = 32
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
        // An unfinished compaction goes on first. If it began again, frequent compactions would never get to remove a row.
        if removal == nil { removal = Removal() }
    }

    /// Whether compacted rows still have to be removed.
    package var isCompacting: Bool { removal != nil }
    /// Whether the next slice works on the key index.
    package var isCompactingIndex: Bool { if case .file? = removal?.stage { false } else { isCompacting } }

    /// Removes the next part of the compacted rows.
    ///
    /// A commit writes a new copy of every page that loses a row, and the old page is only free after the commit. The owner
    /// must therefore commit the removals of each slice before it calls for the next one. Otherwise the file would grow by the
    /// copies of all slices together.
    /// - Parameters:
    ///   - rowsMax: the maximal number of rows to remove; nil for a number that takes about a millisecond.
    ///   - end: rows from this revision on stay in the file for now; see `CompactionHash`.
    ///   - bytesMax: about how much memory the rows may take between the index and the file; nil for any.
    ///   - readable: nothing is removed that a read at this revision needs. It was not compacted when it was first passed.
    /// - Returns: the compact revision if this slice has finished all compactions, or else nil.
    package mutating func compactionSlice(
        in backend: inout Backend, rowsMax: Int? = nil, before end: Revision? = nil, bytesMax: Int? = nil, keeping readable: Int64? = nil
    ) -> Int64? {
        let slice = KeyIndex.Slice(keys: Self.keysPerSlice, rows: max(1, rowsMax ?? Self.rowsPerSlice))
        // The more is written, the longer each slice waits for its commit. With a fixed number, the writes would outrun the compaction.
        let rows = Self.rowsPerCommit + min(removal?.addedRows ?? 0, Self.rowsPerSlice)
        let rowsPerRange: Int = max(bytesMax ?? .max, index.memoryBytes / Self.rangeDivisor) / DroppedRows.bytesPerRow
        return compactionSlice(
            slice, removing: max(1, rowsMax ?? rows), before: end, rowsPerRange: rowsPerRange, keeping: readable, in: &backend)
    }

    mutating func compactionSlice(
        _ slice: KeyIndex.Slice, removing rowsMax: Int, before end: Revision? = nil, rowsPerRange: Int = .max,
        keeping readable: Int64? = nil, in backend: inout Backend
    ) -> Int64? {
        guard var work = removal.take() else { return nil }
        work.addedRows = 0
        if case .new = work.stage {
            let fits: Bool = index.memoryBytes / MemoryLayout<RevisionMark>.stride <= rowsPerRange
            work.revision = compactRevision
            work.stage = fits ? .index(next: nil) : .dividing(CompactionRanges(rowsPerRange: rowsPerRange))
        }
        // The work keeps its revision while it waits, so that later reads cannot make it wait for ever.
        if let readable, readable < work.revision {
            removal = work
            return nil
        }
        if case .dividing(var ranges) = work.stage {
            let ends: [Revision]? = ranges.examine(index, at: work.revision, keysMax: slice.keys)
            (work.stage, work.ends) = (ends == nil ? .dividing(ranges) : .index(next: nil), ends?[...] ?? [])
        }
        if case .index(let start) = work.stage { dropFromIndex(from: start, slice, &work) }
        if case .file = work.stage {
            let rows = work.rows.take(rowsMax, before: end)
            compactedRows += UInt64(rows.count)
            for row in rows { backend.removeRevision(row.rowKey) }
        }
        if case .file = work.stage, work.rows.isEmpty {
            if work.ends.isEmpty, work.revision == compactRevision {
                backend.put(.meta, key: MetaKey.finishedCompactRevision, value: RevisionKey(Revision(main: work.revision)).bytes)
                return work.revision
            }
            work.stage = work.ends.popFirst() == nil ? .new : .index(next: nil)
        }
        removal = work
        return nil
    }

    private mutating func dropFromIndex(from start: Bytes?, _ slice: KeyIndex.Slice, _ work: inout Removal) {
        var unconfirmed: UnconfirmedRows = unconfirmed
        let progress: KeyIndex.Progress = index.compact(from: start, at: work.revision, before: work.ends.first, slice) { mark in
            work.rows.append(mark)
            unconfirmed.add(-1, at: mark.main)
        }
        self.unconfirmed = unconfirmed
        if case .more(let next) = progress { work.stage = .index(next: next) } else { work.stage = .file }
        chargeOldestViews()
    }
}

// Rows that a compaction has removed from the index, but not yet from the database file.
//
// The index drops them in the order of their keys, but the file stores them in the order of their revisions. Removing them in
// key order would change pages all over the file. Each commit would then rewrite thousands of pages, and the file would grow,
// because the replaced pages only become free after the commit. In the order of revisions the rows are adjacent, and most of
// their pages just become free.

import EtcdBase
import HeapModule

/// Merges short sorted runs. One array would need several times its size while it grows and is sorted.
struct DroppedRows {
    /// The lowest row of a run.
    private struct Head: Comparable {
        let revision: Revision
        let run: Int

        static func < (left: Head, right: Head) -> Bool { left.revision < right.revision }
    }

    private static let rowsPerRun: Int = 4096
    static let bytesPerRow: Int = MemoryLayout<RevisionMark>.stride

    private var unsorted: [RevisionMark] = []
    /// Each in descending order.
    private var runs: [[RevisionMark]] = []
    private var heads: Heap<Head> = Heap()
    private var count: Int = 0
    /// Taken rows free their memory only with the last one.
    private(set) var memoryBytes: Int = 0

    var isEmpty: Bool { count == 0 }

    mutating func append(_ mark: RevisionMark) {
        unsorted.append(mark)
        count += 1
        memoryBytes += Self.bytesPerRow
        if unsorted.count == Self.rowsPerRun { endRun() }
    }

    private mutating func endRun() {
        let run: [RevisionMark] = unsorted.sorted { $0.revision > $1.revision }
        guard let lowest = run.last else { return }
        unsorted.removeAll(keepingCapacity: true)
        heads.insert(Head(revision: lowest.revision, run: runs.count))
        runs.append(run)
    }

    /// Removes and returns up to `count` rows, in the order of their revisions.
    /// - Parameter end: rows from this revision on stay.
    mutating func take(_ count: Int, before end: Revision? = nil) -> [RevisionMark] {
        endRun()
        var taken: [RevisionMark] = []
        while taken.count < count, let head = heads.min, end.map({ head.revision < $0 }) ?? true {
            taken.append(runs[head.run].removeLast())
            if let next = runs[head.run].last {
                heads.replaceMin(with: Head(revision: next.revision, run: head.run))
            } else {
                heads.removeMin()
            }
        }
        self.count -= taken.count
        if isEmpty { self = DroppedRows() }
        return taken
    }
}

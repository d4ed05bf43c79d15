// The hash of the rows as they were before a compaction.
//
// It reads the rows in the order in which the compaction removes them. If the removals stay behind it, each step can read the newest
// state of the file. No old reader then keeps the freed pages from being reused, and the commits find their pages in memory.

import EtcdBackend
package import EtcdBase

package struct CompactionHash: Sendable {
    /// About what one commit removes of Kubernetes' objects. A commit copies each page from which it removes a row.
    private static let bytesPerStep: Int = 16 << 20

    private enum Stage: Sendable {
        case new(ViewHandover)
        case begun(HashKVScan)
    }

    private let revision: Int64
    private var stage: Stage

    /// - Parameter before: a view of the store before the compaction at `revision`.
    package init(at revision: Int64, before: StoreView) {
        self.revision = revision
        stage = .new(ViewHandover(before))
    }

    /// The hash no longer needs the rows before this revision.
    package var position: Revision {
        if case .begun(let scan) = stage { scan.next.revision } else { Revision(main: 0) }
    }

    /// Reads the further rows from a later view of the same store.
    /// - Parameter view: this compaction and later ones must not have removed any row from `position` on.
    package mutating func follow(_ view: StoreView) {
        guard case .begun(var scan) = stage else { return }
        scan.rows = view.rows
        stage = .begun(scan)
    }

    /// Reads some megabytes.
    /// - Parameter pause: called after each megabyte.
    /// - Returns: the hash if all rows are read.
    package mutating func step(rowsMax: Int, pause: () -> Void) throws(MVCCError) -> HashKVResult? {
        var scan: HashKVScan
        switch stage {
        case .new(let before): scan = try HashKVScan(before.take(), revision: revision, isCompaction: true)
        case .begun(let begun): scan = begun
        }
        defer { stage = .begun(scan) }
        return try scan.step(rowsMax: max(1, rowsMax), bytesMax: Self.bytesPerStep, pause: pause)
    }
}

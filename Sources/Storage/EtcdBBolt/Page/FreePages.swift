// The free pages of a closed file, for the next process that opens it. Without them, it has to read the whole tree to find the
// pages that the tree does not use.

package import EtcdBase

/// The free pages of one state of a file.
///
/// They must never be used for another state, because commits would then overwrite pages of the tree. The meta page alone does not
/// identify a state: after a defragmentation, the transactions of the new file may be counted from the start again. So two files with
/// different contents can have the same meta page, and the time of the last change is compared, too.
package struct FreePages: Sendable, Equatable {
    /// The fields of the current meta page with their checksum, without the page's header.
    package var meta: Bytes
    /// When the file was last changed, in nanoseconds since 1970.
    package var modificationTime: Int64
    /// Runs of free pages, in ascending order.
    package var runs: [Range<UInt64>]

    package init(meta: Bytes, modificationTime: Int64, runs: [Range<UInt64>]) {
        self.meta = meta
        self.modificationTime = modificationTime
        self.runs = runs
    }

    /// The runs as a freelist. Nil if they belong to another state of the file, or cannot be right.
    func freelist(of meta: Meta, modificationTime: Int64) -> Freelist? {
        guard self.meta == Bytes(meta.encoded), self.modificationTime == modificationTime else { return nil }
        // The first two pages are the meta pages.
        var end: PageID = 2
        for run in runs {
            guard run.lowerBound >= end, !run.isEmpty, run.upperBound <= meta.highWater, !run.contains(meta.root) else { return nil }
            end = run.upperBound
        }
        return Freelist(runs: runs.map { Freelist.Run(start: $0.lowerBound, length: $0.upperBound - $0.lowerBound) })
    }
}

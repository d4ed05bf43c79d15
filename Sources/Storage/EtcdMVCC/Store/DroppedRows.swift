// Rows that a compaction has removed from the index, but not yet from the database file.
//
// The index drops them in the order of their keys, but the file stores them in the order of their revisions. Removing them in
// key order would change pages all over the file. Each commit would then rewrite thousands of pages, and the file would grow,
// because the replaced pages only become free after the commit. In the order of revisions the rows are adjacent, and most of
// their pages just become free.

import EtcdBase

struct DroppedRows {
    /// The number of revisions whose rows are grouped and sorted together. It is small, so that sorting a group is fast.
    private static let revisionsPerGroup: Int64 = 256
    /// Growing arrays are a third empty on average.
    static let bytesPerRow: Int = MemoryLayout<RevisionMark>.stride * 3 / 2

    private var groups: [Int64: [RevisionMark]] = [:]
    /// The numbers of the remaining groups in descending order, so that the lowest is last. Empty if they must be sorted again.
    private var order: [Int64] = []
    /// The remaining rows of the lowest group in descending order.
    private var current: [RevisionMark] = []
    private var count: Int = 0

    var isEmpty: Bool { count == 0 }
    var memoryBytes: Int { count * Self.bytesPerRow }

    mutating func append(_ mark: RevisionMark) {
        groups[mark.main / Self.revisionsPerGroup, default: []].append(mark)
        order = []
        count += 1
    }

    /// Removes and returns up to `count` rows, in the order of their revisions.
    /// - Parameter end: rows from this revision on stay.
    mutating func take(_ count: Int, before end: Revision? = nil) -> [RevisionMark] {
        var taken: [RevisionMark] = []
        while taken.count < count, !isEmpty {
            if current.isEmpty {
                if order.isEmpty { order = groups.keys.sorted(by: >) }
                let marks = order.popLast().flatMap { groups.removeValue(forKey: $0) } ?? []
                current = marks.sorted { $0.revision > $1.revision }
            }
            var part = current.suffix(count - taken.count)
            if let end { part = part.drop { $0.revision >= end } }
            if part.isEmpty { break }
            taken += part.reversed()
            self.count -= part.count
            current.removeLast(part.count)
        }
        return taken
    }
}

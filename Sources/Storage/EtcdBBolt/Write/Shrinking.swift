// Returns free space to the file system, a little with each commit.
//
// 1. Commits copy pages from the end of the file to free places near its start. The old pages stay pending as usual, so readers are
//    not affected.
// 2. When no reader can reach the pages at the end any more, a commit lowers the high-water mark. It also removes these pages from
//    the freelist, because bbolt accepts no free page above the mark.
// 3. The file is truncated when neither a reader nor one of the two meta pages has a higher mark. Otherwise a reader could get a
//    SIGBUS, because a copy of its state includes all pages up to its mark, also the free ones.

import EtcdBase

/// When the database file shrinks, and how much each commit does for that.
package struct ShrinkOptions: Sendable {
    /// The file begins to shrink when this percentage of it is free, and stops when half of this percentage is free. The remaining
    /// free pages are for later changes. 0 turns shrinking off.
    package var freePercent = 0
    /// The file begins to shrink only if at least this many bytes are free.
    package var freeBytesMin: UInt64 = 64 << 20
    /// A file above this size shrinks as soon as `urgentFreePercent` of it is free. 0 means that no size is urgent. etcd's quota
    /// applies to the size of the file, so a file close to the quota should not keep much free space.
    package var urgentSizeBytes: UInt64 = 0
    private static let urgentFreePercent = 20
    /// A commit stops moving pages when it has moved this many bytes. With this value, the sync of the commit takes only a few
    /// milliseconds longer.
    package var movedBytesMax = 512 << 10
    /// The most bytes by which one commit truncates the file. The system may need long to free more at once, and other syncs would
    /// have to wait.
    package var cutBytesMax: UInt64 = 64 << 20

    package init() {}

    /// For a nearly full volume, on which a defragmentation has no room.
    /// - Parameter isFull: whether writes are refused. Until then, they reuse a few free pages, which would be moved again and again.
    func forRoom(isFull: Bool) -> ShrinkOptions {
        var options: ShrinkOptions = self
        (options.freePercent, options.freeBytesMin) = (min(freePercent, isFull ? 1 : 4), min(freeBytesMin, isFull ? 2 << 20 : 8 << 20))
        return options
    }

    /// The number of pages to which a file should shrink; nil if it should keep its size.
    /// - Parameters:
    ///   - unused: the number of free and pending pages.
    ///   - isShrinking: whether the file has begun to shrink.
    func target(pages: UInt64, unused: UInt64, pageSize: UInt64, isShrinking: Bool) -> PageID? {
        let isUrgent = urgentSizeBytes > 0 && pages * pageSize > urgentSizeBytes
        let freePercent = isUrgent ? min(self.freePercent, Self.urgentFreePercent) : self.freePercent
        guard freePercent > 0, freePercent <= 100, unused < pages else { return nil }
        let isWorthwhile = unused * 100 >= pages * UInt64(freePercent) && unused * pageSize >= freeBytesMin
        guard isShrinking || isWorthwhile else { return nil }
        let target = (pages - unused) * 200 / UInt64(200 - freePercent)
        return target < pages ? target : nil
    }

    /// Returns the size to which a commit truncates the file, in bytes. Up to two steps of free space stay at the end, so that the
    /// file is not truncated and extended again and again.
    /// - Parameters:
    ///   - needed: the size that the file must keep.
    ///   - step: the number of bytes by which the file grows at a time.
    func cutSize(_ size: UInt64, needed: UInt64, step: UInt64) -> UInt64 {
        let end = (needed + step - 1) / step * step
        guard freePercent > 0, size > end + step else { return size }
        return max(end, size - min(size, cutBytesMax))
    }
}

/// Whether a commit has moved pages or lowered the high-water mark.
enum ShrinkProgress {
    case notTried
    /// Nothing could be done, for example because a reader still needs the pages.
    case failed
    case succeeded
}

extension WriteTransaction {
    /// Reserves places near the start of the file for the last pages, and marks their nodes as changed, so that spilling moves
    /// them.
    ///
    /// The first key on a page is enough to find the page's node in the tree, so the whole tree need not be searched.
    /// - Parameter target: pages before this one stay where they are.
    /// - Returns: whether any page is moved.
    func movePages(from target: PageID, bytesMax: Int) -> Bool {
        let pagesMax = UInt64(max(1, bytesMax / source.pageSize))
        // Moving a page also changes the branches above it. If there were no free pages for them, the file would grow.
        guard target < highWater, freelist.freeCount > 2 * pagesMax, let buckets = try? allBuckets() else { return false }
        let isUnused = freelist.unusedPages(in: target..<highWater)
        var moved: UInt64 = 0
        // The last page of a node whose first page was not reached yet. Large nodes have several pages, and only the first one has
        // a header.
        var last: PageID?
        var page = highWater
        while page > target, moved < pagesMax {
            page -= 1
            if isUnused[Int(page - target)] {
                if last != nil { break }
                continue
            }
            guard let node = node(of: page, in: buckets) else {
                last = last ?? page
                continue
            }
            // If a page cannot be moved, the file cannot become smaller, and moving other pages is useless.
            if let last, page + node.pageCount <= last { break }
            last = nil
            if node.isChanged { continue }
            // Repair tools can leave an empty page below a branch. Spilling such a node fails.
            if node.inodes.isEmpty, node.parent != nil { break }
            guard let start = freelist.allocate(node.pageCount, before: page, for: id) else { break }
            node.place = Freelist.Run(start: start, length: node.pageCount)
            node.isChanged = true
            moved += node.pageCount
        }
        return moved > 0
    }

    /// The root bucket and the buckets in it. Pages of deeper buckets are not moved, because etcd has none.
    private func allBuckets() throws(BBoltError) -> [WriteBucket] {
        var buckets: [WriteBucket] = [rootBucket]
        for name in try rootBucket.bucketNames() {
            if let bucket = try rootBucket.bucket(name) { buckets.append(bucket) }
        }
        return buckets
    }

    /// The node that begins on this page; nil if there is none. Also nil after an error: a damaged page can stay where it is.
    private func node(of page: PageID, in buckets: [WriteBucket]) -> Node? {
        guard let view = try? source.page(page), let key = try? view.count > 0 ? Bytes(copying: view.key(0)) : Bytes() else { return nil }
        for bucket in buckets {
            if let node = try? bucket.node(of: page, beginningWith: key) { return node }
        }
        return nil
    }
}

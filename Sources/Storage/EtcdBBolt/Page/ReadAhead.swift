// Reads pages ahead of a scan. The branches of a tree contain the numbers of the pages that a scan needs next.
//
// The file is mapped for random access, so the system reads only the page that is needed, and the reader waits for it. A
// full scan would wait once for each page, a million times in a large store. Scans therefore request the next pages in
// advance, some megabytes at a time and neighbouring pages together. The system drops pages that were read only once before
// others, so frequently used pages stay in memory.

import EtcdFileIO

enum ReadAhead {
    /// How many bytes to request for a leaf whose size is not known yet. Most leaves are smaller.
    static let leafBytes = 16 << 10
    /// The largest gap, in bytes, between two parts that are read together. Reading the gap costs the disk no more than
    /// another request.
    static let gapBytesMax = 64 << 10
    /// If the next leaf begins at most this many bytes after a leaf, both were probably written together. The first
    /// leaf is then assumed to extend to the next one.
    static let neighbourBytesMax = 1 << 20

    /// Combines parts that are close to each other, and sorts them.
    static func merged(_ parts: [Range<Int>]) -> [Range<Int>] {
        var merged: [Range<Int>] = []
        for part in parts.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = merged.last, part.lowerBound - last.upperBound <= gapBytesMax {
                merged[merged.count - 1] = last.lowerBound..<max(last.upperBound, part.upperBound)
            } else {
                merged.append(part)
            }
        }
        return merged
    }
}

extension PageSource {
    /// Requests these parts of the file, without waiting for them.
    func readAhead(_ parts: [Range<Int>]) {
        for part in ReadAhead.merged(parts) { region.readAhead(part) }
    }

    /// Requests the rest of a node of several pages, so that its reader does not wait for each of them.
    func requestOverflow(of page: PageID, bytes: Int) {
        let start: Int = Int(page) * pageSize
        if !region.seemsInMemory(start + pageSize..<start + bytes) { region.readAhead(start + pageSize..<start + bytes) }
    }

    /// The position of a branch page in the file, in bytes; nil if the number is invalid, which happens only if a page is
    /// damaged.
    func extent(ofBranch page: PageID) -> Range<Int>? {
        guard page < meta.highWater else { return nil }
        let start = Int(page) * pageSize
        return start..<start + pageSize
    }

    /// The probable position of a leaf in the file, in bytes. Only the first page of a leaf contains its number of overflow
    /// pages.
    /// - Parameter next: the next leaf in the order of the keys or of the file; nil if there is none.
    func extent(ofLeaf page: PageID, before next: PageID?) -> Range<Int>? {
        guard page < meta.highWater else { return nil }
        var length = max(ReadAhead.leafBytes, pageSize)
        if let next, next > page, next - page <= UInt64(ReadAhead.neighbourBytesMax / pageSize) {
            length = Int(next - page) * pageSize
        }
        let start = Int(page) * pageSize
        return start..<max(start, min(limit, start + length))
    }

    /// Requests all pages directly below a branch.
    func readAhead(below branch: PageView) {
        // All leaves of a tree have the same depth, so the first child tells the type of all.
        guard !branch.isLeaf, let first = try? page(branch.child(0)) else { return }
        readAhead(
            (0..<branch.count).compactMap { index in
                let child = branch.child(index)
                return first.isLeaf ? extent(ofLeaf: child, before: branch.next(index)) : extent(ofBranch: child)
            }
        )
    }
}

extension PageView {
    /// The child after `index`; nil if there is none. Only for branches.
    fileprivate func next(_ index: Int) -> PageID? { index + 1 < count ? child(index + 1) : nil }
}

/// Requests leaves before a cursor reaches them, if it moves from one leaf to the next.
///
/// The first requests are small, because most cursors end soon. The size grows with the way that the cursor has come, so that a
/// cursor never causes much more work than it has done itself.
struct CursorReadAhead {
    private static let bytesMin = 64 << 10
    private static let bytesMax = 8 << 20
    private static let aheadPerPassed: Int = 8
    /// More is requested as soon as the cursor has passed this much. Syncs of the log wait behind each burst of requests.
    private static let burstBytes: Int = 1 << 20
    /// How many branches directly above the leaves are requested in advance.
    private static let branchesMax = 8

    /// How many bytes to request ahead of the cursor.
    private var bytes: Int
    /// The number of requested bytes that the cursor has not passed yet.
    private var ahead = 0
    private var passed: Int = 0
    /// The branch two levels above the leaves, or the root if that is directly above the leaves.
    private var top: PageID = 0
    /// The first leaf that was not requested is child `leaf` of child `branch` of `top`.
    private var branch = 0
    private var leaf = 0
    /// The first child of `top` that was not requested.
    private var nextBranch = 0

    /// - Parameter isScan: whether the cursor will go through everything.
    init(isScan: Bool = false) {
        bytes = isScan ? Self.bytesMax / 8 : Self.bytesMin
    }

    /// Called when the cursor has moved to a leaf: child `index` of `branch`, which is child `position` of `parent` or the
    /// root.
    mutating func entered(
        _ leaf: PageView, at index: Int, of branch: PageView, at position: Int, of parent: PageView?, in source: PageSource,
        bytesMax: Int = .max
    ) {
        let leafBytes: Int = source.extent(ofLeaf: leaf.id, before: branch.next(index))?.count ?? 0
        ahead = max(0, ahead - leafBytes)
        passed += leafBytes
        let top = parent ?? branch
        if self.top != top.id {
            self.top = top.id
            self.branch = 0
            self.leaf = 0
            nextBranch = 0
        }
        if (self.branch, self.leaf) <= (position, index + 1) {
            // No leaf after this one has been requested.
            self.branch = position
            self.leaf = index + 1
            nextBranch = max(nextBranch, position + 1)
            ahead = 0
        }
        if bytes - ahead < min(bytes / 2, Self.burstBytes) { return }
        var parts: [Range<Int>] = []
        var current: PageView? = self.branch == position ? branch : nil
        while ahead < bytes {
            if current == nil, let parent, self.branch < parent.count {
                // An error is ignored here. The cursor itself reports it when it reaches the damaged page.
                current = try? source.page(parent.child(self.branch))
            }
            guard let siblings = current, !siblings.isLeaf else { break }
            if self.leaf < siblings.count {
                if let part = source.extent(ofLeaf: siblings.child(self.leaf), before: siblings.next(self.leaf)) {
                    parts.append(part)
                    ahead += part.count
                }
                self.leaf += 1
            } else {
                self.branch += 1
                self.leaf = 0
                current = nil
                if let parent { readBranchesAhead(parent, source) }
            }
        }
        source.readAhead(parts)
        bytes = max(bytes, min(Self.bytesMax, bytesMax, Self.aheadPerPassed * passed))
    }

    private mutating func readBranchesAhead(_ parent: PageView, _ source: PageSource) {
        let end = min(parent.count, branch + Self.branchesMax)
        guard nextBranch < end else { return }
        source.readAhead((nextBranch..<end).compactMap { source.extent(ofBranch: parent.child($0)) })
        nextBranch = end
    }
}

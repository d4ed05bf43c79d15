// A position in a bucket's tree. Moving to a neighbour, or to another key on the same leaf, needs no search from the root.

package import EtcdBase

package struct ReadCursor {
    private struct Level {
        var page: PageView
        var index: Int
    }

    private let bucket: ReadBucket
    private var stack: [Level] = []
    /// The key of the current element. The buffer is valid as long as the cursor's transaction.
    package private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The value of the current element. The buffer is valid as long as the cursor's transaction.
    package private(set) var value = UnsafeRawBufferPointer(start: nil, count: 0)
    package private(set) var isBucket = false
    /// The page of the current element.
    private(set) var elementPage: PageID = 0
    private var readAhead = CursorReadAhead()
    /// For a caller that knows how far it goes at most.
    package var readAheadBytesMax: Int = .max

    private var source: PageSource { bucket.transaction.source }

    init(bucket: ReadBucket) {
        self.bucket = bucket
    }

    /// The bucket at the current element. Call this only if `isBucket` is true.
    package func nestedBucket() throws(BBoltError) -> ReadBucket {
        // Inline buckets contain no buckets. If a damaged file had such ones, they could be nested endlessly.
        guard bucket.root.inline == nil else { throw source.corruption(elementPage, "a bucket within an inline bucket") }
        return ReadBucket(transaction: bucket.transaction, root: try BucketRoot(value: value, in: source, page: elementPage))
    }

    // MARK: Moving; each function returns whether there is a current element afterwards

    package mutating func first() throws(BBoltError) -> Bool {
        stack = [Level(page: try bucket.root.view(in: source), index: 0)]
        // Callers that begin at the first element usually read all elements.
        readAhead = CursorReadAhead(isScan: true)
        return try moveToLeaf()
    }

    package mutating func last() throws(BBoltError) -> Bool {
        let page = try bucket.root.view(in: source)
        stack = [Level(page: page, index: max(0, page.count - 1))]
        try descend { $0.count - 1 }
        if let level = stack.last, level.page.isLeaf { stack[stack.count - 1].index = max(0, level.page.count - 1) }
        if let level = stack.last, level.page.count == 0 { return try previous() }
        return try read()
    }

    /// Moves to the first key that is not less than `wanted`.
    package mutating func seek(_ wanted: UnsafeRawBufferPointer) throws(BBoltError) -> Bool {
        if let leaf = stack.last, leaf.page.isLeaf, leaf.page.count > 0,
            compareBytes(try source.reading(leaf.page, { (page) throws(PageProblem) in try page.key(0) }), wanted) <= 0,
            compareBytes(try source.reading(leaf.page, { (page) throws(PageProblem) in try page.key(page.count - 1) }), wanted) >= 0
        {
            stack[stack.count - 1].index = try source.reading(leaf.page) { (page) throws(PageProblem) in
                try page.lowerBound(wanted)
            }
            return try read()
        }
        let root = try bucket.root.view(in: source)
        readAhead = CursorReadAhead()
        stack.removeAll(keepingCapacity: true)
        stack.append(Level(page: root, index: 0))
        while let top = stack.last, !top.page.isLeaf {
            let index = try source.reading(top.page) { (page) throws(PageProblem) in try page.childIndex(for: wanted) }
            stack[stack.count - 1].index = index
            try push(top.page.child(index), 0)
        }
        guard let leaf = stack.last else { return false }
        stack[stack.count - 1].index = try source.reading(leaf.page) { (page) throws(PageProblem) in try page.lowerBound(wanted) }
        return try moveToLeaf()
    }

    package mutating func seek(_ wanted: Bytes) throws(BBoltError) -> Bool {
        try wanted.withUnsafeBytes { (bytes) throws(BBoltError) in try seek(bytes) }
    }

    package mutating func next() throws(BBoltError) -> Bool {
        guard !stack.isEmpty else { return false }
        stack[stack.count - 1].index += 1
        return try moveToLeaf()
    }

    package mutating func previous() throws(BBoltError) -> Bool {
        while let top = stack.last {
            if top.index > 0 {
                stack[stack.count - 1].index -= 1
                if !top.page.isLeaf {
                    try push(top.page.child(top.index - 1), 0)
                    if let page = stack.last?.page { stack[stack.count - 1].index = max(0, page.count - 1) }
                    try descend { $0.count - 1 }
                    if let page = stack.last?.page, page.count == 0 { continue }
                    if let page = stack.last?.page { stack[stack.count - 1].index = page.count - 1 }
                }
                return try read()
            }
            stack.removeLast()
        }
        return false
    }

    // MARK: Implementation

    /// Moves down to a leaf, through the children that `choose` returns.
    private mutating func descend(_ choose: (PageView) -> Int) throws(BBoltError) {
        while let top = stack.last, !top.page.isLeaf {
            let index = choose(top.page)
            stack[stack.count - 1].index = index
            try push(top.page.child(index), 0)
        }
    }

    private mutating func push(_ id: PageID, _ index: Int) throws(BBoltError) {
        guard stack.count < PageLayout.depthMax else { throw source.corruption(id, "the tree is too deep: it has a cycle") }
        stack.append(Level(page: try source.page(id), index: index))
    }

    /// If the position is after the last element of its page, moves to the next leaf with elements.
    private mutating func moveToLeaf() throws(BBoltError) -> Bool {
        while let top = stack.last {
            if top.index < top.page.count {
                if top.page.isLeaf { return try read() }
                try push(top.page.child(top.index), 0)
                if let page = stack.last?.page, page.isLeaf { requestLeaves(after: page) }
            } else {
                stack.removeLast()
                guard !stack.isEmpty else { return false }
                stack[stack.count - 1].index += 1
            }
        }
        return false
    }

    /// Requests the leaves after `leaf`, to which the cursor has just moved, before it reaches them.
    private mutating func requestLeaves(after leaf: PageView) {
        // A reader that doesn't wait for the disk stops at the first missing page.
        guard source.waitsForDisk else { return }
        let branch = stack[stack.count - 2]
        let parent: Level? = stack.count > 2 ? stack[stack.count - 3] : nil
        readAhead.entered(
            leaf, at: branch.index, of: branch.page, at: parent?.index ?? 0, of: parent?.page, in: source, bytesMax: readAheadBytesMax)
    }

    private mutating func read() throws(BBoltError) -> Bool {
        guard let top = stack.last, top.index < top.page.count else { return false }
        key = try source.reading(top.page) { (page) throws(PageProblem) in try page.key(top.index) }
        value = try source.reading(top.page) { (page) throws(PageProblem) in try page.value(top.index) }
        isBucket = top.page.flags(top.index) & PageLayout.bucketElementFlag != 0
        elementPage = top.page.id
        return true
    }
}

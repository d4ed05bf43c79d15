// A bucket in a write transaction, with the nodes that were loaded and the inner buckets that were opened.

package import EtcdBase

/// A bucket that can be changed. It does not keep its transaction alive, and must not be used after the transaction has ended.
package final class WriteBucket {
    unowned let transaction: WriteTransaction
    private(set) var root: BucketRoot
    /// How full pages become when a node is split, from 0.1 to 1. Use 0.9 if new keys are always higher than all others,
    /// and 0.5 for keys in any order.
    package var fillPercent = PageLayout.fillPercentDefault
    private(set) var rootNode: Node?
    private var nodes: [PageID: Node] = [:]
    private var buckets: [Bytes: WriteBucket] = [:]
    /// The last leaf of the bucket, if the last put was there. A higher key can then be appended without a search.
    private var appendLeaf: Node?
    /// The leaf of the last delete.
    private var deletingLeaf: Node?
    /// What is left in the leaves of the deletes before it, if these came in the order of keys. The commit has to write that again.
    package private(set) var rewrittenBytes: Int = 0

    init(transaction: WriteTransaction, root: BucketRoot) {
        self.transaction = transaction
        self.root = root
    }

    /// Creates an empty bucket.
    init(newIn transaction: WriteTransaction) {
        self.transaction = transaction
        root = BucketRoot(page: 0, sequence: 0)
        rootNode = Node(isLeaf: true, parent: nil)
    }

    private var source: PageSource { transaction.source }

    /// A number that callers can store with the bucket.
    package var sequence: UInt64 {
        get { root.sequence }
        set {
            root.sequence = newValue
            isSequenceChanged = true
        }
    }
    /// Whether the sequence was changed. The bucket must then be written even if no element was changed.
    private var isSequenceChanged = false

    // MARK: Nodes

    private func loadRoot() throws(BBoltError) -> Node {
        if let rootNode { return rootNode }
        let view = try root.view(in: source)
        let node = try load(view, parent: nil)
        rootNode = node
        if root.page != 0 { nodes[root.page] = node }
        return node
    }

    private func load(_ view: PageView, parent: Node?, bounds: KeyBounds = KeyBounds()) throws(BBoltError) -> Node {
        do throws(PageProblem) {
            return try Node(view: view, pageSize: source.pageSize, parent: parent, bounds: bounds)
        } catch {
            throw source.corruption(view.id, error.reason)
        }
    }

    private func child(_ index: Int, of parent: Node) throws(BBoltError) -> Node {
        let page = parent.inodes[index].child
        if let node = nodes[page] {
            guard node.parent === parent, node.key == parent.inodes[index].key else {
                throw source.corruption(page, "it is reached twice")
            }
            return node
        }
        let end = index + 1 < parent.inodes.count ? parent.inodes[index + 1].key : parent.end
        let node = try load(try source.page(page), parent: parent, bounds: KeyBounds(lowest: parent.inodes[index].key, end: end))
        // The parent's key identifies the child. It differs from the child's first key if that was deleted.
        node.key = parent.inodes[index].key
        nodes[page] = node
        parent.children.append(node)
        return node
    }

    /// The leaf that contains `key` if the key exists, and whether it is the last leaf of the bucket.
    private func leaf(for key: Bytes) throws(BBoltError) -> (node: Node, isLast: Bool) {
        var node = try loadRoot()
        var isLast = true
        var depth = 0
        while !node.isLeaf {
            guard depth < PageLayout.depthMax else { throw source.corruption(node.page, "the tree is too deep: it has a cycle") }
            depth += 1
            let index = node.childIndex(for: key)
            if index < node.inodes.count - 1 { isLast = false }
            node = try child(index, of: node)
        }
        return (node, isLast)
    }

    /// The node that was loaded from a page; nil if this bucket does not have the page.
    /// - Parameter key: the first key on the page.
    func node(of page: PageID, beginningWith key: Bytes) throws(BBoltError) -> Node? {
        var node = try loadRoot()
        for _ in 0..<PageLayout.depthMax {
            if node.page == page { return node }
            if node.isLeaf || node.inodes.isEmpty { return nil }
            node = try child(node.childIndex(for: key), of: node)
        }
        return nil
    }

    // MARK: Elements

    /// The value of a key; nil if there is no such key, or it belongs to a bucket.
    package func get(_ key: Bytes) throws(BBoltError) -> Bytes? {
        let leaf = try leaf(for: key).node
        let index = leaf.lowerBound(key)
        guard index < leaf.inodes.count, leaf.inodes[index].key == key,
            leaf.inodes[index].flags & PageLayout.bucketElementFlag == 0
        else { return nil }
        return leaf.inodes[index].value
    }

    /// Adds a key, or replaces its value.
    /// - Throws: ``BBoltError``; `keyRequired` for an empty key, `keyTooLarge` above 32,768 bytes, `valueTooLarge` above
    ///   2^31 − 2 bytes, or `incompatibleValue` if the key belongs to a bucket.
    package func put(_ key: Bytes, _ value: Bytes) throws(BBoltError) {
        if key.isEmpty { throw .keyRequired }
        if key.count > PageLayout.keySizeMax { throw .keyTooLarge }
        if value.count > PageLayout.valueSizeMax { throw .valueTooLarge }
        if let leaf = appendLeaf, let last = leaf.inodes.last, last.key < key {
            leaf.inodes.append(Inode(key: key, value: value))
            return
        }
        let (leaf, isLast) = try leaf(for: key)
        let index = leaf.lowerBound(key)
        if index < leaf.inodes.count, leaf.inodes[index].key == key {
            if leaf.inodes[index].flags & PageLayout.bucketElementFlag != 0 { throw .incompatibleValue(key: key) }
            leaf.inodes[index].value = value
        } else {
            leaf.inodes.insert(Inode(key: key, value: value), at: index)
        }
        leaf.noteChange(at: index)
        appendLeaf = isLast ? leaf : nil
    }

    /// Deletes a key, if it exists.
    /// - Throws: ``BBoltError``; `incompatibleValue` if the key belongs to a bucket.
    package func delete(_ key: Bytes) throws(BBoltError) {
        let leaf = try leaf(for: key).node
        let index = leaf.lowerBound(key)
        guard index < leaf.inodes.count, leaf.inodes[index].key == key else { return }
        if leaf.inodes[index].flags & PageLayout.bucketElementFlag != 0 { throw .incompatibleValue(key: key) }
        leaf.removeInode(at: index)
        guard leaf !== deletingLeaf else { return }
        if let last = deletingLeaf, !last.inodes.isEmpty { rewrittenBytes += last.dropRemovedValues(pageSize: source.pageSize) }
        deletingLeaf = leaf
    }

    // MARK: Buckets

    /// The bucket with this name inside this one; nil if there is none.
    package func bucket(_ name: Bytes) throws(BBoltError) -> WriteBucket? {
        if let open = buckets[name] { return open }
        let leaf = try leaf(for: name).node
        let index = leaf.lowerBound(name)
        guard index < leaf.inodes.count, leaf.inodes[index].key == name,
            leaf.inodes[index].flags & PageLayout.bucketElementFlag != 0
        else { return nil }
        let bucket = try open(leaf.inodes[index].value, under: leaf)
        buckets[name] = bucket
        return bucket
    }

    /// Opens the bucket in the value of an element of `leaf`. The value is a copy, not a part of the mapping.
    private func open(_ value: Bytes, under leaf: Node) throws(BBoltError) -> WriteBucket {
        guard value.count >= PageLayout.bucketHeaderSize else {
            throw source.corruption(leaf.page, "a bucket's header is cut short")
        }
        let (page, sequence) = value.withUnsafeBytes { ($0.number(0, as: UInt64.self), $0.number(8, as: UInt64.self)) }
        let bucket = WriteBucket(transaction: transaction, root: BucketRoot(page: page, sequence: sequence))
        if page == 0 {
            let image = value.dropFirst(PageLayout.bucketHeaderSize)
            let size = source.pageSize
            do throws(PageProblem) {
                bucket.rootNode = try image.withUnsafeBytes { (bytes) throws(PageProblem) in
                    guard bytes.count >= PageLayout.headerSize else { throw PageProblem("an inline bucket is cut short") }
                    return try Node(view: try PageView(id: 0, bytes: bytes), pageSize: size, parent: nil)
                }
            } catch {
                throw source.corruption(leaf.page, error.reason)
            }
        }
        return bucket
    }

    /// Returns the bucket with this name inside this one, and creates it if there is none.
    /// - Throws: ``BBoltError``; `keyRequired` if the name is empty, or `incompatibleValue` if it is the key of a value.
    package func createBucketIfMissing(_ name: Bytes) throws(BBoltError) -> WriteBucket {
        if name.isEmpty { throw .keyRequired }
        if let present = try bucket(name) { return present }
        let leaf = try leaf(for: name).node
        let index = leaf.lowerBound(name)
        if index < leaf.inodes.count, leaf.inodes[index].key == name { throw .incompatibleValue(key: name) }
        appendLeaf = nil
        let empty = Self.value(root: 0, sequence: 0, inline: Node.image([], isLeaf: true, size: PageLayout.headerSize))
        leaf.inodes.insert(Inode(flags: PageLayout.bucketElementFlag, key: name, value: empty), at: index)
        leaf.noteChange(at: index)
        let bucket = WriteBucket(newIn: transaction)
        buckets[name] = bucket
        return bucket
    }

    /// Deletes the bucket, all buckets inside it, and all their pages.
    /// - Throws: ``BBoltError``; `bucketNotFound` if there is none.
    package func deleteBucket(_ name: Bytes) throws(BBoltError) {
        guard let bucket = try bucket(name) else { throw .bucketNotFound(name: name) }
        try bucket.freeEverything()
        buckets[name] = nil
        let leaf = try leaf(for: name).node
        leaf.remove(name)
    }

    /// The names of the buckets inside this one.
    func bucketNames() throws(BBoltError) -> [Bytes] {
        var names: [Bytes] = []
        try forEachLeaf { leaf in
            names += leaf.inodes.filter { $0.flags & PageLayout.bucketElementFlag != 0 }.map(\.key)
        }
        return names
    }

    private func freeEverything() throws(BBoltError) {
        for name in try bucketNames() { try bucket(name)?.freeEverything() }
        try freePages(under: try loadRoot(), depth: 0)
    }

    private func freePages(under node: Node, depth: Int) throws(BBoltError) {
        guard depth < PageLayout.depthMax else { throw source.corruption(node.page, "the tree is too deep: it has a cycle") }
        if !node.isLeaf {
            for index in node.inodes.indices { try freePages(under: try child(index, of: node), depth: depth + 1) }
        }
        free(node)
    }

    private func forEachLeaf(_ body: (Node) -> Void) throws(BBoltError) {
        var open = [try loadRoot()]
        while let node = open.popLast() {
            if node.isLeaf {
                body(node)
            } else {
                for index in node.inodes.indices { open.append(try child(index, of: node)) }
            }
        }
    }

    static func value(root: PageID, sequence: UInt64, inline: [UInt8] = []) -> Bytes {
        var bytes = [UInt8](repeating: 0, count: PageLayout.bucketHeaderSize)
        bytes.store(root, at: 0)
        bytes.store(sequence, at: 8)
        return Bytes(bytes + inline)
    }

    private func free(_ node: Node) {
        if let place = node.place.take() { transaction.free(place.start, pages: place.length) }
        guard node.page != 0 else { return }
        transaction.free(node.page, pages: node.pageCount)
        node.page = 0
    }
}

// MARK: - During a commit: merging small nodes

extension WriteBucket {
    func rebalance() throws(BBoltError) {
        appendLeaf = nil
        deletingLeaf = nil
        for page in nodes.keys.sorted() {
            if let node = nodes[page] { try rebalance(node) }
        }
        if let rootNode, nodes[rootNode.page] == nil { try rebalance(rootNode) }
        for name in buckets.keys.sorted() { try buckets[name]?.rebalance() }
    }

    private func rebalance(_ node: Node) throws(BBoltError) {
        guard node.isUnbalanced else { return }
        node.isUnbalanced = false
        let keysMin = node.isLeaf ? 1 : 2
        if node.size > source.pageSize / 4, node.inodes.count > keysMin { return }

        guard let parent = node.parent else {
            // A root with a single child is replaced by that child.
            if !node.isLeaf, node.inodes.count == 1 {
                let child = try child(0, of: node)
                node.isLeaf = child.isLeaf
                node.inodes = child.inodes
                node.children = child.children
                node.noteChange(at: 0)
                for grandchild in node.children { grandchild.parent = node }
                nodes[child.page] = nil
                free(child)
            }
            return
        }
        if node.inodes.isEmpty {
            if let key = node.key { parent.remove(key) }
            parent.removeChild(node)
            nodes[node.page] = nil
            free(node)
            return try rebalance(parent)
        }
        guard parent.inodes.count > 1 else { return }

        let position = parent.index(of: node)
        let (left, right) =
            position == 0 ? (node, try child(1, of: parent)) : (try child(position - 1, of: parent), node)
        guard left.isLeaf == right.isLeaf else {
            throw source.corruption(right.page, "a leaf and a branch are side by side")
        }
        for child in right.children {
            child.parent = left
            left.children.append(child)
        }
        left.inodes += right.inodes
        left.end = right.end
        // A small node must not get pages of its own again.
        left.noteChange(at: 0)
        if let key = right.key { parent.remove(key) }
        parent.removeChild(right)
        nodes[right.page] = nil
        free(right)
        try rebalance(parent)
    }
}

// MARK: - During a commit: writing nodes to new pages

extension WriteBucket {
    /// Writes the changed nodes. Afterwards `root` is the new root of the bucket.
    func spill() throws(BBoltError) {
        for name in buckets.keys.sorted() {
            guard let bucket = buckets[name], bucket.hasChanges else { continue }
            let value: Bytes
            if let inline = bucket.inlineImage {
                if let node = bucket.rootNode { bucket.free(node) }
                value = Self.value(root: 0, sequence: bucket.root.sequence, inline: inline)
            } else {
                // A bucket that no longer fits into its parent's value needs a page, even if it was not changed.
                if bucket.root.page == 0 { bucket.rootNode?.isChanged = true }
                try bucket.spill()
                value = Self.value(root: bucket.root.page, sequence: bucket.root.sequence)
            }
            let leaf = try leaf(for: name).node
            leaf.put(name, Inode(flags: PageLayout.bucketElementFlag, key: name, value: value))
        }
        guard let node = rootNode else { return }
        try spill(node)
        var top = node
        while let parent = top.parent { top = parent }
        root.page = top.page
        root.inline = nil
    }

    /// The bucket as an inline page, which is stored in the parent's value. Nil if the bucket is too large: it must be
    /// a single leaf of at most a quarter of a page, without inner buckets.
    private var inlineImage: [UInt8]? {
        guard let rootNode, rootNode.isLeaf, buckets.isEmpty,
            !rootNode.inodes.contains(where: { $0.flags & PageLayout.bucketElementFlag != 0 }),
            rootNode.size <= source.pageSize / 4
        else { return nil }
        return Node.image(rootNode.inodes[...], isLeaf: true, size: rootNode.size)
    }

    private var hasChanges: Bool {
        isSequenceChanged || rootNode?.isChanged == true || nodes.values.contains { $0.isChanged }
            || buckets.values.contains { $0.hasChanges }
    }

    private func spill(_ node: Node) throws(BBoltError) {
        if node.isSpilled { return }
        node.children.sort { ($0.inodes.first?.key ?? Bytes()) < ($1.inodes.first?.key ?? Bytes()) }
        for child in node.children { try spill(child) }
        node.children = []
        // An unchanged node was only read, and keeps its page.
        guard node.isChanged else { return }

        let starts = node.pieces(pageSize: source.pageSize, fillPercent: fillPercent)
        let keptPage = node.keptCount > 0 ? node.page : nil
        let place = node.place.take()
        if keptPage == nil { free(node) }
        if starts.count > 1, node.parent == nil {
            // The root is divided, so it needs a parent as the new root.
            let above = Node(isLeaf: false, parent: nil)
            transaction.keepAlive(above)
            node.parent = above
        }
        node.isSpilled = true
        guard let parent = node.parent else {
            node.page = write(node.inodes[...], isLeaf: node.isLeaf, at: place)
            return
        }
        for (number, start) in starts.enumerated() {
            let end = number + 1 < starts.count ? starts[number + 1] : node.inodes.count
            let piece = node.inodes[start..<end]
            let isFirst = number == 0
            let page = (isFirst ? keptPage : nil) ?? write(piece, isLeaf: node.isLeaf, at: isFirst ? place : nil)
            // Rebalancing has removed all empty nodes. If one were skipped here, its parent would still refer to the page
            // that was freed above.
            guard let first = piece.first?.key else { throw source.corruption(page, "an empty page below a branch") }
            parent.put(isFirst ? node.key ?? first : first, Inode(child: page, key: first))
        }
        if parent.page == 0, !parent.isSpilled, parent.parent == nil, parent.isRootAtStart, starts.count > 1 { try spill(parent) }
    }

    private func write(_ inodes: ArraySlice<Inode>, isLeaf: Bool, at place: Freelist.Run?) -> PageID {
        let size = inodes.reduce(PageLayout.headerSize) { $0 + $1.size(isLeaf: isLeaf) }
        let pages = UInt64((size + source.pageSize - 1) / source.pageSize)
        let page = transaction.allocate(pages: max(1, pages), at: place)
        transaction.write(page, Node.encode(inodes, isLeaf: isLeaf, page: page, pageSize: source.pageSize))
        return page
    }
}

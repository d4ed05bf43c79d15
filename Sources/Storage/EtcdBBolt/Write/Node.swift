// Pages that a transaction has loaded to change them. The commit writes them to new places in the file.

import EtcdBase

/// An element of a node: in a leaf a key with its value or bucket, in a branch the first key of a child and the child's
/// page.
struct Inode {
    var flags: UInt32 = 0
    var child: PageID = 0
    var key: Bytes
    var value: Bytes = Bytes()

    func size(isLeaf: Bool) -> Int {
        PageLayout.elementSize + key.count + (isLeaf ? value.count : 0)
    }
}

final class Node {
    let isRootAtStart: Bool
    var isLeaf: Bool
    unowned var parent: Node?
    /// The page that the node was loaded from, or 0 for a new node. After spilling, the page that it was written to.
    var page: PageID
    var pageCount: UInt64
    /// The key by which the parent refers to this node.
    var key: Bytes?
    /// The first key that belongs to a later node; nil if there is none.
    var end: Bytes?
    var inodes: [Inode]
    /// The number of elements on the page that the node was loaded from. Becomes 0 when one of them changes.
    private var storedCount = 0
    /// The children that are loaded. Other children exist only as pages.
    var children: [Node] = []
    /// Whether elements were removed, so that the commit may have to merge this node with a sibling.
    var isUnbalanced = false
    /// Whether the node differs from its page. The commit writes only such nodes.
    var isChanged = false
    var isSpilled = false
    /// Free pages near the start of the file that are reserved for this node; nil if the commit does not move it to shrink the
    /// file.
    var place: Freelist.Run?

    init(isLeaf: Bool, parent: Node?, page: PageID = 0, pageCount: UInt64 = 0, inodes: [Inode] = []) {
        self.isLeaf = isLeaf
        self.parent = parent
        self.page = page
        self.pageCount = pageCount
        self.inodes = inodes
        isRootAtStart = parent == nil
        key = inodes.first?.key
    }

    /// Loads a page. Its bytes are copied once, and the keys and values share that copy.
    convenience init(view: PageView, pageSize: Int, parent: Node?, bounds: KeyBounds = KeyBounds()) throws(PageProblem) {
        // `Bytes` can refer to at most 4 GiB of shared storage. No valid page is nearly as large.
        guard view.bytes.count <= Int(UInt32.max) else { throw PageProblem("\(view.bytes.count) bytes are no page") }
        try view.check(bounds, pageSize: pageSize)
        let storage = Array(view.bytes)
        guard let base = view.bytes.baseAddress else { throw PageProblem("an empty page") }
        func window(_ slice: UnsafeRawBufferPointer) -> Bytes {
            guard let start = slice.baseAddress else { return Bytes() }
            return Bytes(storage: storage, lower: start - base, upper: start - base + slice.count)
        }
        var inodes: [Inode] = []
        inodes.reserveCapacity(view.count)
        for index in 0..<view.count {
            if view.isLeaf {
                inodes.append(
                    Inode(flags: view.flags(index), key: window(try view.key(index)), value: window(try view.value(index))))
            } else {
                inodes.append(Inode(child: view.child(index), key: window(try view.key(index))))
            }
        }
        self.init(
            isLeaf: view.isLeaf, parent: parent, page: view.id, pageCount: view.id == 0 ? 0 : UInt64(view.bytes.count / pageSize),
            inodes: inodes)
        storedCount = inodes.count
        end = bounds.end
    }

    // MARK: Elements

    /// The first index whose key is not less than `key`; the number of elements if there is none.
    func lowerBound(_ key: Bytes) -> Int {
        var (low, high) = (0, inodes.count)
        while low < high {
            let middle = (low + high) >> 1
            if inodes[middle].key < key { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The index of the child that contains `key` if the key exists. Only for branches.
    func childIndex(for key: Bytes) -> Int {
        let index = lowerBound(key)
        if index < inodes.count, inodes[index].key == key { return index }
        return max(0, index - 1)
    }

    /// The index of the element for this child.
    func index(of child: Node) -> Int { child.key.map(lowerBound) ?? 0 }

    /// Replaces the element with the key `oldKey`. If there is none, inserts the new element at the position of that
    /// key.
    func put(_ oldKey: Bytes, _ inode: Inode) {
        let index = lowerBound(oldKey)
        noteChange(at: index)
        if index < inodes.count, inodes[index].key == oldKey {
            inodes[index] = inode
        } else {
            inodes.insert(inode, at: index)
        }
    }

    func remove(_ key: Bytes) {
        let index = lowerBound(key)
        guard index < inodes.count, inodes[index].key == key else { return }
        removeInode(at: index)
    }

    func removeInode(at index: Int) {
        inodes.remove(at: index)
        isUnbalanced = true
        noteChange(at: index)
    }

    /// Frees the copy of the page if most of it was removed. A small value would otherwise keep the megabytes of its neighbours.
    /// - Returns: the size of the remaining elements.
    func dropRemovedValues(pageSize: Int) -> Int {
        let size: Int = size
        guard pageCount > 1, size < Int(pageCount) * pageSize / 2 else { return size }
        for index in inodes.indices {
            inodes[index].key = inodes[index].key.detached()
            inodes[index].value = inodes[index].value.detached()
        }
        return size
    }

    /// Has to be called when the element at `index` was inserted, replaced or removed.
    func noteChange(at index: Int) {
        isChanged = true
        if index < storedCount { storedCount = 0 }
    }

    func removeChild(_ child: Node) {
        children.removeAll { $0 === child }
    }

    // MARK: Size

    var size: Int {
        inodes.reduce(PageLayout.headerSize) { $0 + $1.size(isLeaf: isLeaf) }
    }

    /// The number of elements that stay on their pages when the node is written. Not 0 if the node is a leaf of several pages, and
    /// elements were only added at its end. Large values would otherwise be written again with each commit that adds a key. These
    /// commits would leave free places of various sizes, also in a defragmented file.
    var keptCount: Int {
        let isKept = isLeaf && pageCount > 1 && place == nil && storedCount >= PageLayout.keysPerPageMin && storedCount < inodes.count
        return isKept ? storedCount : 0
    }

    /// Divides the elements into pages, like bbolt: each part is filled up to `fillPercent` and has at least two keys.
    /// Elements that fit into one page are not divided. If elements are kept, they are the first part.
    /// - Returns: the index of the first element of each part, beginning with 0.
    func pieces(pageSize: Int, fillPercent: Double) -> [Int] {
        let threshold = Int(Double(pageSize) * min(max(fillPercent, 0.1), 1))
        var start = keptCount
        var starts = start == 0 ? [0] : [0, start]
        var rest = inodes[start...].reduce(0) { $0 + $1.size(isLeaf: isLeaf) }
        while inodes.count - start > PageLayout.keysPerPageMin * 2, PageLayout.headerSize + rest >= pageSize {
            var taken = PageLayout.headerSize
            var index = start
            while index < inodes.count - PageLayout.keysPerPageMin {
                let size = inodes[index].size(isLeaf: isLeaf)
                if index - start >= PageLayout.keysPerPageMin, taken + size > threshold { break }
                taken += size
                index += 1
            }
            rest -= taken - PageLayout.headerSize
            start = index
            starts.append(start)
        }
        return starts
    }

    /// The encoded page, padded to whole pages.
    static func encode(_ inodes: ArraySlice<Inode>, isLeaf: Bool, page: PageID, pageSize: Int) -> [UInt8] {
        let size = inodes.reduce(PageLayout.headerSize) { $0 + $1.size(isLeaf: isLeaf) }
        let pages = max(1, (size + pageSize - 1) / pageSize)
        var output = image(inodes, isLeaf: isLeaf, size: pages * pageSize)
        output.store(page, at: 0)
        output.store(UInt32(pages - 1), at: 12)
        return output
    }

    /// The encoded page without its page number, as inline buckets contain it.
    /// - Parameter size: the size of the result in bytes, at least that of the elements with their header.
    static func image(_ inodes: ArraySlice<Inode>, isLeaf: Bool, size: Int) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: size) { buffer, count in
            let raw = UnsafeMutableRawBufferPointer(buffer)
            raw.initializeMemory(as: UInt8.self, repeating: 0)
            func store<T: FixedWidthInteger>(_ value: T, _ offset: Int) {
                raw.storeBytes(of: value.littleEndian, toByteOffset: offset, as: T.self)
            }
            store(isLeaf ? PageLayout.leafFlag : PageLayout.branchFlag, 8)
            store(UInt16(truncatingIfNeeded: inodes.count), 10)
            var element = PageLayout.headerSize
            var data = PageLayout.headerSize + inodes.count * PageLayout.elementSize
            for inode in inodes {
                if isLeaf {
                    store(inode.flags, element)
                    store(UInt32(data - element), element + 4)
                    store(UInt32(inode.key.count), element + 8)
                    store(UInt32(inode.value.count), element + 12)
                } else {
                    store(UInt32(data - element), element)
                    store(UInt32(inode.key.count), element + 4)
                    store(inode.child, element + 8)
                }
                element += PageLayout.elementSize
                inode.key.withUnsafeBytes { raw.baseAddress?.advanced(by: data).copy($0) }
                data += inode.key.count
                if isLeaf {
                    inode.value.withUnsafeBytes { raw.baseAddress?.advanced(by: data).copy($0) }
                    data += inode.value.count
                }
            }
            precondition(data <= size)
            count = size
        }
    }
}

extension UnsafeMutableRawPointer {
    fileprivate func copy(_ bytes: UnsafeRawBufferPointer) {
        if let source = bytes.baseAddress { copyMemory(from: source, byteCount: bytes.count) }
    }
}

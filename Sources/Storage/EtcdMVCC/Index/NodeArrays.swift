// The arrays of the index's nodes have a capacity that follows their count. So a node that is half full needs half the memory, and no
// order of keys can waste much of it.

extension Array {
    /// There are only a few capacities, so that the heap can reuse the blocks of replaced nodes. A node splits at 65 elements.
    private static func nodeCapacity(for count: Int) -> Int { (count + 7) / 8 * 8 + 1 }

    init(forNode elements: some Collection<Element>) {
        self.init()
        if elements.isEmpty { return }
        reserveCapacity(Self.nodeCapacity(for: elements.count))
        append(contentsOf: elements)
    }

    /// `insert` would double the capacity.
    mutating func insertInNode(_ element: Element, at index: Int) {
        if count == capacity { reserveCapacity(Self.nodeCapacity(for: count)) }
        insert(element, at: index)
    }
}

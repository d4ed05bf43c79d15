// Hash tables that grow in small steps. Swift's `Dictionary` and `Set` move all elements when they grow, which stops Raft for half a
// second with a million leases. These types consist of segments of about a thousand elements, and split one at a time (linear hashing;
// Litwin, 1980). A change after a copy also copies only one segment.

/// An unordered dictionary whose changes never take much longer than moving a segment.
package struct SegmentedDictionary<Key: Hashable & Sendable, Value: Sendable>: Sendable, Sequence {
    /// The mean number of elements in a segment. One that is about to be split has up to twice as many. Swift's tables then have 1,024
    /// or 2,048 buckets, of which about half are in use.
    static var segmentCount: Int { 700 }

    private(set) var segments: [[Key: Value]] = []
    package private(set) var count = 0

    package init() {}

    package var isEmpty: Bool { count == 0 }
    package var underestimatedCount: Int { count }
    package var keys: some Sequence<Key> { lazy.map { $0.key } }

    package func makeIterator() -> FlattenSequence<[[Key: Value]]>.Iterator { segments.joined().makeIterator() }

    package subscript(key: Key) -> Value? {
        get { segments.isEmpty ? nil : segments[segment(of: key)][key] }
        _modify {
            if segments.isEmpty { segments = [[:]] }
            let index = segment(of: key)
            let others = count - segments[index].count
            defer {
                count = others + segments[index].count
                if count > segments.count * Self.segmentCount { splitNextSegment() }
            }
            yield &segments[index][key]
        }
    }

    package mutating func removeValue(forKey key: Key) -> Value? { isEmpty ? nil : self[key].take() }

    mutating func changeEachValue(_ change: (inout Value) -> Void) {
        for segment in segments.indices {
            var index = segments[segment].startIndex
            while index != segments[segment].endIndex {
                change(&segments[segment].values[index])
                index = segments[segment].index(after: index)
            }
        }
    }

    /// The number of segments when the current round of splits began: the largest power of two up to their number.
    private var unsplitCount: Int { 1 << (Int.bitWidth - 1 - segments.count.leadingZeroBitCount) }

    private func segment(of key: Key) -> Int {
        if segments.count == 1 { return 0 }
        let index = key.hashValue & (2 * unsplitCount - 1)
        return index < segments.count ? index : index - unsplitCount
    }

    private mutating func splitNextSegment() {
        let index = segments.count - unsplitCount
        let elements = segments[index]
        segments[index] = Dictionary(minimumCapacity: Self.segmentCount)
        segments.append(Dictionary(minimumCapacity: Self.segmentCount))
        for (key, value) in elements { segments[segment(of: key)][key] = value }
    }
}

/// An unordered set that grows like a `SegmentedDictionary`.
package struct SegmentedSet<Element: Hashable & Sendable>: Sendable, Sequence, Equatable {
    package struct Iterator: IteratorProtocol, Sendable {
        fileprivate var base: SegmentedDictionary<Element, Void>.Iterator

        package mutating func next() -> Element? { base.next()?.key }
    }

    private var elements = SegmentedDictionary<Element, Void>()

    package init() {}

    package var count: Int { elements.count }

    package func makeIterator() -> Iterator { Iterator(base: elements.makeIterator()) }
    package func contains(_ element: Element) -> Bool { elements[element] != nil }
    package mutating func insert(_ element: Element) { elements[element] = () }
    package mutating func remove(_ element: Element) { elements[element] = nil }

    package static func == (left: Self, right: Self) -> Bool { left.count == right.count && left.allSatisfy(right.contains) }
}

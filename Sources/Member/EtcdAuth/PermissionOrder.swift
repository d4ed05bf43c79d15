// The order of a role's permissions after a grant.
//
// etcd appends the new permission and sorts all of them by key, with Go's unstable sort. A later grant only compares the first permission
// with its key, so the order of equal keys decides whether that grant replaces or appends, and with that who may write. All members
// must therefore reach the same order.
//
// The algorithm is pattern-defeating quicksort (Orson Peters, https://arxiv.org/abs/2106.05123), with the thresholds, pivots and random
// numbers of Go 1.26. `test_differential_auth.py` compares the order with that of real members.

import EtcdBase

extension [Permission] {
    /// Adds a permission to permissions that are sorted by key.
    mutating func insertInEtcdsOrder(_ permission: Permission) {
        var sort = PermissionSort(self + [permission])
        sort.run()
        self = sort.items
    }
}

private struct PermissionSort {
    /// Parts up to this length are sorted by insertion.
    private static let insertionLengthMax = 12
    /// From this length on, the algorithm notices that only the last element is out of place, and inserts it. So the rules for long parts
    /// are never needed.
    private static let nearlySortedLengthMin = 50

    private(set) var items: [Permission]

    init(_ items: [Permission]) { self.items = items }

    mutating func run() {
        if items.count >= Self.nearlySortedLengthMin { return sortByInsertion(items.indices) }
        sort(items.indices, badSplitsLeft: Self.bitCount(items.count))
    }

    private static func bitCount(_ number: Int) -> Int { Int.bitWidth - number.leadingZeroBitCount }

    private func isLess(_ left: Int, _ right: Int) -> Bool { items[left].range.key < items[right].range.key }

    /// - Parameters:
    ///   - badSplitsLeft: how many more unbalanced splits are tolerated before heapsort takes over.
    ///   - followsBadSplit: whether the part is the larger side of an unbalanced split.
    ///   - mayBeSorted: false if the part is the larger side of a split that has moved elements.
    private mutating func sort(_ part: Range<Int>, badSplitsLeft: Int, followsBadSplit: Bool = false, mayBeSorted: Bool = true) {
        if part.count <= Self.insertionLengthMax { return sortByInsertion(part) }
        if badSplitsLeft == 0 { return sortByHeap(part) }
        if followsBadSplit { scatter(part) }
        let splitsLeft = badSplitsLeft - (followsBadSplit ? 1 : 0)
        let (pivot, areSamplesAscending) = medianOfSamples(part)
        if mayBeSorted, !followsBadSplit, areSamplesAscending, part.dropFirst().allSatisfy({ !isLess($0, $0 - 1) }) { return }
        let first = part.lowerBound
        // The element before a part is not greater than any in it. If it equals the pivot, all equal elements are put first, and are done.
        let repeatsPivot = first > 0 && !isLess(first - 1, pivot)
        items.swapAt(first, pivot)
        let (boundary, hasMoved) = split(part, equalsGoLeft: repeatsPivot)
        let right = boundary..<part.upperBound
        if repeatsPivot { return sort(right, badSplitsLeft: splitsLeft, followsBadSplit: followsBadSplit, mayBeSorted: mayBeSorted) }
        items.swapAt(first, boundary - 1)
        let left = first..<boundary - 1
        // The pivot counts for the right side.
        let isLeftSmaller = left.count <= right.count
        let isBad = (isLeftSmaller ? left.count : right.count + 1) < part.count / 8
        sort(isLeftSmaller ? left : right, badSplitsLeft: splitsLeft)
        sort(isLeftSmaller ? right : left, badSplitsLeft: splitsLeft, followsBadSplit: isBad, mayBeSorted: !hasMoved)
    }

    /// The position of the median of the elements at the quarters of a part, and whether these are in order.
    private func medianOfSamples(_ part: Range<Int>) -> (position: Int, areAscending: Bool) {
        let quarters = (1...3).map { part.lowerBound + part.count / 4 * $0 }
        let ordered = quarters.sorted(by: isLess)
        return (ordered[1], ordered == quarters)
    }

    /// Hoare's partition around the part's first element, which stays in place.
    /// - Returns: the first position of the right side, and whether any elements were exchanged.
    private mutating func split(_ part: Range<Int>, equalsGoLeft: Bool) -> (boundary: Int, hasMoved: Bool) {
        let pivot = items[part.lowerBound].range.key
        let rest = part.dropFirst()
        let goesLeft = items.map { equalsGoLeft ? $0.range.key <= pivot : $0.range.key < pivot }
        let boundary = rest.lowerBound + rest.count { goesLeft[$0] }
        // The misplaced elements are paired from the outside in.
        let tooEarly = (rest.lowerBound..<boundary).filter { !goesLeft[$0] }
        let tooLate = (boundary..<rest.upperBound).filter { goesLeft[$0] }
        for (early, late) in zip(tooEarly, tooLate.reversed()) { items.swapAt(early, late) }
        return (boundary, !tooEarly.isEmpty)
    }

    /// Exchanges three elements in the middle with pseudo-random ones. The numbers are Marsaglia's xorshift, seeded with the length.
    private mutating func scatter(_ part: Range<Int>) {
        var random = UInt64(part.count)
        let middle = part.lowerBound + part.count / 4 * 2
        for position in middle - 1...middle + 1 {
            random ^= random << 13
            random ^= random >> 7
            random ^= random << 17
            let offset = Int(random % (1 << UInt64(Self.bitCount(part.count))))
            items.swapAt(position, part.lowerBound + offset % part.count)
        }
    }

    private mutating func sortByInsertion(_ part: Range<Int>) {
        for next in part {
            var position = next
            while position > part.lowerBound, isLess(position, position - 1) {
                items.swapAt(position, position - 1)
                position -= 1
            }
        }
    }

    private mutating func sortByHeap(_ part: Range<Int>) {
        for node in part.reversed() { sink(node, in: part) }
        for last in part.reversed() {
            items.swapAt(part.lowerBound, last)
            sink(part.lowerBound, in: part.lowerBound..<last)
        }
    }

    /// Moves an element of a max-heap down to its place.
    private mutating func sink(_ node: Int, in heap: Range<Int>) {
        let left = 2 * node - heap.lowerBound + 1
        guard left < heap.upperBound else { return }
        let greater = left + 1 < heap.upperBound && isLess(left, left + 1) ? left + 1 : left
        guard isLess(node, greater) else { return }
        items.swapAt(node, greater)
        sink(greater, in: heap)
    }
}

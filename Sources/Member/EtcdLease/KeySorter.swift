// Sorts the keys of a lease in steps, because there may be a million. The sorter first sorts short runs of keys, and merges the
// runs while the caller takes the keys.

package import EtcdBase

package struct KeySorter: Sendable {
    private var unsorted: SegmentedSet<Bytes>.Iterator?
    /// Each run is in descending order, so that its lowest key is last. The runs are a binary heap, ordered by their lowest keys.
    private var runs: [[Bytes]] = []

    package init(_ keys: SegmentedSet<Bytes>) {
        unsorted = keys.makeIterator()
    }

    /// Sorts the next `count` keys.
    /// - Returns: whether all keys are sorted, so that `next` may be called.
    package mutating func sort(_ count: Int) -> Bool {
        var run: [Bytes] = []
        while run.count < count, let key = unsorted?.next() { run.append(key) }
        // Releases the iterator at its end. It shares the storage of the lease's set of keys, so the next change of that set would
        // have to copy keys.
        if run.count < count { unsorted = nil }
        guard !run.isEmpty else { return unsorted == nil }
        run.sort(by: >)
        runs.append(run)
        moveUp(runs.count - 1)
        return unsorted == nil
    }

    /// Removes and returns the lowest key.
    package mutating func next() -> Bytes? {
        guard let key = runs.first?.last else { return nil }
        runs[0].removeLast()
        if runs[0].isEmpty {
            runs.swapAt(0, runs.count - 1)
            runs.removeLast()
        }
        moveDown()
        return key
    }

    private func precedes(_ left: Int, _ right: Int) -> Bool {
        runs[left][runs[left].count - 1] < runs[right][runs[right].count - 1]
    }

    private mutating func moveUp(_ start: Int) {
        var child = start
        while child > 0, precedes(child, (child - 1) / 2) {
            runs.swapAt(child, (child - 1) / 2)
            child = (child - 1) / 2
        }
    }

    private mutating func moveDown() {
        var parent = 0
        while true {
            let (left, right) = (2 * parent + 1, 2 * parent + 2)
            var least = parent
            if left < runs.count, precedes(left, least) { least = left }
            if right < runs.count, precedes(right, least) { least = right }
            if least == parent { return }
            runs.swapAt(least, parent)
            parent = least
        }
    }
}

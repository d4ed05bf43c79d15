// Calls that have a deadline, earliest first: a binary heap. Each call knows its index, so that a call which ends in time is removed in
// logarithmic time.

public protocol HasDeadline: AnyObject {
    /// The position in the heap; nil if the call is not there.
    var deadlineIndex: Int? { get set }
    func isDue(before other: Self) -> Bool
}

public struct DeadlineHeap<Element: HasDeadline> {
    @usableFromInline var heap: [Element] = []

    @inlinable package init() {}

    /// The call whose deadline is next.
    @inlinable package var first: Element? { heap.first }

    /// - Parameter call: one that is not in the heap yet.
    @inlinable package mutating func insert(_ call: Element) {
        heap.append(call)
        moveUp(call, from: heap.count - 1)
    }

    /// Does nothing if the call is not in the heap.
    @inlinable package mutating func remove(_ call: Element) {
        guard let index = call.deadlineIndex, let last = heap.popLast() else { return }
        call.deadlineIndex = nil
        guard last !== call else { return }
        moveUp(last, from: index)
        if last.deadlineIndex == index { moveDown(last, from: index) }
    }

    @inlinable mutating func put(_ call: Element, at index: Int) {
        heap[index] = call
        call.deadlineIndex = index
    }

    @inlinable mutating func moveUp(_ call: Element, from start: Int) {
        var index = start
        while index > 0 {
            let parent = (index - 1) / 2
            guard call.isDue(before: heap[parent]) else { break }
            put(heap[parent], at: index)
            index = parent
        }
        put(call, at: index)
    }

    @inlinable mutating func moveDown(_ call: Element, from start: Int) {
        var index = start
        while true {
            var child = 2 * index + 1
            guard child < heap.count else { break }
            if child + 1 < heap.count, heap[child + 1].isDue(before: heap[child]) { child += 1 }
            guard heap[child].isDue(before: call) else { break }
            put(heap[child], at: index)
            index = child
        }
        put(call, at: index)
    }
}

// A binary heap of deadlines, soonest first.

import EtcdBase

struct DeadlineQueue: Sendable {
    struct Entry: Sendable {
        var time: Instant
        var id: LeaseID
    }

    /// The number of entries in a full chunk, which has 64 KB.
    private static let chunkCount = 4096

    /// The heap. A single array would have to be copied when it grows, which takes tens of milliseconds for a million entries.
    private var chunks: [[Entry]] = []
    private(set) var count = 0

    var first: Entry? { chunks.first?.first }
    /// In no particular order.
    var entries: some Sequence<Entry> { chunks.joined() }

    private subscript(index: Int) -> Entry {
        get { chunks[index / Self.chunkCount][index % Self.chunkCount] }
        set { chunks[index / Self.chunkCount][index % Self.chunkCount] = newValue }
    }

    mutating func insert(_ time: Instant, _ id: LeaseID) {
        if count == chunks.count * Self.chunkCount { chunks.append([]) }
        chunks[count / Self.chunkCount].append(Entry(time: time, id: id))
        var child = count
        count += 1
        while child > 0 {
            let parent = (child - 1) / 2
            if !precedes(child, parent) { break }
            (self[child], self[parent]) = (self[parent], self[child])
            child = parent
        }
    }

    mutating func removeFirst() {
        if count == 0 { return }
        count -= 1
        let last = chunks[count / Self.chunkCount].removeLast()
        if count % Self.chunkCount == 0 { chunks.removeLast() }
        if count == 0 { return }
        self[0] = last
        var parent = 0
        while true {
            let (left, right) = (2 * parent + 1, 2 * parent + 2)
            var least = parent
            if left < count, precedes(left, least) { least = left }
            if right < count, precedes(right, least) { least = right }
            if least == parent { return }
            (self[least], self[parent]) = (self[parent], self[least])
            parent = least
        }
    }

    /// Whether the left entry is due before the right one. Entries with equal deadlines are ordered by identifier, so that the
    /// order is deterministic.
    private func precedes(_ left: Int, _ right: Int) -> Bool {
        let (l, r) = (self[left], self[right])
        return l.time != r.time ? l.time < r.time : l.id < r.id
    }
}

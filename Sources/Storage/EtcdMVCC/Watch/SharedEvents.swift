// The events that a scan of the history has found. Any number of watchers share them: hundreds may wait for the same large event.

import EtcdBase
import EtcdWireFormat

struct SharedEvents {
    /// The events of one response by their numbers.
    private struct EventList: Hashable {
        let numbers: [Int32]

        /// Hashes only the length, the first and the last number, because the lists may be long. Different lists rarely
        /// agree in all three.
        func hash(into hasher: inout Hasher) {
            hasher.combine(numbers.count)
            hasher.combine(numbers.first)
            hasher.combine(numbers.last)
        }
    }

    private var events: [Bytes] = []
    private var joinedLists: [EventList: (bytes: Bytes, ends: [Int])] = [:]
    private var joinedBytes = 0

    /// - Returns: the number of the new event.
    mutating func add(_ row: UnsafeRawBufferPointer, isDelete: Bool, modRevision: Int64, previous: Bytes?) -> Int32 {
        var writer = WireWriter(capacity: row.count + (previous?.count ?? 0) + 32)
        appendEvent(row: row, isDelete: isDelete, modRevision: modRevision, previous: previous, to: &writer)
        events.append(writer.bytes)
        return Int32(events.count - 1)
    }

    /// The encoded events of one response, joined, and the end of each. Watchers with the same events share the result.
    ///
    /// - Returns: nil if these events are not joined yet, and the joined events already have more than `bytesMax` bytes.
    mutating func joined(_ numbers: [Int32], bytesMax: Int) -> (bytes: Bytes, ends: [Int])? {
        if numbers.count == 1 {
            let event = events[Int(numbers[0])]
            return (event, [event.count])
        }
        let list = EventList(numbers: numbers)
        if let known = joinedLists[list] { return known }
        guard joinedBytes <= bytesMax else { return nil }
        var (ends, size) = ([Int](), 0)
        ends.reserveCapacity(numbers.count)
        for number in numbers {
            size += events[Int(number)].count
            ends.append(size)
        }
        var writer = WireWriter(capacity: size)
        for number in numbers { writer.append(events[Int(number)]) }
        joinedBytes += size
        let joined = (bytes: writer.bytes, ends: ends)
        joinedLists[list] = joined
        return joined
    }
}

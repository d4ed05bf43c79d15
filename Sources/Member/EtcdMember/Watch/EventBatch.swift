// Events for many watchers. Each is encoded once, or twice if some watchers request the previous value.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdWireFormat

/// The encoded events of one response, and the end position of each.
struct EncodedEvents {
    var bytes: Bytes
    var ends: [Int]
}

struct EventBatch {
    private(set) var changes: [StoreChange] = []
    private var plain: [Bytes?] = []
    private var withPrevious: [Bytes?] = []
    private var previousBytes: Int = 0
    /// The last result of `encode`, which is reused because most watchers of an iteration get the same events.
    private var last: (numbers: [Int32], previous: Bool, events: EncodedEvents)?

    mutating func add(_ change: StoreChange) -> Int32 {
        changes.append(change)
        plain.append(nil)
        withPrevious.append(nil)
        return Int32(changes.count - 1)
    }

    func revision(of number: Int32) -> Int64 { changes[Int(number)].revision.main }

    /// Those of the events that the watcher has requested and not received yet.
    /// - Parameter numbers: events of the watcher's range, in order.
    func events(_ numbers: [Int32], for watcher: Watcher) -> [Int32] {
        // Nearly all watchers get all events. They then share the array, which `encode` recognises.
        if !watcher.skipsPuts, !watcher.skipsDeletes, let first = numbers.first, revision(of: first) >= watcher.nextRevision {
            return numbers
        }
        return numbers.filter { number in
            let change = changes[Int(number)]
            return change.revision.main >= watcher.nextRevision && !(change.isDelete ? watcher.skipsDeletes : watcher.skipsPuts)
        }
    }

    /// Encodes the events with these numbers.
    /// - Parameter view: has the previous values.
    /// - Throws: if a previous value cannot be read; `notInMemory` if the view does not wait for the disk, and `costExceeded` if
    ///   the previous values of the batch are too large.
    mutating func encode(_ numbers: [Int32], withPrevious: Bool, _ view: StoreView) throws(MVCCError) -> EncodedEvents {
        if let last, last.previous == withPrevious, last.numbers == numbers { return last.events }
        var (ends, size) = ([Int](), 0)
        var events: [Bytes] = []
        for number in numbers {
            let event = try event(Int(number), withPrevious, view)
            size += event.count
            ends.append(size)
            events.append(event)
        }
        let bytes: Bytes
        if events.count == 1 {
            bytes = events[0]
        } else {
            var writer = WireWriter(capacity: size)
            for event in events { writer.append(event) }
            bytes = writer.bytes
        }
        let encoded = EncodedEvents(bytes: bytes, ends: ends)
        last = (numbers, withPrevious, encoded)
        return encoded
    }

    private mutating func event(_ number: Int, _ wantsPrevious: Bool, _ view: StoreView) throws(MVCCError) -> Bytes {
        if let known = wantsPrevious ? withPrevious[number] : plain[number] { return known }
        let change = changes[number]
        var previous: Bytes?
        if wantsPrevious, !change.isCreate {
            guard previousBytes <= Limits.watchedChangeBytes else { throw .costExceeded }
            previous = try view.pair(change.key, before: change.revision.main)
            previousBytes += previous?.count ?? 0
        }
        var writer = WireWriter(capacity: change.row.count + (previous?.count ?? 0) + 32)
        change.row.withUnsafeBytes { row in
            appendEvent(
                row: row, isDelete: change.isDelete, modRevision: change.revision.main, previous: previous, to: &writer)
        }
        if wantsPrevious { withPrevious[number] = writer.bytes } else { plain[number] = writer.bytes }
        return writer.bytes
    }
}

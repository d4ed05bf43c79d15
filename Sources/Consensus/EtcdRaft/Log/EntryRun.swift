// Consecutive log entries: new ones are appended at the end, old ones are removed at the front.
//
// The array has an unused part in front, so that removing the oldest entries moves nothing. The unused part is removed
// once it is as long as the rest. On average every entry is therefore moved at most once.

import EtcdBase
import EtcdRaftMessages

struct EntryRun: Sendable {
    /// The index of the first entry, or of the next one if there is none.
    private(set) var start: LogIndex
    private var array: [Entry] = []
    /// The sum of the entries' `memoryBytes`.
    private(set) var bytes: Int = 0
    /// The number of unused elements at the front of `array`.
    private var unusedCount = 0
    /// An unused part with fewer elements than this is kept, because moving the entries would cost more than it saves.
    private static let unusedCountMin = 64
    /// An array with more elements than this returns its memory when all of them are removed.
    private static let keptCountMax = 4096

    init(start: LogIndex) {
        self.start = start
    }

    var count: Int { array.count - unusedCount }
    var isEmpty: Bool { array.count == unusedCount }
    /// The index after the last entry.
    var end: LogIndex { start + UInt64(count) }

    func contains(_ index: LogIndex) -> Bool { index >= start && index < end }

    private func position(_ index: LogIndex) -> Int { unusedCount + Int(index - start) }

    subscript(index: LogIndex) -> Entry {
        _read {
            precondition(contains(index), "no such entry")
            yield array[position(index)]
        }
    }

    func term(at index: LogIndex) -> Term { self[index].term }

    /// The entries at `indexes`, which must all exist.
    func slice(_ indexes: Range<LogIndex>) -> ArraySlice<Entry> {
        precondition(indexes.lowerBound >= start && indexes.upperBound <= end, "no such entries")
        return array[position(indexes.lowerBound)..<position(indexes.upperBound)]
    }

    /// Appends `entries`, which must directly follow the last entry.
    mutating func append(_ entries: ArraySlice<Entry>) {
        precondition(entries.isEmpty || entries[entries.startIndex].index == end, "a gap in the log")
        array.append(contentsOf: entries)
        bytes += memoryBytes(entries)
    }

    /// Removes the entries before `index`.
    mutating func removeAll(before index: LogIndex) {
        precondition(index >= start && index <= end, "no such entries")
        let drop = Int(index - start)
        if drop == 0 { return }
        bytes -= memoryBytes(slice(start..<index))
        start = index
        if drop == array.count - unusedCount {
            array.removeAll(keepingCapacity: array.count <= Self.keptCountMax)
            unusedCount = 0
            return
        }
        // Frees the data of the removed entries now. Otherwise it would stay in memory until the array shrinks.
        for position in unusedCount..<unusedCount + drop { array[position] = Entry() }
        unusedCount += drop
        if unusedCount >= Self.unusedCountMin && unusedCount >= count {
            array.removeSubrange(0..<unusedCount)
            unusedCount = 0
        }
    }

    /// Removes the entries from `index` on.
    mutating func removeAll(from index: LogIndex) {
        precondition(index >= start && index <= end, "no such entries")
        bytes -= memoryBytes(slice(index..<end))
        array.removeSubrange(position(index)...)
    }

    /// Removes all entries. The next entry to be appended must have the index `start`.
    mutating func reset(start: LogIndex) {
        array.removeAll(keepingCapacity: false)
        unusedCount = 0
        bytes = 0
        self.start = start
    }
}

extension Entry {
    /// The size of the encoded entry, in bytes, as it counts towards the limits on messages and batches. The two bytes
    /// of the type `normal` are not counted, because etcd does not encode this type since version 3.7.
    var limitedSize: UInt64 { UInt64(encodedSize - (type == .normal ? 2 : 0)) }
}

/// The sum of the entries' `limitedSize`.
func limitedSize(_ entries: some Sequence<Entry>) -> UInt64 {
    entries.reduce(0) { $0 + $1.limitedSize }
}

/// The size of the entries' data. Entries without data count as 0.
func payloadSize(_ entries: some Sequence<Entry>) -> UInt64 {
    entries.reduce(0) { $0 + UInt64($1.data.count) }
}

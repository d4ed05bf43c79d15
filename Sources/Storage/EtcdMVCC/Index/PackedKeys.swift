// The keys of one index node, one after the other in a single array. This avoids an allocation per key, and a search touches
// only a few cache lines.

import EtcdBase

struct PackedKeys: Sendable {
    private struct Slot {
        /// The end of the key in `bytes`. A key starts where the previous one ends.
        var end: UInt32
        /// The key's four bytes after the common prefix. A search compares these, and so reads hardly any of `bytes`, which are
        /// seldom in the processor's caches.
        var head: UInt32
    }

    private var bytes: [UInt8] = []
    private var slots: [Slot] = []
    /// The number of bytes with which all keys begin.
    private var prefixCount = 0

    init() {}

    /// Copies the keys in `range`.
    init(copying other: PackedKeys, _ range: Range<Int>) {
        let start = other.start(range.lowerBound), end = other.start(range.upperBound)
        bytes.reserveCapacity(end - start)
        bytes.append(contentsOf: other.bytes[start..<end])
        slots = Array(forNode: other.slots[range].lazy.map { Slot(end: $0.end - UInt32(start), head: $0.head) })
        prefixCount = other.prefixCount
        updatePrefix()
    }

    var count: Int { slots.count }
    var byteCount: Int { bytes.count }
    var memoryBytes: Int { bytes.capacity + slots.capacity * MemoryLayout<Slot>.stride }

    private func start(_ index: Int) -> Int { index == 0 ? 0 : Int(slots[index - 1].end) }
    private func place(_ index: Int) -> Range<Int> { start(index)..<Int(slots[index].end) }

    /// Returns a copy of the key.
    subscript(index: Int) -> Bytes { Bytes(Array(bytes[place(index)])) }

    func withKey<R>(_ index: Int, _ body: (UnsafeRawBufferPointer) -> R) -> R {
        bytes.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[place(index)])) }
    }

    /// The number of keys below `wanted`, and whether the next key is equal to it.
    ///
    /// It calls no function, so that Swift need not retain the arrays. The processor would wait for each of them in turn.
    @inline(__always)
    func search(_ wanted: UnsafeRawBufferPointer) -> (index: Int, isEqual: Bool) {
        let head = head(of: wanted)
        // Unlike in a binary search, no load depends on another, so the processor fetches all slots at once.
        var (below, notAbove): (UInt32, UInt32) = (0, 0)
        for index in 0..<count {
            below &+= slots[index].head < head ? 1 : 0
            notAbove &+= slots[index].head <= head ? 1 : 0
        }
        let side = compare(0..<prefixCount, with: UnsafeRawBufferPointer(rebasing: wanted.prefix(prefixCount)), from: 0)
        if side != 0 { return (side > 0 ? 0 : count, false) }
        var (low, high) = (Int(below), Int(notAbove))
        while low < high {
            let middle = (low + high) >> 1
            let order = compare(place(middle), with: wanted, from: prefixCount + 4)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return (low, false)
    }

    /// Like `compareBytes`, for a part of `bytes` that does not differ from `wanted` before `offset`.
    @inline(__always)
    private func compare(_ place: Range<Int>, with wanted: UnsafeRawBufferPointer, from offset: Int) -> Int {
        bytes.withUnsafeBytes { bytes in
            // SAFETY: `place` lies within `bytes`, and all loads end at or before `common`, which neither key is shorter than.
            let (key, common) = (UnsafeRawBufferPointer(rebasing: bytes[place]), min(place.count, wanted.count))
            var at = offset
            while at + 8 <= common,
                key.loadUnaligned(fromByteOffset: at, as: UInt64.self) == wanted.loadUnaligned(fromByteOffset: at, as: UInt64.self)
            { at += 8 }
            while at < common, key[at] == wanted[at] { at += 1 }
            return at < common ? Int(key[at]) - Int(wanted[at]) : key.count - wanted.count
        }
    }

    /// Missing bytes count as zeroes. So of two keys with the prefix, the lower one never has the higher head.
    private func head(of key: UnsafeRawBufferPointer) -> UInt32 {
        (prefixCount..<prefixCount + 4).reduce(0) { $0 << 8 | ($1 < key.count ? UInt32(key[$1]) : 0) }
    }

    /// To be called when the first or the last key has changed. The keys ascend, so all have the prefix of these two.
    private mutating func updatePrefix() {
        var common = 0
        if count > 0 {
            let (first, last) = (place(0), place(count - 1))
            while common < min(first.count, last.count), bytes[common] == bytes[last.lowerBound + common] { common += 1 }
        }
        if common == prefixCount { return }
        prefixCount = common
        for index in slots.indices { slots[index].head = withKey(index, head) }
    }

    mutating func insert(_ key: UnsafeRawBufferPointer, at index: Int) {
        let at = start(index)
        let needed = bytes.count + key.count
        // Grows by a quarter, not to the double size as Swift does, because a node stops growing when it splits.
        if bytes.capacity < needed { bytes.reserveCapacity(needed + needed / 4) }
        bytes.insert(contentsOf: key, at: at)
        slots.insertInNode(Slot(end: UInt32(at), head: head(of: key)), at: index)
        for later in index..<count { slots[later].end += UInt32(key.count) }
        if index == 0 || index == count - 1 { updatePrefix() }
    }

    mutating func insert(_ key: Bytes, at index: Int) {
        key.withUnsafeBytes { insert($0, at: index) }
    }

    mutating func remove(at index: Int) {
        let range = place(index)
        bytes.removeSubrange(range)
        slots.remove(at: index)
        for later in index..<count { slots[later].end -= UInt32(range.count) }
        if index == 0 || index == count { updatePrefix() }
    }
}

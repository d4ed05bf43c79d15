// The number and the size of the keys below each prefix. The index has no sizes, so rows must be read: all of a small store, and a
// sample of a large one.

import EtcdBBolt
import EtcdBackend
package import EtcdBase

/// The keys below one prefix.
package struct PrefixSize: Sendable, Equatable {
    package let prefix: Bytes
    package fileprivate(set) var keys = 0
    /// The size of the keys and their values.
    package fileprivate(set) var bytes = 0
    /// The size of their earlier revisions, and of those of deleted keys.
    package fileprivate(set) var historyBytes: Int = 0
    fileprivate var oldRows: Int = 0

    package init(prefix: Bytes, keys: Int = 0, bytes: Int = 0) {
        self.prefix = prefix
        self.keys = keys
        self.bytes = bytes
    }
}

extension UnsafeRawBufferPointer {
    /// Prefixes are not longer than this, so that counts for many of them need little memory.
    private static var prefixBytesMax: Int { 1024 }

    /// The length of the key's first `depth` parts, each of which ends with `/`. A slash at the beginning is no part of its own. A
    /// key with fewer parts belongs to the prefix of all its parts, which is empty if there are none.
    package func prefixLength(depth: Int) -> Int {
        var (length, parts) = (0, 0)
        for index in 0..<Swift.min(count, Self.prefixBytesMax) where self[index] == UInt8(ascii: "/") {
            length = index + 1
            if index == 0 { continue }
            parts += 1
            if parts == depth { break }
        }
        return length
    }
}

extension Bytes {
    /// The prefix to which the key belongs; see `prefixLength`.
    package func keyPrefix(depth: Int) -> Bytes { prefix(withUnsafeBytes { $0.prefixLength(depth: depth) }) }
}

/// Adds up keys by their prefix. It gets the keys in order, so that only the prefixes of the last key are not complete.
struct PrefixSums {
    /// At most twice as many prefixes as this are kept, and those with the most bytes are returned.
    static let countMax = 1000

    private let depth: Int
    /// The prefixes of the last key. Each is a prefix of the next one.
    private var open: [PrefixSize] = []
    private var complete: [PrefixSize] = []

    init(depth: Int) { self.depth = depth }

    /// Adds the next key.
    mutating func add(_ key: UnsafeRawBufferPointer) {
        while let last = open.last, !last.prefix.withUnsafeBytes({ key.starts(with: $0) }) {
            open.removeLast()
            complete.append(last)
            if complete.count == 2 * Self.countMax { cut() }
        }
        let length = key.prefixLength(depth: depth)
        if open.last?.prefix.count != length {
            open.append(PrefixSize(prefix: Bytes(copying: UnsafeRawBufferPointer(rebasing: key[..<length]))))
        }
    }

    /// Counts a row of the last key.
    /// - Returns: the number of such rows that have the same prefix, including this one.
    mutating func countRow(isCurrent: Bool) -> Int {
        let last = open.count - 1
        if isCurrent { open[last].keys += 1 } else { open[last].oldRows += 1 }
        return isCurrent ? open[last].keys : open[last].oldRows
    }

    /// Adds to the size of the prefix of the last key.
    mutating func add(bytes: Int, isCurrent: Bool) {
        if isCurrent { open[open.count - 1].bytes += bytes } else { open[open.count - 1].historyBytes += bytes }
    }

    private mutating func cut() {
        complete.removeAll { $0.keys + $0.oldRows == 0 }
        complete.sort { ($0.bytes + $0.historyBytes, $0.keys) > ($1.bytes + $1.historyBytes, $1.keys) }
        if complete.count > Self.countMax { complete.removeSubrange(Self.countMax...) }
    }

    /// The prefixes with the most bytes, largest first.
    mutating func finish() -> [PrefixSize] {
        complete += open
        open = []
        cut()
        return complete
    }
}

/// Chooses the rows to read.
private struct RowSample {
    /// The first rows of each prefix are always read, up to `firstRowsMax` for all prefixes together. So the sizes of small
    /// prefixes are exact.
    private static let firstRowsMax = 20_000, firstRowsOfPrefix = 32
    /// The number of other rows that are read to estimate the sizes of large prefixes.
    private static let sampledRowsMax = 20_000

    private let stride: Int
    private var firstRows: Int = 0
    private var otherRows: Int = 0

    init(rows: Int) { stride = max(1, rows / Self.sampledRowsMax) }

    /// The number of rows that the next one stands for; 0 if it is not read.
    mutating func weight(positionInPrefix position: Int) -> Int {
        if position <= Self.firstRowsOfPrefix, firstRows < Self.firstRowsMax {
            firstRows += 1
            return 1
        }
        otherRows += 1
        return otherRows % stride == 0 ? stride : 0
    }
}

extension StoreView {
    /// The prefixes with the most data, largest first. Their sizes are estimated if the store has many keys. Waits for the disk and
    /// visits all keys, so it should run on a separate thread.
    package func prefixSizes(depth: Int) throws(MVCCError) -> [PrefixSize] {
        var oldRows = 0
        index.forEachHistory { oldRows += $0.count - 1 }
        var (current, old) = (RowSample(rows: index.liveCount), RowSample(rows: oldRows))
        var sums = PrefixSums(depth: depth)
        var reader = try rowReader()
        var failure: MVCCError?
        index.forEach(KeyRange(key: [0], end: [0])) { key, history in
            sums.add(key)
            let latest = history.mark(at: latestRevision)
            history.forEachMark { mark in
                guard !mark.isTombstone, mark.main <= latestRevision, history.needsRow(mark, compactedAt: compactRevision) else { return }
                let isCurrent = mark == latest
                let position = sums.countRow(isCurrent: isCurrent)
                let weight = isCurrent ? current.weight(positionInPrefix: position) : old.weight(positionInPrefix: position)
                guard weight > 0, failure == nil else { return }
                do throws(BBoltError) {
                    _ = try reader.withValue(at: mark.revision) { sums.add(bytes: $0.count * weight, isCurrent: isCurrent) }
                } catch {
                    failure = damageLog.record(MVCCError(error))
                }
            }
            return failure == nil
        }
        if let failure { throw failure }
        return sums.finish()
    }
}

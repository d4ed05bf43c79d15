// Encodes a `RangeResponse` piece by piece: pairs are copied from the store's pages into the response without being decoded.

package import EtcdBase
package import EtcdWireFormat

/// Writes the response to a range request while the range is scanned. Fields are written in ascending order, so the result
/// equals `RangeResponse.encoded()`. `writer` may be the stream's own buffer, which already contains the head of a frame.
package struct RangeResponseEncoder: Sendable {
    private static let headerField = 1
    private static let kvsField = 2
    private static let moreField = 3
    private static let countField = 4

    package private(set) var writer: WireWriter

    /// Begins a response after the present content of `writer`. `header` is nil for the chunks of a streamed range.
    package init(header: ResponseHeader?, into writer: consuming WireWriter = WireWriter()) {
        self.writer = writer
        self.writer.message(Self.headerField, header)
    }

    /// What a pair of this size takes in the response.
    package static func bytes(ofPair size: Int) -> Int { 1 + varintSize(size) + size }

    package func hasRoom(for bytes: Int) -> Bool { writer.count + bytes <= writer.array.capacity }

    /// Makes room for the next pair. If the buffer must grow, it gets room for all pairs, assuming that they have the mean size of
    /// those so far. Growing by doubling would copy a large response several times.
    /// - Parameters:
    ///   - bytes: the size of the next pair.
    ///   - position: how many pairs the response has.
    ///   - count: how many pairs it will have.
    package mutating func reserve(_ bytes: Int, after position: Int, of count: Int) {
        let size = writer.count + bytes
        if position == 0 { return writer.array.reserveCapacity(size + min(Self.firstBytesMax, (count - 1) * bytes) + Self.tailBytes) }
        guard size > writer.array.capacity else { return }
        // No message is larger, and the system refuses to reserve much more than it has.
        let expected = min(size / (position + 1) * count, Int(Int32.max))
        let growth: Int = position < Self.typicalPairs ? Self.growthMax : Self.growthMax * Self.growthMax
        writer.array.reserveCapacity(min(max(expected + expected / 16, size + size / 4), growth * size))
        let capacity = writer.array.capacity
        guard capacity >= Self.largeBytes else { return }
        writer.array.withUnsafeBytes { if let start = $0.baseAddress { useHugePages(start, capacity: capacity) } }
    }

    /// The most that is reserved on the evidence of the first pair.
    private static let firstBytesMax: Int = 4 << 20
    /// Room for the fields `more` and `count`.
    package static let tailBytes: Int = 16
    /// The first pairs may be much larger than the others, so the buffer grows by this factor at most.
    private static let growthMax = 8
    /// The mean of this many pairs says enough to take two such steps at once, and so to save a copy.
    private static let typicalPairs: Int = 1000
    /// Buffers from this size on get huge pages.
    private static let largeBytes = 8 << 20

    /// Adds a pair in its stored encoding.
    package mutating func append(encoded pair: Bytes) {
        writer.explicit(Self.kvsField, pair)
    }

    /// Adds a pair in its stored encoding.
    package mutating func append(encoded pair: UnsafeRawBufferPointer) {
        writer.header(Self.kvsField, length: pair.count)
        writer.append(pair)
    }

    package mutating func append(_ pair: KeyValue) {
        writer.message(Self.kvsField, pair)
    }

    package mutating func append(_ pair: PairWithoutValue) {
        writer.header(Self.kvsField, length: pair.encodedSize)
        pair.encode(into: &writer)
    }

    /// Completes the response and returns the buffer.
    package consuming func finish(more: Bool, count: Int64) -> WireWriter {
        writer.field(Self.moreField, more)
        writer.field(Self.countField, count)
        return writer
    }
}

/// Has the bytes of a `KeyValue` without a value and a lease, but needs no copy of the key.
package struct PairWithoutValue {
    // SAFETY: a pair is made and appended within the closure that lends its key, and is never stored.
    private let key: UnsafeRawBufferPointer
    private let createRevision, modRevision, version: Int64
    package let encodedSize: Int

    package init(key: UnsafeRawBufferPointer, createRevision: Int64, modRevision: Int64, version: Int64) {
        (self.key, self.createRevision, self.modRevision, self.version) = (key, createRevision, modRevision, version)
        func size(_ number: Int64) -> Int { number == 0 ? 0 : 1 + varintSize(number) }
        encodedSize = (key.isEmpty ? 0 : 1 + varintSize(key.count) + key.count) + size(createRevision) + size(modRevision) + size(version)
    }

    fileprivate func encode(into writer: inout WireWriter) {
        if !key.isEmpty {
            writer.header(1, length: key.count)
            writer.append(key)
        }
        writer.field(2, createRevision)
        writer.field(3, modRevision)
        writer.field(4, version)
    }
}

extension RangeResponse {
    /// The pairs in decoded form.
    package func decodedKVs() throws(WireError) -> [KeyValue] {
        var pairs: [KeyValue] = []
        pairs.reserveCapacity(kvs.count)
        for pair in kvs { pairs.append(try KeyValue(decoding: pair)) }
        return pairs
    }
}

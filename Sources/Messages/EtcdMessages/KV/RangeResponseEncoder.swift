// Encodes a `RangeResponse` piece by piece: pairs are copied from the store's pages into the response without being decoded.

package import EtcdBase
package import EtcdWireFormat

/// Writes the response to a range request while the range is scanned. Fields are written in ascending order, so the result
/// equals `RangeResponse.encoded()`. `writer` may be the stream's own buffer, which already contains the head of a frame.
package struct RangeResponseEncoder: Sendable {
    private static let headerField = 1
    package static let kvsField = 2
    private static let moreField = 3
    private static let countField = 4

    package private(set) var writer: WireWriter

    /// Begins a response after the present content of `writer`. `header` is nil for the chunks of a streamed range.
    package init(header: ResponseHeader?, into writer: consuming WireWriter = WireWriter()) {
        self.writer = writer
        self.writer.message(Self.headerField, header)
    }

    /// Makes room for the next pair. If the buffer must grow, it gets room for all pairs, assuming that they have the mean size of
    /// those so far. Growing by doubling would copy a large response several times.
    /// - Parameters:
    ///   - bytes: the size of the next pair.
    ///   - position: how many pairs the response has.
    ///   - count: how many pairs it will have.
    package mutating func reserve(_ bytes: Int, after position: Int, of count: Int) {
        let size = writer.count + bytes
        guard size > writer.array.capacity else { return }
        // No message is larger, and the system refuses to reserve much more than it has.
        let expected = min(size / (position + 1) * count, Int(Int32.max))
        let growth: Int = position < Self.typicalPairs ? Self.growthMax : Self.growthMax * Self.growthMax
        writer.array.reserveCapacity(min(max(expected + expected / 16, size + size / 4), growth * size))
        let capacity = writer.array.capacity
        guard capacity >= Self.largeBytes else { return }
        writer.array.withUnsafeBytes { if let start = $0.baseAddress { useHugePages(start, capacity: capacity) } }
    }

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

    /// Completes the response and returns the buffer.
    package consuming func finish(more: Bool, count: Int64) -> WireWriter {
        writer.field(Self.moreField, more)
        writer.field(Self.countField, count)
        return writer
    }
}

extension KeyValue {
    /// Decodes a pair without its value, and without its lease unless `keepingLease` is true.
    package static func withoutValue(encoded pair: Bytes, keepingLease: Bool) throws(WireError) -> KeyValue {
        var result = try KeyValue(decoding: pair)
        result.value = Bytes()
        if !keepingLease { result.lease = 0 }
        return result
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

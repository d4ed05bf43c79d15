// Where a `PairCursor` puts its pairs: into a response, or into a count of their bytes.

import EtcdBase
import EtcdMessages
import EtcdWireFormat

struct PairOutput {
    private var encoder: RangeResponseEncoder
    /// Nil if the pairs are only measured.
    let bytesMax: Int?
    private(set) var pairs: Int = 0
    /// With tags and lengths.
    private(set) var bytes: Int = 0

    /// Appends pairs to `writer`, until they exceed `bytesMax`.
    init(into writer: consuming WireWriter, bytesMax: Int) {
        (encoder, self.bytesMax) = (RangeResponseEncoder(header: nil, into: writer), bytesMax)
    }

    /// Only measures.
    init() { (encoder, bytesMax) = (RangeResponseEncoder(header: nil), nil) }

    var onlyMeasures: Bool { bytesMax == nil }
    var isFull: Bool { bytes > bytesMax ?? .max }

    /// A row is an encoded `KeyValue`, so it is copied as it is.
    /// - Parameter expected: about how many pairs are to come, including this one.
    @inline(__always)
    mutating func add(_ row: UnsafeRawBufferPointer, expected: Int) {
        let size: Int = RangeResponseEncoder.bytes(ofPair: row.count)
        if let bytesMax {
            if pairs == 0 || !encoder.hasRoom(for: size) {
                encoder.reserve(size, after: pairs, of: pairs + min(expected, max(0, bytesMax - bytes) / size + 1))
            }
            encoder.append(encoded: row)
        }
        (pairs, bytes) = (pairs + 1, bytes + size)
    }

    /// - Returns: the size of the pair.
    @inline(__always)
    mutating func add(_ pair: PairWithoutValue) -> Int {
        let size: Int = pair.encodedSize
        if !onlyMeasures { encoder.append(pair) }
        (pairs, bytes) = (pairs + 1, bytes + RangeResponseEncoder.bytes(ofPair: size))
        return size
    }

    /// Takes the buffer out, because appending to a shared one would copy it. The defaults add nothing.
    mutating func finish(more: Bool = false, count: Int = 0) -> WireWriter {
        exchange(&encoder, with: RangeResponseEncoder(header: nil)).finish(more: more, count: Int64(count))
    }
}

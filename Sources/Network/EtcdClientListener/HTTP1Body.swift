// The body of a request over HTTP/1 while it arrives.

import EtcdBase
import EtcdHTTP2
import NIOCore

struct HTTP1Body {
    /// The reason why the body is not kept.
    enum Refusal {
        case tooLarge
        /// The unfinished requests of all clients together take too much memory.
        case tooManyRequests
    }

    private let bytesMax: Int
    private var kept: SharedPool.Account
    private var buffer = ByteBuffer()
    /// How many bytes of the body have arrived, including those that were not kept.
    private(set) var byteCount = 0
    private(set) var refusal: Refusal?

    /// - Parameters:
    ///   - bytesMax: the size of the largest body.
    ///   - all: counts the unfinished requests of all connections.
    init(bytesMax: Int, _ all: ConnectionMemory) {
        self.bytesMax = bytesMax
        kept = all.requests.account()
    }

    mutating func append(_ piece: ByteBuffer) {
        byteCount += piece.readableBytes
        guard refusal == nil else { return }
        if byteCount > bytesMax { return drop(.tooLarge) }
        if buffer.readableBytes == 0 { buffer = piece } else { buffer.writeImmutableBuffer(piece) }
        kept.record(piece.readableBytes)
        if kept.isOverloaded { drop(.tooManyRequests) }
    }

    private mutating func drop(_ reason: Refusal) {
        refusal = reason
        free()
    }

    private mutating func free() {
        buffer = ByteBuffer()
        kept.record(-kept.bytes)
    }

    /// Returns the complete body, and begins the next one.
    mutating func take() -> Bytes {
        defer { clear() }
        return Bytes(Array(buffer.readableBytesView))
    }

    /// Drops this body and begins the next one. Must also be called when the connection ends, because the bytes of this body would
    /// otherwise stay counted in the total of all connections.
    mutating func clear() {
        byteCount = 0
        refusal = nil
        free()
    }
}

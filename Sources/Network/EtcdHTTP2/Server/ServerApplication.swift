// The interface between an HTTP/2 connection and the application that handles its requests, and the connection's limits.

import CEtcdNGHTTP2
package import EtcdBase
package import NIOCore

/// Handles the requests of one connection. All methods are called on the connection's event loop.
package protocol HTTP2ServerApplication: AnyObject {
    /// The connection's client. Clients take turns when there is much to read.
    var caller: CallerName { get }
    /// A batch of calls and messages follows: the connection has read data, or requests that had to wait may continue.
    func batchBegins()
    /// A gRPC call has begun: its head has arrived, its messages follow.
    func started(_ stream: ServerStream)
    /// Delivers one whole message, decompressed, or a piece of a body. Its bytes are valid only during the call.
    func received(_ stream: ServerStream, message: UnsafeRawBufferPointer)
    /// The client sends no more messages, or the body is complete.
    func clientFinished(_ stream: ServerStream)
    /// The stream ended before the application had finished it. Called at most once.
    func ended(_ stream: ServerStream, _ end: StreamEnd)
    /// The head of a plain HTTP request (not a gRPC call) has arrived, its body follows. Returns whether the application wants the
    /// body in pieces as they arrive. Otherwise it gets the request when the body is complete.
    func takesPieces(of stream: ServerStream) -> Bool
    /// Delivers a plain HTTP request with its whole body.
    func httpRequest(_ stream: ServerStream, body: Bytes)
    /// A plain HTTP request has a body that is too large to keep. The application must respond at once.
    /// - Parameter bytes: the size of the body, as far as it is known.
    func bodyTooLarge(_ stream: ServerStream, bytes: Int)
    /// The batch that began with `batchBegins` is complete.
    func batchEnded()
    func connectionClosed()
}

extension HTTP2ServerApplication {
    package var caller: CallerName { .unknown }

    package func takesPieces(of stream: ServerStream) -> Bool { false }

    package func bodyTooLarge(_ stream: ServerStream, bytes: Int) {
        stream.respond(status: 413, headers: [], body: Bytes())
    }
}

package struct HTTP2ServerSettings: Sendable {
    package var messageBytesMax: Int
    package var concurrentStreamsMax: UInt32
    /// A ping that a client sends sooner than this after the previous one is a strike. The third strike closes the connection.
    /// Nil if pings are not limited.
    package var pingIntervalMin: TimeAmount?
    package var keepaliveInterval: TimeAmount
    package var keepaliveTimeout: TimeAmount
    /// The largest body of a plain HTTP request, in bytes.
    package var bodyBytesMax = 4 << 20

    /// - Parameters:
    ///   - concurrentStreamsMax: 0 for no limit, as in Go's gRPC library.
    ///   - keepaliveInterval: if this or `keepaliveTimeout` is not positive, both have their defaults, as in etcd.
    package init(
        messageBytesMax: Int, concurrentStreamsMax: UInt32 = .max, pingIntervalMin: TimeAmount = .seconds(5),
        keepaliveInterval: TimeAmount = Self.defaultKeepaliveInterval, keepaliveTimeout: TimeAmount = Self.defaultKeepaliveTimeout
    ) {
        self.messageBytesMax = messageBytesMax
        self.concurrentStreamsMax = concurrentStreamsMax == 0 ? .max : concurrentStreamsMax
        self.pingIntervalMin = pingIntervalMin
        let isKeepaliveSet = keepaliveInterval > .zero && keepaliveTimeout > .zero
        self.keepaliveInterval = isKeepaliveSet ? keepaliveInterval : Self.defaultKeepaliveInterval
        self.keepaliveTimeout = isKeepaliveSet ? keepaliveTimeout : Self.defaultKeepaliveTimeout
    }

    package static let defaultKeepaliveInterval = TimeAmount.hours(2)
    package static let defaultKeepaliveTimeout = TimeAmount.seconds(20)

    /// Bytes written to the socket at a time.
    static let writeBytesMax = 256 << 10
}

/// The buffer that responses are assembled in, shared by the connections of one event loop. Only one of them writes at a time,
/// and a buffer that the socket did not take at once is not reused.
package final class OutputBuffer {
    private var buffer = ByteBuffer()
    private static let initialBytes = 16 << 10
    /// Buffers larger than this are freed after use. The buffers of normal writes are kept, because the system takes long to
    /// provide memory of their size.
    private static let keptBytesMax = 4 * HTTP2ServerSettings.writeBytesMax

    package init() {}

    /// Returns an empty buffer, which no other connection uses until it is given back.
    func take() -> ByteBuffer {
        var taken = ByteBuffer()
        swap(&taken, &buffer)
        taken.clear(minimumCapacity: Self.initialBytes)
        return taken
    }

    func giveBack(_ used: consuming ByteBuffer) {
        if used.capacity <= Self.keptBytesMax { buffer = used }
    }

    /// Copies nghttp2's frames into `buffer` until there are no more, or until `buffer` holds `writeBytesMax` bytes.
    static func fill(_ buffer: inout ByteBuffer, from session: OpaquePointer) {
        // The last frame from nghttp2 if it did not fit into `buffer`; valid until the next one is requested.
        var frame = UnsafeRawBufferPointer(start: nil, count: 0)
        var isDone = false
        while !isDone, buffer.readableBytes < HTTP2ServerSettings.writeBytesMax || frame.count > 0 {
            let capacity = max(frame.count, buffer.readableBytes, 1)
            buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: capacity) { space in
                var used = 0
                while true {
                    if frame.count > 0 {
                        if frame.count > space.count - used { break }
                        UnsafeMutableRawBufferPointer(rebasing: space[used...]).copyMemory(from: frame)
                        used += frame.count
                        frame = UnsafeRawBufferPointer(start: nil, count: 0)
                        if used >= HTTP2ServerSettings.writeBytesMax { break }
                    }
                    var data: UnsafePointer<UInt8>?
                    let count = nghttp2_session_mem_send(session, &data)
                    guard count > 0, let data else {
                        isDone = true
                        break
                    }
                    frame = UnsafeRawBufferPointer(start: data, count: count)
                }
                return used
            }
        }
    }
}

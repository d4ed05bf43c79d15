// Detects the protocol of a connection, since HTTP/2 and HTTP/1 share a port. HTTP/2 announces itself in its first bytes.

package import NIOCore

/// Removes itself when the protocol is known. Closes connections that do not send enough bytes in time.
package final class ProtocolSniffer: ChannelInboundHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer

    private static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    private let configure: (ChannelHandlerContext, _ isHTTP2: Bool) throws -> Void
    private let limit = HandshakeTimeout()
    private var seen = ByteBuffer()
    private var isDecided = false

    /// - Parameter configure: adds the protocol's handlers. If it throws, the connection is closed.
    package init(_ configure: @escaping (ChannelHandlerContext, _ isHTTP2: Bool) throws -> Void) { self.configure = configure }

    package func handlerAdded(context: ChannelHandlerContext) { limit.begin(context) }

    package func handlerRemoved(context: ChannelHandlerContext) { limit.end() }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isDecided { return context.fireChannelRead(data) }
        var buffer = unwrapInboundIn(data)
        seen.writeBuffer(&buffer)
        let head = seen.readableBytesView.prefix(Self.preface.count)
        let isHTTP2 = Self.preface.starts(with: head)
        if isHTTP2, head.count < Self.preface.count { return }
        isDecided = true
        do { try configure(context, isHTTP2) } catch { return context.close(promise: nil) }
        context.fireChannelRead(NIOAny(seen))
        context.fireChannelReadComplete()
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }
}

// Reaches a server through an HTTP proxy, with the method CONNECT (RFC 9110, section 9.3.6).

package import NIOCore

package enum TunnelFailure: Sendable, Equatable {
    /// - Parameters:
    ///   - status: nil if the response is not one of HTTP.
    ///   - line: the printable beginning of the response's first line.
    case refused(status: Int?, line: String)
    /// The head of the response is longer than any proxy's.
    case endless
    /// The connection has ended without a response.
    case closed
}

/// The first handler of a connection to a proxy. For the later handlers, the connection becomes active when the tunnel is open.
package final class HTTPTunnelHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    private enum Phase { case opening, open, failed }

    /// The limit for the head of the proxy's response, which usually has a few lines.
    private static let headBytesMax = 64 << 10
    /// How much of the proxy's status line an error quotes.
    private static let quotedBytesMax = 100
    private static let version: String = "HTTP/1."

    private let request: String
    private let error: (TunnelFailure) -> any Error
    private var phase = Phase.opening
    private var received = ByteBuffer()
    private var headBytes = 0
    /// Nil until the first line of a response has arrived.
    private var status: Int?

    /// - Parameters:
    ///   - destination: the server as `host:port`. The proxy looks the host up.
    ///   - authorization: the value of `Proxy-Authorization`.
    ///   - error: makes the error that the later handlers get.
    package init(to destination: String, authorization: String?, userAgent: String?, error: @escaping (TunnelFailure) -> any Error) {
        var lines = ["CONNECT \(destination) HTTP/1.1", "Host: \(destination)"]
        if let userAgent { lines.append("User-Agent: \(userAgent)") }
        if let authorization { lines.append("Proxy-Authorization: \(authorization)") }
        request = lines.joined(separator: "\r\n") + "\r\n\r\n"
        self.error = error
    }

    package func channelActive(context: ChannelHandlerContext) {
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: request)), promise: nil)
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if phase == .open { return context.fireChannelRead(data) }
        guard phase == .opening else { return }
        received.writeImmutableBuffer(unwrapInboundIn(data))
        while phase == .opening, let end = received.readableBytesView.firstIndex(of: UInt8(ascii: "\n")),
            let line = received.readBytes(length: end + 1 - received.readerIndex)
        {
            headBytes += line.count
            if status == nil { takeStatus(line, context) } else if Self.printable(line).isEmpty { headEnded(context) }
        }
        guard phase == .opening else { return }
        if headBytes + received.readableBytes > Self.headBytesMax { return fail(.endless, context) }
        // A server of another protocol may never end its line.
        let rest = received.readableBytesView
        if status == nil, !Self.version.utf8.starts(with: rest.prefix(Self.version.utf8.count)) { takeStatus(Array(rest), context) }
    }

    private static func printable(_ line: [UInt8]) -> String { String(decoding: line.filter { $0 >= 0x20 && $0 < 0x7f }, as: UTF8.self) }

    private func takeStatus(_ bytes: [UInt8], _ context: ChannelHandlerContext) {
        let line = Self.printable(bytes)
        let code = line.split(separator: " ").dropFirst().first ?? ""
        status = line.hasPrefix(Self.version) && code.count == 3 ? Int(code) : nil
        if let status, (100..<300).contains(status) { return }
        fail(.refused(status: status, line: String(line.prefix(Self.quotedBytesMax))), context)
    }

    private func headEnded(_ context: ChannelHandlerContext) {
        // The final response follows an interim one.
        guard let status = status.take(), status >= 200 else { return }
        phase = .open
        context.fireChannelActive()
        // The server's first bytes may have come together with the response.
        if received.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(received)) }
        received = ByteBuffer()
    }

    private func fail(_ failure: TunnelFailure, _ context: ChannelHandlerContext) {
        phase = .failed
        context.fireErrorCaught(error(failure))
        context.close(promise: nil)
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        if phase == .open { context.fireChannelReadComplete() }
    }

    package func channelInactive(context: ChannelHandlerContext) {
        if phase == .opening { fail(.closed, context) }
        context.fireChannelInactive()
    }

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        // Before the tunnel is open, a later handler writes only to say that it gives up.
        guard phase == .open else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        context.write(data, promise: promise)
    }
}

// Reaches a server through an HTTP proxy, with the method CONNECT (RFC 9110, section 9.3.6).

import NIOCore

/// An HTTP proxy, and the server to which it is asked to connect.
package struct HTTPProxy: Sendable, Equatable {
    package let host: String
    package let port: Int
    /// The server as `host:port`. The proxy looks the host up.
    package let destination: String
    /// The value of `Proxy-Authorization`; nil for none.
    package let authorization: String?

    package init(host: String, port: Int, destination: String, authorization: String?) {
        self.host = host
        self.port = port
        self.destination = destination
        self.authorization = authorization
    }

    /// Names the proxy in an error, because the user may not know that there is one.
    func failureText(_ reason: String) -> String { "proxy \(host.contains(":") ? "[\(host)]" : host):\(port): \(reason)" }
}

/// The first handler of a connection to a proxy. For the later handlers, the connection becomes active when the tunnel is open.
final class HTTPTunnelHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }

    private enum Phase { case opening, open, failed }

    /// The limit for the head of the proxy's response, which usually has a few lines.
    private static let headBytesMax = 64 << 10
    /// How much of the proxy's status line an error quotes.
    private static let quotedBytesMax = 100

    private let proxy: HTTPProxy
    private let userAgent: String
    private var phase = Phase.opening
    private var received = ByteBuffer()
    private var headBytes = 0
    /// The first line of the response; nil until it has arrived.
    private var statusLine: [UInt8]?

    init(_ proxy: HTTPProxy, userAgent: String) {
        self.proxy = proxy
        self.userAgent = userAgent
    }

    func channelActive(context: ChannelHandlerContext) {
        var lines = ["CONNECT \(proxy.destination) HTTP/1.1", "Host: \(proxy.destination)", "User-Agent: \(userAgent)"]
        if let authorization = proxy.authorization { lines.append("Proxy-Authorization: \(authorization)") }
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: lines.joined(separator: "\r\n") + "\r\n\r\n")), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if phase == .open { return context.fireChannelRead(data) }
        guard phase == .opening else { return }
        received.writeImmutableBuffer(unwrapInboundIn(data))
        while phase == .opening, let end = received.readableBytesView.firstIndex(of: UInt8(ascii: "\n")),
            let line = received.readBytes(length: end + 1 - received.readerIndex)
        {
            headBytes += line.count
            take(line.filter { $0 >= 0x20 && $0 < 0x7f }, context)
        }
        if phase == .opening, headBytes + received.readableBytes > Self.headBytesMax { fail("the response has no end", context) }
    }

    /// - Parameter line: the printable characters of a line of the response.
    private func take(_ line: [UInt8], _ context: ChannelHandlerContext) {
        guard let status = statusLine else { return statusLine = line }
        guard line.isEmpty else { return }
        statusLine = nil
        let code = status.split(separator: UInt8(ascii: " ")).dropFirst().first ?? []
        switch status.starts(with: "HTTP/1.".utf8) && code.count == 3 ? code.first : nil {
        // An interim response, which the final one follows.
        case UInt8(ascii: "1"): break
        case UInt8(ascii: "2"):
            phase = .open
            context.fireChannelActive()
            // The server's first bytes may have come together with the response.
            if received.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(received)) }
            received = ByteBuffer()
        default: fail("CONNECT was refused: \(String(decoding: status.prefix(Self.quotedBytesMax), as: UTF8.self))", context)
        }
    }

    private func fail(_ reason: String, _ context: ChannelHandlerContext) {
        phase = .failed
        context.fireErrorCaught(Failure(description: proxy.failureText(reason)))
        context.close(promise: nil)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if phase == .open { context.fireChannelReadComplete() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if phase == .opening { fail("the connection ended without a response to CONNECT", context) }
        context.fireChannelInactive()
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        // Before the tunnel is open, a later handler writes only to say that it gives up.
        guard phase == .open else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        context.write(data, promise: promise)
    }
}

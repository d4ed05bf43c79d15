// Reaches a server through an HTTP proxy, with CONNECT.

import NIOCore

package struct HTTPProxy: Sendable, Hashable {
    package let server: PeerURL
    /// The value of `Proxy-Authorization`.
    let authorization: String?

    package init(_ server: PeerURL, authorization: String?) {
        self.server = server
        self.authorization = authorization
    }
}

/// The later handlers learn of the connection when the tunnel is open.
final class ProxyTunnel: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private static let headBytesMax: Int = 64 << 10

    private let proxy: HTTPProxy
    private let target: String
    private var head: [UInt8] = []
    private var isOpen: Bool = false

    init(_ proxy: HTTPProxy, to server: PeerURL) {
        self.proxy = proxy
        target = server.authority
    }

    func channelActive(context: ChannelHandlerContext) {
        let authorization = proxy.authorization.map { "Proxy-Authorization: \($0)\r\n" } ?? ""
        let request = "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\n\(authorization)\r\n"
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: request)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isOpen { return context.fireChannelRead(data) }
        head += unwrapInboundIn(data).readableBytesView
        let start = "HTTP/1.1 200".utf8.count
        if head.count < start { return }
        guard head.starts(with: "HTTP/1.".utf8), head.count <= Self.headBytesMax,
            let status = Int(String(decoding: head[start - 3..<start], as: UTF8.self))
        else { return context.fireErrorCaught(PeerRequestError("\(proxy.server) does not answer like an HTTP proxy")) }
        guard (200..<300).contains(status) else {
            return context.fireErrorCaught(
                PeerRequestError("the proxy opens no tunnel to \(target): status \(status)", proxyStatus: status))
        }
        // Nothing follows the head, because the client speaks first in TLS.
        isOpen = ["\n\r\n", "\n\n"].contains { head.reversed().starts(with: $0.utf8.reversed()) }
        if isOpen { context.fireChannelActive() }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if isOpen { context.fireChannelReadComplete() }
    }
}

// The pages of the proxy for connections that do not use HTTP/2.

import EtcdBase
import NIOCore
import NIOHTTP1

/// Serves pages over HTTP/1, one request at a time.
final class PageHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let pages: ProxyPages
    private var head: HTTPRequestHead?
    private var body = ByteBuffer()
    /// A complete request whose response has not been started.
    private var waiting: (head: HTTPRequestHead, body: Bytes)?
    private var task: Task<Void, Never>?
    /// Only `/debug/pprof/symbol` uses a request's body, which is a list of addresses. Bytes above this limit are dropped.
    private static let bodyBytesMax = 1 << 20

    init(_ pages: ProxyPages) { self.pages = pages }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body(var part):
            if body.readableBytes + part.readableBytes <= Self.bodyBytesMax { body.writeBuffer(&part) }
        case .end:
            guard let head else { return }
            self.head = nil
            waiting = (head, Bytes(Array(body.readableBytesView)))
            body.clear()
            respondToWaiting(context)
        }
    }

    /// Makes the page for the waiting request, unless the client still has to read the previous pages.
    private func respondToWaiting(_ context: ChannelHandlerContext) {
        guard context.channel.isWritable, let request = waiting else { return }
        waiting = nil
        task = Self.response(request.head, request.body, pages, context.channel)
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        respondToWaiting(context)
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        task?.cancel()
        context.fireChannelInactive()
    }

    private static func response(
        _ head: HTTPRequestHead, _ body: Bytes, _ pages: ProxyPages, _ channel: any Channel
    ) -> Task<Void, Never> {
        Task {
            guard let page = await pages.response(method: head.method.rawValue, path: head.uri, fields: Array(head.headers), body: body)
            else { return }
            write(page, to: channel, head)
        }
    }

    private static func write(_ page: ProxyPage, to channel: any Channel, _ head: HTTPRequestHead) {
        var fields = HTTPHeaders(page.fields)
        fields.add(name: "content-length", value: String(page.body.count))
        // NIO's decoder reads nothing after a request for another protocol, such as HTTP/2 without TLS.
        let keepsConnection = head.isKeepAlive && !head.headers.contains(name: "upgrade")
        if !keepsConnection { fields.replaceOrAdd(name: "connection", value: "close") }
        channel.write(
            HTTPServerResponsePart.head(
                .init(version: head.version, status: HTTPResponseStatus(statusCode: page.status), headers: fields)
            ),
            promise: nil
        )
        if head.method != .HEAD {
            channel.write(HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(bytes: page.body))), promise: nil)
        }
        channel.writeAndFlush(HTTPServerResponsePart.end(nil)).whenComplete { _ in
            if !keepsConnection { channel.close(promise: nil) }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}

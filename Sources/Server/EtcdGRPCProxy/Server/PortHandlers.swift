// The handlers of a listening port. Connections that begin with HTTP/2's preface get gRPC and pages, all others get pages over
// HTTP/1.

import EtcdBase
import EtcdHTTP2
import NIOCore
import NIOHTTP1

/// The first handler of a connection: chooses HTTP/2 or HTTP/1 by the first bytes and removes itself. Closes connections that
/// don't send enough bytes in time.
final class ProtocolSniffer: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    private static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    private let makeHTTP2: () -> HTTP2ServerHandler
    private let pages: ProxyPages
    private var seen = ByteBuffer()
    private var isDecided = false
    private let limit = HandshakeTimeout()

    init(pages: ProxyPages, makeHTTP2: @escaping () -> HTTP2ServerHandler) {
        self.pages = pages
        self.makeHTTP2 = makeHTTP2
    }

    func handlerAdded(context: ChannelHandlerContext) { limit.begin(context) }

    func handlerRemoved(context: ChannelHandlerContext) { limit.end() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isDecided { return context.fireChannelRead(data) }
        var buffer = unwrapInboundIn(data)
        seen.writeBuffer(&buffer)
        let head = seen.readableBytesView.prefix(Self.preface.count)
        guard head.elementsEqual(Self.preface.prefix(head.count)) else { return decide(context, isHTTP2: false) }
        if head.count == Self.preface.count { decide(context, isHTTP2: true) }
    }

    private func decide(_ context: ChannelHandlerContext, isHTTP2: Bool) {
        isDecided = true
        let pipeline = context.pipeline.syncOperations
        do {
            if isHTTP2 {
                try pipeline.addHandler(makeHTTP2(), position: .last)
            } else {
                try pipeline.configureHTTPServerPipeline(position: .last, withErrorHandling: true)
                try pipeline.addHandler(PageHandler(pages), position: .last)
            }
        } catch {
            return context.close(promise: nil)
        }
        context.fireChannelRead(NIOAny(seen))
        context.fireChannelReadComplete()
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }
}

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

// The first handler of a client connection. It detects the protocol, since HTTP/2 and HTTP/1 share the port: HTTP/2 with prior
// knowledge announces itself in its first bytes, everything else is HTTP/1.

import EtcdBase
import EtcdHTTP2
package import NIOCore
import NIOHTTP1

package final class ProtocolSniffer: ChannelInboundHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer

    private static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    private let clientListener: ClientListener
    private let traffic: PortTraffic
    private let isSecure: Bool
    /// The common name of the client's verified certificate.
    package var certificateName: String?
    private var seen = ByteBuffer()
    private var isDecided = false

    private let limit = HandshakeTimeout()

    private func origin(_ context: ChannelHandlerContext) -> HTTPOrigin {
        let origin = HTTPOrigin(
            eventLoop: context.eventLoop, connection: clientListener.calls.newID(), traffic: traffic, isSecure: isSecure,
            certificateName: certificateName, remote: context.remoteAddress,
            local: context.localAddress)
        let caller = CallerName(origin)
        clientListener.calls.connected(origin.connection, caller)
        clientListener.reads.add(context.channel, of: caller)
        return origin
    }

    package init(_ clientListener: ClientListener, traffic: PortTraffic = .everything, isSecure: Bool = false) {
        self.clientListener = clientListener
        self.traffic = traffic
        self.isSecure = isSecure
    }

    package func handlerAdded(context: ChannelHandlerContext) { limit.begin(context) }

    package func handlerRemoved(context: ChannelHandlerContext) { limit.end() }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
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
        if isSecure, let handshake = try? pipeline.handler(type: HandshakeTurns.self) {
            pipeline.removeHandler(handshake, promise: nil)
        }
        do {
            if isHTTP2 {
                try pipeline.addHandler(
                    clientListener.makeHTTP2Handler(origin(context)),
                    position: .last)
            } else if traffic.servesHTTP {
                try configureHTTP1(context)
            } else {
                return context.close(promise: nil)
            }
        } catch {
            return context.close(promise: nil)
        }
        context.fireChannelRead(NIOAny(seen))
        context.fireChannelReadComplete()
        context.pipeline.syncOperations.removeHandler(self, promise: nil)
    }

    private func configureHTTP1(_ context: ChannelHandlerContext) throws {
        let pipeline = context.pipeline.syncOperations
        let origin = origin(context)
        let router = HTTPRouter(clientListener, origin)
        let calls = NIOLoopBound(clientListener.calls, eventLoop: context.eventLoop)
        context.channel.closeFuture.whenComplete { _ in calls.value.connectionClosed(origin.connection) }
        let slowRequestGuard = SlowRequestGuard()
        let handler = HTTP1Handler(clientListener, router, slowRequestGuard)
        let bound = NIOLoopBound((handler, slowRequestGuard), eventLoop: context.eventLoop)
        try pipeline.addHandler(slowRequestGuard, position: .last)
        // NIO's pipelining assistance would stop and restart reading around each request. It is not needed, because `HTTP1Handler`
        // itself handles one request after the other.
        try pipeline.configureHTTPServerPipeline(
            position: .last,
            withPipeliningAssistance: false,
            withServerUpgrade: (
                upgraders: [WebSocketConnection.upgrader(clientListener, router, context.eventLoop)],
                completionHandler: { context in
                    // A WebSocket needs neither the HTTP handler nor `SlowRequestGuard`, which limits the duration of a request.
                    context.pipeline.syncOperations.removeHandler(bound.value.0, promise: nil)
                    context.pipeline.syncOperations.removeHandler(bound.value.1, promise: nil)
                }
            ),
            withErrorHandling: true)
        try pipeline.addHandler(handler, position: .last)
        handler.raw = try pipeline.context(handler: slowRequestGuard)
        // Some tools close their side of the connection right after the request. They still get their response, as from Go's server.
        if !isSecure { try context.channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true) }
    }
}

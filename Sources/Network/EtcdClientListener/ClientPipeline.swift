// Sets up the handlers of a client connection when its protocol is known.

import EtcdBase
package import EtcdHTTP2
import NIOCore
import NIOHTTP1

package final class ClientPipeline {
    private let clientListener: ClientListener
    private let traffic: PortTraffic
    private let isSecure: Bool
    /// The common name of the client's verified certificate.
    package var certificateName: String?

    private func origin(_ context: ChannelHandlerContext) -> HTTPOrigin {
        let origin = HTTPOrigin(
            eventLoop: context.eventLoop, connection: clientListener.calls.newID(), traffic: traffic, isSecure: isSecure,
            certificateName: certificateName, remote: context.remoteAddress,
            local: context.localAddress)
        let caller = CallerName(origin)
        clientListener.calls.connected(origin.connection, caller)
        clientListener.turns.add(context.channel, of: caller)
        return origin
    }

    package init(_ clientListener: ClientListener, traffic: PortTraffic = .everything, isSecure: Bool = false) {
        self.clientListener = clientListener
        self.traffic = traffic
        self.isSecure = isSecure
    }

    /// Makes the connection's first handler after those of TLS. It keeps this object until the protocol is known.
    package func makeSniffer() -> ProtocolSniffer { ProtocolSniffer(configure) }

    private func configure(_ context: ChannelHandlerContext, isHTTP2: Bool) throws {
        let pipeline = context.pipeline.syncOperations
        if isSecure, let handshake = try? pipeline.handler(type: HandshakeGate.self) {
            pipeline.removeHandler(handshake, promise: nil)
        }
        if isHTTP2 { return try pipeline.addHandler(clientListener.makeHTTP2Handler(origin(context))) }
        guard traffic.servesHTTP else { throw ChannelError.operationUnsupported }
        try configureHTTP1(context)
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

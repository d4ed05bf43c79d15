// One request to a peer and its response, on a connection of its own. The observer receives the response piece by piece, because a
// message stream is a response without an end. The request may be long, too: a snapshot is sent as its body.
//
// Each request ends with one call of either `requestEnded` or `requestFailed`. After `cancel`, the observer gets no further calls.

import EtcdBase
import EtcdGoCompatibility
import EtcdHostLookup
import Glibc
package import NIOCore
package import NIOHTTP1
import NIOPosix
import NIOTLS

/// The reason why a request failed.
package struct PeerRequestError: Error, Sendable, Hashable, CustomStringConvertible {
    package let description: String
    /// Whether the peer's machine has answered that nothing listens at the address.
    package private(set) var isRefusal: Bool = false
    /// With which a proxy has refused a tunnel.
    package private(set) var proxyStatus: Int?

    package init(_ description: String, proxyStatus: Int? = nil) {
        self.description = description
        self.proxyStatus = proxyStatus
    }

    /// The description names the cause, so it alone tells errors apart.
    package static func == (left: Self, right: Self) -> Bool { left.description == right.description }
    package func hash(into hasher: inout Hasher) { hasher.combine(description) }

    fileprivate init(dialing url: PeerURL, _ reason: String, _ cause: any Error) {
        description = "dial tcp \(url.authority): \(reason)"
        isRefusal = (cause as? IOError)?.errnoCode == ECONNREFUSED
    }

    package init(_ error: any Error) {
        switch error {
        case let error as PeerRequestError: self = error
        case is ChannelError: self.init(Self.text(error))
        default: self.init("\(error)")
        }
    }

    private static func text(_ error: any Error) -> String {
        switch error as? ChannelError {
        case .connectTimeout?: dialTimeout.description
        case .eof?, .inputClosed?: eof.description
        case .ioOnClosedChannel?, .alreadyClosed?, .outputClosed?: "use of closed network connection"
        default: "\(error)"
        }
    }

    package static let eof = PeerRequestError("EOF")
    package static let unexpectedEnd = PeerRequestError("unexpected EOF")
    package static let timeout = PeerRequestError("i/o timeout")
    package static let dialTimeout: PeerRequestError = PeerRequestError("dial tcp: i/o timeout")
    package static let handshakeTimeout = PeerRequestError("net/http: TLS handshake timeout")
    package static let stopped = PeerRequestError("stopped")
}

package protocol StreamingRequestObserver: AnyObject {
    /// The connection is open, and its TLS handshake is complete. The observer now writes the request.
    func requestConnected(_ request: StreamingRequest)
    func requestWritable(_ request: StreamingRequest)
    func request(_ request: StreamingRequest, receivedHead head: HTTPResponseHead)
    func request(_ request: StreamingRequest, receivedBody body: ByteBuffer)
    /// Called when everything that arrived in one read of the connection has been delivered.
    func requestReadEnded(_ request: StreamingRequest)
    func requestEnded(_ request: StreamingRequest)
    func requestFailed(_ request: StreamingRequest, _ error: PeerRequestError)
}

extension StreamingRequestObserver {
    package func requestWritable(_ request: StreamingRequest) {}
    package func requestReadEnded(_ request: StreamingRequest) {}
}

package final class StreamingRequest: ChannelInboundHandler {
    package typealias InboundIn = HTTPClientResponsePart
    package typealias OutboundOut = HTTPClientRequestPart

    private weak var observer: (any StreamingRequestObserver)?
    private var isOver = false
    private let url: PeerURL
    private let loop: any EventLoop
    package private(set) var channel: (any Channel)?
    /// Ends a TLS handshake that takes too long; nil when no handshake is under way.
    private var handshakeTimer: Scheduled<Void>?
    /// Whether the connection stays open after `requestEnded`, for the observer's next request.
    var isPersistent: Bool = false

    private init(_ url: PeerURL, _ loop: any EventLoop, _ observer: any StreamingRequestObserver) {
        self.url = url
        self.loop = loop
        self.observer = observer
    }

    /// Connects to the peer. Must be called on the event loop.
    package static func start(
        _ url: PeerURL, on loop: any EventLoop, _ dialOptions: DialOptions, observer: any StreamingRequestObserver
    ) -> StreamingRequest {
        let request = StreamingRequest(url, loop, observer)
        // Connects in a later iteration, so that the caller has the returned object before any failure is reported.
        loop.assumeIsolated().execute {
            if !request.isOver { request.connect(dialOptions) }
        }
        return request
    }

    private func connect(_ dialOptions: DialOptions) {
        let tls = dialOptions.tls
        let proxy = dialOptions.proxy
        let dialed = proxy?.server ?? url
        if url.isSecure && tls == nil {
            return fail(PeerRequestError("no TLS is set up for \(url)"))
        }
        let bound = NIOLoopBound((request: self, tls: tls), eventLoop: loop)
        var bootstrap = ClientBootstrap(group: loop)
            .connectTimeout(dialOptions.timeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let (request, tls) = bound.value
                    let pipeline = channel.pipeline.syncOperations
                    if request.url.isSecure, let tls {
                        if let proxy { try pipeline.addHandler(proxy.tunnel(to: request.url)) }
                        for handler in try tls.client(request.url.hostName) { try pipeline.addHandler(handler) }
                    }
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(request)
                }
            }
        if case .network = url.address {
            for (option, value) in dialOptions.keepAlive?.options ?? [] {
                bootstrap = bootstrap.channelOption(.tcpOption(option), value: value)
            }
            if let address = dialOptions.localAddress { bootstrap = bootstrap.bind(to: address) }
        }
        let connected =
            switch dialed.address {
            case .network(let host, let port):
                // An address needs no look-up.
                if let address = try? SocketAddress(ipAddress: host, port: port) {
                    bootstrap.connect(to: address)
                } else {
                    bootstrap.resolver(HostResolver(loop)).connect(host: host, port: port)
                }
            case .socket(let path): bootstrap.connect(unixDomainSocketPath: path)
            }
        connected.hop(to: loop).assumeIsolated().whenComplete { result in
            switch result {
            case .success(let channel):
                if self.isOver { return channel.close(promise: nil) }
                self.channel = channel
                guard self.url.isSecure else { return self.connected() }
                self.handshakeTimer = self.loop.assumeIsolated().scheduleTask(in: dialOptions.timeout) { self.fail(.handshakeTimeout) }
            case .failure(let error): self.fail(Self.dialError(error, dialed))
            }
        }
    }

    private func connected() {
        handshakeTimer.take()?.cancel()
        observer?.requestConnected(self)
    }

    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent, handshakeTimer != nil { connected() }
    }

    private static func dialError(_ error: any Error, _ url: PeerURL) -> PeerRequestError {
        if let error = error as? NIOConnectionError {
            guard let first = error.connectionErrors.first else {
                return PeerRequestError("dial tcp: lookup \(error.host): no such host")
            }
            return PeerRequestError(dialing: url, reason(first.error), first.error)
        }
        if error is ChannelError { return PeerRequestError("dial tcp \(url.authority): i/o timeout") }
        return PeerRequestError(dialing: url, reason(error), error)
    }

    private static func reason(_ error: any Error) -> String {
        if let error = error as? IOError { return "connect: \(systemText(error.errnoCode))" }
        return tlsFailureText("\(error)") ?? "\(error)"
    }

    /// Ends the request without notifying the observer.
    package func cancel() {
        isOver = true
        observer = nil
        close()
    }

    private func close() {
        handshakeTimer.take()?.cancel()
        channel?.close(promise: nil)
        channel = nil
    }

    // MARK: The request

    package var isWritable: Bool { channel?.isWritable ?? false }

    package func writeHead(_ method: String, path: String, _ headers: HTTPHeaders) {
        var headers = headers
        // A caller may have signed its own.
        if !headers.contains(name: "Host") { headers.add(name: "Host", value: url.authority) }
        let head = HTTPRequestHead(version: .http1_1, method: HTTPMethod(rawValue: method), uri: path, headers: headers)
        channel?.write(HTTPClientRequestPart.head(head), promise: nil)
    }

    package func writeBody(_ body: ByteBuffer) {
        channel?.write(HTTPClientRequestPart.body(.byteBuffer(body)), promise: nil)
    }

    package func writeEnd() {
        channel?.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
    }

    package func flush() { channel?.flush() }

    /// Limits how many unsent bytes the system accepts. Otherwise it would continue to send for a long time after the last write.
    package func limitUnsentBytes(_ count: Int) {
        // Sockets of other kinds don't have this option.
        try? channel?.syncOptions?.setOption(
            .tcpOption(NIOBSDSocket.Option(rawValue: TCP_NOTSENT_LOWAT)), value: SocketOptionValue(count))
    }

    // MARK: The response

    /// While nothing is read, the system makes the sender wait.
    package func setReading(_ isReading: Bool) { try? channel?.syncOptions?.setOption(.autoRead, value: isReading) }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOver else { return }
        switch unwrapInboundIn(data) {
        case .head(let head): if head.status.code >= 200 { observer?.request(self, receivedHead: head) }
        case .body(let body): observer?.request(self, receivedBody: body)
        case .end where isPersistent: observer?.requestEnded(self)
        case .end: finish { $0.requestEnded(self) }
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        if !isOver { observer?.requestReadEnded(self) }
    }

    package func channelWritabilityChanged(context: ChannelHandlerContext) {
        if !isOver, channel?.isWritable == true { observer?.requestWritable(self) }
    }

    package func channelInactive(context: ChannelHandlerContext) { fail(.eof) }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        fail(error as? HTTPParserError == .invalidEOFState ? .unexpectedEnd : PeerRequestError(error))
        context.close(promise: nil)
    }

    package func fail(_ error: PeerRequestError) {
        finish { $0.requestFailed(self, error) }
    }

    private func finish(_ body: (any StreamingRequestObserver) -> Void) {
        guard !isOver else { return }
        isOver = true
        let last = observer
        observer = nil
        // Lets the observer handle the data that arrived in the last read, before it is notified of the end.
        last?.requestReadEnded(self)
        if let last { body(last) }
        close()
    }
}

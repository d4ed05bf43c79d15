// The JSON gateway over a WebSocket. The client's messages form the body of one POST request to the path that it connected to.
// The gateway's response comes back as text messages, one for each line. Browsers have no other way to use streaming calls.
//
// The token comes as `Sec-WebSocket-Protocol: Bearer, TOKEN` or in the cookie `token`, because browsers can set no other header
// field. Unlike in etcd, the size of a message is limited, so that clients without a password cannot fill the memory.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMessages
import NIOCore
import NIOHTTP1
import NIOWebSocket

final class WebSocketConnection: ChannelDuplexHandler, HTTPResponder, HTTP1Connection {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = WebSocketFrame
    typealias OutboundOut = WebSocketFrame

    private let clientListener: ClientListener
    private let router: HTTPRouter
    private let request: HTTPRequest
    private let channel: any Channel
    private let unsent: UnsentBytes
    private let intake: WebSocketIntake
    private var stream: GatewayStream?
    private var hasRequest = false
    private var isEnded = false
    /// The beginning of an incomplete line of the response.
    private var line: [UInt8] = []
    /// Whether earlier frames have begun the line.
    private var isInLine: Bool = false
    private var closeCallback: (() -> Void)?
    private var isReadPaused = false

    private init(
        _ clientListener: ClientListener, _ router: HTTPRouter, _ head: HTTPRequestHead, _ channel: any Channel,
        _ intake: WebSocketIntake
    ) {
        self.clientListener = clientListener
        self.intake = intake
        self.router = router
        self.channel = channel
        unsent = UnsentBytes(channel)
        var request = HTTPRequest(head, local: channel.localAddress)
        request.method = "POST"
        if let token = Self.token(head.headers) {
            request.fields.removeAll { $0.name.lowercased() == "authorization" }
            request.fields.append(("authorization", "Bearer " + token))
        }
        self.request = request
    }

    private static func token(_ headers: HTTPHeaders) -> String? {
        let scheme = "Bearer,"
        if let field = headers.first(name: "sec-websocket-protocol"), field.hasPrefix(scheme) {
            return String(field.dropFirst(scheme.count).drop { $0 == " " })
        }
        for field in headers["cookie"] {
            for cookie in field.split(separator: ";") {
                let cookie = cookie.drop { $0 == " " }
                if cookie.hasPrefix("token=") { return String(cookie.dropFirst("token=".count)) }
            }
        }
        return nil
    }

    /// Upgrades requests for the JSON gateway to WebSockets.
    static func upgrader(
        _ clientListener: ClientListener, _ router: HTTPRouter, _ eventLoop: any EventLoop
    ) -> NIOWebSocketServerUpgrader {
        let bound = NIOLoopBound((clientListener, router), eventLoop: eventLoop)
        // NIO refuses a higher limit, and ends the process.
        let messageBytesMax = min(router.valueBytesMax, Int(UInt32.max))
        return NIOWebSocketServerUpgrader(
            maxFrameSize: messageBytesMax,
            shouldUpgrade: { channel, head in
                guard bound.value.1.mayBecomeWebSocket(HTTPRequest(head)) else {
                    return channel.eventLoop.makeSucceededFuture(nil)
                }
                let hasProtocol = head.headers.contains(name: "sec-websocket-protocol")
                return channel.eventLoop.makeSucceededFuture(hasProtocol ? ["Sec-WebSocket-Protocol": "Bearer"] : [:])
            },
            upgradePipelineHandler: { channel, head in
                channel.eventLoop.makeCompletedFuture {
                    let (clientListener, router) = bound.value
                    let pipeline = channel.pipeline.syncOperations
                    // A client that closes its side has left.
                    try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: false)
                    let intake = WebSocketIntake(clientListener.memory) {
                        clientListener.turns.meter.refuse(CallerName(router.origin), for: .incompleteRequests)
                    }
                    let decoder = try pipeline.handler(type: ByteToMessageHandler<WebSocketFrameDecoder>.self)
                    try pipeline.addHandler(intake, position: .before(decoder))
                    try pipeline.addHandler(
                        NIOWebSocketFrameAggregator(
                            minNonFinalFragmentSize: 0, maxAccumulatedFrameCount: Limits.webSocketFragments,
                            maxAccumulatedFrameSize: messageBytesMax))
                    try pipeline.addHandler(WebSocketConnection(clientListener, router, head, channel, intake))
                }
            })
    }

    // MARK: In

    func handlerAdded(context: ChannelHandlerContext) {
        clientListener.http1Connections[ObjectIdentifier(self)] = self
        stream = router.openStream(request, self)
    }

    func handlerRemoved(context: ChannelHandlerContext) { clientListener.http1Connections[ObjectIdentifier(self)] = nil }

    var isIdle = false
    /// Whether the connection must stay open during a shutdown. Stays true after the end of a response, because the client may not
    /// have taken all of it yet.
    var isBusy: Bool { !isIdle && (stream != nil || hasRequest) }

    func announceShutDown() {
        if stream == nil, !hasRequest { close() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        intake.received(frame)
        switch frame.opcode {
        case .text, .binary: receive(Bytes(Array(frame.unmaskedData.readableBytesView)))
        case .ping: send(.pong, frame.unmaskedData)
        case .connectionClose: close()
        default: break
        }
    }

    private func receive(_ message: Bytes) {
        guard !isEnded else { return }
        clientListener.batchBegins()
        if let stream { return stream.receive(message) }
        // A call with a single request ignores all further ones.
        guard !hasRequest else { return }
        hasRequest = true
        var request = request
        request.body = message
        router.handle(request, self)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
    }

    /// Stops reading while the client does not read its responses, including those to its pings.
    func read(context: ChannelHandlerContext) {
        if context.channel.isWritable { context.read() } else { isReadPaused = true }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if isReadPaused, context.channel.isWritable {
            isReadPaused = false
            context.read()
        }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        isEnded = true
        stream = nil
        unsent.removeCallbacks()
        let callback = closeCallback
        closeCallback = nil
        callback?()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    // MARK: Out

    /// Required by `HTTPResponder`, but never sent, because WebSocket messages have no header fields.
    var commonFields: [(String, String)] = []
    var isOpen: Bool { !isEnded && channel.isActive }
    var queuedBytes: Int { unsent.count }
    func whenWritable(bytesMax: Int, _ body: @escaping () -> Void) { unsent.whenWritable(bytesMax: bytesMax, body) }
    func whenClosed(_ body: @escaping () -> Void) { closeCallback = body }

    /// The connection closes after its only response.
    func whenSent(_ body: @escaping () -> Void) { channel.closeFuture.assumeIsolated().whenComplete { _ in body() } }

    /// Sends nothing, because WebSocket messages have no status. If the call fails, the status is in the text of the error.
    func start(status: Int, _ fields: [(String, String)]) {}

    func write(_ bytes: Bytes) {
        bytes.withUnsafeBytes { bytes in
            var rest = bytes[...]
            while let end = rest.firstIndex(of: UInt8(ascii: "\n")) {
                line += rest[..<end]
                sendLine()
                rest = rest[(end + 1)...]
            }
            line += rest
        }
    }

    func write(unfinished bytes: Bytes) {
        line += bytes.array
        sendLine(isComplete: false)
    }

    func abort() { channel.close(promise: nil) }

    func end() {
        guard !isEnded else { return }
        sendLine()
        closeCallback = nil
        close()
    }

    private func sendLine(isComplete: Bool = true) {
        guard !line.isEmpty else { return }
        send(isInLine ? .continuation : .text, ByteBuffer(bytes: line), isFinal: isComplete)
        isInLine = !isComplete
        line.removeAll(keepingCapacity: true)
    }

    private func send(_ opcode: WebSocketOpcode, _ data: ByteBuffer, isFinal: Bool = true) {
        unsent.write(WebSocketFrame(fin: isFinal, opcode: opcode, data: data), size: data.readableBytes)
    }

    private func close() {
        guard !isEnded else { return }
        isEnded = true
        var code = channel.allocator.buffer(capacity: 2)
        code.write(webSocketErrorCode: .normalClosure)
        let channel = channel
        channel.writeAndFlush(WebSocketFrame(fin: true, opcode: .connectionClose, data: code)).whenComplete { _ in
            channel.close(promise: nil)
        }
    }
}

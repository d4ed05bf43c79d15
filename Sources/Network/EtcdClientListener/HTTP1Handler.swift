// HTTP/1 on the client port. Requests of a connection are answered one after the other.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import NIOCore
import NIOHTTP1
import NIOWebSocket

final class HTTP1Handler: ChannelDuplexHandler, RemovableChannelHandler, HTTP1Connection {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// How much the connection has used of its turn on the event loop.
    private struct Turn {
        /// How many bytes of responses the connection has sent since the event loop last served other connections.
        var responseBytes = 0
        /// Whether the waiting requests will be handled when it is the client's turn again.
        var isContinuationScheduled = false
    }

    private let clientListener: ClientListener
    private let router: HTTPRouter
    private let slowRequestGuard: SlowRequestGuard
    private lazy var caller = CallerName(router.origin)
    private var request: HTTPRequest?
    private var responder: HTTP1Responder?
    /// The responder of the last request whose head has arrived.
    private var current: HTTP1Responder?
    private var body: HTTP1Body
    /// The gateway stream that the current request's body belongs to.
    private var stream: GatewayStream?

    /// Parts of later requests, which wait while a response is incomplete or while the client does not read its responses.
    private var waiting = CircularBuffer<HTTPServerRequestPart>()
    /// Whether a read of the connection was postponed, because parts were waiting or the client did not read its responses.
    private var isReadPaused = false
    private var isResponding = false
    /// Whether the client has closed its side of the connection. It may still read.
    private var isInputClosed = false
    private var turn = Turn()
    /// That of the current request, if it is large and memory is limited.
    private var memoryTurn: (turn: LargeRequests.Turn, hasBegun: Bool)?
    /// Writes to the connection without NIO's HTTP encoder. Complete responses are written this way, in one piece.
    var raw: ChannelHandlerContext?

    init(_ clientListener: ClientListener, _ router: HTTPRouter, _ slowRequestGuard: SlowRequestGuard) {
        self.clientListener = clientListener
        self.router = router
        self.slowRequestGuard = slowRequestGuard
        body = HTTP1Body(bytesMax: clientListener.settings.http2.bodyBytesMax, clientListener.memory)
    }

    func handlerAdded(context: ChannelHandlerContext) { clientListener.http1Connections[ObjectIdentifier(self)] = self }

    /// Releases the current request. NIO also calls this when the connection ends. An incomplete request and this handler would
    /// otherwise keep each other in memory.
    func handlerRemoved(context: ChannelHandlerContext) {
        let last = current
        defer { last?.connectionClosed() }
        raw = nil
        endMemoryTurn()
        waiting = []
        request = nil
        responder = nil
        current = nil
        stream = nil
        body.clear()
        clientListener.http1Connections[ObjectIdentifier(self)] = nil
    }

    /// Whether the connection must stay open during a shutdown. Stays true after the end of a response, because the client may not
    /// have taken all of it yet.
    var isBusy: Bool { !waiting.isEmpty || (current.map { !$0.isIdle } ?? false) }

    func announceShutDown() {
        if waiting.isEmpty, current?.isEnded ?? true { closeWhenWritten() }
    }

    /// Closes the connection after all written bytes are sent. Closing it at once would drop them.
    private func closeWhenWritten() {
        guard let raw else { return }
        let written = raw.eventLoop.makePromise(of: Void.self)
        raw.writeAndFlush(NIOAny(ByteBuffer()), promise: written)
        written.futureResult.assumeIsolated().whenComplete { _ in raw.close(promise: nil) }
    }

    /// Whether the next part of a request has to wait.
    private func mustWait(_ context: ChannelHandlerContext) -> Bool {
        isResponding || turn.responseBytes > Limits.httpBurstBytes || !context.channel.isWritable
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let part = unwrapInboundIn(data)
        if waiting.isEmpty, !mustWait(context), !mustTakeTurns(part) { return take(part, context) }
        waiting.append(part)
        if !isResponding, context.channel.isWritable { continueSoon(context) }
    }

    /// Whether a new request has to wait for other clients, because the event loop has already handled many requests.
    private func mustTakeTurns(_ part: HTTPServerRequestPart) -> Bool {
        if case .head = part { clientListener.turns.mustWait(caller) } else { false }
    }

    /// Reads nothing while parts of requests wait, or while the client does not read its responses.
    func read(context: ChannelHandlerContext) {
        if waiting.isEmpty, context.channel.isWritable, memoryTurn?.hasBegun != false { context.read() } else { isReadPaused = true }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { continueSoon(context) }
        context.fireChannelWritabilityChanged()
    }

    private func take(_ part: HTTPServerRequestPart, _ context: ChannelHandlerContext) {
        let begun = clientListener.clock()
        defer { clientListener.turns.charge(clientListener.clock() - begun) }
        switch part {
        case .head(let head): begin(head, context)
        case .body(let part):
            guard let stream else { return body.append(part) }
            clientListener.batchBegins()
            stream.receive(Bytes(Array(part.readableBytesView)))
        case .end: end()
        }
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        let request = HTTPRequest(head, local: router.origin.local)
        let responder = HTTP1Responder(context, head, raw, clientListener) { [self] bytes in responseEnded(context, bytes) }
        (self.request, self.responder, current) = (request, responder, responder)
        if head.version == .http1_1, request["expect"]?.lowercased() == "100-continue" { sendContinue() }
        body.clear()
        stream = router.openStream(request, responder)
        guard stream != nil else { return waitIfLarge(head, responder, context) }
        slowRequestGuard.streamBegins()
    }

    private func waitIfLarge(_ head: HTTPRequestHead, _ responder: HTTP1Responder, _ context: ChannelHandlerContext) {
        guard clientListener.memory.slowsBursts, let bytes = head.headers.first(name: "content-length").flatMap({ Int($0) }),
            bytes > Limits.smallWindowBytes, bytes <= clientListener.settings.http2.bodyBytesMax
        else { return }
        let turn: LargeRequests.Turn = LargeRequests.Turn(
            of: caller, bytes: bytes, in: clientListener.memory, on: context.eventLoop,
            stage: { [self] in current !== responder || responder.isEnded ? .over : isResponding ? .awaitsResponse : .arriving },
            open: { [self] in
                memoryTurn?.hasBegun = true
                if isReadPaused { continueSoon(context) }
            })
        memoryTurn = (turn, false)
        clientListener.turns.largeRequests.wait(turn, weight: clientListener.turns.weight(of: caller))
    }

    private func endMemoryTurn() {
        if let last = memoryTurn.take() { clientListener.turns.largeRequests.end(last.turn) }
    }

    /// Sends the response `100 Continue`. Without it, some clients wait for a second before they send a large body.
    private func sendContinue() {
        guard let raw else { return }
        raw.writeAndFlush(NIOAny(ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n")), promise: nil)
    }

    private func end() {
        guard var request, let responder else { return }
        self.request = nil
        self.responder = nil
        slowRequestGuard.requestArrived()
        isResponding = !responder.isEnded
        if let stream {
            self.stream = nil
            clientListener.batchBegins()
            return stream.requestsEnded()
        }
        switch body.refusal {
        case .tooLarge: return router.refuse(request, bodyBytes: body.byteCount, responder)
        case .tooManyRequests:
            clientListener.turns.meter.refuse(caller, for: .incompleteRequests)
            return router.refuseOverload(request, responder)
        case nil: request.body = body.take()
        }
        clientListener.batchBegins()
        router.handle(request, responder)
    }

    /// Called when the response to the current request is complete. The next request may then be handled.
    private func responseEnded(_ context: ChannelHandlerContext, _ bytes: Int) {
        isResponding = false
        turn.responseBytes += bytes
        if !waiting.isEmpty || isReadPaused && memoryTurn != nil { continueSoon(context) }
        endMemoryTurn()
        closeIfDone(context)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .inputClosed? = event as? ChannelEvent {
            isInputClosed = true
            closeIfDone(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Closes the connection of a client that has closed its side, as soon as the client has its responses. Some tools close their side
    /// right after the request. But most clients have left, so a call ends at once.
    private func closeIfDone(_ context: ChannelHandlerContext) {
        guard isInputClosed else { return }
        if isResponding {
            if current?.endsWithClient ?? true { context.close(promise: nil) }
        } else if waiting.isEmpty {
            closeWhenWritten()
        }
    }

    /// Handles the waiting parts of requests when it is this client's turn. It does not do so at once, because the caller of this
    /// function may still be in the middle of a response.
    private func continueSoon(_ context: ChannelHandlerContext) {
        guard !turn.isContinuationScheduled else { return }
        turn.isContinuationScheduled = true
        clientListener.turns.wait(caller, on: context.eventLoop) { self.continueWaiting(context) }
    }

    private func continueWaiting(_ context: ChannelHandlerContext) {
        turn.isContinuationScheduled = false
        turn.responseBytes = 0
        while !mustWait(context), let part = waiting.popFirst() { take(part, context) }
        closeIfDone(context)
        guard waiting.isEmpty else {
            // If the next part still has to wait, this function runs again when the response ends or the client has read enough.
            if !isResponding, context.channel.isWritable { continueSoon(context) }
            return
        }
        guard isReadPaused, context.channel.isWritable, memoryTurn?.hasBegun != false else { return }
        isReadPaused = false
        context.read()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        if waiting.isEmpty { turn.responseBytes = 0 }
        context.fireChannelReadComplete()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A request could not be upgraded to a WebSocket. NIO reports this error before it delivers the request, which is then
        // handled as usual.
        if error is NIOWebSocketUpgradeError { return }
        context.close(promise: nil)
    }
}

extension HTTPRequest {
    init(_ head: HTTPRequestHead, body: Bytes = Bytes(), local: SocketAddress? = nil) {
        let target = Self.parts(ofURL: head.uri) ?? (host: head.headers.first(name: "host") ?? "", uri: head.uri)
        self.init(
            method: head.method.rawValue, uri: target.uri, host: target.host, fields: head.headers.map { ($0.name, $0.value) },
            body: body, local: local)
    }

    /// Clients that take the server for a proxy send a whole URL. Its host then counts instead of the field `Host` (RFC 9112, section
    /// 3.2.2).
    /// - Returns: nil if the text is only a path.
    private static func parts(ofURL text: String) -> (host: String, uri: String)? {
        if text.utf8.first == UInt8(ascii: "/") { return nil }
        for scheme in ["http://", "https://"] where text.hasPrefix(scheme) {
            let rest = text.dropFirst(scheme.count)
            let end = rest.firstIndex { $0 == "/" || $0 == "?" } ?? rest.endIndex
            let path = rest[end...]
            return (host: String(rest[..<end]), uri: path.hasPrefix("/") ? String(path) : "/\(path)")
        }
        return nil
    }
}

/// Writes the response to a request over HTTP/1. Used on the event loop of its connection.
final class HTTP1Responder: HTTPResponder {
    private let channel: any Channel
    private let head: HTTPRequestHead
    private let unsent: UnsentBytes
    /// Writes bytes as they are, without NIO's HTTP encoder.
    private let raw: ChannelHandlerContext?
    private let clientListener: ClientListener
    private let whenEnded: (_ bytes: Int) -> Void
    private var writtenBytes = 0
    var commonFields: [(String, String)] = []
    private(set) var isEnded = false
    var isIdle = false
    private var closeCallback: (() -> Void)?
    private var sentCallback: (() -> Void)?
    /// Whether the work for the response ends if the client disconnects.
    var endsWithClient: Bool { closeCallback != nil }

    /// - Parameter whenEnded: called once when the complete response is written, with its size.
    init(
        _ context: ChannelHandlerContext, _ head: HTTPRequestHead, _ raw: ChannelHandlerContext?, _ clientListener: ClientListener,
        whenEnded: @escaping (_ bytes: Int) -> Void
    ) {
        self.clientListener = clientListener
        channel = context.channel
        unsent = UnsentBytes(context.channel)
        self.head = head
        self.raw = raw
        self.whenEnded = whenEnded
    }

    var queuedBytes: Int { unsent.count }
    func whenWritable(bytesMax: Int, _ body: @escaping () -> Void) { unsent.whenWritable(bytesMax: bytesMax, body) }

    var isOpen: Bool { !isEnded && channel.isActive }
    /// Whether the connection stays open after the response. It closes after a request for another protocol, because NIO's decoder
    /// reads nothing after such a request. Java's HTTP client asks for HTTP/2 with each request that it sends without TLS.
    private var keepsConnection: Bool {
        head.isKeepAlive && !head.headers.contains(name: "upgrade") && !clientListener.isShuttingDown
    }

    func respond(_ status: Int, _ fields: [(String, String)], _ body: Bytes) {
        if body.count > Limits.writeBurstBytes { return respondInPieces(status, fields, body) }
        guard let raw, head.version == .http1_1, keepsConnection else {
            return respondInParts(status, fields, body)
        }
        guard isOpen else { return finish() }
        var buffer = channel.allocator.buffer(capacity: 512 + body.count)
        let status = HTTPResponseStatus(statusCode: status)
        buffer.writeStaticString("HTTP/1.1 ")
        buffer.writeString(String(status.code))
        buffer.writeStaticString(" ")
        buffer.writeString(status.reasonPhrase)
        buffer.writeStaticString("\r\n")
        for fields in [commonFields, fields] {
            for (name, value) in fields {
                buffer.writeString(name)
                buffer.writeStaticString(": ")
                buffer.writeString(value)
                buffer.writeStaticString("\r\n")
            }
        }
        buffer.writeStaticString("Content-Length: ")
        buffer.writeString(String(body.count))
        buffer.writeStaticString("\r\n\r\n")
        if head.method != .HEAD { body.withUnsafeBytes { _ = buffer.writeBytes($0) } }
        writtenBytes = buffer.readableBytes
        raw.writeAndFlush(NIOAny(buffer), promise: nil)
        finish()
    }

    /// Sends a large body in pieces, between which other clients are served. Copying and encrypting a response with many keys takes
    /// hundreds of milliseconds.
    private func respondInPieces(_ status: Int, _ fields: [(String, String)], _ body: Bytes) {
        guard isOpen else { return finish() }
        // No work is left that could end with the client. A client that has only closed its side gets the whole response.
        closeCallback = nil
        start(status: status, fields + [("Content-Length", String(body.count))])
        writePieces(body)
    }

    private func writePieces(_ body: Bytes) {
        guard isOpen else { return }
        write(body.prefix(Limits.writeBurstBytes))
        let rest = body.dropFirst(Limits.writeBurstBytes)
        if rest.isEmpty { return end() }
        whenWritable { [self] in
            channel.eventLoop.assumeIsolated().executeAfterSockets { self.writePieces(rest) }
        }
    }

    func start(status: Int, _ fields: [(String, String)]) {
        var headers = HTTPHeaders(commonFields + fields)
        if !keepsConnection { headers.replaceOrAdd(name: "Connection", value: "close") }
        let response = HTTPResponseHead(version: head.version, status: HTTPResponseStatus(statusCode: status), headers: headers)
        channel.write(HTTPServerResponsePart.head(response), promise: nil)
    }

    func write(_ bytes: Bytes) {
        guard head.method != .HEAD else { return }
        var buffer = channel.allocator.buffer(capacity: bytes.count)
        bytes.withUnsafeBytes { _ = buffer.writeBytes($0) }
        writtenBytes += bytes.count
        unsent.write(HTTPServerResponsePart.body(.byteBuffer(buffer)), size: bytes.count)
    }

    func whenClosed(_ body: @escaping () -> Void) { closeCallback = body }

    func whenSent(_ body: @escaping () -> Void) {
        guard let raw, channel.isActive else { return body() }
        // The pieces of a large body are still being written.
        guard isEnded else { return sentCallback = body }
        // The connection completes its writes in order, and fails all of them when it closes.
        raw.writeAndFlush(NIOAny(ByteBuffer())).assumeIsolated().whenComplete { _ in body() }
    }

    /// Called when the connection has closed.
    func connectionClosed() {
        let callback = closeCallback
        closeCallback = nil
        unsent.removeCallbacks()
        callback?()
        sentCallback.take()?()
    }

    func end() {
        guard !isEnded else { return }
        if keepsConnection {
            channel.writeAndFlush(HTTPServerResponsePart.end(nil), promise: nil)
        } else {
            let channel = channel
            channel.writeAndFlush(HTTPServerResponsePart.end(nil)).whenComplete { _ in channel.close(promise: nil) }
        }
        finish()
    }

    func abort() { channel.close(promise: nil) }

    private func finish() {
        guard !isEnded else { return }
        isEnded = true
        closeCallback = nil
        unsent.removeCallbacks()
        if let body = sentCallback.take() { whenSent(body) }
        whenEnded(writtenBytes)
    }
}

/// Writes the response to a request over HTTP/2.
final class StreamResponder: HTTPResponder {
    private let stream: ServerStream
    /// The gateway stream that the request's body belongs to; nil when the body is complete, and for all other requests.
    var body: GatewayStream?

    private var closeCallback: (() -> Void)?
    var commonFields: [(String, String)] = []
    var isIdle = false

    init(_ stream: ServerStream) {
        self.stream = stream
    }

    func whenClosed(_ body: @escaping () -> Void) { closeCallback = body }

    func whenSent(_ body: @escaping () -> Void) {
        if stream.isClosed { body() } else { stream.whenClosed = body }
    }

    func ended() {
        let callback = closeCallback
        closeCallback = nil
        body = nil
        callback?()
    }

    func pauseRequests() { stream.pauseRequests() }
    func resumeRequests() { stream.resumeRequests() }

    var isOpen: Bool { stream.isOpen }
    var queuedBytes: Int { stream.queuedBytes }
    func whenWritable(bytesMax: Int, _ body: @escaping () -> Void) { stream.whenWritable(bytesMax: bytesMax, body) }
    var isBacklogFull: Bool { stream.isBacklogFull }
    func whenResponsesAreRead(_ body: @escaping () -> Void) {
        if stream.isBacklogFull { stream.whenBacklogShrinks(body) } else { body() }
    }

    func start(status: Int, _ fields: [(String, String)]) {
        // HTTP/2 allows field names in lower case only.
        stream.startHTTP(status: status, headers: (commonFields + fields).map { ($0.0.lowercased(), $0.1) })
    }
    func write(_ bytes: Bytes) { stream.sendHTTP(bytes) }
    func abort() {
        (closeCallback, body, stream.context) = (nil, nil, nil)
        stream.closeConnection()
    }
    func end() {
        closeCallback = nil
        body = nil
        // The stream and this object would otherwise keep each other in memory.
        stream.context = nil
        stream.finishHTTP()
    }
}

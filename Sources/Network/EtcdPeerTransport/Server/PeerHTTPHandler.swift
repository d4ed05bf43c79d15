// One connection to the peer port: handles posted messages, streams, snapshots and probes, and passes all other requests to the
// member.
//
// Malformed input can at worst end this connection.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOHTTP1

final class PeerHTTPHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// The way in which the body of a request is handled.
    private enum BodyUse {
        /// Keeps the body, up to a limit, for `route(head, body)`.
        case collect(limit: Int)
        case snapshot(SnapshotRequestHandler)
        /// Ignores the body: the response was sent already, or does not depend on the body.
        case discard
    }

    private let transport: PeerTransport
    private var context: ChannelHandlerContext?
    private var head: HTTPRequestHead?
    private var body = ByteBuffer()
    private var use = BodyUse.discard
    /// How many bytes of an unfinished body are counted in the transport's total.
    private(set) var keptBytes = 0
    private var isTooLong = false
    private var writer: StreamWriter?
    private var requestHasEnded = true
    private var hasResponded = true
    private var isReadPaused = false
    /// Set while the client does not read its responses.
    private var isReadPausedForResponses = false
    private var watchdog: Scheduled<Void>?
    private var lastRead = NIODeadline.now()

    init(_ transport: PeerTransport) {
        self.transport = transport
    }

    // MARK: The connection

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        transport.opened(self)
        lastRead = .now()
        watch()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        watchdog?.cancel()
        watchdog = nil
        self.context = nil
        transport.closed(self)
        use = .discard
        recordKept()
    }

    func close() { context?.close(promise: nil) }

    /// Closes the connection if nothing arrives for the duration of the read timeout while a request or the rest of one is
    /// expected.
    private func watch() {
        let timeout = transport.settings.readTimeout
        watchdog = transport.eventLoop.assumeIsolated().scheduleTask(deadline: max(lastRead + timeout, .now())) { [weak self] in
            guard let self, let context else { return }
            let isWaiting = writer == nil && !isReadPaused && (!requestHasEnded || hasResponded)
            if !isWaiting { lastRead = .now() }
            if NIODeadline.now() - lastRead >= timeout { context.close(promise: nil) } else { watch() }
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        ended(context)
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        ended(context)
        context.close(promise: nil)
    }

    private func ended(_ context: ChannelHandlerContext) {
        // Prevents any further response. If the bytes were not HTTP, NIO's error handler has already responded.
        hasResponded = true
        if case .snapshot(let receiver) = use { receiver.cancelled() }
        use = .discard
        recordKept()
        head = nil
        writer?.closed(context.channel)
        writer = nil
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { writer?.becameWritable(context.channel) }
        if isReadPausedForResponses, context.channel.isWritable {
            isReadPausedForResponses = false
            read(context: context)
        }
        context.fireChannelWritabilityChanged()
    }

    /// Stops reading while the disk cannot keep up, and while the client does not read its responses.
    func read(context: ChannelHandlerContext) {
        if case .snapshot(let receiver) = use, receiver.isFull {
            isReadPaused = true
        } else if writer == nil, !context.channel.isWritable {
            isReadPausedForResponses = true
        } else {
            context.read()
        }
    }

    private func drained() {
        lastRead = .now()
        guard isReadPaused, let context else { return }
        isReadPaused = false
        read(context: context)
    }

    // MARK: Requests

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastRead = .now()
        switch unwrapInboundIn(data) {
        case .head(let head): begin(head)
        case .body(let part): take(part)
        case .end: end()
        }
    }

    private func begin(_ head: HTTPRequestHead) {
        self.head = head
        body = ByteBuffer()
        isTooLong = false
        requestHasEnded = false
        hasResponded = false
        if let refusal = PeerResponse.refusal(ofBrowser: head.headers) {
            use = .discard
            return respond(refusal, head)
        }
        let path = Self.split(head.uri).path
        switch path {
        case "/raft" where head.method == .POST, Pipeline.boundPath where head.method == .POST:
            // The body from a sender outside the cluster is ignored, because the request will be refused.
            let isFromOtherCluster = transport.settings.check(PeerIdentity(head.headers)) != nil
            use = isFromOtherCluster ? .discard : .collect(limit: Int(peerStreamItemSizeMax))
        case "/raft/snapshot" where head.method == .POST || !head.headers.contains(name: PeerHeader.snapshotTransfer): beginSnapshot(head)
        default: use = .collect(limit: PeerLimit.requestBody)
        }
    }

    private func take(_ part: ByteBuffer) {
        switch use {
        case .collect(let limit):
            if body.readableBytes + part.readableBytes > limit {
                isTooLong = true
                body = ByteBuffer()
                use = .discard
            } else {
                body.writeImmutableBuffer(part)
            }
        case .snapshot(let receiver): receiver.received(part)
        case .discard: break
        }
        recordKept()
    }

    private func recordKept() {
        let before = keptBytes
        switch use {
        case .collect: keptBytes = body.readableBytes
        case .snapshot(let receiver): keptBytes = receiver.envelopeBytes
        case .discard: keptBytes = 0
        }
        if keptBytes != before { transport.recordUnfinished(keptBytes - before) }
    }

    /// Drops the body that is arriving, because all unfinished ones together take too much memory.
    func refuseUnfinished() {
        if case .snapshot(let receiver) = use { receiver.cancelled() }
        use = .discard
        body = ByteBuffer()
        recordKept()
        if let head { respond(.text(503, "too many unfinished requests"), head) }
    }

    private func end() {
        requestHasEnded = true
        guard let head else { return closeIfDone() }
        if case .snapshot(let receiver) = use {
            use = .discard
            recordKept()
            self.head = nil
            return receiver.ended()
        }
        self.head = nil
        guard !hasResponded else { return closeIfDone() }
        let body = Bytes(Array(body.readableBytesView))
        self.body = ByteBuffer()
        recordKept()
        route(head, body)
    }

    private func route(_ head: HTTPRequestHead, _ body: Bytes) {
        let (path, query) = Self.split(head.uri)
        switch path {
        case "/raft", Pipeline.boundPath: respond(transport.posted(head, body, isTooLong: isTooLong), head)
        case "/raft/probing": respond(transport.probed(head.headers), head)
        case "/raft/snapshot": respond(transport.transferRequested(head), head)
        case _ where path.hasPrefix("/raft/stream/"): openStream(head, path)
        case _ where path.hasPrefix("/raft/"): respond(.notFound, head)
        default:
            if isTooLong { return respond(.text(413, "request body too large"), head) }
            let request = PeerRequest(method: head.method.rawValue, path: path, query: query, headers: head.headers, body: body)
            let reply = PeerReply { [weak self] in self?.respond($0, head) }
            if let delegate = transport.delegate { delegate.handle(request, reply: reply) } else { reply(.notFound) }
        }
    }

    private static func split(_ uri: String) -> (path: String, query: String) {
        guard let mark = uri.firstIndex(of: "?") else { return (uri, "") }
        return (String(uri[..<mark]), String(uri[uri.index(after: mark)...]))
    }

    // MARK: Streams

    private func openStream(_ head: HTTPRequestHead, _ path: String) {
        let (peer, kind, response) = transport.streamRequested(head, path)
        guard let peer, let kind else { return respond(response, head) }
        guard let context else { return }
        var headers = response.headers
        // No length is sent: the body comes in chunks until the connection ends.
        headers.add(name: "Transfer-Encoding", value: "chunked")
        context.writeAndFlush(wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: .ok, headers: headers))), promise: nil)
        let mark = ChannelOptions.Types.WriteBufferWaterMark(low: PeerLimit.streamBufferLow, high: PeerLimit.streamBufferHigh)
        try? context.channel.syncOptions?.setOption(.writeBufferWaterMark, value: mark)
        // A dead stream would otherwise be trusted until its buffer is full.
        context.channel.limitUnacknowledgedTime(transport.settings.writeTimeout)
        writer = peer.attach(context.channel, kind, request: head.headers)
        if writer == nil { context.close(promise: nil) }
    }

    // MARK: Snapshots

    private func beginSnapshot(_ head: HTTPRequestHead) {
        use = .discard
        let common: HTTPHeaders = [PeerHeader.cluster: hexadecimal(transport.settings.clusterID)]
        if let refusal = transport.snapshotRequested(head, common) { return respond(refusal, head) }
        let receiver: SnapshotRequestHandler
        if head.headers.contains(name: PeerHeader.snapshotOffset) {
            guard let paused = transport.pausedSnapshot(head.headers) else {
                return respond(.text(409, "the snapshot cannot continue here", headers: common), head)
            }
            receiver = paused
        } else {
            receiver = SnapshotRequestHandler(transport, transfer: head.headers.first(name: PeerHeader.snapshotTransfer))
        }
        receiver.attach(
            SnapshotConnection(
                respond: { [weak self] response in
                    var response = response
                    for header in common { response.headers.replaceOrAdd(name: header.name, value: header.value) }
                    self?.respondWithSnapshot(response, head)
                },
                drained: { [weak self] in self?.drained() }, close: { [weak self] in self?.interruptSnapshot() }))
        use = .snapshot(receiver)
    }

    /// Closes the connection, because the snapshot continues over another one.
    private func interruptSnapshot() {
        use = .discard
        recordKept()
        close()
    }

    private func respondWithSnapshot(_ response: PeerResponse, _ head: HTTPRequestHead) {
        // The rest of a refused body is not needed. It is still read, because the sender may read the response only after it has
        // sent everything.
        if case .snapshot = use { use = .discard }
        drained()
        respond(response, head)
    }

    // MARK: Responses

    private func respond(_ response: PeerResponse, _ head: HTTPRequestHead) {
        guard let context, !hasResponded else { return }
        hasResponded = true
        lastRead = .now()
        var headers = response.headers
        // NIO's decoder reads nothing after a request for another protocol, such as HTTP/2 without TLS.
        let keepsAlive = head.isKeepAlive && requestHasEnded && !isTooLong && !head.headers.contains(name: "upgrade")
        if !keepsAlive { headers.replaceOrAdd(name: "Connection", value: "close") }
        if response.status != 204 { headers.replaceOrAdd(name: "Content-Length", value: String(response.body.count)) }
        let status = HTTPResponseStatus(statusCode: response.status)
        context.write(wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: status, headers: headers))), promise: nil)
        if !response.body.isEmpty && head.method != .HEAD {
            context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: response.body.array)))), promise: nil)
        }
        closesAfterResponse = !keepsAlive
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        closeIfDone()
    }

    private var closesAfterResponse = false

    /// Reads a refused request to its end before the connection closes. Otherwise the sender might lose the response.
    private func closeIfDone() {
        if closesAfterResponse && requestHasEnded && hasResponded { context?.close(promise: nil) }
    }
}

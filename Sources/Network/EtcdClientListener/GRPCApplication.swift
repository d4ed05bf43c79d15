// gRPC on one client connection: finds the RPC of a path, passes requests to the member, and writes its responses to the
// streams.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import EtcdTracing
import NIOCore

final class GRPCApplication: HTTP2ServerApplication {
    private let clientListener: ClientListener
    fileprivate let origin: HTTPOrigin
    private var traffic: PortTraffic { origin.traffic }
    /// The data derived from the head of the last call. Most calls of a connection have the same head and reuse it.
    private var route: Route?
    /// The name of the connection's client, without the user of a token.
    private(set) lazy var caller = CallerName(origin)
    /// What was counted for each token, with the last one at the end. Empty while nobody asks for the counts.
    private var usages: [ConnectionUsage] = []
    /// The most tokens of one connection that are counted separately. A proxy may pass on the calls of many users.
    private static let usagesMax = 64
    private lazy var unfinishedGatewayRequests = UnfinishedGatewayRequests(clientListener.memory)

    /// A class, because each call would otherwise retain all its properties.
    private final class Route {
        let head: RequestHead
        let rpc: RPC
        let metadata: CallMetadata
        let client: CallStatistics.Client
        /// The trace that the client's call belongs to.
        let parent: TraceContext?

        init(head: RequestHead, rpc: RPC, metadata: CallMetadata, client: CallStatistics.Client, parent: TraceContext?) {
            (self.head, self.rpc, self.metadata, self.client, self.parent) = (head, rpc, metadata, client, parent)
        }
    }

    init(_ clientListener: ClientListener, _ origin: HTTPOrigin) {
        self.clientListener = clientListener
        self.origin = origin
    }

    func started(_ stream: ServerStream) {
        if let route, route.head === stream.head { return start(stream, route) }
        guard traffic.servesGRPC else {
            return stream.respond(
                status: 404, headers: [("content-type", "text/plain; charset=utf-8")], body: Bytes("404 page not found\n"))
        }
        guard let rpc = RPC(path: stream.head.path) else { return refuse(stream) }
        var metadata = CallMetadata(certificateName: origin.certificateName)
        var (token, authorization, clientVersion): (String?, String?, String?) = (nil, nil, nil)
        // Of repeated fields the first counts, as in Go etcd.
        for (name, value) in stream.head.fields.reversed() {
            switch name {
            case "token": token = value
            case "authorization": authorization = value
            case "hasleader": metadata.requiresLeader = value == "true"
            case "client-api-version": clientVersion = value
            default: break
            }
        }
        metadata.token = (token ?? authorization).map(CallMetadata.token(inField:))
        metadata.namesClientVersion = clientVersion != nil
        let route = Route(
            head: stream.head, rpc: rpc, metadata: metadata, client: clientListener.statistics.client(version: clientVersion),
            parent: clientListener.tracer == nil ? nil : TraceContext(stream.head.fields))
        self.route = route
        if observes(rpc) { clientListener.observers.learnUser(ofToken: metadata.token) }
        start(stream, route)
    }

    private func start(_ stream: ServerStream, _ route: Route) {
        clientListener.statistics.started(route.rpc, by: route.client)
        let call = GRPCCall(route.rpc, stream, self, route.metadata)
        if clientListener.statistics.recordHandlingTime != nil { call.timer = (clientListener.clock, clientListener.clock()) }
        if let tracer = clientListener.tracer {
            call.trace = tracer.call(route.rpc.spanName, parent: route.parent) { origin.local?.spanAttributes ?? [] }
        }
        stream.context = call
    }

    private func refuse(_ stream: ServerStream) {
        let path = stream.head.path.dropFirst()
        guard let slash = path.lastIndex(of: "/") else {
            return stream.finish(status: 12, message: "malformed method name: \"\(stream.head.path)\"")
        }
        let (service, method) = (path[..<slash], path[path.index(after: slash)...])
        if RPC.allCases.contains(where: { $0.definition.service == service }) {
            stream.finish(status: 12, message: "unknown method \(method) for service \(service)")
        } else {
            stream.finish(status: 12, message: "unknown service \(service)")
        }
    }

    func batchBegins() { clientListener.batchBegins() }

    func received(_ stream: ServerStream, message: UnsafeRawBufferPointer) {
        guard let call = stream.context as? GRPCCall else {
            (stream.context as? StreamResponder)?.body?.receive(Bytes(copying: message))
            return
        }
        // Copies the request, because it may be needed for longer than the read buffer. It is not copied again after that.
        let bytes = Bytes(copying: message)
        clientListener.statistics.received(call.rpc, bytes.count)
        switch call.rpc {
        case .reflectionV1, .reflectionV1Alpha: Reflection.respond(bytes, to: call)
        default: call.forward(bytes)
        }
    }

    func clientFinished(_ stream: ServerStream) {
        guard let call = stream.context as? GRPCCall else {
            (stream.context as? StreamResponder)?.body.take()?.requestsEnded()
            return
        }
        switch call.rpc {
        case .reflectionV1, .reflectionV1Alpha: call.finish(nil)
        case .leaseKeepAlive: call.finishWhenResponded()
        // A client that sends no more watch requests still receives events, as with Go's etcd.
        case .watch: break
        default:
            if !call.hasRequest { stream.finish(status: 13, message: "EOF") }
        }
    }

    func ended(_ stream: ServerStream, _ end: StreamEnd) {
        let context = stream.context
        stream.context = nil
        let call = context as? GRPCCall
        let code: GRPCStatusCode =
            switch end {
            case .cancelled, .connectionLost: .canceled
            case .deadlineExceeded: .deadlineExceeded
            // The member already has the request, and may carry it out although something invalid has followed. In the access log,
            // the code of a refusal would deny that.
            case .failed where call?.hasUnaryRequest == true: .canceled
            case .failed(let status): GRPCStatusCode(rawValue: status) ?? .unknown
            }
        call?.ended(code)
        (context as? StreamResponder)?.ended()
    }

    func takesPieces(of stream: ServerStream) -> Bool {
        guard traffic.servesHTTP else { return false }
        let responder = StreamResponder(stream)
        responder.body = HTTPRouter(clientListener, origin).openStream(
            request(of: stream, Bytes()), responder, unfinishedGatewayRequests)
        guard responder.body != nil else { return false }
        stream.context = responder
        return true
    }

    func httpRequest(_ stream: ServerStream, body: Bytes) {
        let head = stream.head
        guard traffic.servesHTTP else {
            let type = head["content-type"] ?? ""
            return stream.respond(
                status: 415, headers: [("content-type", "text/plain; charset=utf-8")],
                body: Bytes("invalid gRPC request content-type \"\(type)\""))
        }
        let responder = StreamResponder(stream)
        stream.context = responder
        HTTPRouter(clientListener, origin).handle(self.request(of: stream, body), responder)
    }

    func bodyTooLarge(_ stream: ServerStream, bytes: Int) {
        HTTPRouter(clientListener, origin).refuse(request(of: stream, Bytes()), bodyBytes: bytes, StreamResponder(stream))
    }

    private func request(of stream: ServerStream, _ body: Bytes) -> HTTPRequest {
        let head = stream.head
        let timeout = stream.timeoutField.map { [("grpc-timeout", $0)] } ?? []
        return HTTPRequest(
            method: head.method, uri: head.path, host: head.authority, fields: head.fields + timeout, body: body,
            local: origin.local)
    }

    func batchEnded() {}

    // MARK: For calls

    fileprivate var statistics: CallStatistics { clientListener.statistics }
    fileprivate var reports: CallReports { clientListener.reports }

    fileprivate func report(_ rpc: RPC, _ request: Bytes, _ response: Bytes?, bytes: Int?, since begun: Instant) {
        reports.record(rpc, request, response, bytes: bytes, since: begun, remote: origin.remote?.hostAndPort)
    }

    func connectionClosed() {
        clientListener.connectionClosed(origin.connection)
        for usage in usages { clientListener.usageCounter.close(usage) }
        usages = []
        clientListener.calls.connectionClosed(origin.connection)
    }

    /// Gives a call to the member.
    fileprivate func begin(_ call: GRPCCall, _ request: Bytes) -> CallID {
        let responder: any CallResponder =
            switch call.rpc {
            case .clientUsage, .prefixUsage, .queueUsage: UsageResponder(call, request, clientListener)
            default: call
            }
        return clientListener.calls.begin(call.rpc, request, call.metadata, connection: origin.connection, trace: call.trace, responder)
    }

    fileprivate var calls: CallDispatcher { clientListener.calls }

    fileprivate var usageCounter: UsageCounter { clientListener.usageCounter }

    /// Where the requests with the call's token are counted; nil while nobody asks for the counts.
    fileprivate func usage(of call: GRPCCall) -> ConnectionUsage? {
        let counter = clientListener.usageCounter
        guard counter.countsClients else { return nil }
        let token = call.metadata.token
        if let last = usages.last, last.token == token { return counter.current(last) }
        if let index = usages.firstIndex(where: { $0.token == token }) {
            usages.append(usages.remove(at: index))
        } else {
            if usages.count == Self.usagesMax { counter.close(usages.removeFirst()) }
            usages.append(counter.connect(token: token, caller))
        }
        return usages.last.map { counter.current($0) }
    }

    fileprivate func observes(_ rpc: RPC) -> Bool { clientListener.observers.observes(rpc) }

    fileprivate func observation(of call: GRPCCall, begun: Instant) -> CallObservation {
        CallObservation(call.rpc, call.metadata, caller, origin.remote, clientListener, begun: begun)
    }

    /// Describes a finished unary call to the observers.
    fileprivate func observe(_ call: GRPCCall, _ request: Bytes?, _ response: Bytes?, begun: Instant, _ code: GRPCStatusCode) {
        let finished = FinishedCall(
            rpc: call.rpc, caller: caller, remote: origin.remote, request: request, response: code == .ok ? response : nil,
            begun: begun, ended: reports.now, code: code)
        clientListener.observers.observe(.finished(finished), token: call.metadata.token)
    }
}

/// A gRPC call on its stream. It receives the member's responses. It has more than 15 properties because every call makes one, and
/// splitting it into several objects would double the time that a call takes here.
final class GRPCCall: CallResponder {
    let rpc: RPC
    private let isUnary: Bool
    let metadata: CallMetadata
    /// Whether the client has sent a request.
    private(set) var hasRequest = false
    private let application: GRPCApplication
    private let stream: ServerStream
    /// The identifier of the call at the member; nil before the first request.
    private var id: CallID?
    /// Reports how much the client has read; nil for a unary call whose response is sent whole.
    private var flow: StreamFlow?
    private var requests = RequestFlow()
    // The request and the response of a unary call, and when the call began. `CallReports` needs them if the call is slow, and
    // observers always. The request of a streamed range is also kept, until the range is counted.
    private var request: Bytes?
    private var response: Bytes?
    private var begun = Instant(nanoseconds: 0)

    private let statistics: CallStatistics
    private var isCounted = false
    // How many lease renewals still wait for their response. A response may take a while if it has to come from the leader.
    private var pendingResponses = 0
    private var isEnding = false
    /// The clock and the time at which this call began; nil if durations are not measured.
    var timer: (clock: () -> Instant, begun: Instant)?
    fileprivate(set) var trace: CallTrace?
    /// Describes a stream to the observers.
    private var observation: CallObservation?
    /// The number of open watches on this stream.
    private(set) var watchers = 0
    var caller: CallerName { application.caller }

    init(_ rpc: RPC, _ stream: ServerStream, _ application: GRPCApplication, _ metadata: CallMetadata) {
        self.application = application
        statistics = application.statistics
        self.rpc = rpc
        isUnary = rpc.isUnary
        self.stream = stream
        self.metadata = metadata
    }

    // MARK: Requests

    /// Gives a request to the member.
    func forward(_ bytes: Bytes) {
        if rpc == .leaseKeepAlive { pendingResponses += 1 }
        if let id {
            // A call that takes one request ignores any further requests.
            guard rpc.isBidirectional else { return }
            observedStream()?.received(bytes, isFirst: false)
            application.usage(of: self)?.received(bytes.count)
            application.calls.request(id, rpc, bytes, connection: application.origin.connection)
            requests.forward()
            if requests.isFull { stream.pauseRequests() }
            return
        }
        // The first request may already have ended the call. Further requests are then ignored.
        if hasRequest { return }
        hasRequest = true
        begun = application.reports.now
        if isUnary || rpc == .rangeStream { request = bytes }
        observedStream()?.received(bytes, isFirst: true)
        application.usage(of: self)?.received(bytes.count)
        let id = application.begin(self, bytes)
        self.id = id
        if !isUnary { flow = StreamFlow(application.calls, id, stream) }
    }

    /// Whether the member has the only request of the call.
    var hasUnaryRequest: Bool { isUnary && hasRequest }

    /// Whether the client waits for a response.
    var awaitsResponse: Bool { rpc == .leaseKeepAlive ? pendingResponses > 0 : !rpc.isEndless }

    /// Ends the call as soon as each request has its response. Called when the client sends no more requests.
    func finishWhenResponded() {
        isEnding = true
        if pendingResponses == 0 { finish(nil) }
    }

    func handled(requests count: Int) {
        requests.handled(count)
        if !requests.isFull { stream.resumeRequests() }
    }

    // MARK: Responses

    func send(_ message: Bytes) {
        statistics.sent(rpc, message.count)
        stream.send(message)
        flow?.sent(message.count)
        application.usage(of: self)?.sent(message.count)
        // Events have three parts.
        if rpc == .watch { watchers += WatchResponse.watchersChange(message) }
        if isUnary, request != nil, application.observes(rpc) || application.reports.shouldReport(since: begun) {
            response = message
        }
        guard pendingResponses > 0 else { return }
        pendingResponses -= 1
        if isEnding, pendingResponses == 0 { finish(nil) }
    }

    func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) {
        let size = first.count + second.count + third.count
        statistics.sent(rpc, size)
        stream.send(first, second, third)
        flow?.sent(size)
        application.usage(of: self)?.sent(size)
    }

    func send(_ part: MessagePart) {
        if flow == nil, let id { flow = StreamFlow(application.calls, id, stream) }
        stream.send(part: part.bytes, messageBytes: part.isFirst ? part.messageBytes : nil)
        flow?.sent(part.bytes.count)
        guard part.isFirst else { return }
        statistics.sent(rpc, part.messageBytes)
        application.usage(of: self)?.sent(part.messageBytes)
        guard isUnary else { return }
        // The call counts as handled now, so that a slow client does not look like a slow member.
        if let request { countKeys(request, part.outline) }
        response = part.outline
        count(.ok)
        reportEnd(responseBytes: part.messageBytes)
    }

    func succeed(_ message: Bytes) {
        if message.count > Limits.smallMessageBytes, let id {
            stream.whenClosed = { [application] in application.calls.responseRead(id) }
        }
        if let request { countKeys(request, message) }
        send(message)
        finish(nil)
    }

    /// Completes a call whose response had to wait for other event loops. The client may have left in the meantime.
    func succeedIfOpen(_ message: Bytes) {
        if !isCounted { return succeed(message) }
        if let id { application.calls.responseRead(id) }
    }

    func finish(_ error: EtcdError?) { finish(error, error?.isDeclined == true ? [("etcd-not-proposed", "true")] : []) }

    /// Tells the client when to try again in the trailer that gRPC's libraries know. Clients of etcd report the error to their program,
    /// and go on.
    func refuse(retryAfter: Duration) {
        finish(.limitExceeded, [("grpc-retry-pushback-ms", String(max(1, retryAfter.wholeNanoseconds / 1_000_000)))])
    }

    private func finish(_ error: EtcdError?, _ fields: [(String, String)]) {
        if let id { application.calls.end(id) }
        count(error?.code ?? .ok, error?.message ?? "")
        if rpc == .rangeStream { streamedRangeEnded(error) }
        if rpc == .rangeStream || rpc == .range, flow != nil, let id {
            stream.whenClosed = { [application] in application.calls.responseRead(id) }
        }
        reportEnd()
        stream.finish(status: error?.code.rawValue ?? 0, message: error?.message ?? "", fields)
        stream.context = nil
    }

    /// Called when the stream ends before the call is finished.
    func ended(_ code: GRPCStatusCode) {
        count(code)
        if let id { application.calls.end(id) }
    }

    // MARK: Metrics

    /// The description of this stream for the observers; nil if there are none. It may have begun before there were any.
    private func observedStream() -> CallObservation? {
        guard !isUnary, application.observes(rpc), hasRequest else { return nil }
        if observation == nil { observation = application.observation(of: self, begun: begun) }
        return observation
    }

    private func count(_ code: GRPCStatusCode, _ message: String = "") {
        guard !isCounted else { return }
        isCounted = true
        statistics.handled(rpc, code)
        // A unary call counts one sent response, even if it failed without one.
        if code != .ok, isUnary { statistics.sent(rpc, 0) }
        // As in Go's library, the end of the client's messages counts as one received message.
        if rpc.isBidirectional { statistics.received(rpc, 0) }
        if let trace {
            trace.end(code: code.rawValue, message: message)
            self.trace = nil
        }
        if let timer { statistics.recordHandlingTime?(rpc, timer.clock().nanoseconds &- timer.begun.nanoseconds) }
        observedStream()?.ended(code)
        if isUnary, hasRequest, application.observes(rpc) { application.observe(self, request, response, begun: begun, code) }
        if isUnary, hasRequest, let usage = application.usage(of: self) {
            application.usageCounter.ended(rpc, begun: begun, now: application.reports.now, usage)
        }
    }

    private func countKeys(_ request: Bytes, _ response: Bytes) {
        let counter = application.usageCounter
        if counter.countsPrefixes { counter.count(rpc, request, response, now: application.reports.now) }
    }

    /// Counts the range unless it was refused. `CallReports` is only for calls with one response.
    private func streamedRangeEnded(_ error: EtcdError?) {
        if error == nil, let request { countKeys(request, Bytes()) }
        request = nil
    }

    private func reportEnd(responseBytes: Int? = nil) {
        guard let request else { return }
        self.request = nil
        if application.reports.shouldReport(since: begun) { application.report(rpc, request, response, bytes: responseBytes, since: begun) }
    }
}

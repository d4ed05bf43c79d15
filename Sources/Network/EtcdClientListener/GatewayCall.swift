// The JSON gateway: converts the JSON of a POST request to the RPC's message, and the response to JSON. It opens no connection
// to its own server: the call goes to the member as gRPC calls do.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import EtcdTracing
import NIOCore

/// A call through the JSON gateway. It has more than 15 properties because it converts the request and the responses of one call,
/// and also counts, traces and ends it.
final class GatewayCall {
    let rpc: RPC
    private let responder: any HTTPResponder
    private var isStreaming = false
    /// Whether the client has a part of a message.
    private var isInMessage: Bool = false
    private var isDone = false
    private var requestCount = 0
    private var responseCount = 0
    private var isEnding = false
    private var reports: (reports: CallReports, request: Bytes, begun: Instant)?
    private(set) var trace: CallTrace?
    /// Describes the call to the observers; nil if nobody observes it.
    private let observation: CallObservation?
    private let usageCounter: UsageCounter
    /// Nil until the call is counted.
    private var connectionUsage: ConnectionUsage?
    /// The number of open watches on this stream.
    private(set) var watchers = 0
    /// The call is counted as a gRPC call, because the gateway of Go's etcd makes one.
    private let statistics: CallStatistics
    private let timer: (clock: () -> Instant, begun: Instant)?
    private var isCounted = false
    /// Ends the call when the client's time limit is over.
    private var timeout: Scheduled<Void>?
    private let calls: CallDispatcher
    private let conversions: JSONConversions
    let metadata: CallMetadata
    private let origin: HTTPOrigin
    /// The identifier of the call at the member; nil before the first request.
    private var id: CallID?
    /// Reports how much the client has read; nil for a unary call whose response is sent whole.
    private var flow: StreamFlow?
    private var requests = RequestFlow()
    private var handledCallback: (() -> Void)?

    private init(
        _ rpc: RPC, _ request: HTTPRequest, _ fields: GatewayFields, _ listener: ClientListener, _ responder: any HTTPResponder,
        _ origin: HTTPOrigin
    ) {
        self.rpc = rpc
        self.responder = responder
        calls = listener.calls
        conversions = listener.conversions
        metadata = fields.metadata
        self.origin = origin
        responder.isIdle = rpc.isEndless || rpc == .leaseKeepAlive
        trace = listener.tracer?.call(rpc, through: request)
        observation =
            listener.observers.observes(rpc)
            ? CallObservation(rpc, fields.metadata, CallerName(origin), origin.remote, listener, begun: listener.reports.now)
            : nil
        usageCounter = listener.usageCounter
        statistics = listener.statistics
        timer = listener.statistics.recordHandlingTime == nil ? nil : (listener.clock, listener.clock())
        statistics.started(rpc, by: statistics.client(version: fields.clientVersion))
        if rpc == .watch { usageCounter.gatewayWatches[ObjectIdentifier(self)] = self }
        responder.whenClosed { [self] in clientDisconnected() }
        guard let timeout = fields.timeout else { return }
        self.timeout = origin.eventLoop.assumeIsolated().scheduleTask(in: timeout) { [weak self] in
            guard let self else { return }
            timedOut()
        }
    }

    static func start(
        _ request: HTTPRequest, _ listener: ClientListener, _ responder: any HTTPResponder, _ origin: HTTPOrigin, valueBytesMax: Int
    ) {
        guard let rpc = RPC(gatewayPath: request.path) else {
            return fail(GatewayJSON.unknownPath, responder)
        }
        guard request.method == "POST" else {
            return responder.respond(
                501, jsonFields,
                GatewayJSON.errorBody(EtcdError(code: .unimplemented, message: "Method Not Allowed")))
        }
        if let stream = open(request, listener, responder, origin, valueBytesMax: valueBytesMax) {
            stream.receive(request.body)
            return stream.requestsEnded()
        }
        let fields: GatewayFields
        do throws(EtcdError) { fields = try GatewayFields(request) } catch { return fail(error, responder) }
        let (body, bodyBytes) = (request.body, request.body.count)
        let messageBytesMax = listener.settings.http2.messageBytesMax
        var request = request
        request.body = Bytes()
        let arrived = origin.eventLoop.now
        // Until the call begins, nothing else has to be done when the client leaves.
        responder.whenClosed {}
        listener.conversions.convertRequest(bytes: bodyBytes, of: CallerName(origin), isWanted: { responder.isOpen }) {
            () throws(EtcdError) in
            try GatewayJSON.request(body: body, of: rpc).checked(messageBytesMax)
        } finish: { [request] outcome in
            if case .success(let message) = outcome, responder.isOpen {
                return begin(rpc, message, request, fields.after(origin.eventLoop.now - arrived), listener, responder, origin)
            }
            listener.usageCounter.countRequest(bytes: bodyBytes, token: fields.metadata.token, CallerName(origin))
            if case .failure(let failure) = outcome, responder.isOpen { fail(failure, responder) }
        }
    }

    /// Begins a call with one request.
    private static func begin(
        _ rpc: RPC, _ message: Bytes, _ request: HTTPRequest, _ fields: GatewayFields, _ listener: ClientListener,
        _ responder: any HTTPResponder, _ origin: HTTPOrigin
    ) {
        if let timeout = fields.timeout, timeout < .zero { return fail(deadlineExceeded, responder) }
        let call = GatewayCall(rpc, request, fields, listener, responder, origin)
        if rpc.isUnary { call.reports = (listener.reports, message, listener.reports.now) }
        call.forward(message)
    }

    private static let deadlineExceeded = EtcdError(code: .deadlineExceeded, message: "context deadline exceeded")

    /// Opens a stream for an HTTP request whose body has not arrived yet. Returns nil if the HTTP request does not begin a
    /// streaming call, or has invalid header fields.
    /// - Parameter unfinished: counts the requests of the connection's streams; nil if it has only one at a time.
    static func open(
        _ request: HTTPRequest, _ listener: ClientListener, _ responder: any HTTPResponder, _ origin: HTTPOrigin,
        valueBytesMax: Int, _ unfinished: UnfinishedGatewayRequests? = nil
    ) -> GatewayStream? {
        guard request.method == "POST", let rpc = RPC(gatewayPath: request.path),
            rpc.definition.streaming == .bidirectional, let fields = try? GatewayFields(request)
        else { return nil }
        let call = GatewayCall(rpc, request, fields, listener, responder, origin)
        return GatewayStream(
            call, listener.conversions, valueBytesMax: valueBytesMax,
            messageBytesMax: listener.settings.http2.messageBytesMax, unfinished ?? UnfinishedGatewayRequests(listener.memory))
    }

    private static let jsonFields = [("Content-Type", "application/json")]
    /// The header fields of a response, including the one that grpc-gateway copies from the header of the gRPC response.
    private static let responseFields = jsonFields + [("Grpc-Metadata-Content-Type", "application/grpc")]

    static func fail(_ error: EtcdError, _ responder: any HTTPResponder) { fail(ConversionFailure(error), responder) }

    private static func fail(_ failure: ConversionFailure, _ responder: any HTTPResponder) {
        responder.respond(failure.error.code.httpStatus, jsonFields, failure.body)
    }

    // MARK: Requests under way

    /// Whether the next request has to wait until the member has handled earlier ones.
    var hasManyRequests: Bool { requests.isFull }

    /// Runs `body` once when the member can take further requests.
    func whenRequestsHandled(_ body: @escaping () -> Void) { handledCallback = body }

    /// Runs `body` when the event loop has served its other connections.
    func runSoon(_ body: @escaping () -> Void) { origin.eventLoop.assumeIsolated().executeAfterSockets(body) }

    func handled(requests count: Int) {
        requests.handled(count)
        guard !requests.isFull else { return }
        responder.resumeRequests()
        if let callback = handledCallback.take() { callback() }
    }

    // MARK: Replies

    var isOpen: Bool { !isDone && responder.isOpen }
    var queuedBytes: Int { responder.queuedBytes }

    func whenWritable(_ body: @escaping () -> Void) { responder.whenWritable(body) }

    private func clientDisconnected() {
        if isDone { return }
        isDone = true
        handledCallback = nil
        timeout?.cancel()
        end(.canceled)
        if let id { calls.end(id) }
    }

    private func timedOut() {
        if isOpen { finish(Self.deadlineExceeded) }
    }

    /// - Parameter message: a response to a watch request. Events have three parts.
    func countWatchers(_ message: Bytes) {
        if rpc == .watch { watchers += WatchResponse.watchersChange(message) }
    }

    /// Sends a response on a stream.
    /// - Parameter json: nil if the client has left.
    func send(_ message: Bytes, _ json: JSONConversions.Outcome?) {
        guard isOpen, let json else { return }
        statistics.sent(rpc, message.count)
        usage()?.sent(message.count)
        switch json {
        case .success(let line):
            startStream()
            responder.write(line)
            flow?.sent(message.count)
        case .failure(let failure): finish(failure: failure)
        }
        responseCount += 1
        if rpc == .leaseKeepAlive { responder.isIdle = responseCount >= requestCount }
        if isEnding, responseCount >= requestCount { finish(nil) }
    }

    /// - Parameter json: nil if the client has left.
    func send(_ part: MessagePart, _ json: JSONConversions.Outcome?) {
        guard isOpen, let json else { return }
        if part.isFirst, !rpc.isUnary {
            statistics.sent(rpc, part.messageBytes)
            usage()?.sent(part.messageBytes)
        }
        switch json {
        case .success(let text):
            startStream()
            isInMessage = !part.isLast
            if isInMessage { responder.write(unfinished: text) } else { responder.write(text) }
            if flow == nil, let id { flow = StreamFlow(calls, id, responder) }
            flow?.sent(part.bytes.count)
        case .failure(let failure): finish(failure: failure)
        }
    }

    /// Gives a request to the member.
    func forward(_ message: Bytes) {
        requestCount += 1
        if rpc == .leaseKeepAlive { responder.isIdle = false }
        statistics.received(rpc, message.count)
        observation?.received(message, isFirst: id == nil)
        usage()?.received(message.count)
        if let id {
            requests.forward()
            if requests.isFull { responder.pauseRequests() }
            return calls.request(id, rpc, message, connection: origin.connection)
        }
        let id = calls.begin(rpc, message, metadata, connection: origin.connection, trace: trace, GatewayResponses(self, conversions))
        self.id = id
        if !rpc.isUnary { flow = StreamFlow(calls, id, responder) }
    }

    /// Counts the call as handled when its only response arrives. Converting a large response may have to wait for other clients, which
    /// must not look like a slow member, and a client that leaves meanwhile does not cancel the call.
    /// - Parameter message: the response, or its outline.
    func responseArrived(_ message: Bytes, bytes: Int) {
        if let reports, usageCounter.countsPrefixes { usageCounter.count(rpc, reports.request, message, now: reports.reports.now) }
        // A connection that is closing takes no response any more, but the access log needs its revision.
        guard !isDone else { return }
        timeout?.cancel()
        statistics.sent(rpc, bytes)
        usage()?.sent(bytes)
        observation?.response = message
        end(.ok)
        reportIfSlow(message, bytes: bytes)
    }

    /// Sends the response that was passed to `responseArrived`.
    /// - Parameter json: nil if the client has left.
    func succeed(_ message: Bytes, _ json: JSONConversions.Outcome?) {
        finish(failure: nil, response: json.map { (message, $0) })
        if message.count > Limits.smallMessageBytes { reportWhenRead() }
    }

    /// The member counts a large response until it learns that the client has it.
    func reportWhenRead() {
        if let id { responder.whenSent { [calls] in calls.responseRead(id) } }
    }

    /// Ends the call because the client has exceeded a limit. HTTP gives the time in whole seconds (RFC 9110, section 10.2.3).
    func refuse(retryAfter: Duration) {
        let seconds = max(1, (retryAfter.wholeNanoseconds - 1) / 1_000_000_000 + 1)
        responder.commonFields.append(("Retry-After", String(seconds)))
        finish(.limitExceeded)
    }

    /// Ends the call as soon as each request has its response. Called when the client has sent its last request. The response to a
    /// lease renewal may arrive much later, because it may have to come from the leader.
    func finishWhenResponded() {
        isEnding = true
        if responseCount >= requestCount { finish(nil) }
    }

    /// Reports a slow unary call, at most once.
    private func reportIfSlow(_ response: Bytes?, bytes: Int? = nil) {
        guard let (reports, request, begun) = reports.take(), reports.shouldReport(since: begun) else { return }
        reports.record(rpc, request, response, bytes: bytes, since: begun, remote: nil)
    }

    private func end(_ code: GRPCStatusCode, _ message: String = "") {
        if !isCounted {
            isCounted = true
            statistics.handled(rpc, code)
            if code != .ok, rpc.isUnary { statistics.sent(rpc, 0) }
            if rpc.isBidirectional { statistics.received(rpc, 0) }
            if let timer { statistics.recordHandlingTime?(rpc, timer.clock().nanoseconds &- timer.begun.nanoseconds) }
            observation?.ended(code)
            endUsage()
        }
        guard let trace else { return }
        self.trace = nil
        trace.end(code: code.rawValue, message: message)
    }

    // MARK: Usage

    var caller: CallerName { CallerName(origin) }

    /// Where the call is counted; nil while nobody asks for the counts.
    private func usage() -> ConnectionUsage? {
        guard usageCounter.countsClients else { return nil }
        let connection = connectionUsage ?? usageCounter.connect(token: metadata.token, caller)
        connectionUsage = connection
        return usageCounter.current(connection)
    }

    private func endUsage() {
        if rpc == .watch { usageCounter.gatewayWatches[ObjectIdentifier(self)] = nil }
        if let reports, let usage = usage() { usageCounter.ended(rpc, begun: reports.begun, now: reports.reports.now, usage) }
        if let connectionUsage { usageCounter.close(connectionUsage) }
    }

    private func startStream() {
        guard !isStreaming else { return }
        isStreaming = true
        responder.start(status: 200, Self.responseFields)
    }

    func finish(_ error: EtcdError?) { finish(failure: error.map { ConversionFailure($0) }) }

    /// - Parameters:
    ///   - failure: nil if the call has succeeded.
    ///   - response: the response of a unary call, and its JSON.
    func finish(failure: ConversionFailure?, response: (message: Bytes, json: JSONConversions.Outcome)? = nil) {
        guard !isDone else { return }
        isDone = true
        handledCallback = nil
        if let id { calls.end(id) }
        timeout?.cancel()
        end(failure?.error.code ?? .ok, failure?.error.message ?? "")
        reportIfSlow(response?.message)
        if isInMessage { return responder.abort() }
        if let failure {
            if rpc.isUnary { return Self.fail(failure, responder) }
            if !isStreaming { responder.start(status: failure.error.code.httpStatus, Self.jsonFields) }
            responder.write(GatewayJSON.streamErrorLine(failure.body))
            return responder.end()
        }
        if !rpc.isUnary || isStreaming {
            startStream()
            return responder.end()
        }
        switch response?.json ?? .success("{}") {
        case .success(let body): responder.respond(200, Self.responseFields, body)
        case .failure(let failure): Self.fail(failure, responder)
        }
    }
}

// Requests that share connections, and may take any time as long as bytes move.

import EtcdBase
package import NIOCore
import NIOHTTP1

/// Confined to its event loop.
package final class ConnectionPool {
    fileprivate struct Route: Hashable {
        let server: PeerURL
        let proxy: HTTPProxy?
    }

    fileprivate let loop: any EventLoop
    fileprivate let responseBytesMax: Int
    fileprivate var connections: [Connection] = []

    package init(on loop: any EventLoop, responseBytesMax: Int) {
        self.loop = loop
        self.responseBytesMax = responseBytesMax
    }

    /// - Parameter options: its `timeout` is the longest silence, also during the look-up of the name.
    /// - Returns: the response, whatever its status. A range may lack its end, so that the caller can ask for the rest.
    package func send(_ request: SingleRequest, _ options: DialOptions) -> EventLoopFuture<PeerResponse> {
        var patient = options
        // The timer for silence comes first.
        patient.timeout = options.timeout * 2
        return send(request, patient, silence: options.timeout)
    }

    func send(_ given: SingleRequest, _ options: DialOptions, silence: TimeAmount) -> EventLoopFuture<PeerResponse> {
        var request = given
        // Proxies open tunnels only to the ports of TLS.
        if let proxy = options.proxy, !request.server.isSecure {
            request.path = "http://" + (request.headers.first(name: "Host") ?? request.server.authority) + request.path
            if let value = proxy.authorization { request.headers.add(name: "Proxy-Authorization", value: value) }
        }
        let route = Route(server: request.server, proxy: options.proxy)
        let connection = connections.last { $0.isIdle && $0.route == route } ?? Connection(route, options, in: self)
        return connection.send(request, silence: silence)
    }

    func closeAll() { for connection in connections { connection.close(.stopped) } }
}

private final class Connection: StreamingRequestObserver {
    /// S3 closes a connection after 20 seconds without a request.
    private static let idleMax: TimeAmount = .seconds(15)
    /// The system gets a body in such pieces, so that its taking one shows progress.
    private static let pieceBytes: Int = 64 << 10

    private struct Exchange {
        let request: SingleRequest
        let promise: EventLoopPromise<PeerResponse>
        /// Nil after the end was written.
        var unsent: Bytes?
        var head: HTTPResponseHead?
        var received: [UInt8] = []

        var response: PeerResponse? { head.map { PeerResponse(status: Int($0.status.code), headers: $0.headers, body: Bytes(received)) } }
    }

    let route: ConnectionPool.Route
    private let pool: ConnectionPool
    private var stream: StreamingRequest?
    private var isConnected: Bool = false
    private var isWriting: Bool = false
    private var exchange: Exchange?
    private var timer: Scheduled<Void>?
    private var lastProgress: NIODeadline = .distantPast

    var isIdle: Bool { exchange == nil }

    init(_ route: ConnectionPool.Route, _ options: DialOptions, in pool: ConnectionPool) {
        self.route = route
        self.pool = pool
        stream = StreamingRequest.start(route.server, on: pool.loop, options, observer: self)
        stream?.isPersistent = true
        pool.connections.append(self)
    }

    func send(_ request: SingleRequest, silence: TimeAmount) -> EventLoopFuture<PeerResponse> {
        let promise = pool.loop.makePromise(of: PeerResponse.self)
        exchange = Exchange(request: request, promise: promise, unsent: request.body)
        lastProgress = .now()
        close(after: silence)
        if isConnected, let stream { write(request, to: stream) }
        return promise.futureResult
    }

    private func close(after silence: TimeAmount) {
        timer?.cancel()
        timer = pool.loop.assumeIsolated().scheduleTask(deadline: lastProgress + silence) { [self] in
            if .now() < lastProgress + silence { return close(after: silence) }
            close(isConnected ? .timeout : .dialTimeout)
        }
    }

    func close(_ error: PeerRequestError) {
        timer.take()?.cancel()
        stream.take()?.cancel()
        pool.connections.removeAll { $0 === self }
        guard let failed = exchange.take() else { return }
        // The next attempt must not take another connection that a firewall has forgotten.
        for other in pool.connections where other.isIdle && other.route == route { other.close(error) }
        guard let part = failed.response, part.isRange, !part.body.isEmpty else { return failed.promise.fail(error) }
        failed.promise.succeed(part)
    }

    private func write(_ request: SingleRequest, to stream: StreamingRequest) {
        var headers = request.headers
        if request.method != "GET" { headers.add(name: "Content-Length", value: String(request.body.count)) }
        stream.writeHead(request.method, path: request.path, headers)
        requestWritable(stream)
        stream.flush()
    }

    func requestConnected(_ stream: StreamingRequest) {
        isConnected = true
        stream.limitUnsentBytes(2 * Self.pieceBytes)
        if let request = exchange?.request { write(request, to: stream) }
    }

    func requestWritable(_ stream: StreamingRequest) {
        lastProgress = .now()
        // A flush can call this again.
        guard isConnected, !isWriting else { return }
        isWriting = true
        defer { isWriting = false }
        while stream.isWritable, let rest = exchange?.unsent {
            let piece = rest.prefix(min(rest.count, Self.pieceBytes))
            let isLast = piece.count == rest.count
            exchange?.unsent = isLast ? .none : .some(rest.dropFirst(piece.count))
            if !piece.isEmpty { stream.writeBody(ByteBuffer(bytes: piece.array)) }
            if isLast { stream.writeEnd() } else { stream.flush() }
        }
    }

    func request(_ stream: StreamingRequest, receivedHead head: HTTPResponseHead) {
        lastProgress = .now()
        if isIdle { return close(.eof) }
        exchange?.head = head
    }

    func request(_ stream: StreamingRequest, receivedBody body: ByteBuffer) {
        lastProgress = .now()
        guard (exchange?.received.count ?? 0) + body.readableBytes <= pool.responseBytesMax else {
            return close(PeerRequestError("the response has more than \(pool.responseBytesMax >> 20) MiB"))
        }
        exchange?.received += body.readableBytesView
    }

    func requestEnded(_ stream: StreamingRequest) {
        guard let done = exchange, let response = done.response else { return }
        exchange = nil
        // After an error, the server may not have read the whole request, and another one behind its address may do better.
        if done.unsent == nil, done.head?.isKeepAlive == true, response.status < (done.request.body.isEmpty ? 500 : 300) {
            close(after: Self.idleMax)
        } else {
            close(.eof)
        }
        done.promise.succeed(response)
    }

    func requestFailed(_ stream: StreamingRequest, _ error: PeerRequestError) { close(error) }
}

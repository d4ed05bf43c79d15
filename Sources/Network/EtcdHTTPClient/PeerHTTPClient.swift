// Short HTTP requests, as a rule each on a connection of its own.

package import EtcdBase
package import NIOCore
package import NIOHTTP1

/// Confined to its event loop, like everything else in this module.
package final class PeerHTTPClient {
    package let eventLoop: any EventLoop
    private let dialOptions: DialOptions
    private let pool: ConnectionPool?
    private var calls: [UInt64: Call] = [:]
    private var callsBegun: UInt64 = 0
    private var isStopped = false

    /// The largest response, in bytes. The longest responses are lists of members.
    private static let responseBytesMax = 16 << 20

    /// - Parameter keepsConnections: whether later requests use the connection again. A timeout then limits only a silence.
    package init(eventLoop: any EventLoop, dialOptions: DialOptions = DialOptions(), keepsConnections: Bool = false) {
        pool = keepsConnections ? ConnectionPool(on: eventLoop, responseBytesMax: Self.responseBytesMax) : nil
        self.eventLoop = eventLoop
        self.dialOptions = dialOptions
    }

    /// Sends a request. Must be called on the event loop.
    /// - Parameters:
    ///   - path: the path with its query.
    ///   - timeout: the time limit for the whole request, including the time to connect.
    /// - Returns: the response, whatever its status. Fails with a `PeerRequestError`.
    package func request(
        _ method: String, _ url: PeerURL, path: String, headers: HTTPHeaders = [:], body: Bytes = Bytes(), timeout: TimeAmount
    ) -> EventLoopFuture<PeerResponse> {
        let promise = eventLoop.makePromise(of: PeerResponse.self)
        request(method, url, path: path, headers: headers, body: body, timeout: timeout) { promise.completeWith($0) }
        return promise.futureResult
    }

    /// Like the other `request`, with a callback instead of a future.
    package func request(
        _ method: String, _ url: PeerURL, path: String, headers: HTTPHeaders, body: Bytes, timeout: TimeAmount,
        _ done: @escaping (Result<PeerResponse, any Error>) -> Void
    ) {
        eventLoop.assertInEventLoop()
        if isStopped { return done(.failure(PeerRequestError.stopped)) }
        if let pool {
            var request = SingleRequest(method, url, path: path)
            (request.headers, request.body) = (headers, body)
            return pool.send(request, dialOptions, silence: timeout).assumeIsolated().whenComplete(done)
        }
        let call = Call(method, path, headers, body, bytesMax: Self.responseBytesMax)
        callsBegun += 1
        let number = callsBegun
        calls[number] = call
        call.done = { [weak self] result in
            self?.calls[number] = nil
            done(result)
        }
        call.start(url, eventLoop, dialOptions, timeout)
    }

    /// Ends all requests. Further requests fail.
    package func stop() {
        isStopped = true
        pool?.closeAll()
        for number in calls.keys.sorted() { calls[number]?.finish(.failure(PeerRequestError.stopped)) }
    }

    private final class Call: StreamingRequestObserver {
        private let method: String
        private let path: String
        private let headers: HTTPHeaders
        private let body: Bytes
        private let bytesMax: Int
        private var request: StreamingRequest?
        private var timer: Scheduled<Void>?
        private var response = PeerResponse(status: 0)
        private var received: [UInt8] = []
        var done: ((Result<PeerResponse, any Error>) -> Void)?

        init(_ method: String, _ path: String, _ headers: HTTPHeaders, _ body: Bytes, bytesMax: Int) {
            self.method = method
            self.path = path
            self.headers = headers
            self.body = body
            self.bytesMax = bytesMax
        }

        func start(_ url: PeerURL, _ loop: any EventLoop, _ dialOptions: DialOptions, _ timeout: TimeAmount) {
            timer = loop.assumeIsolated().scheduleTask(in: timeout) { self.finish(.failure(PeerRequestError.timeout)) }
            request = StreamingRequest.start(url, on: loop, dialOptions, observer: self)
        }

        func finish(_ result: Result<PeerResponse, any Error>) {
            guard let done else { return }
            self.done = nil
            timer?.cancel()
            timer = nil
            request?.cancel()
            request = nil
            done(result)
        }

        func requestConnected(_ request: StreamingRequest) {
            var headers = headers
            if !body.isEmpty || method != "GET" { headers.replaceOrAdd(name: "Content-Length", value: String(body.count)) }
            request.writeHead(method, path: path, headers)
            if !body.isEmpty { request.writeBody(ByteBuffer(bytes: body.array)) }
            request.writeEnd()
        }

        func request(_ request: StreamingRequest, receivedHead head: HTTPResponseHead) {
            response.status = Int(head.status.code)
            response.headers = head.headers
        }

        func request(_ request: StreamingRequest, receivedBody body: ByteBuffer) {
            guard received.count + body.readableBytes <= bytesMax else {
                return finish(.failure(PeerRequestError("the answer is too long")))
            }
            received.append(contentsOf: body.readableBytesView)
        }

        func requestEnded(_ request: StreamingRequest) {
            response.body = Bytes(received)
            finish(.success(response))
        }

        func requestFailed(_ request: StreamingRequest, _ error: PeerRequestError) { finish(.failure(error)) }
    }
}

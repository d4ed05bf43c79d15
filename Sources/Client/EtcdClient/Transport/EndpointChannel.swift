// The gRPC channel to one member, with the client's settings and limits. It converts all errors to `ClientError`.

import EtcdGRPCClient
import NIOCore
import NIOPosix
package import SwiftProtobuf
import Synchronization

/// The settings of a channel, besides the address. They have the same meaning as in ``ClientConfiguration``.
struct EndpointSettings: Sendable {
    var security: TransportSecurity?
    var keepaliveTime: Duration?
    var keepaliveTimeout: Duration
    var requestBytesMax: Int
    var responseBytesMax: Int
    /// The event loop for the connection; nil for any event loop.
    var eventLoop: (any EventLoop)?
    var proxy: HTTPProxy?
    /// Called after each change of ``EndpointChannel/connectivity``.
    var onConnectivity: @Sendable () -> Void
}

/// A connection to one member, which is restored after a failure, and the calls on it.
final class EndpointChannel: Sendable {
    /// The shortest time between keepalive probes, as in grpc-go. Members close connections that probe more often than they allow.
    private static let keepaliveTimeMin = Duration.seconds(10)
    /// A member that has sent nothing for this long when a call is given up may be frozen. Healthy ones respond far sooner, and a
    /// mistake costs only a new connection.
    private static let silenceMax = TimeAmount.seconds(1)

    let endpoint: Endpoint
    private let reported = ReportedConnectivity()
    private let channel: GRPCChannel
    private let settings: EndpointSettings
    private let state = Mutex(State())

    private struct State {
        /// The number of unary calls under way. A retired channel closes when they have ended.
        var calls = 0
        var isRetired = false
    }

    init(endpoint: Endpoint, settings: EndpointSettings) throws(ClientError) {
        self.endpoint = endpoint
        self.settings = settings
        var target = ChannelSettings(
            target: endpoint.target,
            authority: settings.security?.serverName ?? endpoint.authorityOfSocket ?? endpoint.hostAndPort
        )
        target.keepaliveTime = settings.keepaliveTime.map { TimeAmount(max($0, Self.keepaliveTimeMin)) }
        // Without time to respond, every probe would fail.
        if settings.keepaliveTimeout > .zero { target.keepaliveTimeout = TimeAmount(settings.keepaliveTimeout) }
        target.silenceMax = Self.silenceMax
        target.proxy = settings.proxy
        target.onConnectivity = { [reported] connectivity in
            reported.value.withLock { $0 = connectivity }
            settings.onConnectivity()
        }
        #if TLS
        if let security = settings.security {
            do {
                var name = endpoint.nameInCertificate(security)
                // The address of the connection is that of the proxy, which must not count for the member's certificate.
                if name == nil, settings.proxy != nil, case .host(let host, _) = endpoint.address { name = host }
                target.secure = try security.installation(serverName: name)
            } catch {
                throw ClientError(code: .invalidArgument, message: String(describing: error))
            }
        }
        #else
        if settings.security != nil {
            throw ClientError(
                code: .invalidArgument,
                message: "etcdclient: \(endpoint.text) needs TLS, but swift-etcd was built without its trait `TLS`"
            )
        }
        #endif
        channel = GRPCChannel(target, on: settings.eventLoop ?? MultiThreadedEventLoopGroup.singleton.next())
    }

    var connectivity: Connectivity { reported.value.withLock { $0 } }

    /// Begins to connect if the channel is idle. It is no longer idle when this returns.
    func connect() {
        let wasIdle = reported.value.withLock { connectivity in
            guard connectivity == .idle else { return false }
            connectivity = .connecting(since: .now)
            return true
        }
        if wasIdle { channel.connect() }
    }

    /// Why the channel has no connection although it has tried to get one; nil otherwise.
    var connectionFailure: ClientError? {
        switch connectivity {
        case .idle, .ready: nil
        case .connecting: .notConnected(to: endpoint, reason: ClientError.noResponseReason)
        case .failing(let reason): .notConnected(to: endpoint, reason: reason)
        }
    }

    /// Closes the connection. Calls under way fail.
    func close() { channel.close() }

    /// Accepts no more calls, and closes when the unary calls under way have ended. Streams end then, too, and resume at
    /// other members.
    func retire() {
        let isIdle = state.withLock { state in
            state.isRetired = true
            return state.calls == 0
        }
        if isIdle { close() }
    }

    private func begin() throws(ClientError) {
        let isRetired = state.withLock { state in
            if !state.isRetired { state.calls += 1 }
            return state.isRetired
        }
        if isRetired { throw .notConnected(to: endpoint, reason: "the endpoint is no longer listed") }
    }

    /// Must be called when a call that `start` has begun ends. Closes a retired channel after its last call.
    func end() {
        let isDone = state.withLock { state in
            state.calls -= 1
            return state.isRetired && state.calls == 0
        }
        if isDone { close() }
    }

    /// Makes a call with one request and one response, both encoded.
    /// - Parameter dialTimeout: how long to wait for a connection; nil for `timeout` alone.
    func unary(
        _ method: Procedure,
        bytes: [UInt8],
        metadata: [(String, String)],
        timeout: Duration?,
        dialTimeout: Duration? = nil
    ) async throws(ClientError) -> [UInt8] {
        let request = try unaryRequest(method, bytes, metadata, timeout, dialTimeout)
        try begin()
        defer { end() }
        do { return try await channel.unary(request) } catch { throw ClientError(error, endpoint: endpoint) }
    }

    /// Begins a call with one request and one response. The receiver must call `end` once when the call has ended.
    /// - Returns: the number of the call, for `cancel`.
    func start(
        _ method: Procedure,
        bytes: [UInt8],
        metadata: [(String, String)],
        timeout: Duration?,
        dialTimeout: Duration?,
        _ receiver: any ResponseReceiver
    ) throws(ClientError) -> Int {
        let request = try unaryRequest(method, bytes, metadata, timeout, dialTimeout)
        try begin()
        return channel.start(request, receiver)
    }

    func cancel(_ call: Int) { channel.cancel(call) }

    private func unaryRequest(
        _ method: Procedure,
        _ bytes: [UInt8],
        _ metadata: [(String, String)],
        _ timeout: Duration?,
        _ dialTimeout: Duration?
    ) throws(ClientError) -> CallRequest {
        guard bytes.count <= settings.requestBytesMax else {
            throw ClientError(
                code: .resourceExhausted,
                message: "trying to send message larger than max (\(bytes.count) vs. \(settings.requestBytesMax))"
            )
        }
        var request = request(method, message: bytes, metadata, dialTimeout)
        request.staysOpen = method.isStream
        request.deadline = timeout.map { .now() + TimeAmount($0) }
        return request
    }

    /// Makes a call with streams of requests and responses. It ends when the server ends it, `receive` throws, or the task
    /// is cancelled. While `receive` runs, nothing more is read, and HTTP/2's flow control stops the member from sending.
    func streaming<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        metadata: [(String, String)],
        dialTimeout: Duration? = nil,
        send: @escaping @Sendable (RequestWriter<Request>) async throws -> Void,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws(ClientError) {
        if state.withLock({ $0.isRetired }) {
            throw .notConnected(to: endpoint, reason: "the endpoint is no longer listed")
        }
        let hasBegun = SharedValue<Bool>()
        do {
            try await channel.streaming(
                request(method.procedure, message: nil, metadata, dialTimeout),
                send: { writer in
                    hasBegun.value = true
                    try await send(RequestWriter(writer: writer))
                },
                receive: { try await receive(method.decoded($0)) }
            )
        } catch {
            let failure = ClientError(error, endpoint: endpoint)
            // `send` cannot run again, even if the member has not seen the call.
            guard failure.stage == .notSent, hasBegun.value == true else { throw failure }
            throw ClientError(code: failure.code, message: failure.message, stage: .interrupted)
        }
    }

    private func request(
        _ method: Procedure,
        message: [UInt8]?,
        _ metadata: [(String, String)],
        _ dialTimeout: Duration?
    ) -> CallRequest {
        var request = CallRequest(path: method.path, message: message)
        request.metadata = metadata
        request.connectionDeadline = dialTimeout.map { .now() + TimeAmount($0) }
        request.responseBytesMax = settings.responseBytesMax
        return request
    }
}

/// The state that a channel has reported last, for other threads than its event loop.
private final class ReportedConnectivity: Sendable {
    let value = Mutex(Connectivity.idle)
}

/// Writes the requests of a streaming call.
package struct RequestWriter<Request: SwiftProtobuf.Message>: Sendable {
    fileprivate let writer: MessageWriter

    package func write(_ request: Request) async throws { try await writer.write(request.encoded()) }
}

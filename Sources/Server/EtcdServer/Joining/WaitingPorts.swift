// Answers on the ports of a member that waits: `/members/standing` for other members, and `/livez` and `/readyz` for probes. It takes no
// Raft message and no call of a client.

import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdHTTPClient
import EtcdListener
import EtcdMember
import EtcdMemberTasks
import EtcdPeerTransport
import EtcdServerLog
import EtcdTransportSecurity
import NIOCore
import NIOHTTP1
import Synchronization

/// The thread that starts the member takes and returns the ports. Their connections run on the member's event loop.
final class WaitingPorts: Sendable {
    private struct State {
        var peerPorts: [Listener] = []
        var clientPorts: [ClientPort] = []
    }

    let answers: WaitingAnswers = WaitingAnswers()
    private let state = Mutex(State())
    private let clientPorts: [ClientPort]
    private let peerTLS: NIOLoopBound<PeerTLS>
    private let clientTLS: NIOLoopBound<ServerTLS?>
    private let descriptors: DescriptorBudget
    private let logger: ServerLogger

    init(_ server: EtcdServer, _ peerTLS: NIOLoopBound<PeerTLS>, _ clientTLS: TLSSettings?, _ descriptors: DescriptorBudget) throws {
        (clientPorts, logger) = (server.clientPorts, server.logger)
        self.peerTLS = peerTLS
        self.descriptors = descriptors
        var settings = clientTLS
        settings?.protocols = ["http/1.1"]
        self.clientTLS = try server.loop.submit { [settings, loop = server.loop] in
            NIOLoopBound(try settings.map { try ServerTLS($0) }, eventLoop: loop)
        }.wait()
    }

    // MARK: Ports

    var hasMetricsPorts: Bool { state.withLock { $0.clientPorts.contains { $0.traffic == .metrics } } }
    var hasClientPorts: Bool { state.withLock { !$0.clientPorts.isEmpty } }

    func takePeerPorts(_ peerPorts: [(listener: Listener, isSecure: Bool)]) {
        let listeners: [Listener] = peerPorts.map(\.listener)
        guard state.withLock({ exchange(&$0.peerPorts, with: listeners) }).isEmpty else { return }
        let limit = descriptors.peerLimit()
        for (listener, isSecure) in peerPorts {
            listener.accept(on: peerTLS.eventLoop, limit: limit, failed: logger.acceptFailed(listener)) { [self] channel in
                if isSecure { try peerTLS.value.server(channel) }
                try OneResponse.add(to: channel, respond(toPeer:))
            }
        }
    }

    /// Takes the ports for clients and for metrics.
    func takeClientPorts() { take(clientPorts) }

    /// For a member that runs, but cannot serve clients. Its ports for metrics stay with it, because alerts need them.
    func explain(_ reason: String) {
        answers.explain(reason)
        take(clientPorts.filter { $0.traffic != .metrics })
    }

    private func take(_ ports: [ClientPort]) {
        guard !hasClientPorts else { return }
        state.withLock { $0.clientPorts = ports }
        for port in ports {
            let failed = logger.acceptFailed(port.listener)
            port.listener.accept(on: peerTLS.eventLoop, limit: descriptors.metricsLimit(), failed: failed) { [self] channel in
                let prepare = { [self] (isSecure: Bool) in
                    if isSecure { try clientTLS.value?.secure(channel, identified: { _ in }, rejected: { _ in }) }
                    try OneResponse.add(to: channel, respond(toClient:))
                }
                guard port.schemes == .both else { return try prepare(port.schemes == .secure) }
                try channel.pipeline.syncOperations.addHandler(SchemeSniffer(prepare))
            }
        }
    }

    /// New connections wait in the backlog again.
    func returnPeerPorts() {
        for listener in state.withLock({ exchange(&$0.peerPorts, with: []) }) { listener.pause() }
    }

    func returnClientPorts() {
        for port in state.withLock({ exchange(&$0.clientPorts, with: []) }) { port.listener.pause() }
    }

    // MARK: Responses

    private func respond(toPeer head: HTTPRequestHead) -> PeerResponse {
        if let refusal = PeerResponse.refusal(ofBrowser: head.headers) { return refusal }
        if head.uri == Standing.path, let standing = answers.standing { return .json(200, standing.encoded) }
        // Probes name no sender, but their member also asks for streams.
        if head.uri.hasPrefix("/raft"), let sender = head.headers.first(name: "X-Server-From").flatMap({ UInt64($0, radix: 16) }) {
            answers.heardRaft(from: sender)
        }
        return .text(503, "this member is not part of a cluster")
    }

    private func respond(toClient head: HTTPRequestHead) -> PeerResponse {
        let reason = answers.reason
        let headers: HTTPHeaders = [Finding.Code.header: answers.code.rawValue]
        switch head.uri.prefix(while: { $0 != "?" }).split(separator: "/").first {
        case "livez": return .text(200, "ok")
        case "readyz": return .text(503, "[-]membership failed: \(reason)\n", headers: headers)
        case "health":
            // With this parameter, it is the liveness probe of manifests from before `/livez`.
            let isAlive: Bool = queryValues("serializable", in: head.uri).first == "true"
            return .json(
                isAlive ? 200 : 503, Bytes(JSONValue.object(["health": .string("\(isAlive)"), "reason": .string(reason)]).encoded))
        default: return .text(503, "this member serves no clients: \(reason)", headers: headers)
        }
    }
}

/// Responds to the first request of a connection, whose body it ignores, and closes the connection.
private final class OneResponse: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    /// Probes and members send their requests at once.
    private static let lifetime = TimeAmount.seconds(10)

    private let respond: (HTTPRequestHead) -> PeerResponse
    private var head: HTTPRequestHead?

    private init(_ respond: @escaping (HTTPRequestHead) -> PeerResponse) { self.respond = respond }

    static func add(to channel: any Channel, _ respond: @escaping (HTTPRequestHead) -> PeerResponse) throws {
        try channel.pipeline.syncOperations.configureHTTPServerPipeline(withErrorHandling: true)
        try channel.pipeline.syncOperations.addHandler(OneResponse(respond))
        let timer = channel.eventLoop.scheduleTask(in: lifetime) { channel.close(promise: nil) }
        channel.closeFuture.whenComplete { _ in timer.cancel() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): self.head = head
        case .body: break
        case .end:
            guard let head = head.take() else { return }
            let response = respond(head)
            var headers = response.headers
            headers.add(name: "Content-Length", value: String(response.body.count))
            headers.add(name: "Connection", value: "close")
            let status = HTTPResponseStatus(statusCode: response.status)
            context.write(wrapOutboundOut(.head(HTTPResponseHead(version: .http1_1, status: status, headers: headers))), promise: nil)
            if head.method != .HEAD {
                context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(bytes: response.body.array)))), promise: nil)
            }
            context.writeAndFlush(wrapOutboundOut(.end(nil))).whenComplete { [channel = context.channel] _ in channel.close(promise: nil) }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}

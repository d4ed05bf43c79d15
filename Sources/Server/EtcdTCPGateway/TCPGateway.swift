// `etcd gateway`: accepts TCP connections, chooses a member for each and forwards the bytes unread in both directions.

import EtcdHostLookup
package import EtcdListener
package import NIOCore
import NIOPosix
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Listens until the process ends.
package final class TCPGateway: Sendable {
    /// Events for the log.
    package enum Event: Sendable {
        /// A connection to the member failed. The member gets no more clients until a connection to it succeeds.
        case deactivated(address: String, reason: String)
        /// Another attempt to connect to an unreachable member failed.
        case stillInactive(address: String, reason: String)
        case activated(address: String)
        case acceptFailed(reason: String)
    }

    private let table: Mutex<RemoteTable>
    private let retryDelay: TimeAmount
    private let report: @Sendable (Event) -> Void
    private let group: MultiThreadedEventLoopGroup

    /// A member that does not accept a connection within this time counts as unreachable.
    private static let connectTimeout = TimeAmount.seconds(10)
    /// How long a connection may be idle before the system probes it, and the time between two probes, in seconds: as with Go's
    /// gateway. Without probes, a client would wait for ever if its member's machine has failed, because the client's own connection
    /// is to the gateway.
    private static let keepaliveSeconds: SocketOptionValue = 15
    private static let keepaliveIdle = NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)
    private static let keepaliveInterval = NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL)
    /// The interval of attempts to reach inactive members if `retryDelay` is not positive, as in etcd.
    private static let defaultRetryDelay = TimeAmount.minutes(5)

    /// - Parameter retryDelay: the interval at which inactive members are tried again.
    package init(_ remotes: [RemoteTable.Remote], retryDelay: TimeAmount, threads: Int = 1, report: @escaping @Sendable (Event) -> Void) {
        table = Mutex(RemoteTable(remotes))
        self.retryDelay = retryDelay.nanoseconds > 0 ? retryDelay : Self.defaultRetryDelay
        self.report = report
        group = MultiThreadedEventLoopGroup(numberOfThreads: threads)
    }

    /// Starts to accept connections.
    /// - Throws: the error of the system if the address cannot be used.
    package func start(at address: SocketAddress) throws -> Listener {
        // Each client needs a second descriptor for its member. If none were left, the gateway would take the members for unreachable.
        let limit = ConnectionLimit(DescriptorBudget.raisingProcessLimit(eventLoops: Array(group.makeIterator()).count).clients / 2)
        let listener = try Listener(address, keepaliveSeconds: Int32(Self.keepaliveSeconds))
        listener.accept(on: group, limit: limit, failed: { [report] in report(.acceptFailed(reason: $0)) }) { [self] channel in
            // Nothing is read from the client until a member is connected.
            try channel.syncOptions?.setOption(.autoRead, value: false)
            try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
            try channel.pipeline.syncOperations.addHandler(AcceptedHandler { [self] in serve($0) })
        }
        group.next().scheduleRepeatedTask(initialDelay: retryDelay, delay: retryDelay) { [self] _ in retryInactive() }
        return listener
    }

    // MARK: Connections

    private func serve(_ client: any Channel) {
        let picked = table.withLock { table in
            table.pick { Int.random(in: 0..<$0) }.map { (position: $0, remote: table.remotes[$0]) }
        }
        guard let (position, remote) = picked else {
            client.close(promise: nil)
            return
        }
        connect(to: remote, on: client.eventLoop).whenComplete { [self] outcome in
            switch outcome {
            case .success(let member): join(client, member)
            case .failure(let error):
                table.withLock { $0.deactivate(position) }
                report(.deactivated(address: remote.address, reason: Self.reason(error, remote)))
                serve(client)
            }
        }
    }

    private func connect(to remote: RemoteTable.Remote, on loop: any EventLoop) -> EventLoopFuture<any Channel> {
        ClientBootstrap(group: loop)
            .resolver(HostResolver(loop))
            .connectTimeout(Self.connectTimeout)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.tcpOption(Self.keepaliveIdle), value: Self.keepaliveSeconds)
            .channelOption(.tcpOption(Self.keepaliveInterval), value: Self.keepaliveSeconds)
            .channelOption(.autoRead, value: false)
            .channelOption(.allowRemoteHalfClosure, value: true)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .connect(host: remote.host, port: remote.port)
    }

    /// Called on the event loop that both channels share.
    private func join(_ client: any Channel, _ member: any Channel) {
        let (first, second) = GlueHandler.pair()
        do {
            try client.pipeline.syncOperations.addHandler(first)
            try member.pipeline.syncOperations.addHandler(second)
        } catch {
            client.close(promise: nil)
            member.close(promise: nil)
            return
        }
        guard client.isActive, member.isActive else {
            client.close(promise: nil)
            member.close(promise: nil)
            return
        }
        for channel in [client, member] {
            channel.setOption(.autoRead, value: true).whenFailure { _ in channel.close(promise: nil) }
        }
    }

    // MARK: Inactive members

    private func retryInactive() {
        let inactive = table.withLock { table in table.inactive.map { ($0, table.remotes[$0]) } }
        for (position, remote) in inactive {
            connect(to: remote, on: group.next()).whenComplete { [self] outcome in
                switch outcome {
                case .success(let channel):
                    channel.close(promise: nil)
                    table.withLock { $0.activate(position) }
                    report(.activated(address: remote.address))
                case .failure(let error):
                    report(.stillInactive(address: remote.address, reason: Self.reason(error, remote)))
                }
            }
        }
    }

    /// The reason why a connection to a member failed. For an unknown host and a refused connection it has Go's words.
    private static func reason(_ error: any Error, _ remote: RemoteTable.Remote) -> String {
        if let error = error as? NIOConnectionError, error.connectionErrors.isEmpty {
            return "dial tcp: lookup \(remote.host): no such host"
        }
        let text = String(describing: error)
        let why =
            text.contains("errno: 111") || text.lowercased().contains("connection refused")
            ? "connection refused" : text
        return "dial tcp \(remote.address): connect: \(why)"
    }
}

/// Begins to serve a client when its channel is active. Before that, the connection to the member could already be established, and
/// the gateway would take the client for disconnected.
private final class AcceptedHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let serve: (any Channel) -> Void

    init(_ serve: @escaping (any Channel) -> Void) { self.serve = serve }

    func channelActive(context: ChannelHandlerContext) {
        serve(context.channel)
        context.fireChannelActive()
    }
}

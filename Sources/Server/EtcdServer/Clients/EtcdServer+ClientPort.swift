// The listening ports of clients: where they are, what each is for, and how many connections they take.

import EtcdClientListener
import EtcdHTTP2
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import EtcdTransportSecurity
import NIOCore
import NIOPosix

/// The objects that all client connections of an event loop share.
private struct ClientPort {
    let listener: ClientListener
    let tls: ServerTLS?
}

extension EtcdServer {
    /// The client ports, and the protocols that each serves.
    static func clientPorts(_ listen: ListenConfiguration) -> [(url: EndpointURL, traffic: PortTraffic)] {
        let isSplit = !listen.clientHTTPURLs.isEmpty
        return listen.clientURLs.map { ($0, isSplit ? .grpc : .everything) } + listen.clientHTTPURLs.map { ($0, .http) }
    }

    /// Throws if a client port is in use, or if its certificate cannot be used. The ports open only when the member runs. Without
    /// this check, a member that cannot serve clients would already have joined its cluster, and its next start would ignore
    /// corrected flags such as `--initial-cluster`.
    func checkClientPorts(_ tls: TLSSettings?) throws {
        if let tls { _ = try ServerTLS(tls) }
        // Other processes may use the ports too if `--socket-reuse-port` is set, and this check would take connections from them.
        if configuration.listen.reusePort { return }
        var opened: [any Channel] = []
        defer { for channel in opened { try? channel.close().wait() } }
        // All ports stay open until the last one is checked, so that a port that was named twice is found.
        for (url, _, _) in Self.listeningPorts(configuration.listen) where !url.isSocket {
            let bootstrap = ServerBootstrap(group: loop)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .serverChannelOption(.autoRead, value: false)
            opened.append(try bind(bootstrap, url))
        }
    }

    /// - Returns: each URL with the address to which its port is bound.
    func bindClients(_ clients: ClientLoops?, _ tls: TLSSettings?) throws -> [(url: EndpointURL, address: String)] {
        guard let clients else { return [] }
        let ports = try clients.loops.map { loop in
            try loop.eventLoop.submit {
                let shared = ClientPort(listener: loop.listener.value, tls: try tls.map { try ServerTLS($0) })
                return (ObjectIdentifier(loop.eventLoop), NIOLoopBound(shared, eventLoop: loop.eventLoop))
            }.wait()
        }
        let portsByLoop = Dictionary(uniqueKeysWithValues: ports)
        var addresses: [(url: EndpointURL, address: String)] = []
        OpenFiles.raiseLimit()
        let limit = ConnectionLimit(OpenFiles.limit.map { max(1, $0 - OpenFiles.reserved) })
        // This event loop only accepts connections, because many clients may connect at the same time, for instance after a
        // restart.
        let acceptor = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        acceptor.next().execute { nameThread("etcd-accept") }
        self.acceptor = acceptor
        for (url, traffic, schemes) in Self.listeningPorts(configuration.listen) {
            let bootstrap = ServerBootstrap(group: acceptor, childGroup: clients.group)
            let channel = try bind(prepare(bootstrap, url, portsByLoop, schemes, traffic, limit), url)
            listeners.append(channel)
            addresses.append((url, channel.localAddress?.hostAndPort ?? url.host))
            if traffic != .metrics { limit.add(channel) }
        }
        return addresses
    }

    /// Whether a port accepts plain connections, TLS connections or both.
    private enum Schemes { case plain, secure, both }

    private static func listeningPorts(
        _ listen: ListenConfiguration
    ) -> [(url: EndpointURL, traffic: PortTraffic, schemes: Schemes)] {
        mergedByAddress(clientPorts(listen)) + mergedByAddress(listen.metricsURLs.map { ($0, .metrics) })
    }

    /// Merges URLs with the same address: http and https may share a port, as in etcd.
    private static func mergedByAddress(
        _ ports: [(url: EndpointURL, traffic: PortTraffic)]
    ) -> [(url: EndpointURL, traffic: PortTraffic, schemes: Schemes)] {
        var joined: [(url: EndpointURL, traffic: PortTraffic, schemes: Schemes)] = []
        for (url, traffic) in ports {
            let schemes: Schemes = url.isTLS ? .secure : .plain
            if let position = joined.firstIndex(where: { $0.url.sharesPort(with: url) }) {
                if joined[position].schemes != schemes { joined[position].schemes = .both }
            } else {
                joined.append((url, traffic, schemes))
            }
        }
        return joined
    }

    private func prepare(
        _ bootstrap: ServerBootstrap, _ url: EndpointURL, _ ports: [ObjectIdentifier: NIOLoopBound<ClientPort>], _ schemes: Schemes,
        _ traffic: PortTraffic, _ limit: ConnectionLimit
    ) -> ServerBootstrap {
        let logger = logger
        let bootstrap =
            bootstrap
            // The backlog has the largest possible value, which the system lowers to its own limit.
            .serverChannelOption(.backlog, value: Int32(UInt16.max))
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            // Clients wait in the backlog until the member serves. Metrics and health are served at once, as in etcd, because probes
            // would otherwise end a member that waits for others.
            .serverChannelOption(.autoRead, value: traffic == .metrics)
            .serverChannelInitializer { listener in
                listener.eventLoop.makeCompletedFuture {
                    if traffic != .metrics { try listener.pipeline.syncOperations.addHandler(ConnectionCounter(limit)) }
                }
            }
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    guard let port = ports[ObjectIdentifier(channel.eventLoop)]?.value else {
                        throw ChannelError.inappropriateOperationForState
                    }
                    // A client that has already reset its connection has no address. Its requests can still be read, and would count
                    // for nobody in the limits and the access log.
                    if !url.isSocket, channel.remoteAddress == nil { throw ChannelError.ioOnClosedChannel }
                    let prepare = { isSecure in
                        try Self.prepare(channel, port.listener, isSecure ? port.tls : nil, traffic, logger)
                    }
                    switch schemes {
                    case .plain: try prepare(false)
                    case .secure: try prepare(true)
                    case .both: try channel.pipeline.syncOperations.addHandler(SchemeSniffer(prepare))
                    }
                }
            }
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.maxMessagesPerRead, value: 1)
        return sharingPort(url.isSocket ? bootstrap : bootstrap.detectingLostClients(), url)
    }

    /// Lets other processes listen on the same port if `--socket-reuse-port` is set. Unix sockets have no port.
    func sharingPort(_ bootstrap: ServerBootstrap, _ url: EndpointURL) -> ServerBootstrap {
        guard configuration.listen.reusePort, !url.isSocket else { return bootstrap }
        return bootstrap.serverChannelOption(.socketOption(NIOBSDSocket.Option(rawValue: SO_REUSEPORT)), value: 1)
    }

    /// Prepares a connection of a client port; on its event loop.
    private static func prepare(
        _ channel: any Channel, _ listener: ClientListener, _ tls: ServerTLS?, _ traffic: PortTraffic, _ logger: ServerLogger
    ) throws {
        let sniffer = ProtocolSniffer(listener, traffic: traffic, isSecure: tls != nil)
        if let tls {
            let remote = channel.remoteAddress?.hostAndPort ?? ""
            try channel.pipeline.syncOperations.addHandler(listener.makeHandshakeTurns(channel))
            try tls.secure(
                channel, identified: { [weak sniffer] name in sniffer?.certificateName = name },
                rejected: { reason in
                    logger.warn(
                        "rejected connection on client endpoint",
                        [.string("remote-addr", remote), .string("server-name", ""), .error(reason)])
                })
        }
        try channel.pipeline.syncOperations.addHandler(sniffer)
    }
}

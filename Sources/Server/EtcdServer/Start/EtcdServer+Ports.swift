// Opens the member's ports. All of them are bound before the data directory is read, as in etcd, and their connections wait in the
// backlog until the member can serve them.

import EtcdBase
import EtcdClientListener
import EtcdHTTP2
import EtcdListener
import EtcdPeerTransport
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import Glibc
import NIOCore

/// A port for clients or for metrics.
struct ClientPort: Sendable {
    /// Whether a port accepts plain connections, TLS connections or both.
    enum Schemes { case plain, secure, both }

    /// The first of the URLs that name the port.
    let url: EndpointURL
    let traffic: PortTraffic
    var schemes: Schemes
    let listener: Listener
}

extension EtcdServer {
    /// The URLs for clients, and the protocols that each serves.
    static func clientURLs(_ listen: ListenConfiguration) -> [(url: EndpointURL, traffic: PortTraffic)] {
        let isSplit = !listen.clientHTTPURLs.isEmpty
        return listen.clientURLs.map { ($0, isSplit ? .grpc : .everything) } + listen.clientHTTPURLs.map { ($0, .http) }
    }

    /// Throws if a port is in use, or if its certificate cannot be used. If this were noticed later, a member that cannot serve
    /// clients would already have joined its cluster, and its next start would ignore corrected flags such as `--initial-cluster`.
    func bindClients(_ tls: TLSSettings?) throws {
        if let tls { _ = try ServerTLS(tls) }
        for (url, traffic) in Self.clientURLs(configuration.listen) + configuration.listen.metricsURLs.map({ ($0, .metrics) }) {
            let schemes: ClientPort.Schemes = url.isTLS ? .secure : .plain
            // http and https may share a port, as in etcd. Metrics and clients may not.
            let shared = clientPorts.firstIndex { $0.url.sharesPort(with: url) && ($0.traffic == .metrics) == (traffic == .metrics) }
            if let shared {
                if clientPorts[shared].schemes != schemes { clientPorts[shared].schemes = .both }
            } else {
                clientPorts.append(ClientPort(url: url, traffic: traffic, schemes: schemes, listener: try bind(url)))
            }
        }
    }

    /// Replaces the peer ports that are bound.
    func bindPeers(_ urls: [EndpointURL]) throws {
        for port in exchange(&peerPorts, with: []) { port.listener.close() }
        for url in urls { peerPorts.append((try bind(url), url.isTLS)) }
        boundPeerURLs = urls
    }

    /// Passes the connections of other members to the transport.
    func acceptPeers(limit: ConnectionLimit) {
        for (listener, isSecure) in peerPorts {
            listener.accept(on: loop, limit: limit, failed: logger.acceptFailed(listener)) { [member] channel in
                guard let transport = member?.value.transport else { throw ChannelError.ioOnClosedChannel }
                if isSecure { try transport.initializeSecure(channel) } else { try transport.initialize(channel) }
            }
        }
    }

    private func bind(_ url: EndpointURL) throws -> Listener {
        do {
            if url.isSocket { return try Listener(SocketAddress(unixDomainSocketPath: url.socketPath)) }
            guard let port = url.portNumber else {
                let isMissing = url.port.isEmpty
                throw ServerStartError(
                    description: isMissing ? "missing port in address \(url)" : "listen tcp: address \(url.port): invalid port")
            }
            return try Listener(ListeningAddress.resolve(host: url.hostname, port: Int(port)), sharesPort: configuration.listen.reusePort)
        } catch let error as IOError {
            let place = url.isSocket ? "unix \(url.socketPath)" : "tcp \(url.host)"
            throw ServerStartError(description: "listen \(place): bind: \(systemText(error.errnoCode))")
        }
    }
}

extension ServerLogger {
    /// A function that logs the failures of a listener.
    func acceptFailed(_ listener: Listener) -> @Sendable (String) -> Void {
        let address = listener.address.hostAndPort
        return { [self] in warn("failed to accept a connection; retrying", [.string("address", address), .error($0)]) }
    }
}

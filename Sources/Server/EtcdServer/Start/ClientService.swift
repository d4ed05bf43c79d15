// Begins to serve clients: accepts the connections that have waited in the backlog, writes log lines and notifies systemd.

import EtcdClientListener
import EtcdHTTP2
import EtcdListener
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore
import NIOPosix

struct ClientService: Sendable {
    let ports: [ClientPort]
    let connections: ClientConnections
    let descriptors: DescriptorBudget
    let configuration: ServerConfiguration
    let logger: ServerLogger
    /// Called when the member begins to serve clients, see `ServerCallbacks.serving`.
    let whenServing: (@Sendable ([String]) -> Void)?

    /// Serves metrics and health before the cluster has a leader, as etcd does, because probes would otherwise end a member that waits
    /// for others.
    func serveMetrics() { accept(ports.filter { $0.traffic == .metrics }, limit: descriptors.metricsLimit()) }

    /// Begins to serve clients, unless the member is already stopping.
    func begin() {
        guard accept(ports.filter { $0.traffic != .metrics }, limit: descriptors.clientLimit()) else { return }
        for (url, traffic) in EtcdServer.clientURLs(configuration.listen) {
            let message =
                url.isTLS
                ? "serving client traffic securely" : "serving client traffic insecurely; this is strongly discouraged!"
            logger.info(message, [.string("traffic", traffic.logName), .string("address", address(of: url) ?? url.host)])
        }
        if let whenServing { whenServing(endpoints) } else { logger.notifyInitDaemon() }
    }

    /// - Returns: false if a port is closed.
    @discardableResult
    private func accept(_ ports: [ClientPort], limit: ConnectionLimit) -> Bool {
        ports.allSatisfy { port in
            port.listener.accept(on: connections.group, limit: limit, failed: logger.acceptFailed(port.listener)) { [connections] in
                try connections.prepare($0, of: port)
            }
        }
    }

    private func address(of url: EndpointURL) -> String? { ports.first { $0.url.sharesPort(with: url) }?.listener.address.hostAndPort }

    /// The URLs for gRPC clients. The system has chosen the port if the configuration has port 0.
    private var endpoints: [String] {
        configuration.listen.clientURLs.map { url in
            guard url.port == "0", let address = address(of: url) else { return url.description }
            return "\(url.scheme.rawValue)://\(address)"
        }
    }
}

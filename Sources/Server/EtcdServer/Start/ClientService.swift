// Begins to serve clients: accepts the connections that have waited in the backlog, writes log lines and notifies systemd.

import Dispatch
import EtcdClientListener
import EtcdHTTP2
import EtcdListener
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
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

    /// Answers until the member serves clients, because only it can say what the member waits for.
    let waiting: WaitingPorts
    let reports: StartReports?
    /// Signalled when the member is ready, and when the server stops.
    private let ready: DispatchSemaphore = DispatchSemaphore(value: 0)
    private let isStopped: Flag = Flag()

    init(_ server: EtcdServer, _ connections: ClientConnections, _ waiting: WaitingPorts, _ descriptors: DescriptorBudget) {
        (ports, configuration, logger, whenServing) = (server.clientPorts, server.configuration, server.logger, server.callbacks.serving)
        (self.connections, self.waiting, self.descriptors) = (connections, waiting, descriptors)
        reports = server.callbacks.serving == nil ? StartReports(waiting.answers, on: server.loop) : nil
    }

    /// To be called when the start has succeeded. Clients are served once `open` is called, too, which may be earlier.
    /// Taking a port back from `waiting` blocks, so that has a thread of its own.
    func awaitReadiness() {
        let hasWaited: Bool = waiting.hasMetricsPorts
        if !hasWaited { serveMetrics() }
        startThread {
            ready.wait()
            if isStopped.isSet { return }
            reports?.end()
            waiting.returnClientPorts()
            if hasWaited { serveMetrics() }
            begin()
        }
    }

    func open() { ready.signal() }

    func endThread() {
        isStopped.set()
        ready.signal()
    }

    /// Serves metrics and health before the cluster has a leader, as etcd does, because probes would otherwise end a member that waits
    /// for others.
    private func serveMetrics() { accept(ports.filter { $0.traffic == .metrics }, limit: descriptors.metricsLimit()) }

    /// Begins to serve clients, unless the member is already stopping.
    private func begin() {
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

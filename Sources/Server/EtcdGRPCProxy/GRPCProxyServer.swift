// The gRPC proxy: one port for clients, a client library that connects to the members, and in between the services that cache
// ranges, share watches and lease renewals, and map keys into a namespace.

import EtcdClient
import EtcdHTTP2
import EtcdListener
import EtcdMessages
import EtcdServerLog
import EtcdTransportSecurity
import FoundationEssentials
import NIOCore
import NIOHTTP1

/// Listens until the process ends. One event loop handles the connections of clients and those to the members, so that most calls
/// need no other thread.
final class GRPCProxyServer: Sendable {
    struct Settings: Sendable {
        var http2: HTTP2ServerSettings
        /// The prefix that the proxy adds to all keys (`--namespace`); empty for none.
        var namespace = ""
        /// The prefix of the leasing keys (`--experimental-leasing-prefix`); empty if the proxy keeps no keys in memory.
        var leasingPrefix = ""
        /// Whether a serializable read must not return an older revision than an earlier read
        /// (`--experimental-serializable-ordering`).
        var isOrdered = false
        var cluster = ClusterProxy.Settings()
        /// The TLS settings for fetching a member's metrics page.
        var memberTLS: ClientTLSSettings?
        /// TLS of the port for clients; nil for plain text.
        var clientTLS: TLSSettings?
        /// Whether the port for clients serves `/debug/pprof/`.
        var servesProfiles = false
    }

    private let settings: Settings
    private let services: ProxyServices
    private let leasing: LeasingKV?
    private let pages: ProxyPages
    private let logger: ServerLogger
    private let loop: any EventLoop
    private let memory = ConnectionMemory()
    private let descriptors = DescriptorBudget.raisingProcessLimit(eventLoops: 1)

    /// - Parameter loop: the event loop of the client's connections.
    init(_ client: Client, _ settings: Settings, _ logger: ServerLogger, on loop: any EventLoop) {
        self.settings = settings
        self.logger = logger
        self.loop = loop
        let upstream = Upstream(client: client)
        let namespace = KeyNamespace(settings.namespace)
        let anonymousAccess = AnonymousAccess(upstream)
        leasing =
            settings.leasingPrefix.isEmpty
            ? nil : LeasingKV(client, prefix: settings.leasingPrefix, within: settings.namespace)
        services = ProxyServices(
            upstream: upstream,
            keys: KVProxy(upstream, namespace, isOrdered: settings.isOrdered, leasing: leasing, anonymousAccess),
            leases: LeaseProxy(upstream),
            watches: WatchProxy(upstream, namespace),
            cluster: ClusterProxy(upstream, namespace, settings.cluster, logger),
            namespace: namespace,
            anonymousAccess: anonymousAccess
        )
        let memberTLS = settings.memberTLS
        // All requests get the metrics of the same member. Otherwise its counters would seem to jump from one request to the next.
        let text = client.endpoints.randomElement() ?? ""
        pages = ProxyPages(
            services: services,
            memberMetrics: {
                guard let endpoint = ProxyAddress(endpoint: text) else { throw MemberPage.Failure() }
                let isSecure = text.contains("://") ? text.hasPrefix("https") : memberTLS != nil
                return try await MemberPage(group: loop, tls: memberTLS)
                    .get("/metrics", host: endpoint.host, port: endpoint.port, isSecure: isSecure)
            },
            isAdvertised: !settings.cluster.advertisedAddress.isEmpty
        )
    }

    /// Starts to register the proxy if there is a resolver prefix, and to keep a session if the proxy owns leasing keys.
    func register() {
        services.cluster.start()
        if let leasing { Task { await leasing.keepSession() } }
    }

    /// With `--experimental-serializable-ordering`, waits until a linearizable read succeeds: the proxy must know a revision
    /// before it can reject older responses.
    func waitForMembers() async {
        guard settings.isOrdered else { return }
        logger.info("waiting for linearized read from cluster to recover ordering")
        while true {
            do {
                return try await services.probe(timeout: .seconds(5))
            } catch {
                if error == .permissionDenied { return }
                logger.warn("ordering recovery failed, retrying in 1s", [.error(error)])
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    /// Listens for gRPC calls and for requests of HTTP pages such as `/metrics`.
    func listen(_ address: ProxyAddress) async throws -> Listener {
        try await bind(address, isSecure: settings.clientTLS != nil, pagesOnly: false)
    }

    /// Listens for requests of HTTP pages such as `/metrics`, but not for gRPC calls.
    func listenForMetrics(_ address: ProxyAddress, isSecure: Bool) async throws -> Listener {
        try await bind(address, isSecure: isSecure && settings.clientTLS != nil, pagesOnly: true)
    }

    private func bind(_ address: ProxyAddress, isSecure: Bool, pagesOnly: Bool) async throws -> Listener {
        let (services, logger, loop) = (services, logger, loop)
        var pages = pages
        pages.servesProfiles = settings.servesProfiles && !pagesOnly
        let http2 = settings.http2
        let clientTLS = isSecure ? settings.clientTLS : nil
        // The certificate files are read now, so that invalid ones are reported at the start and not at the first connection.
        let tls = try await loop.submit { NIOLoopBound(try clientTLS.map { try ServerTLS($0) }, eventLoop: loop) }.get()
        let shared = try await loop.submit { NIOLoopBound((OutputBuffer(), LoopTurns()), eventLoop: loop) }.get()
        let listener = try Listener(ListeningAddress.resolve(host: address.host, port: address.port))
        listener.accept(
            on: loop, limit: pagesOnly ? descriptors.metricsLimit() : descriptors.clientLimit(),
            failed: { logger.warn("failed to accept a connection; retrying", [.error($0)]) }
        ) { [pages, memory] channel in
            if let tls = tls.value {
                let remote = channel.remoteAddress?.hostAndPort ?? ""
                try tls.secure(
                    channel,
                    identified: { _ in },
                    rejected: { reason in
                        logger.warn("rejected connection", [.string("remote-addr", remote), .error(reason)])
                    }
                )
            }
            let sniffer = ProtocolSniffer { context, isHTTP2 in
                let pipeline = context.pipeline.syncOperations
                guard isHTTP2 else {
                    try pipeline.configureHTTPServerPipeline(withErrorHandling: true)
                    return try pipeline.addHandler(PageHandler(pages))
                }
                let (output, turns) = shared.value
                let connection = ProxyConnection(services, pages, loop, servesCalls: !pagesOnly)
                try pipeline.addHandler(
                    HTTP2ServerHandler(application: connection, settings: http2, output: output, turns: turns, memory: memory))
            }
            try channel.pipeline.syncOperations.addHandler(sniffer)
        }
        return listener
    }
}

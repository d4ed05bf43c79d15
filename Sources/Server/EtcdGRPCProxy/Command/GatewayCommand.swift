// `etcd gateway start`.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdHostLookup
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTCPGateway
import EtcdTransportSecurity
import FoundationEssentials
import NIOCore

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

enum GatewayCommand {
    static let start = Command(
        "start",
        "",
        "start the gateway",
        flags: [
            Flag("listen-addr", nil, .string, "127.0.0.1:23790", "listen address"),
            Flag("discovery-srv", nil, .string, "", "DNS domain used to bootstrap initial cluster"),
            Flag("discovery-srv-name", nil, .string, "", "service name to query when using DNS discovery"),
            Flag("insecure-discovery", nil, .bool, "", "accept insecure SRV records"),
            Flag(
                "trusted-ca-file",
                nil,
                .string,
                "",
                "path to the client server TLS CA file for verifying the discovered endpoints when discovery-srv is provided."
            ),
            Flag("endpoints", nil, .stringList, "127.0.0.1:2379", "comma separated etcd cluster endpoints"),
            Flag("retry-delay", nil, .duration, "1m0s", "duration of delay before retrying failed endpoints"),
        ],
        run: run
    )

    private static func run(_ call: Invocation) async throws {
        let logger = ServerLogger.standard()
        defer { logger.close() }
        logger.info("Running: ", [.strings("args", Program.commandLine)])
        let found = try await EndpointDiscovery(call, caFlag: "trusted-ca-file", logger).endpoints()
        let remotes: [RemoteTable.Remote]
        if found.isEmpty {
            remotes = try call.list("endpoints").map { text in
                guard let endpoint = ProxyAddress(endpoint: text) else {
                    Terminal.out("error parsing endpoint \(text.quoted)")
                    throw CommandExit(1)
                }
                return RemoteTable.Remote(host: endpoint.host, port: endpoint.port)
            }
        } else {
            remotes = found.map {
                RemoteTable.Remote(host: $0.host, port: $0.port, priority: $0.priority, weight: $0.weight)
            }
        }
        let address = call.string("listen-addr")
        guard let listen = ProxyAddress(address) else {
            Terminal.out("failed to validate listen address: \(address)\n")
            throw CommandExit(1)
        }
        try check(remotes, against: listen, address)
        guard !remotes.isEmpty else {
            Terminal.out("no endpoints found\n")
            throw CommandExit(1)
        }
        let delay = call.duration("retry-delay")
        let gateway = TCPGateway(remotes, retryDelay: TimeAmount(delay), threads: Processors.usable) { event in
            write(event, delay, to: logger)
        }
        do {
            _ = try gateway.start(at: ListeningAddress.resolve(host: listen.host, port: listen.port))
        } catch {
            throw CommandExit(1, "listen tcp \(address): bind: \(ListenFailure.reason(error))")
        }
        logger.notifyInitDaemon()
        logger.info("ready to proxy client requests", [.strings("endpoints", remotes.map(\.address))])
        try await ProxyProgram.waitForever()
    }

    /// Rejects endpoints that resolve to the gateway's own address, because the gateway would connect to itself forever.
    private static func check(_ remotes: [RemoteTable.Remote], against listen: ProxyAddress, _ address: String) throws {
        let own = addresses(listen.host)
        if own.isEmpty, !listen.host.isEmpty {
            Terminal.out("failed to resolve listen host: \(listen.host)\n")
            throw CommandExit(1)
        }
        for remote in remotes {
            let reached = addresses(remote.host)
            if reached.isEmpty {
                Terminal.out("failed to resolve endpoint host: \(remote.host)\n")
                throw CommandExit(1)
            }
            guard remote.port == listen.port, let same = reached.first(where: own.contains) else { continue }
            Terminal.out(
                "SRV or endpoint (\(remote.host):\(remote.port)->\(same):\(remote.port)) should not resolve to the gateway listen addr (\(address))\n"
            )
            throw CommandExit(1)
        }
    }

    private static func addresses(_ host: String) -> [String] { host.isEmpty ? [] : HostLookup.addresses(of: host) }

    private static func write(_ event: TCPGateway.Event, _ delay: Duration, to logger: ServerLogger) {
        let interval = LogField.duration("interval", delay)
        switch event {
        case .deactivated(let address, let reason):
            logger.warn("deactivated endpoint", [.string("address", address), interval, .error(reason)])
        case .stillInactive(let address, let reason):
            logger.warn(
                "failed to activate endpoint (stay inactive for another interval)",
                [.string("address", address), interval, .error(reason)]
            )
        case .activated(let address): logger.info("activated", [.string("address", address)])
        case .acceptFailed(let reason): logger.warn("failed to accept a connection; retrying", [.error(reason)])
        }
    }
}

/// Describes in Go's words why listening on a port failed.
enum ListenFailure {
    static func reason(_ error: any Error) -> String {
        guard let error = error as? IOError else { return String(describing: error) }
        return systemText(error.errnoCode)
    }
}

// `etcd grpc-proxy start`: checks the flags, connects to the members and opens the port.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdHTTP2
import EtcdListener
import EtcdProfiling
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import FoundationEssentials
import NIOCore
import NIOPosix

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

enum GRPCProxyCommand {
    static let start = Command("start", "", "start the grpc proxy", flags: GRPCProxyFlags.all, run: run)

    /// The largest request that the proxy accepts from a client, in bytes: the default of Go's gRPC library.
    private static let requestBytesMax = 4 << 20

    private static func run(_ call: Invocation) async throws {
        try check(call)
        let logger = ServerLogger.standard()
        defer { logger.close() }
        if call.bool("debug") { logger.level = .debug }
        warnOfUnsupported(call, logger)
        let clientTLS = try listeningTLS(call, logger)
        guard let listen = ProxyAddress(call.string("listen-addr")) else {
            throw CommandExit(1, "listen tcp: address \(call.string("listen-addr")): missing port in address")
        }
        let loop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()
        let (client, memberTLS) = try await makeClient(call, logger, on: loop)
        var settings = GRPCProxyServer.Settings(http2: http2(call))
        settings.namespace = call.string("namespace")
        settings.leasingPrefix = call.string("experimental-leasing-prefix")
        settings.isOrdered = call.bool("experimental-serializable-ordering")
        settings.cluster.advertisedAddress = call.string("advertise-client-url")
        settings.cluster.prefix = call.string("resolver-prefix")
        settings.cluster.timeToLive = call.int("resolver-ttl")
        settings.cluster.hostName = hostName()
        settings.memberTLS = memberTLS
        settings.clientTLS = clientTLS
        settings.servesProfiles = call.bool("enable-pprof")
        let server = GRPCProxyServer(client, settings, logger, on: loop)
        await server.waitForMembers()
        _ = try await bound(call.string("listen-addr")) { try await server.listen(listen) }
        logger.info("listening for gRPC proxy client requests", [.string("address", call.string("listen-addr"))])
        server.register()
        if settings.servesProfiles { logger.info("gRPC proxy enabled pprof", [.string("path", ProfilePages.path)]) }
        try await listenForMetrics(server, call, logger)
        logger.info("started gRPC proxy", [.string("address", call.string("listen-addr"))])
        logger.notifyInitDaemon()
        try await ProxyProgram.waitForever()
    }

    private static func bound(_ address: String, _ body: () async throws -> Listener) async throws -> Listener {
        do {
            return try await body()
        } catch let error as TLSError {
            throw CommandExit(1, error.description)
        } catch {
            throw CommandExit(1, "listen tcp \(address): bind: \(ListenFailure.reason(error))")
        }
    }

    private static func listenForMetrics(_ server: GRPCProxyServer, _ call: Invocation, _ logger: ServerLogger)
        async throws
    {
        let text = call.string("metrics-addr")
        if text.isEmpty { return }
        guard text.contains("://"), let address = ProxyAddress(endpoint: text) else {
            throw CommandExit(1, "cannot parse \(text.quoted)")
        }
        _ = try await bound(text) { try await server.listenForMetrics(address, isSecure: usesTLS(text)) }
        logger.info("gRPC proxy listening for metrics", [.string("address", text)])
        logger.info("gRPC proxy server metrics URL serving")
    }

    private static func usesTLS(_ url: String) -> Bool { url.lowercased().hasPrefix("https://") }

    /// The host name that the system reports, without a DNS query.
    private static func hostName() -> String {
        var name = [CChar](repeating: 0, count: 256)
        guard gethostname(&name, name.count - 1) == 0 else { return "" }
        return String(decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }

    // MARK: Flags

    static func check(_ call: Invocation) throws {
        let (prefix, seconds) = (call.string("resolver-prefix"), call.int("resolver-ttl"))
        if !prefix.isEmpty, seconds < 1 { throw CommandExit(1, "invalid resolver-ttl \(seconds)") }
        if prefix.isEmpty, seconds > 0 { throw CommandExit(1, "invalid resolver-prefix \(prefix.quoted)") }
        let advertised = call.string("advertise-client-url")
        if !prefix.isEmpty, advertised.isEmpty {
            throw CommandExit(1, "invalid advertise-client-url \(advertised.quoted)")
        }
        if call.bool("auto-tls"), call.int("self-signed-cert-validity") == 0 {
            throw CommandExit(1, "selfSignedCertValidity is invalid,it should be greater than 0")
        }
        for name in ["tls-min-version", "tls-max-version"] where !["", "TLS1.2", "TLS1.3"].contains(call.string(name)) {
            throw CommandExit(1, "unexpected TLS version \(call.string(name).quoted), must be one of: TLS1.2, TLS1.3")
        }
        if call.string("tls-min-version") == "TLS1.3", call.string("tls-max-version") == "TLS1.2" {
            throw CommandExit(1, "min version (TLS1.3) is greater than max version (TLS1.2)")
        }
        if call.string("tls-min-version") == "TLS1.3", !call.list("listen-cipher-suites").isEmpty {
            throw CommandExit(1, "cipher suites cannot be configured when only TLS1.3 is enabled")
        }
    }

    private static func warnOfUnsupported(_ call: Invocation, _ logger: ServerLogger) {
        for name in ["experimental-enable-grpc-logging", "permit-without-stream"] where call.bool(name) {
            logger.warn("the flag has no effect in this implementation", [.string("flag", "--\(name)")])
        }
    }

    private static func http2(_ call: Invocation) -> HTTP2ServerSettings {
        func positive(_ name: String, else other: TimeAmount) -> TimeAmount {
            let given = TimeAmount(call.duration(name))
            return given.nanoseconds > 0 ? given : other
        }
        return HTTP2ServerSettings(
            messageBytesMax: requestBytesMax,
            concurrentStreamsMax: UInt32(clamping: call.int("max-concurrent-streams")),
            pingIntervalMin: TimeAmount(call.duration("grpc-keepalive-min-time")),
            // Without `--grpc-keepalive-interval` the proxy sends no pings: the interval is a year, and no connection is idle for
            // that long.
            keepaliveInterval: positive("grpc-keepalive-interval", else: .hours(24 * 365)),
            keepaliveTimeout: positive("grpc-keepalive-timeout", else: .seconds(20))
        )
    }

    // MARK: TLS of the port for clients

    static func listeningTLS(_ call: Invocation, _ logger: ServerLogger) throws -> TLSSettings? {
        let authority = call.string("trusted-ca-file")
        var (certificate, key) = (call.string("cert-file"), call.string("key-file"))
        if certificate.isEmpty, key.isEmpty, authority.isEmpty {
            guard call.bool("auto-tls") else {
                let metrics = call.string("metrics-addr")
                if !usesTLS(metrics) { return nil }
                throw CommandExit(
                    1, "cannot listen on TLS for \(metrics.dropFirst("https://".count)): KeyFile and CertFile are not presented")
            }
            let made = try SelfSignedCertificate.files(
                in: call.string("data-dir") + "/fixtures/proxy",
                hosts: [call.string("listen-addr")],
                validYears: UInt64(clamping: call.int("self-signed-cert-validity"))
            )
            (certificate, key) = (made.certificate, made.key)
            if made.areNew {
                logger.info("created cert file", [.string("path", certificate)])
                logger.info("created key file", [.string("path", key)])
            }
        }
        if certificate.isEmpty || key.isEmpty {
            throw CommandExit(1, "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
        }
        let cipherSuites = call.list("listen-cipher-suites")
        if let unknown = cipherSuites.first(where: { !CipherSuites.known.contains($0) }) {
            throw CommandExit(1, "unexpected TLS cipher suite \(unknown.quoted)")
        }
        let settings = TLSSettings(
            certificateFile: certificate,
            keyFile: key,
            trustedCAFile: authority,
            revocationListFile: call.string("client-crl-file"),
            cipherSuites: cipherSuites,
            minimumVersionIs13: call.string("tls-min-version") == "TLS1.3",
            maximumVersionIs12: call.string("tls-max-version") == "TLS1.2"
        )
        logger.info(
            "gRPC proxy server TLS",
            [
                .string(
                    "tls-info",
                    "cert = \(certificate), key = \(key), trusted-ca = \(authority), crl-file = \(settings.revocationListFile)"
                )
            ]
        )
        return settings
    }

    // MARK: The client that connects to the members

    private static func makeClient(_ call: Invocation, _ logger: ServerLogger, on loop: any EventLoop) async throws -> (
        Client, ClientTLSSettings?
    ) {
        let discovered = try await EndpointDiscovery(call, caFlag: "cacert", logger).endpoints().map(\.url)
        var configuration = ClientConfiguration(endpoints: discovered.isEmpty ? call.list("endpoints") : discovered)
        configuration.requestBytesMax = call.int("max-send-bytes") > 0 ? Int(call.int("max-send-bytes")) : .max
        configuration.responseBytesMax = call.int("max-recv-bytes") > 0 ? Int(call.int("max-recv-bytes")) : .max
        if call.duration("endpoints-auto-sync-interval") > .zero {
            configuration.autoSyncInterval = call.duration("endpoints-auto-sync-interval")
        }
        if call.duration("dial-keepalive-time") > .zero {
            configuration.keepaliveTime = call.duration("dial-keepalive-time")
            configuration.keepaliveTimeout = call.duration("dial-keepalive-timeout")
        }
        let (certificate, key, authority) = (call.string("cert"), call.string("key"), call.string("cacert"))
        let skips = call.bool("insecure-skip-tls-verify")
        var memberTLS: ClientTLSSettings?
        if skips || !(certificate + key + authority).isEmpty {
            if certificate.isEmpty != key.isEmpty {
                throw CommandExit(1, "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
            }
            // The certificate must have no Common Name: a member would treat every client of the proxy as the user with that
            // name.
            if !certificate.isEmpty {
                do {
                    guard try CertificateFile.commonName(path: certificate).isEmpty else {
                        throw CommandExit(
                            1,
                            "cert has non empty Common Name (\(try CertificateFile.commonName(path: certificate)))"
                        )
                    }
                } catch let error as TLSError {
                    throw CommandExit(1, error.description)
                }
            }
            if skips {
                logger.warn(
                    "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication of etcd server TLS certificates. This option should be enabled only for testing purposes."
                )
            }
            configuration.security = TransportSecurity(
                trustedAuthorityFile: authority.isEmpty ? nil : authority,
                certificateFile: certificate.isEmpty ? nil : certificate,
                keyFile: key.isEmpty ? nil : key,
                skipsVerification: skips
            )
            memberTLS = ClientTLSSettings(
                certificateFile: certificate,
                keyFile: key,
                trustedCAFile: authority,
                skipsVerification: skips
            )
            logger.info(
                "gRPC proxy client TLS",
                [
                    .string(
                        "tls-info",
                        "cert = \(certificate), key = \(key), trusted-ca = \(authority), insecure-skip-verify = \(skips)"
                    )
                ]
            )
        }
        do {
            return (try Client(configuration, eventLoop: loop), memberTLS)
        } catch {
            throw CommandExit(1, error.message)
        }
    }
}

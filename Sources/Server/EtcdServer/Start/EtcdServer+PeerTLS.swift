// TLS between members, as the settings ask for it.

import EtcdFileIO
import EtcdHTTP2
import EtcdHTTPClient
import EtcdPeerTransport
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import NIOCore

extension EtcdServer {
    /// TLS for connections in both directions, bound to the member's event loop. Without a certificate, it accepts no connections,
    /// and only opens them.
    func peerTLS() throws -> NIOLoopBound<PeerTLS> {
        let listen = configuration.listen
        let configured = configuration.security.peer
        for url in listen.peerURLs where !url.isTLS {
            if !configured.certFile.isEmpty || !configured.keyFile.isEmpty {
                logger.warn(
                    "scheme is HTTP while key and cert files are present; ignoring key and cert files",
                    [.string("peer-url", url.description)])
            }
            if configured.clientCertAuth {
                logger.warn(
                    "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
                    [.string("peer-url", url.description)])
            }
        }
        guard
            let (tls, isSelfMade) = try certificates(
                configuration.security.peer, port: "peer", urls: listen.peerURLs, flags: "--peer-cert-file, --peer-key-file")
        else {
            // An unreadable CA file is an error even without a certificate, because etcd uses the CA for connections to other
            // members.
            if !configured.trustedCAFile.isEmpty { _ = try POSIXFileSystem().read(configured.trustedCAFile) }
            let client = connecting(configured, skipsVerification: configured.autoTLS)
            return try loop.submit { [loop] in NIOLoopBound(Self.connectingTLS(client), eventLoop: loop) }.wait()
        }
        logger.info(
            "starting with peer TLS",
            [.string("cert", tls.certFile), .string("key", tls.keyFile), .string("trusted-ca", tls.trustedCAFile)])
        var server = listening(tls)
        server.comparesAddresses = !tls.skipClientSANVerification
        server.protocols = ["http/1.1"]
        let client = connecting(tls, skipsVerification: isSelfMade)
        let (loop, logger, settings) = (loop, logger, server)
        do {
            return try loop.submit {
                let (accepting, connecting) = (try ServerTLS(settings), try ClientTLS(client))
                return NIOLoopBound(Self.peerTLS(accepting, connecting, logger), eventLoop: loop)
            }.wait()
        } catch {
            throw ServerStartError(description: "\(error)")
        }
    }

    /// The TLS settings of connections to other members.
    private func connecting(_ tls: TLSConfiguration, skipsVerification: Bool) -> ClientTLSSettings {
        let security = configuration.security
        return ClientTLSSettings(
            certificateFile: tls.clientCertFile.isEmpty ? tls.certFile : tls.clientCertFile,
            keyFile: tls.clientKeyFile.isEmpty ? tls.keyFile : tls.clientKeyFile, trustedCAFile: tls.trustedCAFile,
            skipsVerification: skipsVerification, allowed: AllowedNames(tls), cipherSuites: security.cipherSuites,
            minimumVersionIs13: security.tlsMinVersion == .tls13, maximumVersionIs12: security.tlsMaxVersion == .tls12)
    }

    /// TLS for a member without a certificate. Other members may still have `https` URLs, for example behind a proxy that ends TLS.
    /// The authorities are read when the first such connection opens, because most clusters without certificates need none.
    private static func connectingTLS(_ settings: ClientTLSSettings) -> PeerTLS {
        var opened: ClientTLS?
        return PeerTLS(
            client: { host in
                let connecting = try opened ?? ClientTLS(settings)
                opened = connecting
                return [try connecting.handler(host: host)]
            },
            server: { _ in throw TLSError("this member has no certificate") })
    }

    private static func peerTLS(_ accepting: ServerTLS, _ connecting: ClientTLS, _ logger: ServerLogger) -> PeerTLS {
        PeerTLS(
            client: { host in [try connecting.handler(host: host)] },
            server: { channel in
                let remote = channel.remoteAddress?.hostAndPort ?? ""
                try accepting.secure(
                    channel, identified: { _ in },
                    rejected: { reason in
                        logger.warn(
                            "rejected connection on peer endpoint",
                            [.string("remote-addr", remote), .string("server-name", ""), .error(reason)])
                    })
            })
    }
}

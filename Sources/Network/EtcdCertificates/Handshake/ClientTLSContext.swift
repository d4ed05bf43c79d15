// TLS of outgoing connections, for members, tools, proxies and the client library.

package import NIOCore
package import NIOSSL

extension TLSConfiguration {
    /// Sets the library's default curves and algorithms, and those of P-521, which `--auto-tls` uses. With TLS 1.2, the key of a
    /// certificate must be on one of these curves.
    package mutating func acceptAlgorithmsOfGo() {
        curves = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]
        verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384, .rsaPkcs1Sha384,
            .rsaPssRsaeSha512, .rsaPkcs1Sha512, .ecdsaSecp521R1Sha512, .ed25519,
        ]
    }
}

/// The content of a client's files at one time.
package final class ClientTLSContext: Sendable {
    package typealias Check = @Sendable (ParsedCertificate) throws -> Void

    private enum Verification {
        case skipped
        case own(ChainVerifier)
        /// Apple's platforms do not reveal their anchors, and so verify the chain themselves. Go lets them, too.
        case platform
    }

    #if canImport(Darwin)
    private static var systemVerification: Verification { .platform }
    #else
    private static var systemVerification: Verification { .own(ChainVerifier(.system, usage: .server)) }
    #endif

    private let context: NIOSSLContext
    private let verification: Verification

    /// - Parameters:
    ///   - base: the versions, cipher suites and protocols.
    ///   - identity: the certificate to present; nil for none.
    ///   - trustedFile: nil for the system's anchors.
    package init(_ base: TLSConfiguration, identity: TLSIdentity?, trustedFile: String?, skipsVerification: Bool) throws {
        var configuration = base
        configuration.acceptAlgorithmsOfGo()
        identity?.apply(to: &configuration)
        if skipsVerification {
            verification = .skipped
        } else {
            verification =
                try trustedFile.map { .own(ChainVerifier(try TrustAnchors(path: $0), usage: .server)) } ?? Self.systemVerification
        }
        switch verification {
        case .skipped: configuration.certificateVerification = .none
        case .platform: configuration.certificateVerification = .fullVerification
        case .own:
            // The library then requires a certificate, and trusts none unless our callback does.
            configuration.certificateVerification = .noHostnameVerification
            configuration.trustRoots = .certificates([])
        }
        context = try NIOSSLContext(configuration: configuration)
    }

    /// The handler that adds TLS to a connection. Nothing is sent before the server's certificate is accepted.
    /// - Parameters:
    ///   - host: the name or address that the certificate must be valid for; nil for the address of the connection.
    ///   - check: a further condition for a verified certificate.
    package func handler(host: String?, check: @escaping Check = { _ in }) throws -> any ChannelHandler {
        let name = host.flatMap(Self.serverName)
        switch verification {
        case .skipped: return try NIOSSLClientHandler(context: context, serverHostname: name)
        case .own(let verifier): return try ServerCertificateCheck(context, name: name, verifier, host: host, check: check)
        case .platform:
            return try NIOSSLClientHandler._makeSSLClientHandler(context: context, serverHostname: name) { certificate, channel in
                channel.eventLoop.makeCompletedFuture {
                    let leaf = try ParsedCertificate(certificate.toDERBytes())
                    try leaf.check(host: host ?? channel.remoteAddress?.ipAddress ?? "")
                    try check(leaf)
                }
            }
        }
    }

    /// The name to send in the handshake (RFC 6066, section 3): never an address, and without a final dot.
    package static func serverName(_ host: String) -> String? {
        let name = host.hasSuffix(".") ? String(host.dropLast()) : host
        return name.isEmpty || ParsedCertificate.address(of: name) != nil ? nil : name
    }
}

/// Puts the TLS handler in front of itself, and verifies the server's certificate for it. The library forgets why a certificate was
/// refused, so this handler replaces the library's error with the cause.
private final class ServerCertificateCheck: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var tls: NIOSSLClientHandler?
    private var channel: (any Channel)?
    private var failure: (any Error)?

    init(_ context: NIOSSLContext, name: String?, _ verifier: ChainVerifier, host: String?, check: @escaping ClientTLSContext.Check) throws
    {
        tls = try NIOSSLClientHandler(
            context: context, serverHostname: name,
            customVerificationCallback: { [weak self] presented, promise in
                guard let self, let channel = self.channel else { return promise.succeed(.failed) }
                verifier.verify(presented, host: host ?? channel.remoteAddress?.ipAddress ?? "", on: channel)
                    .flatMapThrowing { try check($0.chain[0]) }
                    .assumeIsolated().whenComplete { result in
                        guard case .failure(let error) = result else { return promise.succeed(.certificateVerified) }
                        self.failure = error
                        promise.succeed(.failed)
                    }
            })
    }

    func handlerAdded(context: ChannelHandlerContext) {
        channel = context.channel
        guard let handler = tls.take(), (try? context.pipeline.syncOperations.addHandler(handler, position: .before(self))) != nil else {
            return context.close(promise: nil)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { channel = nil }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.fireErrorCaught(failure ?? error) }
}

// Encrypts the connections of clients with swift-nio-ssl.

package import EtcdCertificates
public import EtcdClient
import NIOCore
import NIOSSL

extension TransportSecurity {
    /// Creates settings. Without arguments, the system's authorities are trusted and the client has no certificate.
    public init(
        trustedAuthorityFile: String? = nil,
        certificateFile: String? = nil,
        keyFile: String? = nil,
        serverName: String? = nil,
        skipsVerification: Bool = false
    ) {
        self.init { settings, name in
            let context = try RenewedContext(settings, protocols: ["grpc-exp", "h2"])
            return { channel in try channel.pipeline.syncOperations.addHandler(context.current.handler(host: name)) }
        }
        self.trustedAuthorityFile = trustedAuthorityFile
        self.certificateFile = certificateFile
        self.keyFile = keyFile
        self.serverName = serverName
        self.skipsVerification = skipsVerification
    }

    /// Reads the files and creates the TLS configuration for connections.
    /// - Parameter protocols: the protocols to negotiate with ALPN.
    /// - Throws: an error that says which file or setting is invalid.
    package func context(protocols: [String]) throws -> ClientTLSContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.applicationProtocols = protocols
        var identity: TLSIdentity?
        if let certificateFile, let keyFile { identity = try TLSIdentity(certificateFile: certificateFile, keyFile: keyFile) }
        return try ClientTLSContext(
            configuration, identity: identity, trustedFile: trustedAuthorityFile, skipsVerification: skipsVerification)
    }
}

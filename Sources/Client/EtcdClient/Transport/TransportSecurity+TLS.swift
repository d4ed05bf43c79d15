// Encrypts the connections of clients with swift-nio-ssl.

#if TLS
package import EtcdCertificates
import NIOCore
import NIOSSL

extension TransportSecurity {
    /// Reads the files, and returns a function that adds TLS to a new connection.
    /// - Parameter serverName: the name that the member's certificate must contain; nil for the address of the connection.
    /// - Throws: an error that says which file or setting is invalid.
    func installation(serverName: String?) throws -> @Sendable (any Channel) throws -> Void {
        let context = try RenewedContext(self, protocols: ["grpc-exp", "h2"])
        return { channel in try channel.pipeline.syncOperations.addHandler(context.current.handler(host: serverName)) }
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
#endif

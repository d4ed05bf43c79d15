// TLS of connections that this program opens. Each new connection uses the current content of the certificate files.

import EtcdCertificates
package import NIOCore
import NIOSSL

/// How the connecting side checks the other side's certificate, and which certificate it presents itself.
package struct ClientTLSSettings: Sendable, Equatable {
    /// The path of the PEM file with the certificate that this side presents. If it is empty, no certificate is presented.
    package var certificateFile: String
    /// The path of the PEM file with the certificate's private key.
    package var keyFile: String
    /// The other side's certificate must chain to one in this file; if the path is empty, to one of the system's roots.
    package var trustedCAFile: String
    /// Whether any certificate of the other side is accepted. Set, for example, if each member makes its own certificate, because
    /// such certificates prove no identity.
    package var skipsVerification: Bool
    /// The names that the other side's certificate may have.
    package var allowed: AllowedNames
    package var cipherSuites: [String]
    package var minimumVersionIs13: Bool
    package var maximumVersionIs12: Bool

    package init(
        certificateFile: String = "", keyFile: String = "", trustedCAFile: String = "", skipsVerification: Bool = false,
        allowed: AllowedNames = AllowedNames(), cipherSuites: [String] = [], minimumVersionIs13: Bool = false,
        maximumVersionIs12: Bool = false
    ) {
        self.certificateFile = certificateFile
        self.keyFile = keyFile
        self.trustedCAFile = trustedCAFile
        self.skipsVerification = skipsVerification
        self.allowed = allowed
        self.cipherSuites = cipherSuites
        self.minimumVersionIs13 = minimumVersionIs13
        self.maximumVersionIs12 = maximumVersionIs12
    }
}

/// Adds TLS to the connections that this program opens. Confined to one event loop.
package final class ClientTLS {
    private let settings: ClientTLSSettings
    private var context: ClientTLSContext?
    private var stamps: [FileStamp?] = []

    /// - Throws: an error that describes the problem with the files.
    package init(_ settings: ClientTLSSettings) throws {
        self.settings = settings
        _ = try currentContext()
    }

    /// - Parameter host: the name or address that the other side's certificate must be valid for.
    package func handler(host: String) throws -> any ChannelHandler {
        let allowed = settings.allowed
        return try currentContext().handler(host: host) { try allowed.check($0) }
    }

    private func currentContext() throws -> ClientTLSContext {
        let now = [settings.certificateFile, settings.keyFile, settings.trustedCAFile].map(FileStamp.init(path:))
        if let context, now == stamps { return context }
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = settings.minimumVersionIs13 ? .tlsv13 : .tlsv12
        configuration.maximumTLSVersion = settings.maximumVersionIs12 ? .tlsv12 : nil
        configuration.choose(cipherSuites: settings.cipherSuites)
        let identity =
            settings.certificateFile.isEmpty ? nil : try TLSIdentity(certificateFile: settings.certificateFile, keyFile: settings.keyFile)
        let made = try ClientTLSContext(
            configuration, identity: identity, trustedFile: settings.trustedCAFile.isEmpty ? nil : settings.trustedCAFile,
            skipsVerification: settings.skipsVerification)
        (context, stamps) = (made, now)
        return made
    }
}

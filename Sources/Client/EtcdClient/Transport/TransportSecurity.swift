// Settings for TLS, which name files of certificates and keys as etcd's command-line tools do. `EtcdClientTLS` implements them, so
// that programs without TLS need not build a TLS library.

package import NIOCore

/// The TLS settings of a client. All files are in PEM format. New connections use renewed files.
///
/// The initializer is in the library `EtcdClientTLS` of this package:
///
/// ```swift
/// import EtcdClientTLS
///
/// configuration.security = TransportSecurity(trustedAuthorityFile: "ca.pem")
/// ```
public struct TransportSecurity: Sendable {
    /// Adds TLS to a new connection.
    package typealias Installation = @Sendable (any Channel) throws -> Void

    /// A file with the certificates of the authorities that may have signed the member's certificate; nil for those that
    /// the system trusts.
    public var trustedAuthorityFile: String?
    /// The client's own certificate, for members that require one. It is used only together with ``keyFile``.
    public var certificateFile: String?
    /// The private key of ``certificateFile``.
    public var keyFile: String?
    /// The name that the member's certificate must contain; nil for the endpoint's host.
    public var serverName: String?
    /// Whether any certificate of a member is accepted without verification. This is insecure, and meant for tests only.
    public var skipsVerification = false
    private let implementation: @Sendable (Self, _ serverName: String?) throws -> Installation

    /// - Parameter implementation: reads the files. Its second argument is the name that the member's certificate must contain; nil
    ///   for the address of the connection.
    package init(implementation: @escaping @Sendable (Self, _ serverName: String?) throws -> Installation) {
        self.implementation = implementation
    }

    /// - Throws: an error that says which file or setting is invalid.
    func installation(serverName: String?) throws -> Installation { try implementation(self, serverName) }
}

extension TransportSecurity: Hashable {
    private var names: [String?] { [trustedAuthorityFile, certificateFile, keyFile, serverName] }

    public static func == (left: Self, right: Self) -> Bool {
        left.names == right.names && left.skipsVerification == right.skipsVerification
    }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(names)
        hasher.combine(skipsVerification)
    }
}

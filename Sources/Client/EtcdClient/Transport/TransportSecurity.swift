// Settings for TLS, which name files of certificates and keys as etcd's command-line tools do.

/// The TLS settings of a client. All files are in PEM format. New connections use renewed files.
///
/// ```swift
/// configuration.security = TransportSecurity(trustedAuthorityFile: "ca.pem")
/// ```
public struct TransportSecurity: Sendable {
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
    public var skipsVerification: Bool

    /// Creates settings. Without arguments, the system's authorities are trusted and the client has no certificate.
    public init(
        trustedAuthorityFile: String? = nil,
        certificateFile: String? = nil,
        keyFile: String? = nil,
        serverName: String? = nil,
        skipsVerification: Bool = false
    ) {
        self.trustedAuthorityFile = trustedAuthorityFile
        self.certificateFile = certificateFile
        self.keyFile = keyFile
        self.serverName = serverName
        self.skipsVerification = skipsVerification
    }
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

// Flags for TLS certificates, access restrictions and authentication tokens.

extension FlagTable {
    static let security: [FlagDefinition] = [
        .init(
            "cert-file",
            .string(\.security.client.certFile),
            .security,
            file: .path("client-transport-security.cert-file"),
            "Certificate of the client ports."
        ),
        .init(
            "key-file",
            .string(\.security.client.keyFile),
            .security,
            file: .path("client-transport-security.key-file"),
            "Key of the certificate in --cert-file."
        ),
        .init(
            "client-cert-auth",
            .bool(\.security.client.clientCertAuth),
            .security,
            file: .path("client-transport-security.client-cert-auth"),
            "Require client certificates."
        ),
        .init(
            "client-cert-file",
            .string(\.security.client.clientCertFile),
            .security,
            file: .path("client-transport-security.client-cert-file"),
            "Client certificate for the server's own requests to its client port."
        ),
        .init(
            "client-key-file",
            .string(\.security.client.clientKeyFile),
            .security,
            file: .path("client-transport-security.client-key-file"),
            "Key of the certificate in --client-cert-file."
        ),
        .init(
            "client-crl-file",
            .string(\.security.client.crlFile),
            .security,
            file: .none,
            "Revocation list for client certificates."
        ),
        .init(
            "client-cert-allowed-hostname",
            .strings(\.security.client.allowedHostnames),
            .security,
            file: .path("client-transport-security.allowed-hostname"),
            "Allowed host names in client certificates."
        ),
        .init(
            "trusted-ca-file",
            .string(\.security.client.trustedCAFile),
            .security,
            file: .path("client-transport-security.trusted-ca-file"),
            "CA certificates for verifying client certificates."
        ),
        .init(
            "auto-tls",
            .bool(\.security.client.autoTLS),
            .security,
            file: .path("client-transport-security.auto-tls"),
            "Use TLS for clients with a self-signed certificate."
        ),
        .init(
            "peer-cert-file",
            .string(\.security.peer.certFile),
            .security,
            file: .path("peer-transport-security.cert-file"),
            "Certificate of the peer port."
        ),
        .init(
            "peer-key-file",
            .string(\.security.peer.keyFile),
            .security,
            file: .path("peer-transport-security.key-file"),
            "Key of the certificate in --peer-cert-file."
        ),
        .init(
            "peer-client-cert-auth",
            .bool(\.security.peer.clientCertAuth),
            .security,
            file: .path("peer-transport-security.client-cert-auth"),
            "Require certificates of other members."
        ),
        .init(
            "peer-client-cert-file",
            .string(\.security.peer.clientCertFile),
            .security,
            file: .path("peer-transport-security.client-cert-file"),
            "Client certificate for connections to other members (default: --peer-cert-file)."
        ),
        .init(
            "peer-client-key-file",
            .string(\.security.peer.clientKeyFile),
            .security,
            file: .path("peer-transport-security.client-key-file"),
            "Key of the certificate in --peer-client-cert-file."
        ),
        .init(
            "peer-trusted-ca-file",
            .string(\.security.peer.trustedCAFile),
            .security,
            file: .path("peer-transport-security.trusted-ca-file"),
            "CA certificates for verifying other members."
        ),
        .init(
            "peer-cert-allowed-cn",
            .strings(\.security.peer.allowedCommonNames),
            .security,
            file: .path("peer-transport-security.allowed-cn"),
            "Allowed common names in the certificates of other members."
        ),
        .init(
            "peer-cert-allowed-hostname",
            .strings(\.security.peer.allowedHostnames),
            .security,
            file: .path("peer-transport-security.allowed-hostname"),
            "Allowed host names in the certificates of other members."
        ),
        .init(
            "peer-auto-tls",
            .bool(\.security.peer.autoTLS),
            .security,
            file: .path("peer-transport-security.auto-tls"),
            "Use TLS between members with self-signed certificates."
        ),
        .init(
            "self-signed-cert-validity",
            .uint(\.security.selfSignedCertValidityYears),
            .security,
            "Years for which self-signed certificates are valid."
        ),
        .init(
            "peer-crl-file",
            .string(\.security.peer.crlFile),
            .security,
            file: .none,
            "Revocation list for the certificates of members."
        ),
        .init(
            "cipher-suites",
            .strings(\.security.cipherSuites),
            .security,
            "TLS cipher suites, separated by commas (empty: the defaults of the TLS library)."
        ),
        .init(
            "cors",
            .origins(\.security.cors),
            .security,
            "Origins of the web pages that may send requests, separated by commas (* means all)."
        ),
        .init(
            "host-whitelist",
            .uniqueStrings(\.security.hostWhitelist),
            .security,
            "Allowed host names in HTTP requests without TLS (empty or * means all)."
        ),
        .init(
            "tls-min-version",
            .string(\.security.tlsMinVersionText),
            .security,
            "Oldest TLS version: TLS1.2 or TLS1.3."
        ),
        .init(
            "tls-max-version",
            .string(\.security.tlsMaxVersionText),
            .security,
            "Newest TLS version: TLS1.2 or TLS1.3 (empty: the newest that the TLS library supports)."
        ),
        .init(
            "peer-skip-client-san-verification",
            .bool(\.security.peer.skipClientSANVerification),
            .features,
            file: .path("peer-transport-security.skip-client-san-verification"),
            "Do not compare the names in a member's certificate with its address."
        ),
    ]

    /// etcd has this setting only in configuration files.
    static let clientCommonNames: FlagDefinition = .init(
        "client-cert-allowed-cn", .strings(\.security.client.allowedCommonNames), .hidden,
        file: .path("client-transport-security.allowed-cn"), "")

    static let authentication: [FlagDefinition] = [
        .init("auth-token", .string(\.auth.token), .auth, "Type of authentication tokens: 'simple', or 'jwt' with its options."),
        .init("bcrypt-cost", .uint(\.auth.bcryptCost), .auth, "Cost of hashing passwords, from 4 to 31."),
        .init("auth-token-ttl", .uint(\.auth.tokenTTLSeconds), .auth, "Time to live of tokens in seconds."),
    ]
}

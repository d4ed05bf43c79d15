// What becomes of URLs that the user has not set: they use TLS if their port has settings for it, and an image's peer port stays on
// localhost until there is a cluster.

extension TLSConfiguration {
    fileprivate var hasCertificate: Bool { autoTLS || !certFile.isEmpty || !keyFile.isEmpty }
    fileprivate var asksForTLS: Bool { hasCertificate || clientCertAuth || !trustedCAFile.isEmpty }
}

extension ServerConfiguration {
    /// The settings that say that there are other members, or will be.
    private static let clusterFlags: [String] = ["initial-cluster", "initial-cluster-state", "initial-advertise-peer-urls"]

    /// A user who tells others to connect with `http` has asked for plain text.
    private var securesDefaultClientURLs: Bool {
        security.client.asksForTLS && !isSet("listen-client-urls")
            && (!isSet("advertise-client-urls") || listen.advertiseClientURLs.contains(where: \.isTLS))
    }

    private var securesDefaultPeerURLs: Bool {
        guard security.peer.asksForTLS, !isSet("listen-peer-urls") else { return false }
        if isSet("initial-advertise-peer-urls") { return listen.advertisePeerURLs.contains(where: \.isTLS) }
        guard isSet("initial-cluster"), let own = try? initialMembers().first(where: { $0.name == name }) else { return true }
        return own.peerURLs.contains(where: \.isTLS)
    }

    /// To be called before the checks, which ask whether the peer port verifies certificates.
    mutating func secureDefaultListeners() {
        if securesDefaultClientURLs { listen.clientURLs = listen.clientURLs.map(\.secured) }
        if securesDefaultPeerURLs { listen.peerURLs = listen.peerURLs.map(\.secured) }
    }

    func checkDefaultListeners() throws(ConfigurationError) {
        for (prefix, port, lacksCertificate) in [
            ("", "client", securesDefaultClientURLs && !security.client.hasCertificate),
            ("peer-", "peer", securesDefaultPeerURLs && !security.peer.hasCertificate),
        ] where lacksCertificate {
            throw ConfigurationError(
                "--\(prefix)client-cert-auth and --\(prefix)trusted-ca-file need a certificate for the \(port) port: add "
                    + "--\(prefix)cert-file and --\(prefix)key-file, or remove them to accept everybody without TLS")
        }
    }

    /// To be called once the advertised URLs have their hosts.
    mutating func secureDefaultAdvertisements() {
        if securesDefaultClientURLs, !isSet("advertise-client-urls") {
            listen.advertiseClientURLs = listen.advertiseClientURLs.map(\.secured)
        }
        if securesDefaultPeerURLs, !isSet("initial-advertise-peer-urls") {
            listen.advertisePeerURLs = listen.advertisePeerURLs.map(\.secured)
            if !isSet("initial-cluster"), !cluster.initialCluster.isEmpty { cluster.initialCluster = initialClusterFromName }
        }
    }

    /// The peer port checks no password, so a default opens it only for a cluster.
    mutating func withholdDefaultPeerURLs() {
        let discovers: Bool = !cluster.discovery.srvDomain.isEmpty || !cluster.discovery.endpoints.isEmpty
        // A member with certificates that lists only itself, at `http://localhost`, has not asked for plain text from outside.
        let isPlainLocally: Bool = security.peer.asksForTLS && !securesDefaultPeerURLs && isListedAtLocalPeer && !listsOthers
        let hasCluster: Bool = discovers || Self.clusterFlags.contains(where: isSet) && !isPlainLocally
        guard !hasCluster, !isSet("listen-peer-urls"), listen.peerURLs.contains(where: \.hasAllAddresses) else { return }
        listen.withheldPeerURLs = listen.peerURLs
        listen.peerURLs = listen.peerURLs.map { $0.hasAllAddresses ? EndpointURL(scheme: $0.scheme, host: "localhost:\($0.port)") : $0 }
    }

    /// For data that turn out to have other members.
    package mutating func releaseWithheldPeerURLs() {
        if listen.withheldPeerURLs.isEmpty { return }
        listen.peerURLs = exchange(&listen.withheldPeerURLs, with: [])
    }
}

extension EndpointURL {
    fileprivate var secured: EndpointURL { scheme == .http ? EndpointURL(scheme: .https, host: host) : self }
    fileprivate var hasAllAddresses: Bool { !isSocket && ["0.0.0.0", "::"].contains(normalized.hostname) }
}

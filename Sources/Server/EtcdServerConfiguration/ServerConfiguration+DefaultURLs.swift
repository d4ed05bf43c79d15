// What becomes of URLs that the user has not set: they use TLS if their port has settings for it, and an image's peer port stays on
// localhost until there is a cluster.

extension TLSConfiguration {
    /// Without a certificate, the start then fails and names the missing flags.
    fileprivate var asksForTLS: Bool { autoTLS || clientCertAuth || ![certFile, keyFile, trustedCAFile].allSatisfy(\.isEmpty) }
}

extension ServerConfiguration {
    /// The settings that say that there are other members, or will be.
    private static let clusterFlags: [String] = ["initial-cluster", "initial-cluster-state", "initial-advertise-peer-urls"]

    /// Whether the user has set a flag, also in a file, whose keys may have any case.
    func isSet(_ flag: String) -> Bool { explicitlySet.contains { $0.lowercased() == flag } }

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
        guard !isSet("listen-peer-urls"), !Self.clusterFlags.contains(where: isSet), !discovers,
            listen.peerURLs.contains(where: \.hasAllAddresses)
        else { return }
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

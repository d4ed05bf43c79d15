// Refuses checks of certificates that a port with a self-signed certificate could not make. Go's etcd drops them, and accepts everybody.

extension ServerConfiguration {
    func checkSelfSignedCertificates() throws(ConfigurationError) {
        let (client, peer): (TLSConfiguration, TLSConfiguration) = (security.client, security.peer)
        let clientURLs: [EndpointURL] = listen.clientURLs + listen.clientHTTPURLs + listen.metricsURLs
        if client.verifiesBesideSelfSigned(clientURLs), client.trustedCAFile.isEmpty {
            throw ConfigurationError(
                "--auto-tls makes no authority for the certificates of clients: add --trusted-ca-file, or remove --client-cert-auth and "
                    + "the other checks of clients to accept everybody")
        }
        // Without a certificate for dialling, members would show each other the self-signed ones.
        if peer.verifiesBesideSelfSigned(listen.peerURLs), peer.trustedCAFile.isEmpty || peer.clientCertFile.isEmpty {
            throw ConfigurationError(
                "no member can verify the certificates of --peer-auto-tls: use --peer-cert-file and --peer-key-file instead, or remove "
                    + "--peer-client-cert-auth, --peer-trusted-ca-file and the other checks of members to accept everybody")
        }
    }
}

extension TLSConfiguration {
    /// Whether the port makes its own certificate, and is asked to check those of others.
    fileprivate func verifiesBesideSelfSigned(_ urls: [EndpointURL]) -> Bool {
        guard autoTLS, certFile.isEmpty, keyFile.isEmpty, urls.contains(where: \.isTLS) else { return false }
        return clientCertAuth || !trustedCAFile.isEmpty || !crlFile.isEmpty || !allowedCommonNames.isEmpty || !allowedHostnames.isEmpty
    }
}

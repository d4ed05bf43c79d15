// TLS of the listening ports: the code that client and peer ports share, and the settings of the client port.

import EtcdBase
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import NIOCore

extension EtcdServer {
    /// The certificate and key files of one port. Creates them if `--auto-tls` or `--peer-auto-tls` is set.
    /// - Parameters:
    ///   - port: "client" or "peer".
    ///   - urls: where the port listens.
    ///   - others: further URLs that need the certificate if they use TLS. A generated certificate is valid for all their hosts.
    ///   - flags: the names of the flags for certificate and key, for error messages.
    /// - Returns: nil if no certificate is configured.
    func certificates(
        _ configured: TLSConfiguration, port: String, urls: [EndpointURL], others: [EndpointURL] = [], flags: String
    ) throws -> (files: TLSConfiguration, areSelfMade: Bool)? {
        var tls = configured
        var areSelfMade = false
        if tls.autoTLS, tls.certFile.isEmpty, tls.keyFile.isEmpty, configuration.security.selfSignedCertValidityYears == 0 {
            let reason = "selfSignedCertValidity is invalid,it should be greater than 0"
            logger.warn("cannot generate cert", [.error(reason)])
            throw ServerStartError(description: reason, message: "failed to get \(port) self-signed certs")
        }
        if tls.autoTLS, tls.certFile.isEmpty, tls.keyFile.isEmpty {
            let secure = (urls + others).filter(\.isTLS)
            guard !secure.isEmpty else { return nil }
            // The URL of a Unix socket may have no host. Clients then expect the name `localhost`.
            let hosts = secure.map { $0.host.isEmpty ? "localhost" : $0.host }
            let made = try SelfSignedCertificate.files(
                in: configuration.dataDirectory + "/fixtures/" + port, hosts: hosts,
                validYears: configuration.security.selfSignedCertValidityYears)
            (tls.certFile, tls.keyFile) = (made.certificate, made.key)
            areSelfMade = true
            if made.areNew {
                logger.info("created cert file", [.string("path", made.certificate)])
                logger.info("created key file", [.string("path", made.key)])
            }
        }
        if tls.certFile.isEmpty != tls.keyFile.isEmpty {
            throw ServerStartError(
                description: "KeyFile and CertFile must both be present[key: \(tls.keyFile), cert: \(tls.certFile)]")
        }
        guard !tls.certFile.isEmpty else {
            if port == "client", configuration.listen.metricsURLs.contains(where: \.isTLS) {
                throw ServerStartError(description: "client TLS key/cert (\(flags)) must be provided for metrics secure url")
            }
            for url in urls + others where url.isTLS {
                throw ServerStartError(
                    description: "TLS key/cert (\(flags)) must be provided for \(port) url \(url) with HTTPS scheme")
            }
            return nil
        }
        if !areSelfMade { warnAboutCertificates(tls, isPeer: port == "peer") }
        watch(tls, isPeer: port == "peer", isSelfMade: areSelfMade)
        return (tls, areSelfMade)
    }

    private func watch(_ tls: TLSConfiguration, isPeer: Bool, isSelfMade: Bool) {
        let prefix = isPeer ? "peer-" : ""
        let peerURLs = configuration.listen.advertisePeerURLs.filter(\.isTLS)
        var settings = listening(tls)
        let files = CertificateWatch(
            accepting: settings, isVerified: !isSelfMade && !(isPeer && peerURLs.isEmpty),
            peerHosts: isPeer ? peerURLs.filter { !$0.isSocket }.map(\.hostname) : nil, alsoDials: isPeer && tls.clientCertFile.isEmpty)
        watchedCertificates.append(
            WatchedCertificate(
                flag: prefix + (isSelfMade ? "auto-tls" : "cert-file"), trustedFlag: prefix + "trusted-ca-file", files: files))
        guard isPeer, !tls.clientCertFile.isEmpty else { return }
        (settings.certificateFile, settings.keyFile) = (tls.clientCertFile, tls.clientKeyFile.isEmpty ? tls.keyFile : tls.clientKeyFile)
        watchedCertificates.append(
            WatchedCertificate(flag: "peer-client-cert-file", trustedFlag: nil, files: CertificateWatch(dialing: settings)))
    }

    /// Says why clients or other members will refuse this member's certificates. The member starts all the same, because they may
    /// dial it under other names, or verify nothing.
    private func warnAboutCertificates(_ tls: TLSConfiguration, isPeer: Bool) {
        let advertised = isPeer ? configuration.listen.advertisePeerURLs : configuration.listen.advertiseClientURLs
        let hosts = advertised.filter { $0.isTLS && !$0.isSocket }.map(\.hostname)
        var uses: [(path: String, hosts: [String]?)] = [(tls.certFile, hosts)]
        if isPeer, tls.clientCertAuth || !tls.trustedCAFile.isEmpty {
            uses.append((tls.clientCertFile.isEmpty ? tls.certFile : tls.clientCertFile, nil))
        }
        var said: Set<[String]> = []
        for (path, hosts) in uses {
            for fault in CertificateFile.faults(path: path, hosts: hosts, trustedFile: tls.trustedCAFile)
            where said.insert([path, fault]).inserted {
                logger.warn("others may refuse this certificate", [.string("path", path), .error(fault)])
            }
        }
        for (path, isTrusted) in [(tls.certFile, false), (tls.trustedCAFile, true)] {
            for omission in CertificateFile.omissions(path: path, isTrusted: isTrusted) {
                logger.warn("ignored a part of a certificate file", [.string("path", path), .error(omission)])
            }
        }
    }

    /// The TLS settings of a listening port that uses the files in `tls`.
    func listening(_ tls: TLSConfiguration) -> TLSSettings {
        let security = configuration.security
        return TLSSettings(
            certificateFile: tls.certFile, keyFile: tls.keyFile, trustedCAFile: tls.trustedCAFile,
            requiresClientCertificate: tls.clientCertAuth, revocationListFile: tls.crlFile,
            allowed: AllowedNames(tls),
            cipherSuites: security.cipherSuites, minimumVersionIs13: security.tlsMinVersion == .tls13,
            maximumVersionIs12: security.tlsMaxVersion == .tls12)
    }

    /// The TLS settings of the client ports; nil if none of them uses TLS.
    func clientTLSSettings() throws -> TLSSettings? {
        let listen = configuration.listen
        let configured = configuration.security.client
        for url in listen.clientURLs + listen.clientHTTPURLs where !url.isTLS {
            if !configured.certFile.isEmpty || !configured.keyFile.isEmpty {
                logger.warn(
                    "scheme is http or unix while key and cert files are present; ignoring key and cert files",
                    [.string("client-url", url.description)])
            }
            if configured.clientCertAuth {
                logger.warn(
                    "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
                    [.string("client-url", url.description)])
            }
        }
        // Certificate files are read only if a port uses TLS. Otherwise, missing files are no error.
        guard configured.autoTLS || (listen.clientURLs + listen.clientHTTPURLs + listen.metricsURLs).contains(where: \.isTLS)
        else { return nil }
        guard
            let (tls, _) = try certificates(
                configuration.security.client, port: "client", urls: listen.clientURLs,
                others: listen.clientHTTPURLs + listen.metricsURLs,
                flags: "--cert-file, --key-file")
        else { return nil }
        return listening(tls)
    }
}

extension AllowedNames {
    init(_ tls: TLSConfiguration) { self.init(commonNames: tls.allowedCommonNames, hosts: tls.allowedHostnames) }
}

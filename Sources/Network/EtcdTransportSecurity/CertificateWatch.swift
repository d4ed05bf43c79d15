// Tries the certificate files of a port as the next connection or start would, and reads when they stop being valid.

import EtcdCertificates

/// Reads sound files again only if they have changed. It blocks.
package struct CertificateWatch: Sendable {
    private let settings: TLSSettings
    private let usages: [ChainVerifier.Usage]
    private let peerHosts: [String]?
    private var stamps: [FileStamp?] = []
    /// In seconds since 1970; nil if there is no such file, or it cannot be read.
    package private(set) var certificateEnd: Int64?, authorityEnd: Int64?
    package private(set) var loadError: String?
    /// Why the other side would refuse the certificate.
    package private(set) var refusal: String?

    /// - Parameters:
    ///   - usages: the sides of a connection on which the certificate is verified.
    ///   - peerHosts: those that other members dial, which are taken to have the same settings. Nil for the client port, because
    ///     clients may trust any authority, and dial any name.
    private init(_ settings: TLSSettings, usages: [ChainVerifier.Usage], peerHosts: [String]?) {
        (self.settings, self.usages, self.peerHosts) = (settings, usages, peerHosts)
    }

    package mutating func update(now: Int64) {
        let paths: [String] = [settings.certificateFile, settings.keyFile, settings.trustedCAFile, settings.revocationListFile]
        let current: [FileStamp?] = paths.map(FileStamp.init(path:))
        // When an authority has expired, the next one counts.
        guard current != stamps || loadError != nil || refusal != nil || authorityEnd.map({ $0 < now }) == true else { return }
        (stamps, loadError, refusal, authorityEnd) = (current, nil, nil, nil)
        let encoded: [[UInt8]] = (try? TLSIdentity.certificates(path: settings.certificateFile)) ?? []
        let chain: [ParsedCertificate] = encoded.compactMap { try? ParsedCertificate($0) }
        certificateEnd = chain.map(\.notAfter).min()
        do {
            let anchors: TrustAnchors? = settings.trustedCAFile.isEmpty ? nil : try TrustAnchors(path: settings.trustedCAFile)
            authorityEnd = anchors?.firstEnd(now: now, issuing: chain.last)
            _ = try TLSIdentity(certificateFile: settings.certificateFile, keyFile: settings.keyFile)
            if settings.requestsCertificate { _ = try RevocationFile(settings.revocationListFile).serials() }
            refusal = usages.isEmpty ? nil : refusal(anchors, now: now)
        } catch {
            loadError = "\(error)"
        }
    }

    private func refusal(_ anchors: TrustAnchors?, now: Int64) -> String? {
        do {
            let examination: CertificateExamination = try CertificateExamination(path: settings.certificateFile, usages: usages)
            try examination.checkDates(now: now)
            try examination.checkUsage()
            guard let peerHosts else { return nil }
            for host in peerHosts { try examination.leaf.check(host: host) }
            if let anchors { try examination.verify(anchors, now: now) }
            if usages.contains(.client) { try examination.check(revocationListFile: settings.revocationListFile) }
            return nil
        } catch {
            return "\(error)"
        }
    }
}

extension CertificateWatch {
    /// The files with which a port accepts connections.
    /// - Parameter alsoDials: whether a peer port presents the same certificate as a client.
    package init(accepting settings: TLSSettings, isVerified: Bool, peerHosts: [String]?, alsoDials: Bool) {
        let usages: [ChainVerifier.Usage] = alsoDials && settings.requestsCertificate ? [.server, .client] : [.server]
        self.init(settings, usages: isVerified ? usages : [], peerHosts: peerHosts)
    }

    /// The files with which a member only dials the others.
    package init(dialing settings: TLSSettings) {
        self.init(settings, usages: settings.requestsCertificate ? [.client] : [], peerHosts: [])
    }
}

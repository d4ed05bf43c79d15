// Reads when the certificate files of a port stop being valid.

import EtcdCertificates

/// Reads the files again only if they have changed. It blocks.
package struct CertificateEnds: Sendable {
    private let path: String, trustedPath: String
    private var stamps: [FileStamp?] = []
    /// In seconds since 1970; nil if there is no such file, or it cannot be read.
    package private(set) var certificate: Int64?, authority: Int64?

    /// - Parameter trustedPath: empty if there is none.
    package init(path: String, trustedPath: String) { (self.path, self.trustedPath) = (path, trustedPath) }

    package mutating func update(now: Int64) {
        let current: [FileStamp?] = [path, trustedPath].map(FileStamp.init(path:))
        // When an authority has expired, the next one counts.
        guard current != stamps || authority.map({ $0 < now }) == true else { return }
        stamps = current
        let chain: [ParsedCertificate] = ((try? TLSIdentity.certificates(path: path)) ?? []).compactMap { try? ParsedCertificate($0) }
        certificate = chain.map(\.notAfter).min()
        authority = trustedPath.isEmpty ? nil : (try? TrustAnchors(path: trustedPath))?.firstEnd(now: now, issuing: chain.last)
    }
}

// Reads what a member or a proxy needs to know about its own certificate files.

import EtcdCertificates
import FoundationEssentials

package enum CertificateFile {
    /// The common name of the first certificate in a file; empty if it has none.
    /// - Throws: ``TLSError`` if there is no certificate to read.
    package static func commonName(path: String) throws(TLSError) -> String {
        do {
            return try ParsedCertificate(TLSIdentity.certificates(path: path)[0]).commonName
        } catch {
            throw TLSError("failed to load the certificate \(path): \(error)")
        }
    }

    /// Why others would refuse the certificate in a file. Files that cannot be read have no faults here, because loading them fails.
    /// - Parameters:
    ///   - hosts: the hosts under which others dial a server; nil for the certificate of a client.
    ///   - trustedFile: a file that others may trust; empty if none is known.
    package static func faults(path: String, hosts: [String]?, trustedFile: String) -> [String] {
        CertificateReview.faults(
            (try? TLSIdentity.certificates(path: path)) ?? [], usage: hosts == nil ? .client : .server, hosts: hosts ?? [],
            anchors: trustedFile.isEmpty ? nil : try? TrustAnchors(path: trustedFile), now: Int64(Date().timeIntervalSince1970))
    }

    /// A sentence for each block of a file that is left out.
    package static func omissions(path: String, isTrusted: Bool) -> [String] {
        if path.isEmpty { return [] }
        return (isTrusted ? try? TrustAnchors(path: path).omissions : try? PEMFile(path: path).damage) ?? []
    }
}

// Finds out in advance why others would refuse a certificate, for the log of a member's start and for `etcdctl check upgrade`.

import EtcdGoCompatibility

package enum CertificateReview {
    /// - Parameters:
    ///   - presented: the certificate and those that are sent with it, in DER.
    ///   - hosts: the hosts under which others dial the certificate's owner.
    ///   - anchors: certificates that others may trust. It is no fault if the issuer is missing there, because they may trust more.
    ///   - now: seconds since 1970.
    /// - Returns: a sentence for each fault.
    package static func faults(
        _ presented: [[UInt8]], usage: ChainVerifier.Usage, hosts: [String], anchors: TrustAnchors?, now: Int64
    ) -> [String] {
        let certificates: [ParsedCertificate]
        do {
            certificates = try presented.map { try ParsedCertificate($0) }
        } catch {
            return ["\(error)"]
        }
        guard let leaf = certificates.first else { return [] }
        var faults = leaf.allowsSignatures ? [] : [tlsKeyUsageText]
        for host in Set(hosts).sorted() {
            do { try leaf.check(host: host) } catch { faults.append(error.description) }
        }
        func failure(_ anchors: TrustAnchors) -> CertificateError? {
            do { try ChainVerifier(anchors, usage: usage).verify(certificates, host: nil, now: now) } catch { return error }
            return nil
        }
        guard let found = failure(anchors ?? TrustAnchors([])) else { return faults }
        if found.kind != .missingIssuer { return faults + [found.description] }
        // Some faults show without the issuer.
        let own = failure(TrustAnchors([leaf])) ?? (leaf.isSelfIssued ? nil : leaf.signature.refusal)
        return faults + (own.map { [$0.description] } ?? [])
    }
}

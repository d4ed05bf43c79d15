// The findings about a certificate file that a member uses, and about the other files of the same port.

import EtcdBase
import EtcdCondition
import EtcdGoCompatibility
import EtcdTransportSecurity

struct WatchedCertificate: Sendable {
    let flag: String
    /// Nil if another certificate of the port reports on the authorities.
    let trustedFlag: String?
    var files: CertificateWatch

    var expiries: [CertificateExpiry] {
        let own: CertificateExpiry? = files.certificateEnd.map { CertificateExpiry(flag: flag, isAuthority: false, end: $0) }
        guard let trustedFlag, let end = files.authorityEnd else { return [own].compactMap(\.self) }
        return [own, CertificateExpiry(flag: trustedFlag, isAuthority: true, end: end)].compactMap(\.self)
    }

    func findings(now: Int64) -> [Finding] {
        var found: [Finding] = expiries.compactMap { expiry in
            // Certificates may end after the year 2262, which the nanoseconds do not reach.
            let seconds: Int64 = max(0, min(expiry.end, Int64.max / 1_000_000_000))
            return expiry.finding(now: now, date: WallTime(unixNanoseconds: seconds * 1_000_000_000).description)
        }
        if let error = files.loadError {
            found.append(
                Finding(
                    .certificateUnusable, cause: "the certificate in --\(flag), its key, its CA file or its CRL cannot be loaded",
                    detail: error))
        } else if let error = files.refusal, !found.contains(where: { $0.code == .certificateExpired }) {
            found.append(Finding(.certificateRefused, cause: "others would refuse the certificate in --\(flag)", detail: error))
        }
        return found
    }
}

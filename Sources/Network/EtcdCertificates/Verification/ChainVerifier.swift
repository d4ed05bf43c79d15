// Decides whether a certificate is trusted, by the rules of Go's `crypto/x509`. Members, tools, proxies and the client library all
// use it, so that a certificate that works with Go's etcd works here, and no other.

import EtcdBase
import EtcdGoCompatibility

package struct ChainVerifier: Sendable {
    /// The side of a connection that presents a certificate, with the identifier of its extended key usage.
    package enum Usage: String, Sendable {
        case server = "1.3.6.1.5.5.7.3.1"
        case client = "1.3.6.1.5.5.7.3.2"
    }

    /// The most issuers that are tried for one handshake, as in Go. Anyone who can connect can send certificates, and the number of
    /// possible chains grows with the factorial of their number.
    package static let signaturesMax = 100
    /// Larger RSA keys are refused in a handshake, as in Go, because their signatures take long to verify.
    private static let rsaBitsMax = 8192
    private static let anyUsage = "2.5.29.37.0"

    package let anchors: TrustAnchors
    private let usage: Usage

    package init(_ anchors: TrustAnchors, usage: Usage) {
        self.anchors = anchors
        self.usage = usage
    }

    /// - Parameters:
    ///   - presented: the leaf, and then any other certificates in any order.
    ///   - host: the name or address that the leaf must be valid for; nil for any.
    ///   - now: seconds since 1970.
    /// - Returns: a valid chain from the leaf to an anchor.
    @discardableResult
    package func verify(
        _ presented: [ParsedCertificate], host: String?, now: Int64, signaturesMax: Int = ChainVerifier.signaturesMax
    ) throws(CertificateError) -> [ParsedCertificate] {
        guard let leaf = presented.first else { throw CertificateError("x509: no certificate was presented") }
        for certificate in presented {
            if case .rsa(let bits) = certificate.publicKey.kind, bits > Self.rsaBitsMax {
                throw CertificateError("x509: certificate contains an RSA key larger than \(Self.rsaBitsMax) bits")
            }
        }
        try leaf.checkAlone(now: now)
        if let host { try leaf.check(host: host) }
        if anchors.pool.contains(leaf.encoded) {
            try check(chain: [leaf])
            return [leaf]
        }
        var search = Search(verifier: self, intermediates: CertificatePool(presented.dropFirst()), now: now, signaturesLeft: signaturesMax)
        if let chain = try search.complete([leaf]) { return chain }
        throw search.chainFailure ?? search.issuerFailure
            ?? CertificateError("x509: certificate signed by unknown authority", kind: .missingIssuer)
    }

    /// The rules that need the whole chain.
    private func check(chain: [ParsedCertificate]) throws(CertificateError) {
        for (depth, certificate) in chain.enumerated() {
            let usages = certificate.extensions.extendedKeyUsages
            guard usages.isEmpty || usages.contains(usage.rawValue) || usages.contains(Self.anyUsage) else {
                throw CertificateError(
                    "x509: certificate specifies an incompatible key usage: the extendedKeyUsage of \(certificate.commonName.quoted) "
                        + "lacks \(usage == .server ? "serverAuth" : "clientAuth")")
            }
            for below in chain[..<depth] { try certificate.extensions.nameConstraints?.check(below.extensions.names) }
        }
        guard CertificatePolicies.areMet(by: chain) else { throw CertificateError("x509: no valid chains built: invalid policies") }
    }

    /// A depth-first search for a chain, which tries anchors before intermediate certificates.
    private struct Search {
        let verifier: ChainVerifier
        let intermediates: CertificatePool
        let now: Int64
        var signaturesLeft: Int
        /// Why the first complete chain and the first possible issuer were refused.
        var chainFailure: CertificateError?
        var issuerFailure: CertificateError?

        /// - Returns: nil if no valid chain begins with these certificates.
        /// - Throws: if the limit of signatures is reached.
        mutating func complete(_ chain: [ParsedCertificate]) throws(CertificateError) -> [ParsedCertificate]? {
            guard let last = chain.last else { return nil }
            for issuer in verifier.anchors.pool.possibleIssuers(of: last) {
                guard try accepts(issuer, of: last, in: chain, isAnchor: true) else { continue }
                do {
                    try verifier.check(chain: chain + [issuer])
                    return chain + [issuer]
                } catch {
                    chainFailure = chainFailure ?? error
                }
            }
            for issuer in intermediates.possibleIssuers(of: last) {
                guard try accepts(issuer, of: last, in: chain, isAnchor: false) else { continue }
                if let found = try complete(chain + [issuer]) { return found }
            }
            return nil
        }

        private mutating func accepts(
            _ issuer: ParsedCertificate, of last: ParsedCertificate, in chain: [ParsedCertificate], isAnchor: Bool
        ) throws(CertificateError) -> Bool {
            guard signaturesLeft > 0 else {
                throw CertificateError(
                    "x509: signature check attempts limit reached while verifying certificate chain", kind: .signatureLimit)
            }
            signaturesLeft -= 1
            // Authorities that have signed each other would form a loop.
            if chain.contains(where: issuer.hasSameSubject) { return false }
            do {
                try issuer.checkAsIssuer(intermediatesBelow: chain.count - 1, isAnchor: isAnchor)
                try last.signature.verify(with: issuer.publicKey)
                try issuer.checkAlone(now: now)
                return true
            } catch {
                let cause = "possibly because of \"\(error)\" while trying to verify candidate authority certificate"
                issuerFailure =
                    issuerFailure
                    ?? CertificateError("x509: certificate signed by unknown authority (\(cause) \(issuer.commonName.quoted))")
                return false
            }
        }
    }
}

extension ParsedCertificate {
    /// The rules for every certificate of a chain, also for its anchor.
    package func checkAlone(now: Int64) throws(CertificateError) {
        if let id = extensions.unhandledCritical { throw CertificateError("x509: unhandled critical extension \(id)") }
        guard now < notBefore || now > notAfter else { return }
        let limit = now < notBefore ? "before \(Self.text(notBefore))" : "after \(Self.text(notAfter))"
        throw CertificateError("x509: certificate has expired or is not yet valid: current time \(Self.text(now)) is \(limit)")
    }

    private static func text(_ seconds: Int64) -> String {
        let (nanoseconds, isOverflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        return isOverflow || seconds < 0 ? "\(seconds) seconds since 1970" : WallTime(unixNanoseconds: nanoseconds).description
    }

    fileprivate func checkAsIssuer(intermediatesBelow: Int, isAnchor: Bool) throws(CertificateError) {
        let refusal = "x509: invalid signature: parent certificate cannot sign this kind of certificate"
        // Before version 3, a certificate could not say that it is an authority. Go believes it of anchors.
        guard extensions.isAuthority ?? (isAnchor && !isVersion3) else { throw CertificateError("\(refusal): it is not a CA") }
        if let usage = extensions.keyUsage, usage != 0, usage & CertificateExtensions.keyCertSign == 0 {
            throw CertificateError("\(refusal): its keyUsage lacks keyCertSign")
        }
        if let limit = extensions.pathLengthMax, Int64(intermediatesBelow) > limit {
            throw CertificateError("x509: too many intermediates for path length constraint")
        }
    }

    fileprivate func hasSameSubject(_ other: ParsedCertificate) -> Bool {
        subject.encoded == other.subject.encoded && publicKey.encoded == other.publicKey.encoded
            && extensions.names.encoded == other.extensions.names.encoded
    }
}

// Judges a certificate outside of a handshake, for `etcdutl cert check`. It has no rules of its own: each step calls what `ServerTLS`,
// `ClientTLS` and `IdentityCheck` call. Unlike a handshake, it goes on after the first fault.

package import EtcdBase
package import EtcdCertificates
import EtcdGoCompatibility
import NIOCore
import NIOPosix

package struct CertificateExamination {
    private let path: String
    private let presented: [ParsedCertificate]
    private let usages: [ChainVerifier.Usage]

    package var leaf: ParsedCertificate { presented[0] }

    /// - Parameter usages: the sides of a connection on which the certificate is presented.
    /// - Throws: if the file has no certificate, or a malformed one.
    package init(path: String, usages: [ChainVerifier.Usage]) throws {
        self.path = path
        self.usages = usages
        presented = try TLSIdentity.certificates(path: path).map { try ParsedCertificate($0) }
    }

    package func check(keyFile: String) throws { _ = try TLSIdentity(certificateFile: path, keyFile: keyFile) }

    /// Checks what the certificate may be used for. It serves as its own anchor, at a time at which it is valid.
    package func checkUsage() throws {
        guard leaf.allowsSignatures else { throw TLSError(tlsKeyUsageText) }
        try verify(TrustAnchors([leaf]), now: leaf.notBefore)
    }

    /// - Parameter now: seconds since 1970.
    package func checkDates(now: Int64) throws { try leaf.checkAlone(now: now) }

    /// - Returns: the chain from the certificate to an anchor.
    @discardableResult
    package func verify(_ anchors: TrustAnchors, now: Int64) throws -> [ParsedCertificate] {
        try usages.map { try ChainVerifier(anchors, usage: $0).verify(presented, host: nil, now: now) }.last ?? []
    }

    package func check(revocationListFile: String) throws {
        if let revoked = try RevocationFile(revocationListFile).serials() { try IdentityCheck.check(presented, against: revoked) }
    }

    package func check(_ allowed: AllowedNames) throws { try allowed.check(leaf) }

    /// Checks the address from which a member connects to a peer port. Blocks while names are resolved.
    package func check(connectingFrom address: IPAddress) throws {
        guard let mismatch = IdentityCheck.mismatch(of: leaf, with: address) else { return }
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        if !mismatch.names.isEmpty, try loop.flatSubmit({ HostNames().isAddress(address, of: mismatch.names, on: loop) }).wait() { return }
        throw TLSError(mismatch.reason)
    }
}

// Tests which certificate chains are trusted.

import EtcdCertificates
import Foundation
import Testing
import X509

extension ChainVerifier {
    fileprivate func isTrusted(_ presented: [Certificate], after seconds: Int64 = 0) throws -> Bool {
        let parsed = try presented.map { try $0.parsed() }
        return (try? verify(parsed, host: nil, now: Int64(Date().timeIntervalSince1970) + seconds)) != nil
    }
}

@Suite struct ChainVerifierTests {
    private func makeVerifier(_ root: TestAuthority) throws -> ChainVerifier {
        ChainVerifier(TrustAnchors([try root.certificate.parsed()]), usage: .client)
    }

    @Test func chains() throws {
        let root = try TestAuthority("root")
        let middle = try TestAuthority("middle", below: root)
        let verifier = try makeVerifier(root)
        let direct = try root.issue("direct").certificate
        let client = try middle.issue("client").certificate
        #expect(try verifier.isTrusted([direct]))
        #expect(try verifier.isTrusted([client, middle.certificate]))
        #expect(try verifier.isTrusted([client, root.certificate, middle.certificate]), "in any order")
        #expect(try !verifier.isTrusted([client]), "with a gap")
        #expect(try !verifier.isTrusted([]))
        let other = try TestAuthority("other").issue("client").certificate
        #expect(try !verifier.isTrusted([other]))
        let impostor = try TestAuthority("root").issue("client").certificate
        #expect(try !verifier.isTrusted([impostor]), "of another authority by the same name")
    }

    @Test func everyTrustedCertificateIsAnAnchor() throws {
        let middle = try TestAuthority("middle", below: try TestAuthority("root"))
        let client = try middle.issue("client")
        #expect(try makeVerifier(middle).isTrusted([client.certificate]))
        let pinned = ChainVerifier(TrustAnchors([try client.certificate.parsed()]), usage: .client)
        #expect(try pinned.isTrusted([client.certificate]))
        #expect(try !pinned.isTrusted([client.certificate], after: 7200), "expired")
        let forged = try TestAuthority("client", key: client.key).issue("below").certificate
        #expect(try !pinned.isTrusted([forged]), "a pinned leaf vouches only for itself")
    }

    @Test func certificatesWithoutClientUsage() throws {
        let root = try TestAuthority("root")
        let verifier = try makeVerifier(root)
        let server = try root.issue("server", usages: [.serverAuth]).certificate
        #expect(try !verifier.isTrusted([server]))
        let all = try root.issue("all", usages: [.any]).certificate
        #expect(try verifier.isTrusted([all]))
        let client = try root.issue("client")
        let forged = try TestAuthority("client", key: client.key).issue("below").certificate
        #expect(try !verifier.isTrusted([forged, client.certificate]), "a client is no authority")
    }

    /// Each copy of this authority's certificate may be the issuer of each other copy, so there are 15! possible chains.
    @Test(.timeLimit(.minutes(3)))
    func manyCopiesOfOneCertificate() throws {
        let stranger = try TestAuthority("stranger")
        let copies = try (0..<15).map { number in
            try TestAuthority("stranger", below: stranger, key: stranger.key, host: "h\(number)").certificate
        }
        let client = try stranger.issue("client").certificate
        let verifier = try makeVerifier(try TestAuthority("root"))
        #expect(try !verifier.isTrusted([client] + copies))
    }
}

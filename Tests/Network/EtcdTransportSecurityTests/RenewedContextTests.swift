// Tests that a client uses renewed certificates for its new connections.

import Crypto
import EtcdCertificates
import SwiftASN1
import Testing
import X509

@testable import EtcdClient

@Suite struct RenewedContextTests {
    @Test("a renewed certificate is used as soon as its key is renewed, too")
    func renewal() throws {
        let folder = try TemporaryFolder()
        defer { folder.remove() }
        let authority = try TestAuthority("authority")
        let (old, new) = (try authority.issue("client"), try authority.issue("client"))
        let settings = TransportSecurity(
            trustedAuthorityFile: try folder.write("ca.pem", try authority.certificate.serializeAsPEM().pemString),
            certificateFile: try folder.write("cert.pem", try old.certificate.serializeAsPEM().pemString),
            keyFile: try folder.write("key.pem", old.key.pemRepresentation))
        let renewed = try RenewedContext(settings, protocols: [])
        let first = renewed.current
        #expect(renewed.current === first)
        _ = try folder.write("cert.pem", try new.certificate.serializeAsPEM().pemString)
        #expect(renewed.current === first, "the new certificate does not fit the old key")
        _ = try folder.write("key.pem", new.key.pemRepresentation)
        let second = renewed.current
        #expect(second !== first)
        #expect(renewed.current === second)
    }
}

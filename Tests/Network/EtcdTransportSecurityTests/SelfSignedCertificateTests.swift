import EtcdTransportSecurity
import Foundation
import SwiftASN1
import Testing
import X509

@Suite struct SelfSignedCertificateTests {
    @Test("a certificate is valid as soon as it is made", arguments: [0, 0.4, 0.5, 0.99])
    func beginning(fraction: Double) throws {
        let folder = NSTemporaryDirectory() + UUID().uuidString
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let second = Date(timeIntervalSince1970: 1_800_000_000)
        let files = try SelfSignedCertificate.files(in: folder, hosts: ["localhost"], validYears: 1, now: second + fraction)
        #expect(try Certificate(pemEncoded: String(contentsOfFile: files.certificate, encoding: .utf8)).notValidBefore == second)
    }
}

// Creates certificates for tests: authorities, the certificates that they issue, and their files.

import Crypto
import EtcdCertificates
import Foundation
import SwiftASN1
import X509

struct TestAuthority {
    let certificate: Certificate
    let key: P256.Signing.PrivateKey

    /// - Parameters:
    ///   - parent: the authority that issues the certificate; nil for a root.
    ///   - host: an alternative name, so that several certificates for the same key differ.
    init(_ name: String, below parent: TestAuthority? = nil, key: P256.Signing.PrivateKey = .init(), host: String? = nil) throws {
        let subject = try DistinguishedName { CommonName(name) }
        let names: [GeneralName] = host.map { [.dnsName($0)] } ?? []
        let extensions = try Certificate.Extensions {
            Critical(BasicConstraints.isCertificateAuthority(maxPathLength: nil))
            if !names.isEmpty { SubjectAlternativeNames(names) }
        }
        self.key = key
        certificate = try Self.sign(
            subject, key, extensions, issuer: parent?.certificate.subject ?? subject, issuerKey: parent?.key ?? key)
    }

    private static func sign(
        _ subject: DistinguishedName, _ key: P256.Signing.PrivateKey, _ extensions: Certificate.Extensions,
        issuer: DistinguishedName, issuerKey: P256.Signing.PrivateKey
    ) throws -> Certificate {
        let now = Date()
        return try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: Certificate.PublicKey(key.publicKey),
            notValidBefore: now.addingTimeInterval(-60), notValidAfter: now.addingTimeInterval(3600), issuer: issuer,
            subject: subject, signatureAlgorithm: .ecdsaWithSHA256, extensions: extensions,
            issuerPrivateKey: Certificate.PrivateKey(issuerKey))
    }

    func issue(
        _ name: String, names: [GeneralName] = [], usages: [ExtendedKeyUsage.Usage] = [.clientAuth, .serverAuth]
    ) throws -> (certificate: Certificate, key: P256.Signing.PrivateKey) {
        let own = P256.Signing.PrivateKey()
        let extensions = try Certificate.Extensions {
            try ExtendedKeyUsage(usages)
            if !names.isEmpty { SubjectAlternativeNames(names) }
        }
        let subject = try DistinguishedName { CommonName(name) }
        return (try Self.sign(subject, own, extensions, issuer: certificate.subject, issuerKey: key), own)
    }
}

extension Certificate {
    /// The certificate as the verifier reads it.
    func parsed() throws -> ParsedCertificate { try ParsedCertificate(try serializeAsPEM().derBytes) }
}

/// A folder for the files of one test.
struct TemporaryFolder {
    let path = FileManager.default.temporaryDirectory.appendingPathComponent("tls-\(UUID().uuidString)").path

    init() throws { try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true) }

    func remove() { try? FileManager.default.removeItem(atPath: path) }

    /// - Returns: the file's path.
    func write(_ name: String, _ text: String) throws -> String {
        let file = path + "/" + name
        try text.write(toFile: file, atomically: true, encoding: .utf8)
        return file
    }
}

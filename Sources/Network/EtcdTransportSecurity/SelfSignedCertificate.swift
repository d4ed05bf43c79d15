// Certificates that a member makes for itself (`--auto-tls`). They allow encryption, but prove no identity.

import Crypto
import EtcdBase
import EtcdFileIO
package import FoundationEssentials
import SwiftASN1
import X509

package enum SelfSignedCertificate {
    /// Creates `cert.pem` and `key.pem` in a directory, unless both exist.
    /// - Parameter hosts: the names and addresses that the certificate is valid for. They may include ports, which are ignored.
    /// - Returns: the paths, and whether they are new.
    package static func files(
        in directory: String, hosts: [String], validYears: UInt64, now: Date = Date()
    ) throws -> (certificate: String, key: String, areNew: Bool) {
        let (certificatePath, keyPath) = (directory + "/cert.pem", directory + "/key.pem")
        let disk = POSIXFileSystem()
        if try disk.exists(certificatePath), try disk.exists(keyPath) { return (certificatePath, keyPath, false) }
        try disk.createDirectory(directory, mode: 0o700)
        let (certificate, key) = try make(hosts: hosts, validYears: validYears, now: now)
        // An empty file after a power failure would stop every later start.
        for (path, text) in [(certificatePath, certificate), (keyPath, key)] { try disk.replaceContents(of: path, with: Bytes(text)) }
        return (certificatePath, keyPath, true)
    }

    private static func make(hosts: [String], validYears: UInt64, now: Date) throws -> (certificate: String, key: String) {
        let key = P521.Signing.PrivateKey()
        let name = try DistinguishedName { OrganizationName("etcd") }
        // swift-certificates rounds to the nearest second. If that were the next one, the first handshakes would fail.
        let now = Date(timeIntervalSince1970: now.timeIntervalSince1970.rounded(.down))
        let names: [GeneralName] = hosts.map { host in
            let bare = withoutPort(host)
            if let address = IPAddress(bare) { return .ipAddress(ASN1OctetString(contentBytes: address.bytes[...])) }
            return .dnsName(bare)
        }
        let certificate = try Certificate(
            version: .v3, serialNumber: Certificate.SerialNumber(), publicKey: Certificate.PublicKey(key.publicKey),
            notValidBefore: now, notValidAfter: now.addingTimeInterval(Double(max(1, validYears)) * 365 * 24 * 3600), issuer: name,
            subject: name, signatureAlgorithm: .ecdsaWithSHA512,
            extensions: try Certificate.Extensions {
                Critical(BasicConstraints.isCertificateAuthority(maxPathLength: nil))
                Critical(KeyUsage(digitalSignature: true, keyEncipherment: true, keyCertSign: true))
                try ExtendedKeyUsage([.serverAuth, .clientAuth])
                SubjectAlternativeNames(names)
            },
            issuerPrivateKey: Certificate.PrivateKey(key))
        return (try certificate.serializeAsPEM().pemString, key.pemRepresentation)
    }

    private static func withoutPort(_ host: String) -> String { HostPort(host)?.host ?? host }
}

// Makes certificate authorities, and issues the certificates of members and clients. All new keys are ECDSA with P-256, which every
// TLS library supports.

import Crypto
import CryptoExtras
import EtcdBase
import EtcdCertificates
import EtcdGoCompatibility
import FoundationEssentials
import SwiftASN1
import X509

/// A new certificate with its key, both in PEM.
struct IssuedCertificate {
    let certificate: String
    let key: String
    let parsed: ParsedCertificate

    fileprivate init(_ certificate: Certificate, _ key: P256.Signing.PrivateKey) throws {
        let document = try certificate.serializeAsPEM()
        self.certificate = document.pemString + "\n"
        self.key = key.pemRepresentation + "\n"
        parsed = try ParsedCertificate(document.derBytes)
    }
}

struct CertificateAuthority {
    /// Certificates are valid from an hour ago, because the clocks of other machines may be behind.
    private static let backdatingSeconds: Int64 = 3600
    /// The longest common name (RFC 5280, appendix A). OpenSSL does not make longer ones either.
    private static let nameLengthMax = 64

    private let path: String
    /// Read as members read it: swift-certificates refuses some that they accept.
    private let certificate: ParsedCertificate
    private let key: Certificate.PrivateKey
    /// The certificates of the authority's file in DER, its own first.
    let encoded: [[UInt8]]
    let anchors: TrustAnchors

    /// Reads an authority, which other tools may have made.
    init(certificateFile: String, keyFile: String) throws {
        path = certificateFile
        encoded = try TLSIdentity.certificates(path: certificateFile)
        anchors = try TrustAnchors(path: certificateFile)
        let keys = try PEMFile(path: keyFile)
        guard let block = keys.privateKey else { throw TLSError("\(keyFile) has no private key: \(keys.summary)") }
        if block.isEncrypted { throw TLSError("\(keyFile): \(PEMFile.encryptedKeyText)") }
        do {
            certificate = try ParsedCertificate(encoded[0])
        } catch {
            throw TLSError("members would refuse the authority \(certificateFile): \(error)")
        }
        guard let key = Self.signingKey(block.bytes) else {
            throw TLSError("cannot sign with \(keyFile): it needs RSA (from 1024 bits, not only for PSS), P-256, P-384, P-521 or Ed25519")
        }
        guard key.publicKey.subjectPublicKeyInfoBytes == certificate.asIssuer.key else {
            throw TLSError("\(keyFile) is not the key of \(certificateFile)")
        }
        self.key = key
    }

    /// The label of a key's block does not say which format it has, because tools disagree about that.
    private static func signingKey(_ der: [UInt8]) -> Certificate.PrivateKey? {
        // This initializer accepts keys from 1024 bits, as members do.
        if let key = try? _RSA.Signing.PrivateKey(unsafeDERRepresentation: der) { return Certificate.PrivateKey(key) }
        return ["PRIVATE KEY", "EC PRIVATE KEY"].lazy
            .compactMap { try? Certificate.PrivateKey(pemDocument: PEMDocument(type: $0, derBytes: der)) }.first
    }

    /// Makes a root that can issue certificates, but no further authorities.
    /// - Parameter now: seconds since 1970.
    static func make(name: String, days: Int64, now: Int64) throws -> IssuedCertificate {
        let key = P256.Signing.PrivateKey()
        let publicKey = Certificate.PublicKey(key.publicKey)
        let identifier = SubjectKeyIdentifier(hash: publicKey)
        // The suffix tells an authority from its successor in messages.
        let suffix = identifier.keyIdentifier.prefix(4).hexDigits
        let subject = try DistinguishedName { CommonName("\(name) \(suffix)") }
        let certificate = try Certificate(
            version: .v3, serialNumber: serialNumber(), publicKey: publicKey, notValidBefore: date(now - backdatingSeconds),
            notValidAfter: date(now + days * 86400), issuer: subject, subject: subject,
            extensions: try Certificate.Extensions {
                Critical(BasicConstraints.isCertificateAuthority(maxPathLength: 0))
                Critical(KeyUsage(keyCertSign: true, cRLSign: true))
                identifier
            },
            issuerPrivateKey: Certificate.PrivateKey(key))
        return try IssuedCertificate(certificate, key)
    }

    /// Issues a certificate that ends no later than the authority.
    /// - Parameters:
    ///   - hosts: empty for a client. A certificate with hosts is for servers and for clients: a member connects to its peers with it,
    ///     and Go's etcd also to its own client port, for the JSON gateway.
    ///   - now: seconds since 1970.
    /// - Throws: if a member would refuse the result, for example because the authority has expired.
    func issue(name: String, hosts: [CertificateHost], days: Int64, now: Int64) throws -> IssuedCertificate {
        let scalars = name.unicodeScalars
        guard (1...Self.nameLengthMax).contains(scalars.count), !scalars.contains(where: { $0.properties.generalCategory == .control })
        else { throw TLSError("the name \(name.quoted) must have 1 to \(Self.nameLengthMax) characters, and no control characters") }
        guard certificate.notAfter > now else { throw TLSError("the authority \(path) has expired") }
        let own = P256.Signing.PrivateKey()
        let publicKey = Certificate.PublicKey(own.publicKey)
        var extensions = try Certificate.Extensions {
            Critical(BasicConstraints.notCertificateAuthority)
            Critical(KeyUsage(digitalSignature: true))
            try ExtendedKeyUsage(hosts.isEmpty ? [.clientAuth] : [.serverAuth, .clientAuth])
            SubjectKeyIdentifier(hash: publicKey)
        }
        if !certificate.asIssuer.keyID.isEmpty {
            try extensions.append(Certificate.Extension(AuthorityKeyIdentifier(keyIdentifier: certificate.asIssuer.keyID), critical: false))
        }
        if !hosts.isEmpty {
            let names: [GeneralName] = hosts.map { host in
                IPAddress(host.description).map { .ipAddress(ASN1OctetString(contentBytes: $0.bytes[...])) } ?? .dnsName(host.description)
            }
            try extensions.append(Certificate.Extension(SubjectAlternativeNames(names), critical: false))
        }
        let made = try Certificate(
            version: .v3, serialNumber: Self.serialNumber(), publicKey: publicKey, notValidBefore: Self.date(now - Self.backdatingSeconds),
            notValidAfter: Self.date(min(now + days * 86400, certificate.notAfter)),
            issuer: try DistinguishedName(derEncoded: DER.parse(certificate.asIssuer.name)),
            subject: try DistinguishedName { CommonName(name) }, extensions: extensions, issuerPrivateKey: key)
        let issued = try IssuedCertificate(made, own)
        for usage: ChainVerifier.Usage in hosts.isEmpty ? [.client] : [.server, .client] {
            do {
                try ChainVerifier(anchors, usage: usage).verify([issued.parsed], host: nil, now: now)
            } catch {
                throw TLSError("members would refuse this certificate from \(path): \(error)")
            }
        }
        return issued
    }

    /// The authority's certificates in PEM, without whatever else its file has, which may be its key.
    var text: String { encoded.map { PEMDocument(type: "CERTIFICATE", derBytes: $0).pemString + "\n" }.joined() }

    private static func date(_ seconds: Int64) -> Date { Date(timeIntervalSince1970: Double(seconds)) }

    /// The library's own numbers can exceed the 20 bytes that RFC 5280 allows.
    private static func serialNumber() -> Certificate.SerialNumber {
        Certificate.SerialNumber(bytes: (0..<16).map { _ in UInt8.random(in: 0...255) })
    }
}

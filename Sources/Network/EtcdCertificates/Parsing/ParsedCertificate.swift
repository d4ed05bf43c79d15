// Reads an X.509 certificate (RFC 5280, section 4.1), and refuses the ones that Go's `crypto/x509` refuses.
//
// swift-certificates cannot read certificates with RSA-PSS or with keys of 1024 bits, which Go accepts.

import SwiftASN1

package struct ParsedCertificate: Sendable {
    /// The name of a subject or an issuer. Names are equal only if their encodings are.
    struct Name: Sendable {
        let encoded: ArraySlice<UInt8>
        /// The last common name; empty if there is none.
        private(set) var commonName = ""

        init(_ element: DERElement) throws {
            encoded = element.encoded
            for part in try element.children() {
                for attribute in try part.children(.set) {
                    var fields = try attribute.children()
                    let (type, value) = (try fields.next().objectID(), try fields.next().text())
                    if type == "2.5.4.3" { commonName = value }
                }
            }
        }
    }

    package let encoded: [UInt8]
    /// Big-endian, without leading zeros.
    package let serialNumber: [UInt8]
    /// The first and the last second in which the certificate is valid, since 1970.
    package let notBefore: Int64, notAfter: Int64
    let isVersion3: Bool
    let issuer: Name, subject: Name
    let publicKey: SubjectKey
    let extensions: CertificateExtensions
    let signature: CertificateSignature

    package var commonName: String { subject.commonName }
    var isSelfIssued: Bool { issuer.encoded == subject.encoded }
    package var issuerName: String { issuer.commonName }
    /// What an authority needs to issue certificates: its name in DER, its key's identifier (empty if it has none), and its public key.
    package var asIssuer: (name: ArraySlice<UInt8>, keyID: ArraySlice<UInt8>, key: ArraySlice<UInt8>) {
        (subject.encoded, extensions.subjectKeyID, publicKey.bytes)
    }

    /// Whether the certificate looks like those of `--auto-tls`, which are their own issuers and have no common name.
    package var isSelfMade: Bool { isSelfIssued && commonName.isEmpty }

    /// Whether the key may sign a handshake. Go does not ask, but BoringSSL does.
    package var allowsSignatures: Bool { extensions.keyUsage.map { $0 & CertificateExtensions.digitalSignature != 0 } ?? true }

    package init(_ der: [UInt8]) throws(CertificateError) {
        self = try parsing("certificate") { try ParsedCertificate(DERElement(der[...]), encoded: der) }
    }

    private init(_ element: DERElement, encoded: [UInt8]) throws {
        self.encoded = encoded
        var outer = try element.children()
        let signed = try outer.next()
        var fields = try signed.children()
        let version = try fields.next(if: .constructed(0))?.inner(.constructed(0)).integer() ?? 0
        guard (0...2).contains(version) else { throw CertificateError("x509: invalid version") }
        isVersion3 = version == 2
        let serial = try parsing("serial number") { try fields.next().integerBytes() }
        if serial.isNegative { throw CertificateError("x509: negative serial number") }
        serialNumber = Array(serial.drop { $0 == 0 })
        let algorithm = try fields.next()
        guard try outer.next().encoded == algorithm.encoded else {
            throw CertificateError("x509: inner and outer signature algorithm identifiers don't match")
        }
        signature = try parsing("signature") { try CertificateSignature(algorithm, value: outer.next(), signed: signed.encoded) }
        issuer = try parsing("issuer") { try Name(fields.next()) }
        (notBefore, notAfter) = try parsing("validity") {
            var times = try fields.next().children()
            return (try times.next().time(), try times.next().time())
        }
        subject = try parsing("subject") { try Name(fields.next()) }
        publicKey = try parsing("public key") { try SubjectKey(fields.next()) }
        // The unique identifiers of issuer and subject have no meaning.
        _ = (fields.next(if: .primitive(1)), fields.next(if: .primitive(2)))
        let list = version == 2 ? fields.next(if: .constructed(3)) : nil
        extensions = try parsing("extensions") { try CertificateExtensions(list?.inner(.constructed(3)).children() ?? []) }
    }

    /// The public key of a certificate that only serves as its container, and so need not follow any other rule.
    /// - Returns: the `SubjectPublicKeyInfo`; nil if the bytes are not a certificate.
    package static func publicKeyInfo(in der: [UInt8]) -> [UInt8]? {
        guard var fields = try? DERElement(der[...]).inner(.sequence).children() else { return nil }
        _ = fields.next(if: .constructed(0))
        return fields.dropFirst(5).first.map { Array($0.encoded) }
    }
}

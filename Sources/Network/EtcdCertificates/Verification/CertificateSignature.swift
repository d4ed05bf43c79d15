// The keys and signatures of certificates, with the algorithms that Go accepts. swift-crypto does the arithmetic.

import Crypto
import CryptoExtras
import SwiftASN1

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The public key of a certificate's subject.
struct SubjectKey: Sendable {
    enum Kind: Sendable, Equatable {
        case rsa(bits: Int)
        case p256, p384, p521, ed25519
        /// A key that may be in a certificate, but verifies nothing.
        case unsupported
    }

    /// The whole `SubjectPublicKeyInfo`.
    let encoded: ArraySlice<UInt8>
    let kind: Kind
    let bytes: ArraySlice<UInt8>

    /// The curves by their identifiers, with the size of an uncompressed point. swift-crypto lacks the first, P-224.
    private static let curves: [String: (kind: Kind, pointBytes: Int)] = [
        "1.3.132.0.33": (.unsupported, 57), "1.2.840.10045.3.1.7": (.p256, 65), "1.3.132.0.34": (.p384, 97), "1.3.132.0.35": (.p521, 133),
    ]

    init(_ element: DERElement) throws {
        encoded = element.encoded
        var fields = try element.children()
        var algorithm = try fields.next().children()
        let key = try fields.next().bits()
        guard key.paddingBits == 0 else { throw MalformedElement() }
        bytes = key.bytes
        switch try algorithm.next().objectID() {
        case "1.2.840.113549.1.1.1":
            guard algorithm.first?.tag == .null else { throw CertificateError("x509: RSA key missing NULL parameters") }
            var numbers = try DERElement(key.bytes).children()
            let modulus = try numbers.next().integerBytes()
            let digits = modulus.drop { $0 == 0 }
            guard !modulus.isNegative, let first = digits.first, try numbers.next().integer() > 0 else { throw MalformedElement() }
            kind = .rsa(bits: digits.count * 8 - first.leadingZeroBitCount)
        case "1.2.840.10045.2.1":
            guard let id = try? algorithm.next().objectID(), let curve = Self.curves[id] else {
                throw CertificateError("x509: unsupported elliptic curve")
            }
            guard key.bytes.first == 4, key.bytes.count == curve.pointBytes else { throw MalformedElement() }
            kind = curve.kind
        case "1.3.101.112":
            guard algorithm.isEmpty, key.bytes.count == 32 else { throw MalformedElement() }
            kind = .ed25519
        default: kind = .unsupported
        }
    }
}

struct CertificateSignature: Sendable {
    private enum Scheme { case pkcs1, pss, ecdsa, ed25519 }

    private enum Algorithm {
        /// With a hash of the SHA-2 family of this size.
        case supported(Scheme, hashBytes: Int)
        case refused(String)
    }

    private let algorithm: Algorithm
    private let value: ArraySlice<UInt8>
    private let signed: ArraySlice<UInt8>

    private static let algorithms: [String: Algorithm] = [
        "1.2.840.113549.1.1.11": .supported(.pkcs1, hashBytes: 32), "1.2.840.113549.1.1.12": .supported(.pkcs1, hashBytes: 48),
        "1.2.840.113549.1.1.13": .supported(.pkcs1, hashBytes: 64), "1.2.840.10045.4.3.2": .supported(.ecdsa, hashBytes: 32),
        "1.2.840.10045.4.3.3": .supported(.ecdsa, hashBytes: 48), "1.2.840.10045.4.3.4": .supported(.ecdsa, hashBytes: 64),
        "1.2.840.113549.1.1.4": .refused("insecure algorithm MD5-RSA"), "1.2.840.113549.1.1.5": .refused("insecure algorithm SHA1-RSA"),
        "1.3.14.3.2.29": .refused("insecure algorithm SHA1-RSA"), "1.2.840.10045.4.1": .refused("insecure algorithm ECDSA-SHA1"),
    ]
    private static let hashBytes = ["2.16.840.1.101.3.4.2.1": 32, "2.16.840.1.101.3.4.2.2": 48, "2.16.840.1.101.3.4.2.3": 64]

    init(_ identifier: DERElement, value: DERElement, signed: ArraySlice<UInt8>) throws {
        let bits = try value.bits()
        // No algorithm has signatures with a part of a byte.
        self.value = bits.paddingBits == 0 ? bits.bytes : []
        self.signed = signed
        var fields = try identifier.children()
        switch try fields.next().objectID() {
        case "1.3.101.112" where fields.isEmpty: algorithm = .supported(.ed25519, hashBytes: 64)
        case "1.2.840.113549.1.1.10":
            algorithm =
                (try? Self.pss(fields.next())) ?? .refused("RSA-PSS needs SHA-256, SHA-384 or SHA-512, and a salt as long as the hash")
        case let id: algorithm = Self.algorithms[id] ?? .refused("algorithm unimplemented: \(id)")
        }
    }

    /// Reads `RSASSA-PSS-params` (RFC 4055, section 3.1). Go accepts them if one hash serves everywhere.
    private static func pss(_ parameters: DERElement) throws -> Algorithm {
        func size(ofHash element: DERElement) throws -> Int {
            var fields = try element.children()
            guard let size = hashBytes[try fields.next().objectID()], fields.allSatisfy({ $0.tag == .null }) else {
                throw MalformedElement()
            }
            return size
        }
        var fields = try parameters.children()
        let hash = try size(ofHash: fields.next().inner(.constructed(0)))
        var mask = try fields.next().inner(.constructed(1)).children()
        guard try mask.next().objectID() == "1.2.840.113549.1.1.8", try size(ofHash: mask.next()) == hash,
            try fields.next().inner(.constructed(2)).integer() == Int64(hash),
            try (fields.next(if: .constructed(3))?.inner(.constructed(3)).integer() ?? 1) == 1
        else { throw MalformedElement() }
        return .supported(.pss, hashBytes: hash)
    }

    /// Why no key can verify the signature; nil if its algorithm is accepted.
    var refusal: CertificateError? {
        guard case .refused(let reason) = algorithm else { return nil }
        return CertificateError("x509: cannot verify signature: \(reason)")
    }

    func verify(with key: SubjectKey) throws(CertificateError) {
        if let refusal { throw refusal }
        if key.kind == .unsupported { throw CertificateError("x509: cannot verify signature: the issuer's type of key is unsupported") }
        guard (try? isValid(key)) == true else { throw CertificateError("x509: the signature is not from this issuer's key") }
    }

    private func isValid(_ key: SubjectKey) throws -> Bool {
        switch algorithm {
        case .supported(.ed25519, _):
            guard key.kind == .ed25519 else { return false }
            return try Curve25519.Signing.PublicKey(rawRepresentation: Array(key.bytes)).isValidSignature(Array(value), for: Array(signed))
        case .supported(let scheme, 32): return try isValid(key, scheme, SHA256.hash(data: Array(signed)))
        case .supported(let scheme, 48): return try isValid(key, scheme, SHA384.hash(data: Array(signed)))
        case .supported(let scheme, 64): return try isValid(key, scheme, SHA512.hash(data: Array(signed)))
        default: return false
        }
    }

    private func isValid(_ key: SubjectKey, _ scheme: Scheme, _ digest: some Digest) throws -> Bool {
        let (point, value) = (Array(key.bytes), Array(value))
        switch (key.kind, scheme) {
        case (.rsa, .pkcs1), (.rsa, .pss):
            // This initializer accepts keys from 1024 bits, as Go does.
            return try _RSA.Signing.PublicKey(unsafeDERRepresentation: Array(key.encoded)).isValidSignature(
                _RSA.Signing.RSASignature(rawRepresentation: value), for: digest, padding: scheme == .pss ? .PSS : .insecurePKCS1v1_5)
        case (.p256, .ecdsa):
            return try P256.Signing.PublicKey(x963Representation: point)
                .isValidSignature(P256.Signing.ECDSASignature(rawRepresentation: scalars(bytes: 32)), for: digest)
        case (.p384, .ecdsa):
            return try P384.Signing.PublicKey(x963Representation: point)
                .isValidSignature(P384.Signing.ECDSASignature(rawRepresentation: scalars(bytes: 48)), for: digest)
        case (.p521, .ecdsa):
            return try P521.Signing.PublicKey(x963Representation: point)
                .isValidSignature(P521.Signing.ECDSASignature(rawRepresentation: scalars(bytes: 66)), for: digest)
        default: return false
        }
    }

    /// The two numbers of an ECDSA signature, each with the size of the curve.
    private func scalars(bytes size: Int) throws -> [UInt8] {
        let numbers = try DERElement(value).children().map { try $0.integerBytes() }
        guard numbers.count == 2 else { throw MalformedElement() }
        return try numbers.flatMap { number -> [UInt8] in
            let digits = number.drop { $0 == 0 }
            guard !number.isNegative, digits.count <= size else { throw MalformedElement() }
            return [UInt8](repeating: 0, count: size - digits.count) + digits
        }
    }
}

// Signs and verifies tokens with the algorithms of RFC 7518 and RFC 8037, which swift-crypto implements.

import Crypto
import CryptoExtras
import EtcdCertificates
import FoundationEssentials

enum SigningMethod: String, CaseIterable, Sendable {
    case hs256 = "HS256"
    case hs384 = "HS384"
    case hs512 = "HS512"
    case rs256 = "RS256"
    case rs384 = "RS384"
    case rs512 = "RS512"
    case ps256 = "PS256"
    case ps384 = "PS384"
    case ps512 = "PS512"
    case es256 = "ES256"
    case es384 = "ES384"
    case es512 = "ES512"
    case edDSA = "EdDSA"
}

/// A key for one method, able to verify and perhaps to sign.
struct SigningKey: Sendable {
    private enum Material: Sendable {
        case secret(SymmetricKey)
        case rsa(_RSA.Signing.PublicKey, _RSA.Signing.PrivateKey?)
        case p256(P256.Signing.PublicKey, P256.Signing.PrivateKey?)
        case p384(P384.Signing.PublicKey, P384.Signing.PrivateKey?)
        case p521(P521.Signing.PublicKey, P521.Signing.PrivateKey?)
        case ed25519(Curve25519.Signing.PublicKey, Curve25519.Signing.PrivateKey?)
    }

    let method: SigningMethod
    private let material: Material

    /// Creates a key from the contents of the key files; nil stands for a file that the settings do not name.
    init(_ method: SigningMethod, publicKey: [UInt8]?, privateKey: [UInt8]?) throws(TokenOptionError) {
        self.method = method
        let publicKey = publicKey?.isEmpty == true ? nil : publicKey
        let privateKey = privateKey?.isEmpty == true ? nil : privateKey
        switch method {
        case .hs256, .hs384, .hs512:
            guard let privateKey else { throw .missingKey }
            material = .secret(SymmetricKey(data: privateKey))
            return
        default: break
        }
        if publicKey == nil && privateKey == nil { throw .missingKey }
        do {
            material = try Self.load(
                method, try publicKey.map { try Self.publicKey(in: $0, method) }, try privateKey.map { try Self.privateKey(in: $0) })
        } catch let error as TokenOptionError {
            throw error
        } catch {
            throw .unusableKey("key for \(method.rawValue) cannot be read: it is damaged, or a key for another method")
        }
    }

    /// Returns the public key in DER. As in etcd, the file may contain a certificate with the key instead, except for Ed25519.
    private static func publicKey(in content: [UInt8], _ method: SigningMethod) throws(TokenOptionError) -> [UInt8] {
        let file = PEMFile(content)
        guard let block = file.blocks.first(where: { $0.label.hasSuffix("PUBLIC KEY") }) ?? file.certificates.first ?? file.blocks.first
        else { throw .unusableKey("failed to find a public key in the file of pub-key: \(file.summary)") }
        return (method == .edDSA ? nil : ParsedCertificate.publicKeyInfo(in: block.bytes)) ?? block.bytes
    }

    /// Returns the private key in DER. As in etcd, any label will do.
    private static func privateKey(in content: [UInt8]) throws(TokenOptionError) -> [UInt8] {
        let file = PEMFile(content)
        guard let block = file.privateKey ?? file.blocks.first else {
            throw .unusableKey("failed to find a private key in the file of priv-key: \(file.summary)")
        }
        if block.isEncrypted { throw .unusableKey("the file of priv-key: \(PEMFile.encryptedKeyText)") }
        return block.bytes
    }

    private static func load(_ method: SigningMethod, _ publicDER: [UInt8]?, _ privateDER: [UInt8]?) throws -> Material {
        switch method {
        case .es256:
            let key = try privateDER.map { try P256.Signing.PrivateKey(derRepresentation: $0) }
            let given = try publicDER.map { try P256.Signing.PublicKey(derRepresentation: $0) }
            return .p256(try match(given, key?.publicKey, \.rawRepresentation), key)
        case .es384:
            let key = try privateDER.map { try P384.Signing.PrivateKey(derRepresentation: $0) }
            let given = try publicDER.map { try P384.Signing.PublicKey(derRepresentation: $0) }
            return .p384(try match(given, key?.publicKey, \.rawRepresentation), key)
        case .es512:
            let key = try privateDER.map { try P521.Signing.PrivateKey(derRepresentation: $0) }
            let given = try publicDER.map { try P521.Signing.PublicKey(derRepresentation: $0) }
            return .p521(try match(given, key?.publicKey, \.rawRepresentation), key)
        case .edDSA:
            let key = try privateDER.map { try Curve25519.Signing.PrivateKey(rawRepresentation: EdwardsKey.privateKey($0)) }
            let given = try publicDER.map { try Curve25519.Signing.PublicKey(rawRepresentation: EdwardsKey.publicKey($0)) }
            return .ed25519(try match(given, key?.publicKey, \.rawRepresentation), key)
        default:
            // This initializer also accepts weak keys of less than 2048 bits, as etcd does.
            let key = try privateDER.map { try _RSA.Signing.PrivateKey(unsafeDERRepresentation: $0) }
            let given = try publicDER.map { try _RSA.Signing.PublicKey(unsafeDERRepresentation: $0) }
            return .rsa(try match(given, key?.publicKey, \.derRepresentation), key)
        }
    }

    /// Returns the public key: `derived` from the private key, or `given` in a file. If there are both, they must be equal.
    private static func match<Key>(_ given: Key?, _ derived: Key?, _ bytes: KeyPath<Key, Data>) throws(TokenOptionError) -> Key {
        guard let derived else {
            guard let given else { throw .missingKey }
            return given
        }
        if let given, given[keyPath: bytes] != derived[keyPath: bytes] { throw .keyMismatch }
        return derived
    }

    // MARK: Signatures

    func sign(_ text: [UInt8]) throws -> [UInt8] {
        switch material {
        case .secret(let key):
            switch method {
            case .hs384: return Array(HMAC<SHA384>.authenticationCode(for: text, using: key))
            case .hs512: return Array(HMAC<SHA512>.authenticationCode(for: text, using: key))
            default: return Array(HMAC<SHA256>.authenticationCode(for: text, using: key))
            }
        case .rsa(_, let key):
            guard let key else { throw TokenOptionError.verifyOnly }
            switch method {
            case .rs256, .ps256: return Array(try key.signature(for: SHA256.hash(data: text), padding: padding).rawRepresentation)
            case .rs384, .ps384: return Array(try key.signature(for: SHA384.hash(data: text), padding: padding).rawRepresentation)
            default: return Array(try key.signature(for: SHA512.hash(data: text), padding: padding).rawRepresentation)
            }
        case .p256(_, let key):
            guard let key else { throw TokenOptionError.verifyOnly }
            return Array(try key.signature(for: SHA256.hash(data: text)).rawRepresentation)
        case .p384(_, let key):
            guard let key else { throw TokenOptionError.verifyOnly }
            return Array(try key.signature(for: SHA384.hash(data: text)).rawRepresentation)
        case .p521(_, let key):
            guard let key else { throw TokenOptionError.verifyOnly }
            return Array(try key.signature(for: SHA512.hash(data: text)).rawRepresentation)
        case .ed25519(_, let key):
            guard let key else { throw TokenOptionError.verifyOnly }
            return Array(try key.signature(for: text))
        }
    }

    private var padding: _RSA.Signing.Padding {
        switch method {
        case .ps256, .ps384, .ps512: .PSS
        default: .insecurePKCS1v1_5
        }
    }

    func isValid(_ signature: [UInt8], for text: [UInt8]) -> Bool {
        switch material {
        case .secret(let key):
            switch method {
            case .hs384: return HMAC<SHA384>.isValidAuthenticationCode(signature, authenticating: text, using: key)
            case .hs512: return HMAC<SHA512>.isValidAuthenticationCode(signature, authenticating: text, using: key)
            default: return HMAC<SHA256>.isValidAuthenticationCode(signature, authenticating: text, using: key)
            }
        case .rsa(let key, _):
            let signature = _RSA.Signing.RSASignature(rawRepresentation: signature)
            switch method {
            case .rs256, .ps256: return key.isValidSignature(signature, for: SHA256.hash(data: text), padding: padding)
            case .rs384, .ps384: return key.isValidSignature(signature, for: SHA384.hash(data: text), padding: padding)
            default: return key.isValidSignature(signature, for: SHA512.hash(data: text), padding: padding)
            }
        case .p256(let key, _):
            guard let signature = try? P256.Signing.ECDSASignature(rawRepresentation: signature) else { return false }
            return key.isValidSignature(signature, for: SHA256.hash(data: text))
        case .p384(let key, _):
            guard let signature = try? P384.Signing.ECDSASignature(rawRepresentation: signature) else { return false }
            return key.isValidSignature(signature, for: SHA384.hash(data: text))
        case .p521(let key, _):
            guard let signature = try? P521.Signing.ECDSASignature(rawRepresentation: signature) else { return false }
            return key.isValidSignature(signature, for: SHA512.hash(data: text))
        case .ed25519(let key, _): return key.isValidSignature(signature, for: text)
        }
    }
}

/// Ed25519 keys in DER (RFC 8410): a fixed head, then 32 bytes.
private enum EdwardsKey {
    private static let privateHead: [UInt8] = [
        0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
    ]
    private static let publicHead: [UInt8] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00]

    static func privateKey(_ der: [UInt8]) throws(TokenOptionError) -> [UInt8] { try content(der, privateHead) }
    static func publicKey(_ der: [UInt8]) throws(TokenOptionError) -> [UInt8] { try content(der, publicHead) }

    private static func content(_ der: [UInt8], _ head: [UInt8]) throws(TokenOptionError) -> [UInt8] {
        guard der.count == head.count + 32, der.starts(with: head) else { throw .unusableKey("key is not a valid Ed25519 key") }
        return Array(der.suffix(32))
    }
}

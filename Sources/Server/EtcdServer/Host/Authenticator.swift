// Creates and verifies tokens, and hashes passwords, as `--auth-token` and `--bcrypt-cost` say.

import EtcdAuth
import EtcdBase
import EtcdCredentials
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMember
import EtcdMessages
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import FoundationEssentials

/// Contains only settings, so that all threads can use it.
struct Authenticator: CredentialOperations {
    let kind: TokenKind
    let signed: SignedTokens?
    let bcryptCost: UInt64
    /// The time to live of simple tokens, which are not signed.
    let tokenLifetime: Duration
    /// Whether the common name of a client certificate identifies the user of a request without a token (`--client-cert-auth`).
    let trustsCertificates: Bool

    /// Reads the key files that `--auth-token` names.
    init(_ configuration: ServerConfiguration, _ logger: ServerLogger) throws {
        let options = try TokenOptions(configuration.auth.token)
        switch options.kind {
        case .none: (kind, signed) = (.none, nil)
        case .simple:
            logger.info("simple token is not cryptographically signed")
            (kind, signed) = (.simple, nil)
        case .jwt:
            if !options.unknown.isEmpty { logger.warn("unknown JWT options", [.strings("keys", options.unknown)]) }
            (kind, signed) = (.signed, try Self.signedTokens(options, logger))
        }
        if PasswordHash.costRange.contains(configuration.auth.bcryptCost) {
            bcryptCost = configuration.auth.bcryptCost
        } else {
            bcryptCost = PasswordHash.defaultCost
            logger.warn(
                "use default bcrypt cost instead of the invalid given cost",
                [
                    .uint("min-cost", PasswordHash.costRange.lowerBound), .uint("max-cost", PasswordHash.costRange.upperBound),
                    .uint("default-cost", PasswordHash.defaultCost), .uint("given-cost", configuration.auth.bcryptCost),
                ])
        }
        tokenLifetime = .seconds(Int64(clamping: configuration.auth.tokenTTLSeconds))
        trustsCertificates = configuration.security.client.clientCertAuth
    }

    private static func signedTokens(_ options: TokenOptions, _ logger: ServerLogger) throws -> SignedTokens {
        func file(_ option: String) throws -> [UInt8]? {
            guard let path = options.values[option], !path.isEmpty else { return nil }
            do {
                return try POSIXFileSystem().read(path)
            } catch {
                logger.error("problem loading JWT options", [.error(error)])
                throw TokenOptionError.invalidOptions
            }
        }
        var lifetime: Double?
        if let text = options.values[TokenOptions.lifetime], !text.isEmpty {
            guard let duration = try? GoDuration(parsing: text) else { throw TokenOptionError.invalidOptions }
            lifetime = Double(duration.nanoseconds) / 1e9
        }
        return try SignedTokens(
            method: options.values[TokenOptions.signMethod] ?? "", lifetimeSeconds: lifetime,
            publicKey: try file(TokenOptions.publicKey), privateKey: try file(TokenOptions.privateKey))
    }

    // MARK: On other threads

    func hash(_ password: String) -> Result<Bytes, EtcdError> {
        do throws(PasswordHash.Failure) {
            return .success(try PasswordHash.hash(password, cost: bcryptCost))
        } catch {
            return .failure(EtcdError(code: .unknown, message: error.description))
        }
    }

    /// Returns the hash of the password with a salt of 16 bytes, or nil if the password is too long.
    func hash(_ password: String, salt: [UInt8]) -> Bytes? {
        try? PasswordHash.hash(password, cost: bcryptCost, salt: salt)
    }

    func matches(_ password: String, _ hash: Bytes?) -> Bool {
        PasswordHash.matches(password, hash ?? Bytes(), usualCost: bcryptCost)
    }

    func verify(_ token: String) -> (subject: AuthSubject?, expiry: Double?) {
        let claims = signed?.verify(token, now: Date().timeIntervalSince1970)
        return (claims?.subject, claims?.expiry)
    }

    func sign(_ subject: AuthSubject) -> Result<String, EtcdError> {
        guard let signed else { return .failure(.authFailed) }
        do throws(TokenOptionError) {
            return .success(try signed.sign(subject, now: Date().timeIntervalSince1970))
        } catch {
            return .failure(EtcdError(code: .unknown, message: error.description))
        }
    }
}

extension Authenticator {
    func newTokenPrefix() -> String {
        let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ".utf8)
        // Tokens must be unpredictable, so they need the system's generator.
        var generator = SystemRandomNumberGenerator()
        return String(
            decoding: (0..<SimpleTokens.prefixLength).map { _ in letters[Int.random(in: 0..<letters.count, using: &generator)] },
            as: UTF8.self)
    }

    func newSnapshotDigest() -> any SnapshotDigest { SHA256Hash() }
}

extension SHA256Hash: SnapshotDigest {}

// TLS of a listening port. Each new connection uses the current content of the certificate files.
//
// Renewed certificates and revocation lists therefore take effect with the next connection, without a restart. While the new files
// cannot be read or do not fit each other, new connections are refused, as in etcd. Existing connections continue.

import EtcdCertificates
import FoundationEssentials
package import NIOCore
import NIOSSL

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Adds TLS to the connections of one listening port. Confined to one event loop.
package final class ServerTLS {
    package let settings: TLSSettings
    private var current: Current?
    private let revocation: RevocationFile

    /// The objects that were created from the files, and the versions of these files.
    private struct Current {
        let context: NIOSSLContext
        /// Nil if clients need no certificate.
        let verifier: ChainVerifier?
        let stamps: [FileStamp?]
        /// When the first authority expires that has vouched for a client, in seconds since 1970. A resumed session is not
        /// verified again, so the sessions end then.
        var sessionsEnd = Int64.max
    }

    /// - Throws: an error that describes the problem with the files. The member must not start with them.
    package init(_ settings: TLSSettings) throws {
        self.settings = settings
        revocation = RevocationFile(settings.revocationListFile)
        _ = try load()
        _ = try revocation.serials()
    }

    /// Adds TLS to a connection that has just been accepted.
    /// - Parameters:
    ///   - identified: receives the common name of the client's certificate after the handshake, if the client presented one.
    ///   - rejected: receives the reason if the connection is refused.
    package func secure(
        _ channel: any Channel, identified: @escaping (String?) -> Void, rejected: @escaping (_ reason: String) -> Void
    ) throws {
        let current = try load()
        let check = IdentityCheck(settings, revocation, identified: identified, rejected: rejected)
        check.forgetSessions = { [weak self] in self?.current = nil }
        try channel.pipeline.syncOperations.addHandlers([handler(current, check, channel), check])
    }

    private func handler(_ current: Current, _ check: IdentityCheck, _ channel: any Channel) -> NIOSSLServerHandler {
        guard let verifier = current.verifier else { return NIOSSLServerHandler(context: current.context) }
        return NIOSSLServerHandler(
            context: current.context,
            customVerificationCallback: { [weak self, weak channel] presented, promise in
                guard let self, let channel else { return promise.succeed(.failed) }
                verifier.verify(presented, host: nil, on: channel).assumeIsolated().whenComplete { result in
                    guard let chain = check.admit(result) else { return promise.succeed(.failed) }
                    let ends = chain.dropFirst().map(\.notAfter) + [self.current?.sessionsEnd ?? .max]
                    self.current?.sessionsEnd = ends.min() ?? .max
                    promise.succeed(.certificateVerified)
                }
            })
    }

    private func load() throws -> Current {
        // A new revocation list requires a new TLS context, too. A client that resumes a session presents no certificates that
        // could be checked. Because a new context does not know the old sessions, all clients have to present their certificates
        // again.
        let files = [settings.certificateFile, settings.keyFile, settings.trustedCAFile, settings.revocationListFile]
        let stamps = files.map(FileStamp.init(path:))
        if let current, current.stamps == stamps, Int64(Date().timeIntervalSince1970) <= current.sessionsEnd { return current }
        // The files are read in this order, so that the error names the same missing file as Go's etcd.
        let identity: TLSIdentity, anchors: TrustAnchors?
        do {
            identity = try TLSIdentity(certificateFile: settings.certificateFile, keyFile: settings.keyFile)
            anchors = settings.trustedCAFile.isEmpty ? nil : try TrustAnchors(path: settings.trustedCAFile)
        } catch {
            throw TLSError("\(error)")
        }
        let made = Current(
            context: try NIOSSLContext(configuration: makeConfiguration(identity, anchors)),
            verifier: settings.requestsCertificate ? ChainVerifier(anchors ?? .system, usage: .client) : nil, stamps: stamps)
        current = made
        return made
    }

    private func makeConfiguration(_ identity: TLSIdentity, _ anchors: TrustAnchors?) -> TLSConfiguration {
        var configuration = identity.serverConfiguration
        configuration.minimumTLSVersion = settings.minimumVersionIs13 ? .tlsv13 : .tlsv12
        configuration.maximumTLSVersion = settings.maximumVersionIs12 ? .tlsv12 : nil
        configuration.applicationProtocols = settings.protocols
        configuration.acceptAlgorithmsOfGo()
        if settings.requestsCertificate {
            configuration.certificateVerification = .noHostnameVerification
            // The library only tells clients the names of these certificates. `ChainVerifier` decides.
            configuration.trustRoots = .certificates(
                (anchors?.encoded ?? []).compactMap { try? NIOSSLCertificate(bytes: $0, format: .der) })
            configuration.sendCANameList = anchors != nil
        }
        configuration.choose(cipherSuites: settings.cipherSuites)
        return configuration
    }
}

/// Identifies a version of a file. It has the time of the inode's last change, because `cp -p` keeps the time of modification.
struct FileStamp: Sendable, Equatable {
    private let changedSeconds: Int
    private let changedNanoseconds: Int
    private let size: Int
    private let device: UInt
    private let number: UInt

    init?(path: String) {
        var status = stat()
        guard !path.isEmpty, stat(path, &status) == 0 else { return nil }
        changedSeconds = status.st_ctim.tv_sec
        changedNanoseconds = status.st_ctim.tv_nsec
        size = Int(status.st_size)
        device = UInt(status.st_dev)
        number = UInt(status.st_ino)
    }
}

extension TLSConfiguration {
    /// Restricts TLS 1.2 to the named cipher suites. If none of them exists there, connections need TLS 1.3, as in Go, because
    /// the library's own choice would contain suites that were not named. If TLS 1.3 is not allowed either, all handshakes fail.
    mutating func choose(cipherSuites names: [String]) {
        if names.isEmpty { return }
        let chosen = names.compactMap { CipherSuite.byName[$0] }
        if chosen.isEmpty { minimumTLSVersion = .tlsv13 } else { cipherSuiteValues = chosen }
    }
}

/// TLS 1.2's cipher suites by the names Go gives them.
enum CipherSuite {
    static let byName: [String: NIOTLSCipher] = [
        "TLS_RSA_WITH_AES_128_CBC_SHA": NIOTLSCipher(0x002F), "TLS_RSA_WITH_AES_256_CBC_SHA": NIOTLSCipher(0x0035),
        "TLS_RSA_WITH_AES_128_GCM_SHA256": NIOTLSCipher(0x009C), "TLS_RSA_WITH_AES_256_GCM_SHA384": NIOTLSCipher(0x009D),
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": NIOTLSCipher(0xC009), "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": NIOTLSCipher(0xC00A),
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": NIOTLSCipher(0xC013), "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": NIOTLSCipher(0xC014),
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": NIOTLSCipher(0xC02B), "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": NIOTLSCipher(0xC02C),
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": NIOTLSCipher(0xC02F), "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": NIOTLSCipher(0xC030),
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": NIOTLSCipher(0xCCA8), "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": NIOTLSCipher(0xCCA9),
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": NIOTLSCipher(0xCCA8),
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": NIOTLSCipher(0xCCA9),
    ]
}

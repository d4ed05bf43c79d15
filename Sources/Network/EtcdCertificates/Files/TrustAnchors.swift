// Loads the trusted certificates, from a file or from the system.

import NIOSSL

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The certificates at which a chain may end. Each one counts, whether it is a root, an issuing authority or a leaf.
package struct TrustAnchors: Sendable {
    private(set) var pool = CertificatePool()
    /// A sentence for each block of the file that was left out.
    package private(set) var omissions: [String] = []

    package init(_ certificates: [ParsedCertificate]) { pool = CertificatePool(certificates) }

    /// - Parameter path: a file, or a directory that `openssl rehash` has prepared.
    /// - Throws: if there is no certificate, or a malformed one. One that only breaks Go's rules is left out.
    package init(path: String) throws(CertificateError) {
        guard let names = PEMFile.entries(ofDirectory: path) else {
            try add(path: path)
            return
        }
        for name in names {
            let parts = name.split(separator: ".")
            guard parts.count == 2, parts[0].count == 8, parts[0].allSatisfy(\.isHexDigit), UInt(parts[1]) != nil else { continue }
            do { try add(path: path + "/" + name) } catch { omissions.append(error.description) }
        }
        if pool.all.isEmpty { throw CertificateError("read \(path): is a directory, without certificates from openssl rehash") }
    }

    private mutating func add(path: String) throws(CertificateError) {
        let file = try PEMFile(path: path)
        var isAnyFound = false
        omissions += file.damage.map { "\(path): \($0)" }
        // As in Go's etcd, a certificate counts under any label.
        for block in file.blocks {
            do {
                pool.add(try ParsedCertificate(block.label == "TRUSTED CERTIFICATE" ? try Self.withoutTrust(block.bytes) : block.bytes))
            } catch {
                guard block.isCertificate else { continue }
                let problem = "\(path): the certificate in line \(block.line): \(error)"
                guard (try? NIOSSLCertificate(bytes: block.bytes, format: .der)) != nil else { throw CertificateError(problem) }
                omissions.append(problem)
            }
            isAnyFound = true
        }
        if !isAnyFound { throw CertificateError("tls: failed to find a trusted certificate in \(path): \(file.summary)") }
    }

    /// Removes the settings that OpenSSL appends to a `TRUSTED CERTIFICATE`.
    /// - Throws: if they reject a purpose, because such a certificate must not become an anchor for all purposes.
    private static func withoutTrust(_ bytes: [UInt8]) throws -> [UInt8] {
        let certificate = try NIOSSLCertificate(bytes: bytes, format: .der).toDERBytes()
        guard bytes.count > certificate.count else { return certificate }
        let settings = try DERElement(bytes[certificate.count...]).children()
        if settings.contains(where: { $0.tag == .constructed(0) }) { throw CertificateError("its trust settings reject a purpose") }
        return certificate
    }

    /// The anchors in DER.
    package var encoded: [[UInt8]] { pool.all.map(\.encoded) }

    /// When the first authority ends, in seconds since 1970. One that was renewed under its name ends with its last certificate. Files keep
    /// authorities that have expired long ago, so such a one counts only if it has issued `certificate`, or no other is left.
    package func firstEnd(now: Int64, issuing certificate: ParsedCertificate?) -> Int64? {
        let ends = Dictionary(pool.all.map { ($0.subject.encoded, $0.notAfter) }, uniquingKeysWith: max)
        return ends.filter { $0.value >= now || $0.key == certificate?.issuer.encoded }.values.min() ?? ends.values.max()
    }

    // MARK: The system's anchors

    /// Where the distributions of Linux keep their bundle. The first file that exists counts.
    private static let bundles = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/pki/tls/cacert.pem",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem",
    ]
    private static let directories = ["/etc/ssl/certs", "/etc/pki/tls/certs"]

    /// Read once for each process, as in Go.
    package static let system = TrustAnchors(environment: ProcessInfo.processInfo.environment)

    /// `SSL_CERT_FILE` replaces the system's bundle, and `SSL_CERT_DIR`, a list with colons, the system's directories.
    init(environment: [String: String]) {
        func value(_ name: String) -> String? { environment[name].flatMap { $0.isEmpty ? nil : $0 } }
        let bundle = value("SSL_CERT_FILE") ?? Self.bundles.first { FileManager.default.isReadableFile(atPath: $0) }
        var paths = bundle.map { [$0] } ?? []
        for directory in value("SSL_CERT_DIR")?.split(separator: ":").map(String.init) ?? Self.directories {
            for path in (PEMFile.entries(ofDirectory: directory) ?? []).map({ directory + "/" + $0 }) where path != bundle {
                // A link to a file in the same directory adds nothing.
                if (try? FileManager.default.destinationOfSymbolicLink(atPath: path))?.contains("/") != false { paths.append(path) }
            }
        }
        for path in paths {
            for block in (try? PEMFile(path: path))?.blocks ?? [] where block.label == "CERTIFICATE" && !pool.contains(block.bytes) {
                if let certificate = try? ParsedCertificate(block.bytes) { pool.add(certificate) }
            }
        }
    }
}

/// Certificates by their subjects, without duplicates.
struct CertificatePool: Sendable {
    private(set) var all: [ParsedCertificate] = []
    private var known: Set<[UInt8]> = []
    private var bySubject: [ArraySlice<UInt8>: [ParsedCertificate]] = [:]

    init(_ certificates: some Sequence<ParsedCertificate> = [ParsedCertificate]()) {
        for certificate in certificates { add(certificate) }
    }

    mutating func add(_ certificate: ParsedCertificate) {
        guard known.insert(certificate.encoded).inserted else { return }
        all.append(certificate)
        bySubject[certificate.subject.encoded, default: []].append(certificate)
    }

    func contains(_ encoded: [UInt8]) -> Bool { known.contains(encoded) }

    /// All certificates with the name of a certificate's issuer. Key identifiers exclude none, because they may change when an
    /// authority is renewed. They only move the likely ones to the front.
    func possibleIssuers(of certificate: ParsedCertificate) -> [ParsedCertificate] {
        let (named, wanted) = (bySubject[certificate.issuer.encoded] ?? [], certificate.extensions.authorityKeyID)
        func rank(_ found: ArraySlice<UInt8>) -> Int { found == wanted ? 0 : found.isEmpty || wanted.isEmpty ? 1 : 2 }
        return (0...2).flatMap { place in named.filter { rank($0.extensions.subjectKeyID) == place } }
    }
}

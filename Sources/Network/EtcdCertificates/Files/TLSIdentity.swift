// Loads the certificate and the key that one side of a connection presents.

import EtcdGoCompatibility
package import NIOSSL

/// A certificate, the certificates of its issuers, and its private key.
package struct TLSIdentity: Sendable {
    private let chain: [NIOSSLCertificate]
    private let key: NIOSSLPrivateKey

    /// - Throws: a sentence with the file and the cause. The files are read in Go's order, so that it names the same file.
    package init(certificateFile: String, keyFile: String) throws(CertificateError) {
        let (certificates, keys) = (try PEMFile(path: certificateFile), try PEMFile(path: keyFile))
        chain = try Self.chain(in: certificates, path: certificateFile)
        key = try Self.key(in: keys, path: keyFile)
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.certificateVerification = .none
        apply(to: &configuration)
        guard (try? NIOSSLContext(configuration: configuration)) == nil else { return }
        // The library's error does not say what is wrong. It refuses a certificate alone, too, if the key is not the cause.
        configuration.privateKey = nil
        if (try? NIOSSLContext(configuration: configuration)) != nil {
            throw CertificateError("tls: private key does not match public key", cause: "\(keyFile) is not the key of \(certificateFile)")
        }
        if (try? ParsedCertificate(chain[0].toDERBytes()))?.allowsSignatures == false {
            throw CertificateError("tls: \(certificateFile): \(tlsKeyUsageText)")
        }
        throw CertificateError("tls: unknown public key algorithm: the key of \(certificateFile) must be RSA, ECDSA or Ed25519")
    }

    package var serverConfiguration: TLSConfiguration {
        .makeServerConfiguration(certificateChain: chain.map { .certificate($0) }, privateKey: .privateKey(key))
    }

    package func apply(to configuration: inout TLSConfiguration) {
        configuration.certificateChain = chain.map { .certificate($0) }
        configuration.privateKey = .privateKey(key)
    }

    /// The certificates of a file in DER, as they are presented; at least one.
    package static func certificates(path: String) throws(CertificateError) -> [[UInt8]] {
        try chain(in: try PEMFile(path: path), path: path).map { (try? $0.toDERBytes()) ?? [] }
    }

    private static func chain(in file: PEMFile, path: String) throws(CertificateError) -> [NIOSSLCertificate] {
        var chain: [NIOSSLCertificate] = []
        for block in file.certificates {
            guard let certificate = try? NIOSSLCertificate(bytes: block.bytes, format: .der) else {
                throw CertificateError("x509: malformed certificate in line \(block.line) of \(path)")
            }
            chain.append(certificate)
        }
        guard chain.isEmpty else { return chain }
        let missing = file.blocks.isEmpty ? "any" : "certificate"
        let hint = file.privateKey == nil ? "" : "; certificate and key may have been switched"
        throw CertificateError("tls: failed to find \(missing) PEM data in certificate input", cause: "\(path): \(file.summary)\(hint)")
    }

    private static func key(in file: PEMFile, path: String) throws(CertificateError) -> NIOSSLPrivateKey {
        guard let block = file.privateKey else {
            let finding =
                file.certificates.isEmpty
                ? "failed to find \(file.blocks.isEmpty ? "any" : "private key") PEM data in key input"
                : "found a certificate rather than a key in the PEM for the private key"
            throw CertificateError("tls: \(finding)", cause: "\(path): \(file.summary)")
        }
        if block.isEncrypted { throw CertificateError("tls: failed to parse private key: \(path): \(PEMFile.encryptedKeyText)") }
        // The library chooses the format by the label.
        for label in ["PRIVATE KEY", "EC PRIVATE KEY", "RSA PRIVATE KEY"] {
            if let key = try? NIOSSLPrivateKey(bytes: PEMFile.text(label: label, block.bytes), format: .pem) { return key }
        }
        throw CertificateError(
            "tls: failed to parse private key: \(path): the block \(printable(block.label)) in line \(block.line) is not an RSA, ECDSA "
                + "or Ed25519 key in PKCS #1, PKCS #8 or SEC 1")
    }
}

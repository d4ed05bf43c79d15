// The error of this module. Its texts begin with the words of Go's libraries, which etcd's users know and search for.

/// A file that cannot be used, or a certificate that was refused.
package struct CertificateError: Error, Sendable, Equatable, CustomStringConvertible {
    package enum Kind: Sendable {
        /// No certificate has the name of the issuer that the chain needs.
        case missingIssuer
        /// The search for a chain was given up.
        case signatureLimit
        case other
    }

    /// What has failed.
    package let message: String
    /// What Go's message leaves out, such as the file and what it contains.
    package let cause: String?
    package let kind: Kind

    package var description: String { cause.map { "\(message): \($0)" } ?? message }

    package init(_ message: String, cause: String? = nil, kind: Kind = .other) {
        self.message = message
        self.cause = cause
        self.kind = kind
    }
}

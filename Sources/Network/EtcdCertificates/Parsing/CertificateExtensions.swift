// Reads the extensions of a certificate (RFC 5280, section 4.2).

import SwiftASN1

struct CertificateExtensions: Sendable {
    /// The bits of the first byte of `keyUsage`, in the upper half.
    static let digitalSignature: UInt16 = 0x8000, keyCertSign: UInt16 = 0x0400

    /// Nil stands for an extension that is missing.
    private(set) var keyUsage: UInt16?
    private(set) var isAuthority: Bool?
    private(set) var pathLengthMax: Int64?
    private(set) var extendedKeyUsages: [String] = []
    private(set) var names = AlternativeNames()
    private(set) var nameConstraints: NameConstraints?
    private(set) var policies = CertificatePolicies()
    private(set) var subjectKeyID: ArraySlice<UInt8> = []
    private(set) var authorityKeyID: ArraySlice<UInt8> = []
    /// The identifier of a critical extension that is unknown, or has unknown content. It makes the certificate invalid.
    private(set) var unhandledCritical: String?

    init(_ list: ArraySlice<DERElement>) throws {
        var seen: Set<String> = []
        for element in list {
            var fields = try element.children()
            let id = try fields.next().objectID()
            let isCritical = try fields.next(if: .boolean)?.boolean() ?? false
            let value = try fields.next().content(.octetString)
            guard seen.insert(id).inserted else { throw CertificateError("x509: certificate contains duplicate extension with OID \(id)") }
            let isHandled = try parsing("extension \(id)") { try read(id, value, isCritical: isCritical) }
            if isCritical, !isHandled { unhandledCritical = id }
        }
    }

    /// - Returns: whether the extension was understood.
    private mutating func read(_ id: String, _ bytes: ArraySlice<UInt8>, isCritical: Bool) throws -> Bool {
        func value() throws -> DERElement { try DERElement(bytes) }
        func refuseIfCritical(_ name: String) throws {
            if isCritical { throw CertificateError("x509: \(name) incorrectly marked critical") }
        }
        switch id {
        case "2.5.29.14":
            try refuseIfCritical("subject key identifier")
            subjectKeyID = try value().content(.octetString)
        case "2.5.29.15":
            let bits = try value().bits().bytes
            keyUsage = UInt16(bits.first ?? 0) << 8 | UInt16((bits.dropFirst().first ?? 0) & 0x80)
        case "2.5.29.17":
            names = try AlternativeNames(value())
            return !names.isEmpty
        case "2.5.29.19":
            var fields = try value().children()
            isAuthority = try fields.next(if: .boolean)?.boolean() ?? false
            pathLengthMax = try fields.next(if: .integer)?.integer()
            if (pathLengthMax ?? 0) < 0 { throw MalformedElement() }
        case "2.5.29.30":
            let constraints = try NameConstraints(value())
            nameConstraints = constraints
            return !constraints.hasUnknownForms
        case "2.5.29.31":
            // Nothing is fetched from distribution points. Go only requires their outline.
            for point in try value().children() {
                var fields = try point.children()
                _ = try fields.next(if: .constructed(0))?.inner(.constructed(0)).children(.constructed(0))
            }
        case "2.5.29.32": try policies.readPolicies(value())
        case "2.5.29.33": try policies.readMappings(value())
        case "2.5.29.35":
            try refuseIfCritical("authority key identifier")
            var fields = try value().children()
            authorityKeyID = try fields.next(if: .primitive(0))?.content(.primitive(0)) ?? []
        case "2.5.29.36": try policies.readConstraints(value())
        case "2.5.29.37": extendedKeyUsages = try value().children().map { try $0.objectID() }
        case "2.5.29.54": policies.inhibitAnyPolicy = try value().integer()
        case "1.3.6.1.5.5.7.1.1":
            try refuseIfCritical("authority info access")
            for access in try value().children() { _ = try access.inner(.sequence).objectID() }
        default: return false
        }
        return true
    }
}

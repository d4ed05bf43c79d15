// Certificate revocation lists (RFC 5280, section 5), which contain the serial numbers of revoked certificates.

import EtcdCertificates
import SwiftASN1

/// Reads revocation lists.
package enum RevocationList {
    /// The revoked serial numbers of a list in PEM or DER, as big-endian bytes without leading zeros.
    package static func serials(in bytes: [UInt8]) throws -> Set<[UInt8]> { try RevocationFile.parse(bytes) }
}

/// The file of a revocation list, which is read again when it changes. Confined to one event loop.
final class RevocationFile {

    private let path: String
    private var stamp: FileStamp?
    private var known: Set<[UInt8]>?

    /// - Parameter path: the path of the revocation list; empty if there is none.
    init(_ path: String) {
        self.path = path
    }

    /// The revoked serial numbers as big-endian bytes without leading zeros; nil if there is no revocation list.
    func serials() throws -> Set<[UInt8]>? {
        guard !path.isEmpty else { return nil }
        let now = FileStamp(path: path)
        if let known, let now, now == stamp { return known }
        guard let data = try? CertificateInput.read(path) else { throw TLSError("failed to read the revocation list \(path)") }
        let serials: Set<[UInt8]>
        do {
            serials = try Self.parse(data)
        } catch {
            throw TLSError("the revocation list \(path) is malformed: \(error)")
        }
        (known, stamp) = (serials, now)
        return serials
    }

    /// The revoked serial numbers of a list in PEM or DER.
    static func parse(_ bytes: [UInt8]) throws -> Set<[UInt8]> {
        let file = PEMFile(bytes)
        if file.blocks.isEmpty, file.damage.isEmpty, file.seemsToBeDER { return try parse(der: bytes) }
        let lists = file.blocks.filter { $0.label.hasSuffix("CRL") }
        // A list that is left out would admit the clients that it revokes.
        guard !lists.isEmpty, file.damage.isEmpty else { throw TLSError(file.summary) }
        return try lists.reduce(into: []) { $0.formUnion(try parse(der: $1.bytes)) }
    }

    private static func parse(der: [UInt8]) throws -> Set<[UInt8]> {
        let root = try DER.parse(der)
        var serials: Set<[UInt8]> = []
        try DER.sequence(root, identifier: .sequence) { parts in
            guard let list = parts.next() else { throw TLSError("no list within") }
            try DER.sequence(list, identifier: .sequence) { fields in
                while let field = fields.next() {
                    // The revoked certificates come after version, algorithm, issuer and two times. They are the only sequence
                    // whose elements are sequences that begin with an integer.
                    guard field.identifier == .sequence, case .constructed(let entries) = field.content else { continue }
                    for entry in entries {
                        guard case .constructed(let values) = entry.content, entry.identifier == .sequence else { continue }
                        var parts = values.makeIterator()
                        guard let first = parts.next(), first.identifier == .integer,
                            case .primitive(let number) = first.content
                        else { continue }
                        serials.insert(Array(number.drop { $0 == 0 }))
                    }
                }
            }
            while parts.next() != nil {}
        }
        return serials
    }
}

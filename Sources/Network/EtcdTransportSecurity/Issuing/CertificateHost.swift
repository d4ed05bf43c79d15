// The hosts that people ask certificates for.

import EtcdBase
import EtcdGoCompatibility

/// A DNS name, possibly with a wildcard, or an IP address.
package struct CertificateHost: Sendable, Hashable, CustomStringConvertible {
    package let description: String

    /// The limits of DNS (RFC 1035, section 2.3.4).
    private static let labelBytesMax = 63, nameBytesMax = 253

    /// Every member's certificate has these hosts, for probes and for `etcdctl` on the member's machine.
    static let loopback = ["localhost", "127.0.0.1", "::1"].compactMap { try? CertificateHost($0) }

    /// - Throws: if no connection could ever match the text.
    package init(_ text: String) throws(TLSError) {
        if let address = IPAddress(HostPort.withoutBrackets(text)) {
            if address.isUnspecified { throw TLSError("\(text.quoted) is only for listening: name the hosts that others connect to") }
            description = address.description
            return
        }
        if text.contains(":") || text.contains("/") { throw TLSError("\(text.quoted) is not a host: leave out scheme, port and path") }
        let name = (text.hasSuffix(".") ? String(text.dropLast()) : text).lowercased()
        let labels = name.dropFirst(name.hasPrefix("*.") ? 2 : 0).split(separator: ".", omittingEmptySubsequences: false)
        // A last label of digits means a mistyped address.
        guard name.utf8.count <= Self.nameBytesMax, labels.allSatisfy(Self.isLabel), labels.last?.allSatisfy(\.isNumber) == false else {
            throw TLSError("\(text.quoted) is neither an IP address nor a host name such as m1.example.com or *.example.com")
        }
        description = name
    }

    private static func isLabel(_ label: Substring) -> Bool {
        (1...labelBytesMax).contains(label.utf8.count) && label.first != "-"
            && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
    }
}

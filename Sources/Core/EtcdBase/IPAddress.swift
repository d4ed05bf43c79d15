// IP addresses as values, because one address can be written in many ways.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#else
import Darwin
#endif

/// An IPv4 or IPv6 address. An IPv4 address mapped into IPv6 (`::ffff:10.0.0.1`) equals the IPv4 address: an IPv6 socket
/// reports the peer of an IPv4 connection in this form.
package struct IPAddress: Sendable, Hashable, CustomStringConvertible {
    /// Four or sixteen bytes, the most significant first.
    package let bytes: [UInt8]

    /// Length of the longest text, including the terminating zero (`INET6_ADDRSTRLEN`).
    private static let textMax = 46
    private static let mappedPrefix: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]

    /// Creates an address from four or sixteen bytes. Nil for any other number of bytes.
    package init?(bytes: [UInt8]) {
        guard bytes.count == 4 || bytes.count == 16 else { return nil }
        self.bytes = bytes.starts(with: Self.mappedPrefix) ? Array(bytes.suffix(4)) : bytes
    }

    /// Parses an address without a port, brackets or zone. Nil for any other text, such as a host name.
    package init?(_ text: String) {
        for (family, size) in [(AF_INET, 4), (AF_INET6, 16)] {
            var bytes = [UInt8](repeating: 0, count: size)
            if inet_pton(family, text, &bytes) == 1 {
                self.init(bytes: bytes)
                return
            }
        }
        return nil
    }

    /// Whether this is the wildcard address (`0.0.0.0` or `::`), with which a server listens on all addresses of the machine.
    package var isUnspecified: Bool { bytes.allSatisfy { $0 == 0 } }

    /// The shortest form, in lower case (RFC 5952).
    package var description: String {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: Self.textMax) { buffer in
            let family = bytes.count == 4 ? AF_INET : AF_INET6
            guard let text = inet_ntop(family, bytes, buffer.baseAddress, socklen_t(buffer.count)) else { return "" }
            return String(cString: text)
        }
    }

    /// The host in a canonical form, the same for all spellings of one address. Host names stay unchanged.
    package static func normalized(_ host: String) -> String { IPAddress(host)?.description ?? host }

    /// The URL with its bracketed IPv6 address in canonical form. Other URLs stay unchanged.
    package static func normalized(inURL url: String) -> String {
        guard let start = url.firstIndex(of: "["), let end = url.lastIndex(of: "]"), start < end,
            let address = IPAddress(String(url[url.index(after: start)..<end]))
        else { return url }
        let host = address.bytes.count == 4 ? address.description : "[\(address)]"
        return "\(url[..<start])\(host)\(url[url.index(after: end)...])"
    }
}

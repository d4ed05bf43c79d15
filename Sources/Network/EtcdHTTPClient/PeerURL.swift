// The URLs at which members listen for each other: "http://10.0.0.1:2380", "https://[::1]:2380", "unix://name:port".

import EtcdBase

/// The parts of a peer URL.
package struct PeerURL: Sendable, Hashable, CustomStringConvertible {
    package enum Address: Sendable, Hashable {
        case network(host: String, port: Int)
        case socket(path: String)
    }

    package let address: Address
    /// Whether connections are encrypted.
    package let isSecure: Bool
    /// The URL as it was written, without a slash at its end.
    package let description: String

    /// Returns nil if the text is no peer URL: it has an unknown scheme, no port, or a path after the address.
    package init?(_ text: String) {
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1].hasPrefix("//") else { return nil }
        var authority = parts[1].dropFirst(2)
        if authority.hasSuffix("/") { authority.removeLast() }
        guard !authority.isEmpty, !authority.contains(where: { $0 == "/" || $0 == "?" || $0 == "#" || $0 == "@" || $0 <= " " })
        else { return nil }
        switch parts[0] {
        case "http", "https":
            guard let split = HostPort(authority), let port = split.port, !split.host.isEmpty else { return nil }
            address = .network(host: split.host, port: Int(port))
            isSecure = parts[0] == "https"
        case "unix", "unixs":
            address = .socket(path: String(authority))
            isSecure = parts[0] == "unixs"
        default: return nil
        }
        description = "\(parts[0])://\(authority)"
    }

    /// The value of the `Host` header.
    package var authority: String {
        switch address {
        case .network(let host, let port): HostPort(host: host, port: port).description
        case .socket(let path): path
        }
    }

    /// The host name or address that the server's certificate must be valid for.
    package var hostName: String {
        switch address {
        case .network(let host, _): host
        case .socket: "localhost"
        }
    }
}

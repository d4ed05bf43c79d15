// Parses the addresses of members: host:port, :port, [address]:port, http(s)://host:port, unix(s)://path.

import EtcdBase
import EtcdGRPCClient

/// The address at which a member accepts clients.
package struct Endpoint: Sendable, Hashable {
    package static func == (one: Endpoint, other: Endpoint) -> Bool {
        one.address == other.address && one.isSecure == other.isSecure
    }

    package func hash(into hasher: inout Hasher) {
        hasher.combine(address)
        hasher.combine(isSecure)
    }

    package enum Address: Sendable, Hashable {
        case host(String, port: Int)
        case socket(path: String)
    }

    /// The text that the endpoint was created from.
    package let text: String
    package let address: Address
    /// Whether the scheme requires TLS; nil if there is no scheme, or it leaves that to the certificates.
    package let isSecure: Bool?
    private var unknownScheme: String?

    /// The port if the text has none: 2379, on which etcd accepts clients by default.
    static let defaultPort = 2379

    package init(_ text: String) {
        self.text = text
        var rest = Substring(text)
        var secure: Bool?
        if let scheme = rest.range(of: "://") {
            let name = rest[..<scheme.lowerBound].lowercased()
            rest = rest[scheme.upperBound...]
            secure = name == "https" ? true : name == "http" ? false : nil
            if !["http", "https", "unix", "unixs", "tcp", "grpc"].contains(name) { unknownScheme = name }
            if name == "unix" || name == "unixs" {
                address = .socket(path: String(rest))
                isSecure = name == "unixs"
                return
            }
        } else if rest.hasPrefix("unix:") || rest.hasPrefix("unixs:") {
            isSecure = rest.hasPrefix("unixs:")
            address = .socket(path: String(rest[rest.index(after: rest.firstIndex(of: ":") ?? rest.startIndex)...]))
            return
        }
        isSecure = secure
        if let slash = rest.firstIndex(of: "/") { rest = rest[..<slash] }
        // A text that is no address is taken for a name, which the error of its lookup then shows.
        var (host, port): (String, Int) = (String(rest), Self.defaultPort)
        if let split = HostPort(rest), let number = split.port(or: UInt16(Self.defaultPort)) { (host, port) = (split.host, Int(number)) }
        // A port alone means this machine, as everywhere in Go.
        address = .host(host.isEmpty && !rest.isEmpty ? "127.0.0.1" : host, port: port)
    }

    /// A mistyped `https` must not send passwords and values in plain text.
    func checkScheme() throws(ClientError) {
        guard let unknownScheme else { return }
        throw ClientError(
            code: .invalidArgument,
            message: "etcdclient: an endpoint has the unknown scheme \(unknownScheme.debugDescription); use https or http")
    }

    /// The address without its scheme, as in error messages about connections.
    package var hostAndPort: String {
        switch address {
        case .host(let host, let port): HostPort(host: host, port: port).description
        case .socket(let path): path
        }
    }

    /// The kind of address, as in error messages about connections.
    var network: String {
        if case .socket = address { return "unix" }
        return "tcp"
    }

    /// The `:authority` of HTTP/2 for a Unix socket: the last part of its path, as in Go's client; nil for a host.
    var authorityOfSocket: String? {
        guard case .socket(let path) = address else { return nil }
        return path.split(separator: "/").last.map(String.init) ?? path
    }

    /// The name or address that the member's certificate must contain. The connection's address may be that of a proxy instead.
    func nameInCertificate(_ security: TransportSecurity) -> String? {
        if let name = security.serverName { return name }
        switch address {
        case .host(let host, _): return host
        case .socket:
            // Sockets are often named `host:port`. The certificate contains only the host.
            guard let name = authorityOfSocket else { return nil }
            return HostPort(name).flatMap { $0.port == nil ? nil : $0.host } ?? name
        }
    }

    var target: ChannelSettings.Target {
        switch address {
        case .host(let host, let port): .host(host, port: port)
        case .socket(let path): .socket(path: path)
        }
    }
}

extension Substring {
    fileprivate func range(of separator: String) -> Range<Index>? {
        var start = startIndex
        while start < endIndex {
            if self[start...].hasPrefix(separator) { return start..<index(start, offsetBy: separator.count) }
            start = index(after: start)
        }
        return nil
    }
}

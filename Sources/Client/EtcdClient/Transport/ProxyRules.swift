// Decides which members are reached through the HTTP proxy in HTTPS_PROXY. The rules are those of Go's programs: gRPC uses this
// variable with and without TLS, and never for loopback or for the hosts in NO_PROXY.

import EtcdBase
import EtcdGRPCClient

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

package struct ProxyRules: Sendable {
    /// The proxy's URL, or its `host:port`.
    private let address: String
    /// The entries of NO_PROXY, in lower case.
    private let exceptions: [Substring]

    /// Nil if the environment names no proxy.
    package init?(environment: [String: String]) {
        func value(_ name: String) -> String? { [name, name.lowercased()].compactMap { environment[$0] }.first { !$0.isEmpty } }
        guard let address = value("HTTPS_PROXY") else { return nil }
        self.address = address
        exceptions = (value("NO_PROXY") ?? "").lowercased().split { $0 == "," || $0.isWhitespace }
    }

    /// The proxy for a member; nil for a direct connection.
    /// - Throws: if the proxy is needed and its address is invalid.
    func proxy(for endpoint: Endpoint) throws(ClientError) -> HTTPProxy? {
        guard case .host(let host, let port) = endpoint.address, !isDirect(host.lowercased(), port) else { return nil }
        // The errors don't quote the variable, because it may contain a password.
        guard let url = URLComponents(string: address.contains("://") ? address : "http://" + address),
            let proxyHost = url.host.map(HostPort.withoutBrackets), !proxyHost.isEmpty, (1...65535).contains(url.port ?? 1)
        else { throw ClientError(code: .invalidArgument, message: "HTTPS_PROXY does not have the form http://[user:password@]host:port") }
        // grpc-go speaks plain HTTP with the proxy for both schemes.
        guard let defaultPort = ["http": 80, "https": 443][url.scheme?.lowercased() ?? ""] else {
            throw ClientError(code: .invalidArgument, message: "HTTPS_PROXY has the scheme \(url.scheme ?? ""); only HTTP proxies work")
        }
        // The destination becomes a part of the request's first line.
        guard host.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7f }) else {
            throw ClientError(code: .invalidArgument, message: "the endpoint \(endpoint.text.debugDescription) has an invalid host")
        }
        return HTTPProxy(
            host: proxyHost, port: url.port ?? defaultPort, destination: endpoint.hostAndPort,
            authorization: url.user.map { "Basic " + Data("\($0):\(url.password ?? "")".utf8).base64EncodedString() })
    }

    private func isDirect(_ host: String, _ port: Int) -> Bool {
        let address = Self.bytes(ofAddress: host[...])
        if host == "localhost" || (address?.count == 4 && address?.first == 127) || address == Self.bytes(ofAddress: "::1") { return true }
        return exceptions.contains { Self.matches($0, host, address, port) }
    }

    /// An entry is `*`, a network, or an address or a domain with an optional port. A domain includes its subdomains; after `.` or
    /// `*.` it means only them.
    private static func matches(_ entry: Substring, _ host: String, _ address: [UInt8]?, _ port: Int) -> Bool {
        if entry == "*" { return true }
        if let slash = entry.firstIndex(of: "/") {
            guard let address, let network = bytes(ofAddress: entry[..<slash]), network.count == address.count,
                let length = Int(entry[slash...].dropFirst()), (0...8 * network.count).contains(length)
            else { return false }
            return (0..<length).allSatisfy { bit in (address[bit / 8] ^ network[bit / 8]) & (0x80 >> UInt8(bit % 8)) == 0 }
        }
        guard let split = HostPort(entry), split.portText == nil || split.port.map(Int.init) == port else { return false }
        var name: Substring = split.host[...]
        if let address { return bytes(ofAddress: name) == address }
        if name.hasPrefix("*.") { name = name.dropFirst() }
        return name.hasPrefix(".") ? host.hasSuffix(name) : !name.isEmpty && (host == name || host.hasSuffix("." + name))
    }

    private static func bytes(ofAddress text: Substring) -> [UInt8]? { IPAddress(String(text))?.bytes }
}

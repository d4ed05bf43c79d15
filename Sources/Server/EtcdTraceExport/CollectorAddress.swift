// The address of the collector, in the notations of gRPC: host:port, [address]:port, a host alone, dns:host, unix:path.

import EtcdBase
import EtcdGRPCClient

package enum CollectorAddress: Sendable, Equatable {
    case host(String, port: Int)
    case socket(path: String)

    /// The port that gRPC uses if the address has none.
    private static let defaultPort: UInt16 = 443

    /// Nil if the text is not a valid address.
    package init?(_ text: String) {
        var rest = Substring(text)
        for scheme in ["unix://", "unix:"] where rest.hasPrefix(scheme) {
            rest = rest.dropFirst(scheme.count)
            if rest.isEmpty { return nil }
            self = .socket(path: String(rest))
            return
        }
        for scheme in ["dns:///", "passthrough:///", "dns:"] where rest.hasPrefix(scheme) {
            rest = rest.dropFirst(scheme.count)
            break
        }
        guard let split = HostPort(rest), let port = split.port(or: Self.defaultPort) else { return nil }
        let host: String = rest.hasPrefix(":") && split.host.isEmpty ? "localhost" : split.host
        if host.isEmpty || host.contains("/") { return nil }
        self = .host(host, port: Int(port))
    }

    var channelSettings: ChannelSettings {
        switch self {
        case .socket(let path): return ChannelSettings(target: .socket(path: path), authority: "localhost")
        case .host(let host, let port):
            return ChannelSettings(target: .host(host, port: port), authority: HostPort(host: host, port: port).description)
        }
    }
}

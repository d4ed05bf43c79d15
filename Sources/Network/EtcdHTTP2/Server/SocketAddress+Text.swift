// Socket addresses as Go prints them.

import EtcdBase
package import NIOCore

extension SocketAddress {
    /// `10.0.0.1:2379`, `[::1]:2379`, or the path of a Unix socket. A Unix socket without a path, such as a client's, gives `@`.
    package var hostAndPort: String {
        guard let host = ipAddress else { return pathname.flatMap { $0.isEmpty ? nil : $0 } ?? "@" }
        return HostPort(host: IPAddress.normalized(host), port: port ?? 0).description
    }
}

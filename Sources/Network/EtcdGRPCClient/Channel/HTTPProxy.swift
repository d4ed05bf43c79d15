// The HTTP proxy of a channel.

import EtcdBase
import EtcdHostLookup

/// An HTTP proxy, and the server to which it is asked to connect.
package struct HTTPProxy: Sendable, Equatable {
    package let host: String
    package let port: Int
    /// The server as `host:port`. The proxy looks the host up.
    package let destination: String
    /// The value of `Proxy-Authorization`; nil for none.
    package let authorization: String?

    package init(host: String, port: Int, destination: String, authorization: String?) {
        self.host = host
        self.port = port
        self.destination = destination
        self.authorization = authorization
    }

    /// Names the proxy in an error, because the user may not know that there is one.
    func failureText(_ reason: String) -> String { "proxy \(HostPort(host: host, port: port)): \(reason)" }

    func tunnel(userAgent: String) -> HTTPTunnelHandler {
        HTTPTunnelHandler(to: destination, authorization: authorization, userAgent: userAgent) { failure in
            switch failure {
            case .refused(_, let line): Failure(description: failureText("CONNECT was refused: \(line)"))
            case .endless: Failure(description: failureText("the response has no end"))
            case .closed: Failure(description: failureText("the connection ended without a response to CONNECT"))
            }
        }
    }

    private struct Failure: Error, CustomStringConvertible {
        let description: String
    }
}

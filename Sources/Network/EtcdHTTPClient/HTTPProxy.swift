// The HTTP proxy of a request.

import EtcdHostLookup

package struct HTTPProxy: Sendable, Hashable {
    package let server: PeerURL
    /// The value of `Proxy-Authorization`.
    let authorization: String?

    package init(_ server: PeerURL, authorization: String?) {
        self.server = server
        self.authorization = authorization
    }

    func tunnel(to target: PeerURL) -> HTTPTunnelHandler {
        HTTPTunnelHandler(to: target.authority, authorization: authorization, userAgent: nil) { failure in
            switch failure {
            case .refused(let status?, _):
                PeerRequestError("the proxy opens no tunnel to \(target.authority): status \(status)", proxyStatus: status)
            case .refused(nil, _), .endless: PeerRequestError("\(server) does not answer like an HTTP proxy")
            case .closed: PeerRequestError.eof
            }
        }
    }
}

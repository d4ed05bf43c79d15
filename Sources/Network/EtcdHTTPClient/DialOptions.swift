// How connections to other members are opened.

package import NIOCore

package struct DialOptions {
    /// The time limit for opening a connection, and the same again for its TLS handshake.
    package var timeout: TimeAmount
    package var tls: PeerTLS?
    /// How the loss of a connection is detected; nil for the system's defaults.
    package var keepAlive: KeepAlive?
    /// The local address of the connections; nil for the system's choice.
    package var localAddress: SocketAddress?
    /// Gets all connections. Those with TLS go through a tunnel.
    package var proxy: HTTPProxy?

    package init(
        timeout: TimeAmount = .seconds(5), tls: PeerTLS? = nil, keepAlive: KeepAlive? = nil, localAddress: SocketAddress? = nil
    ) {
        self.timeout = timeout
        self.tls = tls
        self.keepAlive = keepAlive
        self.localAddress = localAddress
    }
}

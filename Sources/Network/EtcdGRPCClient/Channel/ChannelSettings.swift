// The settings of a channel, and the states that it reports.

import EtcdHostLookup
package import NIOCore

/// Whether a channel can send a call now. These are gRPC's connectivity states.
package enum Connectivity: Sendable, Equatable {
    case idle
    case connecting(since: ContinuousClock.Instant)
    /// The server has sent its settings.
    case ready
    /// The last attempt to connect has failed. The state lasts through further attempts, until one succeeds.
    case failing(reason: String)
}

/// How a channel connects.
package struct ChannelSettings: Sendable {
    package enum Target: Sendable {
        case host(String, port: Int)
        case socket(path: String)
    }

    package var target: Target
    /// The server's name in the header of each call.
    package var authority: String
    package var userAgent = "grpc-swift-etcd/3.7"
    /// Installs TLS on a connection before it is used; nil for plain text.
    package var secure: (@Sendable (any Channel) throws -> Void)?
    /// The proxy through which a host is reached; nil for a direct connection.
    package var proxy: HTTPProxy?
    /// Called on the event loop with each new state.
    package var onConnectivity: (@Sendable (Connectivity) -> Void)?
    /// A connection with calls is probed after this long without received data; nil for never.
    package var keepaliveTime: TimeAmount?
    package var keepaliveTimeout = TimeAmount.seconds(20)
    /// The pause after the first failed attempt to connect. It grows with each further failure, up to `backoffMax`.
    package var backoff = TimeAmount.milliseconds(100)
    package var backoffMax = TimeAmount.seconds(3)
    /// A call that is given up after the server has sent nothing for this long retires its connection; nil for never. A frozen
    /// server then fails to accept the next connection, and the caller learns that before it sends another write there.
    package var silenceMax: TimeAmount?
    /// Looks up the server's host. Only tests replace it.
    var resolver: @Sendable (any EventLoop) -> HostResolver = { HostResolver($0) }

    package init(target: Target, authority: String) {
        self.target = target
        self.authority = authority
    }
}

// The settings of a client.

public import Logging

/// The settings of a ``Client``.
public struct ClientConfiguration: Sendable {
    /// How the client authenticates its user.
    public enum Credentials: Sendable, Hashable {
        /// No user, or the one in the common name of the client's certificate.
        case none
        /// A user name and a password. The client exchanges them for a token, and gets a new token when the cluster refuses
        /// that one.
        case password(user: String, password: String)
        /// A token that another service has issued, such as a JWT.
        case token(String)
    }

    /// How calls are distributed over the members.
    public enum Balancing: Sendable, Hashable {
        /// Each call goes to the next member. Members without a connection, learners and those that failed in the last second are
        /// skipped.
        case roundRobin
        /// All calls go to one member until it fails.
        case sticky
    }

    /// The members' client addresses: `host:port`, `[address]:port`, `http://host:port`, `https://host:port`, `unix://path`
    /// or `unixs://path`. The default port is 2379, and `:port` is this machine.
    public var endpoints: [String]
    /// How calls are distributed over ``endpoints``. The default is ``Balancing/roundRobin``.
    public var balancing: Balancing
    /// The settings for TLS. With nil, connections are in plain text, except to endpoints that begin with `https` or `unixs`: for
    /// those, the system's authorities are trusted.
    public var security: TransportSecurity?
    /// How the client authenticates its user. The default is ``Credentials/none``.
    public var credentials: Credentials
    /// Returns a new token. Called before a call if there is no token yet, and when the cluster has refused the present one,
    /// for example because it has expired. Not used with ``Credentials/password(user:password:)``. If this throws a
    /// ``ClientError``, the call fails with it. Any other error becomes a ``ClientError`` with `unauthenticated`.
    public var tokenSource: (@Sendable () async throws -> String)?
    /// Limit for the duration of a call with one response, including all its attempts; nil, the default, for no limit.
    /// Watches and lease renewals have no limit.
    public var requestTimeout: Duration?
    /// How long to wait for a connection to any of several members before the attempt counts as failed, and how long the exchange of
    /// a password for a token may take. The default is 2 seconds.
    ///
    /// The client connects to all members at once. It waits a twentieth of this time for the member whose turn it is, at most a
    /// twentieth of the call's time, and then takes any member that is ready.
    public var dialTimeout: Duration
    /// How long a connection with calls may be silent before the client sends a keepalive probe; nil, the default, for no
    /// probes. Without probes, only the deadlines of calls reveal that a member is frozen or cut off. A time below 10
    /// seconds is raised to 10, because members close connections that are probed too often.
    public var keepaliveTime: Duration?
    /// How long to wait after a probe before the connection is closed, if nothing arrives. The default is 6 seconds.
    public var keepaliveTimeout: Duration
    /// How often ``Client/sync()`` replaces the endpoints by the members' own addresses; nil, the default, for never.
    public var autoSyncInterval: Duration?
    /// The largest request that the client sends, in bytes. The default is ``defaultRequestBytesMax``. A larger one fails
    /// with `resourceExhausted`.
    public var requestBytesMax: Int
    /// The largest response that the client accepts, in bytes. The default is 2 GiB.
    public var responseBytesMax: Int
    /// Gets a message of the level `debug` for each failed attempt of a call; nil, the default, for `Logger.current`, the logger
    /// of the task that makes the call. Messages have neither keys, values nor credentials.
    public var logger: Logger?
    /// The interceptors, which run around each call. The first one is the outermost.
    public var interceptors: [any ClientInterceptor]
    /// Called for each failed attempt of a call, for example to show it to a user. It must return quickly, because the call waits
    /// for it. Attempts that found no connection are not reported one by one, but once when their call fails.
    public var onFailedAttempt: (@Sendable (FailedAttempt) -> Void)?
    /// Which members are reached through an HTTP proxy; nil for none.
    package var proxyRules: ProxyRules?

    /// A failed attempt of a call.
    public struct FailedAttempt: Sendable {
        /// The target of the call, without a scheme. For a call to one particular member, this is the member's address. For all
        /// other calls, it is the address of the client's first endpoint.
        public let target: String
        /// The address of the member that was called, without a scheme.
        public let endpoint: String
        /// Whether there was a connection to the member.
        public let isConnected: Bool
        /// Whether connections to the member use TLS.
        public let isSecure: Bool
        /// The path of the gRPC method, such as `/etcdserverpb.KV/Put`.
        public let method: String
        /// The number of the attempt within its call; the first one is 0.
        public let attempt: Int
        /// The reason of the failure.
        public let error: ClientError
    }

    /// The default limit for requests, as in etcd's own client: 2 MiB.
    public static let defaultRequestBytesMax = 2 << 20

    /// Creates settings with default values.
    /// - Parameter endpoints: at least one address; see ``endpoints``.
    public init(endpoints: [String]) {
        self.endpoints = endpoints
        balancing = .roundRobin
        credentials = .none
        dialTimeout = .seconds(2)
        keepaliveTimeout = .seconds(6)
        requestBytesMax = Self.defaultRequestBytesMax
        responseBytesMax = Int(Int32.max)
        interceptors = []
    }
}

// Messages between the event loops of client connections and the member's thread. Both sides send them in batches, because
// waking another thread costs as much as dozens of requests.

package import EtcdBase
package import EtcdMessages
package import EtcdRaft
package import EtcdStateMachine
package import EtcdTracing

/// Identifies a call on the event loop of its connection. No number is used twice.
package typealias CallID = UInt64

/// Identifies a connection on its event loop. No number is used twice.
package typealias ConnectionID = UInt64

/// A message from an event loop to the member.
package enum ClientEvent: Sendable {
    /// A new connection. Comes before its first call.
    case connected(ConnectionID, CallerName)
    /// A new call with its first request. Most calls have only one request.
    case call(CallID, ClientCall)
    /// The event loop has refused a call, because too many requests were waiting for the member's thread.
    case refused(ConnectionID)
    /// Ends a batch whose requests count as this many bytes, until the member responds with `taken`.
    case handed(bytes: Int)
    /// Another request on a stream.
    case request(CallID, CheckedRequest)
    /// The number of bytes that the client has read of a stream's responses since the stream began.
    case bytesRead(CallID, total: Int)
    /// The stream of a call is closed, because the client has ended the call or has read a large response.
    case closed(CallID)
    case connectionClosed(ConnectionID)
    /// Tries to read one key, for the health checks.
    case probe(CallID, isSerializable: Bool)
    case status(CallID)
    /// Asks for the user to whom this token was given.
    case token(CallID, String)
}

/// A new call.
package struct ClientCall: Sendable {
    package let request: CheckedRequest
    package let metadata: CallMetadata
    package let connection: ConnectionID
    /// The call's spans; nil if its trace is not sampled.
    package let trace: CallTrace?

    package var rpc: RPC { request.rpc }

    package init(_ request: CheckedRequest, _ metadata: CallMetadata, connection: ConnectionID, trace: CallTrace?) {
        self.request = request
        self.metadata = metadata
        self.connection = connection
        self.trace = trace
    }
}

/// A message from the member to an event loop.
package enum ClientResponse: Sendable {
    /// One response message of a stream.
    case message(CallID, Bytes)
    /// One response message in three parts. Many calls can share the first and the last part.
    case parts(CallID, Bytes, Bytes, Bytes)
    /// A part of a large message. If the call ends before the last part, the connection has to be closed.
    indirect case part(CallID, MessagePart)
    /// The only response, and the end of the call.
    case success(CallID, Bytes)
    /// The end of a call; nil means success.
    case end(CallID, EtcdError?)
    /// The end of a call that exceeds its caller's limits. The client may try again after the given time.
    case refused(CallID, retryAfter: Duration)
    /// The number of requests of a stream that the member has handled since the stream began, not counting the first request.
    case handled(CallID, requests: Int)
    /// The result of a probe; nil if the read succeeded.
    case probed(CallID, EtcdError?)
    case status(CallID, MemberStatus)
    /// The user to whom a token was given; nil if the token is invalid.
    case user(CallID, String?)
    /// The client has too many waiting requests. No more may be read from this connection until `resume`.
    case pause(ConnectionID)
    case resume(ConnectionID)
    /// The requests of a batch now count in the member's pools.
    case taken(bytes: Int)
}

/// The member's state for the health and version pages.
package struct MemberStatus: Sendable {
    /// The response of `/version`.
    package let versionReport: Bytes
    package let alarms: AlarmSet
    package let raft: RaftBasicStatus
    /// False for a read replica.
    package let isLearner: Bool
    /// Whether the member refuses ordinary writes because only the reserve of the quota is left.
    package let refusesWrites: Bool
    /// Why the member serves no reads; nil if it serves them.
    package let readRefusal: String?
    /// The damage in the database file, and its remedy; nil if there is none, as far as is known.
    package let databaseDamage: String?
}

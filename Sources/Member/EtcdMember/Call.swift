// A client's call as the services see it: the request, its metadata and the writer for the response.
//
// The services do not know where a `ResponseWriter` sends the response, be it a gRPC stream, the JSON gateway
// or a lock that watches a key.

package import EtcdBase
package import EtcdMessages
package import EtcdTracing

/// Sends the responses of a call. Used on the member's thread only. Its owner calls `MemberServices.becameWritable` and
/// `MemberServices.clientLeft`.
package protocol ResponseWriter: AnyObject {
    /// Whether responses still reach the client. Once the client has disconnected or the call is finished, responses are dropped.
    var isOpen: Bool { get }
    /// Sends one encoded response message of a stream.
    func send(_ message: Bytes)
    /// Sends the last encoded response message and ends the call. A unary call must get its response this way: the event loops take
    /// `send` and `finish` for parts of a stream.
    func succeed(_ message: Bytes)
    /// Ends the call; nil means success.
    func finish(_ error: EtcdError?)
    /// Bytes that `send` has accepted and the client's connection has not taken yet.
    var queuedBytes: Int { get }
    /// Sends one response message in three parts. Many calls can share the first and the last part.
    func send(_ first: Bytes, _ second: Bytes, _ third: Bytes)
    /// Whether `send` takes a `MessagePart`.
    var takesParts: Bool { get }
    /// Sends the next part of a message. No other message may come between two parts. A unary call ends with `finish` after them.
    func send(_ part: MessagePart)
    /// Identifies the call. A writer that wraps another one has the same identity.
    var identity: ObjectIdentifier { get }
    /// The client that makes the call.
    var caller: CallerName { get }
    /// Identifies the client's connection. Waiting calls are queued by connection, and the connections take turns.
    var connectionID: ObjectIdentifier { get }
    /// Whether the client's connection has so many unread bytes of large responses that further requests must wait.
    var isBacklogFull: Bool { get }
    /// Whether a large read may begin for the client. The callers share the memory for the responses.
    var hasReadMemory: Bool { get }
    /// How many times its size a response needs in memory, until it is sent.
    var responseCopies: Int { get }
    /// Whether a watch may send the client further events. The callers share the memory for unread events.
    var hasEventMemory: Bool { get }
    /// Counts the response to a large read while the read runs, or the unread bytes of a streamed range.
    /// - Parameter change: their approximate number, and later the same number with a minus sign.
    func recordLargeRead(_ change: Int)
    /// Adds the expected size of a response to the backlog before the response exists.
    /// - Parameter change: the approximate size in bytes, and later the same number with a minus sign.
    func recordResponse(_ change: Int)
    /// Queues this call on its connection until the client has read enough large responses. Requires `isBacklogFull`.
    func waitForBacklog()
    /// The request of a unary call, for the log of slow requests; nil if the writer does not keep requests.
    var requestMessage: Bytes? { get }
    /// The call's spans; nil if its trace is not sampled.
    var trace: CallTrace? { get }
}

extension ResponseWriter {
    package var requestMessage: Bytes? { nil }
    package var trace: CallTrace? { nil }
    package var identity: ObjectIdentifier { ObjectIdentifier(self) }

    // Defaults for writers that have no connection or do not count unread responses.
    package var caller: CallerName { .unknown }
    package var connectionID: ObjectIdentifier { ObjectIdentifier(self) }
    package var isBacklogFull: Bool { false }
    package var hasReadMemory: Bool { true }
    package var responseCopies: Int { 1 }
    package var hasEventMemory: Bool { true }
    package func recordLargeRead(_ change: Int) {}
    package func recordResponse(_ change: Int) {}
    package func waitForBacklog() {}
    package var takesParts: Bool { false }
    package func send(_ part: MessagePart) { preconditionFailure("this writer takes only whole messages") }

    package func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) {
        var message: [UInt8] = []
        message.reserveCapacity(first.count + second.count + third.count)
        for part in [first, second, third] { part.withUnsafeBytes { message += $0 } }
        send(Bytes(message))
    }
}

/// The metadata that a client sent with a call. Every call copies this struct. To keep the copy cheap, the fields that only some
/// clients send are in one shared object.
package struct CallMetadata: Sendable {
    private final class Identity: Sendable {
        let token: String?
        let certificateName: String?
        let user: Bytes?

        init(token: String?, certificateName: String?, user: Bytes? = nil) {
            self.token = token
            self.certificateName = certificateName
            self.user = user
        }
    }

    private var identity: Identity?
    /// `hasleader: true`: the call fails if there is no leader, instead of waiting for one.
    package var requiresLeader: Bool
    /// Whether the call came through the JSON gateway.
    package var isGateway: Bool
    /// Whether the call has `client-api-version`, which clientv3 and our own client send.
    package var namesClientVersion: Bool = false

    /// Whether the client is known to resume a watch at another member after `Unavailable`. Other clients might give the watch up.
    var resumesWatches: Bool { requiresLeader || namesClientVersion }

    /// The caller's token: the value of the metadata field `token`, or of `authorization` without "Bearer ".
    package var token: String? {
        get { identity?.token }
        set { identity = Identity(token: newValue, certificateName: certificateName) }
    }

    /// The common name of the client's certificate, if the client has sent one and it was verified.
    package var certificateName: String? { identity?.certificateName }

    /// The user whom a lock or election call has identified before it waits for other clients; nil for other calls. The token may
    /// expire during the wait, so it is not checked again.
    var user: Bytes? {
        get { identity?.user }
        set { identity = Identity(token: token, certificateName: certificateName, user: newValue) }
    }

    package init(
        token: String? = nil, requiresLeader: Bool = false, isGateway: Bool = false, certificateName: String? = nil
    ) {
        if token != nil || certificateName != nil { identity = Identity(token: token, certificateName: certificateName) }
        self.requiresLeader = requiresLeader
        self.isGateway = isGateway
    }

    /// The token in the value of a header field, without the prefix "Bearer ".
    package static func token(inField field: String) -> String {
        let scheme = "Bearer "
        return field.hasPrefix(scheme) ? String(field.dropFirst(scheme.count)) : field
    }
}

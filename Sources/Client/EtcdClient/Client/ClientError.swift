// Errors of calls: those that a member responds with, in etcd's words, and those of the connection or the client itself.

import EtcdGRPCClient

/// The error of a failed call.
public struct ClientError: Error, Sendable, Hashable, CustomStringConvertible {
    /// The status codes of gRPC.
    public enum Code: Int, Sendable, Hashable {
        /// The call was cancelled.
        case cancelled = 1
        /// An error without a code of its own, such as `etcdserver: too many requests`.
        case unknown
        /// The request or a setting of the client is invalid, or the password is wrong.
        case invalidArgument
        /// The call took longer than its timeout.
        case deadlineExceeded
        /// The lease or the member does not exist.
        case notFound
        /// The ``Barrier`` is held already.
        case alreadyExists
        /// The user lacks the permission.
        case permissionDenied
        /// The quota of the database is reached, or a message is too large.
        case resourceExhausted
        /// The state of the cluster does not permit the request, for example because a user does not exist.
        case failedPrecondition
        /// The session of a lock or an election has expired, or a ``SoftwareTransaction`` had too many conflicts.
        case aborted
        /// The revision was compacted, or does not exist yet.
        case outOfRange
        /// The member does not support the call or one of its options.
        case unimplemented
        /// A fault of the member or the client.
        case internalError
        /// There is no connection or no leader. Another attempt may succeed.
        case unavailable
        /// The cluster has the alarm CORRUPT.
        case dataLoss
        /// The token is invalid.
        case unauthenticated

        /// The name of the code in etcd's logs.
        public var name: String {
            switch self {
            case .cancelled: "Canceled"
            case .unknown: "Unknown"
            case .invalidArgument: "InvalidArgument"
            case .deadlineExceeded: "DeadlineExceeded"
            case .notFound: "NotFound"
            case .alreadyExists: "AlreadyExists"
            case .permissionDenied: "PermissionDenied"
            case .resourceExhausted: "ResourceExhausted"
            case .failedPrecondition: "FailedPrecondition"
            case .aborted: "Aborted"
            case .outOfRange: "OutOfRange"
            case .unimplemented: "Unimplemented"
            case .internalError: "Internal"
            case .unavailable: "Unavailable"
            case .dataLoss: "DataLoss"
            case .unauthenticated: "Unauthenticated"
            }
        }

        /// The name of the code in gRPC's specification, such as `DEADLINE_EXCEEDED`. Spans and metrics use it.
        var canonicalName: String {
            // Go's name for this code, "Canceled", has only one L. The names of all other codes differ only in capital letters
            // and underscores.
            if self == .cancelled { return "CANCELLED" }
            return name.reduce(into: "") { text, letter in
                if letter.isUppercase, !text.isEmpty { text.append("_") }
                text += letter.uppercased()
            }
        }

        /// The counterpart of ``canonicalName`` for calls without an error.
        static let nameOfSuccess = "OK"
    }

    /// How far the call got. This decides whether it is safe to repeat it.
    public enum Stage: Sendable, Hashable {
        /// The request was not sent, because there was no connection. Repeating the call is always safe.
        case notSent
        /// The connection broke during the call. The member may or may not have carried out the request.
        case interrupted
        /// A member responded with this error. With the code ``Code/unavailable``, for example because the request has timed out, the
        /// cluster may still carry out the request.
        case responded
        /// The client itself refused or ended the call, for example at its deadline.
        case local
    }

    /// The status code of gRPC, from the member or from the client.
    public let code: Code
    /// The text of the error. From a member it is etcd's own text, such as `etcdserver: key not found`.
    public let message: String
    /// How far the call got.
    public let stage: Stage
    /// Set if a watch needs history that was compacted: the first revision from which a watch can start now.
    public var compactRevision: Int64?
    var trailers: Trailers = Trailers()

    /// They make no difference for programs that compare errors.
    struct Trailers: Sendable, Hashable {
        /// Whether the member has refused the call for its own condition, and has proposed no part of it.
        var isDeclined: Bool = false

        static func == (left: Self, right: Self) -> Bool { true }
        func hash(into hasher: inout Hasher) {}
    }

    /// Creates an error, by default one of the client itself.
    public init(code: Code, message: String, stage: Stage = .local) {
        self.code = code
        self.message = message
        self.stage = stage
    }

    /// The text of the error.
    public var description: String { message }

    /// The error in the format of etcd's logs.
    public var logDescription: String { "rpc error: code = \(code.name) desc = \(message)" }

    /// Whether a repeated attempt may succeed, because only a member or its connection has failed.
    package var isTransient: Bool {
        // Proxies between client and member can end a stream with any code of HTTP/2, for example when it was silent for a while.
        code == .unavailable || stage == .interrupted || (code == .internalError && stage != .local)
    }

    /// Whether a learner has refused the call. It does so before it looks at the request. The text is part of etcd's protocol.
    var isFromLearner: Bool { stage == .responded && message == "etcdserver: rpc not supported for learner" }

    /// Whether the member or the way to it has failed, so that another member may succeed. A proxy on the way resets a stream with
    /// CANCEL or INTERNAL_ERROR if its member fails.
    var isUnavailable: Bool {
        stage == .notSent || code == .unavailable || (stage == .interrupted && (code == .cancelled || code == .internalError))
    }

    /// The reason for a connection that a member has not accepted in time.
    static let noResponseReason = "i/o timeout"
    private static let timeoutPrefix = "latest balancer error: "
    private static let dialPrefix = "connection error: desc = \"transport: Error while dialing: "

    /// The error of a call whose time is up.
    /// - Parameter failure: why its last attempt has failed; nil if none has.
    static func timedOut(after failure: ClientError?) -> ClientError {
        ClientError(code: .deadlineExceeded, message: failure.map { timeoutPrefix + $0.message } ?? "context deadline exceeded")
    }

    /// What has gone wrong, without the words that Go's client puts around it; nil for a timeout of which nothing more is known.
    package var cause: String? {
        var text = message[...]
        while text.hasPrefix(Self.timeoutPrefix) { text = text.dropFirst(Self.timeoutPrefix.count) }
        if text.hasPrefix(Self.dialPrefix) { text = text.dropFirst(Self.dialPrefix.count).dropLast() }
        return text == "context deadline exceeded" ? nil : String(text)
    }

    /// Converts any error that ended a call, with the texts of etcd's own client.
    init(_ error: any Error, endpoint: Endpoint) {
        if let failure = error as? CallFailure { self.init(failure, endpoint: endpoint) } else { self.init(error) }
    }

    /// Converts an error that the application's own code threw during a call.
    init(_ error: any Error) {
        switch error {
        case let error as ClientError: self = error
        case is CancellationError: self.init(code: .cancelled, message: "context canceled")
        default: self.init(code: .unknown, message: String(describing: error))
        }
    }

    private init(_ failure: CallFailure, endpoint: Endpoint) {
        let code = Code(rawValue: failure.code.rawValue) ?? .unknown
        switch failure.origin {
        case .unprocessed: self = .notConnected(to: endpoint, reason: failure.message)
        case .interrupted: self.init(code: code, message: failure.message, stage: .interrupted)
        case .client: self.init(code: code, message: failure.message)
        case .server:
            // At the deadline, or when the client cancels, the member may be the first to report the end of the call. The
            // error is then the same as if the client had noticed it first.
            let isFromMember = Self.memberPrefixes.contains { failure.message.hasPrefix($0) }
            switch code {
            case .deadlineExceeded where !isFromMember: self.init(code: code, message: "context deadline exceeded")
            case .cancelled where !isFromMember: self.init(code: code, message: "context canceled")
            default: self.init(code: code, message: failure.message, stage: .responded)
            }
        }
        trailers.isDeclined = failure.isDeclined
    }

    /// The beginnings of all error texts that come from etcd's members and not from the gRPC library.
    private static let memberPrefixes = ["etcdserver", "auth:", "mvcc:", "lease", "election"]

    static func notConnected(to endpoint: Endpoint, reason: String) -> ClientError {
        ClientError(
            code: .unavailable,
            message: dialPrefix + "dial \(endpoint.network) \(endpoint.hostAndPort): \(reason)\"",
            stage: .notSent
        )
    }
}

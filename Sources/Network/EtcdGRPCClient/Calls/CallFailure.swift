// How calls fail. The most important part is whether the server may have processed the call: writes are repeated only if it
// certainly has not.

import NIOCore

/// gRPC's status codes, without the one for success.
package enum StatusCode: Int, Sendable, Hashable {
    case cancelled = 1, unknown, invalidArgument, deadlineExceeded, notFound, alreadyExists, permissionDenied
    case resourceExhausted, failedPrecondition, aborted, outOfRange, unimplemented, internalError, unavailable
    case dataLoss, unauthenticated
}

package struct CallFailure: Error, Sendable, Hashable {
    package enum Origin: Sendable, Hashable {
        /// The server has provably not processed the call: no part of the message was sent, or the server refused the
        /// stream. Repeating the call is always safe.
        case unprocessed
        /// The connection or the stream broke. The server may have processed the call.
        case interrupted
        /// The server responded with an error.
        case server
        /// The client cancelled the call, ran into the deadline, or refused to send the message.
        case client
    }

    package let code: StatusCode
    /// The text of the error. For `unprocessed`, it says why there is no connection, such as `connect: connection refused`.
    package let message: String
    package let origin: Origin
    /// Whether a member of etcd says that it has proposed no part of the call.
    package internal(set) var isDeclined: Bool = false

    package init(_ code: StatusCode, _ message: String, _ origin: Origin) {
        self.code = code
        self.message = message
        self.origin = origin
    }

    static let cancelled = CallFailure(.cancelled, "context canceled", .client)
    static let deadlineExceeded = CallFailure(.deadlineExceeded, "context deadline exceeded", .client)
    static let connectionLost = CallFailure(.unavailable, "error reading from server: EOF", .interrupted)

    /// A unary call was successful, but has no response.
    package static let noResponse = CallFailure(
        .internalError,
        "cardinality violation: received no response message from non-server-streaming RPC",
        .server
    )

    /// A unary call got more than one response.
    static let secondResponse = CallFailure(
        .internalError,
        "cardinality violation: expected <EOF> for non server-streaming RPCs, but received another message",
        .server
    )

    static func unprocessed(_ reason: String) -> CallFailure { CallFailure(.unavailable, reason, .unprocessed) }

    /// The server knows the call's deadline, too, and may end the call before this side's timer fires. The result must be the same.
    func considering(deadline: NIODeadline?, now: NIODeadline) -> CallFailure {
        guard let deadline, deadline - now <= .milliseconds(20) else { return self }
        let isReset: Bool = code == .cancelled && origin == .interrupted
        // Go etcd 3.5 sends the error of its context without a code.
        let isOfContext: Bool = code == .unknown && message == Self.deadlineExceeded.message
        return isReset || isOfContext ? .deadlineExceeded : self
    }

    /// The server closed the stream with RST_STREAM.
    init(reset number: UInt32) {
        let code: StatusCode =
            switch HTTP2ErrorCode(rawValue: number) {
            case .refusedStream: .unavailable
            case .cancel: .cancelled
            case .flowControlError, .enhanceYourCalm: .resourceExhausted
            case .inadequateSecurity: .permissionDenied
            case nil: .unknown
            default: .internalError
            }
        let isRefused = number == HTTP2ErrorCode.refusedStream.rawValue
        self.init(
            code,
            "stream terminated by RST_STREAM with error code: \(HTTP2ErrorCode.name(number))",
            isRefused ? .unprocessed : .interrupted
        )
    }
}

// An error as clients see it: a gRPC status code and a message. Clients compare the messages, so these are exactly etcd's.
// `EtcdError+Table.swift` lists them.

/// An error that a client gets in response to its call.
package struct EtcdError: Error, Sendable, Hashable {
    package let code: GRPCStatusCode
    /// Whether the member has refused the call for its own condition, and has proposed no part of it.
    package private(set) var isDeclined: Bool = false
    package let message: String

    package init(code: GRPCStatusCode, message: String) {
        self.code = code
        self.message = message
    }
}

extension EtcdError: CustomStringConvertible {
    /// The error as Go's client library prints it.
    package var description: String { "rpc error: code = \(code.name) desc = \(message)" }
}

extension EtcdError {
    /// The error for a message of `size` bytes, which is above the transport's limit.
    package static func messageTooLarge(size: Int, limit: Int) -> EtcdError {
        EtcdError(code: .resourceExhausted, message: "grpc: received message larger than max (\(size) vs. \(limit))")
    }

    /// The error of a request that exceeds a limit of `--client-limits`. Go's client library reports it like `requestTooManyRequests`.
    package static let limitExceeded = EtcdError(code: .resourceExhausted, message: requestTooManyRequests.message)

    /// Only a trailer tells it from `unhealthy`. With that, a client may repeat a write at another member.
    package static var declined: EtcdError {
        var error = unhealthy
        error.isDeclined = true
        return error
    }

    /// The error in `table` with this message, or nil. Go's client library identifies errors by their messages, too.
    package static func known(message: String) -> EtcdError? {
        byMessage[message]
    }

    private static let byMessage = Dictionary(table.map { ($0.message, $0) }, uniquingKeysWith: { first, _ in first })
}

// Keeps a lease alive, and opens a new stream whenever one breaks. The renewals end when a member responds that the lease is
// gone, or when the time to live has passed without a response. The client must then consider the lease expired, even if the
// cluster has not deleted it yet.

package import EtcdMessages
import SwiftProtobuf
import Synchronization

extension Client {
    /// The number of renewals within a time to live. With three, two may get lost.
    private static let renewalsPerTTL = 3
    /// Pause before a broken stream is replaced by a new one.
    private static let resumePause = Duration.milliseconds(200)
    /// How often a single renewal is tried. With the pauses between them, the attempts last longer than most elections.
    private static let attemptsMax = 10
    /// How long to wait for the first response when the time to live is not known yet, in addition to the time for a
    /// connection.
    private static let firstResponseExtra = Duration.seconds(1)

    /// Renews the lease until it has expired, as far as this client can know.
    /// - Parameter receive: called with the response to each renewal.
    /// - Throws: ``ClientError``: with `cancelled` if the task was cancelled or the client is closed, with `invalidArgument` if the
    ///   client's settings are wrong, or the error of `receive`.
    /// - Returns: the error that has prevented the last renewal; nil if a member has said that the lease is gone, or none has responded.
    @discardableResult
    package func keepAlive(
        lease: Int64,
        receive: @escaping @Sendable (Etcdserverpb_LeaseKeepAliveResponse) async throws -> Void
    ) async throws(ClientError) -> ClientError? {
        let renewals = Renewals(expires: .now + configuration.dialTimeout + Self.firstResponseExtra)
        try await keepAlive(lease: lease, renewals, receive: receive)
        return renewals.failure.value
    }

    /// - Parameter renewals: tracks when the lease expires without a further response.
    func keepAlive(
        lease: Int64,
        _ renewals: Renewals,
        receive: @escaping @Sendable (Etcdserverpb_LeaseKeepAliveResponse) async throws -> Void
    ) async throws(ClientError) {
        let result = await withTaskGroup(of: Result<Void, ClientError>.self) { group in
            group.addTask {
                do throws(ClientError) {
                    try await self.renew(lease, renewals, receive: receive)
                    return .success(())
                } catch { return .failure(error) }
            }
            group.addTask {
                while !Task.isCancelled, renewals.expires > .now {
                    try? await Task.sleep(until: renewals.expires, clock: .continuous)
                }
                return .success(())
            }
            let first = await group.next() ?? .success(())
            group.cancelAll()
            return first
        }
        if Task.isCancelled { throw ClientError(code: .cancelled, message: "context canceled") }
        try result.get()
    }

    private func renew(
        _ lease: Int64,
        _ renewals: Renewals,
        receive: @escaping @Sendable (Etcdserverpb_LeaseKeepAliveResponse) async throws -> Void
    ) async throws(ClientError) {
        let handler = ResponseHandler(receive)
        while !Task.isCancelled {
            do throws(ClientError) {
                try await stream(
                    .leaseKeepAlive,
                    send: { writer in
                        renewals.beginStream()
                        while true {
                            // The member's machine may have failed without closing the connection. Another member can still renew
                            // the lease in time.
                            if renewals.isOverdue(after: max(renewals.pause, self.configuration.dialTimeout)) {
                                throw ClientError(code: .unavailable, message: "no response to the renewal of a lease")
                            }
                            renewals.sent()
                            try await writer.write(.with { $0.id = lease })
                            try await Task.sleep(for: renewals.pause)
                        }
                    },
                    receive: { response in
                        renewals.failure.value = nil
                        if response.ttl <= 0 { throw ClientError.leaseNotFound }
                        renewals.responded(
                            timeToLive: .seconds(response.ttl),
                            pause: .seconds(response.ttl) / Self.renewalsPerTTL
                        )
                        try await handler.receive(response)
                    }
                )
            } catch {
                if error == .leaseNotFound { return }
                // All other errors may pass before the lease expires. Etcd's own client continues after them, too.
                let isFinal = error.code == .invalidArgument && !error.refusesToken
                if isFinal || handler.hasFailed || Task.isCancelled || state.withLock({ $0.isClosed }) { throw error }
                renewals.failure.value = error
            }
            try? await Task.sleep(for: Self.resumePause)
        }
    }

    /// Renews the lease once.
    /// - Parameter sent: receives the time at which the last request was sent.
    /// - Throws: ``ClientError`` with `notFound` if the lease does not exist.
    package func keepAliveOnce(
        lease: Int64, sent: SharedValue<ContinuousClock.Instant>? = nil
    ) async throws(ClientError) -> Etcdserverpb_LeaseKeepAliveResponse {
        var attempt = 1
        while true {
            do throws(ClientError) { return try await renewOnce(lease, sent) } catch {
                // Renewing a lease twice does no harm. A refused token was forgotten, so the next attempt gets a new one.
                guard error.isTransient || canRenewToken && error.refusesToken, attempt < Self.attemptsMax, !Task.isCancelled else {
                    throw error
                }
            }
            attempt += 1
            try? await Task.sleep(for: Self.resumePause)
        }
    }

    private func renewOnce(
        _ lease: Int64, _ sent: SharedValue<ContinuousClock.Instant>?
    ) async throws(ClientError) -> Etcdserverpb_LeaseKeepAliveResponse {
        let received = SharedValue<Etcdserverpb_LeaseKeepAliveResponse>()
        do throws(ClientError) {
            try await stream(
                .leaseKeepAlive,
                send: { writer in
                    sent?.value = .now
                    try await writer.write(.with { $0.id = lease })
                    // Go's grpc-proxy ends the call when the client's side of the stream ends, even if it has not responded
                    // yet. So this side stays open.
                    while true { try await Task.sleep(for: .seconds(3600)) }
                },
                receive: { response in
                    received.value = response
                    throw CancellationError()
                }
            )
        } catch {
            if received.value == nil { throw error }
        }
        guard let response = received.value else { throw ClientError(code: .unknown, message: "no response") }
        if response.ttl <= 0 { throw ClientError.leaseNotFound }
        return response
    }
}

extension ClientError {
    package static let leaseNotFound = ClientError(
        code: .notFound,
        message: "etcdserver: requested lease not found",
        stage: .responded
    )
}

/// Tracks when a lease expires. Its time to live counts from when a renewal was sent, not from when the response arrived,
/// so that the client never considers a lease alive that the cluster has ended.
final class Renewals: Sendable {
    private struct State {
        var expires: ContinuousClock.Instant
        /// The time between two renewals. The initial value applies until the first response contains the time to live.
        var pause = Duration.milliseconds(500)
        /// When the renewals without a response were sent. Responses arrive in the same order.
        var pending: [ContinuousClock.Instant] = []
    }

    private let state: Mutex<State>
    /// The error of the last stream, unless a response has arrived since.
    let failure = SharedValue<ClientError>()

    init(expires: ContinuousClock.Instant) { state = Mutex(State(expires: expires)) }

    var expires: ContinuousClock.Instant { state.withLock { $0.expires } }
    var pause: Duration { state.withLock { $0.pause } }

    func beginStream() { state.withLock { $0.pending = [] } }

    /// Whether a renewal that was sent at least this long ago has no response yet.
    func isOverdue(after limit: Duration) -> Bool {
        state.withLock { $0.pending.first.map { .now - $0 >= limit } ?? false }
    }

    func sent() { state.withLock { $0.pending.append(.now) } }

    func responded(timeToLive: Duration, pause: Duration) {
        state.withLock { state in
            guard !state.pending.isEmpty else { return }
            state.expires = state.pending.removeFirst() + timeToLive
            state.pause = pause
        }
    }
}

/// Passes responses to the application's code, and remembers whether that has thrown an error. Such an error ends a watch or the
/// renewals of a lease, even if it looks like the error of a broken connection.
final class ResponseHandler<Response: Sendable>: Sendable {
    private let body: @Sendable (Response) async throws -> Void
    private let failure = SharedValue<Bool>()

    init(_ body: @escaping @Sendable (Response) async throws -> Void) { self.body = body }

    var hasFailed: Bool { failure.value == true }

    func receive(_ response: Response) async throws {
        do { try await body(response) } catch {
            failure.value = true
            throw error
        }
    }
}

/// A value that several tasks can read and write.
package final class SharedValue<Value: Sendable>: Sendable {
    private let state = Mutex<Value?>(nil)
    package init() {}
    package var value: Value? {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }
}

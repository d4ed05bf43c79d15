// The token that calls carry: the client gets it for a user name and password or from the application, and renews it when a
// member refuses it.
// Invariant: only one request for a new token is under way at a time, however many calls were refused.

import EtcdMessages
import SwiftProtobuf
import Synchronization

/// A request for a new token, for which all calls without a token wait.
final class TokenExchange: Sendable {
    let isOver = Latch()
    let result = SharedValue<Result<String, ClientError>>()
}

extension Client {
    /// The API version that the client supports. Members count their clients by this version.
    private static let versionHeader = [("client-api-version", "3.7.1")]

    /// Exchanges the password for a token now, so that wrong credentials are noticed at once. Does nothing without a
    /// password.
    /// - Throws: ``ClientError`` with `invalidArgument` if the user name or password is wrong, or with `deadlineExceeded`
    ///   if no member could be reached within ``ClientConfiguration/dialTimeout``.
    public func authenticate() async throws(ClientError) {
        guard case .password = configuration.credentials else { return }
        let deadline = ContinuousClock.now + configuration.dialTimeout
        var failure: ClientError?
        while ContinuousClock.now < deadline {
            do throws(ClientError) {
                forgetToken(state.withLock { $0.token })
                _ = try await token(on: nil, until: nil)
                return
            } catch  where error.stage == .notSent {
                failure = error
                try? await Task.sleep(for: Self.retryPause)
            }
        }
        throw ClientError.timedOut(after: failure)
    }

    /// Uses another token from the next call on.
    /// - Parameter token: as etcd expects it in the field `token` of a call's metadata.
    public func use(token: String) { state.withLock { $0.token = token } }

    /// Whether the client can get a new token after a refusal.
    var canRenewToken: Bool {
        if case .password = configuration.credentials { return true }
        return configuration.tokenSource != nil
    }

    /// The maximum number of times that one call is repeated because users or tokens have changed while it was under way.
    static let refusalsMax = 10

    /// Whether a refused call should be repeated. A call with a refused token is repeated if the client can get a new token. A
    /// client that authenticates with its certificate has no token, but members refuse its calls if users or roles change during
    /// the call. Such a call can be repeated at once.
    func isRetryableRefusal(_ error: ClientError) -> Bool {
        if canRenewToken { return error.refusesToken }
        guard error.message.hasSuffix(ClientError.oldRevision), configuration.credentials == .none else { return false }
        return state.withLock { $0.token } == nil
    }

    /// Removes a refused token, unless another call has already replaced it.
    func forgetToken(_ used: String?) {
        guard canRenewToken else { return }
        state.withLock { if $0.token == used { $0.token = nil } }
    }

    /// The metadata for a call, and the token in it.
    /// - Parameters:
    ///   - channel: the only member that gets the call; nil for any.
    ///   - deadline: the time at which the call ends; nil for no limit.
    func credentials(
        on channel: EndpointChannel?, until deadline: ContinuousClock.Instant?
    ) async throws(ClientError) -> (metadata: [(String, String)], token: String?) {
        if let forwarded = Self.forwardedMetadata { return (forwarded, nil) }
        let token: String?
        do throws(ClientError) {
            token = try await self.token(on: channel, until: deadline)
        } catch {
            guard error.code == .deadlineExceeded, deadline.map({ $0 > .now }) ?? true else { throw error }
            // Only the exchange of the password has timed out, for example during an election. The call may try again.
            throw ClientError(code: .unavailable, message: error.message, stage: .notSent)
        }
        guard let token, !token.isEmpty else { return (Self.versionHeader, token) }
        return (Self.versionHeader + [("token", token)], token)
    }

    private func token(
        on channel: EndpointChannel?, until deadline: ContinuousClock.Instant?
    ) async throws(ClientError) -> String? {
        let (known, exchange) = state.withLock { state -> (String?, TokenExchange?) in
            if let token = state.token { return (token, nil) }
            guard canRenewToken else { return (nil, nil) }
            if let exchange = state.tokenExchange { return (nil, exchange) }
            let exchange = TokenExchange()
            state.tokenExchange = exchange
            Task { await self.run(exchange, on: channel) }
            return (nil, exchange)
        }
        guard let exchange else { return known }
        await exchange.isOver.wait(until: deadline)
        if let result = exchange.result.value { return try result.get() }
        if Task.isCancelled { throw ClientError(code: .cancelled, message: "context canceled") }
        throw ClientError.timedOut(after: nil)
    }

    private func run(_ exchange: TokenExchange, on channel: EndpointChannel?) async {
        let result: Result<String, ClientError>
        do throws(ClientError) { result = .success(try await newToken(on: channel)) } catch { result = .failure(error) }
        state.withLock { state in
            state.tokenExchange = nil
            if case .success(let token) = result { state.token = token }
        }
        exchange.result.value = result
        exchange.isOver.open()
    }

    private func newToken(on pinned: EndpointChannel?) async throws(ClientError) -> String {
        guard case .password(let user, let password) = configuration.credentials else {
            guard let source = configuration.tokenSource else { return "" }
            do { return try await source() } catch {
                throw error as? ClientError ?? ClientError(code: .unauthenticated, message: String(describing: error))
            }
        }
        let request = Etcdserverpb_AuthenticateRequest.with {
            $0.name = user
            $0.password = password
        }
        let method = RPCMethod<Etcdserverpb_AuthenticateRequest, Etcdserverpb_AuthenticateResponse>.authenticate
        // Calls share the token, so a call for one bad endpoint must not keep the others from getting it. A member that is not among
        // the endpoints is asked itself, because it may be the only one that is up.
        let (isListed, count) = state.withLock { state in
            (state.balancer.endpoints.contains { $0.address == pinned?.endpoint.address }, state.balancer.endpoints.count)
        }
        let only = isListed && count > 1 ? nil : pinned
        var attempts = CallAttempts(timeout: configuration.dialTimeout)
        let bytes = try method.encoded(request)
        while true {
            var chosen = only
            if chosen == nil { chosen = try await nextChannel(until: attempts.deadline) }
            guard let channel = chosen else { throw .timedOut(after: attempts.failure ?? connectionFailure) }
            do throws(ClientError) {
                let response = try await channel.unary(
                    method.procedure,
                    bytes: bytes,
                    metadata: Self.versionHeader + (only == nil ? leaderRequirement(method.procedure, bytes, attempts) : []),
                    timeout: configuration.dialTimeout
                )
                return try method.decoded(response).token
            } catch {
                // A cluster without authentication needs no token.
                if error.message == "etcdserver: authentication is not enabled" { return "" }
                if error.stage != .notSent { report(error, attempt: attempts.count, method: method.path, on: channel) }
                let mayPass = recordFailure(error, of: channel)
                if error.code == .deadlineExceeded, let failure = channel.connectionFailure { throw .timedOut(after: failure) }
                // The callers wait for connections, each as long as it may.
                guard mayPass, only == nil, count > 1, error.stage != .notSent else { throw error }
                attempts.count += 1
                attempts.failure = error
                if attempts.count < count { continue }
                if let remaining = attempts.remaining, remaining <= Self.retryPause {
                    // A learner's refusal says nothing about the call that needs the token, which may try again.
                    throw error.isFromLearner ? .timedOut(after: error) : error
                }
                try? await Task.sleep(for: Self.retryPause)
            }
        }
    }
}

extension ClientError {
    static let oldRevision = "etcdserver: revision of auth store is old"

    /// Whether a member refused the call because its token is no longer valid, or not yet. The texts are part of etcd's
    /// protocol. The reason of a cancelled watch has a status code before the text, so only the end is compared.
    var refusesToken: Bool {
        ["etcdserver: invalid auth token", Self.oldRevision, "etcdserver: user name is empty"].contains { message.hasSuffix($0) }
    }

    /// Whether a refused watch may have an invalid token. Members before etcd 3.5.5 respond "permission denied" in that
    /// case, too.
    var mayRefuseToken: Bool { refusesToken || message.hasSuffix("etcdserver: permission denied") }
}

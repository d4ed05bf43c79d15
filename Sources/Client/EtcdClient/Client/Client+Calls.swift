// Makes calls: chooses a member, repeats failed attempts and reports them.
// Invariants: a call that may change something is repeated only if no part of its message was written to a connection, if
// a member refused its token, if a learner or an unfit member declined it, or if `Procedure.canRepeat` says so.
// A call for one member goes to no other. Every call with a deadline ends by that deadline.

import Logging
import SwiftProtobuf
import Synchronization

/// The attempts of one call so far.
struct CallAttempts: Sendable {
    /// The time at which the call ends at the latest; nil for no limit.
    let deadline: ContinuousClock.Instant?
    var count = 0
    /// The number of attempts for which there was a connection.
    var connectedCount = 0
    /// The error of the last failed attempt.
    var failure: ClientError?
    /// The number of attempts that were refused because users or tokens had changed.
    var refusals = 0

    init(timeout: Duration?) { deadline = timeout.map { .now + $0 } }

    var remaining: Duration? { deadline.map { $0 - .now } }
}

extension Client {
    /// Pause before the next attempt when all members have failed.
    static let retryPause = Duration.milliseconds(50)
    /// Maximum number of attempts of one call, so that calls without a deadline end, too.
    private static let attemptsMax = 100

    /// Calls any member, and the next one if that fails, until there is a response or the time is up.
    /// - Parameter timeout: for all attempts together; nil for ``ClientConfiguration/requestTimeout``.
    package func call<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        _ request: Request,
        timeout: Duration? = nil
    ) async throws(ClientError) -> Response {
        try method.decoded(await exchange(method.procedure, method.encoded(request), timeout: timeout))
    }

    /// Calls any member with an encoded request, and returns the encoded response. The gRPC proxy uses this to pass messages on
    /// without decoding them.
    package func call<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        encoded request: [UInt8],
        timeout: Duration?
    ) async throws(ClientError) -> [UInt8] {
        try await exchange(method.procedure, request, timeout: timeout)
    }

    private func exchange(_ method: Procedure, _ request: [UInt8], timeout: Duration?) async throws(ClientError)
        -> [UInt8]
    {
        guard isIntercepted else { return try await exchange(method, request, attempts(timeout), Self.metadata) }
        return try await intercepted(method) { metadata throws(ClientError) in
            try await self.exchange(method, request, self.attempts(timeout), metadata)
        }
    }

    private func attempts(_ timeout: Duration?) -> CallAttempts { CallAttempts(timeout: timeout ?? configuration.requestTimeout) }

    /// Makes further attempts of a call until one succeeds.
    func exchange(
        _ method: Procedure,
        _ request: [UInt8],
        _ earlier: CallAttempts,
        _ metadata: [String: String]
    ) async throws(ClientError) -> [UInt8] {
        var attempts = earlier
        // A call with a deadline waits until then for a member that can be reached.
        while (attempts.deadline == nil ? attempts.count : attempts.connectedCount) < Self.attemptsMax {
            let remaining = attempts.remaining
            if let remaining, remaining <= .zero { break }
            guard let channel = try await nextChannel(until: attempts.deadline) else {
                attempts.failure = attempts.failure ?? connectionFailure
                break
            }
            var isSent = false
            var usedToken: String?
            do throws(ClientError) {
                let credentials = try await credentials(on: nil, until: attempts.deadline)
                usedToken = credentials.token
                let fields = try Self.merge(metadata, into: credentials.metadata)
                isSent = true
                let response = try await channel.unary(
                    method,
                    bytes: request,
                    metadata: fields + leaderRequirement(method, request, attempts),
                    timeout: attempts.remaining,
                    dialTimeout: dialTimeout
                )
                recordSuccess(of: channel)
                return response
            } catch {
                recordFailedAttempt(error, of: method, on: channel)
                let pause = try next(
                    &attempts,
                    after: error,
                    of: method,
                    request,
                    on: channel,
                    isSent: isSent,
                    token: usedToken
                )
                if let pause { try? await Task.sleep(for: pause) }
            }
        }
        // If members have refused the call too often before the deadline, their last error is the result. It is already reported.
        if let failure = attempts.failure, failure.stage == .responded, let remaining = attempts.remaining, remaining > .zero {
            throw failure
        }
        let callError =
            attempts.deadline == nil ? attempts.failure ?? ClientError.timedOut(after: nil) : ClientError.timedOut(after: attempts.failure)
        if let channel = anyChannel() {
            report(callError, attempt: 0, method: method.path, on: channel, isConnected: attempts.failure == nil)
        }
        throw callError
    }

    /// How long a call waits for a connection to one member before it tries the next member; nil if there is only one member.
    var dialTimeout: Duration? { endpointCount > 1 ? configuration.dialTimeout : nil }

    /// The field with which a member without a leader refuses a call at once, instead of letting it wait for an election. It is sent
    /// while the call can go on to a member that it has not tried. Later attempts lack it, because some reads need no leader.
    func leaderRequirement(_ method: Procedure, _ request: [UInt8], _ attempts: CallAttempts) -> [(String, String)] {
        attempts.count + 1 < endpointCount && method.canRepeat(request) ? [Self.leaderField] : []
    }

    static let leaderField = ("hasleader", "true")

    /// Decides whether a call is repeated after a failed attempt.
    /// - Parameters:
    ///   - isSent: whether the message may have been sent. After that, only repeatable methods can be repeated.
    ///   - token: the token that the attempt used.
    /// - Returns: the pause before the next attempt; nil for no pause.
    /// - Throws: the error of the call if it is not repeated.
    func next(
        _ attempts: inout CallAttempts,
        after error: ClientError,
        of method: Procedure,
        _ request: [UInt8],
        on channel: EndpointChannel,
        isSent: Bool,
        token: String?
    ) throws(ClientError) -> Duration? {
        let (attempt, failure) = (attempts.count, attempts.failure ?? channel.connectionFailure)
        attempts.count += 1
        if error.stage != .notSent { attempts.connectedCount += 1 }
        let callError = error.code == .deadlineExceeded && error.stage == .local ? ClientError.timedOut(after: failure) : error
        // Attempts without a connection are not reported one by one: like Go's client, this one logs a call that waits for a
        // connection as a single attempt.
        if callError.stage != .notSent {
            let isConnected = callError == error || failure == nil
            report(callError, attempt: attempt, method: method.path, on: channel, isConnected: isConnected)
        }
        if attempts.refusals < Self.refusalsMax, isRetryableRefusal(error) {
            attempts.refusals += 1
            forgetToken(token)
            return nil
        }
        // Without a message, the error is that of the token, for which another member may have been asked.
        let mayPass = isSent ? recordFailure(error, of: channel) : error.isUnavailable
        let isDeclined = error.trailers.isDeclined && attempts.connectedCount - attempts.refusals < endpointCount
        let isUnprocessed = !isSent || error.stage == .notSent || error.isFromLearner || isDeclined
        guard mayPass, isUnprocessed || method.canRepeat(request), !Task.isCancelled else { throw callError }
        // The call's error names the failure that tells most.
        if attempts.failure == nil || !(error.isSilence || error.isFromLearner) { attempts.failure = error }
        // Pauses when all members have failed, or when a member responded that it is unavailable, for example because there is
        // no leader. An immediate attempt would fail again, unless it goes to a member that was not tried.
        if error.stage == .responded, attempts.count >= endpointCount { return Self.retryPause }
        let (round, place) = attempt.quotientAndRemainder(dividingBy: endpointCount)
        // The pauses grow to half a second, because thousands of calls may wait for the same members.
        return place == endpointCount - 1 ? Self.retryPause * min(10, 1 + round / 20) : nil
    }

    /// Calls only the member at `endpoint`. With a deadline, it waits for a connection until then.
    package func call<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        _ request: Request,
        at endpoint: String,
        timeout: Duration? = nil
    ) async throws(ClientError) -> Response {
        try method.decoded(await exchange(method.procedure, method.encoded(request), at: endpoint, timeout: timeout))
    }

    /// Calls only the member at `endpoint`, with an encoded request and response.
    package func call<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        encoded request: [UInt8],
        at endpoint: String,
        timeout: Duration?
    ) async throws(ClientError) -> [UInt8] {
        try await exchange(method.procedure, request, at: endpoint, timeout: timeout)
    }

    private func exchange(_ method: Procedure, _ request: [UInt8], at endpoint: String, timeout: Duration?)
        async throws(ClientError) -> [UInt8]
    {
        guard isIntercepted else {
            return try await exchange(method, request, at: endpoint, timeout: timeout, Self.metadata)
        }
        return try await intercepted(method) { metadata throws(ClientError) in
            try await self.exchange(method, request, at: endpoint, timeout: timeout, metadata)
        }
    }

    private func exchange(
        _ method: Procedure,
        _ request: [UInt8],
        at endpoint: String,
        timeout: Duration?,
        _ metadata: [String: String]
    ) async throws(ClientError) -> [UInt8] {
        let deadline = (timeout ?? configuration.requestTimeout).map { ContinuousClock.now + $0 }
        var failure: ClientError?
        var refusals = 0
        while true {
            let channel = try channel(to: Endpoint(endpoint))
            let remaining = deadline.map { $0 - .now }
            if let remaining, remaining <= .zero {
                let callError = ClientError.timedOut(after: failure)
                report(
                    callError,
                    attempt: 0,
                    method: method.path,
                    on: channel,
                    isConnected: failure == nil,
                    isPinned: true
                )
                throw callError
            }
            var usedToken: String?
            do throws(ClientError) {
                let credentials = try await credentials(on: channel, until: deadline)
                usedToken = credentials.token
                let fields = try Self.merge(metadata, into: credentials.metadata)
                return try await channel.unary(method, bytes: request, metadata: fields, timeout: deadline.map { $0 - .now })
            } catch {
                recordFailedAttempt(error, of: method, on: channel)
                if refusals < Self.refusalsMax, isRetryableRefusal(error) {
                    refusals += 1
                    forgetToken(usedToken)
                    continue
                }
                guard error.stage == .notSent, deadline != nil, !Task.isCancelled else {
                    failure = failure ?? channel.connectionFailure
                    let callError =
                        error.code == .deadlineExceeded && error.stage == .local ? ClientError.timedOut(after: failure) : error
                    let isConnected = callError == error || failure == nil
                    report(
                        callError,
                        attempt: 0,
                        method: method.path,
                        on: channel,
                        isConnected: isConnected && callError.stage != .notSent,
                        isPinned: true
                    )
                    throw callError
                }
                failure = error
                try? await Task.sleep(for: Self.retryPause)
            }
        }
    }

    /// Makes a streaming call to the next member that accepts it. `send` runs again if a learner has refused the call, or if a
    /// repeatable call has failed before its first response. A watch fails with `unavailable` instead, and its caller resumes it.
    /// - Parameters:
    ///   - endpoint: the only member to call; nil for any.
    ///   - discard: forgets the responses so far. With it, a repeatable call also begins again after its first response.
    package func stream<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        at endpoint: String? = nil,
        discard: (@Sendable () -> Void)? = nil,
        send: @escaping @Sendable (RequestWriter<Request>) async throws -> Void,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws(ClientError) {
        guard isIntercepted else {
            return try await stream(method, at: endpoint, Self.metadata, discard: discard, send: send, receive: receive)
        }
        try await intercepted(method.procedure) { metadata throws(ClientError) in
            try await self.stream(method, at: endpoint, metadata, discard: discard, send: send, receive: receive)
        }
    }

    private func stream<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        at endpoint: String?,
        _ metadata: [String: String],
        discard: (@Sendable () -> Void)?,
        send: @escaping @Sendable (RequestWriter<Request>) async throws -> Void,
        receive: @escaping @Sendable (Response) async throws -> Void
    ) async throws(ClientError) {
        let count = endpoint == nil ? endpointCount : 1
        let patience = ContinuousClock.now + configuration.dialTimeout
        let hasResponse = SharedValue<Bool>()
        var attempt = 0
        while true {
            attempt += 1
            let pinned: EndpointChannel?
            if let endpoint { pinned = try self.channel(to: Endpoint(endpoint)) } else { pinned = nil }
            var chosen = pinned
            if chosen == nil { chosen = try await nextChannel(until: nil) }
            guard let channel = chosen else { throw .timedOut(after: nil) }
            var used: (metadata: [(String, String)], token: String?)?
            do throws(ClientError) {
                let credentials = try await credentials(on: pinned, until: nil)
                used = credentials
                var fields = credentials.metadata
                // With this field a member without a leader ends the stream with an error. Otherwise it would stay silent.
                if method.name == "Watch" || method.name == "LeaseKeepAlive" || (method.procedure.isRepeatable && attempt < count) {
                    fields.append(Self.leaderField)
                }
                return try await channel.streaming(
                    method,
                    metadata: Self.merge(metadata, into: fields),
                    dialTimeout: count > 1 ? configuration.dialTimeout : nil,
                    send: send,
                    receive: { response in
                        hasResponse.value = true
                        try await receive(response)
                    }
                )
            } catch {
                recordFailedAttempt(error, of: method.procedure, on: channel)
                let mayPass = used == nil ? error.isUnavailable : recordFailure(error, of: channel)
                if error.refusesToken { forgetToken(used?.token) }
                guard mayPass, count > 1, hasResponse.value == nil || discard != nil, !Task.isCancelled else { throw error }
                discard?()
                if error.stage == .notSent {
                    guard attempt < count else { throw error }
                    continue
                }
                if error.isFromLearner, method.name == "Watch" {
                    throw ClientError(code: .unavailable, message: error.message, stage: .responded)
                }
                guard error.isFromLearner || method.procedure.isRepeatable, attempt < count || .now < patience else { throw error }
                if attempt >= count { try? await Task.sleep(for: Self.retryPause) }
            }
        }
    }

    /// Logs and counts a failed attempt, whether or not the call is repeated.
    private func recordFailedAttempt(_ error: ClientError, of method: Procedure, on channel: EndpointChannel) {
        // A cancellation by the caller is not a failure: it is the usual end of a watch.
        if error.code == .cancelled, error.stage == .local { return }
        let name = "\(method.service)/\(method.name)", address = channel.endpoint.hostAndPort
        metrics?.recordFailedAttempt(of: name, status: error.code.canonicalName, at: address)
        (configuration.logger ?? .current).debug(
            "An attempt of a call has failed",
            metadata: [
                "rpc.method": "\(name)", "rpc.response.status_code": "\(error.code.canonicalName)",
                "server.address": "\(address)", "error": "\(error.message)",
            ]
        )
    }

    /// Passes a failed attempt to ``ClientConfiguration/onFailedAttempt``.
    /// - Parameter isPinned: whether the caller has chosen the member, so that no other member is tried.
    func report(
        _ error: ClientError,
        attempt: Int,
        method: String,
        on channel: EndpointChannel,
        isConnected: Bool = true,
        isPinned: Bool = false
    ) {
        guard let notify = configuration.onFailedAttempt else { return }
        let endpoint = channel.endpoint
        let first = isPinned ? nil : configuration.endpoints.first.map { Endpoint($0).hostAndPort }
        notify(
            .init(
                target: first ?? endpoint.hostAndPort,
                endpoint: endpoint.hostAndPort,
                isConnected: isConnected,
                isSecure: endpoint.isSecure ?? (configuration.security != nil),
                method: method,
                attempt: attempt,
                error: error
            )
        )
    }
}

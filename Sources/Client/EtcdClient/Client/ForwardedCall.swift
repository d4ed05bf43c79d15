// Calls that the gRPC proxy makes for its own clients.
//
// The first attempt needs no task. If the proxy's client is handled on the same event loop as the connection to the member, the
// call needs no other thread either. Only a call that has to be repeated, or to wait for one of several members, continues in a task.

package import EtcdGRPCClient
package import SwiftProtobuf
import Synchronization

extension Client {
    /// Sends an encoded request to any member, and the next one if that fails, like `call`.
    /// - Parameters:
    ///   - metadata: replaces the client's own metadata.
    ///   - timeout: for all attempts together; nil for ``ClientConfiguration/requestTimeout``.
    ///   - completed: called once, with the response or the error. It runs on the event loop of the connection or in a task.
    package func forward<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ method: RPCMethod<Request, Response>,
        encoded request: [UInt8],
        metadata: [(String, String)],
        timeout: Duration?,
        _ completed: @escaping ForwardedCall.Completion
    ) -> ForwardedCall {
        let call = ForwardedCall(
            self,
            method.procedure,
            request,
            metadata,
            CallAttempts(timeout: timeout ?? configuration.requestTimeout),
            completed
        )
        call.start()
        return call
    }
}

package final class ForwardedCall: ResponseReceiver {
    package typealias Completion = @Sendable (Result<[UInt8], ClientError>) -> Void

    private struct State {
        var channel: EndpointChannel?
        /// The number of the call on its channel.
        var number: Int?
        var response: [UInt8]?
        /// Makes all attempts after the first one.
        var task: Task<Void, Never>?
        var isCancelled = false
    }

    private let client: Client
    private let method: Procedure
    private let request: [UInt8]
    private let metadata: [(String, String)]
    private let attempts: CallAttempts
    private let completed: Completion
    private let state = Mutex(State())

    fileprivate init(
        _ client: Client,
        _ method: Procedure,
        _ request: [UInt8],
        _ metadata: [(String, String)],
        _ attempts: CallAttempts,
        _ completed: @escaping Completion
    ) {
        self.client = client
        self.method = method
        self.request = request
        self.metadata = metadata
        self.attempts = attempts
        self.completed = completed
    }

    /// Ends the call if it has not ended yet.
    package func cancel() {
        let (task, channel, number) = state.withLock { state in
            state.isCancelled = true
            return (state.task, state.channel, state.number)
        }
        task?.cancel()
        if let number { channel?.cancel(number) }
    }

    fileprivate func start() {
        let remaining = attempts.remaining
        if let remaining, remaining <= .zero { return completed(.failure(.timedOut(after: nil))) }
        let channel: EndpointChannel
        do throws(ClientError) {
            guard case .channel(let chosen) = try client.chooseChannel(deadline: attempts.deadline) else {
                return state.withLock { $0.task = Task { await self.continueCall(self.attempts, after: nil) } }
            }
            channel = chosen
        } catch {
            return completed(.failure(error))
        }
        // The channel is stored before the call begins, because the call may end before `start` returns.
        state.withLock { $0.channel = channel }
        do throws(ClientError) {
            let number = try channel.start(
                method,
                bytes: request,
                metadata: metadata + client.leaderRequirement(method, request, attempts),
                timeout: remaining,
                dialTimeout: client.dialTimeout,
                self
            )
            state.withLock { $0.number = number }
        } catch {
            failed(error, on: channel)
        }
    }

    /// Completes the call, or begins a task for the next attempts.
    private func failed(_ error: ClientError, on channel: EndpointChannel) {
        var attempts = attempts
        let pause: Duration?
        do throws(ClientError) {
            pause = try client.next(&attempts, after: error, of: method, request, on: channel, isSent: true, token: nil)
        } catch {
            return completed(.failure(error))
        }
        let isCancelled = state.withLock { [attempts] state in
            if !state.isCancelled { state.task = Task { await self.continueCall(attempts, after: pause) } }
            return state.isCancelled
        }
        if isCancelled { completed(.failure(error)) }
    }

    private func continueCall(_ attempts: CallAttempts, after pause: Duration?) async {
        if let pause { try? await Task.sleep(for: pause) }
        let result: Result<[UInt8], ClientError> = await Client.$forwardedMetadata.withValue(metadata) {
            do throws(ClientError) {
                return .success(try await client.exchange(method, request, attempts, [:]))
            } catch {
                return .failure(error)
            }
        }
        completed(result)
    }

    // MARK: From the channel

    package func callStarted() {}
    package func callDrained() {}
    package func callReceived(_ message: [UInt8]) { state.withLock { $0.response = message } }

    package func callEnded(_ failure: CallFailure?) {
        let (channel, response) = state.withLock { state in
            defer { state.response = nil }
            return (state.channel, state.response)
        }
        guard let channel else { return }
        channel.end()
        if failure == nil, let response {
            client.recordSuccess(of: channel)
            completed(.success(response))
        } else {
            failed(ClientError(failure ?? .noResponse, endpoint: channel.endpoint), on: channel)
        }
    }
}

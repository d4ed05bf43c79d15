// A client's gRPC call with a stream of responses. The task that serves the call gets the requests as an asynchronous sequence,
// and can send responses from any thread.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMessages
import NIOCore

/// A call and its HTTP/2 stream. The stream is only used on the connection's event loop, in the order of the calls here.
final class ProxyCall: Sendable {
    let rpc: RPC
    let caller: Caller
    private let messages: AsyncStream<Bytes>
    private let incoming: AsyncStream<Bytes>.Continuation
    private let loop: any EventLoop
    private let state: NIOLoopBound<State>

    private final class State {
        var stream: ServerStream?
        var task: Task<Void, Never>?
        /// Resumed when the stream can take more bytes; false means that it has ended.
        var waiting: CheckedContinuation<Bool, Never>?
        var hasRequest = false
        /// The size of the requests that the task has not read yet.
        var requestBytes = 0

        init(_ stream: ServerStream) { self.stream = stream }
    }

    /// The largest number of requests that the task has not read yet. Clients normally have fewer in flight, and this many fit into
    /// memory.
    private static let requestsMax = 4096
    /// The largest total size of the requests that the task has not read yet.
    private static let requestBytesMax = 16 << 20
    /// If more bytes than this are unsent, the call ends, because its client does not read.
    private static let queuedBytesMax = Limits.connectionUnreadBytes

    /// Called on the connection's event loop.
    init(_ rpc: RPC, _ caller: Caller, _ stream: ServerStream, _ loop: any EventLoop) {
        self.rpc = rpc
        self.caller = caller
        self.loop = loop
        state = NIOLoopBound(State(stream), eventLoop: loop)
        (messages, incoming) = AsyncStream.makeStream(bufferingPolicy: .bufferingOldest(Self.requestsMax))
    }

    // MARK: Called by the connection, on its event loop

    func begin(_ body: @escaping @Sendable (ProxyCall) async -> Void) {
        state.value.task = Task { await body(self) }
    }

    func received(_ message: Bytes) {
        let state = state.value
        // A call without a stream of requests has only one request. Later messages are ignored.
        if state.hasRequest, rpc.definition.streaming != .bidirectional { return }
        state.hasRequest = true
        state.requestBytes += message.count
        var isTooMuch = state.requestBytes > Self.requestBytesMax && state.requestBytes > message.count
        if case .dropped = incoming.yield(message) { isTooMuch = true }
        if isTooMuch {
            end(EtcdError(code: .resourceExhausted, message: "etcdserver: too many requests"))
        }
    }

    func clientFinished() { incoming.finish() }

    /// The stream is over: the call was finished, or the client cancelled it or disconnected.
    func ended() {
        let state = state.value
        state.stream = nil
        state.task?.cancel()
        state.task = nil
        incoming.finish()
        resumeWaiting(false)
    }

    // MARK: Called from any thread

    /// The client's messages. The sequence ends when the client closes its side of the stream.
    var requests: AsyncMapSequence<AsyncStream<Bytes>, Bytes> { messages.map { [self] in taken($0) } }

    private func taken(_ message: Bytes) -> Bytes {
        loop.execute { [self] in state.value.requestBytes -= message.count }
        return message
    }

    /// Sends a message, or drops it if the client has disconnected. Ends the call if the client has stopped reading.
    func send(_ message: Bytes) {
        loop.execute { [self] in
            guard let stream = state.value.stream, stream.isOpen else { return }
            stream.send(message)
            if stream.queuedBytes > Self.queuedBytesMax {
                end(EtcdError(code: .unavailable, message: "etcdserver: the client is too slow"))
            }
        }
    }

    /// Sends a message and waits until the stream can take the next one.
    /// - Throws: `CancellationError` if the client has disconnected.
    func sendWaiting(_ message: Bytes) async throws {
        let isOpen = await withCheckedContinuation { (continuation: CheckedContinuation<Bool, Never>) in
            loop.execute { [self] in
                guard let stream = state.value.stream, stream.isOpen else {
                    return continuation.resume(returning: false)
                }
                stream.send(message)
                guard stream.queuedBytes > Limits.streamUnreadBytes else { return continuation.resume(returning: true) }
                state.value.waiting = continuation
                stream.whenWritable { [self] in resumeWaiting(true) }
            }
        }
        if !isOpen { throw CancellationError() }
    }

    private func resumeWaiting(_ isOpen: Bool) {
        let waiting = state.value.waiting
        state.value.waiting = nil
        waiting?.resume(returning: isOpen)
    }

    /// Ends the call with an error, or successfully if `error` is nil.
    func finish(_ error: EtcdError?) {
        loop.execute { [self] in end(error) }
    }

    /// Called on the connection's event loop.
    private func end(_ error: EtcdError?) {
        guard let stream = state.value.stream else { return }
        stream.finish(status: error?.code.rawValue ?? 0, message: error?.message ?? "")
        stream.context = nil
        ended()
    }
}

// A gRPC channel: calls to one server over HTTP/2. When a connection is lost, the channel opens a new one for further calls.
//
// All work is done on one event loop. Operations from other threads are handed over in batches: if many arrive at once, only
// the first one wakes the event loop.

package import NIOCore
import Synchronization

package final class GRPCChannel: Sendable {
    private struct Inbox {
        var operations: [ChannelOperation] = []
        var isScheduled = false
    }

    private let eventLoop: any EventLoop
    private let core: NIOLoopBoundBox<ChannelCore>
    private let inbox = Mutex(Inbox())
    private let lastCall = Atomic<Int>(0)

    /// Connects with the first call.
    package init(_ settings: ChannelSettings, on eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        core = .makeBoxSendingValue(ChannelCore(settings, on: eventLoop), eventLoop: eventLoop)
    }

    /// Ends all calls and the connection. Must be called once the channel is no longer needed.
    package func close() { submit(.close) }

    /// Connects without a call, and repeats failed attempts until there is a connection.
    package func connect() { submit(.connect) }

    /// Begins a call.
    /// - Returns: the number that identifies the call in the other methods.
    package func start(_ request: CallRequest, _ receiver: any ResponseReceiver) -> Int {
        let number = newCall()
        submit(.start(number, request, receiver))
        return number
    }

    /// Ends a call that has not ended yet, and notifies the server.
    package func cancel(_ call: Int) { submit(.cancel(call)) }

    /// Sends a message on a stream.
    package func send(_ message: [UInt8], on call: Int) { submit(.send(call, message)) }

    /// Ends the client's side of a stream.
    package func finishSending(on call: Int) { submit(.finishSending(call)) }

    /// Reports that the reader has taken messages, so that the server may send more.
    package func take(_ bytes: Int, of call: Int) { submit(.take(call, bytes)) }

    func newCall() -> Int { lastCall.add(1, ordering: .relaxed).newValue }

    func submit(_ operation: ChannelOperation) {
        let isFirst = inbox.withLock { inbox in
            inbox.operations.append(operation)
            defer { inbox.isScheduled = true }
            return !inbox.isScheduled
        }
        if isFirst { eventLoop.execute { self.performAll() } }
    }

    private func performAll() {
        let operations = inbox.withLock { inbox in
            inbox.isScheduled = false
            defer { inbox.operations = [] }
            return inbox.operations
        }
        core.value.perform(operations)
    }
}

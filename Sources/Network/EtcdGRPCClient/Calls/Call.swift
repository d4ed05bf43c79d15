// One call: its request, and its state from the first attempt to find a connection to its end.

import EtcdBase
package import NIOCore

/// The data that a call sends.
package struct CallRequest: Sendable {
    /// The path of the RPC, such as `/etcdserverpb.KV/Put`.
    package var path: String
    /// Header fields, with names in lower case.
    package var metadata: [(String, String)] = []
    /// The only message of the call; nil for a stream of messages.
    package var message: [UInt8]?
    /// Whether the client's side of the stream stays open until the response has arrived. Bidirectional streams with only one
    /// message need this: Go's grpc-proxy ends such a call when the client's side ends, even if the proxy has not responded yet.
    package var staysOpen = false
    /// The time at which the call ends, whatever its state.
    package var deadline: NIODeadline?
    /// The time at which the call ends if it still waits for a connection.
    package var connectionDeadline: NIODeadline?
    /// The largest message that is accepted from the server.
    package var responseBytesMax = 4 << 20

    package init(path: String, message: [UInt8]?) {
        self.path = path
        self.message = message
    }
}

/// Receives the events of a call. All methods run on the channel's event loop and must not block it.
package protocol ResponseReceiver: AnyObject, Sendable {
    /// The call has a stream on a connection. From now on messages may be sent.
    func callStarted()
    func callReceived(_ message: [UInt8])
    /// All messages given so far have been written to the connection.
    func callDrained()
    /// The call has ended. No further event follows.
    /// - Parameter failure: nil if the server reported success.
    func callEnded(_ failure: CallFailure?)
}

/// The state of a call. Confined to the channel's event loop.
package final class Call {
    package let number: Int
    let request: CallRequest
    let receiver: (any ResponseReceiver)?
    var isOver = false
    /// Whether a message has arrived.
    var hasResponse = false
    /// The deadline that currently applies, of the two in `request`; nil if there is none.
    var deadline: NIODeadline?
    /// The position in the queue of deadlines.
    package var deadlineIndex: Int?
    /// The connection that has the call's stream.
    var connection: HTTP2ClientHandler?

    // The state of the call's stream. Only `ClientSession` changes the following properties.

    /// The stream's identifier; 0 until the call has a stream.
    var stream: UInt32 = 0
    var hasHead = false
    var isSendingDone = false
    /// How many bytes the server's flow-control window for the stream still allows.
    var sendWindow = 0
    /// Messages that wait until the server's flow-control windows allow more bytes.
    var unsent = ByteBuffer()
    /// Whether the client ends its side of the stream after it has sent `unsent`.
    var endsWithUnsent = false
    /// How many bytes the server may send before it needs a window update.
    var receiveWindow = 0
    /// The size of all complete messages that were delivered to the reader and not yet taken by it.
    var untakenBytes = 0
    var messages: MessageReader

    package init(number: Int, request: CallRequest, receiver: (any ResponseReceiver)?) {
        self.number = number
        self.request = request
        self.receiver = receiver
        messages = MessageReader(bytesMax: request.responseBytesMax)
    }

    /// Whether the call sends a stream of messages. Its responses are then read only as fast as the caller takes them. In all other
    /// calls, the response is read as a whole.
    var isStreaming: Bool { request.message == nil }

    /// Calls with a single response that wait until other clients release a lock or a leadership.
    private static let waitingPaths: Set<String> = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"]

    /// Whether the call may last for any time.
    var isLong: Bool { isStreaming || Self.waitingPaths.contains(request.path) }
}

extension Call: HasDeadline {
    package func isDue(before other: Call) -> Bool { (deadline ?? .distantFuture) < (other.deadline ?? .distantFuture) }
}

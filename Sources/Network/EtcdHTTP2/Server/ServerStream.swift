// One request on a connection, as the application sees it. Confined to the connection's event loop. The methods of a stream
// that has ended do nothing.

import EtcdAdmission
package import EtcdBase
package import NIOCore

package enum StreamEnd: Sendable {
    /// The client reset the stream.
    case cancelled
    case connectionLost
    case deadlineExceeded
    /// The server ended the call with a gRPC status, because of malformed or oversized input.
    case failed(status: Int)
}

/// One request of a client and the response to it. Its parts are structures and not objects, because every call creates a stream.
package final class ServerStream {
    package let head: RequestHead
    /// The time at which the client stops waiting; nil if it waits for ever.
    package let deadline: NIODeadline?
    /// Whether the client stops waiting so soon that it could use its deadline to reset any number of streams.
    var hasShortTimeout = false
    /// The application's own state for the stream.
    package var context: AnyObject?
    /// Runs once when the stream is closed, also if the application has finished it before.
    package var whenClosed: (() -> Void)?

    let id: Int32
    /// Set to nil when the stream closes, which breaks the reference cycle between the stream and its handler.
    private var handler: HTTP2ServerHandler?
    /// The stream's index in the handler's list.
    var position = 0
    /// The stream's index in the heap of deadlines; nil if the stream isn't in the heap.
    package var deadlineIndex: Int?
    /// The timeout as the client wrote it, for code that reads it as an HTTP header field; nil for gRPC calls.
    package let timeoutField: String?
    var request = RequestBuffer()
    var intake = MessageIntake()
    var response = StreamResponse()
    /// Runs when the client has read enough of the connection's responses.
    var backlogCallback: (() -> Void)?
    package private(set) var isClosed = false
    /// Whether the response takes turns with the others on its connection.
    private var isInterleaved: Bool = false

    /// The payload of one DATA frame. A response that fits into one delays no other.
    private static let frameBytes: Int = 16 << 10

    /// gRPC's `DeadlineExceeded`, and the error `CANCEL` of HTTP/2.
    private static let deadlineStatus: Int = 4
    private static let cancelCode: UInt32 = 8

    /// About how much memory a stream takes besides its queued bytes. Counted for streams that wait or whose response is unread.
    static let ownBytes = 1 << 10

    init(id: Int32, head: RequestHead, deadline: NIODeadline?, timeoutField: String?, handler: HTTP2ServerHandler) {
        self.id = id
        self.head = head
        self.deadline = deadline
        self.timeoutField = timeoutField
        self.handler = handler
    }

    var isGRPC: Bool { head.isGRPC }
    /// Whether the application gets the request while it arrives, in messages or pieces.
    var isStreamed: Bool { isGRPC || request.isInPieces }
    /// Whether the application has got the request, or the first message or piece of it.
    var hasBegunRequest: Bool { isStreamed ? request.hasWholeMessage : request.hasEnded }
    /// Whether the application can still send something.
    package var isOpen: Bool { !isClosed && !response.hasEnded }
    package var queuedBytes: Int { response.queuedBytes }

    /// Sends one gRPC message; the 5-byte frame around it is added here.
    package func send(_ message: Bytes) {
        guard isOpen else { return }
        startIfNeeded()
        response.append(message: message)
        recordQueued()
    }

    /// Sends one gRPC message in three parts.
    package func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) {
        guard isOpen else { return }
        startIfNeeded()
        response.append(first, second, third)
        recordQueued()
    }

    /// Sends the next part of a gRPC message.
    /// - Parameter messageBytes: the size of the message that begins with this part; nil if it continues one.
    package func send(part: Bytes, messageBytes: Int?) {
        guard isOpen else { return }
        startIfNeeded()
        response.append(part: part, messageBytes: messageBytes)
        recordQueued()
    }

    /// Ends the call with a gRPC status.
    /// - Parameter fields: further fields for the trailers.
    package func finish(status: Int, message: String = "", _ fields: [(String, String)] = []) {
        guard isOpen else { return }
        // After half a message, Go's client takes any status for `Internal`, and gives up. It knows its own deadline, and tries again
        // if the connection is lost.
        if response.owedBytes > 0 { return status == Self.deadlineStatus ? reset(errorCode: Self.cancelCode) : closeConnection() }
        let head = response.end(status: status, message: message, fields)
        handler?.recordUnsentResponse(response.unreadBytes)
        if let head { handler?.submitHead(self, head, endsStream: true) } else { recordQueued() }
    }

    /// Responds to a plain HTTP request.
    package func respond(status: Int, headers: [(String, String)], body: Bytes) {
        guard isOpen else { return }
        startHTTP(status: status, headers: headers)
        sendHTTP(body)
        finishHTTP()
    }

    package func startHTTP(status: Int, headers: [(String, String)]) {
        guard isOpen, response.beginHead() else { return }
        handler?.submitHead(self, [(":status", String(status))] + headers, endsStream: false)
    }

    package func sendHTTP(_ bytes: Bytes) {
        // The response to a HEAD request has no body. Clients would take one for an error of the protocol.
        guard isOpen, head.method != "HEAD" else { return }
        response.append(bytes)
        recordQueued()
    }

    package func finishHTTP() {
        guard isOpen else { return }
        response.end()
        handler?.recordUnsentResponse(response.unreadBytes)
        recordQueued()
    }

    package func reset(errorCode: UInt32) {
        guard !isClosed else { return }
        response.abandon()
        handler?.reset(self, errorCode)
    }

    /// Gives up a response that has begun, and all others on the connection.
    package func closeConnection() {
        response.abandon()
        handler?.closeSoon()
    }

    /// Keeps further messages of the client from the application until `resumeRequests`. They still count against the client's
    /// flow-control window.
    package func pauseRequests() { intake.isPaused = true }

    package func resumeRequests() {
        guard intake.isPaused else { return }
        intake.isPaused = false
        if intake.waitsFor == .application { handler?.runSoon { self.handler?.continueRequests(self) } }
    }

    /// Runs `body` once when most of the queued bytes have been sent.
    package func whenWritable(_ body: @escaping () -> Void) { whenWritable(bytesMax: Limits.streamResumeBytes, body) }

    /// Runs `body` once when at most `bytesMax` of the queued bytes are left.
    package func whenWritable(bytesMax: Int, _ body: @escaping () -> Void) {
        response.whenWritable(bytesMax: bytesMax, body)
        if queuedBytes <= bytesMax { handler?.runSoon { self.recordTaken() } }
    }

    /// Whether the client has so many unread responses that it should get no more for now.
    package var isBacklogFull: Bool { handler?.isBacklogFull ?? false }

    /// Runs `body` once when the client has read enough of its responses; never if the connection ends before that.
    package func whenBacklogShrinks(_ body: @escaping () -> Void) {
        guard let handler else { return }
        if backlogCallback == nil { handler.waitForBacklog(self) }
        backlogCallback = body
    }

    /// Counts a response that is still being produced among the unread ones, even if the stream ends meanwhile.
    /// - Parameter bytes: the approximate size of the response.
    /// - Returns: a closure that stops counting the response. Call it exactly once.
    package func expectResponse(_ bytes: Int) -> () -> Void { handler?.expectResponse(bytes) ?? {} }

    private func startIfNeeded() {
        if response.beginHead() { handler?.submitHead(self, nil, endsStream: false) }
    }

    /// Notifies nghttp2 that there are more bytes, or that there will be no more.
    private func recordQueued() {
        guard let handler else { return }
        if !isInterleaved, queuedBytes > Self.frameBytes {
            isInterleaved = true
            handler.interleave(self)
        }
        if response.resume() { handler.resume(self) } else { handler.becomeDirty() }
    }

    // MARK: For the handler

    /// Moves queued bytes into nghttp2's frame.
    func take(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        let count = response.take(into: buffer)
        if response.unreadBytes > 0 { handler?.recordUnsentResponse(-count) }
        return count
    }

    func recordTaken() {
        for callback in response.takeWritableCallbacks() { callback() }
    }

    func closed() {
        isClosed = true
        let unreadBytes = response.discard()
        if unreadBytes > 0 { handler?.recordUnsentResponse(-unreadBytes) }
        if backlogCallback != nil {
            backlogCallback = nil
            handler?.waiterEnded()
        }
        handler = nil
        let callback = whenClosed
        whenClosed = nil
        callback?()
    }
}

// A call whose client is connected on another event loop. Its responses are collected for that event loop.

import EtcdAdmission
import EtcdBase
import EtcdMessages
import EtcdTracing

/// Confined to the member's thread.
final class RemoteCall: ResponseWriter {
    /// A paused stream continues when its client has at most this many unread bytes. The limit is higher than the number of bytes
    /// that an event loop may leave unreported, so a paused stream always continues.
    private static let lowMarkBytes = Limits.streamUnreadBytes / 2

    let id: CallID
    let rpc: RPC
    let metadata: CallMetadata
    let connection: ClientConnection
    let trace: CallTrace?
    let requestMessage: Bytes?
    /// Unowned, because `calls` holds this call until it is finished.
    private unowned let calls: ClientCalls
    private(set) var isOpen = true
    /// Bytes of all responses since the call began.
    private(set) var sentBytes = 0
    private var readBytes = 0
    /// What the connection counts as unread events of this call.
    private var countedBytes = 0
    /// The number of handled requests, without the first one.
    private var handledRequests: Int
    /// After a call is cancelled, its memory stays reserved as long as a continuation keeps the call and its request.
    private let memory: MemoryPool.Reservation
    /// The token's user, once it is known. It stays the same if the token expires.
    private var user: CallerName?
    private(set) lazy var accounts = connection.accounts(of: caller)

    init(_ calls: ClientCalls, _ id: CallID, _ call: ClientCall, _ connection: ClientConnection, _ memory: consuming MemoryPool.Reservation)
    {
        self.calls = calls
        self.id = id
        self.connection = connection
        rpc = call.rpc
        metadata = call.metadata
        trace = call.trace
        requestMessage = call.rpc.isUnary ? call.request.message : nil
        self.memory = memory
        // A keepalive request counts as handled when its response is sent. Event loops do not count the first request of a stream,
        // so its response must not count either.
        handledRequests = call.rpc == .leaseKeepAlive ? -1 : 0
    }

    /// Called when a service has received another request of a stream. Counts the request as handled, unless it renews a lease: a
    /// renewal may have to wait for the leader, so it counts when its response is sent.
    func requestPassed() {
        if rpc != .leaseKeepAlive { requestHandled() }
    }

    /// Counts a handled request of a stream. Event loops limit the number of requests that are not handled yet.
    private func requestHandled() {
        handledRequests += 1
        guard isOpen, handledRequests > 0, handledRequests % ClientCalls.requestsPerReport == 0 else { return }
        calls.respond(.handled(id, requests: handledRequests))
    }

    // MARK: Responses

    /// Sent bytes that the event loop has not reported as read. It does not report small amounts, so a small number of unread bytes
    /// counts as 0.
    var queuedBytes: Int {
        let bytes = sentBytes - readBytes
        return bytes <= ClientCalls.unreadBytesMin ? 0 : bytes
    }

    func send(_ message: Bytes) {
        guard isOpen else { return }
        sentBytes += message.count
        calls.respond(.message(id, message))
        if sentBytes - readBytes - countedBytes > ClientCalls.unreadBytesMin { countUnreadEvents() }
        if rpc == .leaseKeepAlive { requestHandled() }
    }

    func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) {
        guard isOpen else { return }
        sentBytes += first.count + second.count + third.count
        calls.respond(.parts(id, first, second, third))
        if sentBytes - readBytes - countedBytes > ClientCalls.unreadBytesMin { countUnreadEvents() }
    }

    var takesParts: Bool { true }

    func send(_ part: MessagePart) {
        guard isOpen else { return }
        sentBytes += part.bytes.count
        calls.respond(.part(id, part))
        countUnreadEvents()
    }

    /// Counts the unread responses of calls that send them without being asked again.
    private func countUnreadEvents() {
        guard rpc.isEndless else { return }
        let change = (isOpen ? queuedBytes : 0) - countedBytes
        if change == 0 { return }
        countedBytes += change
        accounts.events.add(change)
    }

    func succeed(_ message: Bytes) {
        guard isOpen else { return }
        sentBytes += message.count
        close()
        calls.finished(self, .success(id, message))
    }

    func finish(_ error: EtcdError?) {
        guard isOpen else { return }
        close()
        calls.finished(self, .end(id, error))
    }

    /// Drops all further responses.
    func close() {
        isOpen = false
        if countedBytes > 0 { countUnreadEvents() }
    }

    /// - Returns: whether a paused stream may continue.
    func bytesRead(_ total: Int) -> Bool {
        readBytes = total
        countUnreadEvents()
        return sentBytes - readBytes <= Self.lowMarkBytes
    }

    // MARK: The client

    var caller: CallerName {
        if user == nil { user = calls.user(metadata, connection) }
        return user ?? connection.caller
    }

    var connectionID: ObjectIdentifier { ObjectIdentifier(connection) }
    var isBacklogFull: Bool { connection.isFull(for: accounts) }
    var hasReadMemory: Bool { accounts.responses.hasRoom }
    var responseCopies: Int { metadata.isGateway ? Limits.jsonResponseCopies : 1 }
    /// A call that waits for a lock gets no events itself.
    var hasEventMemory: Bool { !calls.isEventMemoryFull || !rpc.isEndless || accounts.events.hasRoom }
    func recordLargeRead(_ change: Int) { record(ResponseBytes(expected: change * responseCopies)) }
    func recordResponse(_ change: Int) { record(ResponseBytes(unread: change)) }
    private func record(_ change: ResponseBytes) { if change.sum != 0 { connection.add(change, to: accounts) } }
    func waitForBacklog() { connection.wait(self) }
}

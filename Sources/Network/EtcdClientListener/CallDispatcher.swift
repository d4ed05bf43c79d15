// Passes the calls of all clients on one event loop to the member, and the member's responses back to the calls. All calls that
// arrive in one iteration of the event loop go to the member in one batch.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import EtcdTracing
import NIOCore

/// Receives the responses of a call. Used on the event loop of its connection.
protocol CallResponder: AnyObject {
    /// - Parameter requests: how many requests of the stream the member has handled so far, not counting the first one.
    func handled(requests: Int)
    func send(_ message: Bytes)
    func send(_ first: Bytes, _ second: Bytes, _ third: Bytes)
    /// Sends the next part of a large message. A unary call then ends with `finish`.
    func send(_ part: MessagePart)
    /// Sends the call's only response and ends the call.
    func succeed(_ message: Bytes)
    /// Ends the call with an error, or with success if `error` is nil.
    func finish(_ error: EtcdError?)
    /// Ends the call because the client has exceeded a limit.
    func refuse(retryAfter: Duration)
}

/// Passes calls between the clients of one event loop and the member. Confined to this event loop.
final class CallDispatcher {
    private let eventLoop: any EventLoop
    private let limits: RequestLimits
    private let post: ([ClientEvent]) -> Void
    private let handed: HandedRequests
    /// What `events` counts in `handed`.
    private var batchBytes: Int = 0
    private var writers: [CallID: any CallResponder] = [:]
    private var probes: [CallID: (EtcdError?) -> Void] = [:]
    private var statusRequests: [CallID: (MemberStatus) -> Void] = [:]
    private var userRequests: [CallID: (String?) -> Void] = [:]
    private var events: [ClientEvent] = []
    private var isFlushScheduled = false
    /// Stops or continues reading a connection.
    var pause: (ConnectionID, _ isPaused: Bool) -> Void = { _, _ in }
    private var lastID: CallID = 0

    /// - Parameter post: passes a batch of events to the member.
    init(_ eventLoop: any EventLoop, _ limits: RequestLimits, _ handed: HandedRequests, post: @escaping ([ClientEvent]) -> Void) {
        self.eventLoop = eventLoop
        self.handed = handed
        self.limits = limits
        self.post = post
    }

    // MARK: To the member

    /// Checks the first request of a call, and passes it to the member.
    /// - Returns: the identifier of the call, to be passed to `request`, `bytesRead` and `end`.
    func begin(
        _ rpc: RPC, _ request: Bytes, _ metadata: CallMetadata, connection: ConnectionID, trace: CallTrace?, _ writer: any CallResponder
    ) -> CallID {
        let id = newID()
        writers[id] = writer
        guard take(request, from: connection) else {
            // A call keeps its request until it ends, so the refusal cannot wait for the member.
            eventLoop.assumeIsolated().execute { self.receive([.end(id, .requestTooManyRequests)]) }
            return id
        }
        add(.call(id, ClientCall(CheckedRequest(rpc, request, limits), metadata, connection: connection, trace: trace)))
        return id
    }

    func request(_ id: CallID, _ rpc: RPC, _ request: Bytes, connection: ConnectionID) {
        if take(request, from: connection) { return add(.request(id, CheckedRequest(rpc, request, limits))) }
        guard let writer = writers[id] else { return }
        end(id)
        eventLoop.assumeIsolated().execute { writer.finish(.requestTooManyRequests) }
    }

    /// Counts a request in `handed`, or returns false if it does not fit. The member then counts the refusal.
    private func take(_ request: Bytes, from connection: ConnectionID) -> Bool {
        // Small requests need less memory than their streams, and a shared counter is slow.
        guard request.count > Limits.smallMessageBytes else { return true }
        guard handed.hasRoom(for: request.count) else {
            add(.refused(connection))
            return false
        }
        handed.record(request.count)
        batchBytes += request.count
        return true
    }

    func bytesRead(_ id: CallID, total: Int) { add(.bytesRead(id, total: total)) }

    /// Ends a call from the client's side. Does nothing if the member has already ended it.
    func end(_ id: CallID) {
        if writers.removeValue(forKey: id) != nil { add(.closed(id)) }
    }

    /// Notifies the member that the client has read a large response, or has disconnected.
    func responseRead(_ id: CallID) { add(.closed(id)) }

    /// Names the client of a new connection. Does not wake the member, which needs the name only for the connection's first call.
    func connected(_ connection: ConnectionID, _ caller: CallerName) { events.append(.connected(connection, caller)) }

    func connectionClosed(_ connection: ConnectionID) { add(.connectionClosed(connection)) }

    /// Checks whether the member can currently serve a read of one key.
    /// - Parameter finish: receives nil if the member can serve the read, otherwise the error.
    func probe(isSerializable: Bool, _ finish: @escaping (EtcdError?) -> Void) {
        let id = newID()
        probes[id] = finish
        add(.probe(id, isSerializable: isSerializable))
    }

    func status(_ finish: @escaping (MemberStatus) -> Void) {
        let id = newID()
        statusRequests[id] = finish
        add(.status(id))
    }

    /// Asks the member for the user to whom a token was given.
    /// - Parameter finish: receives nil if the token is invalid.
    func findUser(ofToken token: String, _ finish: @escaping (String?) -> Void) {
        let id = newID()
        userRequests[id] = finish
        add(.token(id, token))
    }

    func newID() -> UInt64 {
        lastID += 1
        return lastID
    }

    private func add(_ event: ClientEvent) {
        events.append(event)
        // Only the first event schedules `flush`. It runs after the event loop has read all connections with new data.
        if isFlushScheduled { return }
        isFlushScheduled = true
        eventLoop.assumeIsolated().execute { self.flush() }
    }

    private func flush() {
        isFlushScheduled = false
        if batchBytes > 0 { events.append(.handed(bytes: batchBytes)) }
        batchBytes = 0
        var batch: [ClientEvent] = []
        swap(&batch, &events)
        post(batch)
    }

    // MARK: From the member

    func receive(_ responses: [ClientResponse]) {
        for response in responses {
            switch response {
            case .message(let id, let message): writers[id]?.send(message)
            case .parts(let id, let first, let second, let third): writers[id]?.send(first, second, third)
            case .part(let id, let part): writers[id]?.send(part)
            case .success(let id, let message): writers.removeValue(forKey: id)?.succeed(message)
            case .end(let id, let error): writers.removeValue(forKey: id)?.finish(error)
            case .refused(let id, let pause): writers.removeValue(forKey: id)?.refuse(retryAfter: pause)
            case .handled(let id, let requests): writers[id]?.handled(requests: requests)
            case .probed(let id, let error): probes.removeValue(forKey: id)?(error)
            case .status(let id, let status): statusRequests.removeValue(forKey: id)?(status)
            case .user(let id, let user): userRequests.removeValue(forKey: id)?(user)
            case .pause(let connection): pause(connection, true)
            case .resume(let connection): pause(connection, false)
            case .taken(let bytes): handed.record(-bytes)
            }
        }
    }
}

/// Counts the requests of a stream that the member has not handled yet. The stream is paused when there are too many of them,
/// because a client could otherwise fill the memory with waiting requests.
struct RequestFlow {
    private static let waitingMax = 8 * ClientCalls.requestsPerReport

    private var forwarded = 0
    private var handled = 0

    /// Whether the next request has to wait until the member has handled earlier ones.
    var isFull: Bool { forwarded - handled >= Self.waitingMax }

    mutating func forward() { forwarded += 1 }
    mutating func handled(_ requests: Int) { handled = requests }
}

/// The responses on a stream or connection, until its client takes them.
protocol ResponseBuffer: AnyObject {
    /// Written bytes that the client's connection has not taken yet.
    var queuedBytes: Int { get }
    /// Runs `body` once when at most `bytesMax` bytes are queued; never if the client disconnects before that.
    func whenWritable(bytesMax: Int, _ body: @escaping () -> Void)
}

extension ResponseBuffer {
    /// Runs `body` once when the client has taken most of the queued bytes; never if the client disconnects before that.
    func whenWritable(_ body: @escaping () -> Void) { whenWritable(bytesMax: Limits.streamResumeBytes, body) }
}

extension ServerStream: ResponseBuffer {}

/// Reports to the member how much of a stream's responses the client has read, so that the member produces no more than that.
final class StreamFlow {
    private let calls: CallDispatcher
    private let id: CallID
    private let buffer: any ResponseBuffer
    private var sentBytes = 0
    private var reportedBytes = 0
    private var (isWaitingForMost, isWaitingForAll) = (false, false)

    init(_ calls: CallDispatcher, _ id: CallID, _ buffer: any ResponseBuffer) {
        self.calls = calls
        self.id = id
        self.buffer = buffer
    }

    /// Must be called after each response that is queued for the client.
    func sent(_ bytes: Int) {
        sentBytes += bytes
        if sentBytes - reportedBytes >= ClientCalls.reportedBytesMin { report() }
    }

    private func report() {
        let queuedBytes = buffer.queuedBytes
        let readBytes = sentBytes - min(queuedBytes, sentBytes)
        let hasMuchQueued = queuedBytes > Limits.streamResumeBytes
        if !hasMuchQueued, readBytes - reportedBytes >= ClientCalls.reportedBytesMin {
            reportedBytes = readBytes
            calls.bytesRead(id, total: readBytes)
        }
        // The member may send nothing until it learns that the client has read the rest.
        guard sentBytes - reportedBytes >= ClientCalls.reportedBytesMin else { return }
        if hasMuchQueued, !isWaitingForMost {
            isWaitingForMost = true
            buffer.whenWritable(bytesMax: Limits.streamResumeBytes) { [self] in
                isWaitingForMost = false
                report()
            }
        } else if !hasMuchQueued, !isWaitingForAll {
            isWaitingForAll = true
            buffer.whenWritable(bytesMax: 0) { [self] in
                isWaitingForAll = false
                report()
            }
        }
    }
}

// Limits the memory of large responses that clients have not read yet. Each response is complete in memory before it is sent, and a
// client that reads nothing could request any number of them. So while a connection has too many unread bytes, further requests of
// the callers that caused them wait.
//
// Unread events of watches have as much memory of their own. They hold up no requests, because a client may stop reading a watch
// until another call has ended.

import EtcdBase

/// Shared by all connections of a member.
final class ResponseBacklog {
    /// When a connection has more unread bytes than this, further requests wait whose caller has more than `smallBytes` of them.
    private static let connectionBytesMax = 64 << 20
    /// A caller with at most this many unread bytes on a connection only has to wait with large reads.
    fileprivate static let smallBytes = 1 << 20

    /// The memory that the callers share. While they use more, only those with less than an equal share may continue. So clients that
    /// do not read their responses cannot block the others.
    private let bytesMax: Int
    private var total = ResponseBytes()
    private var callers: [CallerName: CallerResponses] = [:]
    /// The number of callers that use some of the memory.
    private var usingCount = 0
    private var eventBytes = 0
    /// The number of callers with unread events.
    private var watchingCount = 0
    fileprivate let continuations: ContinuationQueue

    init(bytesMax: Int, _ continuations: ContinuationQueue) {
        self.bytesMax = bytesMax
        self.continuations = continuations
    }

    /// - Parameter ownBytes: the caller's part of `connectionBytes`. Waiting calls continue only when these or others on the connection
    ///   are read, so the bytes of other users must not make them wait.
    fileprivate func isFull(connectionBytes: Int, ownBytes: Int, _ caller: CallerResponses) -> Bool {
        ownBytes > Self.smallBytes && (connectionBytes > Self.connectionBytesMax || isOver(total.unread, caller.bytes.unread))
    }

    /// Whether a large read may begin for the caller.
    func hasReadMemory(for caller: CallerResponses) -> Bool { !isOver(total.sum, caller.bytes.sum) }

    private func isOver(_ all: Int, _ own: Int) -> Bool { all > bytesMax && own >= bytesMax / (usingCount + 1) }

    fileprivate func add(_ change: ResponseBytes, to caller: CallerResponses) {
        let wasUsing = caller.bytes.sum > 0
        caller.bytes.add(change)
        total.add(change)
        if wasUsing != (caller.bytes.sum > 0) { usingCount += wasUsing ? -1 : 1 }
    }

    /// Whether the callers' unread events use up their memory. Only callers with less than an equal share get further events then.
    var isEventMemoryFull: Bool { eventBytes > bytesMax }

    /// Whether the caller may get further events of its watches.
    func hasEventMemory(for caller: CallerResponses) -> Bool {
        !isEventMemoryFull || caller.eventBytes < bytesMax / (watchingCount + 1)
    }

    /// Adds bytes of events that the caller has to read. A negative number removes bytes that it has read.
    func addEvents(_ bytes: Int, to caller: CallerResponses) {
        let wasWatching = caller.eventBytes > 0
        caller.eventBytes += bytes
        eventBytes += bytes
        if wasWatching != (caller.eventBytes > 0) { watchingCount += wasWatching ? -1 : 1 }
    }

    fileprivate func connected(_ name: CallerName) -> CallerResponses {
        let caller = callers[name] ?? CallerResponses(name)
        callers[name] = caller
        caller.connections += 1
        return caller
    }

    fileprivate func disconnected(_ caller: CallerResponses) {
        caller.connections -= 1
        if caller.connections == 0 { callers[caller.name] = nil }
    }
}

/// The memory of large responses.
struct ResponseBytes {
    /// What the clients have not read yet.
    var unread = 0
    /// What running large reads will probably add, and the memory for streamed ranges. These bytes hold up only large reads.
    var expected = 0

    var sum: Int { unread + expected }

    mutating func add(_ other: ResponseBytes) {
        unread += other.unread
        expected += other.expected
    }
}

/// The requests and responses of all connections of a caller.
final class CallerResponses {
    let name: CallerName
    fileprivate var connections = 0
    /// The size of the requests that are in memory.
    fileprivate var requestBytes = 0
    fileprivate var bytes = ResponseBytes()
    /// The size of the unread events.
    fileprivate var eventBytes = 0

    fileprivate init(_ name: CallerName) { self.name = name }
}

/// One connection and its unread responses. Confined to the member's thread.
final class ClientConnection {
    let id: ConnectionID
    /// The number of the caller's connections when this one began, including it.
    private let number: Int
    private let responses: CallerResponses
    /// The same two values for the users of tokens on this connection. A user is added when it needs either of them.
    private var users: [CallerName: (number: Int, responses: CallerResponses)] = [:]
    /// Whether the connection is not read at the moment, because its client has too many waiting requests.
    var isPaused = false
    let backlog: ResponseBacklog
    private var bytes = 0
    /// The parts of `bytes` by caller. Callers without any are missing.
    private var callerBytes: [ObjectIdentifier: Int] = [:]
    /// Requests that wait until their client has read enough.
    private var waiting = MemoryQueue()

    init(_ id: ConnectionID, _ caller: CallerName, _ backlog: ResponseBacklog) {
        self.id = id
        self.backlog = backlog
        let responses = backlog.connected(caller)
        number = responses.connections
        self.responses = responses
    }

    deinit {
        backlog.disconnected(responses)
        for user in users.values { backlog.disconnected(user.responses) }
    }

    var caller: CallerName { responses.name }

    /// The place of this connection among those of a caller, beginning with 1. For the user of a token, a connection counts from the
    /// first time that this is asked.
    func position(among name: CallerName) -> Int {
        let (number, responses) = entry(of: name)
        return min(number, responses.connections)
    }

    /// The responses of a caller that uses this connection. Behind a proxy, each user has its own share of the memory.
    func responses(of name: CallerName) -> CallerResponses { entry(of: name).responses }

    private func entry(of name: CallerName) -> (number: Int, responses: CallerResponses) {
        if name == caller { return (number, responses) }
        if let user = users[name] { return user }
        let user = backlog.connected(name)
        users[name] = (user.connections, user)
        return (user.connections, user)
    }

    /// The size of the caller's requests that are in memory, over all its connections.
    var requestBytes: Int {
        get { responses.requestBytes }
        set { responses.requestBytes = newValue }
    }

    /// Whether the caller's further requests on this connection have to wait.
    /// - Parameter caller: evaluated only if the connection has many unread bytes.
    func isFull(for caller: @autoclosure () -> CallerResponses) -> Bool {
        guard bytes > ResponseBacklog.smallBytes else { return false }
        let caller = caller()
        return backlog.isFull(connectionBytes: bytes, ownBytes: callerBytes[ObjectIdentifier(caller)] ?? 0, caller)
    }

    /// Adds bytes that the caller has to read, or will have to. Negative numbers remove them.
    func add(_ change: ResponseBytes, to caller: CallerResponses) {
        bytes += change.unread
        if change.unread != 0 {
            let own = (callerBytes[ObjectIdentifier(caller)] ?? 0) + change.unread
            callerBytes[ObjectIdentifier(caller)] = own == 0 ? nil : own
        }
        backlog.add(change, to: caller)
        if change.unread < 0, !waiting.isEmpty { backlog.continuations.append(.backlogShrank(self)) }
    }

    func remove(_ added: ResponseBytes, from caller: CallerResponses) {
        add(ResponseBytes(unread: -added.unread, expected: -added.expected), to: caller)
    }

    func wait(_ writer: any ResponseWriter) { waiting.wait(writer) }

    /// Removes and returns the next waiting call whose client has little enough to read; nil if there is none.
    func nextWaiting() -> (any ResponseWriter)? { waiting.next { !$0.isBacklogFull } }

    func forgetWaiting() { waiting.removeAll() }
}

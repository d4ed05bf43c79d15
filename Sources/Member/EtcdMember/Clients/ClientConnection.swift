// A connection as the member sees it: who uses it, what they have not read, and their calls that wait because of that.

import EtcdAdmission
import EtcdBase

/// The memory of large responses.
struct ResponseBytes {
    /// What the clients have not read yet.
    var unread = 0
    /// What running large reads will probably add, and the memory for streamed ranges. These bytes hold up only large reads.
    var expected = 0

    var sum: Int { unread + expected }
}

/// Confined to the member's thread.
final class ClientConnection {
    let id: ConnectionID
    let accounts: ClientMemory.Accounts
    /// The number of the caller's connections when this one began, including it.
    private let number: Int
    /// The same two values for the users of tokens on this connection. A user is added when it needs either of them.
    private var users: [CallerName: (number: Int, accounts: ClientMemory.Accounts)] = [:]
    /// Whether the connection is not read at the moment, because its client has too many waiting requests.
    var isPaused = false
    private let admission: AdmissionControl
    private var unreadBytes = 0
    /// The parts of `unreadBytes` by caller. Callers without any are missing.
    private var callerBytes: [ObjectIdentifier: Int] = [:]
    /// Calls that wait until their client has read enough. Most connections never have any.
    private var waiting: WorkQueue<CallerName, any ResponseWriter>?

    init(_ id: ConnectionID, _ caller: CallerName, _ admission: AdmissionControl) {
        self.id = id
        self.admission = admission
        accounts = admission.memory.connected(caller)
        number = accounts.connections
    }

    deinit {
        admission.memory.disconnected(accounts)
        for user in users.values { admission.memory.disconnected(user.accounts) }
    }

    var caller: CallerName { accounts.name }

    /// The place of this connection among those of a caller, beginning with 1. For the user of a token, a connection counts from the
    /// first time that this is asked.
    func position(among name: CallerName) -> Int {
        let (number, accounts) = entry(of: name)
        return min(number, accounts.connections)
    }

    /// Behind a proxy, each user has its own share of the memory for responses and events.
    func accounts(of name: CallerName) -> ClientMemory.Accounts { entry(of: name).accounts }

    private func entry(of name: CallerName) -> (number: Int, accounts: ClientMemory.Accounts) {
        if name == caller { return (number, accounts) }
        if let user = users[name] { return user }
        let user = admission.memory.connected(name)
        users[name] = (user.connections, user)
        return (user.connections, user)
    }

    /// Whether the caller's further requests on this connection have to wait. They continue only when something on the connection is
    /// read, so the bytes of other users and connections alone must not make them wait.
    /// - Parameter caller: evaluated only if the connection has many unread bytes.
    func isFull(for caller: @autoclosure () -> ClientMemory.Accounts) -> Bool {
        guard unreadBytes > Limits.smallUnreadBytes else { return false }
        let (caller, memory) = (caller(), admission.memory)
        guard callerBytes[ObjectIdentifier(caller), default: 0] > Limits.smallUnreadBytes else { return false }
        return unreadBytes > Limits.connectionUnreadBytes
            || (memory.unreadBytes > memory.responses.limit.total && !caller.responses.hasRoom)
    }

    /// Adds bytes that the caller has to read, or will have to. Negative numbers remove them.
    func add(_ change: ResponseBytes, to caller: ClientMemory.Accounts) {
        caller.responses.add(change.sum)
        if change.unread == 0 { return }
        unreadBytes += change.unread
        admission.memory.unreadBytes += change.unread
        let own = callerBytes[ObjectIdentifier(caller), default: 0] + change.unread
        callerBytes[ObjectIdentifier(caller)] = own == 0 ? nil : own
        if change.unread < 0, waiting?.isEmpty == false { admission.continuations.append(.backlogShrank(self)) }
    }

    func remove(_ added: ResponseBytes, from caller: ClientMemory.Accounts) {
        add(ResponseBytes(unread: -added.unread, expected: -added.expected), to: caller)
    }

    func wait(_ writer: any ResponseWriter) {
        let queue = waiting ?? WorkQueue(.responseMemory, admission.meter)
        waiting = queue
        admission.append(writer, to: queue)
    }

    /// Removes and returns the next waiting call whose client has little enough to read; nil if there is none.
    func nextWaiting() -> (any ResponseWriter)? { waiting?.popFirst { !$1.isBacklogFull }?.element }

    func forgetWaiting() { waiting = nil }
}

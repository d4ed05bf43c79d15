// The users, roles and tokens of a run with authentication, as its clients know them.
//
// Each client has a user, and logs in again when a member refuses its token. One client is the administrator: it creates users and
// roles, enables authentication, and then takes rights away and gives them back until the run ends.

import EtcdAuth
import EtcdBase
import EtcdMember

struct SimulatedAccess {
    struct Login {
        var token: String
        var caller: Caller
    }

    struct Session {
        let user: String
        var login: Login?
        /// The login before `login`. Clients sometimes use its token, to check that members refuse outdated tokens.
        var earlierLogin: Login?
        var needsLogin = false
    }

    /// Users of ordinary clients. Each has a role of the same name.
    private static let users = ["alice", "bob"]
    /// The user of all watch clients, with a role of the same name.
    private static let watcher = "carol"
    /// The keys that clients use for data and locks.
    private static let clientKeys = KeyRange(key: "key-", end: "lock.")
    /// A part of `clientKeys`, which lacks some keys that clients use.
    private static let someKeys = KeyRange(key: "key-4", end: "lock.")
    private static let allKeys = KeyRange(key: [0], end: [0])

    static func password(of user: String) -> String { "password of \(user)" }

    var rng: SeededRandom
    /// The number of the client that is the administrator.
    let administrator: Int
    private var sessions: [Int: Session] = [:]
    /// The administrator's next requests.
    private var changes = Self.setUp
    private(set) var nextChangeAt: VirtualTime = 0
    /// Whether authentication was enabled for the first time.
    private var isSetUp = false

    init(seed: UInt64, administrator: Int) {
        // Uses a separate generator, so that authentication takes no random numbers from the generators for clients and faults.
        rng = SeededRandom(seed: seed ^ 0xacce55)
        self.administrator = administrator
    }

    // MARK: Sessions

    /// The session of a client. Watch clients have negative numbers.
    subscript(client: Int) -> Session {
        get {
            let name = client == administrator ? AuthStore.rootName : client < 0 ? Self.watcher : Self.users[client % Self.users.count]
            return sessions[client] ?? Session(user: name)
        }
        set { sessions[client] = newValue }
    }

    mutating func loggedIn(_ client: Int, _ token: String, at index: LogIndex) {
        var session = self[client]
        session.earlierLogin = session.login
        session.login = Login(token: token, caller: Caller(user: session.user, loginIndex: index))
        session.needsLogin = false
        self[client] = session
    }

    /// The newest login of any client with this user.
    func newestLogin(_ user: String) -> Login? {
        sessions.values.filter { $0.user == user }.compactMap(\.login).max { $0.caller.loginIndex < $1.caller.loginIndex }
    }

    mutating func roll(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &rng) < percent }

    // MARK: The administrator

    var nextChange: AccessChange? { changes.first }

    mutating func changeDone(now: VirtualTime) {
        if !changes.isEmpty { changes.removeFirst() }
        if changes.isEmpty {
            isSetUp = true
            changes = randomChanges()
        }
        if isSetUp { nextChangeAt = now + UInt64.random(in: .milliseconds(5)...(.milliseconds(200)), using: &rng) }
    }

    /// The requests that set up authentication. Requests that can succeed only once are sent again now and then, in case they
    /// failed.
    private static var setUp: [AccessChange] {
        var changes: [AccessChange] = [.addUser(AuthStore.rootName), .grantRole(AuthStore.rootName, to: AuthStore.rootName)]
        for user in users + [watcher] {
            changes += [.addRole(user), grantAll(to: user), .addUser(user), .grantRole(user, to: user)]
        }
        return changes + [.enable]
    }

    private static func grantAll(to role: String) -> AccessChange {
        role == watcher ? .grant(.read, on: allKeys, to: role) : .grant(.readWrite, on: clientKeys, to: role)
    }

    /// Requests that take a random right away and then give it back.
    private mutating func randomChanges() -> [AccessChange] {
        let user = (Self.users + [Self.watcher]).randomElement(using: &rng) ?? Self.watcher
        let keys = user == Self.watcher ? Self.allKeys : Self.clientKeys
        switch Int.random(in: 0..<12, using: &rng) {
        case 0..<4: return [.revoke(keys, from: user), Self.grantAll(to: user)]
        case 4: return [.revoke(keys, from: user), .grant(.read, on: Self.someKeys, to: user), Self.grantAll(to: user)]
        case 5: return [.grant(.write, on: keys, to: user), Self.grantAll(to: user)]
        case 6, 7: return [.deleteUser(user), .addUser(user), .grantRole(user, to: user)]
        case 8: return [.changePassword(of: user, to: "another password"), .changePassword(of: user)]
        case 9: return [.revokeRole(user, from: user), .grantRole(user, to: user)]
        case 10: return [.disable, .enable]
        default: return Self.setUp
        }
    }
}

// Users, roles and their permissions, whether authentication is enabled, and the auth revision.
//
// `AuthStore` is a plain value: it uses no disk, clock or hash function. Methods that change it return the rows to store. Every
// successful change raises `revision` by one, so that an earlier permission check can be recognised as outdated.

package import EtcdBase

package enum AuthError: Error, Sendable, Equatable {
    case rootUserMissing
    case rootRoleMissing
    case userExists
    case userEmpty
    case nameTooLong
    case userNotFound
    case roleExists
    case roleNotFound
    case roleEmpty
    case permissionNotGiven
    case permissionDenied
    case roleNotGranted
    case permissionNotGranted
    case notEnabled
    case invalidManagement
    case oldRevision
    case noPasswordUser
    case failed
}

/// One row to put, or to delete if `value` is nil.
package struct AuthRow: Sendable, Equatable {
    package enum Table: Sendable { case settings, users, roles }

    package var table: Table
    package var key: Bytes
    package var value: Bytes?

    package init(table: Table, key: Bytes, value: Bytes?) {
        self.table = table
        self.key = key
        self.value = value
    }
}

package struct AuthStore: Sendable, Equatable {
    package static let rootName = "root"
    package static let root = Bytes(rootName)
    package static let enabledKey: Bytes = "authEnabled"
    package static let revisionKey: Bytes = "authRevision"
    /// The longest name of a user or role, in bytes. The names are keys of the database, which accepts no longer ones.
    package static let nameBytesMax = 32_768

    package private(set) var isEnabled = false
    /// The auth revision. It is 0 only in a new store, until the first start sets it to 1.
    package private(set) var revision: UInt64 = 0
    private var users: [Bytes: User] = [:]
    private var roles: [Bytes: Role] = [:]
    /// The permissions of each user from all roles together; kept up to date with `users` and `roles`.
    private var grants: [Bytes: RangeGrants] = [:]
    private var sums = AuthSums()
    /// An estimate for users, roles and grants.
    package private(set) var memoryBytes: Int = 0

    package init() {}

    /// Creates the store from the rows of the database.
    package init(isEnabled: Bool, revision: UInt64, users: [User], roles: [Role]) {
        self.isEnabled = isEnabled
        self.revision = revision
        for user in users { replaced(self.users.updateValue(user, forKey: user.name), with: user) }
        for role in roles { replaced(self.roles.updateValue(role, forKey: role.name), with: role) }
        for user in users { refreshGrants(of: user) }
    }

    func grants(of user: User) -> RangeGrants? { grants[user.name] }

    private mutating func refreshGrants(of user: User) {
        let new: RangeGrants = RangeGrants(user.roles.flatMap { role($0)?.permissions ?? [] })
        memoryBytes += new.memoryBytes - (grants.updateValue(new, forKey: user.name)?.memoryBytes ?? 0)
    }

    private mutating func replaced(_ old: User?, with new: User?) {
        func bytes(of user: User) -> Int { user.roles.reduce(400 + user.name.count + user.password.count) { $0 + 100 + $1.count } }
        sums.replace(old, with: new)
        memoryBytes += (new.map(bytes) ?? 0) - (old.map(bytes) ?? 0)
    }

    private mutating func replaced(_ old: Role?, with new: Role?) {
        func bytes(of role: Role) -> Int {
            role.permissions.reduce(250 + role.name.count) { $0 + 200 + $1.range.key.count + $1.range.end.count }
        }
        sums.replace(old, with: new)
        memoryBytes += (new.map(bytes) ?? 0) - (old.map(bytes) ?? 0)
    }

    private mutating func refreshGrants(ofAllWith role: Bytes) {
        for user in users.values where user.hasRole(role) { refreshGrants(of: user) }
    }

    package func user(_ name: Bytes) -> User? { users[name] }
    package func role(_ name: Bytes) -> Role? { roles[name] }
    package var userNames: [Bytes] { users.keys.sorted() }
    package var roleNames: [Bytes] { roles.keys.sorted() }

    /// Members compare this checksum. It covers everything but the passwords.
    package var sum: UInt64 { sums.rights.value &+ (revision << 1 | (isEnabled ? 1 : 0)) }
    package var passwordSum: UInt64 { sums.passwords.value }

    package func isRoot(_ user: User) -> Bool { user.roles.contains(Self.root) }

    // MARK: Enabling and disabling

    package mutating func enable() throws(AuthError) -> [AuthRow] {
        if isEnabled { return [] }
        guard let root = user(Self.root) else { throw .rootUserMissing }
        guard isRoot(root) else { throw .rootRoleMissing }
        isEnabled = true
        return [AuthRow(table: .settings, key: Self.enabledKey, value: [1])]
    }

    package mutating func disable() -> [AuthRow] {
        guard isEnabled else { return [] }
        isEnabled = false
        return [AuthRow(table: .settings, key: Self.enabledKey, value: [0]), raiseRevision()]
    }

    /// Sets the revision of a new store to 1 and returns the row for it.
    package mutating func initializeRevision() -> [AuthRow] {
        revision == 0 ? [raiseRevision()] : []
    }

    private mutating func raiseRevision() -> AuthRow {
        revision += 1
        return AuthRow(
            table: .settings,
            key: Self.revisionKey,
            value: Bytes(withUnsafeBytes(of: revision.bigEndian) { Array($0) })
        )
    }

    // MARK: Users

    /// - Parameter password: the hash; nil if the hash in the request could not be decoded.
    package mutating func addUser(_ name: Bytes, password: Bytes?, noPassword: Bool) throws(AuthError) -> [AuthRow] {
        if name.isEmpty { throw .userEmpty }
        if name.count > Self.nameBytesMax { throw .nameTooLong }
        if user(name) != nil { throw .userExists }
        if !noPassword && password == nil { throw .noPasswordUser }
        return put(User(name: name, password: noPassword ? Bytes() : password ?? Bytes(), hasNoPassword: noPassword))
    }

    package mutating func deleteUser(_ name: Bytes) throws(AuthError) -> [AuthRow] {
        if isEnabled && name == Self.root { throw .invalidManagement }
        guard let user = users.removeValue(forKey: name) else { throw .userNotFound }
        memoryBytes -= grants.removeValue(forKey: user.name)?.memoryBytes ?? 0
        replaced(user, with: nil)
        return [AuthRow(table: .users, key: user.name, value: nil), raiseRevision()]
    }

    package mutating func changePassword(_ name: Bytes, password: Bytes?) throws(AuthError) -> [AuthRow] {
        guard var user = user(name) else { throw .userNotFound }
        if user.hasNoPassword == true {
            user.password = Bytes()
        } else {
            guard let password else { throw .noPasswordUser }
            user.password = password
        }
        return put(user)
    }

    package mutating func grant(role: Bytes, to name: Bytes) throws(AuthError) -> [AuthRow] {
        guard var user = user(name) else { throw .userNotFound }
        if role != Self.root && self.role(role) == nil { throw .roleNotFound }
        if user.hasRole(role) { return [] }
        user.roles.append(role)
        user.roles.sort()
        return put(user)
    }

    package mutating func revoke(role: Bytes, from name: Bytes) throws(AuthError) -> [AuthRow] {
        if isEnabled && name == Self.root && role == Self.root { throw .invalidManagement }
        guard var user = user(name) else { throw .userNotFound }
        let before = user.roles.count
        user.roles.removeAll { $0 == role }
        if user.roles.count == before { throw .roleNotGranted }
        return put(user)
    }

    private mutating func put(_ user: User) -> [AuthRow] {
        replaced(users.updateValue(user, forKey: user.name), with: user)
        refreshGrants(of: user)
        return [AuthRow(table: .users, key: user.name, value: user.encoded), raiseRevision()]
    }

    // MARK: Roles

    package mutating func addRole(_ name: Bytes) throws(AuthError) -> [AuthRow] {
        if name.isEmpty { throw .roleEmpty }
        if name.count > Self.nameBytesMax { throw .nameTooLong }
        if role(name) != nil { throw .roleExists }
        return put(Role(name: name))
    }

    package mutating func deleteRole(_ name: Bytes) throws(AuthError) -> [AuthRow] {
        if isEnabled && name == Self.root { throw .invalidManagement }
        guard let role = roles.removeValue(forKey: name) else { throw .roleNotFound }
        replaced(role, with: nil)
        var rows = [AuthRow(table: .roles, key: role.name, value: nil)]
        for key in userNames {
            guard var user = users[key], user.hasRole(name) else { continue }
            user.roles.removeAll { $0 == name }
            replaced(users.updateValue(user, forKey: key), with: user)
            refreshGrants(of: user)
            rows.append(AuthRow(table: .users, key: key, value: user.encoded))
        }
        return rows + [raiseRevision()]
    }

    package mutating func grant(_ permission: Permission?, to name: Bytes) throws(AuthError) -> [AuthRow] {
        guard let permission else { throw .permissionNotGiven }
        guard Self.isValid(permission.range) else { throw .invalidManagement }
        guard var role = role(name) else { throw .roleNotFound }
        role.grant(permission)
        return put(role)
    }

    package mutating func revoke(_ range: KeyRange, from name: Bytes) throws(AuthError) -> [AuthRow] {
        guard var role = role(name) else { throw .roleNotFound }
        let before = role.permissions.count
        role.permissions.removeAll { $0.range == range }
        if role.permissions.count == before { throw .permissionNotGranted }
        return put(role)
    }

    private mutating func put(_ role: Role) -> [AuthRow] {
        replaced(roles.updateValue(role, forKey: role.name), with: role)
        refreshGrants(ofAllWith: role.name)
        return [AuthRow(table: .roles, key: role.name, value: role.encoded), raiseRevision()]
    }

    /// Whether the range can contain keys: it is a single key, is unbounded, or ends after its first key.
    package static func isValid(_ range: KeyRange) -> Bool {
        if range.key.isEmpty { return false }
        return range.end.isEmpty || range.isUnbounded || range.end > range.key
    }
}

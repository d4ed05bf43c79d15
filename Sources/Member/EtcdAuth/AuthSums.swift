// The sums by which members compare their users and roles. They leave out what differs between sound members.

import EtcdBase

struct AuthSums: Sendable, Equatable {
    private enum Kind: UInt64 {
        case user, role
    }

    private(set) var rights: SetSum = SetSum()
    /// Apart from the rest, because each member of etcd 3.4 has hashed a password with its own salt.
    private(set) var passwords: SetSum = SetSum()

    mutating func replace(_ old: User?, with new: User?) {
        if let old {
            rights.remove(Kind.user.rawValue, Self.rights(of: old))
            passwords.remove(Self.hash(old.name), Self.hash(old.password))
        }
        if let new {
            rights.insert(Kind.user.rawValue, Self.rights(of: new))
            passwords.insert(Self.hash(new.name), Self.hash(new.password))
        }
    }

    mutating func replace(_ old: Role?, with new: Role?) {
        if let old { rights.remove(Kind.role.rawValue, Self.rights(of: old)) }
        if let new { rights.insert(Kind.role.rawValue, Self.rights(of: new)) }
    }

    /// Rows from before etcd 3.4 do not say whether the user has a password.
    private static func rights(of user: User) -> UInt64 {
        hash(User(name: user.name, roles: user.roles.sorted(), hasNoPassword: user.hasNoPassword ?? false).encoded)
    }

    /// Releases of Go order permissions with the same key differently.
    private static func rights(of role: Role) -> UInt64 {
        var sum: SetSum = SetSum()
        sum.insert(0, hash(role.name))
        for permission in role.permissions { sum.insert(1, hash(permission.encoded)) }
        return sum.value
    }

    private static func hash(_ bytes: Bytes) -> UInt64 { bytes.withUnsafeBytes { fnv1a64($0) } }
}

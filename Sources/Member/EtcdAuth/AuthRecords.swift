// Users, roles and permissions, and their rows in the backend (`authpb`).
//
// Names are bytes: Go etcd before 3.7 accepts any, and `String` takes different encodings of the same letters as equal.

package import EtcdBase
package import EtcdWireFormat

/// The operations that a permission allows.
package enum PermissionKind: Sendable, Equatable {
    case read
    case write
    case readWrite
    /// A number without a meaning. As in etcd, a permission of this kind is stored with its number and allows nothing.
    case unknown(Int)

    fileprivate init(number: Int) {
        self =
            switch number {
            case 0: .read
            case 1: .write
            case 2: .readWrite
            default: .unknown(number)
            }
    }

    fileprivate var number: Int {
        switch self {
        case .read: 0
        case .write: 1
        case .readWrite: 2
        case .unknown(let number): number
        }
    }

    package var allowsRead: Bool { self == .read || self == .readWrite }
    package var allowsWrite: Bool { self == .write || self == .readWrite }
}

/// A kind of access to a key or a range of keys.
package struct Permission: Sendable, Equatable {
    package var kind: PermissionKind
    package var range: KeyRange

    package init(kind: PermissionKind, range: KeyRange) {
        self.kind = kind
        self.range = range
    }

    package init(decoding bytes: Bytes) throws(WireError) {
        self.init(kind: .read, range: KeyRange(key: Bytes()))
        try merge(bytes)
    }

    /// Overwrites the fields that are in `bytes`.
    package mutating func merge(_ bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes, isLenient: true)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): kind = PermissionKind(number: try reader.enumeration(field))
            case (2, .lengthDelimited): range.key = try reader.bytes(field).detached()
            case (3, .lengthDelimited): range.end = try reader.bytes(field).detached()
            default: try reader.skip(field)
            }
        }
    }

    package var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, Int64(kind.number))
        writer.field(2, range.key)
        writer.field(3, range.end)
        return writer.bytes
    }
}

package struct User: Sendable, Equatable {
    package var name: Bytes
    /// The bcrypt hash; empty for users without a password.
    package var password: Bytes
    /// The names of the user's roles, sorted.
    package var roles: [Bytes]
    /// Whether the user was added without a password; nil in rows that etcd before 3.4 has written.
    package var hasNoPassword: Bool?

    package init(name: Bytes, password: Bytes = Bytes(), roles: [Bytes] = [], hasNoPassword: Bool? = nil) {
        self.name = name
        self.password = password
        self.roles = roles
        self.hasNoPassword = hasNoPassword
    }

    package func hasRole(_ role: Bytes) -> Bool { roles.contains(role) }

    /// The error for a new password of a user who was added without one. The user root cannot be deleted while authentication is on.
    package static func passwordRefusal(for name: Bytes) -> String {
        "etcdserver: the user was added without a password, and cannot get one. Log in with the user's client certificate, or "
            + (name == AuthStore.root
                ? "add another user with a password, and grant it the role root"
                : "delete the user, add it with a password, and grant its roles again")
    }

    package init(decoding bytes: Bytes) throws(WireError) {
        self.init(name: Bytes())
        var reader = WireReader(bytes, isLenient: true)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): name = try reader.bytes(field).detached()
            case (2, .lengthDelimited): password = try reader.bytes(field).detached()
            case (3, .lengthDelimited): roles.append(try reader.bytes(field).detached())
            case (4, .lengthDelimited): hasNoPassword = try Self.hasNoPassword(inOptions: try reader.bytes(field)) ?? hasNoPassword ?? false
            default: try reader.skip(field)
            }
        }
    }

    /// Reads `UserAddOptions`; nil if they do not say whether the user has no password.
    package static func hasNoPassword(inOptions bytes: Bytes) throws(WireError) -> Bool? {
        var noPassword: Bool?
        var reader = WireReader(bytes, isLenient: true)
        while let field = try reader.next() {
            if (field.number, field.type) == (1, .varint) { noPassword = try reader.bool(field) } else { try reader.skip(field) }
        }
        return noPassword
    }

    package var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, name)
        writer.field(2, password)
        for role in roles { writer.explicit(3, role) }
        if let hasNoPassword {
            var options = WireWriter()
            options.field(1, hasNoPassword)
            writer.explicit(4, options.bytes)
        }
        return writer.bytes
    }
}

package struct Role: Sendable, Equatable {
    package var name: Bytes
    /// The role's permissions, sorted by key.
    package var permissions: [Permission]

    package init(name: Bytes, permissions: [Permission] = []) {
        self.name = name
        self.permissions = permissions
    }

    /// A permission with the same range is replaced. As in etcd, only the first permission whose key is not less than the new one's is
    /// compared.
    mutating func grant(_ permission: Permission) {
        if let position = permissions.firstIndex(where: { $0.range.key >= permission.range.key }),
            permissions[position].range == permission.range
        {
            permissions[position].kind = permission.kind
        } else {
            permissions.insertInEtcdsOrder(permission)
        }
    }

    package init(decoding bytes: Bytes) throws(WireError) {
        self.init(name: Bytes())
        var reader = WireReader(bytes, isLenient: true)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): name = try reader.bytes(field).detached()
            case (2, .lengthDelimited): permissions.append(try Permission(decoding: try reader.bytes(field)))
            default: try reader.skip(field)
            }
        }
    }

    package var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, name)
        for permission in permissions { writer.explicit(2, permission.encoded) }
        return writer.bytes
    }
}

// Requests of the administrator: they change users, roles and permissions, or enable and disable authentication.

import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdWireFormat

struct AccessChange {
    var rpc: RPC
    var request: Bytes

    private init(_ rpc: RPC, _ names: String...) {
        self.rpc = rpc
        var writer = WireWriter()
        for (index, name) in names.enumerated() { writer.field(index + 1, name) }
        request = writer.bytes
    }

    static let enable = AccessChange(.authEnable)
    static let disable = AccessChange(.authDisable)

    static func addUser(_ name: String) -> AccessChange { AccessChange(.authUserAdd, name, SimulatedAccess.password(of: name)) }
    static func deleteUser(_ name: String) -> AccessChange { AccessChange(.authUserDelete, name) }
    /// Sets a password, which also makes the user's tokens invalid.
    /// - Parameter password: nil for the one with which clients log in.
    static func changePassword(of name: String, to password: String? = nil) -> AccessChange {
        AccessChange(.authUserChangePassword, name, password ?? SimulatedAccess.password(of: name))
    }

    static func addRole(_ name: String) -> AccessChange { AccessChange(.authRoleAdd, name) }
    static func grantRole(_ role: String, to user: String) -> AccessChange { AccessChange(.authUserGrantRole, user, role) }
    static func revokeRole(_ role: String, from user: String) -> AccessChange { AccessChange(.authUserRevokeRole, user, role) }

    static func grant(_ kind: PermissionKind, on range: KeyRange, to role: String) -> AccessChange {
        var change = AccessChange(.authRoleGrantPermission, role)
        var writer = WireWriter()
        writer.append(change.request)
        writer.explicit(2, Permission(kind: kind, range: range).encoded)
        change.request = writer.bytes
        return change
    }

    static func revoke(_ range: KeyRange, from role: String) -> AccessChange {
        var change = AccessChange(.authRoleRevokePermission, role)
        var writer = WireWriter()
        writer.append(change.request)
        writer.field(2, range.key)
        writer.field(3, range.end)
        change.request = writer.bytes
        return change
    }
}

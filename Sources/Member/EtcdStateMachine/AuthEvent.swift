// Events of users, roles and permissions, for the member's log.

package import EtcdAuth
package import EtcdBase

/// An applied change of users, roles or permissions, or a request without effect that is logged all the same.
package enum AuthEvent: Sendable {
    case enabled
    case alreadyEnabled
    case disabled
    case userAdded(Bytes)
    case userDeleted(Bytes, roles: [Bytes])
    case passwordChanged(Bytes, roles: [Bytes])
    case roleGranted(Bytes, to: Bytes, roles: [Bytes])
    case roleAlreadyGranted(Bytes, to: Bytes, roles: [Bytes])
    case roleRevoked(Bytes, from: Bytes, before: [Bytes], after: [Bytes])
    case roleCreated(Bytes)
    case roleDeleted(Bytes)
    case permissionGranted(Permission, to: Bytes)
    case permissionRevoked(KeyRange, from: Bytes)
    /// A request to delete the user root was refused, because authentication is enabled.
    case rootUserProtected
    /// A request to delete the role root was refused, because authentication is enabled.
    case rootRoleProtected
    /// A request to revoke the role root from the user root was refused, because authentication is enabled.
    case rootMembershipProtected
}

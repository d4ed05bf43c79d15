// Log lines about users, roles and permissions, for security audits.

import EtcdAuth
import EtcdBase
import EtcdCredentials
import EtcdMessages
import EtcdServerLog
import EtcdStateMachine

extension ServerLogger {
    func write(_ event: AuthEvent) {
        func user(_ name: Bytes) -> LogField { .string("user-name", name.description) }
        func roles(_ names: [Bytes]) -> LogField { .strings("user-roles", names.map(\.description)) }
        func range(_ range: KeyRange) -> [LogField] {
            [.string("key", "\(range.key)"), .string("range-end", "\(range.end)")]
        }
        switch event {
        case .enabled: info("enabled authentication")
        case .alreadyEnabled: info("authentication is already enabled; ignored auth enable request")
        case .disabled: info("disabled authentication")
        case .userAdded(let name): info("added a user", [user(name)])
        case .userDeleted(let name, let names): info("deleted a user", [user(name), roles(names)])
        case .passwordChanged(let name, let names): info("changed a password of a user", [user(name), roles(names)])
        case .roleGranted(let role, let name, let names):
            info("granted a role to a user", [user(name), roles(names), .string("added-role-name", role.description)])
        case .roleAlreadyGranted(let role, let name, let names):
            warn("ignored grant role request to a user", [user(name), roles(names), .string("duplicate-role-name", role.description)])
        case .roleRevoked(let role, let name, let before, let after):
            info(
                "revoked a role from a user",
                [
                    user(name), .strings("old-user-roles", before.map(\.description)), .strings("new-user-roles", after.map(\.description)),
                    .string("revoked-role-name", role.description),
                ])
        case .roleCreated(let name): info("created a role", [.string("role-name", name.description)])
        case .roleDeleted(let name): info("deleted a role", [.string("role-name", name.description)])
        case .permissionGranted(let permission, let role):
            // etcd logs the role's name as `user-name`.
            info(
                "granted/updated a permission to a user",
                [user(role), .string("permission-name", permission.kind.name)] + range(permission.range))
        case .permissionRevoked(let revoked, let role):
            info("revoked a permission on range", [.string("role-name", role.description)] + range(revoked))
        case .rootUserProtected: error("cannot delete 'root' user", [user(AuthStore.root)])
        case .rootRoleProtected: error("cannot delete 'root' role", [.string("role-name", AuthStore.rootName)])
        case .rootMembershipProtected:
            error(
                "'root' user cannot revoke 'root' role",
                [user(AuthStore.root), .string("role-name", AuthStore.rootName)])
        }
    }
}

extension PermissionKind {
    fileprivate var name: String {
        switch self {
        case .read: "READ"
        case .write: "WRITE"
        case .readWrite: "READWRITE"
        case .unknown: ""
        }
    }
}

extension ServerLogger {
    /// Logs a failed login and its reason, unless authentication is disabled.
    func writeRefusedLogin(_ user: String, _ error: AuthError) {
        if error == .notEnabled { return }
        let reason = EtcdError(error).message.replacingPrefix("etcdserver: ", with: "auth: ")
        warn("invalid authentication was requested", [.string("user", user.excerpt()), .error(reason)])
    }

    /// Logs a fingerprint of an invalid token: it distinguishes tokens, but cannot be used to log in.
    func writeInvalidToken(_ token: String) {
        var hash = SHA256Hash()
        Array(token.utf8).withUnsafeBytes { hash.update($0) }
        warn("invalid auth token", [.string("token-fingerprint", hash.finish().array.prefix(6).hexDigits)])
    }
}

extension String {
    fileprivate func replacingPrefix(_ prefix: String, with other: String) -> String {
        hasPrefix(prefix) ? other + dropFirst(prefix.count) : self
    }
}

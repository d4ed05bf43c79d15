// Users, roles and permissions.

import Crypto
package import EtcdAuth
import EtcdBackend
package import EtcdBase
package import EtcdMessages
import EtcdRaftMessages
import EtcdWireFormat

extension StateMachine {
    mutating func applyAuth(
        _ kind: RaftRequestKind, _ bytes: Bytes, of entry: Entry, now: Instant
    ) throws(RequestFailure) -> Reply {
        do {
            return try apply(kind, bytes, entry, now)
        } catch let error as AuthError {
            throw .response(EtcdError(error))
        } catch {
            skip("the request about users or roles is malformed")
            throw .response(.unknownMethod)
        }
    }

    private mutating func apply(_ kind: RaftRequestKind, _ bytes: Bytes, _ entry: Entry, _ now: Instant) throws -> Reply {
        let request = try AuthRequest(kind, decoding: bytes)
        let name = request.name
        switch kind {
        case .authEnable:
            let was = auth.isEnabled
            save(try auth.enable())
            notify(was ? .alreadyEnabled : .enabled)
        case .authDisable:
            if auth.isEnabled { notify(.disabled) }
            save(auth.disable())
            tokens.removeAll()
        case .authenticate:
            return try authenticate(name, prefix: request.tokenPrefix, now)
        case .authUserAdd:
            let password = request.noPassword ? nil : password(of: request, in: entry)
            save(try auth.addUser(name, password: password, noPassword: request.noPassword))
            notify(.userAdded(name))
        case .authUserDelete:
            if auth.isEnabled, name == AuthStore.root { notify(.rootUserProtected) }
            let roles = auth.user(name)?.roles ?? []
            save(try auth.deleteUser(name))
            notify(.userDeleted(name, roles: roles))
            tokens.invalidate(user: name)
        case .authUserChangePassword:
            save(try auth.changePassword(name, password: password(of: request, in: entry)))
            tokens.invalidate(user: name)
            notify(.passwordChanged(name, roles: auth.user(name)?.roles ?? []))
        case .authUserGrantRole:
            let before = auth.user(name)?.roles ?? []
            save(try auth.grant(role: request.role, to: name))
            let after = auth.user(name)?.roles ?? []
            notify(
                before == after
                    ? .roleAlreadyGranted(request.role, to: name, roles: after)
                    : .roleGranted(request.role, to: name, roles: after))
        case .authUserRevokeRole:
            if auth.isEnabled, name == AuthStore.root, request.role == AuthStore.root {
                notify(.rootMembershipProtected)
            }
            let before = auth.user(name)?.roles ?? []
            save(try auth.revoke(role: request.role, from: name))
            let after = auth.user(name)?.roles ?? []
            notify(.roleRevoked(request.role, from: name, before: before, after: after))
        case .authRoleAdd:
            save(try auth.addRole(name))
            notify(.roleCreated(name))
        case .authRoleDelete:
            if auth.isEnabled, name == AuthStore.root { notify(.rootRoleProtected) }
            save(try auth.deleteRole(name))
            notify(.roleDeleted(name))
        case .authRoleGrantPermission:
            save(try auth.grant(request.granted, to: name))
            if let permission = request.granted { notify(.permissionGranted(permission, to: name)) }
        case .authRoleRevokePermission:
            save(try auth.revoke(request.revoked, from: name))
            notify(.permissionRevoked(request.revoked, from: name))
        default: return try response(kind, about: name)
        }
        return Reply(revision: 0)
    }

    /// Responds to a query of users and roles. Current members don't put such queries into the log, but earlier ones do.
    package func authResponse(_ kind: RaftRequestKind, _ request: Bytes) throws(EtcdError) -> Reply {
        do {
            return try response(kind, about: AuthRequest(kind, decoding: request).name)
        } catch let error as AuthError {
            throw EtcdError(error)
        } catch {
            throw .unknownMethod
        }
    }

    private func response(_ kind: RaftRequestKind, about name: Bytes) throws -> Reply {
        switch kind {
        case .authStatus:
            var writer = WireWriter()
            writer.field(2, auth.isEnabled)
            writer.field(3, auth.revision)
            return Reply(revision: 0, body: writer.bytes)
        case .authUserGet:
            guard let user = auth.user(name) else { throw AuthError.userNotFound }
            var writer = WireWriter()
            for role in user.roles { writer.explicit(2, role) }
            return Reply(revision: 0, body: writer.bytes)
        case .authRoleGet:
            guard let role = auth.role(name) else { throw AuthError.roleNotFound }
            let everything = Permission(kind: .readWrite, range: KeyRange(key: Bytes(), end: [0]))
            var writer = WireWriter()
            for permission in name == AuthStore.root ? [everything] : role.permissions {
                writer.explicit(2, permission.encoded)
            }
            return Reply(revision: 0, body: writer.bytes)
        case .authUserList:
            var writer = WireWriter()
            for name in auth.userNames { writer.explicit(2, name) }
            return Reply(revision: 0, body: writer.bytes)
        case .authRoleList:
            var writer = WireWriter()
            for name in auth.roleNames { writer.explicit(2, name) }
            return Reply(revision: 0, body: writer.bytes)
        default: return Reply(revision: 0)
        }
    }

    private mutating func notify(_ event: AuthEvent) { events.append(.authChanged(event)) }

    /// Assigns a simple token to the user, on every member. The member that proposed the request has compared the password.
    private mutating func authenticate(
        _ name: Bytes, prefix: String, _ now: Instant
    ) throws(AuthError) -> Reply {
        guard auth.isEnabled else { throw .notEnabled }
        guard let user = auth.user(name), user.hasNoPassword != true else { throw .failed }
        var writer = WireWriter()
        // Signed tokens are not in the log: the member that responds to the client creates them.
        if !prefix.isEmpty {
            // The token contains the index of the entry before this one, as in etcd since 3.5.3, because all members must
            // create the same token.
            let token = SimpleTokens.token(prefix: prefix, index: backend.consistentIndex)
            tokens.assign(token, to: name, now: now)
            writer.field(2, token)
        }
        return Reply(revision: 0, body: writer.bytes)
    }

    /// The password hash to store; nil if there is none.
    ///
    /// Members before 3.5 proposed plain passwords. These are hashed here, with a salt derived from the entry, so that all
    /// members store the same hash. A salt has to be unique, but not secret.
    private func password(of request: AuthRequest, in entry: Entry) -> Bytes? {
        if request.password.isEmpty || !request.hashedPassword.isEmpty { return Base64.decode(request.hashedPassword) }
        // Hashing is slow, so it is skipped for users without a password.
        if self.auth.user(request.name)?.hasNoPassword == true { return nil }
        var seed = Array("\(entry.index) \(entry.term) ".utf8)
        seed += request.name.array
        return limits.hashPassword?(request.password, Array(Insecure.SHA1.hash(data: seed).prefix(16)))
    }

    private mutating func save(_ rows: [AuthRow]) {
        for row in rows {
            let bucket: Bucket =
                switch row.table {
                case .settings: .auth
                case .users: .authUsers
                case .roles: .authRoles
                }
            if let value = row.value {
                backend.put(bucket, key: row.key, value: value)
            } else {
                backend.delete(bucket, key: row.key)
            }
        }
    }
}

extension EtcdError {
    package init(_ error: AuthError) {
        self =
            switch error {
            case .rootUserMissing: .rootUserNotExist
            case .rootRoleMissing: .rootRoleNotExist
            case .userExists: .userAlreadyExist
            case .userEmpty: .userEmpty
            case .nameTooLong:
                EtcdError(code: .invalidArgument, message: "etcdserver: name is longer than \(AuthStore.nameBytesMax) bytes")
            case .userNotFound: .userNotFound
            case .roleExists: .roleAlreadyExist
            case .roleNotFound: .roleNotFound
            case .roleEmpty: .roleEmpty
            case .permissionNotGiven: .permissionNotGiven
            case .permissionDenied: .permissionDenied
            case .roleNotGranted: .roleNotGranted
            case .permissionNotGranted: .permissionNotGranted
            case .notEnabled: .authNotEnabled
            case .invalidManagement: .invalidAuthMgmt
            case .oldRevision: .authOldRevision
            case .noPasswordUser: .noPasswordUser
            case .failed: .authFailed
            }
    }
}

// Users, roles and permissions.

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
        let done = Reply(revision: 0)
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
            let request = try Etcdserverpb_InternalAuthenticateRequest(decoding: bytes)
            return try authenticate(request.name, prefix: request.simpleToken, now)
        case .authUserAdd:
            let request = try Etcdserverpb_AuthUserAddRequest(decoding: bytes)
            let noPassword = request.options.noPassword
            let password =
                noPassword ? nil : password(request.password, hashed: request.hashedPassword, of: request.name, in: entry)
            save(try auth.addUser(request.name, password: password, noPassword: noPassword))
            notify(.userAdded(request.name))
        case .authUserDelete:
            let name = try Etcdserverpb_AuthUserDeleteRequest(decoding: bytes).name
            if auth.isEnabled, name == AuthStore.rootName { notify(.rootUserProtected) }
            let roles = auth.user(name)?.roles ?? []
            save(try auth.deleteUser(name))
            notify(.userDeleted(name, roles: roles))
            tokens.invalidate(user: name)
        case .authUserChangePassword:
            let request = try Etcdserverpb_AuthUserChangePasswordRequest(decoding: bytes)
            save(
                try auth.changePassword(
                    request.name,
                    password: password(request.password, hashed: request.hashedPassword, of: request.name, in: entry)))
            tokens.invalidate(user: request.name)
            notify(.passwordChanged(request.name, roles: auth.user(request.name)?.roles ?? []))
        case .authUserGrantRole:
            let request = try Etcdserverpb_AuthUserGrantRoleRequest(decoding: bytes)
            let before = auth.user(request.user)?.roles ?? []
            save(try auth.grant(role: request.role, to: request.user))
            let after = auth.user(request.user)?.roles ?? []
            notify(
                before == after
                    ? .roleAlreadyGranted(request.role, to: request.user, roles: after)
                    : .roleGranted(request.role, to: request.user, roles: after))
        case .authUserRevokeRole:
            let request = try Etcdserverpb_AuthUserRevokeRoleRequest(decoding: bytes)
            if auth.isEnabled, request.name == AuthStore.rootName, request.role == AuthStore.rootName {
                notify(.rootMembershipProtected)
            }
            let before = auth.user(request.name)?.roles ?? []
            save(try auth.revoke(role: request.role, from: request.name))
            let after = auth.user(request.name)?.roles ?? []
            notify(.roleRevoked(request.role, from: request.name, before: before, after: after))
        case .authRoleAdd:
            let name = try Etcdserverpb_AuthRoleAddRequest(decoding: bytes).name
            save(try auth.addRole(name))
            notify(.roleCreated(name))
        case .authRoleDelete:
            let name = try Etcdserverpb_AuthRoleDeleteRequest(decoding: bytes).role
            if auth.isEnabled, name == AuthStore.rootName { notify(.rootRoleProtected) }
            save(try auth.deleteRole(name))
            notify(.roleDeleted(name))
        case .authRoleGrantPermission:
            let request = try Etcdserverpb_AuthRoleGrantPermissionRequest(decoding: bytes)
            var permission: Permission?
            if request.hasPerm { permission = try Permission(decoding: try request.perm.encodedBytes()) }
            save(try auth.grant(permission, to: request.name))
            if let permission { notify(.permissionGranted(permission, to: request.name)) }
        case .authRoleRevokePermission:
            let request = try Etcdserverpb_AuthRoleRevokePermissionRequest(decoding: bytes)
            let range = KeyRange(key: Bytes(request.key), end: Bytes(request.rangeEnd))
            save(try auth.revoke(range, from: request.role))
            notify(.permissionRevoked(range, from: request.role))
        default: return try response(kind, bytes)
        }
        return done
    }

    /// Responds to a query of users and roles. Current members don't put such queries into the log, but earlier ones do.
    package func authResponse(_ kind: RaftRequestKind, _ request: Bytes) throws(EtcdError) -> Reply {
        do {
            return try response(kind, request)
        } catch let error as AuthError {
            throw EtcdError(error)
        } catch {
            throw .unknownMethod
        }
    }

    private func response(_ kind: RaftRequestKind, _ bytes: Bytes) throws -> Reply {
        switch kind {
        case .authStatus:
            var writer = WireWriter()
            writer.field(2, auth.isEnabled)
            writer.field(3, auth.revision)
            return Reply(revision: 0, body: writer.bytes)
        case .authUserGet:
            guard let user = auth.user(try Etcdserverpb_AuthUserGetRequest(decoding: bytes).name) else { throw AuthError.userNotFound }
            var writer = WireWriter()
            for role in user.roles { writer.explicit(2, role) }
            return Reply(revision: 0, body: writer.bytes)
        case .authRoleGet:
            let name = try Etcdserverpb_AuthRoleGetRequest(decoding: bytes).role
            guard let role = auth.role(name) else { throw AuthError.roleNotFound }
            let everything = Permission(kind: .readWrite, range: KeyRange(key: Bytes(), end: [0]))
            var writer = WireWriter()
            for permission in name == AuthStore.rootName ? [everything] : role.permissions {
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
        _ name: String, prefix: String, _ now: Instant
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
    private func password(_ plain: String, hashed: String, of user: String, in entry: Entry) -> Bytes? {
        if plain.isEmpty || !hashed.isEmpty { return Base64.decode(hashed) }
        // Hashing is slow, so it is skipped for users without a password.
        if self.auth.user(user)?.hasNoPassword == true { return nil }
        var seed = Array("\(entry.index) \(entry.term) ".utf8)
        seed += Array(user.utf8)
        return limits.hashPassword?(plain, Array(sha1(seed).prefix(16)))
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

/// Standard base64 with padding, the encoding of password hashes in requests.
package enum Base64 {
    private static let digits = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    package static func encode(_ bytes: Bytes) -> String {
        var text: [UInt8] = []
        let array = bytes.array
        for begin in stride(from: 0, to: array.count, by: 3) {
            let group = array[begin..<min(begin + 3, array.count)]
            var buffer: UInt32 = 0
            for position in 0..<3 { buffer = buffer << 8 | UInt32(position < group.count ? group[begin + position] : 0) }
            for position in 0..<4 {
                text.append(position <= group.count ? digits[Int(buffer >> UInt32(18 - 6 * position) & 63)] : UInt8(ascii: "="))
            }
        }
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes the text; nil if it is not valid base64. Line breaks are ignored, as in Go, because many programs insert them.
    package static func decode(_ text: String) -> Bytes? {
        var output: [UInt8] = []
        var (buffer, bits): (UInt32, Int) = (0, 0)
        let digits = text.utf8.filter { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: "\r") }
        guard digits.count % 4 == 0 else { return nil }
        let padding = digits.reversed().prefix { $0 == UInt8(ascii: "=") }.count
        guard padding <= 2 else { return nil }
        for digit in digits.dropLast(padding) {
            let value: UInt8
            switch digit {
            case UInt8(ascii: "A")...UInt8(ascii: "Z"): value = digit - UInt8(ascii: "A")
            case UInt8(ascii: "a")...UInt8(ascii: "z"): value = digit - UInt8(ascii: "a") + 26
            case UInt8(ascii: "0")...UInt8(ascii: "9"): value = digit - UInt8(ascii: "0") + 52
            case UInt8(ascii: "+"): value = 62
            case UInt8(ascii: "/"): value = 63
            default: return nil
            }
            buffer = buffer << 6 | UInt32(value)
            bits += 6
            if bits >= 8 {
                bits -= 8
                output.append(UInt8(truncatingIfNeeded: buffer >> UInt32(bits)))
            }
        }
        return Bytes(output)
    }
}

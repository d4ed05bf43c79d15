// Users, roles and permissions after the committed requests, implemented in the simplest way. This code was written independently
// of the store that it is compared with.

import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdRaftMessages
import EtcdStateMachine

/// A right that a call may need.
enum AccessRight: Hashable {
    case read(KeyRange)
    case write(KeyRange)
    case anyUser
    case administration
    /// Logging in with this password.
    case logIn(password: String)
}

/// The user whose token came with a call.
struct Caller: Hashable {
    var user: String
    /// The last entry that the member had applied when the client got the token. It is the highest possible index for logins, which
    /// have no token, and for watches, whose token is checked only once.
    var loginIndex: LogIndex
}

struct ReferenceAccess {
    private struct User {
        var roles: Set<String> = []
        /// The entry that created the user or last changed the password. Older tokens of the user are invalid.
        var changeIndex: LogIndex
        /// The hash of the password, in Base64.
        var passwordHash: String
    }

    private(set) var isEnabled = false
    private(set) var revision: UInt64 = 1
    private var users: [String: User] = [:]
    private var roles: [String: [KeyRange: PermissionKind]] = [:]
    /// The entry that last disabled authentication. Older tokens are invalid.
    private var disableIndex: LogIndex = 0

    func isAdministrator(_ user: String) -> Bool { users[user]?.roles.contains(AuthStore.rootName) ?? false }

    // MARK: Permissions

    /// Whether the caller has the right. For keys, the token must also be newer than the last change that made tokens invalid.
    /// - Parameter caller: nil for a call without a token.
    func allows(_ caller: Caller?, _ right: AccessRight) -> Bool {
        if !isEnabled { return true }
        guard let caller, let user = users[caller.user] else { return false }
        switch right {
        case .anyUser: return true
        case .administration: return isAdministrator(caller.user)
        case .logIn(let password): return user.passwordHash == Base64.encode(SimulatedCredentials.hash(of: password))
        case .read(let range):
            return caller.loginIndex >= max(user.changeIndex, disableIndex) && allows(caller.user, range) { $0 != .write }
        case .write(let range):
            return caller.loginIndex >= max(user.changeIndex, disableIndex) && allows(caller.user, range) { $0 != .read }
        }
    }

    /// Whether the user in the header of an entry has the rights.
    /// - Parameter isRevocation: whether the entry revokes a lease, which administrators may do at any auth revision.
    func allows(_ header: RequestHeader?, _ rights: [AccessRight], isRevocation: Bool) -> Bool {
        if !isEnabled || rights.isEmpty { return true }
        guard let header, isRevocation && isAdministrator(header.username.description) || header.authRevision >= revision else {
            return false
        }
        return rights.allSatisfy { allows(Caller(user: header.username.description, loginIndex: .max), $0) }
    }

    private func allows(_ user: String, _ range: KeyRange, _ isSuitable: (PermissionKind) -> Bool) -> Bool {
        if isAdministrator(user) { return true }
        let permissions = (users[user]?.roles ?? []).flatMap { roles[$0] ?? [:] }
        return Self.covers(permissions.filter { isSuitable($0.value) }.map(\.key), range)
    }

    /// Whether the ranges together contain every key of `wanted`.
    private static func covers(_ ranges: [KeyRange], _ wanted: KeyRange) -> Bool {
        func end(_ range: KeyRange) -> Bytes { range.isSingleKey ? Bytes(range.key.array + [0]) : range.end }
        var reached = wanted.key
        while true {
            let next = ranges.filter { $0.contains(reached) }
            if next.contains(where: \.isUnbounded) { return true }
            guard let furthest = next.map(end).max() else { return false }
            if !wanted.isUnbounded, furthest >= end(wanted) { return true }
            reached = furthest
        }
    }

    // MARK: Changes

    /// Applies a request that concerns users or roles. A request that etcd would refuse changes nothing.
    mutating func apply(_ kind: RaftRequestKind, _ request: Bytes, _ header: RequestHeader?, at index: LogIndex) throws {
        if kind == .authenticate || (isEnabled && !isAdministrator(header?.username.description ?? "")) { return }
        switch kind {
        case .authEnable: if isAdministrator(AuthStore.rootName) { isEnabled = true }
        case .authDisable:
            guard isEnabled else { return }
            isEnabled = false
            disableIndex = index
            revision += 1
        case .authUserAdd:
            let added = try Etcdserverpb_AuthUserAddRequest(decoding: request)
            if users[added.name] == nil { put(added.name, User(changeIndex: index, passwordHash: added.hashedPassword)) }
        case .authUserDelete:
            let name = try Etcdserverpb_AuthUserDeleteRequest(decoding: request).name
            if !isProtected(name), users.removeValue(forKey: name) != nil { revision += 1 }
        case .authUserChangePassword:
            let change = try Etcdserverpb_AuthUserChangePasswordRequest(decoding: request)
            guard var user = users[change.name] else { return }
            (user.changeIndex, user.passwordHash) = (index, change.hashedPassword)
            put(change.name, user)
        case .authUserGrantRole:
            let grant = try Etcdserverpb_AuthUserGrantRoleRequest(decoding: request)
            guard var user = users[grant.user], grant.role == AuthStore.rootName || roles[grant.role] != nil else { return }
            if user.roles.insert(grant.role).inserted { put(grant.user, user) }
        case .authUserRevokeRole:
            let revocation = try Etcdserverpb_AuthUserRevokeRoleRequest(decoding: request)
            guard var user = users[revocation.name], !isProtected(revocation.name) || revocation.role != AuthStore.rootName else { return }
            if user.roles.remove(revocation.role) != nil { put(revocation.name, user) }
        default: try changeRole(kind, request)
        }
    }

    private mutating func changeRole(_ kind: RaftRequestKind, _ request: Bytes) throws {
        switch kind {
        case .authRoleAdd:
            let name = try Etcdserverpb_AuthRoleAddRequest(decoding: request).name
            if roles[name] != nil { return }
            roles[name] = [:]
        case .authRoleDelete:
            let name = try Etcdserverpb_AuthRoleDeleteRequest(decoding: request).role
            if isProtected(name) || roles.removeValue(forKey: name) == nil { return }
            for user in users.keys { users[user]?.roles.remove(name) }
        case .authRoleGrantPermission:
            let grant = try Etcdserverpb_AuthRoleGrantPermissionRequest(decoding: request)
            let permission = try Permission(decoding: try grant.perm.encodedBytes())
            if roles[grant.name] == nil { return }
            roles[grant.name]?[permission.range] = permission.kind
        case .authRoleRevokePermission:
            let revocation = try Etcdserverpb_AuthRoleRevokePermissionRequest(decoding: request)
            let range = KeyRange(key: Bytes(revocation.key), end: Bytes(revocation.rangeEnd))
            if roles[revocation.role]?.removeValue(forKey: range) == nil { return }
        default: return
        }
        revision += 1
    }

    private func isProtected(_ name: String) -> Bool { isEnabled && name == AuthStore.rootName }

    private mutating func put(_ name: String, _ user: User) {
        users[name] = user
        revision += 1
    }
}

// MARK: - The rights that requests need

extension InternalRaftRequest.Body {
    /// The rights for the keys that the request names. Rights for keys that are attached to leases are not included.
    var rights: [AccessRight] {
        switch self {
        case .put(let put): [.write(KeyRange(key: put.key))]
        case .deleteRange(let delete): [.write(KeyRange(key: delete.key, end: delete.rangeEnd))]
        case .txn(let txn):
            txn.compare.map { .read(KeyRange(key: $0.key, end: $0.rangeEnd)) } + (txn.success + txn.failure).flatMap(Self.rights)
        default: []
        }
    }

    private static func rights(_ operation: RequestOp) -> [AccessRight] {
        switch operation {
        case .range(let range): [.read(KeyRange(key: range.key, end: range.rangeEnd))]
        case .put(let put): Self.put(put).rights
        case .deleteRange(let delete): Self.deleteRange(delete).rights
        case .txn(let txn): Self.txn(txn).rights
        case .none: []
        }
    }

    /// The leases whose attached keys the caller must be allowed to write.
    var changedLeases: Set<LeaseID> {
        func lease(_ operation: RequestOp) -> LeaseID? {
            if case .put(let put) = operation, put.lease != 0 { put.lease } else { nil }
        }
        return switch self {
        case .put(let put): put.lease == 0 ? [] : [put.lease]
        case .leaseRevoke(let revoke): [revoke.id]
        case .txn(let txn): Set((txn.success + txn.failure).compactMap(lease))
        default: []
        }
    }
}

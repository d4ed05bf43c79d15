// Permissions for keys, leases and users. They are checked before a request is proposed, and again when its entry is applied,
// because users and roles may have changed in between.

package import EtcdAuth
package import EtcdBase
import EtcdLease
package import EtcdMessages

extension StateMachine {
    mutating func checkPermissions(_ body: InternalRaftRequest.Body, _ subject: AuthSubject?) throws(RequestFailure) {
        do throws(AuthError) { try checkPermission(body, subject) } catch { throw .response(EtcdError(error)) }
    }

    /// Throws unless the subject may do everything that an entry with this request would do.
    package mutating func checkPermission(_ body: InternalRaftRequest.Body, _ subject: AuthSubject?) throws(AuthError) {
        guard auth.isEnabled else { return }
        switch body {
        case .put(let put): try check(put, subject)
        case .range(let range): try auth.check(subject, .read, on: KeyRange(key: range.key, end: range.rangeEnd))
        case .deleteRange(let delete): try check(delete, subject)
        case .txn(let txn): for level in txn.withNested { try check(level: level, subject) }
        case .leaseRevoke(let revoke): try checkAttachedKeys(revoke.id, subject)
        case .encoded(let kind, let bytes): try check(kind, bytes, subject)
        // As in etcd, entries with these requests need no permission. There is no `default`, so that the compiler reports a new request.
        case .none, .compaction, .leaseGrant, .alarm, .leaseCheckpoint, .clusterVersionSet, .clusterMemberAttributesSet, .downgradeInfoSet:
            break
        }
    }

    private mutating func check(_ put: PutRequest, _ subject: AuthSubject?) throws(AuthError) {
        try auth.check(subject, .write, on: KeyRange(key: put.key))
        // Attaching a key to a lease requires permission to write all keys that are already attached.
        if put.lease != 0 { try checkAttachedKeys(put.lease, subject) }
        if put.prevKV { try auth.check(subject, .read, on: KeyRange(key: put.key)) }
    }

    private func check(_ delete: DeleteRangeRequest, _ subject: AuthSubject?) throws(AuthError) {
        let range = KeyRange(key: delete.key, end: delete.rangeEnd)
        try auth.check(subject, .write, on: range)
        if delete.prevKV { try auth.check(subject, .read, on: range) }
    }

    private mutating func check(level txn: TxnRequest, _ subject: AuthSubject?) throws(AuthError) {
        for compare in txn.compare {
            try auth.check(subject, .read, on: KeyRange(key: compare.key, end: compare.rangeEnd))
        }
        for operations in [txn.success, txn.failure] {
            for operation in operations {
                switch operation {
                case .range(let range): try auth.check(subject, .read, on: KeyRange(key: range.key, end: range.rangeEnd))
                case .put(let put): try check(put, subject)
                case .deleteRange(let delete): try check(delete, subject)
                case .txn, .none: break
                }
            }
        }
    }

    // MARK: Leases and administration

    /// Throws unless the subject may write all keys attached to a lease. Skips leases with many keys, because `scanLeases` checks
    /// those in slices before the entry is applied.
    private mutating func checkAttachedKeys(_ id: LeaseID, _ subject: AuthSubject?) throws(AuthError) {
        var comparedKeys = 0
        if !hasManyKeys(id) { try checkLease(id, .write, subject, &comparedKeys) }
    }

    private func hasManyKeys(_ id: LeaseID) -> Bool { (lessor.leases[id]?.keys.count ?? 0) > limits.keysPerSlice }

    /// Checks the next slice of keys if the current request revokes leases with many keys, or attaches keys to them.
    /// - Returns: whether all are checked.
    mutating func scanLeases(_ body: InternalRaftRequest.Body) throws(RequestFailure) -> Bool {
        guard auth.isEnabled else { return true }
        let subject = progress.subject
        var scan: LeaseScan
        if let begun = progress.leaseScan.take() {
            scan = begun
        } else {
            let large = body.writtenLeases.filter { hasManyKeys($0) }
            if large.isEmpty || auth.isAdministrator(subject) { return true }
            scan = LeaseScan(large.filter { leaseChecks[$0] == nil || leaseChecks[$0] != leaseCheck($0, .write, subject) })
        }
        while let id = scan.next(in: lessor) {
            let keys = scan.keys(limits.keysPerSlice)
            do throws(AuthError) { try auth.check(subject, .write, onEach: keys) } catch { throw .response(EtcdError(error)) }
            if keys.count == limits.keysPerSlice {
                progress.leaseScan = scan
                return false
            }
            leaseChecks[id] = leaseCheck(id, .write, subject)
            scan.finish()
        }
        return true
    }

    /// The record to keep if a check succeeds now; nil if there is no subject or no such lease.
    private func leaseCheck(_ id: LeaseID, _ kind: PermissionKind, _ subject: AuthSubject?) -> LeaseCheck? {
        guard let subject, let lease = lessor.leases[id] else { return nil }
        return LeaseCheck(subject: subject, kind: kind, authRevision: auth.revision, attachCount: lease.attachCount)
    }

    /// Throws unless the subject has the permission `kind` for all keys attached to a lease. Administrators always have it, even if
    /// they were authenticated at an older auth revision.
    ///
    /// A lease may have a million keys, and every put and every renewal needs this check, so the last successful one is
    /// remembered.
    /// - Parameter comparedKeys: increases by the number of the lease's keys, unless the last check suffices.
    package mutating func checkLease(
        _ id: LeaseID, _ kind: PermissionKind, _ subject: AuthSubject?, _ comparedKeys: inout Int
    ) throws(AuthError) {
        guard auth.isEnabled, let lease = lessor.leases[id], !auth.isAdministrator(subject) else { return }
        let check = leaseCheck(id, kind, subject)
        if check != nil, leaseChecks[id] == check { return }
        comparedKeys += lease.keys.count
        try auth.check(subject, kind, onEach: lease.keys)
        leaseChecks[id] = check
    }

    /// Keeps the last check of a lease valid after its user has attached another key: the user may write that key, too.
    mutating func recordAttachment(to id: LeaseID) {
        guard let check = leaseChecks[id], check.kind == .write, check.subject == progress.subject else { return }
        leaseChecks[id]?.attachCount += 1
    }

    /// Throws unless the subject may read the keys of all leases.
    package func checkAllLeases(_ subject: AuthSubject?) throws(AuthError) {
        guard auth.isEnabled, !auth.isAdministrator(subject) else { return }
        try auth.check(subject, .read, onEach: lessor.attachedKeys)
    }

    /// Only administrators may change or query users and roles. But users may query themselves and their own roles.
    private func check(_ kind: RaftRequestKind, _ bytes: Bytes, _ subject: AuthSubject?) throws(AuthError) {
        switch kind {
        case .authenticate, .authStatus: return
        case .authUserGet:
            if let subject, let name = try? AuthRequest(kind, decoding: bytes).name, name == subject.user { return }
        case .authRoleGet:
            if let subject, let name = try? AuthRequest(kind, decoding: bytes).name, auth.user(subject.user)?.hasRole(name) == true {
                return
            }
        case .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole, .authUserRevokeRole,
            .authUserList, .authRoleList, .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission,
            .downgradeVersionTest:
            break
        // `InternalRaftRequest` decodes these kinds. There is no `default`, so that the compiler reports a new one.
        case .range, .put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke, .alarm, .leaseCheckpoint, .clusterVersionSet,
            .clusterMemberAttributesSet, .downgradeInfoSet:
            break
        }
        try auth.checkAdministrator(subject)
    }
}

/// A successful check of a permission for all keys of a lease. It is valid until one of these values changes.
struct LeaseCheck: Equatable {
    let subject: AuthSubject
    let kind: PermissionKind
    let authRevision: UInt64
    var attachCount: UInt64
}

/// A check of the keys of leases, in slices.
struct LeaseScan: Sendable {
    /// The leases that are not completely checked yet.
    private var leases: [LeaseID]
    /// The unchecked keys of the last lease in `leases`; nil if the check of that lease has not begun.
    private var keys: SegmentedSet<Bytes>.Iterator?

    init(_ leases: [LeaseID]) {
        self.leases = leases
    }

    /// The lease whose keys are checked now; nil at the end.
    mutating func next(in lessor: Lessor) -> LeaseID? {
        if keys == nil { keys = leases.last.flatMap { lessor.leases[$0]?.keys.makeIterator() } }
        return leases.last
    }

    /// Returns the next keys of the lease, fewer than `count` at the end.
    mutating func keys(_ count: Int) -> [Bytes] {
        var taken: [Bytes] = []
        while taken.count < count, let key = keys?.next() { taken.append(key) }
        return taken
    }

    mutating func finish() {
        leases.removeLast()
        keys = nil
    }
}

extension InternalRaftRequest.Body {
    /// The leases that the request revokes or attaches keys to.
    fileprivate var writtenLeases: Set<LeaseID> {
        switch self {
        case .put(let put): put.lease == 0 ? [] : [put.lease]
        case .leaseRevoke(let revoke): [revoke.id]
        case .txn(let txn): txn.writtenLeases
        default: []
        }
    }
}

extension TxnRequest {
    fileprivate var writtenLeases: Set<LeaseID> {
        var leases: Set<LeaseID> = []
        for txn in withNested {
            for case .put(let put) in txn.success + txn.failure where put.lease != 0 { leases.insert(put.lease) }
        }
        return leases
    }
}

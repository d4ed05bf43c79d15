// Loading the state from the database.

import EtcdAuth
package import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdLease
package import EtcdMVCC
package import EtcdMembership
import EtcdMessages

/// The reason why the state could not be loaded from a database.
package enum StateLoadError: Error, Sendable {
    case file(BBoltError)
    case store(MVCCError)
    case membership(MembershipRowError)
    case malformedRow(bucket: String, key: String)
}

extension StateMachine {
    /// Loads the whole state through `reader`. The identifiers come from the WAL.
    /// - Parameter restoreStore: fills the empty store, and returns the keys that are attached to leases. By default it reads all
    ///   rows.
    package static func load(
        _ reader: ReadTransaction, clusterID: ClusterID, localID: MemberID, minimumTTL: Int64, limits: StateMachineLimits,
        restoreStore: (inout Store, ReadTransaction) throws(MVCCError) -> [LeaseAttachment] = StateMachine.readAllRows
    ) throws(StateLoadError) -> StateMachine {
        let meta = try mapFileError { () throws(BBoltError) in try StoredMeta(reader) }
        let membership = try loadMembership(reader, clusterID, localID)
        var lessor = Lessor(minimumTTL: minimumTTL, checkpointInterval: limits.leaseCheckpointInterval)
        let keepsCheckpoints = limits.keepsCheckpoints(membership.clusterVersion)
        for (key, value) in try rows(of: .lease, reader) {
            // A row under another key would outlive its revocation, and come back with the next start or snapshot.
            guard var lease = try? Lease(row: value), Lease.rowKey(lease.id) == key else {
                throw .malformedRow(bucket: "lease", key: "\(key)")
            }
            // The row may have a checkpoint that was stored under a higher cluster version and is outdated.
            if !keepsCheckpoints { (lease.checkpointedTTL, lease.mayLackCheckpoint) = (0, true) }
            lessor.load(lease)
        }
        // Leases are loaded before keys, because a key can be attached only to a lease that exists.
        var store = Store()
        do throws(MVCCError) {
            for attachment in try restoreStore(&store, reader) { lessor.attach(attachment.key, to: attachment.lease) }
        } catch {
            throw .store(error)
        }
        let auth = try loadAuth(reader)
        // If damage hides the keys and the applied index, the store takes the file for a new one, which needs no confirmation.
        if meta.consistentIndex == 0, auth.isEnabled || auth.revision > 1 { store.doubtUsers() }
        var alarms: [AlarmMember] = []
        for (key, _) in try rows(of: .alarm, reader) {
            guard let alarm = try? AlarmMember(decoding: key) else { throw .malformedRow(bucket: "alarm", key: "\(key)") }
            alarms.append(alarm)
        }
        let backend = try mapFileError { () throws(BBoltError) in try Backend(reader: reader) }
        var state = StateMachine(
            backend: backend, store: store, lessor: lessor, auth: auth, membership: membership, alarms: AlarmSet(alarms),
            storageVersion: meta.storageVersion, limits: limits)
        state.databaseSizeBytes = reader.sizeBytes
        state.initializeAuth()
        return state
    }

    package static func readAllRows(_ store: inout Store, _ reader: ReadTransaction) throws(MVCCError) -> [LeaseAttachment] {
        try store.restore(reader)
    }

    /// Encodes the key index in blocks, so that the next start need not read all rows. No entry may be unfinished.
    /// - Parameter write: gets each block. Returns false to end early.
    package func encodeIndex(write: (Bytes) -> Bool) {
        let lessor = self.lessor
        let hasAttachments = lessor.hasAttachments
        store.encodeIndex(lease: { hasAttachments ? lessor.lease(of: Bytes(copying: $0)) : nil }, write: write)
    }

    /// Encodes the key index as it is now, on any thread. No entry or compaction may be unfinished.
    package var indexEncoder: @Sendable (_ write: (Bytes) -> Bool) -> Void {
        let (index, lessor) = (store.indexSnapshot, lessor)
        return { write in index.encode(lease: { lessor.lease(of: Bytes(copying: $0)) }, write: write) }
    }

    /// Whether something else keeps the key index in memory. An unfinished entry has a view of its own, which hides the others.
    package mutating func hasViews() -> Bool { !isWriting && store.hasViews() }

    /// Frees the keys and leases. Only `successor` may follow.
    package mutating func dropKeys() {
        store = Store()
        lessor = Lessor(minimumTTL: lessor.minimumTTL)
        progress = EntryProgress()
    }

    /// Loads the state in a leader's snapshot, for the same member.
    /// - Parameter keys: the keys in the snapshot.
    package func successor(
        _ reader: ReadTransaction, _ keys: Result<StoredKeys, MVCCError>
    ) throws(StateLoadError) -> StateMachine {
        var successor = try StateMachine.load(
            reader, clusterID: membership.clusterID, localID: membership.localID, minimumTTL: lessor.minimumTTL, limits: limits
        ) { (store, reader) throws(MVCCError) in try store.restore(reader, keys.get()) }
        successor.tokens = tokens
        successor.operations = operations
        // The snapshot may include changes that end tokens, such as new passwords. It does not say which tokens they ended. So all
        // tokens end after any change of users and roles.
        if successor.auth.revision != auth.revision { successor.tokens.removeAll() }
        return successor
    }

    private static func rows(of bucket: Bucket, _ reader: ReadTransaction) throws(StateLoadError) -> [(key: Bytes, value: Bytes)] {
        try mapFileError { () throws(BBoltError) in try reader.rows(of: bucket) }
    }

    private static func loadAuth(_ reader: ReadTransaction) throws(StateLoadError) -> AuthStore {
        var isEnabled = false
        var revision: UInt64 = 0
        for (key, value) in try rows(of: .auth, reader) {
            if key == AuthStore.enabledKey { isEnabled = value.count == 1 && value[0] == 1 }
            if key == AuthStore.revisionKey, value.count == 8 {
                revision = value.withUnsafeBytes { UInt64(bigEndian: $0.loadUnaligned(as: UInt64.self)) }
            }
        }
        var users: [User] = []
        for (key, value) in try rows(of: .authUsers, reader) {
            guard let user = try? User(decoding: value), user.name == key else { throw .malformedRow(bucket: "authUsers", key: "\(key)") }
            users.append(user)
        }
        var roles: [Role] = []
        for (key, value) in try rows(of: .authRoles, reader) {
            guard let role = try? Role(decoding: value), role.name == key else { throw .malformedRow(bucket: "authRoles", key: "\(key)") }
            roles.append(role)
        }
        return AuthStore(isEnabled: isEnabled, revision: revision, users: users, roles: roles)
    }

    private static func loadMembership(
        _ reader: ReadTransaction, _ clusterID: ClusterID, _ localID: MemberID
    ) throws(StateLoadError) -> Membership {
        let rows = try mapFileError { () throws(BBoltError) in try MembershipRows(reader) }
        do throws(MembershipRowError) {
            return try Membership(clusterID: clusterID, localID: localID, rows: rows)
        } catch {
            throw .membership(error)
        }
    }

    /// Sets the auth revision of a new database to 1.
    private mutating func initializeAuth() {
        for row in auth.initializeRevision() {
            if let value = row.value { backend.put(.auth, key: row.key, value: value) }
        }
    }
}

private func mapFileError<R: ~Copyable>(_ body: () throws(BBoltError) -> R) throws(StateLoadError) -> R {
    do throws(BBoltError) { return try body() } catch { throw .file(error) }
}

// Applies committed entries to everything that the cluster agrees on: keys, leases, users, members and alarms.
//
// The state machine is deterministic: the same entries give the same state on every member, at any time. If a request fails, its
// error is the response. `apply` throws only if an entry is missing, or if a row that decides its effect cannot be read. The state is
// then that before the entry.

package import EtcdAuth
import EtcdBBolt
package import EtcdBackend
package import EtcdBase
package import EtcdLease
package import EtcdMVCC
package import EtcdMembership
import EtcdMessages
package import EtcdRaftMessages
import EtcdWireFormat

/// The state cannot be read or trusted any more, so the member must stop.
package enum StateMachineFailure: Error, Sendable {
    case store(MVCCError)
    case gap(expected: LogIndex, found: LogIndex)
}

package struct StateMachine: ~Copyable {
    package var backend: Backend
    package var store: Store
    package var lessor: Lessor
    package var auth: AuthStore
    package var membership: Membership
    package internal(set) var alarms: AlarmSet
    package internal(set) var storageVersion: SemanticVersion?
    /// The simple tokens of clients. They are only in memory, not in the database.
    package var tokens = SimpleTokens()
    package var limits: StateMachineLimits
    /// The last applied entry with data. It identifies the history of this state: other entries can have the same index and term, for
    /// example after the data directory was replaced with an older copy. Nil after a leader's snapshot.
    package var lastRequest: Entry?
    /// The database's size after the last commit, for the quota.
    package var databaseSizeBytes: UInt64 = 0
    /// The operations of the applied requests since the process started.
    package internal(set) var operations = OperationCounts()
    var events: [StateEvent] = []
    var progress = EntryProgress()
    var marks = StateMarks()
    /// The last entry and the revision of the database from which this state was loaded.
    package let loaded: (index: LogIndex, revision: Int64)
    /// For each lease, the last successful check of a permission for all its keys.
    var leaseChecks = SegmentedDictionary<LeaseID, LeaseCheck>()

    package init(
        backend: consuming Backend, store: consuming Store, lessor: Lessor, auth: AuthStore, membership: Membership, alarms: AlarmSet,
        storageVersion: SemanticVersion?, limits: StateMachineLimits
    ) {
        loaded = (backend.consistentIndex, store.currentRevision)
        self.backend = backend
        self.store = store
        self.lessor = lessor
        self.auth = auth
        self.membership = membership
        self.alarms = alarms
        self.storageVersion = storageVersion
        self.limits = limits
    }

    package var appliedIndex: LogIndex { backend.consistentIndex }

    /// The store as readers see it, without the changes of an unfinished entry. But while a call of `apply` runs, the view includes
    /// the changes that its entry has made so far.
    package var view: StoreView { progress.write?.viewBefore ?? store.currentView(backend) }
    package var latestRevision: Int64 { store.currentRevision }
    /// Whether an entry has begun and needs more slices.
    package var isUnfinished: Bool { progress.request != nil || isWaitingForJob }
    /// Whether the changes that are not sealed belong to an unfinished entry.
    package var isWriting: Bool { progress.write?.viewBefore != nil }

    /// Applies an entry, or the next slice of one that touches many keys.
    /// - Parameters:
    ///   - prefix: the upper 16 bits of the identifiers of requests that this member responds to; nil for none. For other
    ///     requests, reads that only the response needs are skipped.
    ///   - now: for the deadlines of leases, if this member is the primary.
    /// - Returns: nil if the entry needs more slices. The caller then seals the backend's batch, unless `isWriting`, and passes
    ///   the same entry again. If `isWaitingForJob`, it has another thread run the job first.
    package mutating func apply(_ entry: Entry, respondingTo prefix: UInt64?, now: Instant) throws(StateMachineFailure) -> Applied? {
        var applied = Applied()
        // A leader's database can already have changes that follow its snapshot, because Go etcd may send one before it has
        // replayed its log after a restart. Only the members are those of the snapshot, in Raft and after `correctMembership`. They
        // change in memory only, because their rows already have the changes.
        let isStored = entry.index <= backend.consistentIndex
        (progress.index, progress.isStored) = (entry.index, isStored)
        if isStored, entry.type == .normal {
            if !entry.data.isEmpty, case .attributes(let id, let name, let clientURLs) = MembershipHistory.attributeChange(entry) {
                _ = membership.update(id) { ($0.name, $0.clientURLs) = (name, clientURLs) }
            }
            return applied
        }
        switch entry.type {
        case .normal:
            // A new leader's first entry is empty.
            if !entry.data.isEmpty, try !applyNormal(entry, respondingTo: prefix, now: now, &applied.reply) { return nil }
        case .confChange, .confChangeV2:
            applyConfigurationChange(entry, &applied)
        }
        if !isStored {
            backend.setConsistentIndex(entry.index, term: entry.term)
            if !entry.data.isEmpty { lastRequest = entry }
            recordMark(hasChangedMembers: entry.type != .normal)
        }
        swap(&applied.events, &events)
        swap(&applied.changes, &progress.changes)
        applied.keys += progress.keys
        progress.keys = 0
        events.removeAll(keepingCapacity: true)
        return applied
    }

    /// Ends the store's transaction and keeps its changes for the watchers.
    mutating func endTransaction() {
        let done = store.end()
        if done.isEmpty { return }
        progress.changes = StoreRevision(main: store.currentRevision, changes: done, changedKeys: store.changedKeys)
    }

    /// - Returns: whether the entry is finished.
    private mutating func applyNormal(
        _ entry: Entry, respondingTo prefix: UInt64?, now: Instant, _ reply: inout AppliedReply?
    ) throws(StateMachineFailure) -> Bool {
        defer { if hasFinishedJob { progress.job = .none } }
        let request: InternalRaftRequest
        if let begun = progress.request {
            request = begun
        } else if FieldCount.exceeds(limits.entryFieldsMax, in: entry.data, .entry), mayRequestJob {
            self.request(.decode(entry.data))
            return false
        } else {
            do throws(WireError) {
                request = try InternalRaftRequest(decoding: entry.data)
            } catch {
                applyLegacy(entry)
                return true
            }
        }
        var compaction: Int64?
        progress.response = nil
        let outcome: Result<Reply, EtcdError>
        do throws(RequestFailure) {
            let response =
                progress.write != nil
                ? try resume()
                : try apply(request, of: entry, wantsReply: request.requestID >> 48 == prefix, now: now, &compaction)
            guard let response else {
                progress.request = request
                return false
            }
            outcome = .success(response)
        } catch {
            switch error {
            case .response(let response): outcome = .failure(response)
            case .store(let failure):
                progress.request = nil
                throw .store(failure)
            }
        }
        progress.request = nil
        reply = AppliedReply(
            requestID: request.requestID, kind: request.body.kind, outcome: outcome, unfinished: progress.response,
            awaitsCompaction: compaction)
        return true
    }

    /// Applies a request to the v2 store, as members before 3.6 wrote it into the log. Only changes of the membership have an
    /// effect.
    private mutating func applyLegacy(_ entry: Entry) {
        switch legacyMembershipChange(entry) {
        case .attributes(let id, let name, let clientURLs): publish(id, name: name, clientURLs: clientURLs)
        case .clusterVersion(let version): setClusterVersion(version)
        case .unrelated:
            if let key = V2Keys(writtenBy: entry).lastingKey { events.append(.v2KeyIgnored(key)) }
        case nil:
            skip("neither a request nor one of the v2 store")
        }
    }

    /// Reports that the current entry cannot be applied.
    mutating func skip(_ reason: String) {
        events.append(.malformedEntry(index: progress.index, reason: reason))
    }

    /// - Returns: nil if the entry needs more slices or waits for a job.
    private mutating func apply(
        _ request: InternalRaftRequest, of entry: Entry, wantsReply: Bool, now: Instant, _ compaction: inout Int64?
    ) throws(RequestFailure) -> Reply? {
        switch request.body {
        case .clusterVersionSet(let set):
            if let version = SemanticVersion(set.version) { setClusterVersion(version) }
            return Reply(revision: 0)
        case .clusterMemberAttributesSet(let set):
            publish(set.memberID, name: set.attributes?.name ?? "", clientURLs: set.attributes?.clientURLs ?? [])
            return Reply(revision: 0)
        case .downgradeInfoSet(let set):
            setDowngrade(set.enabled ? DowngradeState(targetVersion: set.version, isEnabled: true) : DowngradeState())
            return Reply(revision: 0)
        case .alarm(let alarm): return applyAlarm(alarm)
        case .none:
            if let raise = RevisionRaise(decoding: entry.data) { try applyRaise(raise) } else { skip("no known request") }
            return Reply(revision: 0)
        default: break
        }
        progress.subject = request.header.flatMap { header in
            header.username.isEmpty && header.authRevision == 0 ? nil : AuthSubject(user: header.username, revision: header.authRevision)
        }
        try checkAlarms(request.body)
        guard try scanLeases(request.body) else { return nil }
        try checkPermissions(request.body, progress.subject)
        switch request.body {
        case .put(let put): return try applyPut(put, wantsReply: wantsReply)
        case .deleteRange(let delete): return try begin(DeleteRangeWrite(delete, wantsReply: wantsReply))
        case .txn(let txn):
            let hadCapacity = hasCapacity(for: Quota.cost(txn))
            if hadCapacity, let reply = applyConditionalPut(txn) { return reply }
            return try begin(TxnWrite(txn, hadCapacity: hadCapacity, wantsReply: wantsReply))
        case .range(let range):
            // No current member proposes a range, so no client of this member waits for the response.
            do throws(MVCCError) {
                let response = try view.range(range)
                return Reply(revision: response.revision, body: response.body)
            } catch {
                throw error.isDamage ? .response(EtcdError(error)) : RequestFailure(error)
            }
        case .compaction(let compact):
            let before = view
            if compact.physical { compaction = compact.revision }
            try mapStoreError { () throws(MVCCError) in try store.compact(compact.revision, in: &backend) }
            events.append(.compactionBegins(revision: compact.revision, before: before))
            return Reply(revision: store.currentRevision)
        case .leaseGrant(let grant): return try applyGrant(grant, now: now)
        case .leaseRevoke(let revoke): return try begin(LeaseRevocation(revoke.id))
        case .leaseCheckpoint(let checkpoints): return applyCheckpoints(checkpoints, now: now)
        case .encoded(let kind, let bytes): return try applyEncoded(kind, bytes, of: entry, now: now)
        // The first switch has applied all of these. There is no `default`, so that the compiler reports a new request.
        case .none, .clusterVersionSet, .clusterMemberAttributesSet, .downgradeInfoSet, .alarm: return Reply(revision: 0)
        }
    }

    /// The compaction makes the watchers of the old cluster read their keys again.
    private mutating func applyRaise(_ raise: RevisionRaise) throws(RequestFailure) {
        let (old, new): (Int64, Int64) = (store.currentRevision, raise.revision(after: store.currentRevision))
        guard new > old else { return }
        store.raise(to: new, in: &backend)
        let before: StoreView = view
        try mapStoreError { () throws(MVCCError) in try store.compact(new, in: &backend) }
        events += [
            .revisionRaised(from: old, to: new, byClock: new == raise.clockRevision), .compactionBegins(revision: new, before: before),
        ]
    }

    /// Applies a request that `InternalRaftRequest` does not decode.
    private mutating func applyEncoded(
        _ kind: RaftRequestKind, _ bytes: Bytes, of entry: Entry, now: Instant
    ) throws(RequestFailure) -> Reply? {
        switch kind {
        case .authEnable, .authDisable, .authenticate, .authStatus, .authUserAdd, .authUserDelete, .authUserGet, .authUserChangePassword,
            .authUserGrantRole, .authUserRevokeRole, .authUserList, .authRoleList, .authRoleAdd, .authRoleDelete, .authRoleGet,
            .authRoleGrantPermission, .authRoleRevokePermission:
            return try applyAuth(kind, bytes, of: entry, now: now)
        case .downgradeVersionTest: return Reply(revision: 0)
        // These kinds are always decoded. There is no `default`, so that the compiler reports a new one.
        case .range, .put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke, .alarm, .leaseCheckpoint, .clusterVersionSet,
            .clusterMemberAttributesSet, .downgradeInfoSet:
            return Reply(revision: 0)
        }
    }
}

/// The entry that is being applied.
struct EntryProgress: Sendable {
    var index: LogIndex = 0
    var job = EntryJobState.none
    /// Whether the database already had the entry's changes.
    var isStored = false
    /// The user who sent the request.
    var subject: AuthSubject?
    /// The entry's changes of keys; nil until they are complete.
    var changes: StoreRevision?
    /// The response, if its large reads are left to another thread.
    var response: UnfinishedResponse?
    /// How many keys the entry has read or written so far.
    var keys = 0
    /// The request of an entry that needs more slices; nil if there is none.
    var request: InternalRaftRequest?
    /// The permission check of the leases' keys, if it needs more slices.
    var leaseScan: LeaseScan?
    /// The write, if it needs more slices.
    var write: UnfinishedWrite?
}

/// The reason why a request was not carried out.
enum RequestFailure: Error {
    case response(EtcdError)
    case store(MVCCError)

    init(_ error: MVCCError) {
        switch error {
        case .compacted: self = .response(.compacted)
        case .futureRevision: self = .response(.futureRevision)
        case .backend, .corruptRow, .costExceeded, .exceedsMemory, .notInMemory: self = .store(error)
        }
    }
}

func mapStoreError<R: ~Copyable>(_ body: () throws(MVCCError) -> R) throws(RequestFailure) -> R {
    do throws(MVCCError) { return try body() } catch { throw RequestFailure(error) }
}

package struct StateMachineLimits: Sendable {
    /// The quota for the size of the database, `--quota-backend-bytes`; 0 for no quota.
    package var quotaBytes: UInt64
    package var learnersMax: Int
    /// See `Membership.apply`.
    package var knownMembers: Set<MemberID> = []
    /// How many keys one slice of an entry writes, which takes about a millisecond. Members may use different values.
    package var keysPerSlice = 500
    /// Another thread encodes the response to a transaction with more operations, and members that do not respond keep none.
    package var responseOperationsMax = 500
    /// Whether entries leave slow work to an `EntryJob`. Programs that do not run Raft need none.
    package var usesJobs = false
    /// A job decodes an entry with more fields than this.
    package var entryFieldsMax = FieldCount.smallMax
    /// How often a leader proposes checkpoints of the leases' remaining times; nil for never.
    package var leaseCheckpointInterval: Duration?
    /// Whether the database stores checkpoints of leases even in clusters before 3.6.
    package var persistsLeaseCheckpoints: Bool
    /// Hashes a password with a salt of 16 bytes; returns nil for a password that cannot be hashed. Slow, and needed only for
    /// entries of members before 3.5, which contain plain passwords.
    package var hashPassword: (@Sendable (_ password: String, _ salt: [UInt8]) -> Bytes?)?

    package init(
        quotaBytes: UInt64, learnersMax: Int, leaseCheckpointInterval: Duration? = nil,
        persistsLeaseCheckpoints: Bool = false
    ) {
        self.leaseCheckpointInterval = leaseCheckpointInterval
        self.persistsLeaseCheckpoints = persistsLeaseCheckpoints
        self.quotaBytes = quotaBytes
        self.learnersMax = learnersMax
    }
}

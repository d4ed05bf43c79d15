// What other modules may do with the applied state. They read it through `stateMachine`.
//
// Only committed entries change what the members agree on. The functions here change what this member alone has: its database file, the
// time of leases and tokens, and what it remembers of checks.

package import EtcdAuth
package import EtcdBase
package import EtcdLease
package import EtcdMVCC
package import EtcdMessages
package import EtcdRaftMessages
package import EtcdStateMachine

extension Replica {
    /// The applied state, for reading.
    package var stateMachine: StateMachine {
        _read { yield apply.state }
    }

    package var appliedIndex: LogIndex { apply.appliedIndex }
    /// When the last run of entries began to be applied, and when its last entry was applied.
    package var applyTimes: (begun: Instant, done: Instant) { (apply.begunApplying, apply.lastApplied) }
    /// Whether a leader's snapshot or a copy is about to replace the state.
    package var isReplaced: Bool { apply.isReplaced }

    // MARK: Settings

    package var applySettings: ApplySettings {
        _read { yield apply.settings }
        _modify { yield &apply.settings }
    }

    package var stateLimits: StateMachineLimits {
        get { apply.state.limits }
        set { apply.state.limits = newValue }
    }

    // MARK: The database

    package var hasUnsealedChanges: Bool { apply.hasUnsealedChanges }
    package var isDatabaseBehind: Bool { apply.isDatabaseBehind }
    package var isCompacting: Bool { apply.isCompacting }
    package var hasCompactedRows: Bool { apply.hasCompactedRows }
    package var storeCheck: StoreCheck { apply.storeCheck }
    package var keyIndexCheckpoint: KeyIndexCheckpoint? { apply.keyIndexCheckpoint }

    /// Closes the open batch of changes. `collectApplied` moves it to the outbox.
    package mutating func seal() { apply.seal() }

    /// Requests a reader of the database with everything that is applied now. The reader comes in `outbox.flushed`, with `token`.
    package mutating func flush(_ token: UInt64) { apply.flush(token) }

    /// Removes a limited number of compacted rows.
    /// - Parameter end: rows from this revision on stay in the file for now.
    package mutating func compactionSlice(before end: Revision?, keeping readable: Int64?) {
        apply.compactionSlice(before: end, bytesMax: copies.bytesMax, keeping: readable)
    }

    /// Whether a read or a job still has a view of the key index.
    package mutating func hasViews() -> Bool { apply.state.hasViews() }

    /// Notes that a majority has the same rows up to this revision.
    /// - Parameter users: whether it also has the same users and roles.
    /// - Returns: whether any of them were in doubt.
    package mutating func confirmRows(through revision: Int64, users: Bool) -> Bool {
        let hasConfirmedRows = apply.state.store.confirmRows(through: revision)
        return users && apply.state.store.confirmUsers() || hasConfirmedRows
    }

    // MARK: Jobs of large entries

    /// The work that another thread has to do before the next entry can be applied.
    package mutating func takeEntryJob() -> EntryJob? { apply.state.takeJob() }

    package mutating func entryJobFinished(_ result: EntryJob.Result) { apply.state.jobFinished(result) }

    // MARK: The time of leases; see `Lessor`

    package mutating func promoteLessor(extension extra: Duration, now: Instant) { apply.state.lessor.promote(extension: extra, now: now) }

    package mutating func demoteLessor() {
        if apply.state.lessor.isPrimary { apply.state.lessor.demote() }
    }

    package mutating func pauseLeases(since: Instant) { apply.state.lessor.pause(since: since) }

    package mutating func resumeLeases(now: Instant) { apply.state.lessor.resume(now: now) }

    package mutating func renewLease(_ id: LeaseID, now: Instant) throws(LeaseError) -> Int64 { try apply.state.lessor.renew(id, now: now) }

    package mutating func expiredLeases(now: Instant, retryAfter: Duration) -> [LeaseID] {
        apply.state.lessor.expired(now: now, retryAfter: retryAfter)
    }

    package mutating func setLeaseCheckpointInterval(_ interval: Duration?, now: Instant) {
        apply.state.lessor.setCheckpointInterval(interval, now: now)
    }

    package mutating func dueLeaseCheckpoints(now: Instant) -> [(id: LeaseID, remainingTTL: Int64)] {
        apply.state.lessor.dueCheckpoints(now: now)
    }

    // MARK: Simple tokens and permissions

    /// Drops all simple tokens, and lets new ones live for this long.
    package mutating func resetTokens(lifetime: Duration) { apply.state.tokens = SimpleTokens(lifetime: lifetime) }

    /// The user of a simple token, whose life begins anew.
    package mutating func useToken(_ token: String, now: Instant) -> Bytes? { apply.state.tokens.user(of: token, now: now) }

    package mutating func expireTokens(now: Instant) { apply.state.tokens.expire(now: now) }

    /// Throws unless the subject may do everything that an entry with this request would do.
    package mutating func checkPermission(_ body: InternalRaftRequest.Body, _ subject: AuthSubject?) throws(AuthError) {
        try apply.state.checkPermission(body, subject)
    }

    /// See `StateMachine.checkLease`.
    package mutating func checkLease(
        _ id: LeaseID, _ kind: PermissionKind, _ subject: AuthSubject?, _ comparedKeys: inout Int
    ) throws(AuthError) {
        try apply.state.checkLease(id, kind, subject, &comparedKeys)
    }

    // MARK: For the simulator

    /// Applies an entry that Raft has not delivered. That is a bug, which the simulator plants to test its checkers.
    package mutating func applyOutOfTurn(_ entry: Entry, now: Instant) throws(StateMachineFailure) {
        while try apply.state.apply(entry, respondingTo: nil, now: now) == nil {}
    }
}

// Snapshots between members: a leader pins its database at the applied index, and a follower replaces its database with the
// received one.

import EtcdAdmission
import EtcdBBolt
package import EtcdBackend
package import EtcdBase
package import EtcdMVCC
import EtcdMembership
import EtcdRaft
package import EtcdRaftMessages
package import EtcdStateMachine

extension Replica {
    // MARK: Sending

    /// Begins to send a snapshot to a follower. The snapshot has the index that is applied now, not the older index in Raft's
    /// message.
    mutating func beginSending(_ message: Message) {
        // A member whose log hangs could not install it.
        if sending.stalledMembers.contains(message.to) || !beginTransfer(message) { consensus.reportSnapshot(message.to, success: false) }
    }

    /// Pins the database for a snapshot or a copy.
    /// - Returns: false if this is not possible now.
    mutating func beginTransfer(_ message: Message) -> Bool {
        let backend = (index: apply.state.backend.consistentIndex, term: apply.state.backend.consistentTerm)
        guard installing.isEmpty, !hasStoppedApplying, !isConfigurationBehind, backend.index >= message.snapshot?.metadata.index ?? 0,
            let token = sending.begin(
                message.with(
                    Snapshot(
                        data: apply.state.membership.v2Snapshot,
                        metadata: SnapshotMetadata(confState: confState, index: backend.index, term: backend.term))),
                apply.storeCheck, keepsLogUntil: backlog.appendedBytes + keptBytesMax)
        else { return false }
        updateKeptLog()
        apply.seal()
        collectApplied()
        outbox.commit.append(.pin(token))
        return true
    }

    /// Puts the snapshot that `token` stands for into the outbox, because the database is now pinned at the snapshot's index.
    package mutating func pinned(_ token: UInt64, _ result: CommitResult) {
        guard let snapshot = sending.pinned(token, result) else { return }
        outbox.snapshots.append(snapshot)
    }

    /// Records how sending a snapshot ended.
    package mutating func reportSnapshot(_ target: MemberID, success: Bool, now: Instant) {
        sending.ended(target, success: success, now: now)
        updateKeptLog()
        consensus.reportSnapshot(target, success: success)
    }

    /// Lets Raft remove old entries again when the receivers of snapshots have caught up. While clients write, thousands of entries
    /// follow a snapshot before it has arrived. If they were removed then, its receiver would need another snapshot, again and again.
    mutating func releaseLog(_ status: RaftStatus, now: Instant) {
        // A member without progress was removed, or this member does not lead any more.
        sending.forgetReceivers(now: now, caughtUpAt: consensus.lastRemovable, appendedBytes: backlog.appendedBytes) {
            status.progress[$0]?.match
        }
        updateKeptLog()
    }

    private var keptBytesMax: Int { Limits.receiverLogBytes + 2 * Int(clamping: apply.state.databaseSizeBytes) }

    /// The entries for the receivers of snapshots may be only in the WAL.
    mutating func updateKeptLog() {
        guard consensus.keepsLog != sending.needsLog else { return }
        consensus.keepsLog = sending.needsLog
        outbox.log.append(.keepSegments(from: consensus.keepsLog ? consensus.window.first : .max))
    }

    /// Lets the WAL's old segments be purged, also those that the receiver of a snapshot still needs.
    package mutating func releaseOldSegments() {
        sending.stopKeepingLog()
        updateKeptLog()
        triggerSnapshot()
    }

    /// - Parameter members: the other members whose logs hang.
    package mutating func setStalled(_ members: [MemberID]) { sending.stalledMembers = members }

    // MARK: Receiving

    /// Stops applying entries until the snapshot is installed. The snapshot includes all entries that are committed and not
    /// applied yet. It also includes their configuration changes, which Raft must not get again.
    mutating func beginInstall(_ snapshot: Snapshot) {
        installing.append(snapshot)
        apply.beginReplacement()
        collectApplied()
        held.discardBatches(also: &outbox.commit)
        snapshotProgress = .idle
        for target in sending.abandonWaiting() { consensus.reportSnapshot(target, success: false) }
        updateKeptLog()
        let overtaken = waiting
        waiting = []
        for committed in overtaken { installResponses += committed.responses }
    }

    /// Loads the state from the received database, which has replaced the old one.
    /// - Parameter keys: the keys in the received database.
    package mutating func installed(
        _ snapshot: Snapshot, _ result: CommitResult, _ keys: Result<StoredKeys?, MVCCError>
    ) throws(StateLoadError) {
        guard installing.first?.metadata.index == snapshot.metadata.index else { return }
        installing.removeFirst()
        try apply.replace(result, keys, snapshot, isLast: installing.isEmpty)
        confState = snapshot.metadata.confState
        committedIndex = max(result.consistentIndex, snapshot.metadata.index)
        databaseReplaced(at: snapshot.metadata.index)
        consensus.snapshotInstalled(snapshot)
        guard installing.isEmpty else { return }
        let responses = installResponses
        installResponses = []
        for message in responses { consensus.receive(message) }
    }
}

extension Message {
    fileprivate func with(_ snapshot: Snapshot) -> Message {
        var message = self
        message.snapshot = snapshot
        return message
    }
}

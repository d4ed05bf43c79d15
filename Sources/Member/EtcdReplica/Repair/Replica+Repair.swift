// Replaces a damaged database with another member's copy. The log, the term and the vote are sound, so Raft goes on all the time.
//
// Unlike a leader's snapshot, a copy replaces no entry. It is installed only when this member's own log has committed and saved all
// entries that it contains. Raft delivers them as always, and they are passed over. Their changes of the configuration are given to
// Raft at once, because the applied index moves at once.

package import EtcdBackend
package import EtcdBase
import EtcdCondition
package import EtcdMVCC
package import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
package import EtcdStateMachine

/// How far the replacement of the database has come.
struct ReplicaRepair: Sendable {
    /// The changes for Raft while the backend writer installs a copy.
    fileprivate var installing: [ConfChangeV2]?
    /// The last result of `committedMembership`.
    fileprivate var committed: (index: LogIndex, members: Membership)?
    /// The index of the last installed copy.
    fileprivate(set) var copiedIndex: LogIndex = 0
}

/// What `Replica.install` has done with a copy.
package enum CopyInstallation: Sendable, Equatable {
    /// The log lacks entries of the copy, or has not committed or saved them yet.
    case waitsForLog
    /// The backend writer has the request.
    case begun
    case refused(String)
}

extension Replica {
    /// Whether committed entries wait because of a damaged database.
    package var hasStoppedApplying: Bool { !condition.allows(.apply) }

    /// The members after all committed entries. This reads each entry that is not applied once.
    package mutating func committedMembership() -> Membership {
        let (applied, commit) = (apply.appliedIndex, consensus.status.commit)
        var (index, members) = repair.committed.flatMap { $0.index > applied ? $0 : nil } ?? (applied, apply.state.membership)
        guard index < commit, index + 1 >= consensus.window.first else { return members }
        _ = members.apply(consensus.changes(from: index + 1, through: commit), apply.state.limits)
        index = max(index, min(commit, consensus.window.last))
        repair.committed = (index, members)
        return members
    }

    /// Records what the state knows. Reads on other threads report their damage to the store.
    package mutating func collectEvidence() {
        if let error = apply.state.store.damage, condition.damage == nil {
            condition.record(.damaged(EtcdError(error).message))
        }
        let id = apply.state.membership.localID
        condition.record(.rows(areConfirmed: apply.state.store.unconfirmedRevision == nil))
        condition.record(.users(areConfirmed: !apply.state.store.hasUnconfirmedUsers))
        condition.record(.alarm(isOn: apply.state.alarms.isRaised(.corrupt, by: id)))
        condition.record(.voters(isAlone: apply.state.membership.isOnlyVoter))
    }

    // MARK: The source

    /// Begins to send a copy of the database. It leaves like a snapshot, and `reportSnapshot` must report its end.
    /// - Returns: false if this is not possible now.
    package mutating func sendCopy(number: UInt64, to target: MemberID) -> Bool {
        beginTransfer(RepairCopy.message(number: number, from: consensus.status.id, to: target))
    }

    /// Whether a copy or a snapshot is being checked for this member, or sent to it.
    package func isSending(to target: MemberID) -> Bool { sending.isSending(to: target) }

    // MARK: The damaged member

    /// Records that a commit has met a damaged page. Its changes stay in memory.
    package mutating func databaseBecameUnwritable(_ problem: String, isUnlinked: Bool) {
        condition.record(isUnlinked ? .unlinked(problem) : .unwritable(problem))
        for target in sending.abandonWaiting() { consensus.reportSnapshot(target, success: false) }
        updateKeptLog()
    }

    /// Has the backend writer replace the database with the copy, if the log is ready for that. Applying must be paused.
    package mutating func install(_ copy: RepairCopy) -> CopyInstallation {
        precondition(condition.awaitsCopy && repair.installing == nil, "a copy is installed while entries are applied")
        let metadata = copy.snapshot.metadata
        if copy.index < apply.appliedIndex { return .refused("it ends at index \(copy.index), before this member's data") }
        // A start would otherwise find a database that is ahead of its log.
        guard installing.isEmpty, consensus.durableIndex >= copy.index else { return .waitsForLog }
        guard consensus.term(at: copy.index) == metadata.term else {
            return .refused("its last entry, at index \(copy.index), is not the one in this member's log")
        }
        var members = apply.state.membership
        let first = max(nextEntryIndex, repair.copiedIndex + 1)
        let changes = members.apply(consensus.changes(from: first, through: copy.index), apply.state.limits)
        guard members.has(metadata.confState) else { return .refused("its members are not those in this member's log") }
        collectApplied()
        apply.beginReplacement()
        repair.installing = changes
        // If this member was outvoted, its file may be the last sound one.
        let keepsOldFile = condition.corruption != nil
        outbox.commit.append(
            .repair(copy, keepsOldFile: keepsOldFile, doubtsKeyIndex: condition.damage == nil, indexBytesMax: spareIndexBytes))
        return .begun
    }

    /// Loads the state from the copy, which has replaced the database.
    /// - Returns: false if a leader's snapshot is about to replace it again.
    package mutating func repaired(_ copy: RepairCopy, _ result: CommitResult, _ keys: StoredKeys?) throws(StateLoadError) -> Bool {
        guard let changes = repair.installing.take(), installing.isEmpty else { return false }
        try apply.replace(result, .success(keys), copy.snapshot, isLast: true)
        for change in changes { confState = consensus.configurationChanged(change) }
        repair.copiedIndex = copy.index
        databaseReplaced(at: copy.index)
        // The new database contains everything that a snapshot may have waited for.
        committed(result)
        return true
    }

    /// Goes on with the old database, because the backend writer has refused the copy.
    /// - Parameter result: the state of the old database. Its commits were ignored in the meantime.
    package mutating func copyRefused(_ result: CommitResult) {
        guard repair.installing.take() != nil, installing.isEmpty, condition.allows(.showState) else { return }
        apply.cancelReplacement()
        committed(result)
    }

    /// Records that another member's database has replaced this one, as a copy or as a leader's snapshot.
    mutating func databaseReplaced(at index: LogIndex) {
        apply.state.store.forgetDamage()
        condition.record(.replaced)
        repair.committed = nil
        collectEvidence()
        outbox.snapshotInstalled = index
    }
}

extension Membership {
    mutating func apply(_ entries: some Sequence<Entry>, _ limits: StateMachineLimits) -> [ConfChangeV2] {
        apply(entries, learnersMax: limits.learnersMax, known: limits.knownMembers)
    }

    /// Applies the changes of the configuration among the entries, as the state machine does.
    /// - Returns: the accepted ones.
    mutating func apply(_ entries: some Sequence<Entry>, learnersMax: Int, known: Set<MemberID> = []) -> [ConfChangeV2] {
        var accepted: [ConfChangeV2] = []
        for entry in entries where entry.type != .normal {
            guard let change = try? ConfChange(decoding: entry.data), (try? apply(change, learnersMax: learnersMax, known: known)) != nil
            else {
                continue
            }
            accepted.append(change.asV2)
        }
        return accepted
    }

    fileprivate var isOnlyVoter: Bool { !members.isEmpty && members.allSatisfy { $0.isLearner == ($0.id != localID) } }

    /// Whether the voters and the learners are those of Raft's configuration.
    func has(_ configuration: ConfState) -> Bool {
        confState.voters == configuration.voters.sorted() && confState.learners == configuration.learners.sorted()
    }
}

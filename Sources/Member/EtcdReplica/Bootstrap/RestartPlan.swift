// The state with which Raft begins after a restart, and the records that must be written to the log first. The plan is a plain
// value, so that nothing is written until the whole plan is known to work.

import EtcdBase
import EtcdCondition
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages

struct RestartPlan {
    private(set) var hardState: HardState
    private(set) var entries: [Entry]
    /// See `WALContents.lastFreed`.
    private(set) var lastFreed: LogIndex?
    /// The position at which Raft's storage begins, with the configuration at the index that the database has applied.
    private(set) var start: SnapshotMetadata
    /// The index that the database has applied.
    let applied: LogIndex
    /// The database's position, if the log has to record it as a snapshot before the member runs.
    private(set) var newSnapshot: SnapshotMetadata?
    /// The entries that this start commits without a quorum.
    private(set) var forced: [Entry] = []
    private var changesHardState: Bool

    init(hardState: HardState, entries: [Entry], lastFreed: LogIndex? = nil, start: SnapshotMetadata, applied: LogIndex) {
        self.lastFreed = lastFreed
        self.hardState = hardState
        self.entries = entries
        self.start = start
        self.applied = applied
        // The commit index in the log may be too low, because it is not synced when nothing else changes. All entries that the
        // database has applied were committed.
        self.hardState.commit = max(hardState.commit, start.index, applied)
        changesHardState = self.hardState.commit > hardState.commit
    }

    /// Whether the log needs new records. The commit index must be in it before the member saves its next snapshot, because a start
    /// ignores snapshots behind the commit index.
    var isWritten: Bool { newSnapshot != nil || !forced.isEmpty || changesHardState }

    /// Whether the log has committed nothing but its members. A founder is often restarted while it waits for the others.
    var isStillBootstrapping: Bool {
        guard start.index == 0, lastFreed == nil, !entries.isEmpty else { return false }
        return !entries.contains { $0.index <= hardState.commit && $0.type == .normal && !$0.data.isEmpty }
    }

    func storage() throws(BootstrapError) -> MemoryStorage {
        var storage = MemoryStorage(hardState: hardState, snapshot: Snapshot(metadata: start))
        let lastFreed: LogIndex = self.lastFreed ?? 0
        let outlined: ArraySlice<Entry> = entries.prefix { $0.index <= lastFreed }
        if lastFreed > start.index { storage.begin(with: outlined, unloadedThrough: lastFreed) }
        do throws(StorageError) {
            try storage.append(Array(entries.dropFirst(outlined.count)))
        } catch {
            throw BootstrapError("the WAL's entries do not follow the snapshot at index \(start.index)", damage: .log)
        }
        return storage
    }

    /// Replaces the log up to the database's index with the database, as a leader's snapshot does. If the log has other entries
    /// there, they were never applied, so no client was told that they succeeded.
    mutating func beginAtDatabase(term: Term) {
        start = SnapshotMetadata(confState: start.confState, index: applied, term: max(term, 1))
        newSnapshot = start
        // The entry behind the database's decides, also if it was freed. Terms never decrease.
        if entries.last(where: { $0.index <= applied + 1 })?.term ?? 0 < start.term { (entries, lastFreed) = ([], nil) }
        entries.removeAll { $0.index <= applied }
        // A vote is valid only for its own term.
        if hardState.term < start.term { hardState = HardState(term: start.term, commit: hardState.commit) }
    }

    /// Uses up the votes that the member may have cast and forgotten. A vote for itself elects nobody, because it does not campaign.
    mutating func abstain(through term: Term, _ localID: MemberID) {
        // Term 0 has no election, and the WAL no record for it.
        guard term > 0, term > hardState.term || term == hardState.term && hardState.vote == 0 else { return }
        (hardState.term, hardState.vote, changesHardState) = (term, localID, true)
    }

    /// Commits the log, and removes every member except `localID`. The commit index is not synced by itself, so the entries behind it may
    /// be acknowledged writes.
    /// - Parameter raise: for the case that a voter is dropped, which may have served later revisions.
    /// - Returns: how many entries behind the commit index were kept and dropped.
    mutating func forceNewCluster(_ localID: MemberID, raise: RevisionRaise) -> (kept: Int, dropped: Int) {
        let commit: LogIndex = hardState.commit
        let end: LogIndex = max(commit, entries.last?.index ?? 0)
        // A log that lacks the database's last entry is of another history, unless no other member could have written one.
        let isOwnHistory: Bool = newSnapshot == nil || members().all == [localID]
        let removal: LogIndex = entries.first { $0.index > commit && $0.removes(localID) }?.index ?? end + 1
        let kept: LogIndex = isOwnHistory ? removal - 1 : commit
        // A crash may have kept entries without the state that came with them. No later election may use their term again.
        if let term = entries.last?.term, term > hardState.term { hardState = HardState(term: term) }
        hardState.commit = kept
        if end > commit { changesHardState = true }
        entries.removeAll { $0.index > kept }
        lastFreed = lastFreed.map { min($0, kept) }
        let members = members()
        if !voters(through: .max).isSubset(of: [localID]) {
            // The WAL may keep a dropped entry at the same index, and readers tell the two apart by their terms.
            (hardState.term, hardState.vote) = (hardState.term + 1, localID)
            force(.normal, raise.encoded)
        }
        // This member becomes a voter before the others are removed, because Raft allows no configuration without voters.
        if !members.all.contains(localID) {
            let member = ClusterMember(id: localID, peerURLs: ["http://localhost:2380"])
            force(ConfChange(type: .addNode, nodeID: localID, context: Bytes(member.json.encoded)))
        } else if members.learners.contains(localID) {
            let promotion = ConfigurationChangeContext(member: ClusterMember(id: localID, peerURLs: []), isPromotion: true)
            force(ConfChange(type: .addNode, nodeID: localID, context: Bytes(promotion.json.encoded)))
        }
        for id in members.all.sorted() where id != localID { force(ConfChange(type: .removeNode, nodeID: id)) }
        // Raft must not wait for a quorum of the members that are about to be removed.
        start.confState = ConfState(voters: [localID])
        return (Int(kept - commit), Int(end - kept))
    }

    /// Removes the other one of two voters, and commits the whole log. Each committed entry is in the logs of both, but this member may
    /// not have heard of the commit. Learners stay.
    /// - Parameter lost: must also name a third voter whose promotion or removal ends the log. That one may have gone on with the lost one.
    /// - Returns: false if `lost` has no other voter, as at each start after the recovery, or if it leaves a majority.
    mutating func recover(_ localID: MemberID, without lost: Set<MemberID>) throws(BootstrapError) -> Bool {
        let (committed, newest) = (voters(through: hardState.commit), voters(through: .max))
        let others = committed.union(newest).subtracting([localID])
        guard committed.contains(localID), !lost.contains(localID), !lost.isDisjoint(with: others) else { return false }
        // The flag has ended a wait with a log in doubt, and was not removed since.
        if [committed, newest].allSatisfy({ $0.count > 2 && 2 * $0.subtracting(lost).count > $0.count }) { return false }
        let names = others.sorted().map { hexadecimal($0) }.joined(separator: ",")
        guard newest.contains(localID), min(committed.count, newest.count) <= 2 else {
            throw BootstrapError(
                "--recover-without is for the survivor of two voters, but the other voters are \(names). Nothing was changed. If a "
                    + "majority has its data, start these members without the flag; if not, use etcdutl recover")
        }
        guard others.isSubset(of: lost) else {
            throw BootstrapError(
                "the log ends with a change of the voters, so a third voter may have newer writes. Nothing was changed. Start all "
                    + "members that have data, without --recover-without. Only if they elect no leader, use --recover-without=\(names)")
        }
        // A learner may have other entries of the old term at the next indexes.
        hardState = HardState(term: hardState.term + 1, vote: localID, commit: max(hardState.commit, entries.last?.index ?? 0))
        changesHardState = true
        for id in newest.sorted() where id != localID { force(ConfChange(type: .removeNode, nodeID: id)) }
        return true
    }

    private func voters(through index: LogIndex) -> Set<MemberID> {
        let members = members(through: index)
        return members.all.subtracting(members.learners)
    }

    private mutating func force(_ change: ConfChange) { force(.confChange, change.encoded()) }

    private mutating func force(_ type: EntryType, _ data: Bytes) {
        hardState.commit += 1
        let entry = Entry(term: hardState.term, index: hardState.commit, type: type, data: data)
        forced.append(entry)
        entries.append(entry)
    }

    /// The members of the cluster after the entry at `index`. The configuration of `start` includes all changes up to `applied`.
    private func members(through index: LogIndex = .max) -> (all: Set<MemberID>, learners: Set<MemberID>) {
        var learners = Set(start.confState.learners)
        var members = learners.union(start.confState.voters)
        for entry in entries where entry.index > applied && entry.index <= index && entry.type == .confChange {
            guard let change = try? ConfChange(decoding: entry.data) else { continue }
            switch change.type {
            case .addNode:
                members.insert(change.nodeID)
                learners.remove(change.nodeID)
            case .addLearnerNode:
                if members.insert(change.nodeID).inserted { learners.insert(change.nodeID) }
            case .removeNode:
                members.remove(change.nodeID)
                learners.remove(change.nodeID)
            case .updateNode: break
            }
        }
        return (members, learners)
    }
}

extension Entry {
    fileprivate func removes(_ id: MemberID) -> Bool {
        guard type == .confChange, let change = try? ConfChange(decoding: data) else { return false }
        return change.type == .removeNode && change.nodeID == id
    }
}

// Runs `Consensus` and `Applier` on one thread, which suits small machines: messages between the two are array appends, and a
// linearizable read in a cluster of one needs no other thread.

package import EtcdAdmission
package import EtcdBBolt
package import EtcdBackend
package import EtcdBase
package import EtcdCondition
import EtcdLease
package import EtcdMVCC
import EtcdMembership
import EtcdMessages
package import EtcdRaft
package import EtcdRaftMessages
package import EtcdStateMachine

/// The requests and results that the host has not taken yet.
package struct ReplicaOutbox: ~Copyable, Sendable {
    package var log: [LogRequest] = []
    package var commit: [CommitRequest] = []
    package var peers: [Message] = []
    package var replies: [AppliedReply] = []
    /// Requests for physical compactions that have begun. Their responses wait until the compacted rows are removed.
    package var compactionsBegun: [UInt64] = []
    package var readIndexes: [(ReadIndexID, ReadIndexOutcome)] = []
    package var events: [StateEvent] = []
    package var changes: [StoreRevision] = []
    package var applied: [(request: AppliedRequest, nanoseconds: UInt64)] = []
    package var reportedApplies: [ReportedApply] = []
    package var raftLines: [RaftLogLine] = []
    package var status: RaftBasicStatus?
    package var refused: [RefusedProposal] = []
    /// The term of the last applied entry, if that has risen. No entry of an earlier term follows.
    package var appliedTerm: Term?
    /// The member that gets the leadership because this member's disk hangs.
    package var stallSuccessor: MemberID?
    package var removesLocalMember = false
    /// Whether a client of another member has written keys, or has tried to.
    package var hasOtherWriters = false
    /// The index at which a snapshot was triggered; nil if there was none.
    package var snapshotTriggered: LogIndex?
    package var snapshotSaved: LogIndex?
    package var flushed: [(UInt64, ReadTransaction)] = []
    /// Snapshots to be sent to followers. The host reports the end of each, see `reportSnapshot`.
    package var snapshots: [OutgoingSnapshot] = []
    /// The index of the leader's snapshot or of the copy that has replaced the state; nil if there was none.
    package var snapshotInstalled: LogIndex?
    /// The member must stop, because its log is inconsistent with the cluster's.
    package var failure: RaftError?
    /// The member must stop, because its WAL has lost entries that it needs.
    package var unreadableLog: String?
    /// Each result goes to `Replica.logRead`.
    package var logReads: [LogRead] = []

    package init() {}

    /// Whether there is something for watchers, callers or the services.
    package var hasResults: Bool {
        !changes.isEmpty || !replies.isEmpty || !compactionsBegun.isEmpty || !readIndexes.isEmpty || !flushed.isEmpty || !refused.isEmpty
            || snapshotInstalled != nil || removesLocalMember || appliedTerm != nil
    }

    /// Whether there is anything beside these results, `log`, `commit` and `peers`.
    package var hasReports: Bool {
        !applied.isEmpty || !events.isEmpty || !reportedApplies.isEmpty || !raftLines.isEmpty || !snapshots.isEmpty || hasOtherWriters
            || status != nil || stallSuccessor != nil || snapshotTriggered != nil || snapshotSaved != nil || failure != nil
            || unreadableLog != nil || !logReads.isEmpty
    }
}

package struct ReplicaConfiguration: Sendable {
    package var snapshotCount: UInt64
    package var electionTicks: Int

    package init(snapshotCount: UInt64, electionTicks: Int) {
        self.snapshotCount = snapshotCount
        self.electionTicks = electionTicks
    }
}

package struct Replica: ~Copyable {
    package var consensus: Consensus
    /// Other modules use it through `Replica+State.swift`.
    var apply: Applier
    package var outbox = ReplicaOutbox()
    let configuration: ReplicaConfiguration
    package private(set) var stall: StallMonitor
    var waiting: [CommittedEntries] = []
    var confState: ConfState
    private var snapshotIndex: LogIndex
    var snapshotProgress = SnapshotProgress.idle
    /// The cluster version that the storage version has to follow, and the index that a snapshot must have reached before that; nil if
    /// it need not change.
    private var versionChange: (version: SemanticVersion, index: LogIndex)?
    /// The last entry whose changes are in the database.
    package internal(set) var committedIndex: LogIndex = 0
    var held: HeldCommits = HeldCommits()
    /// The limit on the entries that are fetched with receipts, and on the changes that are applied ahead of the log.
    package var unsavedBytesMax: Int = Limits.unsavedBytes
    var sending = SnapshotSending()
    /// Snapshots from a leader that Raft has accepted and that are not installed yet.
    var installing: [Snapshot] = []
    /// Messages that Raft gets when the snapshots in `installing` are installed.
    var installResponses: [Message] = []
    var repair = ReplicaRepair()
    package var condition = Condition()
    /// What the cluster began from; nil if this member does not know it.
    package var origin: ClusterOrigin?
    /// Whether the member began with the log of a bootstrap with `new`, and `OriginWatch` has yet to find the origin.
    package var awaitsOrigin: Bool = false
    /// Whether the member was restored with `--bump-revision=0`.
    package var keepsRevision: Bool = false

    package var copies: IndexCopies = IndexCopies()
    /// What the store may grow until new keys are refused. The key index of a received database must fit into it beside the old one.
    package var spareIndexBytes: Int = .max
    /// Whether the store is larger than a leader with the same limit of memory lets it become.
    package var isOverfull: Bool = false
    package var isVolumeFull: Bool = false
    var backlog: LogBacklog = LogBacklog()
    var reads: LogReads
    var revocations: CommittedRevocations = CommittedRevocations()
    /// The last `ReplicaOutbox.appliedTerm`.
    private var reportedTerm: Term = 0

    enum SnapshotProgress {
        case idle
        /// The snapshot is saved when the database has everything up to the snapshot's index.
        case waitingForFile(Snapshot)
        /// The WAL writer is saving the snapshot.
        case saving
    }
    /// Read indexes that Raft has confirmed and that are not applied yet.
    private var waitingReadIndexes: [(ReadIndexID, ReadIndex)] = []

    init(
        consensus: consuming Consensus, apply: consuming Applier, confState: ConfState, snapshotIndex: LogIndex,
        configuration: ReplicaConfiguration, reads: LogReads
    ) {
        self.reads = reads
        self.consensus = consensus
        self.apply = apply
        self.confState = confState
        self.snapshotIndex = snapshotIndex
        committedIndex = self.apply.appliedIndex
        self.configuration = configuration
        stall = StallMonitor(electionTicks: configuration.electionTicks)
        resize(self.consensus.pools)
    }

    /// Whether a leader's snapshot is about to replace the state.
    package var isInstalling: Bool { !installing.isEmpty }

    /// Whether entries are left to be applied. The host should then handle what has arrived, and call `process` again.
    package var hasMore: Bool {
        guard !waiting.isEmpty, installing.isEmpty, !apply.state.isWaitingForJob, !hasStoppedApplying else { return false }
        return waiting[0].entries.first.map { !awaitsLog($0) && !awaitsDatabase } ?? true
    }

    /// To be called after `process` and `takeCommits`.
    package func checkInvariants() throws(BrokenInvariant) {
        try consensus.checkInvariants()
        try held.checkInvariants(durable: durableIndex)
        try backlog.checkInvariants()
        try apply.state.lessor.checkInvariants()
        let indexes = waiting.flatMap { $0.entries.map(\.index) }
        try invariant("Committed entries wait in order, without a gap.", zip(indexes, indexes.dropFirst()).allSatisfy { $0 + 1 == $1 })
        try invariant("The database has only applied entries.", committedIndex <= apply.appliedIndex)
        try invariant("The log has all entries that are not applied.", isInstalling || consensus.window.first <= consensus.applied + 1)
        try invariant("The old state stays out of the database while a snapshot is installed.", !isInstalling || apply.isReplaced)
        try invariant("Raft's own messages wait only for an installation.", isInstalling || installResponses.isEmpty)
        try invariant(
            "A read waits only for entries that are not applied.", waitingReadIndexes.allSatisfy { $1.index > apply.appliedIndex })
        try invariant("Old entries stay exactly while the receiver of a snapshot needs them.", consensus.keepsLog == sending.needsLog)
    }

    /// Call this after each heartbeat interval.
    /// - Parameters:
    ///   - takesWrites: false if the services hold writes back until the database has more.
    ///   - databaseHangs: whether a write of the database has hung for so long that the member counts as stalled.
    ///   - receiptTakers: the other members that know receipts.
    package mutating func tick(
        now: Instant, takesWrites: Bool = true, databaseHangs: Bool = false, receiptTakers: @autoclosure () -> [MemberID] = []
    ) {
        consensus.tick(now: now)
        stall.recordDatabaseWrites(hang: databaseHangs)
        let status = consensus.fullStatus
        if consensus.keepsLog { releaseLog(status, now: now) }
        reads.tick()
        copies.tick(bytes: apply.state.store.retiredBytes, now: now)
        let awaitsJob = apply.state.isWaitingForJob && !isInstalling && !hasStoppedApplying
        let target = stall.tick(status, lastIndex: consensus.window.last, lastTerm: consensus.logEnd.term, awaitsDatabase: awaitsJob)
        stall.recordApplied(apply.appliedIndex, takesWrites: takesWrites && !apply.isDatabaseBehind && !awaitsViews)
        consensus.sendReceipts(to: wantsReceipts ? receiptTakers() : [])
        guard let target else { return }
        consensus.transferLeadership(to: target)
        outbox.stallSuccessor = target
    }

    /// Whether an entry that revokes the lease is committed, and not applied yet.
    package mutating func hasCommittedRevocation(of lease: LeaseID) -> Bool {
        revocations.contains(lease, in: consensus, applied: apply.appliedIndex)
    }

    package mutating func logReplied(_ replies: [LogReply]) {
        for reply in replies {
            switch reply {
            case .appended(let responses): appended(responses)
            case .snapshotSaved(let snapshot):
                snapshotIndex = max(snapshotIndex, snapshot.metadata.index)
                snapshotProgress = .idle
                outbox.snapshotSaved = snapshot.metadata.index
                consensus.snapshotSaved(snapshot)
            case .snapshotRecorded(let snapshot, let responses):
                snapshotIndex = max(snapshotIndex, snapshot.metadata.index)
                appended(responses)
                outbox.commit.append(.install(snapshot, indexBytesMax: spareIndexBytes))
            }
        }
    }

    private mutating func appended(_ responses: [Message]) {
        stall.appendEnded()
        backlog.appendEnded()
        if installing.isEmpty { return consensus.appended(responses) }
        // Raft must get the responses of its storage in the order of its requests. The responses that follow a snapshot wait until
        // the snapshot is installed.
        let local = consensus.status.id
        consensus.appended(responses.filter { $0.to != local })
        installResponses += responses.filter { $0.to == local }
    }

    /// Receives a message of another member. A message with a snapshot comes only when the snapshot's database is durable.
    package mutating func receive(_ message: Message) {
        guard mayExchange(with: message.from) else { return }
        if message.type == .append {
            stall.leaderCommitted(message.commit)
            // Entries that are not applied cannot be purged.
            if isVolumeFull, !message.entries.isEmpty, hasStoppedApplying || awaitsDatabase { return }
            guard backlog.takes(message, consensus.pools, matches: consensus.matches(index: message.index, term: message.logTerm)) else {
                return
            }
            backlog.received(message.entries)
        } else if message.type == .propose {
            updatePressure()
            if consensus.pressure == .none { backlog.received(message.entries) }
        }
        consensus.receive(message)
    }

    /// Whether to exchange messages with the member. False if it was removed more than a second ago.
    package func mayExchange(with id: MemberID) -> Bool {
        !apply.state.membership.removed.contains(id) || consensus.isDeparting(id)
    }

    package mutating func committed(_ result: CommitResult) {
        if !installing.isEmpty { return }
        apply.committed(result)
        committedIndex = max(committedIndex, result.consistentIndex)
        advanceSnapshot()
    }

    /// Runs consensus and applier until there is nothing left to do, or the budget is spent.
    package mutating func process(now: Instant, _ budget: Budget = Budget(total: Limits.iterationCost)) throws(StateMachineFailure) {
        try budget.spend(on: .entries, each: Limits.changeCost) { changes throws(StateMachineFailure) in
            repeat {
                consensus.process(now: now)
                takeConsensus()
                try applyWaiting(&changes, now: now)
                let status = consensus.status
                backlog.advance(commit: status.role == .leader ? status.commit : nil)
                updatePressure()
            } while changes > 0 && consensus.hasWork
        }
        takeConsensus()
        exchangeEntriesWithWAL()
        releaseReadIndexes()
        collectApplied()
        if hasStoppedApplying { return }
        updateStorageVersion()
        considerSnapshot()
    }

    private mutating func takeConsensus() {
        if consensus.outbox.isEmpty { return }
        var from = ConsensusOutbox()
        swap(&from, &consensus.outbox)
        for append in from.appends {
            if let snapshot = append.snapshot { beginInstall(snapshot) }
            if !append.responses.isEmpty { stall.appendBegan() }
            backlog.began(append, isLeader: consensus.status.role == .leader)
            if backlog.unsavedBytes >= unsavedBytesMax { consensus.sendReceipts(to: []) }
            outbox.log.append(.append(append))
        }
        waiting.take(&from.committed)
        for message in from.peerMessages where mayExchange(with: message.to) {
            if message.type == .snapshot { beginSending(message) } else { outbox.peers.append(message) }
        }
        outbox.failure = from.failure ?? outbox.failure
        for (id, outcome) in from.readIndexes {
            guard case .confirmed(var read) = outcome else {
                outbox.readIndexes.append((id, outcome))
                continue
            }
            read.applied = apply.appliedIndex
            stall.leaderCommitted(read.index)
            if id.awaitsApplying, read.index > read.applied {
                waitingReadIndexes.append((id, read))
            } else {
                outbox.readIndexes.append((id, .confirmed(read)))
            }
        }
        outbox.raftLines.take(&from.logLines)
        outbox.status = from.status ?? outbox.status
        outbox.refused.take(&from.refused)
    }

    private mutating func applyWaiting(_ budget: inout Int, now: Instant) throws(StateMachineFailure) {
        // After a snapshot is installed, no entries are applied until the host has taken `snapshotInstalled` from the outbox. So
        // the host can first notify watchers of the changes up to the snapshot.
        while budget > 0, hasMore, outbox.snapshotInstalled == nil {
            var committed = waiting.removeFirst()
            let applied = try applyEntries(committed.entries, &budget, now: now)
            if applied < committed.entries.count {
                // The next call continues with the first entry that is not finished.
                committed.entries.removeFirst(applied)
                waiting.insert(committed, at: 0)
                return
            }
            consensus.entriesApplied(committed.entries.last?.index ?? 0, responses: committed.responses)
        }
    }

    /// - Returns: how many of the entries were applied before `budget` was used up.
    private mutating func applyEntries(_ entries: [Entry], _ budget: inout Int, now: Instant) throws(StateMachineFailure) -> Int {
        apply.beginsApplying()
        // A reply is large, and a growing array would move each several times.
        if entries.count > 1, apply.outbox.replies.isEmpty { apply.outbox.replies.reserveCapacity(min(entries.count, budget)) }
        for (position, entry) in entries.enumerated() {
            if budget <= 0 || awaitsLog(entry) || awaitsDatabase { return position }
            if entry.index <= repair.copiedIndex { continue }
            guard case .applied(let change, let keys) = try apply.applyUnlessDamaged(entry, &condition, now: now) else {
                stall.sliceEnded()
                budget = 0
                return position
            }
            budget -= keys
            // The term in the database would not do, because it may be damaged.
            if entry.term > reportedTerm { (reportedTerm, outbox.appliedTerm) = (entry.term, entry.term) }
            if let change {
                confState = consensus.configurationChanged(change)
                apply.state.setConfState(confState)
            }
        }
        return entries.count
    }

    private mutating func releaseReadIndexes() {
        guard !waitingReadIndexes.isEmpty else { return }
        let applied = apply.appliedIndex
        waitingReadIndexes.removeAll { id, read in
            guard read.index <= applied else { return false }
            outbox.readIndexes.append((id, .confirmed(read)))
            return true
        }
    }

    /// Moves the applier's results to the outbox. Call this after compaction slices and seals, too, because they have results.
    package mutating func collectApplied() {
        if apply.outbox.isEmpty { return }
        outbox.replies.take(&apply.outbox.replies)
        outbox.compactionsBegun.take(&apply.outbox.compactionsBegun)
        outbox.events.take(&apply.outbox.events)
        outbox.applied.take(&apply.outbox.applied)
        outbox.reportedApplies.take(&apply.outbox.reported)
        outbox.changes.take(&apply.outbox.changes)
        outbox.flushed.take(&apply.outbox.flushed)
        for batch in exchange(&apply.outbox.batches, with: []) { outbox.commit.append(.commit(batch)) }
        if exchange(&apply.outbox.removesLocalMember, with: false) { outbox.removesLocalMember = true }
        if exchange(&apply.outbox.hasOtherWriters, with: false) { outbox.hasOtherWriters = true }
    }

    // MARK: Snapshots

    /// Whether a leader's database had entries that Raft has not delivered yet. Raft's configuration may then be older than the
    /// state, so that the two cannot form a snapshot.
    package var isConfigurationBehind: Bool { apply.appliedIndex >= nextEntryIndex }

    /// The first entry that Raft has delivered or will deliver, and that is not finished.
    var nextEntryIndex: LogIndex { waiting.first?.entries.first?.index ?? consensus.applied + 1 }

    /// Lets the storage version follow the cluster version as soon as a snapshot replaces the entries before the change. Go etcd may
    /// not start with these:
    ///   - After a downgrade, they set a cluster version that is too high for the older release.
    ///   - After an upgrade from 3.5, there are requests to the v2 store, which members of 3.5 use to publish themselves. Go etcd 3.7
    ///     cannot decode them.
    ///
    /// Operators wait for the storage version before they replace a member with another release.
    private mutating func updateStorageVersion() {
        guard installing.isEmpty, apply.state.isStorageVersionOutdated, let version = apply.state.membership.clusterVersion else {
            versionChange = nil
            return
        }
        // The version may change again while the snapshot is being saved.
        let index = versionChange.flatMap { $0.version == version ? $0.index : nil } ?? apply.appliedIndex
        versionChange = (version, index)
        // This does nothing while an earlier snapshot is being saved, so it is repeated in each iteration.
        if snapshotIndex < index { return triggerSnapshot() }
        versionChange = nil
        outbox.events += apply.state.followClusterVersion()
    }

    private mutating func considerSnapshot() {
        let applied = apply.appliedIndex
        guard installing.isEmpty, case .idle = snapshotProgress, applied > snapshotIndex,
            applied - snapshotIndex > configuration.snapshotCount || isRaiseApplied(after: snapshotIndex)
        else { return }
        triggerSnapshot()
    }

    /// Takes a snapshot at the applied index, even if there were fewer than `snapshotCount` entries since the last one.
    package mutating func triggerSnapshot() {
        let applied = apply.appliedIndex
        guard installing.isEmpty, case .idle = snapshotProgress, applied > snapshotIndex, !isConfigurationBehind, !hasStoppedApplying,
            let term = consensus.term(at: applied)
        else { return }
        outbox.snapshotTriggered = applied
        snapshotProgress = .waitingForFile(
            Snapshot(
                data: apply.state.membership.v2Snapshot,
                metadata: SnapshotMetadata(confState: confState, index: applied, term: term)))
        apply.seal()
        collectApplied()
        advanceSnapshot()
    }

    /// Saves the snapshot when the database has everything up to it. The WAL's snapshot record promises that the database has these
    /// entries.
    private mutating func advanceSnapshot() {
        guard case .waitingForFile(let snapshot) = snapshotProgress, committedIndex >= snapshot.metadata.index else { return }
        outbox.log.append(.saveSnapshot(snapshot))
        snapshotProgress = .saving
    }
}

extension Array {
    /// Moves the elements of `other` to the end. This array is mostly empty, and then nothing is allocated or copied.
    fileprivate mutating func take(_ other: inout Self) {
        if other.isEmpty { return }
        if isEmpty { return swap(&self, &other) }
        self += other
        other = []
    }
}

// Owns the state machine. Takes entries, and returns replies, batches for the database, and events.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdCondition
import EtcdMVCC
package import EtcdMessages
import EtcdRaftMessages
package import EtcdStateMachine

/// The results of one iteration of the applier.
struct ApplyOutbox: ~Copyable, Sendable {
    var replies: [AppliedReply] = []
    var events: [StateEvent] = []
    /// The changes of keys, in order.
    var changes: [StoreRevision] = []
    var batches: [SealedBatch] = []
    /// The applied requests, whether they succeeded and how many nanoseconds they took, for metrics.
    var applied: [(request: AppliedRequest, nanoseconds: UInt64)] = []
    /// Whether this member was removed from the cluster.
    var removesLocalMember = false
    /// Whether a client of another member has written keys, or has tried to.
    var hasOtherWriters = false
    /// Requests for physical compactions that have begun. Their responses wait until the compacted rows are removed, however
    /// long that takes.
    var compactionsBegun: [UInt64] = []
    /// Entries that took long to apply, or whose request failed.
    var reported: [ReportedApply] = []
    /// Completed calls of `flush`: the token, and a reader of the database. The reader has at least everything that was applied
    /// when `flush` was called.
    var flushed: [(UInt64, ReadTransaction)] = []

    var isEmpty: Bool {
        replies.isEmpty && events.isEmpty && changes.isEmpty && batches.isEmpty && applied.isEmpty && !removesLocalMember
            && compactionsBegun.isEmpty && reported.isEmpty && flushed.isEmpty
    }
}

/// Whether an entry is applied or needs more slices.
enum ApplyOutcome: Sendable {
    /// - Parameters:
    ///   - change: a change of the configuration that Raft must apply before the next entry.
    ///   - keys: about how many keys were read or written, at least 1.
    case applied(ConfChangeV2?, keys: Int)
    /// The entry touches many keys and needs more slices, or it waits for a job.
    case unfinished
}

/// One applied entry, for metrics.
package struct AppliedRequest: Sendable, Hashable {
    /// The kind of the entry's request; nil for a configuration change and for an entry without a request.
    package var kind: RaftRequestKind?
    package var succeeded: Bool

    init(_ reply: AppliedReply) {
        kind = reply.kind
        succeeded = reply.failure == nil
    }
}

/// An entry that took long to apply, or whose request failed.
package struct ReportedApply: Sendable {
    package let data: Bytes
    package let nanoseconds: UInt64
    package let outcome: Result<Reply, EtcdError>
}

extension AppliedReply {
    /// The error if the request failed. As in etcd's log and metrics, a compacted revision is no failure, because several programs
    /// may compact the same store.
    fileprivate var failure: EtcdError? {
        if case .failure(let error) = outcome, error != .compacted { error } else { nil }
    }
}

/// Applies entries in order.
struct Applier: ~Copyable {
    var settings: ApplySettings = ApplySettings()
    /// At most this many failed requests are reported at a time. The log would drop most of the further lines.
    private static let failuresMax = 128
    /// The newest compaction that has removed all its rows, and the batch that removes the last of them from the database.
    private var finishedCompaction: (revision: Int64, batch: BatchNumber)?
    private var compactionWaiters: [AppliedReply] = []
    /// Finished compactions that are not reported yet. They are reported when their batch is committed, because only then is
    /// the free space known.
    private var unreportedCompactions: [(revision: Int64, batch: BatchNumber)] = []

    var state: StateMachine
    var outbox = ApplyOutbox()
    private let localPrefix: UInt64
    /// When the applier began to apply the last run of entries.
    private(set) var begunApplying = Instant(nanoseconds: 0)
    /// When the last entry was applied.
    private(set) var lastApplied = Instant(nanoseconds: 0)
    /// When the current entry's last slice ended, and how long and how often the entry has waited between its slices.
    private var pauses = (begun: Instant(nanoseconds: 0), nanoseconds: UInt64(0), count: UInt64(0))
    /// Set while a leader's snapshot is about to replace the state.
    private(set) var isReplaced = false
    private var flushWaiters: [(token: UInt64, batch: BatchNumber)] = []
    private var lastBatch: BatchNumber = 0
    private var committedBatch: BatchNumber = 0

    /// - Parameter localPrefix: the upper 16 bits of identifiers of requests that this member proposes.
    init(state: consuming StateMachine, localPrefix: UInt64) {
        self.state = state
        self.localPrefix = localPrefix
    }

    var appliedIndex: LogIndex { state.appliedIndex }

    /// Call this before a run of entries is applied. It records when the first entry begins, to measure how long the entries take.
    mutating func beginsApplying() {
        guard let now = settings.clock?() else { return }
        if state.isUnfinished {
            pauses.nanoseconds += now.nanoseconds &- pauses.begun.nanoseconds
            pauses.count += 1
        } else {
            (begunApplying, lastApplied, pauses) = (now, now, (now, 0, 0))
        }
    }

    private mutating func timeSinceLast() -> UInt64 {
        guard let clock = settings.clock else { return 0 }
        let now = clock()
        defer { lastApplied = now }
        return now.nanoseconds &- lastApplied.nanoseconds
    }

    /// Applies one entry. One that touches many keys is applied in slices, so that Raft's messages can be handled in between.
    ///
    /// Until such an entry is finished, all reads return the state before it. No batch contains a part of it, and `appliedIndex` is
    /// that of the previous entry. So snapshots, flushes and a stop of the member need not wait for it.
    mutating func apply(_ entry: Entry, now: Instant) throws(StateMachineFailure) -> ApplyOutcome {
        guard var applied = try state.apply(entry, respondingTo: localPrefix, now: now) else {
            if !state.isWaitingForJob { seal() }
            if let clock = settings.clock { pauses.begun = clock() }
            return .unfinished
        }
        if !applied.events.isEmpty { outbox.events += applied.events }
        if let changes = applied.changes.take() { outbox.changes.append(changes) }
        if applied.removesLocalMember { outbox.removesLocalMember = true }
        var workNanoseconds: UInt64 = 0
        if let reply = applied.reply {
            let took = timeSinceLast()
            workNanoseconds = min(took - min(took, pauses.nanoseconds), (pauses.count + 1) * UsageLimits.pieceNanosecondsMax)
            (pauses.nanoseconds, pauses.count) = (0, 0)
            outbox.applied.append((AppliedRequest(reply), took))
            if reply.requestID >> 48 != localPrefix, reply.kind == .put || reply.kind == .txn || reply.kind == .deleteRange {
                outbox.hasOtherWriters = true
            }
            let isReportedFailure = reply.failure != nil && outbox.reported.count < Self.failuresMax
            if reply.kind != nil, took > settings.slowNanoseconds || isReportedFailure {
                outbox.reported.append(ReportedApply(data: entry.data, nanoseconds: took, outcome: reply.outcome))
            }
        }
        if var reply = applied.reply.take(), reply.requestID >> 48 == localPrefix {
            reply.workNanoseconds = workNanoseconds
            if reply.awaitsCompaction != nil, case .success = reply.outcome {
                reply.compactionAppliedAt = lastApplied
                compactionWaiters.append(reply)
                outbox.compactionsBegun.append(reply.requestID)
            } else if reply.awaitsCompaction != nil, case .failure(let error) = reply.outcome, error == .compacted, state.store.isCompacting
            {
                // The compaction that is under way includes this one. Its client may defragment as soon as it gets the response.
                compactionWaiters.append(reply)
                outbox.compactionsBegun.append(reply.requestID)
            } else {
                outbox.replies.append(reply)
            }
        }
        // The database gets its work long before applying has to wait for it.
        if state.backend.pendingOperations >= settings.batchOperationsMax || state.backend.rowBytes > settings.uncommittedBytesMax / 8 {
            seal()
        }
        return .applied(applied.configurationChange, keys: applied.keys)
    }

    /// Like `apply`, for a member: damage only ends the applying, because the member can still vote, and be repaired.
    mutating func applyUnlessDamaged(_ entry: Entry, _ condition: inout Condition, now: Instant) throws(StateMachineFailure) -> ApplyOutcome
    {
        do throws(StateMachineFailure) {
            return try apply(entry, now: now)
        } catch {
            guard case .store(let cause) = error, cause.isDamage else { throw error }
            condition.record(.unappliable(entry.index, EtcdError(cause).message))
            return .unfinished
        }
    }

    /// Whether further writes and entries have to wait, because the database writes much more slowly than the log.
    var isDatabaseBehind: Bool { state.backend.uncommittedBytes > settings.uncommittedBytesMax }

    /// Closes the open batch and passes it to the backend writer.
    mutating func seal() {
        // If the state is about to be replaced, its changes must not be written into the new database. The changes of an unfinished
        // entry must not be written without the rest. The changes of earlier entries need not wait, because they were sealed before
        // the unfinished entry began to write.
        guard !isReplaced, !state.isWriting else { return }
        let last = state.lastRequest
        guard let batch = state.backend.seal(lastRequest: last.map(RequestMark.init)) else { return }
        lastBatch = batch.number
        outbox.batches.append(batch)
    }

    /// Requests a reader of the database with everything that is applied now. The reader comes in `outbox.flushed`, with `token`.
    mutating func flush(_ token: UInt64) {
        seal()
        flushWaiters.append((token, lastBatch))
        respondToFlushes()
    }

    private mutating func respondToFlushes() {
        flushWaiters.removeAll { token, batch in
            guard committedBatch >= batch else { return false }
            outbox.flushed.append((token, state.backend.fileReader))
            return true
        }
    }

    /// Whether the database has everything that is applied, and nothing else, if `batch` was the last one that it got.
    func isStored(through batch: BatchNumber) -> Bool {
        !isReplaced && !state.isUnfinished && !state.backend.hasPendingChanges && lastBatch == batch
    }

    /// Whether an entry or a compaction is unfinished. The database may then have rows that are no longer in the key index.
    var hasCompactedRows: Bool { state.isUnfinished || state.store.isCompacting || state.backend.hasUncommittedRemovals }

    /// A check of the file in its current state.
    var storeCheck: StoreCheck { StoreCheck(state.view, hasCompactedRows: hasCompactedRows) }

    /// The key index for `KeyIndexFile.write`. Nil while a compaction or an entry is unfinished, or a leader's snapshot is about to
    /// replace the state.
    var keyIndexCheckpoint: KeyIndexCheckpoint? {
        guard !isReplaced, !hasCompactedRows else { return nil }
        return KeyIndexCheckpoint(first: FirstBlock(state), stateID: state.backend.fileReader.stateID, encode: state.indexEncoder)
    }

    /// Whether there are changes that `seal` would pass on.
    var hasUnsealedChanges: Bool { !isReplaced && !state.isWriting && state.backend.hasPendingChanges }

    // MARK: A leader's snapshot

    /// Prepares for a leader's snapshot that will replace the state. Until `replace` is called, no entries are applied and no
    /// changes are written.
    mutating func beginReplacement() {
        isReplaced = true
    }

    /// Goes on with the old state, because its replacement has failed.
    mutating func cancelReplacement() {
        isReplaced = false
    }

    /// Replaces the state with the one in the database of `result`. Requests that waited for the old database are completed,
    /// because the new one has at least what they waited for.
    ///
    /// - Parameter snapshot: the snapshot as Raft received it. Its configuration determines the members of the cluster.
    mutating func replace(
        _ result: CommitResult, _ keys: Result<StoredKeys?, MVCCError>, _ snapshot: Snapshot, isLast: Bool
    ) throws(StateLoadError) {
        let loaded = keys.flatMap { $0.map(Result.success) ?? swapKeys(for: result.reader) }
        var successor = try state.successor(result.reader, loaded)
        let history = MembershipHistory(configuration: snapshot.metadata.confState, tree: snapshot.data)
        if let correction = try successor.correctMembership(by: history, at: snapshot.metadata.index) {
            outbox.events.append(.membershipCorrected(correction))
        }
        if let key = V2Keys(tree: snapshot.data).lastingKey { outbox.events.append(.v2KeyIgnored(key)) }
        successor.databaseSizeBytes = result.statistics.sizeBytes
        state = successor
        isReplaced = !isLast
        lastBatch = 0
        committedBatch = 0
        finishedCompaction = nil
        outbox.batches = []
        outbox.replies += compactionWaiters
        compactionWaiters = []
        outbox.events += unreportedCompactions.map { StateEvent.compacted(revision: $0.revision) }
        unreportedCompactions = []
        for (token, _) in flushWaiters { outbox.flushed.append((token, result.reader)) }
        flushWaiters = []
    }

    /// Frees the old key index, and then reads the new one. That blocks the member, so nothing sees a state without keys.
    private mutating func swapKeys(for reader: ReadTransaction) -> Result<StoredKeys, MVCCError> {
        state.dropKeys()
        settings.giveBackMemory()
        return Result { () throws(MVCCError) in try StoredKeys(reader) }
    }

    mutating func committed(_ result: CommitResult) {
        // The result is ignored, because it belongs to the last batches of the old state.
        if isReplaced { return }
        committedBatch = max(committedBatch, result.through)
        state.backend.committed(through: result.through, reader: result.reader, sums: result.sums)
        state.databaseSizeBytes = result.statistics.sizeBytes
        respondToCompactions()
        respondToFlushes()
    }

    // MARK: Compaction

    var isCompacting: Bool { !isReplaced && state.store.isCompacting }
    /// Whether a client waits for the end of a compaction.
    var isCompactionAwaited: Bool { !compactionWaiters.isEmpty }

    /// Removes a limited number of compacted rows. Does nothing while the removals of the previous slice are not committed, or
    /// while an unfinished entry keeps batches from being sealed.
    /// - Parameters:
    ///   - end: rows from this revision on stay in the file for now.
    ///   - bytesMax: about how much memory the compaction may take; nil for any.
    ///   - readable: the oldest revision that a response still needs.
    mutating func compactionSlice(before end: Revision? = nil, bytesMax: Int? = nil, keeping readable: Int64? = nil) {
        if state.backend.hasUncommittedRemovals || state.isWriting { return }
        let finished = state.store.compactionSlice(
            in: &state.backend, rowsMax: settings.compactionRowsMax, before: end, bytesMax: bytesMax, keeping: readable)
        if finished != nil || state.backend.hasUncommittedRemovals { seal() }
        // A physical compaction is reported only when its batch is committed. Otherwise a crash could undo a compaction that was
        // reported.
        guard let finished else { return }
        finishedCompaction = (finished, lastBatch)
        unreportedCompactions.append((finished, lastBatch))
        respondToCompactions()
    }

    private mutating func respondToCompactions() {
        while let first = unreportedCompactions.first, committedBatch >= first.batch {
            outbox.events.append(.compacted(revision: first.revision))
            unreportedCompactions.removeFirst()
        }
        guard let finished = finishedCompaction, committedBatch >= finished.batch, !compactionWaiters.isEmpty else { return }
        compactionWaiters.removeAll { waiter in
            guard let revision = waiter.awaitsCompaction, revision <= finished.revision else { return false }
            outbox.replies.append(waiter)
            return true
        }
    }
}

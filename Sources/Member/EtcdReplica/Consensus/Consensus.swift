// Owns Raft. Takes proposals and requests for read indexes, and returns log appends, committed entries and messages to other
// members.
//
// `Consensus` orders requests and does not interpret them. Votes and acknowledgements, including this member's own, must wait for
// the disk. They are part of the `LogAppend`, and come back when the append is synced.

package import EtcdAdmission
package import EtcdBase
package import EtcdRaft
package import EtcdRaftMessages

/// A request on its way into the log.
package struct Proposal: Sendable {
    /// Identifies the request if Raft refuses it; 0 if nobody waits for the outcome.
    package var requestID: UInt64
    /// The encoded `InternalRaftRequest`.
    package var data: Bytes
    /// If not 0, the proposal is bound to this term: only the leader of this term may append it.
    package var term: Term = 0

    package init(requestID: UInt64 = 0, data: Bytes) {
        self.requestID = requestID
        self.data = data
    }
}

/// A proposal that Raft refused, because there is no leader or leadership is being transferred. The proposal is not in the log of
/// any member.
package struct RefusedProposal: Sendable {
    package var requestID: UInt64
    var entry: Entry

    /// Nil for a change of the configuration.
    package var proposal: Proposal? { entry.isConfigurationChange ? nil : Proposal(requestID: requestID, data: entry.data) }
}

/// Identifies a request for a read index.
package struct ReadIndexID: Sendable, Hashable {
    package var value: UInt64
    /// False if the request only confirms that this member leads.
    package let awaitsApplying: Bool

    package init(_ value: UInt64, awaitsApplying: Bool = true) {
        self.value = value
        self.awaitsApplying = awaitsApplying
    }
}

/// One write to the WAL: entries and hard state, and the messages that wait for the sync.
package struct LogAppend: Sendable {
    package var entries: [Entry]
    package var hardState: HardState?
    package var snapshot: Snapshot?
    package var mustSync: Bool
    /// Messages that wait until the append is durable. Messages to this member then go to Raft, and the others are sent.
    package var responses: [Message]
}

/// Entries for the applier, and the messages that Raft gets when the entries are applied.
package struct CommittedEntries: Sendable {
    package var entries: [Entry]
    package var responses: [Message]
}

/// The outcome of a request for a read index.
package enum ReadIndexOutcome: Sendable {
    /// Reads may run once this index is applied.
    case confirmed(ReadIndex)
    case leaderChanged
}

/// A read index that Raft has confirmed.
package struct ReadIndex: Sendable {
    package let index: LogIndex
    package let receivedAt: Instant
    /// The index that this member had applied when Raft confirmed the read index.
    package internal(set) var applied: LogIndex = 0
}

/// A member that was removed within the last second. It still gets entries, see `updateDeparting`.
private struct DepartingMember {
    /// The next entry to send to the member.
    var next: LogIndex
    /// The last commit index that was sent to the member.
    var commit: LogIndex = 0
    /// Raft's ticks until the member gets no more entries: about a second, as long as the connection to it stays open.
    var ticksLeft = 10
}

/// The results of one iteration of `Consensus`.
package struct ConsensusOutbox: ~Copyable, Sendable {
    package var appends: [LogAppend] = []
    package var committed: [CommittedEntries] = []
    package var peerMessages: [Message] = []
    package var readIndexes: [(ReadIndexID, ReadIndexOutcome)] = []
    package var logLines: [RaftLogLine] = []
    /// Raft's new status; nil if leader, term and role are unchanged.
    package var status: RaftBasicStatus?
    /// The proposals with a request identifier that Raft refused, because there is no leader or leadership is being transferred.
    package var refused: [RefusedProposal] = []
    /// Set if this member's log contradicts what the other members know about it. The member must then stop.
    package var failure: RaftError?

    package init() {}

    package var isEmpty: Bool {
        appends.isEmpty && committed.isEmpty && peerMessages.isEmpty && readIndexes.isEmpty && logLines.isEmpty && status == nil
            && refused.isEmpty && failure == nil
    }
}

/// Raft as the replica uses it. Proposals and read indexes wait here while Raft cannot take them.
package struct Consensus: ~Copyable {
    /// How many applied entries stay in the log for followers that lag: etcd's `snapshot-catchup-entries`.
    private let catchUpEntries: UInt64
    package var pools: PoolSizes
    /// Set by the replica, which knows its disks.
    var pressure: WritePressure = .none
    /// Applied entries are removed from the log in steps of at least this many.
    private static let compactionStep: UInt64 = 100

    private var raft: RaftNode
    private var proposals: [Entry] = []
    /// The request identifiers of `proposals`, in the same order.
    private var proposers: [UInt64] = []
    /// Proposals from followers that wait here for the next leader or for the end of a leadership transfer. `parkedTicks` counts
    /// for how long.
    private var parked: [Entry] = []
    package private(set) var parkedBytes = 0
    private var parkedTicks = 0
    /// The same while only this leader's database is behind. That slows the other members' clients down, but fails none of their writes.
    private static let heldTicksMax: Int = 3
    /// Parked proposals are dropped after this many ticks. Raft gives up a leadership transfer after one election timeout, and
    /// clients don't wait for much longer.
    private static let parkedTicksMax = 50
    /// The last term in which this member, as leader, transferred leadership because it is to be removed.
    private var departureTerm: Term = 0
    private var departing: [MemberID: DepartingMember] = [:]
    /// The term for which this candidate requests votes as soon as the term is durable; 0 if none.
    private var unsavedCandidacy: Term = 0
    /// The limit on the entries in one message to a removed member, in bytes. The member may lag by gigabytes.
    private static let departingBytesMax: UInt64 = 1 << 20
    private var readIndexes: ReadIndexRequests
    /// When the current call of `process` began.
    private var processedAt = Instant(nanoseconds: 0)
    private var lastStatus: RaftBasicStatus
    private var confState: ConfState
    package private(set) var applied: LogIndex
    /// Whether old entries stay in the log. Set while a snapshot is being sent to a follower, because the follower will need the
    /// entries after the snapshot.
    package var keepsLog = false
    package var outbox = ConsensusOutbox()

    /// - Parameter readIndexSeed: must be new for every start. It determines the contexts of requests for read indexes. If another
    ///   member or an earlier run of this member had used the same context, the response to its request could confirm a wrong index
    ///   here.
    package init(raft: consuming RaftNode, applied: LogIndex, catchUpEntries: UInt64, pools: PoolSizes = PoolSizes(), readIndexSeed: UInt64)
    {
        self.catchUpEntries = catchUpEntries
        self.pools = pools
        self.applied = applied
        var random = SeededRandom(seed: readIndexSeed ^ raft.basicStatus.id)
        readIndexes = ReadIndexRequests(firstContext: random.next())
        lastStatus = raft.basicStatus
        confState = raft.storage.snapshot.metadata.confState
        self.raft = raft
    }

    package var status: RaftBasicStatus { raft.basicStatus }
    /// Raft's status. On the leader, it includes the followers' progress.
    package var fullStatus: RaftStatus { raft.status }
    /// The log that Raft knows. Its older entries may be only in the WAL.
    package var storage: MemoryStorage {
        _read { yield raft.storage }
    }
    /// The indexes of its first and its last entry.
    package var window: (first: LogIndex, last: LogIndex) { (raft.storage.firstIndex, raft.storage.lastIndex) }
    var logEnd: EntryPosition { raft.logEnd }
    /// Whether entries may still be missing that this member has acknowledged before its start.
    package var isLogInDoubt: Bool { raft.isBelowFloor }
    package var floor: ElectionFloor { raft.floor }
    var opening: OpeningEntry {
        get { raft.opening }
        _modify { yield &raft.opening }
    }
    var durableIndex: LogIndex { raft.durableIndex }
    package var readIndexesInFlight: Int { readIndexes.openCount }

    func checkInvariants() throws(BrokenInvariant) {
        try invariant("Only committed entries are applied.", applied <= status.commit)
        try invariant("Only committed entries count as durable.", durableIndex <= status.commit)
        try invariant("Each queued proposal has its request's identifier.", proposers.count == proposals.count)
        try invariant("The parked proposals are counted with their size.", parkedBytes == memoryBytes(parked[...]))
        try invariant("The next parked proposal gets the whole time to wait.", !parked.isEmpty || parkedTicks == 0)
        try invariant("Only a leader sends entries to removed members.", departing.isEmpty || status.role == .leader)
    }

    // MARK: Input

    package mutating func tick(now: Instant) {
        // As in etcd, the election timeout does not run while a candidate saves its term. With a slow disk, it could otherwise pass
        // before each request for votes.
        if unsavedCandidacy == 0 || raft.basicStatus.role != .candidate { raft.tick() }
        if !parked.isEmpty { parkedTicks += 1 }
        countDownDepartures()
        if let context = readIndexes.retry(now: now) { raft.readIndex(context: context) }
    }

    mutating func sendReceipts(to takers: [MemberID]) { raft.receiptTakers = takers }

    /// Queues a proposal. The next call of `process` passes all queued proposals to Raft together. If one is bound to a term, that call
    /// must come before the next message or tick, which could end the term.
    package mutating func propose(_ proposal: Proposal) {
        proposals.append(Entry(term: proposal.term, index: 0, type: .normal, data: proposal.data))
        proposers.append(proposal.requestID)
    }

    /// Queues a proposal again that Raft has refused.
    package mutating func propose(_ refused: RefusedProposal) {
        proposals.append(refused.entry)
        proposers.append(refused.requestID)
    }

    package mutating func proposeConfigurationChange(_ change: ConfChange) {
        proposals.append(Entry(term: 0, index: 0, type: .confChange, data: change.encoded()))
        proposers.append(change.id)
    }

    package mutating func requestReadIndex(_ id: ReadIndexID) {
        readIndexes.add(id)
    }

    package mutating func receive(_ message: Message) {
        // A message that Raft refuses, such as one from a removed member, is dropped as if it were lost on the network; the
        // sender retries. Only an inconsistency with this member's own log is a failure.
        var message = message
        if message.type == .propose {
            dropOtherTerms(from: &message.entries)
            yieldIfRemoved(by: message.entries)
            if canPropose { park(takeUntimelyChanges(from: &message.entries)) }
            if message.entries.isEmpty { return }
            if pressure != .none { return hold(message.entries) }
            // Those that have waited come first.
            unpark()
        }
        do throws(RaftError) {
            try raft.step(message)
        } catch {
            if case .inconsistentLog = error { outbox.failure = error }
            if message.type == .propose, !canPropose { park(message.entries) }
        }
    }

    // MARK: Proposals of followers

    /// Drops the proposals that are bound to a term in which this member does not lead. Their proposer repeats them when it sees a later
    /// term without them, so they would be applied twice if they were forwarded, or kept for the next leader.
    private func dropOtherTerms(from entries: inout [Entry]) {
        let status: RaftBasicStatus = raft.basicStatus
        entries.removeAll { $0.term != 0 && ($0.term != status.term || status.role != .leader) }
    }

    /// Whether there is a leader that accepts proposals.
    private var canPropose: Bool {
        let status = raft.basicStatus
        return status.lead != 0 && status.leadTransferee == 0
    }

    /// Whether a change of the configuration can be proposed. If a leader does not take it yet, Raft replaces it by an empty entry,
    /// and nobody gets an error.
    private var acceptsConfigurationChange: Bool {
        let status = raft.basicStatus
        return canPropose && raft.takesConfChange && term(at: status.commit) == status.term
    }

    /// The positions of the changes of the configuration that Raft would replace by empty entries. It takes one at a time.
    private func untimelyChanges(in entries: [Entry]) -> [Int] {
        let changes = entries.indices.filter { entries[$0].isConfigurationChange }
        return !changes.isEmpty && acceptsConfigurationChange ? Array(changes.dropFirst()) : changes
    }

    private func takeUntimelyChanges(from entries: inout [Entry]) -> [Entry] {
        let positions = untimelyChanges(in: entries)
        let taken = positions.map { entries[$0] }
        for position in positions.reversed() { entries.remove(at: position) }
        return taken
    }

    /// Keeps proposals from followers until there is a next leader. Followers forward their proposals to the leader that they know,
    /// and are not notified if Raft refuses them there. So if the proposals were dropped here, these writes would time out whenever
    /// leadership moves.
    private mutating func park(_ entries: [Entry]) {
        let bytes = memoryBytes(entries[...])
        guard parked.isEmpty || parkedBytes + bytes <= pools.forwardedWrites else { return }
        parked += entries
        parkedBytes += bytes
    }

    private mutating func hold(_ entries: [Entry]) {
        park(entries)
        if pressure == .database, parkedBytes >= pools.forwardedWrites / 2 { parkedTicks = max(parkedTicks, Self.heldTicksMax) }
    }

    private var takesParked: Bool { pressure == .none || pressure == .database && parkedTicks >= Self.heldTicksMax }

    private var canUnpark: Bool {
        !parked.isEmpty && canPropose && takesParked && (acceptsConfigurationChange || !parked.allSatisfy(\.isConfigurationChange))
    }

    private mutating func unpark() {
        if !parked.isEmpty {
            var kept: [Entry] = parked
            dropOtherTerms(from: &kept)
            if kept.count < parked.count { parkedBytes = memoryBytes(kept[...]) }
            parked = kept
        }
        if canUnpark {
            // One message's worth, because the log may be full after it.
            var room = pools.logRead
            var accepted = Array(
                parked.prefix { entry in
                    defer { room -= entry.memoryBytes }
                    return room > 0
                })
            let later = parked.dropFirst(accepted.count)
            let untimely = takeUntimelyChanges(from: &accepted)
            parked = later + untimely
            parkedBytes = memoryBytes(parked[...])
            if !accepted.isEmpty { try? raft.propose(accepted) }
        } else if parkedTicks >= Self.parkedTicksMax {
            parked = []
        }
        guard parked.isEmpty else { return }
        parkedBytes = 0
        parkedTicks = 0
    }

    package mutating func campaign() {
        try? raft.campaign()
    }

    /// See `RaftNode.campaignsBehindChange`.
    package mutating func allowCampaignBehindChange(_ isAllowed: Bool) { raft.campaignsBehindChange = isAllowed }

    package mutating func transferLeadership(to target: MemberID) {
        raft.transferLeadership(to: target)
    }

    /// Whether a campaign begins with a pre-vote, which disturbs no leader.
    package mutating func hear(_ voter: MemberID, term: Term, logEnd: EntryPosition) { raft.hear(voter, term: term, logEnd: logEnd) }
    package mutating func endVetting(awaiting unheardVoters: Set<MemberID>) { raft.endVetting(awaiting: unheardVoters) }
    package mutating func stopAwaitingVoters() { raft.stopAwaitingVoters() }

    package var usesPreVote: Bool { raft.usesPreVote }

    /// Makes a follower forget its leader until the next message from one.
    package mutating func forgetLeader() {
        try? raft.forgetLeader()
    }

    /// Tells Raft that the connection to a member is broken, so that the last messages may be lost.
    package mutating func reportUnreachable(_ peer: MemberID) {
        raft.reportUnreachable(peer)
    }

    package mutating func reportSnapshot(_ peer: MemberID, success: Bool) {
        raft.reportSnapshot(peer, success: success)
    }

    /// Delivers the messages of an append that is now durable.
    package mutating func appended(_ responses: [Message]) {
        for message in responses {
            if message.to == raft.basicStatus.id {
                receive(message)
            } else {
                if message.type == .vote, message.term == unsavedCandidacy { unsavedCandidacy = 0 }
                outbox.peerMessages.append(message)
            }
        }
    }

    package mutating func configurationChanged(_ change: ConfChangeV2) -> ConfState {
        let before = raft.status
        confState = raft.applyConfChange(change)
        if before.basic.role == .leader { recordDepartures(before) }
        return confState
    }

    /// Records that a leader's snapshot is installed, so that everything up to its index is applied.
    package mutating func snapshotInstalled(_ snapshot: Snapshot) {
        applied = max(applied, snapshot.metadata.index)
    }

    /// Records that everything up to `index` is applied, and gives Raft the `responses` that came with the entries.
    package mutating func entriesApplied(_ index: LogIndex, responses: [Message]) {
        for message in responses { receive(message) }
        applied = max(applied, index)
        shortenWindow(atLeast: Self.compactionStep)
    }

    /// Records that a snapshot is durable, so that the entries up to its index may be removed from memory.
    package mutating func snapshotSaved(_ snapshot: Snapshot) {
        try? raft.storage.createSnapshot(
            index: snapshot.metadata.index, confState: snapshot.metadata.confState, data: snapshot.data)
        if opening.index > 0 { offerSnapshot() }
        shortenWindow(atLeast: 1)
    }

    /// The last entry that no follower gets any more, unless `keepsLog` is set.
    var lastRemovable: LogIndex {
        let last = min(applied, durableIndex)
        return last - min(last, catchUpEntries)
    }

    /// Removes old entries from the log.
    /// - Parameter entries: the least number of entries to remove. If there are fewer, this does nothing.
    private mutating func shortenWindow(atLeast entries: UInt64) {
        if !keepsLog, lastRemovable >= raft.storage.firstIndex + entries { removeEntries(through: lastRemovable) }
    }

    /// Followers that need one of these applied entries get a snapshot.
    mutating func removeEntries(through index: LogIndex) {
        if offerSnapshot() { try? raft.storage.compact(to: index) }
    }

    /// Raft offers a snapshot of the applied state to followers that need an entry that they cannot get. The replica creates the snapshot
    /// only when Raft sends it.
    @discardableResult
    private mutating func offerSnapshot() -> Bool {
        guard let term = term(at: applied) else { return false }
        raft.storage.snapshotOffer = .given(Snapshot(metadata: SnapshotMetadata(confState: confState, index: applied, term: term)))
        return true
    }

    mutating func unloadEntries() { raft.unloadEntries(keeping: pools.followerEntries) }

    var missingEntries: [MissingEntries] { raft.missingEntries }

    mutating func reload(_ entries: [Entry], for reader: MemberID) { raft.reload(entries, for: reader) }

    /// The changes of the configuration in this part of the log.
    func changes(from lower: LogIndex, through upper: LogIndex) -> [Entry] {
        let upper = min(upper, raft.storage.lastIndex)
        return lower <= upper ? raft.storage.changes(in: lower..<upper + 1) : []
    }

    /// Whether the log has this entry, or had it before a snapshot.
    func matches(index: LogIndex, term: Term) -> Bool { index < raft.basicStatus.commit || self.term(at: index) == term }

    package func term(at index: LogIndex) -> Term? {
        try? raft.storage.term(index)
    }

    /// The entries from `lower` through `upper` that are still in memory, as many as fit into `sizeMax` bytes, but at least one.
    package func entries(from lower: LogIndex, through upper: LogIndex, sizeMax: UInt64 = .max) -> [Entry] {
        let lower = max(lower, raft.storage.firstLoadedIndex)
        let upper = min(upper, raft.storage.lastIndex)
        guard lower <= upper else { return [] }
        return (try? raft.storage.entries(from: lower, to: upper + 1, sizeMax: sizeMax)) ?? []
    }

    // MARK: Output

    /// Whether `process` has anything to do.
    package var hasWork: Bool {
        raft.hasReady || !proposals.isEmpty || canUnpark || readIndexes.canSend
    }

    /// Processes everything that was received or queued, and puts the results into the outbox.
    package mutating func process(now: Instant) {
        processedAt = now
        unpark()
        if !proposals.isEmpty {
            var batch = proposals
            proposals.removeAll(keepingCapacity: true)
            yieldIfRemoved(by: batch)
            // This member proposes the refused changes again later.
            for position in untimelyChanges(in: batch).reversed() where proposers[position] != 0 {
                outbox.refused.append(RefusedProposal(requestID: proposers.remove(at: position), entry: batch.remove(at: position)))
            }
            do throws(RaftError) {
                if !batch.isEmpty { try raft.propose(batch) }
            } catch {
                for (entry, id) in zip(batch, proposers) where id != 0 {
                    outbox.refused.append(RefusedProposal(requestID: id, entry: entry))
                }
            }
            proposers.removeAll(keepingCapacity: true)
        }
        if let context = readIndexes.send(now: now) { raft.readIndex(context: context) }
        while raft.hasReady {
            let ready = raft.ready()
            take(ready)
        }
        updateDeparting()
        let status = raft.basicStatus
        if status.lead != lastStatus.lead || status.term != lastStatus.term || status.role != lastStatus.role {
            // Open requests for read indexes are abandoned only when there is a new leader. Until then they wait, or time out.
            if status.lead != lastStatus.lead, status.lead != 0 { abandonReadIndexes() }
            lastStatus = status
            outbox.status = status
        }
        let lines = raft.drainLog()
        if !lines.isEmpty { outbox.logLines += lines }
    }

    private mutating func take(_ ready: Ready) {
        // Requests for votes wait until the candidate's new term is durable. If the member forgot the term in a crash, it could
        // become leader in this term twice, with different entries at the same indexes.
        var voteRequests: [Message] = []
        for message in ready.messages {
            switch message.type {
            case .vote:
                voteRequests.append(message)
                unsavedCandidacy = message.term
            case .storageAppend:
                let hardState = HardState(term: message.term, vote: message.vote, commit: message.commit)
                outbox.appends.append(
                    LogAppend(
                        entries: message.entries,
                        hardState: hardState.isEmpty ? nil : hardState,
                        snapshot: message.snapshot,
                        mustSync: ready.mustSync,
                        // A Ready with requests for votes also has the append with the new term, and the append comes last.
                        responses: voteRequests.isEmpty ? message.responses : voteRequests + message.responses
                    )
                )
                // The entries are in memory at once. Only their acknowledgement waits for the disk.
                if !hardState.isEmpty { raft.storage.hardState = hardState }
                if let snapshot = message.snapshot {
                    try? raft.storage.applySnapshot(snapshot)
                    confState = snapshot.metadata.confState
                    raft.storage.snapshotOffer = .stored
                    opening.index = 0
                }
                findRaise(in: message.entries)
                do throws(StorageError) {
                    try raft.storage.append(message.entries)
                } catch {
                    outbox.failure = .inconsistentLog("\(error)")
                }
            case .storageApply:
                outbox.committed.append(CommittedEntries(entries: message.entries, responses: message.responses))
            default:
                outbox.peerMessages.append(message)
            }
        }
        for state in ready.readStates { finishReadIndex(state) }
    }

    // MARK: Removed members

    /// Transfers leadership if a proposal would remove this member while it is the leader, because a removed leader could not
    /// report the outcome of writes to its clients. Raft refuses the proposal during the transfer, and the proposal then goes to
    /// the next leader. This happens at most once per term.
    private mutating func yieldIfRemoved(by entries: [Entry]) {
        let status = raft.basicStatus
        guard status.role == .leader, status.leadTransferee == 0, departureTerm != status.term,
            entries.contains(where: { $0.type == .confChange && Self.removes(status.id, $0) })
        else { return }
        let (progress, voters) = (raft.status.progress, raft.status.members.voters)
        var best: (id: MemberID, isActive: Bool, match: LogIndex)?
        for position in progress.indices {
            let (id, its) = (progress.id(at: position), progress[position: position])
            guard id != status.id, voters.contains(id) else { continue }
            // Active members are preferred, then those with the longest log. Right after a quorum check, no member counts as
            // active.
            if let best, (best.isActive ? 1 : 0, best.match) >= (its.isRecentlyActive ? 1 : 0, its.match) { continue }
            best = (id, its.isRecentlyActive, its.match)
        }
        guard let target = best else { return }
        departureTerm = status.term
        raft.transferLeadership(to: target.id)
    }

    private static func removes(_ id: MemberID, _ entry: Entry) -> Bool {
        guard let change = try? ConfChange(decoding: entry.data) else { return false }
        return change.type == .removeNode && change.nodeID == id
    }

    /// Whether the member was removed within the last second, so that writes of its clients may still be under way.
    package func isDeparting(_ id: MemberID) -> Bool { departing[id] != nil }

    private mutating func recordDepartures(_ before: RaftStatus) {
        let members = raft.status.progress
        for position in before.progress.indices {
            let (id, progress) = (before.progress.id(at: position), before.progress[position: position])
            guard id != before.basic.id, !members.contains(id), progress.state == .replicate else { continue }
            departing[id] = DepartingMember(next: progress.next)
        }
    }

    private mutating func countDownDepartures() {
        if departing.isEmpty { return }
        for id in departing.keys { departing[id]?.ticksLeft -= 1 }
        departing = departing.filter { $0.value.ticksLeft > 0 }
    }

    /// Raft sends nothing more to a removed member. But entries committed after the removal may contain writes of that member's
    /// clients, so the leader still sends it entries for about a second.
    private mutating func updateDeparting() {
        if departing.isEmpty { return }
        let status = raft.basicStatus
        guard status.role == .leader else {
            departing = [:]
            return
        }
        for id in departing.keys.sorted() {
            guard var member = departing[id], status.commit > member.commit else { continue }
            let entries =
                status.commit >= member.next
                ? self.entries(from: member.next, through: status.commit, sizeMax: Self.departingBytesMax) : []
            guard let before = term(at: member.next - 1), entries.isEmpty || entries[0].index == member.next else { continue }
            outbox.peerMessages.append(
                Message(
                    type: .append, to: id, from: status.id, term: status.term, logTerm: before, index: member.next - 1,
                    entries: entries, commit: status.commit))
            member.next += UInt64(entries.count)
            // The next call sends the entries that did not fit into this message.
            member.commit = min(status.commit, member.next - 1)
            departing[id] = member
        }
    }

    // MARK: Read indexes

    private mutating func finishReadIndex(_ state: ReadState) {
        let read = ReadIndex(index: state.index, receivedAt: processedAt)
        for id in readIndexes.takeServed(by: state.context) { outbox.readIndexes.append((id, .confirmed(read))) }
    }

    private mutating func abandonReadIndexes() {
        for id in readIndexes.takeOpen() { outbox.readIndexes.append((id, .leaderChanged)) }
    }
}

extension Entry {
    fileprivate var isConfigurationChange: Bool { type != .normal }
}

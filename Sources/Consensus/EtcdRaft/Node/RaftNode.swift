// A member's part in the Raft algorithm (Ongaro and Ousterhout 2014; Ongaro's dissertation 2014).
//
// A node receives ticks, messages and proposals, and returns `Ready` values. It sends the same messages and logs the
// same lines as etcd's implementation. It never waits, and uses neither a clock nor the disk. Its random numbers come
// from a seed.
//
// Invariants: a term has at most one leader. Term, commit index and applied index never decrease. A vote or an
// acknowledgement is sent only after the state that it promises is saved.
//
//     RaftNode+Step            a message's term; votes
//     RaftNode+Election        ticks, campaigns, changes of role
//     RaftNode+Leader          what the leader does with messages; proposals; leadership transfer
//     RaftNode+Replication     sending entries and snapshots; committing
//     RaftNode+Opening         an entry of a new leader that only some members get
//     RaftNode+Receipts        keeping entries coming to a follower whose disk is late
//     RaftNode+Unloading       entries that have left memory
//     RaftNode+Follower        what followers and candidates do
//     RaftNode+ReadIndex       linearizable reads
//     RaftNode+Configuration   changes of the members
//     RaftNode+Ready           handing out work as `Ready` values

package import EtcdBase
package import EtcdRaftMessages

package struct RaftNode: ~Copyable, Sendable {
    // These two never change. With `let`, Swift 6.2 refuses the mutating calls in the initializer.
    private(set) var id: MemberID
    private(set) var configuration: RaftConfiguration
    var log: ReplicatedLog
    var tracker: ProgressTracker
    var reads = ReadIndexQueue()
    /// Read index requests that wait until this member, as a new leader, has committed an entry of its term.
    var postponedReads: [Message] = []
    var outbox = Outbox()
    var handedOut: HandedOut
    var timers: Timers
    var lines: RaftLogLines

    var term: Term = 0
    var vote: MemberID = 0
    var lead: MemberID = 0
    var role = RaftRole.follower
    var leadership = Leadership()
    package internal(set) var floor: ElectionFloor
    /// The members that get receipts if they lead. The owner sets them while a save is overdue.
    package var receiptTakers: [MemberID] = []
    /// Whether this member campaigns although it has not applied the last change of the configuration in its log. With only one such
    /// change, that is safe: a member that has not heard of its commit does the same, and the quorums before and after it overlap.
    package var campaignsBehindChange: Bool = false
    package var opening: OpeningEntry = OpeningEntry()

    /// Messages and read states for the next `Ready`.
    struct Outbox: Sendable {
        var messages: [Message] = []
        /// Messages that are sent only after everything that is unsaved now has been saved.
        var messagesAfterSaving: [Message] = []
        var readStates: [ReadState] = []
    }

    /// The contents of the last `Ready`, to which the next one is compared.
    struct HandedOut: Sendable {
        var softState: SoftState
        var hardState: HardState
        /// Without `asyncStorageWrites`: messages to this member itself, which `advance` processes.
        var stepsOnAdvance: [Message] = []
    }

    struct Timers: Sendable {
        /// Ticks since the last election timeout or the last message of the leader.
        var election = 0
        var heartbeat = 0
        /// The current election timeout in ticks, drawn at random.
        var electionTimeout = 0
        var random: SeededRandom
    }

    /// State that only a leader has.
    struct Leadership: Sendable {
        /// The member to which leadership is being transferred; 0 if none.
        var transferee: MemberID = 0
        /// No configuration change in the log has a higher index than this. The next change may be proposed only when
        /// the entry at this index is applied.
        var pendingConfIndex: LogIndex = 0
        /// The data of the entries that are not committed, in bytes.
        var uncommittedSize: UInt64 = 0
    }

    /// Starts from the state in `storage`.
    package init(_ configuration: RaftConfiguration, storage: MemoryStorage) throws(RaftError) {
        let configuration = configuration.resolved()
        self.configuration = configuration
        id = configuration.id
        floor = ElectionFloor(configuration)
        log = ReplicatedLog(storage, applyingSizeMax: configuration.maxCommittedSizePerReady)
        tracker = ProgressTracker(
            inflightsMax: configuration.maxInflightMessages,
            inflightsSizeBytesMax: configuration.maxInflightBytes
        )
        timers = Timers(random: SeededRandom(seed: configuration.seed))
        lines = RaftLogLines(
            minimumLevel: configuration.minimumLogLevel, logsStaleAcknowledgements: configuration.logsStaleAcknowledgements)
        handedOut = HandedOut(softState: SoftState(lead: 0, role: .follower), hardState: HardState())

        // The checks come last, because Swift cannot destroy a noncopyable value while some of its properties are not
        // set.
        try configuration.validate()
        try restoreMembers(storage.snapshot.metadata.confState)
        try load(storage.hardState)
        if configuration.applied > 0 {
            guard configuration.applied <= log.committed, configuration.applied >= log.applied else {
                throw .invalidConfiguration(
                    "applied(\(configuration.applied)) is out of range [prevApplied(\(log.applied)), "
                        + "committed(\(log.committed))]"
                )
            }
            log.setApplied(configuration.applied, size: 0)
        }
        becomeFollower(term, lead: 0)
        handedOut = HandedOut(softState: softState, hardState: currentHardState)
        let peers = tracker.members.voters.all.ids.map(hexadecimal).joined(separator: ",")
        let last = log.last
        record(
            .info,
            "newRaft \(hexadecimal(id)) [peers: [\(peers)], term: \(term), commit: \(log.committed), "
                + "applied: \(log.applied), lastindex: \(last.index), lastterm: \(last.term)]"
        )
    }

    private mutating func load(_ state: HardState) throws(RaftError) {
        if state.isEmpty { return }
        guard state.commit >= log.committed, state.commit <= log.lastIndex else {
            throw .inconsistentLog(
                "\(hexadecimal(id)) state.commit \(state.commit) is out of range [\(log.committed), \(log.lastIndex)]"
            )
        }
        log.setCommitted(state.commit)
        term = state.term
        vote = state.vote
    }

    /// Gives a new cluster its first members. This appends an entry for each member. The entries are committed and take
    /// effect at once. The first Ready contains these entries like any others.
    /// - Parameter peers: all members, each with a context for the application. The order must be the same on every
    ///   member.
    package mutating func bootstrap(_ peers: [(id: MemberID, context: Bytes)]) throws(RaftError) {
        if peers.isEmpty { throw .invalidConfiguration("must provide at least one peer to Bootstrap") }
        if log.lastIndex != 0 { throw .invalidConfiguration("can't bootstrap a nonempty Storage") }
        handedOut.hardState = HardState()
        becomeFollower(1, lead: 0)
        var entries: [Entry] = []
        for (offset, peer) in peers.enumerated() {
            let change = ConfChange(type: .addNode, nodeID: peer.id, context: peer.context)
            entries.append(
                Entry(term: 1, index: LogIndex(offset) + 1, type: .confChange, data: change.encoded())
            )
        }
        log.append(entries, &lines)
        log.setCommitted(LogIndex(entries.count))
        for peer in peers { applyConfChange(ConfChange(type: .addNode, nodeID: peer.id).asV2) }
    }

    // MARK: State

    /// The log in memory. The owner of the node adds saved entries to it, compacts it and makes snapshots.
    package var storage: MemoryStorage {
        _read { yield log.storage }
        _modify { yield &log.storage }
    }

    var softState: SoftState { SoftState(lead: lead, role: role) }
    var currentHardState: HardState { HardState(term: term, vote: vote, commit: log.committed) }

    /// The status without the members and their progress. It is cheap enough to be read in every iteration of the
    /// owner's loop.
    package var basicStatus: RaftBasicStatus {
        RaftBasicStatus(
            id: id,
            term: term,
            vote: vote,
            commit: log.committed,
            applied: log.applied,
            lead: lead,
            role: role,
            leadTransferee: leadership.transferee
        )
    }

    package var status: RaftStatus {
        RaftStatus(
            basic: basicStatus,
            members: tracker.members,
            progress: role == .leader ? tracker.progress : ProgressMap()
        )
    }

    /// The log lines since the last call.
    package mutating func drainLog() -> [RaftLogLine] { lines.drain() }

    mutating func record(_ level: RaftLogLine.Level, _ text: String) {
        lines.add(level, text)
    }

    // MARK: Requests

    /// Starts an election if this member may become leader.
    package mutating func campaign() throws(RaftError) {
        try receive(Message(type: .hup))
    }

    /// - Throws: `proposalDropped` if there is no leader or the proposal was refused. A proposal can get lost even if
    ///   nothing is thrown.
    package mutating func propose(_ data: Bytes) throws(RaftError) {
        try propose([Entry(data: data)])
    }

    /// Proposes several entries in one message. Only their types and data are used.
    package mutating func propose(_ entries: [Entry]) throws(RaftError) {
        try receive(Message(type: .propose, from: id, entries: entries))
    }

    package mutating func proposeConfChange(_ change: ConfChange) throws(RaftError) {
        try receive(Message(type: .propose, entries: [Entry(type: .confChange, data: change.encoded())]))
    }

    package mutating func proposeConfChange(_ change: ConfChangeV2) throws(RaftError) {
        try receive(Message(type: .propose, entries: [Entry(type: .confChangeV2, data: change.encoded())]))
    }

    /// Requests the index that must be applied before a read is linearizable. The result is a `ReadState` with the same
    /// context. It never comes if there is no leader or the leader changes.
    package mutating func readIndex(context: Bytes) {
        receiveIgnoringErrors(Message(type: .readIndex, entries: [Entry(data: context)]))
    }

    package mutating func transferLeadership(to target: MemberID) {
        receiveIgnoringErrors(Message(type: .transferLeader, from: target))
    }

    /// Makes a follower forget its leader, so that it may vote for another member.
    package mutating func forgetLeader() throws(RaftError) {
        try receive(Message(type: .forgetLeader))
    }

    /// Reports that the last message to `peer` was not delivered.
    package mutating func reportUnreachable(_ peer: MemberID) {
        receiveIgnoringErrors(Message(type: .unreachable, from: peer))
    }

    /// Reports whether sending a snapshot to `peer` succeeded.
    package mutating func reportSnapshot(_ peer: MemberID, success: Bool) {
        receiveIgnoringErrors(Message(type: .snapshotStatus, from: peer, reject: !success))
    }

    private mutating func receiveIgnoringErrors(_ message: Message) {
        // The caller does not need the errors of these messages.
        do throws(RaftError) { try receive(message) } catch {}
    }

    /// Processes a message from another member or a response from local storage.
    /// - Throws: the reason why the message was ignored. Only `inconsistentLog` is a fault of this member.
    package mutating func step(_ message: Message) throws(RaftError) {
        let isFromStorage = LocalTarget.isLocal(message.from)
        if message.type.isLocal && !isFromStorage { throw .localMessage }
        if message.type.isResponse && !isFromStorage && !tracker.progress.contains(message.from) { throw .peerNotFound }
        try receive(message)
    }

    /// Replaces the current election timeout, which was drawn at random. For tests.
    package mutating func setElectionTimeout(ticks: Int) {
        timers.electionTimeout = ticks
    }
}

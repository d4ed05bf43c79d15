// A member of the simulated cluster: its disk, its clock and, while its process runs, the `Member` itself. Queues take the
// place of the server's threads.

import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk

/// A member and its surroundings.
final class SimulatedMember {
    let slot: Int
    let name: String
    var peerURL: String
    var disk: SimulatedDisk
    var clock: SimulatedClock
    var id: MemberID = 0
    var incarnation = 0
    var hasForceFlag = false
    /// What the member tells the others, see `MemberRole.hasProtocol`.
    var announcesProtocol: Bool = true
    /// The member itself, of the same type as in the server; nil while the process is down.
    var running: Member?
    /// The member's state, which the checkers read.
    var state: MemberState?
    var log: WALWriter?
    var commit: BackendWriter?
    var keyIndexFile: KeyIndexFile?
    /// Events for the member's next iteration.
    private var events: [MemberEvent] = []
    private var clientEvents: [ClientEvent] = []
    var isIterationScheduled = false
    /// Jobs that have begun on simulated threads, by their numbers.
    /// A job keeps reading the file that it began with, also if a sound one replaces that file.
    var jobs: [UInt64: (token: UInt64, job: Job, hadDamage: Bool)] = [:]
    /// When the connection to each other member began; unreachable members are missing.
    var connections: [MemberID: Instant] = [:]
    var logQueue: [LogRequest] = []
    /// With little memory: the entries that the member has appended or read last, because its log may not show them to the checkers.
    var unloaded: [LogIndex: Entry] = [:]
    var logReplies: [LogReply] = []
    var isLogBusy = false
    /// The last entry of each batch that its database has got.
    private(set) var storedPositions: Set<Position> = []
    var commitQueue: [CommitRequest] = []
    var commitReplies: [CommitReply] = []
    var isCommitBusy = false
    /// The whole process is suspended until this time.
    var pausedUntil: VirtualTime = 0
    /// Whether an operator has asked to remove the member. The request may take effect much later, or never.
    var isRemovalRequested = false
    var isRemoved = false
    var isRestartScheduled = false
    /// The running cluster that the member joins; nil for a member of the initial cluster.
    var existingCluster: ExistingCluster?
    /// Whether writes take a hundred times as long.
    var isDiskSlow = false
    /// The disk performs no writes until this time.
    var diskHangsUntil: VirtualTime = 0
    /// How long each sync of the log takes; nil for a random time.
    var syncTime: VirtualTime?
    var sickness: Sickness = Sickness()
    /// The revision of the last snapshot that the member installed from a leader.
    var replacedAt: Int64 = 0
    var harm = HarmMarks()
    /// Whether any member has applied the removal of this one.
    var isRemovalApplied = false
    /// When the member's file is checked again.
    var nextDatabaseCheck: VirtualTime = 0
    /// The errors with which the member has ended calls. Only scenarios record them.
    var errors: [CallID: EtcdError] = [:]
    var marks = JoiningMarks()
    /// Set while the process has no member to run yet.
    var start: MemberStart?
    var answers: WaitingAnswers?
    var backupReading: (knowledge: BackupKnowledge, until: VirtualTime)?
    /// Only in a `JoiningPlan`.
    var process: SimulatedProcess?
    /// The voters without which its next start recovers the cluster.
    var lostVoters: Set<MemberID> = []

    init(slot: Int, disk: SimulatedDisk, clock: SimulatedClock) {
        self.slot = slot
        name = "m\(slot)"
        peerURL = Self.peerURL(slot)
        self.disk = disk
        self.clock = clock
    }

    static let directory: DataDirectory = DataDirectory("d")

    static func peerURL(_ slot: Int) -> String { "http://m\(slot):2380" }

    var isRunning: Bool { state != nil }
    var hasDamage: Bool { harm.hasDamage }
    /// Whether the member considers itself the leader. It may have been replaced.
    var isLeader: Bool { state?.raftStatus.role == .leader }
    /// Nil if the member does not consider itself the leader.
    var leaderTerm: Term? { isLeader ? state?.raftStatus.term : nil }
    var witness: QueuePromises.Witness { .init(slot: slot, incarnation: incarnation, replacedAt: replacedAt) }

    func post(_ event: MemberEvent) { events.append(event) }

    /// Events of clients come in batches, as they do from an event loop.
    func post(_ event: ClientEvent) { clientEvents.append(event) }

    func takeEvents() -> [MemberEvent] {
        defer { (events, clientEvents) = ([], []) }
        return clientEvents.isEmpty ? events : events + [.clients(loop: 0, clientEvents)]
    }

    /// Writes everything that the member has applied to its disk, and closes its files, as the server does when it stops.
    func finishWork() throws {
        guard let state, let stopped = running?.stop(), let closed = running?.close() else { return }
        running = nil
        _ = try log?.receive(logQueue + stopped.log + closed.log)
        notePositions(in: stopped.commit + closed.commit)
        _ = try commit?.receive(commitQueue + stopped.commit + closed.commit)
        _ = try commit?.saveKeyIndex(of: state.replica)
        if let log = log.take() { try log.close() }
        if let commit = commit.take() { commit.close() }
    }

    struct Position: Hashable {
        let index: LogIndex
        let term: Term
    }

    func notePositions(in requests: [CommitRequest]) {
        for case .commit(let batch) in requests { storedPositions.insert(Position(index: batch.consistentIndex, term: batch.term)) }
    }

    /// Ends the process and drops everything that was only in its memory.
    func dropProcess() {
        // Pending requests and the services that keep them refer to each other: `stop` breaks that cycle. The responses that it
        // returns are dropped, because a crashed process sends none.
        _ = running?.stop()
        running = nil
        state = nil
        log = nil
        commit = nil
        incarnation += 1
        isIterationScheduled = false
        (events, clientEvents) = ([], [])
        jobs = [:]
        connections = [:]
        logQueue = []
        unloaded = [:]
        logReplies = []
        commitQueue = []
        commitReplies = []
        isLogBusy = false
        isCommitBusy = false
        pausedUntil = 0
        replacedAt = 0
        (start, answers, process, harm.claims, backupReading) = (nil, nil, nil, [], nil)
    }
}

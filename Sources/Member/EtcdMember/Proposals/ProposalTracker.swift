// Tracks proposals on their way through Raft: their recipients, their deadlines, and those that wait for a leader.

import EtcdAdmission
import EtcdBase
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica

/// Knows each proposal from its beginning until it is applied, times out or the member stops.
///
/// Proposals that are made while there is no leader, and proposals that Raft refused, wait for the next leader. For those that were in
/// flight when a leader was lost, see `ProposalTracker+Attempts.swift`.
///
/// The log writes everything that it gets, in order. So if a client sends large writes faster than the disk takes them, they wait
/// here, where the callers take turns by their weights. One that writes little is therefore next.
///
/// While the leader stays the same, a caller's proposals keep their order, except for urgent ones.
final class ProposalTracker {
    /// Receives the outcome of a proposal.
    enum Recipient {
        /// The client that sent the request. It gets the response of the state machine.
        case client(any ResponseWriter)
        /// A step of a call, or of the member's own work.
        case step(ProposalContinuation)

        var caller: CallerName {
            switch self {
            case .client(let writer): writer.caller
            case .step(let continuation): continuation.caller
            }
        }

        /// Whether a client waits for the outcome.
        var isAwaited: Bool {
            switch self {
            case .client(let writer): writer.isOpen
            case .step(let continuation): continuation.writer?.isOpen ?? false
            }
        }
    }

    /// What a proposal counts in its caller's limits until it has its outcome.
    indirect enum Reservation {
        case response(ResponseSize, any ResponseWriter)
        case lease(LeaseID, CallerName)
        case leaseKeys(ProposedLeaseKeys, and: Reservation?)
    }

    struct Pending {
        /// The kind of the client's request; nil for a membership change and for the member's own requests.
        let kind: RaftRequestKind?
        let recipient: Recipient
        let begun: Instant
        var deadline: Instant
        let reservation: Reservation?
        /// The proposal while it waits for the log or the database. A timeout frees it.
        fileprivate var waiting: Proposal?
        /// The size of the proposal while it counts in `log`.
        fileprivate var logBytes = 0
        /// When Raft got the proposal.
        fileprivate var passed = Instant(nanoseconds: 0)
        var attempt: Attempt = .none

        fileprivate var isUrgent: Bool { kind.map(urgentKinds.contains) ?? true }
    }

    /// The proposals that Raft gets with the next step.
    struct Requests {
        var proposals: [Proposal] = []
        var configurationChanges: [ConfChange] = []
        /// Changes of the configuration that Raft refused earlier and may accept now.
        var refused: [RefusedProposal] = []
    }

    enum Parked {
        case proposal(Proposal)
        case configurationChange(ConfChange)
        case refused(RefusedProposal)

        var id: UInt64 {
            switch self {
            case .proposal(let proposal): proposal.requestID
            case .configurationChange(let change): change.id
            case .refused(let proposal): proposal.requestID
            }
        }
    }

    /// A proposal that times out gets the error that the leader was lost, if a new leader was elected less than this many election
    /// timeouts after the proposal began.
    private static let leaderLossTimeouts = 2

    /// A proposal that has timed out is taken for lost after this time with one leader. Messages between members are not delayed for
    /// so long, because their connections time out sooner.
    private static let overdueTimeMax = Duration.seconds(60)

    private let timeoutNanoseconds: UInt64
    let electionTimeout: Duration
    private var lastID: UInt64
    var pending: [UInt64: Pending] = [:]
    /// Proposals that have timed out, and whose recipient needs to know if they are applied after all.
    private var overdue: [UInt64: Pending] = [:]
    /// Proposals that wait for a leader, or for the fate of earlier ones.
    var parked: [Parked] = []
    /// The term of the last bound attempts. All that are undecided have this term, because later proposals wait for them.
    var boundTerm: Term?
    /// The bytes that this member has passed to Raft and not applied yet. The queue has the identifiers of further proposals.
    private let log: Slots<CallerName, UInt64>
    private var contention = Contention()
    private var sharedCapacity = LogCapacity()
    /// The time of the member's last step.
    private var now = Instant(nanoseconds: 0)
    private let limiter: ClientLimiter
    /// Whether this member leads. The proposals of other members may get lost on their way to the leader.
    private var isLeader = false
    /// Whether so much waits for the database, or for a leader's log, that further proposals have to wait.
    var isDatabaseBehind = false
    /// When the current leader was elected.
    private var leaderElectedAt: Instant?
    var requests = Requests()
    private(set) var isStopped = false

    init(_ settings: ServiceSettings, _ admission: AdmissionControl) {
        limiter = admission.limiter
        log = Slots(.log, admission.meter, capacity: Limits.logBytesMax)
        timeoutNanoseconds = UInt64(max(0, settings.requestTimeout.wholeNanoseconds))
        electionTimeout = settings.electionTimeout
        // etcd's layout of request IDs: 16 bits of the member's ID, 40 bits of the start time and a
        // counter from the lowest 8 bits.
        lastID = (settings.memberID & 0xffff) << 48 | (settings.startMilliseconds & 0xff_ffff_ffff) << 8
    }

    // MARK: Proposing

    /// A request ID that is unique in the cluster.
    func newID() -> UInt64 {
        lastID &+= 1
        return lastID
    }

    /// An unused lease ID. It is positive, because clients would print a negative one with a sign.
    func newLeaseID() -> LeaseID { LeaseID(bitPattern: newID() & UInt64(LeaseID.max)) }

    /// - Parameters:
    ///   - kind: nil for a request of the member itself.
    ///   - hasLeader: if false, the proposal waits for a leader.
    func propose(
        _ proposal: Proposal, kind: RaftRequestKind?, for recipient: Recipient, now: Instant, hasLeader: Bool,
        reservation: Reservation? = nil
    ) {
        var call = begin(kind, recipient, now, reservation)
        if isLogBusy { contention.arrived(recipient.caller, now: now) }
        advance(to: now)
        if !hasLeader {
            parked.append(.proposal(proposal))
        } else if hasLogCapacity, log.queue.isEmpty {
            passToLog(proposal, &call)
        } else {
            call.waiting = proposal
            let caller = recipient.caller
            log.queue.append(proposal.requestID, for: caller, weight: limiter.weight(of: caller), isUrgent: call.isUrgent)
        }
        pending[proposal.requestID] = call
    }

    private var hasLogCapacity: Bool { !isDatabaseBehind && !log.isFull }
    private var isLogBusy: Bool { log.used >= Limits.logBytesMin }

    private func passToLog(_ proposal: Proposal, _ call: inout Pending) {
        requests.proposals.append(proposal)
        log.take(proposal.data.count)
        if contention.exists(at: now) { sharedCapacity.began(proposal.requestID, now: now) }
        (call.logBytes, call.passed) = (proposal.data.count, now)
    }

    /// - Parameter bytes: 0 if the proposal does not count.
    private func leaveLog(_ id: UInt64, bytes: Int, now: Instant) {
        sharedCapacity.ended(id, used: log.used, now: now)
        log.take(-bytes)
        advance(to: now)
    }

    /// - Parameter nanoseconds: Unix time minus the clock's time.
    func setUnixOffset(_ nanoseconds: Int64) { sharedCapacity.unixOffset = nanoseconds }

    /// To be called when writes of other members' clients were applied. All members share the leader's log.
    func othersWrote(now: Instant) {
        if isLogBusy { contention.extend(from: now) }
        advance(to: now)
    }

    /// Passes on waiting proposals, as far as the log can take them.
    private func continueWaiting() {
        while !isDatabaseBehind, let id = log.next() {
            // Nil if the proposal has timed out.
            let proposal = pending[id]?.waiting.take()
            log.queue.charge(proposal?.data.count ?? 0)
            guard let proposal, var call = pending[id] else { continue }
            passToLog(proposal, &call)
            pending[id] = call
        }
    }

    func propose(_ change: ConfChange, for recipient: Recipient, now: Instant, hasLeader: Bool) {
        pending[change.id] = begin(nil, recipient, now, nil)
        if hasLeader { requests.configurationChanges.append(change) } else { parked.append(.configurationChange(change)) }
    }

    /// Proposes an entry whose outcome nobody needs.
    func propose(_ data: Bytes) { requests.proposals.append(Proposal(data: data)) }

    private func begin(_ kind: RaftRequestKind?, _ recipient: Recipient, _ now: Instant, _ reservation: Reservation?) -> Pending {
        let deadline = Instant(nanoseconds: now.nanoseconds + timeoutNanoseconds)
        return Pending(kind: kind, recipient: recipient, begun: now, deadline: deadline, reservation: reservation)
    }

    /// Whether proposals wait until the log or the database has written others.
    var hasWaiting: Bool { !log.queue.isEmpty }

    /// To be called at the beginning of each step.
    func advance(to now: Instant) {
        self.now = now
        log.capacity = contention.exists(at: now) ? sharedCapacity.bytes(at: now) : Limits.logBytesMax
    }

    var hasRequests: Bool {
        !requests.proposals.isEmpty || !requests.configurationChanges.isEmpty || !requests.refused.isEmpty
            || (!log.queue.isEmpty && hasLogCapacity)
    }

    /// Raft must get the result while it still has this status.
    /// - Parameter canBind: whether the leader knows proposals that are bound to a term.
    func takeRequests(_ status: RaftBasicStatus, canBind: Bool) -> Requests {
        if !log.queue.isEmpty { continueWaiting() }
        if !requests.proposals.isEmpty { beginAttempts(status, canBind: canBind) }
        var taken = Requests()
        swap(&taken, &requests)
        return taken
    }

    // MARK: Outcomes

    /// Whether somebody waits for an outcome.
    var hasPending: Bool { !pending.isEmpty }

    /// Removes and returns a proposal that was applied; nil if nobody waits for it any more.
    func applied(_ id: UInt64, now: Instant) -> Pending? {
        let call = pending.removeValue(forKey: id)
        if let bytes = call?.logBytes { leaveLog(id, bytes: bytes, now: now) }
        return call ?? overdue.removeValue(forKey: id)
    }

    /// Removes the time limit of physical compactions that were applied. Their responses wait until the rows are
    /// removed, however long that takes. They have left the log, and no longer count for its slots.
    func compactionsBegan(_ ids: [UInt64], now: Instant) {
        for id in ids {
            guard let bytes = pending[id]?.logBytes else { continue }
            leaveLog(id, bytes: bytes, now: now)
            pending[id]?.logBytes = 0
            pending[id]?.deadline = Instant(nanoseconds: .max)
            pending[id]?.attempt = .none
        }
    }

    /// Removes and returns the compactions that wait for the removal of their rows.
    func takeCompactions() -> [Pending] {
        pending.filter { $0.value.deadline.nanoseconds == .max }.keys.sorted().compactMap { pending.removeValue(forKey: $0) }
    }

    /// Removes and returns the proposals that have timed out, with the errors for their recipients.
    /// - Parameter timeoutError: returns the error for a proposal that began at the given time, unless a leader was lost since.
    func expire(now: Instant, timeoutError: (Instant) -> EtcdError) -> [(Pending, EtcdError)] {
        advance(to: now)
        if !isLeader, log.used > 0 { stopCountingLostProposals(now: now) }
        let late = pending.filter { $0.value.deadline <= now }.sorted { $0.key < $1.key }
        guard !late.isEmpty else { return [] }
        let parkedIDs = Set(parked.map(\.id))
        for (id, call) in late {
            leaveLog(id, bytes: call.logBytes, now: now)
            pending[id] = nil
            if case .step(let step) = call.recipient, step.needsLateOutcome, call.waiting == nil, !parkedIDs.contains(id) {
                overdue[id] = call
            }
        }
        if !parked.isEmpty { parked.removeAll { pending[$0.id] == nil } }
        log.queue.removeAll { pending[$0] == nil }
        return late.map { id, call in
            if parkedIDs.contains(id) { return (call, .waitExceeded) }
            if case .abandoned = call.attempt { return (call, .timeoutDueToLeaderFail) }
            return (call, isLeaderLost(since: call.begun) ? .timeoutDueToLeaderFail : timeoutError(call.begun))
        }
    }

    /// To be called periodically while there is a leader. Without one, an entry can stay uncommitted for any time.
    func forgetOverdue(now: Instant) {
        if overdue.isEmpty { return }
        overdue = overdue.filter { now < max($0.value.deadline, leaderElectedAt ?? $0.value.deadline) + Self.overdueTimeMax }
    }

    /// A lost proposal would block further ones until it times out. So it counts for half an election timeout, which is several round
    /// trips.
    private func stopCountingLostProposals(now: Instant) {
        let lost = pending.filter { $0.value.logBytes > 0 && $0.value.passed + electionTimeout / 2 <= now }
        for (id, call) in lost.sorted(by: { $0.key < $1.key }) {
            leaveLog(id, bytes: call.logBytes, now: now)
            pending[id]?.logBytes = 0
        }
    }

    private func isLeaderLost(since begun: Instant) -> Bool {
        guard let elected = leaderElectedAt else { return false }
        return begun < elected && begun + electionTimeout * Self.leaderLossTimeouts > elected
    }

    /// Stops tracking. The caller must refuse all later proposals.
    /// - Returns: the proposals whose outcome will not be known.
    func stop() -> [Pending] {
        isStopped = true
        log.queue.removeAll()
        defer { (pending, overdue, parked) = ([:], [:], []) }
        return pending.sorted { $0.key < $1.key }.map(\.value)
    }

    var pendingCount: Int { pending.count }

    // MARK: Leaders

    /// Parks proposals that Raft refused because there is no leader or leadership is being transferred.
    func refused(_ proposals: [RefusedProposal]) {
        for refused in proposals where pending[refused.requestID] != nil {
            pending[refused.requestID]?.attempt = .none
            parked.append(refused.proposal.map(Parked.proposal) ?? .refused(refused))
        }
    }

    func leaderElected(_ status: RaftBasicStatus, now: Instant) {
        leaderElectedAt = now
        isLeader = status.role == .leader
        // Proposals of an earlier term may never be applied.
        if log.used > 0 { for id in pending.keys { pending[id]?.logBytes = 0 } }
        log.take(-log.used)
        contention = Contention()
        sharedCapacity.reset()
        advance(to: now)
        release(status)
    }

    /// Proposes everything that is parked, in order of arrival and before newer proposals, if there is a leader and it is not
    /// transferring its leadership.
    func release(_ status: RaftBasicStatus) {
        guard !parked.isEmpty, status.lead != 0, status.leadTransferee == 0 else { return }
        var released: [Proposal] = []
        for proposal in parked.sorted(by: { $0.id < $1.id }) {
            switch proposal {
            case .proposal(let proposal): released.append(proposal)
            case .configurationChange(let change): requests.configurationChanges.append(change)
            case .refused(let proposal): requests.refused.append(proposal)
            }
        }
        requests.proposals = released + requests.proposals
        parked = []
    }
}

extension EtcdError {
    /// The error of a proposal that has waited for a leader for too long. It is the error of Go's gRPC for an expired context.
    static let waitExceeded = EtcdError(code: .deadlineExceeded, message: "context deadline exceeded")
}

/// The entries of urgent calls.
private let urgentKinds: [RaftRequestKind] = RPC.allCases.compactMap {
    if $0.isUrgent, case .replicated(let kind) = $0.effect { kind } else { nil }
}

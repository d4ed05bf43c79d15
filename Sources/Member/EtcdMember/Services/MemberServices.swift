// The services of a member. Passes calls to them, collects their requests for Raft, the store and the host,
// and returns the results to them.
//
// Uses no socket, thread or clock: time is an argument. Requests that wait for the cluster end after the request timeout.

package import EtcdAdmission
import EtcdBBolt
package import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

/// Confined to the member's thread.
package final class MemberServices {
    let member: MemberState
    let shared: SharedComponents
    let kv: KVService
    package let watches: WatchHub
    let watchService: WatchService
    let leases: LeaseService
    let auth: AuthService
    let cluster: ClusterService
    let maintenance: MaintenanceService
    let locks: LockService
    let elections: ElectionService
    let health: HealthService
    let usage: UsageService
    let queues: KeyQueues
    let hasher: KeyHasher
    let damage: DamageControl
    private var leaderAbsence: LeaderAbsence
    /// Whether there has been no leader for three election timeouts.
    package private(set) var hasLostLeader = false
    /// Whether this member is a learner, and serves only the requests that learners may serve.
    package var isLearner = false

    init(_ member: MemberState) {
        self.member = member
        shared = SharedComponents(member)
        kv = KVService(shared)
        watches = WatchHub(shared)
        watchService = WatchService(shared, watches)
        leases = LeaseService(shared)
        auth = AuthService(shared)
        cluster = ClusterService(shared)
        hasher = KeyHasher(shared)
        health = HealthService(member.settings.services)
        maintenance = MaintenanceService(shared, hasher, health)
        damage = DamageControl(shared, hasher)
        maintenance.repair = damage.repair
        usage = UsageService(shared, watches)
        queues = KeyQueues(shared, kv, watches)
        locks = LockService(shared, queues)
        elections = ElectionService(queues)
        leaderAbsence = LeaderAbsence(electionTimeout: member.settings.services.electionTimeout)
    }

    var isStopped: Bool { shared.proposals.isStopped }
    var authorizer: CallAuthorizer { shared.authorizer }
    var admission: AdmissionControl { shared.admission }
    var limiter: ClientLimiter { shared.limiter }
    package var pieces: PieceSender { shared.pieces }
    package var admissionCounts: AdmissionCounts { admission.meter.counts }

    /// Lets an iteration begin at most this many small requests.
    package func limitIterations(toRequests count: Int) { admission.requestCostMax = count * Limits.requestCost }

    /// Whether tracing is enabled.
    package var isTraced: Bool {
        get { shared.recorder.isTraced }
        set { shared.recorder.isTraced = newValue }
    }

    /// The time of the current step.
    package var now: Instant {
        get { member.now }
        set { member.now = newValue }
    }

    // MARK: Requests to Raft, the store and the host

    /// Whether the services have requests. The member checks this several times in an iteration, so it must stay cheap.
    package var hasRequests: Bool {
        shared.reads.hasRequests || shared.proposals.hasRequests || shared.jobs.hasRequests || shared.forwarder.hasRequests
    }

    /// - Parameter isBehind: whether so many changes wait for the database that further writes have to wait.
    func setDatabaseBehind(_ isBehind: Bool) { shared.proposals.isDatabaseBehind = isBehind }

    func takeRequests() -> ServiceOutbox {
        var taken = ServiceOutbox()
        let proposals = shared.proposals.takeRequests(member.raftStatus, canBind: member.leaderTakesBoundProposals)
        (taken.proposals, taken.configurationChanges, taken.refusedProposals) =
            (proposals.proposals, proposals.configurationChanges, proposals.refused)
        taken.readIndexes = shared.reads.takeRequests()
        let jobs = shared.jobs.takeRequests()
        (taken.jobs, taken.databaseReaders, taken.defragmentations) = (jobs.jobs, jobs.databaseReaders, jobs.defragmentations)
        (taken.forwardedRequests, taken.leaderTransfers) = shared.forwarder.takeRequests()
        return taken
    }

    /// Returns what was recorded since the last call.
    func takeMetrics() -> ServiceMetrics? { shared.recorder.take() }

    /// Ends a burst of requests. All linearizable reads of the burst share one read index.
    func closeBurst() { shared.reads.closeBurst() }

    // MARK: Results

    /// Passes the outcomes of applied entries to their recipients.
    /// - Parameter applied: when the member began to apply the entries, and when the last one was applied, by the host's clock.
    func deliver(_ replies: [AppliedReply], applied: (begun: Instant, done: Instant)) {
        shared.proposer.applied(replies, begunApplying: applied.begun, done: applied.done)
    }

    /// Whether an entry was applied that may assign the token of a waiting call.
    var hasResumableCalls: Bool { shared.authorizer.hasResumableCalls }

    func compactionsBegan(_ ids: [UInt64]) { shared.proposals.compactionsBegan(ids, now: now) }

    func readIndexesConfirmed(_ readIndexes: [(ReadIndexID, ReadIndexOutcome)]) {
        for (id, outcome) in readIndexes {
            switch outcome {
            case .confirmed(let index):
                let reads = shared.reads.confirmed(id)
                guard let first = reads.first else { continue }
                shared.recorder.recordIfSlow(index, arrived: first.arrived, now: now)
                let context = member.context
                for waiting in reads { run(waiting, context) }
            case .leaderChanged: shared.reads.leaderChanged(id)
            }
            resumeRequests()
        }
        closeBurst()
    }

    private func run(_ waiting: ReadIndexQueue.Waiting, _ context: ReadContext) {
        switch waiting.read {
        case .range(let request, let metadata, let writer):
            shared.recorder.recordResponse(.range, begun: waiting.arrived, now: now)
            let times = ReadTimes(arrived: waiting.arrived, readIndexApplied: now)
            shared.processorUsage.measure(for: writer) { kv.respond(request, metadata, writer, times, context) }
        case .step(let continuation): resume(continuation)
        case .leadership(let attempt):
            shared.reads.leadershipConfirmed(attempt, requested: waiting.arrived, leads: member.isLeader)
        }
    }

    func jobDone(_ token: UInt64, _ result: JobResult, nanoseconds: UInt64) {
        if let continuation = shared.jobs.finished(token, nanoseconds: nanoseconds) { resume(continuation, result) }
    }

    func flushed(_ token: UInt64, _ reader: ReadTransaction) {
        if let continuation = shared.jobs.flushed(token) { resume(continuation, reader) }
    }

    func defragmented(_ token: UInt64, _ error: EtcdError?) { maintenance.defragmented(token, error) }

    // MARK: Leaders

    /// To be called when the leader has changed or was lost.
    func leaderChanged(_ status: RaftBasicStatus, now: Instant) {
        guard status.lead != 0 else { return }
        shared.proposals.leaderElected(status, now: now)
        resume(shared.forwarder.leaderChanged(), .unreachable)
    }

    /// To be called when an entry of a new term is applied. Its leader then serves, so nothing needs to wait for the next tick.
    func termApplied(_ term: Term) {
        shared.proposals.termApplied(term, member.raftStatus, now: now)
        resume(shared.forwarder.takeRetries())
    }

    /// The number of proposals that wait to be applied.
    package var pendingProposals: Int { shared.proposals.pendingCount }

    func refused(_ proposals: [RefusedProposal]) { shared.proposals.refused(proposals) }

    /// Handles the leader's response to the forwarded request with this token.
    func leaderResponded(_ token: UInt64, _ response: ForwardedResponse) {
        // A failure is reported with the next tick, so that requests to an unreachable leader are not repeated too often.
        if response == .unreachable { return shared.forwarder.retry(.unreachable(token: token)) }
        resume(shared.forwarder.takeCallers(of: token), response)
    }

    /// Responds to a request that another member has forwarded for its client.
    func respond(to request: ForwardedRequest, token: UInt64) {
        // The follower repeats the request at the next leader.
        if member.replica.hasStoppedApplying { return member.respond(toFollower: token, .unreachable) }
        switch request {
        case .renewLease(let id, let waits): leases.respond(.renewal(waits: waits), of: id, toFollower: token)
        case .timeToLive(let id, let wantsKeys): leases.respond(.timeToLive(wantsKeys: wantsKeys), of: id, toFollower: token)
        case .promote(let id, let userToken): cluster.promote(id, CallMetadata(token: userToken), for: .follower(token: token))
        }
    }

    // MARK: For the member itself

    /// Proposes a request of the member itself, with the permissions of root. It is lost if there is no leader.
    func proposeInternally(_ body: InternalRaftRequest.Body) { shared.proposer.proposeInternally(body) }

    /// To be called when applying an entry has exceeded the quota.
    func raiseNoSpace() { shared.proposer.raiseNoSpace() }
    /// To be called periodically.
    func updateQuota() { shared.proposer.updateQuota() }

    package var compactionHashes: CompactionHashes { hasher.compactions }

    /// The encoded response to a `Status` request, for the status page of another member.
    package var statusResponse: Bytes { maintenance.statusWithReport(inDetail: false) }

    /// To be called when a leader's snapshot has replaced the store, before any other event is handled. What is known about the old
    /// one no longer counts, and a progress notification must not come before the events that the snapshot contains.
    package func storeReplaced() {
        shared.proposals.storeReplaced()
        hasher.storeReplaced()
        damage.comparison.storeReplaced()
        maintenance.databaseCheck.storeReplaced()
        pieces.storeReplaced()
        watches.storeReplaced()
    }

    // MARK: Timeouts and stopping

    /// Ends calls that have timed out, and streams that require a leader if there has been none for too long. To be called with
    /// every tick.
    package func expire(now: Instant) {
        self.now = now
        shared.authorizer.resumeParkedCalls()
        hasLostLeader = leaderAbsence.isTooLong(hasLeader: member.raftStatus.lead != 0, now: now)
        if hasLostLeader {
            watches.endStreamsRequiringLeader()
            leases.endStreamsRequiringLeader()
            shared.reads.leaderMissing(now: now)
        }
        watches.tick(now)
        pieces.expire(now: now)
        if member.replica.wantsViewsGone { hasher.dropWaitingHash() }
        // Failed writes have released the memory that was reserved for their responses. Calls that wait for this memory continue
        // here. Otherwise they would continue only after the next message from a client.
        startWaitingCalls()
        resume(shared.forwarder.expire(now: now), .unreachable)
        resume(shared.forwarder.takeRetries())
        if !member.isLeader { shared.reads.leadershipLost() }
        queues.forgetClosedCalls()
        leases.forgetClosedStreams()
        health.forgetClosedStreams()
        usage.expire(now: now)
        shared.proposer.expire()
        shared.reads.expire(now: now)
        shared.diskWaits.expire()
        maintenance.expireSnapshots()
        watchService.endRejectedStreams()
        resumeRequests()
    }

    /// To be called when the member is about to stop. It still serves running and new calls. Only calls that
    /// wait for other clients end now.
    func beginDraining() { queues.beginDraining() }
    package var hasPendingProposals: Bool { shared.proposals.hasPending || queues.keys.hasAbandonedKeys }

    /// Ends waiting calls with the error that the member has stopped. Later calls get the same error. Calls whose job is running or
    /// whose request was forwarded get no response.
    func stop() {
        watches.stop()
        shared.proposer.stop()
        shared.reads.stop(now: now)
        shared.authorizer.stop()
        shared.admission.stop()
        shared.diskWaits.stop()
        watchService.endRejectedStreams()
        maintenance.stop()
        resumeRequests()
        // The forwarder stops after that, because failed steps may have added retries.
        shared.forwarder.stop()
        resume(shared.forwarder.takeRetries())
        resumeRequests()
        shared.jobs.stop()
        queues.stop()
    }
}

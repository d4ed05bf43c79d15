// The core of a running member: Raft, the store, the watches and all waiting requests. Its host is the server or the simulator.
//
// It uses no threads, sockets or files. The host passes in events and the time, and carries out the returned effects.

import EtcdAdmission
package import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdCondition
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
package import EtcdReplica
import EtcdStateMachine

package struct Member: ~Copyable {
    package let state: MemberState
    /// Handles the requests of clients.
    package let services: MemberServices
    /// The clients' calls by the number of their event loop.
    private let clientCalls: [ClientCalls]
    var tasks = BackgroundTasks()
    var effects = Effects()
    /// The condition whose consequences have been drawn.
    var followedCondition = Condition()
    /// Results of the last step, which the next step delivers to watchers and callers.
    private var results: ReplicaOutbox = ReplicaOutbox()
    /// Swift copies an optional of that size to test it.
    private var hasResults: Bool = false
    private(set) var hasFailed = false

    /// - Parameter clock: measures durations for metrics. Its time advances during a step, so no decision may depend on it.
    package init(
        _ settings: MemberSettings, _ replica: consuming Replica, statistics: DatabaseStatistics, clock: @escaping @Sendable () -> Instant
    ) {
        let state = MemberState(settings, replica, statistics: statistics, clock: clock)
        let services = MemberServices(state)
        services.isLearner = state.servesAsLearner
        state.replica.collectEvidence()
        if state.memory.budget.isLimited { services.fitPools() }
        clientCalls = (0..<settings.clientLoops).map { _ in ClientCalls(services) }
        self.state = state
        self.services = services
    }

    // MARK: Iterations

    /// Whether there is more to do now. If so, the host must call `handle` again, even if there are no new events.
    package var hasWork: Bool { !hasFailed && (hasResults || hasSteps) }

    /// Whether the host should begin another iteration as soon as it has looked at new messages and results: entries are left to be
    /// applied, requests to be handled, or watchers to be notified.
    package var hasMore: Bool { !hasFailed && (state.replica.hasMore || !services.admission.turns.isEmpty || services.watches.hasMore) }

    /// Whether writes wait for their turn at the log.
    package var hasWaitingWrites: Bool { services.shared.proposals.hasWaiting }

    private var hasSteps: Bool {
        services.hasRequests || (state.replica.consensus.hasWork && !state.replica.hasMore)
    }

    /// Handles a batch of events and does one step. An iteration is a call with events, and further
    /// calls until `hasWork` is false.
    ///
    /// A step returns its work for the WAL, the database and other members, which the host passes on at once. If there is such
    /// work, the next step delivers the results to watchers and callers, so that they do not delay it. Watchers get a change
    /// before its proposer gets the response, unless there are thousands of them.
    package mutating func handle(_ events: [MemberEvent], now: Instant) -> Effects {
        state.now = now
        if !events.isEmpty { followCondition() }
        services.admission.meter.advance(to: now)
        services.shared.proposals.advance(to: now)
        let hadResults = deliverResults()
        if services.watches.hasMore { services.watches.notifyMore() }
        services.resumeRequests()
        for event in events {
            receive(event)
            services.resumeRequests()
        }
        if !services.admission.turns.isEmpty { handleWaitingRequests() }
        if !hasFailed, !hadResults || !events.isEmpty || hasSteps { step() }
        if !hasFailed, !hadResults, !effects.areUrgent { deliverResults() }
        if !hasWork {
            followCondition()
            if !state.replica.outbox.commit.isEmpty { effects.commit += state.replica.takeCommits() }
            collectResponses()
            services.admission.iterationEnded()
        }
        return takeEffects()
    }

    private func handleWaitingRequests() {
        services.admission.takeTurns(services.take)
        services.closeBurst()
    }

    private mutating func takeEffects() -> Effects {
        var taken = Effects()
        swap(&taken, &effects)
        state.effects.move(to: &taken)
        swap(&taken.snapshots, &services.maintenance.databaseCheck.checkedSnapshots)
        return taken
    }

    private mutating func collectResponses() {
        for (loop, calls) in clientCalls.enumerated() {
            let responses = calls.takeResponses()
            if !responses.isEmpty { effects.responses.append((loop, responses)) }
        }
        effects.measurements.services = services.takeMetrics()
    }

    private mutating func fail(_ failure: MemberFailure) {
        hasFailed = true
        state.record(.failed(failure))
    }

    // MARK: Events

    private mutating func receive(_ event: MemberEvent) {
        switch event {
        case .clients(let loop, let events): clientCalls[loop].receive(events)
        case .logged(let replies): state.replica.logReplied(replies)
        case .blocked(let since): state.replica.pauseLeases(since: since)
        case .committed(let replies): receive(replies)
        case .finished(let token, let result, let nanoseconds): services.jobDone(token, result, nanoseconds: nanoseconds)
        case .messages(let messages):
            for message in messages {
                if let copy = RepairCopy(message) { services.damage.repair.arrived(copy) } else { receiveFromPeer(message) }
            }
        case .peerAnswered(let query, let answer):
            services.damage.answered(query, answer)
            followCondition()
            updateFinding()
        case .roles(let roles): learn(roles)
        case .unreachable(let id): state.replica.consensus.reportUnreachable(id)
        case .connectionRefused(let id): connectionRefused(by: id)
        case .wake: continueEarlyElection()
        case .snapshotReported(let id, let succeeded): state.replica.reportSnapshot(id, success: succeeded, now: state.now)
        case .forwarded(let token, let request): services.respond(to: request, token: token)
        case .leaderResponded(let token, let response): services.leaderResponded(token, response)
        case .tick(let connections, let roles, let times):
            state.connections = connections
            learn(roles)
            let known = state.roles
            state.databaseWait = times.databaseWait
            state.memory.measuredBytes = times.ownBytes
            let takesWrites: Bool = !state.isQuotaTakenByBacklog
            let databaseHangs: Bool = state.isStalledByDatabase(isBacklogFull: !takesWrites || state.replica.isDatabaseBehind)
            state.replica.tick(
                now: state.now, takesWrites: takesWrites, databaseHangs: databaseHangs,
                receiptTakers: known.filter(\.value.hasProtocol).map(\.key))
            recordStall()
            controlDamage()
            exchangeVitals(times)
            state.replica.setStalled(state.vitals.cluster.reached.filter(\.value.isStalled).map(\.key))
            state.judgeVolumes()
            tickLeadership()
            if state.memory.budget.isLimited { services.fitPools() }
            services.expire(now: state.now)
            releaseHeldReplies()
        case .seal: state.sealBatch()
        case .runPeriodicTasks(let unixOffset, let supportingCheckpoints):
            state.unixOffset = unixOffset
            services.shared.proposals.setUnixOffset(unixOffset)
            runPeriodicTasks(supportingCheckpoints)
        case .compactionSlice: compactionSlice()
        case .electionTicks(let count): for _ in 0..<max(0, count) { state.replica.consensus.tick(now: state.now) }
        case .campaign: state.replica.consensus.campaign()
        case .transferLeadership(let target): state.replica.consensus.transferLeadership(to: target)
        case .defragment: defragment(0)
        case .limitsChanged(let limits): services.admission.set(limits)
        case .volumeMeasured(let room, let hasOldSegments): state.volumeMeasured(room, hasOldSegments: hasOldSegments)
        case .memoryChanged(let budget):
            state.memory.budget = budget
            services.fitPools()
        case .processorsChanged(let count): services.auth.follow(processors: count)
        case .request(let token, let request): services.begin(request, token: token)
        case .propose(let body): services.proposeInternally(body)
        case .beginDraining:
            state.leadership.isDraining = true
            services.beginDraining()
        }
    }

    mutating func committed(_ reply: CommitReply) {
        switch reply {
        case .committed(let result), .writtenBack(let result):
            state.statistics = result.statistics
            state.replica.committed(result)
        case .keptDatabase: break
        case .pinned(let token, let result): state.replica.pinned(token, result)
        case .installed(let snapshot, let result, let keys):
            state.statistics = result.statistics
            do throws(StateLoadError) {
                let damage = state.condition.cause
                try state.replica.installed(snapshot, result, keys)
                services.damage.repair.snapshotInstalled(ending: damage)
                storeReplaced()
            } catch {
                fail(.snapshot(error))
            }
        case .repaired(let copy, let result, let keys, let oldFile):
            state.statistics = result.statistics
            do throws(StateLoadError) {
                guard try state.replica.repaired(copy, result, keys) else { return }
                services.damage.repair.installed(copy, oldFile: oldFile)
                storeReplaced()
            } catch {
                fail(.snapshot(error))
            }
        case .copyRefused(let copy, let result, let reason):
            state.replica.copyRefused(result)
            services.damage.repair.refused(copy, reason)
        case .unwritable(let error, let isUnlinked):
            state.replica.databaseBecameUnwritable(EtcdError(MVCCError.backend(error)).message, isUnlinked: isUnlinked)
        case .defragmented(let token, let result):
            state.statistics = result.statistics
            state.replica.committed(result)
            services.defragmented(token, nil)
            state.record(.defragmented)
        case .defragmentationFailed(let token, let error):
            state.record(.defragmentationFailed(error))
            services.defragmented(token, EtcdError(code: .unknown, message: error.description))
        case .shrinkingFailed(let error): state.record(.shrinkingFailed(error))
        }
    }

    private mutating func storeReplaced() {
        services.storeReplaced()
        // Forgets the row counts of running compactions. The compactions continue in the new store, whose count of removed rows starts
        // at zero.
        tasks.compactions = [:]
        followCondition()
    }

    private mutating func compactionSlice() {
        guard state.replica.isCompacting, state.condition.allows(.compact), !state.replica.compactionAwaitsViews else { return }
        let begun = state.clock()
        state.replica.compactionSlice(before: services.hasher.firstNeededRow, keeping: services.pieces.holds.oldest)
        effects.measurements.compaction = CompactionSlice(
            nanoseconds: state.clock().nanoseconds &- begun.nanoseconds, isLast: !state.replica.isCompacting)
    }

    // MARK: Steps

    private mutating func step() {
        if tasks.isCheckpointTime { checkpointLeases() }
        passRequests()
        do throws(StateMachineFailure) {
            try state.replica.process(now: state.now, services.admission.budget)
        } catch {
            return fail(.state(error))
        }
        if let job = state.replica.takeEntryJob() { services.shared.jobs.run(.entry(job), then: .entry) }
        services.setDatabaseBehind(state.replica.holdsWrites || state.waitsForVolume || state.condition.unappliableIndex != nil)
        passResults()
        if state.replica.hasStoppedApplying { applyingStopped() } else { recordFirstCommit() }
        tasks.hasStoppedApplying = state.replica.hasStoppedApplying
        services.shared.diskWaits.release()
        services.resumeRequests()
    }

    /// Passes requests from the services to Raft, the store and the host.
    private mutating func passRequests() {
        guard services.hasRequests else { return }
        let out = services.takeRequests()
        effects.measurements.proposals = out.proposals.count
        // The refused proposals are the older ones.
        for proposal in out.refusedProposals { state.replica.consensus.propose(proposal) }
        for proposal in out.proposals { state.replica.consensus.propose(proposal) }
        for change in out.configurationChanges { state.replica.consensus.proposeConfigurationChange(change) }
        for target in out.leaderTransfers { state.replica.consensus.transferLeadership(to: target) }
        for id in out.readIndexes { state.replica.consensus.requestReadIndex(id) }
        for token in out.databaseReaders { state.replica.flush(token) }
        for token in out.defragmentations { defragment(token) }
        effects.forwardedRequests = out.forwardedRequests
        effects.jobs = out.jobs
    }

    /// Defragments the database file, if it is sound.
    /// - Parameter token: identifies the request; 0 if no client waits for the end of the defragmentation.
    private func defragment(_ token: UInt64) {
        state.record(.defragmentationBegins)
        services.maintenance.databaseCheck.run(state.replica.storeCheck, before: .defragmentation(token))
    }

    /// Passes results from Raft and the store to the host. Keeps the results for watchers and callers until the next step.
    private mutating func passResults() {
        state.replica.collectApplied()
        swap(&effects.log, &state.replica.outbox.log)
        swap(&effects.messages, &state.replica.outbox.peers)
        effects.commit = state.replica.takeCommits()
        // Most steps only move an entry on its way to the commit.
        if state.replica.outbox.hasReports || state.replica.outbox.hasResults || services.hasResumableCalls { passReports() }
        state.leadership.choice.mark(&effects.messages, now: state.now)
    }

    private mutating func passReports() {
        let out = exchange(&state.replica.outbox, with: ReplicaOutbox())
        for line in out.raftLines { state.record(.raft(line)) }
        for applied in out.reportedApplies { state.record(.applied(applied)) }
        for event in out.events { stateChanged(event) }
        if let target = out.stallSuccessor { state.record(.transferBegins(to: target)) }
        if let status = out.status { statusChanged(status) }
        if let index = out.snapshotTriggered { state.record(.snapshotTriggered(index)) }
        if let index = out.snapshotSaved { state.record(.snapshotSaved(index)) }
        for snapshot in out.snapshots { services.maintenance.databaseCheck.run(on: snapshot) }
        effects.measurements.applied = out.applied
        effects.measurements.changes = out.changes
        if out.hasOtherWriters { services.shared.proposals.othersWrote(now: state.now) }
        for read in out.logReads { services.shared.jobs.run(.readLog(read), then: .logRead) }
        if let problem = out.unreadableLog { fail(.unreadableLog(problem)) }
        if let failure = out.failure { fail(.log(failure)) }
        hasResults = out.hasResults || services.hasResumableCalls
        if hasResults { results = consume out }
    }

    /// Delivers the results of the last step. Returns false if there are none.
    @discardableResult
    private mutating func deliverResults() -> Bool {
        guard exchange(&hasResults, with: false) else { return false }
        deliver(exchange(&results, with: ReplicaOutbox()))
        services.resumeRequests()
        return true
    }

    private mutating func deliver(_ out: borrowing ReplicaOutbox) {
        if !out.changes.isEmpty {
            let (begun, sent) = (state.clock(), services.watches.eventsSent)
            services.watches.applied(out.changes)
            let notified = services.watches.eventsSent - sent
            if notified > 0 { effects.measurements.watchDelivery = (state.clock().nanoseconds &- begun.nanoseconds, notified) }
        }
        if !out.replies.isEmpty {
            services.deliver(out.replies, applied: state.replica.applyTimes)
        }
        services.authorizer.resumeParkedCalls()
        services.resumeRequests()
        if !out.compactionsBegun.isEmpty { services.compactionsBegan(out.compactionsBegun) }
        if !out.readIndexes.isEmpty { services.readIndexesConfirmed(out.readIndexes) }
        for (token, reader) in out.flushed { services.flushed(token, reader) }
        if !out.refused.isEmpty { services.refused(out.refused) }
        if let index = out.snapshotInstalled {
            state.record(.snapshotInstalled(index))
            services.isLearner = state.servesAsLearner
            state.quota.alarmReplaced(isRaised: state.hasNoSpaceAlarm)
            publishedBySnapshot()
        }
        if let term = out.appliedTerm { services.termApplied(term) }
        if out.removesLocalMember { state.record(.removed) }
    }

    // MARK: Stopping

    /// Ends waiting calls with the error that the member has stopped. Later calls get the same error.
    package mutating func stop() -> Effects {
        services.stop()
        services.admission.takeTurns(services.take)
        for calls in clientCalls { calls.stop() }
        collectResponses()
        return takeEffects()
    }

    /// Returns the last changes and requests for the WAL and the database. The host must pass on those for the database only when
    /// the WAL has carried out all of its own, and must not call any other method afterwards.
    package mutating func close() -> Effects {
        state.replica.seal()
        state.replica.collectApplied()
        swap(&effects.log, &state.replica.outbox.log)
        effects.commit = state.replica.takeCommits(isLogDurable: true)
        return takeEffects()
    }
}

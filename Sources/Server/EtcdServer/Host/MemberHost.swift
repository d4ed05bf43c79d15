// The host of a `Member` in the server. It runs on one event loop, together with the connections to other members. Clients'
// connections, the WAL, the database and large jobs have threads of their own.
//
// An iteration passes all events that have arrived to the member and carries out the effects that it returns, until nothing is
// left to do. The clients' responses are sent at its end.

import Dispatch
import EtcdAdmission
import EtcdBBolt
import EtcdBackupThread
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdHTTP2
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import EtcdThreads
import NIOCore
import NIOPosix

/// Runs a `Member` in the server: passes events to it, and carries out its effects. Confined to the member's event loop. With
/// `PeerComponents` and `ServerCallbacks`, it has more than 15 properties because it connects the member to every other part of the server.
final class MemberHost {
    let eventLoop: any EventLoop
    let configuration: ServerConfiguration
    let logger: ServerLogger
    let log: MemberLog
    /// Whether the data directory already had a member.
    let hadLog: Bool
    let iterations: MemberIterations
    let threads: MemberThreads
    let schedule: WorkSchedule
    var logQueue = LogRequestQueue()
    var lifecycle = MemberLifecycle()
    var metrics = MemberMetrics()
    var times: HostTimes = HostTimes()
    /// Nil if the keys are not compacted automatically.
    var compactor: AutoCompactor?
    let clientLoops: ClientLoops
    let clients: ClientService
    var processors: Int = Processors.usable
    /// These refer to the host, so they are optional. `init` makes them, and only `release` drops them.
    private(set) var peerComponents: PeerComponents?
    private(set) var keeper: MembershipKeeper?
    private(set) var upkeep: DatabaseUpkeep?
    private(set) var findingMonitor: FindingMonitor?
    private(set) var callbacks: ServerCallbacks
    /// Nil without `--backup-to`, and until the start has succeeded. A member that fails its first check must not write to the backup.
    var backup: BackupThread?

    /// Starts the threads, the timers and the connections to other members. Called on the event loop.
    /// - Parameter told: see `MemberStart.toldMembers`.
    init(_ member: consuming BootstrappedMember, _ setup: HostSetup, told: [ClusterMember], diskMeter: DiskMeter) throws {
        var configuration: ServerConfiguration = setup.configuration
        if member.replica.stateMachine.membership.members.contains(where: { [id = member.localID] in $0.id != id }) {
            configuration.releaseWithheldPeerURLs()
        }
        let (identity, statistics) = ((cluster: member.clusterID, member: member.localID), member.statistics)
        let (keyIndexFile, unsearched) = (member.keyIndexFile, member.unsearchedDatabase)
        (eventLoop, logger, hadLog) = (setup.link.eventLoop, setup.logger, member.wasInitialized)
        (clientLoops, clients, callbacks) = (setup.clientLoops, setup.clients, setup.callbacks)
        self.configuration = configuration
        (iterations, threads) = member.split { [configuration] replica, log, commit in
            let settings: MemberSettings = MemberSettings(configuration, identity, setup.authenticator)
            let threads: MemberThreads = MemberThreads(
                log: Guarded(log), commit: Guarded(commit), authenticator: setup.authenticator, diskMeter: diskMeter,
                commitBytesMax: configuration.requests.pools.commit, passwordChecks: configuration.requests.passwordChecks,
                hasMemoryLimit: settings.memory.limitBytes != nil, inbox: setup.link.inbox)
            return (MemberIterations(Member(settings, consume replica, statistics: statistics, clock: { MemberHost.now() })), threads)
        }
        log = MemberLog(setup.logger, configuration, iterations.state)
        schedule = WorkSchedule(setup.link.eventLoop)
        compactor = AutoCompactor(configuration.storage.autoCompaction, now: Self.now())

        setup.link.lead(to: self)
        services.isTraced = clientLoops.tracer != nil
        upkeep = DatabaseUpkeep(self, keyIndexFile, unsearched: unsearched)
        start()
        peerComponents = makePeers(tls: setup.peerTLS.value, from: setup.peerAddress, remotes: told)
        connectToPeers()
        keeper = try makeKeeper(setup.flags, told: told)
        findingMonitor = FindingMonitor(self, setup.certificates)
        findingMonitor?.run()
    }

    static func now() -> Instant { HostClock.now() }

    // MARK: Start

    private func start() {
        let storage = configuration.storage
        state.replica.applySettings.giveBackMemory = { FreeMemory.giveBackAll() }
        state.replica.applySettings.batchOperationsMax = Int(clamping: max(1, storage.batchLimit))
        if storage.compactionBatchLimitSetting > 0 {
            state.replica.applySettings.compactionRowsMax = Int(clamping: storage.compactionBatchLimitSetting)
        }
        state.replica.applySettings.slowNanoseconds = configuration.requests.slowApplyNanoseconds
        metrics.slowApplyNanoseconds = configuration.requests.slowApplyNanoseconds
        if !condition.allows(.showState) { log.writeDatabaseNotLoaded() }
        startTimers()
        startClientLimits()
        startVolumeGauge()
        startRefusalWarnings()
    }

    // MARK: Iterations

    func scheduleIteration() { schedule.add(.iteration) { self.iterate() } }

    /// Passes an event to the member in the next iteration.
    func post(_ event: MemberEvent) {
        iterations.add(event)
        if !iterations.isRunning { scheduleIteration() }
    }

    /// Begins an iteration for the messages of other threads.
    func messagesArrived() {
        guard schedule.batches.mustServeSockets(now: Self.now().nanoseconds) else { return iterate() }
        schedule.add(.applying, .afterSockets) { self.iterate() }
    }

    func iterate(_ event: MemberEvent? = nil) {
        if lifecycle.ignoresEvents { return }
        if let event { iterations.add(event) }
        if iterations.isRunning { return scheduleIteration() }
        let now = Self.now()
        for message in threads.inbox.take() { receive(message) }
        takePeerEvents()
        if lifecycle.ignoresEvents { return }
        iterations.run(now: now) { effects in
            carryOut(effects)
            return !lifecycle.ignoresEvents
        }
        // Before the next iteration, the event loop must handle messages of other members and send heartbeats.
        if iterations.hasMore { schedule.add(.applying, .afterSockets) { self.iterate() } }
        scheduleCompactionSlice()
        peerComponents?.transport.holdsAppends = state.replica.holdsAppends
        schedule.batches.batchEnded(now: Self.now().nanoseconds)
    }

    private func carryOut(_ effects: Effects) {
        for (token, job) in effects.jobs { threads.post(job, token: token) }
        for notice in effects.notices {
            log.write(notice)
            react(to: notice)
        }
        if lifecycle.ignoresEvents { return }
        if let proposals = effects.measurements.proposals {
            logQueue.inlineWrites.record(proposals: proposals, messages: metrics.clientEvents)
        }
        if !effects.log.isEmpty { passToLog(effects.log) }
        if lifecycle.ignoresEvents { return }
        passToPeers(effects)
        if let delay = effects.wakeAfter {
            eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(delay)) { [weak self] in self?.iterate(.wake) }
        }
        if !effects.commit.isEmpty { threads.post(effects.commit) }
        metrics.record(effects.measurements)
        iterations.deliver(effects.hostResponses)
        respond(effects)
        guard let serviceMetrics = effects.measurements.services else { return }
        metrics.record(serviceMetrics)
        log.write(serviceMetrics)
    }

    /// Passes the responses of an iteration to the event loops of their clients.
    private func respond(_ effects: Effects) {
        // The flag is set before the responses are sent, so that a client that has enabled authentication finds it enabled.
        clientLoops.isAuthEnabled.set(isAuthEnabled)
        for (loop, responses) in effects.responses { clientLoops.loops[loop].responses.post(responses) }
    }

    private func receive(_ message: LoopMessage) {
        switch message {
        case .log(let result, let requests):
            logQueue.inlineWrites.requestsOutstanding -= requests
            logged(result)
        case .committed(let replies, let commits, let seconds):
            for commit in commits { metrics.record(commit) }
            for case .defragmented in replies { metrics.defragmentation.observe(seconds) }
            for case .keptDatabase(let path) in replies { log.writeKeptDatabase(path) }
            for case .writtenBack in replies { log.writeDatabaseWrittenBack() }
            iterations.add(.committed(replies))
        case .job(let token, let result, let seconds, let processorNanoseconds):
            switch result {
            case .hashKV: metrics.hashAtRevision.observe(seconds)
            case .backendHash: metrics.hash.observe(seconds)
            default: break
            }
            iterations.add(.finished(token, result, nanoseconds: processorNanoseconds))
        case .clients(let loop, let batch):
            metrics.record(clientBatch: batch.count)
            iterations.add(.clients(loop: loop, batch))
        case .failed(let reason): fail(reason)
        }
    }

    /// Ends the member after a failure of the WAL, the database or the state machine. No client loses an acknowledged write,
    /// because only durable writes are acknowledged.
    func fail(_ reason: String, remedy: String? = nil) {
        guard lifecycle.fail() else { return }
        log.writeFailure(reason, remedy: remedy)
        // The callback can end the process, and the command for backups would go on.
        backup?.endCommand()
        iterations.dropRequests()
        callbacks.failed(reason)
    }

    // MARK: End

    /// Stops the member: all waiting and all later requests fail. Sends the error responses.
    func beginStop() {
        lifecycle.beginStop()
        schedule.cancelTimers()
        carryOut(iterations.stop())
    }

    /// Commits everything that was applied to the database, then closes the WAL and the database. Blocks the event loop, which
    /// has no other work by then.
    /// - Parameter waitsForJobs: see `MemberThreads.stop`.
    func finishStop(waitsForJobs: Bool) {
        // By now, the event loops of clients have ended the last calls and thus the last spans.
        flushSpans()
        peerComponents?.transport.stop()
        try? peerComponents?.pool.syncShutdownGracefully()
        let hasFailed = lifecycle.ignoresEvents
        let effects = hasFailed ? Effects() : iterations.close()
        if !hasFailed { postToLog(logQueue.take() + effects.log) }
        lifecycle.end()
        iterations.dropRequests()
        threads.stop(committing: effects.commit, waitsForJobs: waitsForJobs) { writer in
            // After a failure, the key index may be wrong. The next start then reads the database.
            if !hasFailed, condition.allows(.saveChecksums) { saveKeyIndex(writer) }
        }
    }

    /// Drops the references with which this object and others keep each other in memory. To be called after `finishStop`, if the
    /// process goes on.
    func release() {
        (peerComponents, keeper, backup, upkeep, findingMonitor) = (nil, nil, nil, nil, nil)
        callbacks = ServerCallbacks()
    }

    /// Writes the file with which the next start need not read the whole database.
    private func saveKeyIndex(_ writer: borrowing BackendWriter) {
        do throws(FileError) {
            _ = try writer.saveKeyIndex(of: state.replica)
        } catch {
            log.writeKeyIndexNotSaved(error)
        }
    }
}

// MARK: - State for the other parts of the server

extension MemberHost {
    var state: MemberState { iterations.state }
    var services: MemberServices { iterations.services }
    var clusterID: ClusterID { state.settings.services.clusterID }
    var memberID: MemberID { state.settings.services.memberID }
    var view: StoreView { state.view }
    var raftStatus: RaftBasicStatus { state.raftStatus }
    var appliedIndex: UInt64 { state.appliedIndex }
    var membership: Membership { state.membership }
    var alarms: AlarmSet { state.alarms }
    var isAuthEnabled: Bool { state.isAuthEnabled }
    var statistics: DatabaseStatistics { state.statistics }
    var versionReport: Bytes { state.versionReport }
    var condition: Condition { state.condition }
}

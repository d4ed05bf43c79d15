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
import EtcdGoCompatibility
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
    let iterations: MemberIterations
    let threads: MemberThreads
    let schedule: WorkSchedule
    var logQueue = LogRequestQueue()
    var lifecycle = MemberLifecycle()
    var metrics = MemberMetrics()
    var times: HostTimes = HostTimes()
    /// Nil if the keys are not compacted automatically.
    var compactor: AutoCompactor?
    /// The event loops of client connections. Set before the member serves clients.
    var clientLoops: ClientLoops?
    private var processors: Int = Processors.usable
    var peerComponents: PeerComponents?
    var whenReady: (() -> Void)?
    /// Gets the reason, again and again, while the member is not ready and has no database.
    var whileStuck: ((String) -> Void)?
    var callbacks = ServerCallbacks()
    var backup: BackupThread?
    var upkeep: DatabaseUpkeep?
    var findingMonitor: FindingMonitor?

    /// Called on the event loop.
    init(
        replica: consuming Replica,
        log: consuming sending WALWriter,
        commit: consuming sending BackendWriter,
        identity: (cluster: ClusterID, member: MemberID),
        statistics: DatabaseStatistics,
        eventLoop: any EventLoop,
        configuration: ServerConfiguration,
        authenticator: Authenticator,
        logger: ServerLogger,
        diskMeter: DiskMeter
    ) {
        self.eventLoop = eventLoop
        self.configuration = configuration
        self.logger = logger
        replica.apply.giveBackMemory = { FreeMemory.giveBackAll() }
        iterations = MemberIterations(
            Member(
                MemberSettings(configuration, identity, authenticator), replica, statistics: statistics,
                clock: { Self.now() }))
        schedule = WorkSchedule(eventLoop)
        compactor = AutoCompactor(configuration.storage.autoCompaction, now: Self.now())
        let reference = NIOLoopBoundBox(WeakReference(), eventLoop: eventLoop)
        threads = MemberThreads(
            log: Guarded(log), commit: Guarded(commit), authenticator: authenticator, diskMeter: diskMeter,
            commitBytesMax: configuration.requests.pools.commit, passwordChecks: configuration.requests.passwordChecks
        ) {
            eventLoop.execute { reference.value.host?.messagesArrived() }
        }
        reference.value.host = self
    }

    static func now() -> Instant { HostClock.now() }

    // MARK: Start

    func start() {
        let storage = configuration.storage
        state.replica.apply.batchOperationsMax = Int(clamping: max(1, storage.batchLimit))
        if storage.compactionBatchLimitSetting > 0 {
            state.replica.apply.compactionRowsMax = Int(clamping: storage.compactionBatchLimitSetting)
        }
        if !condition.allows(.showState) {
            logger.error("the database cannot be loaded, so this member serves no clients until it is repaired")
        }
        watchSlowRequests()
        startTimers()
        startClientLimits()
        startVolumeGauge()
    }

    private func startTimers() {
        let host = NIOLoopBound(self, eventLoop: eventLoop)
        let housekeeper = Housekeeper(configuration, logger) { [eventLoop] budget, processors in
            eventLoop.execute {
                host.value.follow(budget)
                host.value.follow(processors: processors)
            }
        }
        let heartbeat = Duration.milliseconds(configuration.raft.heartbeatMilliseconds)
        schedule.every(TimeAmount(heartbeat)) { [self] in
            metrics.recordTick(at: Self.now(), due: Instant(nanoseconds: schedule.runningDue.uptimeNanoseconds), interval: heartbeat)
            findingMonitor?.tellMember()
            let isHurried: Bool = state.replica.wantsViewsGone || state.replica.wantsCompactionDone
            if isHurried { threads.hurries.set() } else { threads.hurries.clear() }
            clientLoops?.memory.resizeRequests(state.replica.consensus.pools)
            housekeeper.watchMemory(state.memory.budget, applied: appliedIndex)
            times.databaseWait = threads.databaseWait
            iterate(.tick(connections: connections, roles: takeNewRoles(), times: exchange(&times, with: HostTimes())))
        }
        sampleLateness()
        schedule.every(TimeAmount(configuration.storage.batchInterval)) { [self] in
            if state.isBatchDue(now: Self.now()) {
                iterate(.seal)
            } else if statistics.isShrinking, !state.replica.apply.isCompacting {
                shrinkDatabase()
            }
        }
        // A reader may have kept the file from becoming smaller, and nobody reports when it ends.
        schedule.every(.seconds(10)) { [self] in
            if !state.replica.apply.hasUnsealedChanges, !state.replica.apply.isCompacting { shrinkDatabase() }
        }
        schedule.every(.seconds(2)) { [self] in
            postToLog([.checkFiles])
            threads.post([CommitRequest.checkFile])
        }
        schedule.every(.milliseconds(500)) { self.runPeriodicTasks() }
        schedule.every(VersionMonitor.interval) { self.peerComponents?.versions.updateClusterVersion() }
        let downgradeCheck = TimeAmount(configuration.cluster.downgradeCheckTime)
        let corruptCheck = TimeAmount(configuration.monitoring.corruptCheckTime)
        if corruptCheck > .zero { schedule.every(corruptCheck) { self.peerComponents?.corruption.checkPeriodically() } }
        let compactCheck = TimeAmount(configuration.monitoring.compactHashCheckTime)
        if configuration.featureGates.isEnabled(.compactHashCheck), compactCheck > .zero {
            schedule.every(compactCheck) { self.peerComponents?.corruption.checkCompactions(self.services.compactionHashes.hashes) }
        }
        if downgradeCheck > .zero { schedule.every(downgradeCheck) { self.peerComponents?.versions.endDowngrade() } }
        schedule.every(Housekeeper.interval) { housekeeper.step(requests: self.metrics.clientEvents, applied: self.appliedIndex) }
        if configuration.tracing.enabled { schedule.every(Self.spanDelay) { self.flushSpans() } }
    }

    private func follow(_ budget: MemoryBudget) {
        guard budget != state.memory.budget else { return }
        logger.info("the memory limit has changed", [.int("memory-limit-bytes", budget.isLimited ? budget.sizingBytes : 0)])
        post(.memoryChanged(budget))
    }

    private func follow(processors count: Int) {
        guard exchange(&processors, with: count) != count else { return }
        logger.info("the CPU limit has changed", [.int("processors", count)])
        // No event loop is added, because a full limit of tasks or descriptors would then end the process.
        let (threads, wanted): (Int, Int) = (configuration.requests.clientLoops, configuration.requests.clientLoops(processors: count))
        if wanted > threads {
            logger.info("restart this member to get more threads for clients", [.int("threads", threads), .int("after-restart", wanted)])
        }
        post(.processorsChanged(count))
    }

    private func sampleLateness() {
        let delay = Duration.microseconds(Int64.random(in: 0..<500_000))
        let due = Self.now() + delay
        eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(delay)) { [weak self] in
            guard let self, !lifecycle.isStopping else { return }
            times.lateness = max(Self.now(), due) - due
            sampleLateness()
        }
    }

    /// Schedules the next slice of a running compaction. Without a compaction there is no timer that wakes the event loop.
    private func scheduleCompactionSlice() {
        guard state.replica.apply.isCompacting, condition.allows(.compact), !lifecycle.isStopping else { return }
        // The event loop handles other events between two slices.
        schedule.add(.compactionSlice, .after(TimeAmount(configuration.storage.compactionSleepInterval))) { self.compactionSlice() }
    }

    private func compactionSlice() {
        guard state.replica.apply.isCompacting, !lifecycle.isStopping else { return }
        if metrics.compactionBegun == nil { metrics.compactionBegun = Self.now() }
        iterate(.compactionSlice)
    }

    // MARK: Iterations

    func scheduleIteration() { schedule.add(.iteration) { self.iterate() } }

    /// Passes an event to the member in the next iteration.
    func post(_ event: MemberEvent) {
        iterations.add(event)
        if !iterations.isRunning { scheduleIteration() }
    }

    /// Begins an iteration for the messages of other threads.
    private func messagesArrived() {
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
        schedule.batches.batchEnded(now: Self.now().nanoseconds)
    }

    private func carryOut(_ effects: Effects) {
        for (token, job) in effects.jobs { threads.post(job, token: token) }
        for notice in effects.notices { handle(notice) }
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
        if let serviceMetrics = effects.measurements.services { recordMetrics(serviceMetrics) }
    }

    /// Passes the responses of an iteration to the event loops of their clients.
    private func respond(_ effects: Effects) {
        // The flag is set before the responses are sent, so that a client that has enabled authentication finds it enabled.
        clientLoops?.isAuthEnabled.set(isAuthEnabled)
        for (loop, responses) in effects.responses { clientLoops?.loops[loop].responses.post(responses) }
    }

    private func recordMetrics(_ serviceMetrics: ServiceMetrics) {
        metrics.record(serviceMetrics)
        for delay in serviceMetrics.readIndexDelays { write(delay) }
        for slow in serviceMetrics.slowReadIndexes { write(slow) }
        for (number, slow) in serviceMetrics.slowReads.enumerated() { write(slow, withSteps: number < ServiceMetrics.slowMax) }
        for slow in serviceMetrics.slowWrites { write(slow) }
    }

    private func receive(_ message: LoopMessage) {
        switch message {
        case .log(let result, let requests):
            logQueue.inlineWrites.requestsOutstanding -= requests
            logged(result)
        case .committed(let replies, let commits, let seconds):
            for commit in commits { metrics.record(commit) }
            for case .defragmented in replies { metrics.defragmentation.observe(seconds) }
            for case .keptDatabase(let path) in replies { logger.write(keptDatabase: path) }
            for case .writtenBack in replies { logger.warn("the database file was deleted; wrote it back from the open one") }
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

    /// Defragments the database if at least `--bootstrap-defrag-threshold-megabytes` of it are free. The member serves clients
    /// meanwhile.
    func defragmentAtStart() {
        let (threshold, overflow) = configuration.storage.bootstrapDefragThresholdMegabytes
            .multipliedReportingOverflow(by: 1 << 20)
        guard threshold > 0 else { return }
        let free = statistics.sizeBytes - min(statistics.sizeBytes, statistics.sizeInUseBytes)
        if overflow || free < threshold {
            return logger.info(
                "Skipping defragmentation",
                [
                    .uint("current-db-size-bytes", statistics.sizeBytes),
                    .string("current-db-size", humanizedBytes(statistics.sizeBytes)),
                    .uint("current-db-size-in-use-bytes", statistics.sizeInUseBytes),
                    .string("current-db-size-in-use", humanizedBytes(statistics.sizeInUseBytes)),
                    .uint("bootstrap-defrag-threshold-bytes", overflow ? .max : threshold),
                    .string("bootstrap-defrag-threshold", humanizedBytes(overflow ? .max : threshold)),
                ])
        }
        iterate(.defragment)
    }

    /// Ends the member after a failure of the WAL, the database or the state machine. No client loses an acknowledged write,
    /// because only durable writes are acknowledged.
    func fail(_ reason: String) {
        guard lifecycle.fail() else { return }
        let remedy = "Enlarge the volume, or remove other programs' files from it, and start the member again. Or replace the member"
        let advice: [LogField] = reason.contains("no space left on device") ? [.string("remedy", remedy)] : []
        logger.fatal("the member stops: \(reason)", [.string("local-member-id", hexadecimal(memberID))] + advice)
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
        (clientLoops, peerComponents, backup, upkeep, findingMonitor, whenReady, whileStuck) = (nil, nil, nil, nil, nil, nil, nil)
        callbacks = ServerCallbacks()
    }

    /// Writes the file with which the next start need not read the whole database.
    private func saveKeyIndex(_ writer: borrowing BackendWriter) {
        do throws(FileError) {
            _ = try writer.saveKeyIndex(of: state.replica.apply)
        } catch {
            logger.warn("failed to write the key index, so the next start takes longer", [.error(error)])
        }
    }
}

/// Lets the threads of a host wake it, without keeping it in memory.
private struct WeakReference {
    weak var host: MemberHost?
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
    /// Tells the reader of a log line about damaged data what to do.
    var advice: [LogField] { state.finding?.fields ?? [] }
}

extension Finding {
    var fields: [LogField] { [.string("finding", code.rawValue), .string("repair", remedy.line)] }
}

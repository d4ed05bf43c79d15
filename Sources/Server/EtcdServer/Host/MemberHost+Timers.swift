// What the host does periodically.

import EtcdAdmission
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdGoCompatibility
import EtcdHTTP2
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdThreads
import NIOCore

extension MemberHost {
    func startTimers() {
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
            clientLoops.memory.resizeRequests(state.replica.consensus.pools)
            housekeeper.watchMemory(state.memory.budget, applied: appliedIndex, isCompacting: state.replica.isCompacting)
            times.databaseWait = threads.databaseWait
            times.ownBytes = max(0, housekeeper.ownBytes - clientLoops.memory.requestBytes)
            iterate(.tick(connections: connections, roles: takeNewRoles(), times: exchange(&times, with: HostTimes())))
        }
        sampleLateness()
        schedule.every(DatabaseUpkeep.interval) { self.upkeep?.run() }
        schedule.every(TimeAmount(MembershipKeeper.interval)) { self.keeper?.tick() }
        schedule.every(FindingMonitor.interval) { self.findingMonitor?.run() }
        schedule.every(TimeAmount(configuration.storage.batchInterval)) { [self] in
            if state.isBatchDue(now: Self.now()) {
                iterate(.seal)
            } else if statistics.isShrinking, !state.replica.isCompacting {
                shrinkDatabase()
            }
        }
        // A reader may have kept the file from becoming smaller, and nobody reports when it ends.
        schedule.every(.seconds(10)) { [self] in
            if !state.replica.hasUnsealedChanges, !state.replica.isCompacting { shrinkDatabase() }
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
        log.writeMemoryLimit(budget)
        post(.memoryChanged(budget))
    }

    private func follow(processors count: Int) {
        guard exchange(&processors, with: count) != count else { return }
        log.writeProcessorLimit(count)
        // No event loop is added, because a full limit of tasks or descriptors would then end the process.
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

    private func runPeriodicTasks() {
        compactOnSchedule(Self.now())
        serveWithoutLeader()
        iterate(
            .runPeriodicTasks(unixOffset: Self.unixOffset, supportingCheckpoints: transport?.peersSupportingCheckpoints ?? []))
    }

    /// Begins to serve clients if a restarted member has found no leader. Clients can then read, take a snapshot and see the
    /// member's state, even if the majority of the cluster is lost for good.
    /// A member that applies nothing would never see itself published either.
    /// One that has never been published serves nobody, because its state may be from before authentication was enabled.
    private func serveWithoutLeader() {
        guard keeper?.readiness == .unpublished else { return }
        // During a repair, clients only wait a little. After that, tools must not take the member for lost.
        if !condition.allows(.showState), let finding = state.finding,
            services.hasLostLeader || ![.wait, .startMembers].contains(finding.remedy.action)
        {
            clients.waiting.explain("\(finding.code.rawValue): \(finding.cause). \(finding.remedy.text)")
        }
        guard services.hasLostLeader || !condition.allows(.apply) && !condition.awaitsCopy,
            membership.clusterVersion != nil, membership.local?.isStarted == true, condition.allows(.showState)
        else { return }
        log.writeServesUnready(hasLostLeader: services.hasLostLeader)
        keeper?.notePublication()
    }
}

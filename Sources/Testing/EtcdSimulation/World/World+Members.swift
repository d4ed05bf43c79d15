// The simulated host of the members: starts, iterations and crashes. Scheduled events take the place of the server's timers.

import EtcdAdmission
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine
import EtcdWAL

extension World {
    /// Watchers that lag by at least this many revisions are served by catch-up scans on another thread. The number is low, so that
    /// such scans also occur in runs with only a few hundred revisions.
    private static let shortHistoryRevisions: Int64 = 12
    /// A short lifetime, so that tokens also expire during a run.
    private static let tokenLifetime = Duration.seconds(3)
    /// Shorter than the simulated leases, so that they get checkpoints.
    private static let checkpointInterval = Duration.seconds(1)

    func addMember(_ slot: Int) {
        let disk = SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
        disk.reportMissingPages(percent: settings.missingPagesPercent)
        let clock = SimulatedClock(&rng, isYoung: settings.scenario == .additionAfterBoot)
        members.append(SimulatedMember(slot: slot, disk: disk, clock: clock))
        // In a quarter of the runs, one member announces no protocol, like Go etcd.
        members[slot].announcesProtocol = settings.scenario != nil || settings.seed % 4 != 1 || slot != 0
    }

    /// What a lookup with `new` or `existing` finds.
    func firstCluster(of member: SimulatedMember) -> FirstCluster {
        member.existingCluster.map(FirstCluster.existing)
            ?? .new(members: members.prefix(settings.members).map { ($0.name, [$0.peerURL]) }, token: "simulated")
    }

    func bootstrapSettings(_ member: SimulatedMember, firstCluster: FirstCluster? = nil) -> BootstrapSettings {
        var result = BootstrapSettings(
            name: member.name, directory: SimulatedMember.directory,
            firstCluster: firstCluster, forcesNewCluster: member.hasForceFlag, electionTicks: 10, preVote: true,
            snapshotCount: 150, catchUpEntries: 20, quotaBytes: settings.quotaBytes, learnersMax: settings.setup.learnersMax,
            minimumLeaseTTL: 2,
            seed: rng.next(), unsafeNoSync: false)
        (result.lostVoters, result.unixTime) = (member.lostVoters, unixTime)
        if settings.bug == .recoverByForce, !member.lostVoters.isEmpty { (result.lostVoters, result.forcesNewCluster) = ([], true) }
        result.repairsDatabase = repairsDatabase(member)
        result.logSegmentSizeBytes = 64 << 10
        result.databaseGrowStepBytes = 64 << 10
        if settings.hasLittleMemory { result.pools = plantedPools }
        // Half of all starts leave the search for free pages to the running member.
        result.deferredSearchBytes = Bool.random(using: &rng) ? 0..<UInt64.max : 0..<0
        // The simulated databases are small, so they shrink for a few pages.
        result.databaseShrinking.freePercent = 30
        result.databaseShrinking.freeBytesMin = 16 << 10
        result.databaseShrinking.movedBytesMax = 16 << 10
        return result
    }

    func repairsDatabase(_ member: SimulatedMember) -> Bool {
        settings.damage != nil || settings.setup.repairsDatabase || member.marks.repairsDatabase
    }

    var transactionOperationsMax: Int { settings.quotaBytes == 0 ? 128 : 8 }

    private func memberSettings(_ member: SimulatedMember, _ clusterID: ClusterID) -> MemberSettings {
        let services = ServiceSettings(
            clusterID: clusterID, memberID: member.id,
            // An alarm ends only if the largest request fits into the quota. So requests must be small if the quota is small.
            requestBytesMax: settings.quotaBytes == 0 ? 1536 << 10 : 4096, transactionOperationsMax: transactionOperationsMax,
            requestTimeout: .seconds(7), quotaBytes: settings.quotaBytes, electionTimeout: .seconds(1), watchProgressInterval: .seconds(1),
            // The start time is different for every start of every member. The start times are so far apart that no two requests
            // get the same ID.
            startMilliseconds: newNumber() << 16, checksReconfiguration: settings.checksReconfiguration)
        var result = MemberSettings(
            services, name: member.name, clientURLs: ["http://\(member.name):2379"], walDirectory: "d/member/wal",
            tokenKind: settings.tokenKind, tokenLifetime: Self.tokenLifetime)
        result.unixOffset = unixOffset(of: member)
        result.automaticCheckpointInterval = Self.checkpointInterval
        // As with `--backend-batch-interval=100ms`, or under heavy load. Faults then meet ten times as many commits.
        if settings.seed % 7 < 3 { result.smallBatchInterval = .zero }
        result.role = scripts.role(of: member) ?? MemberRole()
        (result.repairsDatabase, result.comparisonInterval) = (repairsDatabase(member), .seconds(10))
        return result
    }

    func start(_ member: SimulatedMember) throws(Violation) {
        try starting(member) {
            try prepareDirectory(of: member)
            try bootstrap(member)
        }
    }

    func prepareDirectory(of member: SimulatedMember) throws(FileError) {
        try member.disk.createDirectory("d", mode: 0o700)
        try member.disk.syncDirectory(".")
    }

    /// Runs a part of a start, and judges its error.
    func starting(_ member: SimulatedMember, _ part: () throws -> Void) throws(Violation) {
        do {
            try part()
        } catch let violation as Violation {
            throw violation
        } catch let error as FileError {
            record("\(member.name) cannot start: \(error)")
            if member.isUp { stop(member) }
            // The disk is full. Lifts the limit on its capacity, like an operator who frees space.
            member.disk.plan(DiskFaults())
            return scheduleRestart(member)
        } catch {
            if isDiskDown(member) { return crash(member, "while starting") }
            stop(member)
            let refusal = (error as? BootstrapError)?.refusal
            if error is ForeignData, member.marks.hasForeignData {
                counts.refusedStarts += 1
                record("\(member.name) refuses its data: \(error)")
                return scheduleRestart(member)
            }
            if settings.joining?.drawsMistakes == true || settings.joining == .script(.forceByHand), member.hasForceFlag,
                (error as? ForeignData)?.isOfForce == true || refusal == .forceOfRemovedMember
            {
                record("\(member.name) refuses the force: \(error)")
                // Further starts ignore the flag, except on the data of a removed member.
                member.hasForceFlag = error is ForeignData
                return scheduleRestart(member)
            }
            if !member.lostVoters.isEmpty {
                member.lostVoters = []
                counts.refusedRecoveries += 1
                record("\(member.name) refuses the recovery: \(error)")
                return scheduleRestart(member)
            }
            // The operator has to act, and the system starts the member again until then.
            if settings.harmsFiles, member.hasDamage || member.marks.hasLostRecords, let damage = (error as? BootstrapError)?.damage {
                record("\(member.name) does not start: \(error)")
                member.marks.refusal = .damage(damage)
                if damage == .log, !member.marks.hasLostRecords { joining.logsLostToDatabases.insert(member.id) }
                return scheduleRestart(member)
            }
            if member.hasDamage, refusal == .otherVersion { throw .end(.harmedVersion) }
            // A changed digit can make the note look like that of a newer release. The error says to delete it.
            if member.marks.hasLostRecords, case .obstacle(.newerNote(let path)) = refusal {
                member.disk.lose(path, keepsName: false)
                return scheduleRestart(member)
            }
            // A removed member ends, also with a sound database. Some member must have applied the removal.
            if (error as? BootstrapError)?.damage == .databaseOfRemovedMember, member.hasDamage, member.isRemovalApplied {
                return retire(member.slot)
            }
            throw Violation(checker: "durability", text: "\(member.name) cannot start: \(error)")
        }
    }

    /// Starts the member without asking another one.
    func bootstrap(_ member: SimulatedMember) throws {
        try bootstrap(member, bootstrapSettings(member, firstCluster: firstCluster(of: member))).withoutWaiting()
    }

    func bootstrap(_ member: SimulatedMember, _ chosen: BootstrapSettings) throws -> StartOutcome<Void> {
        member.incarnation += 1
        var hasKeyIndex = false, isKeyIndexComplete = false
        var aheadAt: SimulatedMember.Position?
        let outcome = try Bootstrap(chosen, fileSystem: member.disk) { event in
            if case .restoredKeyIndex(_, let isComplete) = event { (hasKeyIndex, isKeyIndexComplete) = (true, isComplete) }
            if case .databaseAheadOfLog(let applied, let term, _) = event { aheadAt = .init(index: applied, term: term) }
            if case .distrustedDatabase = event {
                self.counts.distrustedDatabases += 1
                // After the loss of its last entries, a member gives up a sound database, too.
                if member.marks.hasLostRecords { member.harm.hasDamage = true }
            }
        }.run()
        let bootstrapped: BootstrappedMember
        switch consume outcome {
        case .held(let hold): return .held(hold)
        case .ready(let ready): bootstrapped = ready
        }
        if aheadAt != nil, !member.hasDamage, !member.marks.hasLostRecords {
            throw Violation(checker: "stored state", text: "the database of \(member.name) is ahead of its log")
        }
        // If only the log has lost its end, the database's position is right, and all promises hold.
        let hasWrongPosition: Bool = aheadAt.map { !member.storedPositions.contains($0) } ?? false
        if hasWrongPosition, member.hasDamage, !judge.hasSoundMajority(answering: chosen.doubtPolicy) {
            record("\(member.name) believes a harmed database that is ahead of its log")
            throw Violation.end(.believedDatabase)
        }
        member.id = bootstrapped.localID
        if chosen.forcesNewCluster { joining.clusters.wasForced = true }
        if self.settings.joining != nil { try began(member, in: bootstrapped.clusterID) }
        let (wasInitialized, statistics) = (bootstrapped.wasInitialized, bootstrapped.statistics)
        let unsearchedDatabase = bootstrapped.unsearchedDatabase
        member.keyIndexFile = bootstrapped.keyIndexFile
        let settings = memberSettings(member, bootstrapped.clusterID)
        bootstrapped.split { replica, log, commit in
            member.running = Member(settings, consume replica, statistics: statistics, clock: { Instant(nanoseconds: 0) })
            member.log = consume log
            member.commit = consume commit
        }
        member.state = member.running?.state
        if self.settings.lacksSecondIndex { member.state?.replica.spareIndexBytes = 0 }
        if self.settings.bug == .forgetRaise || leadsAsGo(member) { member.state?.replica.keepsRevision = true }
        member.running?.services.watches.shortHistoryRevisions = Self.shortHistoryRevisions
        // On one member, watchers read all revisions with more than one change from the history.
        if member.slot == 1 { member.running?.services.watches.changesMax = 1 }
        // It sends such a revision in pieces of one event.
        if member.slot == 1, let pieces = member.running?.services.pieces { (pieces.revisionBytesMax, pieces.pieceBytes) = (0, 1) }
        // Another one notifies its watchers one after the other, in different iterations.
        if member.slot == 2 { member.running?.services.watches.limitIterations(toWatchers: 1) }
        // In a third of the runs, all watchers often have to continue with the history.
        if self.settings.seed % 3 == 0 { member.running?.services.watches.rangesMax = 1 }
        // On half of the members, requests that arrive together wait, and are handled one per iteration.
        if member.slot % 2 == 0 { member.running?.services.limitIterations(toRequests: 1) }
        // The number of keys per slice differs between members, because it must not affect the state.
        member.state?.replica.stateLimits.keysPerSlice = 1 + member.slot % 3
        // On half of the members, a compaction and its hash take many steps.
        if member.slot % 2 == 0 { member.state?.replica.applySettings.compactionRowsMax = 16 }
        // On one member, jobs decode the entries of transactions.
        if member.slot == 1 { member.state?.replica.stateLimits.entryFieldsMax = 14 }
        // On another one, jobs encode their responses.
        if member.slot == 2 { member.state?.replica.stateLimits.responseOperationsMax = 2 }
        record("\(member.name) starts \(hexadecimal(member.id)) life \(member.incarnation)")
        judge.observed[member.id] = member.state?.appliedIndex ?? 0
        if wasInitialized { try judge.checkRestart(member) }
        if member.hasDamage, !isKeyIndexComplete || member.state?.condition.isConfirmed == false { member.harm.isUnproven = true }
        try judge.compareState(of: member)
        if hasKeyIndex, !member.hasDamage { try judge.checkKeyIndex(member, isComplete: isKeyIndexComplete) }
        if let unsearchedDatabase { member.post(.request(DatabaseTask.search.rawValue, .searchFreePages(unsearchedDatabase, pause: {}))) }
        checkDatabase(member)
        let (slot, incarnation) = (member.slot, member.incarnation)
        scheduler.schedule(.tick(slot: slot, incarnation: incarnation), after: UInt64.random(in: 0...100_000_000, using: &rng))
        scheduler.schedule(.seal(slot: slot, incarnation: incarnation), after: .milliseconds(100))
        scheduler.schedule(.runPeriodicTasks(slot: slot, incarnation: incarnation), after: .milliseconds(500))
        scheduler.schedule(.compactionSlice(slot: slot, incarnation: incarnation), after: .milliseconds(10))
        scheduleIteration(member)
        guard self.settings.joining != nil, let state = member.state else { return .ready(()) }
        member.process = SimulatedProcess(self, member, state)
        try member.process?.start(wasInitialized: wasInitialized)
        return .ready(())
    }

    private func checkDatabase(_ member: SimulatedMember) {
        member.nextDatabaseCheck = now + .milliseconds(2000)
        member.post(.request(DatabaseTask.check.rawValue, .checkDatabase(pause: {})))
    }

    private func isDiskDown(_ member: SimulatedMember) -> Bool {
        member.disk.faults.powerFailsAtOperation != nil || member.disk.faults.failingSynchronization != nil
            || member.disk.faults.capacityBytes != nil || member.disk.faults.failingWrite != nil
    }

    /// The tokens of the requests that the simulator makes as a host.
    private enum DatabaseTask: UInt64 {
        case check, search, saveKeyIndex
    }

    private func finished(_ task: DatabaseTask?, _ problem: String?, of member: SimulatedMember) {
        if let problem { return record("\(member.name) has a problem with its database: \(problem)") }
        if task == .check { counts.databaseChecks += 1 }
        // The simulated mapping has all bytes. An unreadable sector ends the process only at its next tick; see `readMapping`.
        if task == .check, isHealed, !member.disk.hasUnreadableSector(SimulatedMember.directory.database) {
            member.harm.isUnchecked = false
        }
        if task == .search { counts.searchesOfFreePages += 1 }
    }

    // MARK: Stops and crashes

    /// Stops the process as an operator does. In half of all cases, the power fails right afterwards.
    func shutDown(_ member: SimulatedMember) {
        // A process does not react while it is suspended or waits for its disk.
        if member.pausedUntil > now || member.diskHangsUntil > now { return crash(member, "killed", isSilent: false) }
        record("\(member.name) shuts down")
        counts.stops += 1
        do {
            try member.finishWork()
        } catch {
            return diskFailed(member, "\(error)")
        }
        stop(member)
        member.disk = Bool.random(using: &rng) ? member.disk.crash(seed: rng.next()) : member.disk.copy()
        scheduleRestart(member)
    }

    /// Cuts the member's power: data that is not durable is kept or lost at random.
    /// - Parameter isSilent: false if the machine first refuses connections, as after the end of a process.
    func crash(_ member: SimulatedMember, _ reason: String, isSilent: Bool = true) {
        record("\(member.name) crashes: \(reason)")
        counts.crashes += 1
        stop(member, isSilent: isSilent)
        member.disk = member.disk.crash(seed: rng.next())
        scheduleRestart(member)
    }

    /// Ends the process as the server does after a disk error.
    func exit(_ member: SimulatedMember, _ reason: String) {
        record("\(member.name) stops: \(reason)")
        counts.diskErrors += 1
        stop(member)
        // Treats the disk as after a power failure, because a failed synchronization may have lost data.
        member.disk.plan(DiskFaults())
        member.disk = member.disk.crash(seed: rng.next())
        scheduleRestart(member)
    }

    func stop(_ member: SimulatedMember, isSilent: Bool = false) {
        for other in members where !isSilent && !network.isCut(other.slot, member.slot) && !network.isCut(member.slot, other.slot) {
            refuse(other, at: member)
        }
        member.dropProcess()
        unwritten[member.slot] = nil
        network.resetAll(of: member.slot)
        clients.loseOperations(of: member)
        watchers.loseWatchClients(of: member)
    }

    /// Stops a removed member for good, even if it never learned of its removal.
    func retire(_ slot: Int) {
        let member = members[slot]
        // A member that joins by itself also looks after its own removal.
        guard !member.isRemoved, settings.joining == nil else { return }
        record("\(member.name) is retired")
        member.isRemoved = true
        stop(member)
    }

    func scheduleRestart(_ member: SimulatedMember) {
        guard !member.isRemoved, !member.isRestartScheduled else { return }
        member.isRestartScheduled = true
        let delay = isHealed ? UInt64.milliseconds(100) : UInt64.random(in: 50_000_000...3_000_000_000, using: &rng)
        scheduler.schedule(.restart(slot: member.slot), after: delay)
    }

    func restart(_ slot: Int) throws(Violation) {
        let member = members[slot]
        member.isRestartScheduled = false
        guard !member.isRunning, !member.isRemoved else { return }
        if settings.joining == nil { try start(member) } else { try launch(member) }
    }

    // MARK: Time

    func clock(_ member: SimulatedMember) -> Instant {
        member.clock.instant(settings.bug == .expireEarly ? 2 * now : now)
    }

    private var unixTime: Int64 { RevisionRaise.epoch + Duration.seconds(365 * 86_400).wholeNanoseconds + Int64(now) }

    /// Only the raise of a revision needs the date.
    private func unixOffset(of member: SimulatedMember) -> Int64 {
        settings.joining?.hasSeveralClusters == true ? unixTime - Int64(clock(member).nanoseconds) : 0
    }

    func tick(_ member: SimulatedMember) throws(Violation) {
        scheduler.schedule(.tick(slot: member.slot, incarnation: member.incarnation), after: VirtualTime(Self.tickInterval))
        recordConnections(of: member)
        if settings.hasLittleMemory { hangDatabaseByChance(of: member) }
        var times: HostTimes = exchange(&member.sickness.times, with: HostTimes())
        times.lateness = .milliseconds(member.sickness.isStarved ? Int.random(in: 0...95, using: &rng) : 0)
        if let hang = member.sickness.databaseHang, hang.incarnation == member.incarnation {
            times.databaseWait = .nanoseconds(now - hang.since)
        }
        member.post(.tick(connections: member.connections, roles: scripts.roles(knownTo: member), times: times))
        // This stands for the daily check, which finds the damage that no client reads.
        if member.hasDamage, now >= member.nextDatabaseCheck { checkDatabase(member) }
        scheduleIteration(member)
        if member.hasDamage, member.isLeader, judge.isStranded { member.harm.stranding = (now, members.filter(\.hasDamage).map(\.slot)) }
        try judge.judgeClaims(of: member)
        operating.settleDispute(of: member)
        harms.readMapping(of: member)
    }

    private func recordConnections(of member: SimulatedMember) {
        for other in members where other.slot != member.slot {
            let isConnected =
                other.isRunning && other.pausedUntil <= now && !network.isCut(other.slot, member.slot)
                && !network.isCut(member.slot, other.slot) && areConnected(member, other)
            if !isConnected {
                member.connections[other.id] = nil
            } else if member.connections[other.id] == nil {
                member.connections[other.id] = clock(member)
            }
        }
    }

    func seal(_ member: SimulatedMember) {
        scheduler.schedule(.seal(slot: member.slot, incarnation: member.incarnation), after: .milliseconds(100))
        guard member.state?.isBatchDue(now: clock(member)) == true else { return }
        member.post(.seal)
        scheduleIteration(member)
    }

    func compactionSlice(_ member: SimulatedMember) {
        scheduler.schedule(.compactionSlice(slot: member.slot, incarnation: member.incarnation), after: .milliseconds(50))
        guard member.state?.replica.isCompacting == true else { return }
        member.post(.compactionSlice)
        scheduleIteration(member)
    }

    func runPeriodicTasks(_ member: SimulatedMember) {
        scheduler.schedule(.runPeriodicTasks(slot: member.slot, incarnation: member.incarnation), after: .milliseconds(500))
        // Periodic tasks can propose entries, but at the end of a run all members have to reach the same entry.
        if areClientsPaused { return }
        // Disconnected members count as members that may not support checkpoints, so that checkpoints often stop and begin again.
        member.post(.runPeriodicTasks(unixOffset: unixOffset(of: member), supportingCheckpoints: Set(member.connections.keys)))
        if Int.random(in: 0..<4, using: &rng) == 0, let file = member.keyIndexFile,
            let checkpoint = member.state?.replica.keyIndexCheckpoint
        {
            member.post(.request(DatabaseTask.saveKeyIndex.rawValue, .saveKeyIndex(checkpoint, to: file, pause: {})))
        }
        if member.state?.quota.isAlarmRaised == true { member.post(.defragment) }
        if settings.harmsFiles, now / .milliseconds(500) % 4 == 0 {
            write([LogRequest.checkFiles], of: member)
            write([CommitRequest.checkFile], of: member)
        }
        purge(member)
        scheduleIteration(member)
    }

    /// Keeps as few files as the flags allow.
    private func purge(_ member: SimulatedMember) {
        for surplus in MemberDirectory.Surplus.allCases {
            let names = try? member.files.purge(surplus, kept: (1, 1), applied: member.state?.appliedIndex ?? 0)
            if surplus == .segments { counts.removedSegments += names?.count ?? 0 }
        }
    }

    // MARK: Iterations

    func scheduleIteration(_ member: SimulatedMember) {
        guard !member.isIterationScheduled else { return }
        member.isIterationScheduled = true
        let phase: VirtualTime = now % .milliseconds(100)
        let wait: VirtualTime = member.sickness.isStarved && phase > .milliseconds(5) ? .milliseconds(100) - phase : 0
        let delay = wait + UInt64.random(in: 1_000...200_000, using: &rng)
        scheduler.schedule(.iteration(slot: member.slot, incarnation: member.incarnation), after: delay)
    }

    /// Runs one iteration as the server does: the member handles its events until nothing is left to do.
    func iterate(_ member: SimulatedMember) throws(Violation) {
        member.isIterationScheduled = false
        judge.iterations += 1
        var events = member.takeEvents()
        repeat {
            // Reads the unapplied entries before the step, because the step may apply them and drop them from memory at once.
            let unapplied = judge.unobservedEntries(member)
            guard let effects = member.running?.handle(events, now: clock(member)) else { return }
            events = []
            if !member.hasDamage, let problem = member.running?.services.databaseProblem {
                throw Violation(checker: "durability", text: "\(member.name) has a damaged database: \(problem)")
            }
            if let cause = member.state?.mismatch?.cause, counts.damages == 0 {
                throw Violation(checker: "repair", text: "all members are sound, but \(member.name) says: \(cause)")
            }
            try checkInvariants(of: member)
            if settings.bug == .applyTwice { try applyAgain(member) }
            let isElected = effects.notices.contains { if case .status(let status) = $0 { status.role == .leader } else { false } }
            try judge.observe(member, unapplied: unapplied, isElected: isElected)
            try carryOut(effects, of: member)
        } while member.running?.hasWork == true
        if settings.hasLittleMemory, member.isRunning { try judge.checkQueues(of: member) }
        if member.state?.replica.stateMachine.isWriting == true { counts.pausedWrites += 1 }
        if member.running?.hasMore == true { scheduleIteration(member) }
        if member.running?.hasWaitingWrites == true { counts.waitsForLog += 1 }
    }

    private func checkInvariants(of member: SimulatedMember) throws(Violation) {
        do throws(BrokenInvariant) {
            try member.running?.checkInvariants()
        } catch {
            throw Violation(checker: "invariants", text: "\(error.rule) That is not true of \(member.name).")
        }
    }

    private func applyAgain(_ member: SimulatedMember) throws(Violation) {
        guard member.slot == 0, member.state?.replica.stateMachine.isUnfinished == false,
            let applied = member.state?.appliedIndex, applied > 30,
            let last = member.state?.replica.consensus.entries(from: applied, through: applied).first, !last.data.isEmpty
        else { return }
        var entry = last
        entry.index += 1
        do throws(StateMachineFailure) {
            try member.state?.replica.applyOutOfTurn(entry, now: clock(member))
        } catch {
            throw Violation(checker: "state machine", text: "\(member.name) cannot apply: \(error)")
        }
    }

    /// Carries out the effects of a step. Log, database, network and jobs take simulated time; clients get their responses at
    /// once.
    private func carryOut(_ effects: Effects, of member: SimulatedMember) throws(Violation) {
        for notice in effects.notices where member.isRunning {
            try observe(notice, of: member)
            react(to: notice, of: member)
        }
        guard member.isRunning else { return }
        if !effects.log.isEmpty { write(effects.log, of: member) }
        if !effects.commit.isEmpty { write(effects.commit, of: member) }
        if settings.bug == .commitBeforeSync { write(member.state?.replica.takeCommits(isLogDurable: true) ?? [], of: member) }
        for message in effects.messages { send(message, from: member) }
        if let delay = effects.wakeAfter {
            // The member's clock may be slow, and the rest of a delay may be too short for it to notice.
            scheduler.schedule(.wake(slot: member.slot, incarnation: member.incarnation), after: VirtualTime(delay) + 10_000)
        }
        for snapshot in effects.snapshots { post(snapshot, from: member) }
        for (token, job) in effects.jobs { begin(job, token, of: member) }
        for (token, request) in effects.forwardedRequests { forward(request, token, from: member) }
        for (number, response) in effects.forwardedResponses { respond(number, response) }
        for query in effects.queries { send(query, from: member) }
        for (token, response) in effects.hostResponses { answer(token, response, of: member) }
        for case (let token, .finished(let problem)) in effects.hostResponses {
            finished(DatabaseTask(rawValue: token), problem, of: member)
        }
        for (token, response) in effects.hostResponses { continueJoining(token, response, of: member) }
        if settings.bug == .progressBeforeEvents, !effects.measurements.changes.isEmpty { try watchers.reportProgressEarly(member) }
        if settings.scenario != nil {
            for case .end(let call, let error?) in effects.responses.flatMap(\.responses) { member.errors[call] = error }
            for case .refused(let call, _) in effects.responses.flatMap(\.responses) { member.errors[call] = .limitExceeded }
        }
        for (_, responses) in effects.responses { try clients.receive(responses, from: member) }
    }
}

// Simulates the threads of the log, the database and the jobs: their work takes time, and disks fail.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdWAL

extension World {
    private func diskDelay(_ member: SimulatedMember) -> VirtualTime {
        let delay = UInt64.random(in: 100_000...3_000_000, using: &rng)
        return member.isDiskSlow ? delay * 100 : delay
    }

    /// Whether the disk hangs. If so, `event` is postponed until the disk works again.
    private func isHanging(_ member: SimulatedMember, _ event: Event) -> Bool {
        if now >= member.diskHangsUntil { return false }
        scheduler.schedule(event, at: member.diskHangsUntil)
        return true
    }

    func diskFailed(_ member: SimulatedMember, _ text: String) {
        if member.disk.powerIsOff { crash(member, text) } else { exit(member, text) }
    }

    // MARK: The log

    func write(_ requests: [LogRequest], of member: SimulatedMember) {
        member.logQueue += requests
        if settings.hasLittleMemory { member.noteAppended(requests) }
        startLog(member)
    }

    private func startLog(_ member: SimulatedMember) {
        guard !member.isLogBusy else { return }
        member.isLogBusy = true
        scheduler.schedule(
            .writeLog(slot: member.slot, incarnation: member.incarnation), after: UInt64.random(in: 10_000...500_000, using: &rng))
    }

    func writeLog(_ member: SimulatedMember) {
        if isHanging(member, .writeLog(slot: member.slot, incarnation: member.incarnation)) { return }
        let batch = member.logQueue.map { withoutVote($0) }
        member.logQueue = []
        do throws(WALError) {
            if settings.bug == .acknowledgeBeforeSync {
                try acknowledgeEarly(member, batch)
            } else {
                member.logReplies = try member.log?.receive(batch) ?? []
                member.log?.prepareNextSegment()
            }
            let syncTime: VirtualTime? = batch.contains(where: \.isUrgent) ? member.syncTime : nil
            let delay: VirtualTime = syncTime ?? diskDelay(member)
            if batch.contains(where: \.hasEntries) { member.sickness.times.sync = .nanoseconds(delay) }
            scheduler.schedule(.logWritten(slot: member.slot, incarnation: member.incarnation), after: delay)
        } catch {
            diskFailed(member, "\(error)")
        }
    }

    private func acknowledgeEarly(_ member: SimulatedMember, _ batch: [LogRequest]) throws(WALError) {
        unwritten[member.slot, default: []] += batch
        let isPlain = batch.allSatisfy { request in
            if case .append(let append) = request { append.snapshot == nil } else { false }
        }
        if isPlain, unwritten[member.slot, default: []].count < 40 {
            member.logReplies = batch.compactMap { request in
                if case .append(let append) = request { .appended(append.responses) } else { nil }
            }
            return
        }
        let all = unwritten.removeValue(forKey: member.slot) ?? []
        let replies = try member.log?.receive(all) ?? []
        // The replies include those of earlier batches, which were already sent. Raft tolerates the repetition.
        member.logReplies = replies
    }

    private func withoutVote(_ request: LogRequest) -> LogRequest {
        guard settings.bug == .forgetVote, case .append(var append) = request else { return request }
        append.hardState?.vote = 0
        return .append(append)
    }

    func logWritten(_ member: SimulatedMember) {
        member.isLogBusy = false
        member.post(.logged(member.logReplies))
        member.logReplies = []
        if !member.logQueue.isEmpty { startLog(member) }
        scheduleIteration(member)
    }

    // MARK: The database

    func write(_ requests: [CommitRequest], of member: SimulatedMember) {
        member.commitQueue += requests
        member.notePositions(in: requests)
        startFile(member)
    }

    private func startFile(_ member: SimulatedMember) {
        guard !member.isCommitBusy else { return }
        member.isCommitBusy = true
        scheduler.schedule(
            .writeFile(slot: member.slot, incarnation: member.incarnation), after: UInt64.random(in: 10_000...20_000_000, using: &rng))
    }

    func writeFile(_ member: SimulatedMember) {
        let hangsUntil: VirtualTime = max(member.sickness.hangsOnlyLog ? 0 : member.diskHangsUntil, member.sickness.databaseHangsUntil)
        member.sickness.databaseHang = now < hangsUntil ? (now, member.incarnation) : nil
        if now < hangsUntil { return scheduler.schedule(.writeFile(slot: member.slot, incarnation: member.incarnation), at: hangsUntil) }
        let batch = member.commitQueue
        member.commitQueue = []
        do throws(BBoltError) {
            member.commitReplies = try member.commit?.receive(batch) ?? []
            scheduler.schedule(.fileWritten(slot: member.slot, incarnation: member.incarnation), after: diskDelay(member))
        } catch {
            diskFailed(member, "\(error)")
        }
    }

    /// Counts a database file that has become smaller without a defragmentation.
    private func countShrunkFile(_ member: SimulatedMember, _ replies: [CommitReply]) {
        guard replies.count == 1, case .committed(let result) = replies[0], let before = member.state?.statistics.sizeBytes else { return }
        if result.statistics.sizeBytes < before { counts.shrunkFiles += 1 }
    }

    func fileWritten(_ member: SimulatedMember) {
        member.isCommitBusy = false
        let replies = member.commitReplies
        member.commitReplies = []
        countShrunkFile(member, replies)
        for case .defragmented in replies { counts.defragmentations += 1 }
        for case .defragmentationFailed(_, let error) in replies {
            record("\(member.name) cannot defragment: \(error)")
            // A member continues after a failed defragmentation, but not after a power failure.
            if member.disk.powerIsOff { return crash(member, "\(error)") }
        }
        member.post(.committed(replies))
        if !member.commitQueue.isEmpty { startFile(member) }
        scheduleIteration(member)
    }

    // MARK: Jobs

    func begin(_ job: Job, _ token: UInt64, of member: SimulatedMember) {
        let number = newNumber()
        member.jobs[number] = (token, job, member.hasDamage)
        if job.kind == .smallRead { counts.diskReads += 1 }
        if job.kind == .entry { counts.entryJobs += 1 }
        let delay = UInt64.random(in: 50_000...(job.kind == .entry || job.kind == .log ? 10_000_000 : 50_000_000), using: &rng)
        scheduler.schedule(.job(slot: member.slot, incarnation: member.incarnation, number: number), after: delay)
    }

    func finishJob(_ member: SimulatedMember, _ number: UInt64) throws(Violation) {
        guard let (token, job, hadDamage) = member.jobs.removeValue(forKey: number) else { return }
        let result = job.run(SimulatedCredentials(jobNumber: number))
        if case .history(let outcome) = result {
            counts.catchUpScans += 1
            if case .failure(let error) = outcome, !hadDamage, !member.hasDamage {
                throw Violation(checker: "watch", text: "\(member.name) cannot read its past: \(error)")
            }
        }
        if case .piece(.failure(let error)) = result, error != .compacted, !hadDamage, !member.hasDamage {
            throw Violation(checker: "watch", text: "\(member.name) cannot complete a response: \(error)")
        }
        if case .logRead(let read) = result {
            if settings.bug == .loseLogReads { return }
            counts.logReads += 1
            for entry in read.entries { member.unloaded[entry.index] = entry }
        }
        member.post(.finished(token, result))
        scheduleIteration(member)
    }
}

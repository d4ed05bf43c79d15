// A run of `JoiningPlan.restores`: members with `--auto-restore` and one bucket lose all their machines, again and again, and also while
// they come back. No cluster may open before the bucket can restore it, or without a write that a member has said was in the bucket.

import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdSimulatedDisk
import Synchronization

struct SimulatedRestores {
    /// The acknowledged writes of the running cluster that no member has vouched for yet.
    var recent: [(key: Bytes, time: VirtualTime)] = []
    var vouched: Set<Bytes> = []
    /// Those of them that the lost clusters had, and the highest revision that these had served.
    var inherited: Set<Bytes> = []
    var servedRevision: Int64 = 0, inheritedRevision: Int64 = 0
    /// How many more blows may meet the present recovery.
    var blowsLeft: Int = 0
    /// How many have ended.
    var recoveries: Int = 0
    /// Whether a member of the last cluster that opened had no snapshot in the bucket. Its log may then begin after the end of the others'.
    var mayHaveGap: Bool = false
    var blockage: String?
}

extension Simulation {
    private static let disastersPerRun: Int = 3

    func runRestores() throws(Violation) {
        if settings.bug == .believeSilence { bucket.state.withLock { $0.clockError = BackupDirectory.silenceOfStoppedWriter } }
        keepWriting()
        try wait("a write is in the bucket") { !restores.vouched.isEmpty }
        var oldDisks: [SimulatedDisk] = []
        for _ in 0..<Self.disastersPerRun {
            bucket.state.withLock { $0.failureChance = settings.seed % 2 == 0 ? 0.02 : 0 }
            // Members that have just joined have a log in the bucket, and no snapshot.
            if network.roll(0.3) { loseDisk(of: members[Int.random(in: members.indices, using: &rng)]) }
            if network.roll(0.3) { holdSnapshotsBack() }
            try run(until: now + .milliseconds(.random(in: 0...25_000, using: &rng)))
            oldDisks = isWhole ? members.map { $0.disk.possibleCrash(seed: rng.next()) } : []
            try strikeDisaster()
            try awaitRestore()
        }
        if !oldDisks.isEmpty { try bringOldClusterBack(oldDisks) }
        counts.healedClusters += 1
    }

    /// Some keys have short leases, which expire behind the gate of the next cluster.
    private func keepWriting() {
        later(after: .milliseconds(.random(in: 50...700, using: &rng))) { [self] in
            keepWriting()
            guard let member = servingMembers.randomElement(using: &rng) else { return }
            let number: UInt64 = newNumber()
            let (key, lease): (Bytes, LeaseID) = (Bytes("write \(number)"), network.roll(0.3) ? LeaseID(number) : 0)
            if lease != 0 { request(.propose(.leaseGrant(LeaseGrantRequest(ttl: 3, id: lease))), of: member) { _ in } }
            request(.propose(.put(PutRequest(key: key, value: key, lease: lease))), of: member) { [self] response in
                guard case .applied(.success) = response, let state = member.state else { return }
                restores.servedRevision = max(restores.servedRevision, state.view.latestRevision)
                if lease == 0 { restores.recent.append((key, now)) }
            }
        }
    }

    // MARK: Faults

    private func strikeDisaster() throws(Violation) {
        restores.blowsLeft = 3
        switch Int.random(in: 0..<5, using: &rng) {
        case 0:
            // One machine is only down, and has newer data than the bucket.
            let survivor: SimulatedMember = members[Int.random(in: members.indices, using: &rng)]
            survivor.marks.isHeld = true
            crash(survivor, "power")
            loseMachines(besides: survivor)
            try run(until: now + .milliseconds(150_000))
            loseMachines()
        case 1:
            loseMachines()
            bucket.state.withLock { $0.isAway = true }
            try run(until: now + .milliseconds(.random(in: 10_000...150_000, using: &rng)))
            bucket.state.withLock { $0.isAway = false }
        case 2:
            loseMachines()
            uploadLate()
        default: loseMachines()
        }
    }

    private func loseMachines(besides survivor: SimulatedMember? = nil) {
        if members.contains(where: { $0.isRunning && !$0.isGateClosed }) {
            restores.mayHaveGap = members.contains { $0.process?.backup?.claim == nil }
        }
        let keepsSpools: Bool = network.roll(0.3)
        for member in members where member !== survivor { if keepsSpools { loseData(of: member) } else { loseDisk(of: member) } }
        (restores.inherited, restores.inheritedRevision, restores.recent) = (restores.vouched, restores.servedRevision, [])
        if network.roll(0.5) { holdSnapshotsBack(after: VirtualTime(BackupDirectory.silenceOfStoppedWriter)) }
    }

    /// As with `rm -r DIRECTORY/*`, which spares the spool.
    private func loseData(of member: SimulatedMember) {
        let (old, spool): (SimulatedDisk, String) = (member.disk.possibleCrash(seed: rng.next()), SimulatedBackup.spool)
        loseDisk(of: member)
        try? prepareDirectory(of: member)
        try? BackupDirectory(spool, fileSystem: member.disk).create()
        for path in ((try? old.list(spool)) ?? []).map({ "\(spool)/\($0)" }) {
            try? member.disk.replaceContents(of: path, with: old.contents(of: path))
        }
    }

    private func holdSnapshotsBack(after delay: VirtualTime = 0) {
        let end: VirtualTime = now + delay + .milliseconds(.random(in: 5000...40_000, using: &rng))
        bucket.state.withLock { $0.refusesSnapshotsUntil = end }
    }

    /// The last logs arrive one by one, as if the old cluster still ran on machines that the new ones cannot reach.
    private func uploadLate() {
        let last: [(name: String, bytes: Bytes)] = bucket.state.withLock { state in
            let newest: [(key: String, value: (bytes: Bytes, time: VirtualTime))] = state.objects.sorted {
                ($0.value.time, $0.key) < ($1.value.time, $1.key)
            }.suffix(6).filter {
                $0.key.hasPrefix("log-")
            }
            for (name, _) in newest { state.objects[name] = nil }
            return newest.map { ($0.key, $0.value.bytes) }
        }
        var delay: VirtualTime = 0
        for (name, bytes) in last {
            later(after: delay) { [self] in bucket.state.withLock { $0.objects[name] = (bytes, now) } }
            delay += .milliseconds(.random(in: 1000...110_000, using: &rng))
        }
    }

    /// To be called at each step of a restore or a join.
    func strikeRecovery(after member: SimulatedMember) {
        guard restores.blowsLeft > 0, network.roll(0.12) else { return }
        restores.blowsLeft -= 1
        let (kind, recovery): (Int, Int) = (Int.random(in: 0..<3, using: &rng), restores.recoveries)
        later(after: .milliseconds(.random(in: 0...12_000, using: &rng))) { [self] in
            guard restores.recoveries == recovery else { return }
            if kind == 0 { crash(member, "power") } else { loseMachines() }
        }
    }

    /// To be called when the member begins an attempt to restore.
    func interruptRestore(of member: SimulatedMember) {
        guard restores.blowsLeft > 0, network.roll(0.4) else { return }
        restores.blowsLeft -= 1
        counts.interruptedRestores += 1
        member.disk.plan(DiskFaults(powerFailsAtOperation: member.disk.operationCount + .random(in: 1...90, using: &rng)))
    }

    // MARK: Judgements

    private func awaitRestore() throws(Violation) {
        try run(until: now + .milliseconds(600_000)) { isWhole }
        // A restore needs hundreds of requests in a row, so it is due only when the bucket's faults have ended.
        bucket.state.withLock { $0.failureChance = 0 }
        try run(until: now + .milliseconds(1_200_000)) { isWhole }
        (restores.blowsLeft, restores.recoveries) = (0, restores.recoveries + 1)
        if isWhole { return }
        let backup = BackupDirectory(bucket.soundCopy(), key: nil)
        if restores.mayHaveGap, restores.blockage != nil,
            case .failure(let error) = Result(catching: { try backup.newestRestore(after: backup.survey()) })
        {
            if (error as? RestoreDoubt)?.obstacle == .missingSnapshot { throw .end(.gapInBackup) }
        }
        throw Violation(checker: "healing", text: "the cluster does not come back (\(restores.blockage ?? "no finding")): \(summary)")
    }

    private func bringOldClusterBack(_ disks: [SimulatedDisk]) throws(Violation) {
        // Its machines were only cut off, which no member can know.
        for (member, disk) in zip(members, disks) {
            loseDisk(of: member)
            member.disk = disk
        }
        (checkers.histories, restores.inherited, restores.inheritedRevision) = (MemberHistories(), [], 0)
        joining.haveClustersMet = true
        var isKnown: Bool { members.allSatisfy { $0.process?.backup?.rivals.rival != nil } }
        try run(until: now + .milliseconds(120_000)) { isKnown }
        guard isKnown else { throw Violation(checker: "two clusters", text: "not all members report that their history was continued") }
        counts.splitsReported += 1
    }

    func reviewBackup(of member: SimulatedMember) throws(Violation) {
        if let rival = member.process?.backup?.rivals.rival, !joining.haveClustersMet {
            throw Violation(checker: "two clusters", text: "there is one cluster, but \(member.name) reports that \(rival.cause)")
        }
        guard let claim = member.process?.backup?.claim else { return }
        let count: Int = restores.recent.prefix { SimulatedBackup.epoch + Int64($0.time) < claim }.count
        restores.vouched.formUnion(restores.recent.prefix(count).map(\.key))
        restores.recent.removeFirst(count)
    }

    func checkFounding(by member: SimulatedMember) throws(Violation) {
        if restores.vouched.isEmpty { return }
        throw Violation(checker: "restored writes", text: "\(member.name) founds an empty cluster beside a backup")
    }

    /// To be called when the member opens its gate, and when it starts without one.
    func checkRestoredState(of member: SimulatedMember) throws(Violation) {
        guard let state = member.state, !restores.inherited.isEmpty else { return }
        if let key = restores.inherited.subtracting(keys(in: SimulatedMember.directory.database, member.disk.copy())).min() {
            throw Violation(checker: "restored writes", text: "\(member.name) serves clients without \(key), which was in the bucket")
        }
        guard state.view.latestRevision > restores.inheritedRevision else {
            throw Violation(checker: "restored writes", text: "\(member.name) serves the revision \(state.view.latestRevision) again")
        }
        let chains: [BackupChain] = (try? BackupDirectory(bucket.soundCopy(), key: nil).catalog().chains) ?? []
        if chains.contains(where: { $0.source.clusterID == state.membership.clusterID && !$0.snapshots.isEmpty }) { return }
        throw Violation(checker: "gate", text: "\(member.name) serves clients, but the bucket has no snapshot of its cluster")
    }

    // MARK: The bucket for a member without data

    func setBucketClock() { bucket.state.withLock { $0.now = now } }

    func openBackup() -> BackupDirectory {
        setBucketClock()
        return BackupDirectory(bucket, key: nil)
    }

    /// The answer can be some seconds old, as that of the server's thread.
    func earlierBackup(for member: SimulatedMember) -> BackupKnowledge {
        if let reading = member.backupReading, now < reading.until { return reading.knowledge }
        let survey: BackupSurvey? = try? openBackup().survey()
        let unread: BackupKnowledge = settings.bug == .takeUnreadBucketForEmpty ? .none : .unknown("cannot read its bucket")
        let knowledge: BackupKnowledge = survey.map { BackupKnowledge($0, obstacle: "has a backup") } ?? unread
        member.backupReading = (knowledge, now + .milliseconds(.random(in: 2000...(survey == nil ? 2000 : 40_000), using: &rng)))
        return knowledge
    }
}

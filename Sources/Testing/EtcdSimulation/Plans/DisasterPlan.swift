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

final class DisasterPlan: WorldPart {
    var restores: SimulatedRestores = SimulatedRestores()

    private static let disastersPerRun: Int = 3

    func runRestores() throws(Violation) {
        if settings.bug == .believeSilence { world.bucket.state.withLock { $0.clockError = BackupDirectory.silenceOfStoppedWriter } }
        keepWriting()
        try wait("a write is in the bucket") { !restores.vouched.isEmpty }
        var oldDisks: [SimulatedDisk] = []
        for _ in 0..<Self.disastersPerRun {
            world.bucket.state.withLock { $0.failureChance = settings.seed % 2 == 0 ? 0.02 : 0 }
            // Members that have just joined have a log in the bucket, and no snapshot.
            if world.network.roll(0.3) { world.loseDisk(of: members[Int.random(in: members.indices, using: &rng)]) }
            if world.network.roll(0.3) { holdSnapshotsBack() }
            try run(until: now + .milliseconds(.random(in: 0...25_000, using: &rng)))
            oldDisks = world.isWhole ? members.map { $0.disk.possibleCrash(seed: rng.next()) } : []
            try strikeDisaster()
            try awaitRestore()
        }
        if !oldDisks.isEmpty { try bringOldClusterBack(oldDisks) }
        world.counts.healedClusters += 1
    }

    /// Some keys have short leases, which expire behind the gate of the next cluster.
    private func keepWriting() {
        world.later(after: .milliseconds(.random(in: 50...700, using: &rng))) { [self] in
            keepWriting()
            guard let member = world.servingMembers.randomElement(using: &rng) else { return }
            let number: UInt64 = world.newNumber()
            let (key, lease): (Bytes, LeaseID) = (Bytes("write \(number)"), world.network.roll(0.3) ? LeaseID(number) : 0)
            if lease != 0 { world.request(.propose(.leaseGrant(LeaseGrantRequest(ttl: 3, id: lease))), of: member) { _ in } }
            world.request(.propose(.put(PutRequest(key: key, value: key, lease: lease))), of: member) { [self] response in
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
            world.crash(survivor, "power")
            loseMachines(besides: survivor)
            try run(until: now + .milliseconds(150_000))
            loseMachines()
        case 1:
            loseMachines()
            world.bucket.state.withLock { $0.isAway = true }
            try run(until: now + .milliseconds(.random(in: 10_000...150_000, using: &rng)))
            world.bucket.state.withLock { $0.isAway = false }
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
        let keepsSpools: Bool = world.network.roll(0.3)
        for member in members where member !== survivor { if keepsSpools { loseData(of: member) } else { world.loseDisk(of: member) } }
        (restores.inherited, restores.inheritedRevision, restores.recent) = (restores.vouched, restores.servedRevision, [])
        if world.network.roll(0.5) { holdSnapshotsBack(after: VirtualTime(BackupDirectory.silenceOfStoppedWriter)) }
    }

    /// As with `rm -r DIRECTORY/*`, which spares the spool.
    private func loseData(of member: SimulatedMember) {
        let (old, spool): (SimulatedDisk, String) = (member.disk.possibleCrash(seed: rng.next()), SimulatedBackup.spool)
        world.loseDisk(of: member)
        try? world.prepareDirectory(of: member)
        try? BackupDirectory(spool, fileSystem: member.disk).create()
        for path in ((try? old.list(spool)) ?? []).map({ "\(spool)/\($0)" }) {
            try? member.disk.replaceContents(of: path, with: old.contents(of: path))
        }
    }

    private func holdSnapshotsBack(after delay: VirtualTime = 0) {
        let end: VirtualTime = now + delay + .milliseconds(.random(in: 5000...40_000, using: &rng))
        world.bucket.state.withLock { $0.refusesSnapshotsUntil = end }
    }

    /// The last logs arrive one by one, as if the old cluster still ran on machines that the new ones cannot reach.
    private func uploadLate() {
        let last: [(name: String, bytes: Bytes)] = world.bucket.state.withLock { state in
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
            world.later(after: delay) { [self] in world.bucket.state.withLock { $0.objects[name] = (bytes, now) } }
            delay += .milliseconds(.random(in: 1000...110_000, using: &rng))
        }
    }

    /// To be called at each step of a restore or a join.
    func strikeRecovery(after member: SimulatedMember) {
        guard restores.blowsLeft > 0, world.network.roll(0.12) else { return }
        restores.blowsLeft -= 1
        let (kind, recovery): (Int, Int) = (Int.random(in: 0..<3, using: &rng), restores.recoveries)
        world.later(after: .milliseconds(.random(in: 0...12_000, using: &rng))) { [self] in
            guard restores.recoveries == recovery else { return }
            if kind == 0 { world.crash(member, "power") } else { loseMachines() }
        }
    }

    /// To be called when the member begins an attempt to restore.
    func interruptRestore(of member: SimulatedMember) {
        guard restores.blowsLeft > 0, world.network.roll(0.4) else { return }
        restores.blowsLeft -= 1
        world.counts.interruptedRestores += 1
        member.disk.plan(DiskFaults(powerFailsAtOperation: member.disk.operationCount + .random(in: 1...90, using: &rng)))
    }

    // MARK: Judgements

    private func awaitRestore() throws(Violation) {
        try run(until: now + .milliseconds(600_000)) { world.isWhole }
        // A restore needs hundreds of requests in a row, so it is due only when the bucket's faults have ended.
        world.bucket.state.withLock { $0.failureChance = 0 }
        try run(until: now + .milliseconds(1_200_000)) { world.isWhole }
        (restores.blowsLeft, restores.recoveries) = (0, restores.recoveries + 1)
        if world.isWhole { return }
        let backup = BackupDirectory(world.bucket.soundCopy(), key: nil)
        if restores.mayHaveGap, restores.blockage != nil,
            case .failure(let error) = Result(catching: { try backup.newestRestore(after: backup.survey()) })
        {
            if (error as? RestoreDoubt)?.obstacle == .missingSnapshot { throw .end(.gapInBackup) }
        }
        throw Violation(checker: "healing", text: "the cluster does not come back (\(restores.blockage ?? "no finding")): \(world.summary)")
    }

    private func bringOldClusterBack(_ disks: [SimulatedDisk]) throws(Violation) {
        // Its machines were only cut off, which no member can know.
        for (member, disk) in zip(members, disks) {
            world.loseDisk(of: member)
            member.disk = disk
        }
        (judge.checkers.histories, restores.inherited, restores.inheritedRevision) = (MemberHistories(), [], 0)
        world.joining.haveClustersMet = true
        var isKnown: Bool { members.allSatisfy { $0.process?.backup?.watch.verdict?.mayBeSplit == true } }
        try run(until: now + .milliseconds(120_000)) { isKnown }
        guard isKnown else { throw Violation(checker: "two clusters", text: "not all members report that their history was continued") }
        world.counts.splitsReported += 1
    }
}

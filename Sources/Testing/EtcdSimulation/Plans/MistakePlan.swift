// A run of `JoiningPlan.mistakes`: an operator restores, recovers, forces and moves members at random, and mixes their directories up.
// Several clusters then live at once, so `Judge+Clusters` judges in place of the checkers that follow one history.

import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdRestore
import EtcdSimulatedDisk
import EtcdWAL

final class MistakePlan: WorldPart {
    private static let mistakesPerRun: Int = 6

    /// How the operator describes the new cluster to the tool.
    private enum RestoreKind: CaseIterable {
        case wholeList, alone, ownSettings, chart
    }

    func runMistakes() throws(Violation) {
        try awaitWhole()
        try writeEverywhere()
        saveSnapshot()
        for _ in 0..<Self.mistakesPerRun {
            if settings.setup.isAutomatic { try makeMistake() } else { try makeMistakeByHand() }
            try run(until: now + .milliseconds(.random(in: 500...12_000, using: &rng)))
            try writeEverywhere()
            world.network.heal()
            try judge.checkReports()
            try writeEverywhere()
            try judge.checkLastCopies()
            if world.network.roll(0.5) { saveSnapshot() }
        }
        if settings.setup.isAutomatic {
            // As the manual says: one command on one machine, and the others start without their data.
            let chosen: SimulatedMember = members[Int.random(in: members.indices, using: &rng)]
            try restore([chosen], as: .ownSettings, recovers: true)
            for member in members where member !== chosen { exchangeDirectory(of: member, for: nil) }
        } else {
            for member in members { member.hasForceFlag = false }
            world.joining.clusters.snapshots = world.joining.clusters.snapshots.suffix(1)
            try restore(members, as: .wholeList, recovers: false)
        }
        try awaitWhole()
        try writeEverywhere()
        try judge.checkLastCopies()
        world.counts.healedClusters += 1
    }

    func awaitWhole() throws(Violation) {
        var hasSettled: Bool {
            world.isWhole && members.allSatisfy { $0.state?.membership.local?.peerURLs == [$0.peerURL] && $0.state?.raftStatus.lead != 0 }
                && members.allSatisfy { $0.marks.revisionFloor == nil }
        }
        try run(until: now + .milliseconds(90_000)) { hasSettled }
        guard hasSettled else {
            throw Violation(checker: "healing", text: "not all members are voters at their addresses: \(world.summary)")
        }
    }

    private func makeMistake() throws(Violation) {
        let victims: [SimulatedMember] = members.shuffled(using: &rng)
        let some: [SimulatedMember] = Array(victims.prefix(.random(in: 1...members.count, using: &rng)))
        let wasWhole: Bool = world.isWhole && members.allSatisfy { $0.state?.findings.contains { $0.code.isCritical } == false }
        switch Int.random(in: 0..<12, using: &rng) {
        case 0..<4:
            try restore(
                some, as: RestoreKind.allCases[Int.random(in: RestoreKind.allCases.indices, using: &rng)], recovers: world.network.roll(0.4)
            )
        case 4: for member in some { exchangeDirectory(of: member, for: nil) }
        case 5:
            for member in some {
                guard let place = world.joining.clusters.shelf.lastIndex(where: { $0.slot == member.slot }) else { continue }
                exchangeDirectory(of: member, for: world.joining.clusters.shelf.remove(at: place).disk)
                member.marks.hasFormerData = true
            }
        case 6: if wasWhole { try startOldCopy(of: victims[0]) }
        case 7: if victims[1].isVoter, !victims[0].hasForceFlag { try start(victims[0], withCopyOf: victims[1]) }
        case 8: force(victims[0])
        case 9, 10:
            for member in wasWhole ? some : [victims[0]] {
                world.shutDown(member)
                member.peerURL = "http://\(member.name)-\(world.newNumber()):2380"
                record("\(member.name) moves to \(member.peerURL)")
                if wasWhole { try awaitWhole() }
            }
        default:
            answerWithWrongStatuses(for: .milliseconds(5000))
            world.cutOff(victims[0])
            world.crash(victims[1], "power")
        }
    }

    private func makeMistakeByHand() throws(Violation) {
        let victims: [SimulatedMember] = members.shuffled(using: &rng)
        let some: [SimulatedMember] = Array(victims.prefix(.random(in: 1...members.count, using: &rng)))
        switch Int.random(in: 0..<8, using: &rng) {
        case 0: try restore(some, as: world.network.roll(0.5) ? .wholeList : .alone, recovers: world.network.roll(0.4))
        case 1: try restoreAndUndo(some)
        // Go etcd does not tell a second bootstrap from the first. `JoiningPlan.byHand` has its losses of a minority.
        case 2..<5 where !settings.setup.hasGoMembers:
            for member in some {
                judge.forgetPromises(of: member)
                exchangeDirectory(of: member, for: nil)
                member.marks.hasLostRecords = true
            }
            // With `new`, no member announces a founding.
            world.counts.foundings = max(world.counts.foundings, 1) + 1
            if world.network.roll(0.5) { for other in victims.dropFirst(some.count) { world.cutOff(other) } }
        case 2..<7: force(victims[0])
        default: for member in some { world.crash(member, "power") }
        }
    }

    private func force(_ member: SimulatedMember) {
        guard member.isVoter else { return }
        if world.network.roll(0.7) { world.cutOff(member) }
        record("\(member.name) gets --force-new-cluster")
        (member.hasForceFlag, member.marks.isRestoredAlone) = (true, false)
        world.shutDown(member)
    }

    // MARK: Directories

    /// The operator deletes nothing.
    /// - Parameter disk: nil for an empty one.
    func exchangeDirectory(of member: SimulatedMember, for disk: SimulatedDisk?) {
        record("\(member.name) gets \(disk == nil ? "an empty" : "another") directory")
        world.shutDown(member)
        world.joining.clusters.shelf.append((member.slot, member.disk))
        world.forgetID(of: member)
        member.disk = disk ?? SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
    }

    /// Such a member has forgotten its promises, which nobody can know. So the other voters must have all writes.
    private func startOldCopy(of member: SimulatedMember) throws(Violation) {
        world.shutDown(member)
        let old: SimulatedDisk = member.disk.copy()
        try awaitWhole()
        try writeEverywhere()
        record("\(member.name) gets an old copy of its directory")
        world.stop(member)
        judge.forgetPromises(of: member)
        (member.disk, member.marks.hasLostRecords) = (old, true)
        world.scheduleRestart(member)
        try run(until: now + .milliseconds(5000))
        try awaitWhole()
    }

    private func start(_ member: SimulatedMember, withCopyOf other: SimulatedMember) throws(Violation) {
        record("\(member.name) gets a copy of the directory of \(other.name)")
        for one in [member, other] { world.shutDown(one) }
        let own: SimulatedDisk = member.disk
        (member.disk, member.marks.hasForeignData) = (other.disk.copy(), true)
        try run(until: now + .milliseconds(7000))
        world.stop(member)
        (member.disk, member.marks.hasForeignData) = (own, false)
        world.scheduleRestart(member)
    }

    // MARK: Restores

    private func saveSnapshot() {
        let member = members[Int.random(in: members.indices, using: &rng)]
        guard member.isVoter, !member.isGateClosed else { return }
        world.shutDown(member)
        if let saved = try? member.disk.contents(of: SimulatedMember.directory.database) { world.joining.clusters.snapshots.append(saved) }
    }

    /// The restored cluster runs for a while. Then some of its members get their former directories back.
    private func restoreAndUndo(_ chosen: [SimulatedMember]) throws(Violation) {
        let marks: [JoiningMarks] = chosen.map(\.marks)
        try restore(chosen, as: .wholeList, recovers: false)
        let former: [SimulatedDisk] = world.joining.clusters.shelf.suffix(chosen.count).map(\.disk)
        try run(until: now + .milliseconds(6000))
        try writeEverywhere()
        for index in chosen.indices where world.network.roll(0.7) {
            exchangeDirectory(of: chosen[index], for: former[index].copy())
            chosen[index].marks = marks[index]
        }
    }

    /// - Parameter recovers: whether each takes its own data, if it has any, and not a snapshot.
    private func restore(_ chosen: [SimulatedMember], as kind: RestoreKind, recovers: Bool) throws(Violation) {
        // The tool says that a second restore of the same data needs a new token.
        let token: String = "restore \(world.newNumber())"
        for member in chosen {
            let isSurvivor = recovers && member.isVoter && !member.isGateClosed
            let snapshot = isSurvivor ? nil : world.joining.clusters.snapshots.randomElement(using: &rng)
            try require("a snapshot", isSurvivor || snapshot != nil)
            if isSurvivor || kind == .chart {
                world.shutDown(member)
                // Without a copy on the shelf, the data that the restore sets aside may be the last ones with a write.
                if world.network.roll(0.5) { world.joining.clusters.shelf.append((member.slot, member.disk.copy())) }
                world.forgetID(of: member)
                member.disk = member.disk.copy()
            } else {
                exchangeDirectory(of: member, for: nil)
            }
            record("\(member.name) is \(isSurvivor ? "recovered" : "restored"): \(kind)")
            let revision: Int64
            do {
                revision = try restore(member, as: kind, from: snapshot, token: token)
            } catch {
                throw Violation(checker: "restore", text: "\(member.name) cannot be restored: \(error)")
            }
            member.marks.isRestoredAlone = kind == .ownSettings || kind == .chart
            // A Go member may lead first, or be needed for the first leader's quorum. An empty store cannot be told from a new one.
            let mayNeedGo: Bool = kind == .wholeList ? !members.allSatisfy(\.announcesProtocol) : world.leadsAsGo(member)
            member.marks.revisionFloor = mayNeedGo || revision <= 1 ? 0 : world.joining.clusters.seenRevision
            world.counts.restores += 1
        }
    }

    /// - Parameter snapshot: nil to recover the member's own data.
    /// - Returns: the restored revision.
    private func restore(_ member: SimulatedMember, as kind: RestoreKind, from snapshot: Bytes?, token: String) throws -> Int64 {
        let host = SilentHost(member.disk)
        let file = "snapshot.db"
        if let snapshot { try member.disk.replaceContents(of: file, with: snapshot) }
        let recovery = snapshot == nil ? try Recovery([SimulatedMember.directory], host) : nil
        let listed = (kind == .wholeList ? members : [member]).map { ($0.name, [$0.peerURL]) }
        let cluster = try NewCluster(listed, token: token + (recovery?.tokenSuffix ?? ""), localName: member.name)
        world.joining.clusters.restoredIDs.insert(cluster.identity.clusterID)
        var restore = Restore(cluster, random: .random(in: 1...UInt64.max, using: &rng))
        restore.databaseOptions = world.bootstrapSettings(member).databaseOptions
        restore.logOptions = world.bootstrapSettings(member).logOptions
        let target = kind == .chart ? DataDirectory("restored") : SimulatedMember.directory
        let source: RestoreSource = recovery.map { .survivors($0.state) } ?? .file(file, check: { _ in })
        let staged = try restore.stage(source, recovery == nil || kind == .chart ? .intoVacancy : .replacing, in: target, host)
        let gate = kind == .ownSettings && settings.bug != .restoreWithoutGate ? Gate(restoredWith: members.count) : nil
        // The chart has no value for that flag.
        if kind == .chart { member.hasForceFlag = false }
        try staged.commit(gate: gate, hasForceFlag: kind == .ownSettings && member.hasForceFlag)
        if kind == .chart { _ = try member.files.take(target, record: nil, needsAuthentication: false) }
        return staged.state.revision
    }

    /// Writes once at each member that serves clients.
    func writeEverywhere() throws(Violation) {
        for member in world.servingMembers where member.marks.revisionFloor == nil {
            let key: Bytes = Bytes("write \(world.newNumber())")
            world.request(.propose(.put(PutRequest(key: key, value: key))), of: member) { [self] response in
                guard case .applied(.success) = response else { return }
                world.joining.clusters.acknowledged.insert(key)
                world.joining.clusters.seenRevision = max(world.joining.clusters.seenRevision, member.state?.view.latestRevision ?? 0)
            }
        }
        try run(until: now + .milliseconds(1500))
    }
}

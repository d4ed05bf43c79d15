// A run of `JoiningPlan.mistakes`: an operator restores, recovers, forces and moves members at random, and mixes their directories up.
// Several clusters then live at once, so `Simulation+Clusters` judges in place of the checkers that follow one history.

import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdRestore
import EtcdSimulatedDisk
import EtcdWAL

extension Simulation {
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
            try makeMistake()
            try run(until: now + .milliseconds(.random(in: 500...12_000, using: &rng)))
            try writeEverywhere()
            network.heal()
            try checkReports()
            try writeEverywhere()
            try checkLastCopies()
            if network.roll(0.5) { saveSnapshot() }
        }
        // As the manual says: one command on one machine, and the others start without their data.
        let chosen: SimulatedMember = members[Int.random(in: members.indices, using: &rng)]
        try restore([chosen], as: .ownSettings, recovers: true)
        for member in members where member !== chosen { exchangeDirectory(of: member, for: nil) }
        try awaitWhole()
        try writeEverywhere()
        try checkLastCopies()
        counts.healedClusters += 1
    }

    private func awaitWhole() throws(Violation) {
        var hasSettled: Bool {
            isWhole && members.allSatisfy { $0.state?.membership.local?.peerURLs == [$0.peerURL] && $0.state?.raftStatus.lead != 0 }
        }
        try run(until: now + .milliseconds(90_000)) { hasSettled }
        guard hasSettled else { throw Violation(checker: "healing", text: "not all members are voters at their addresses: \(summary)") }
    }

    private func makeMistake() throws(Violation) {
        let victims: [SimulatedMember] = members.shuffled(using: &rng)
        let some: [SimulatedMember] = Array(victims.prefix(.random(in: 1...members.count, using: &rng)))
        let wasWhole: Bool = isWhole && members.allSatisfy { $0.state?.findings.contains { $0.code.isCritical } == false }
        switch Int.random(in: 0..<12, using: &rng) {
        case 0..<4:
            try restore(
                some, as: RestoreKind.allCases[Int.random(in: RestoreKind.allCases.indices, using: &rng)], recovers: network.roll(0.4))
        case 4: for member in some { exchangeDirectory(of: member, for: nil) }
        case 5:
            for member in some {
                guard let place = joining.clusters.shelf.lastIndex(where: { $0.slot == member.slot }) else { continue }
                exchangeDirectory(of: member, for: joining.clusters.shelf.remove(at: place).disk)
                member.marks.hasFormerData = true
            }
        case 6: if wasWhole { try startOldCopy(of: victims[0]) }
        case 7: if victims[1].isVoter, !victims[0].hasForceFlag { try start(victims[0], withCopyOf: victims[1]) }
        case 8:
            guard victims[0].isVoter else { return }
            if network.roll(0.7) { cutOff(victims[0]) }
            record("\(victims[0].name) gets --force-new-cluster")
            (victims[0].hasForceFlag, victims[0].marks.isRestoredAlone) = (true, false)
            shutDown(victims[0])
        case 9, 10:
            for member in wasWhole ? some : [victims[0]] {
                shutDown(member)
                member.peerURL = "http://\(member.name)-\(newNumber()):2380"
                record("\(member.name) moves to \(member.peerURL)")
                if wasWhole { try awaitWhole() }
            }
        default:
            answerWithWrongStatuses(for: .milliseconds(5000))
            cutOff(victims[0])
            crash(victims[1], "power")
        }
    }

    // MARK: Directories

    /// The operator deletes nothing.
    /// - Parameter disk: nil for an empty one.
    private func exchangeDirectory(of member: SimulatedMember, for disk: SimulatedDisk?) {
        record("\(member.name) gets \(disk == nil ? "an empty" : "another") directory")
        shutDown(member)
        joining.clusters.shelf.append((member.slot, member.disk))
        forgetID(of: member)
        member.disk = disk ?? SimulatedDisk(seed: rng.next(), faults: DiskFaults(tearsSectors: false))
    }

    /// Such a member has forgotten its promises, which nobody can know. So the other voters must have all writes.
    private func startOldCopy(of member: SimulatedMember) throws(Violation) {
        shutDown(member)
        let old: SimulatedDisk = member.disk.copy()
        try awaitWhole()
        try writeEverywhere()
        record("\(member.name) gets an old copy of its directory")
        stop(member)
        forgetPromises(of: member)
        (member.disk, member.marks.hasLostRecords) = (old, true)
        scheduleRestart(member)
        try run(until: now + .milliseconds(5000))
        try awaitWhole()
    }

    private func start(_ member: SimulatedMember, withCopyOf other: SimulatedMember) throws(Violation) {
        record("\(member.name) gets a copy of the directory of \(other.name)")
        for one in [member, other] { shutDown(one) }
        let own: SimulatedDisk = member.disk
        (member.disk, member.marks.hasForeignData) = (other.disk.copy(), true)
        try run(until: now + .milliseconds(7000))
        stop(member)
        (member.disk, member.marks.hasForeignData) = (own, false)
        scheduleRestart(member)
    }

    // MARK: Restores

    private func saveSnapshot() {
        let member = members[Int.random(in: members.indices, using: &rng)]
        guard member.isVoter, !member.isGateClosed else { return }
        shutDown(member)
        if let saved = try? member.disk.contents(of: SimulatedMember.directory.database) { joining.clusters.snapshots.append(saved) }
    }

    /// - Parameter recovers: whether each takes its own data, if it has any, and not a snapshot.
    private func restore(_ chosen: [SimulatedMember], as kind: RestoreKind, recovers: Bool) throws(Violation) {
        // The tool says that a second restore of the same data needs a new token.
        let token: String = "restore \(newNumber())"
        for member in chosen {
            let isSurvivor = recovers && member.isVoter && !member.isGateClosed
            let snapshot = isSurvivor ? nil : joining.clusters.snapshots.randomElement(using: &rng)
            try require("a snapshot", isSurvivor || snapshot != nil)
            if isSurvivor || kind == .chart {
                shutDown(member)
                // Without a copy on the shelf, the data that the restore sets aside may be the last ones with a write.
                if network.roll(0.5) { joining.clusters.shelf.append((member.slot, member.disk.copy())) }
                forgetID(of: member)
                member.disk = member.disk.copy()
            } else {
                exchangeDirectory(of: member, for: nil)
            }
            record("\(member.name) is \(isSurvivor ? "recovered" : "restored"): \(kind)")
            do {
                try restore(member, as: kind, from: snapshot, token: token)
            } catch {
                throw Violation(checker: "restore", text: "\(member.name) cannot be restored: \(error)")
            }
            member.marks.isRestoredAlone = kind == .ownSettings || kind == .chart
            counts.restores += 1
        }
    }

    /// - Parameter snapshot: nil to recover the member's own data.
    private func restore(_ member: SimulatedMember, as kind: RestoreKind, from snapshot: Bytes?, token: String) throws {
        let host = SilentHost(member.disk)
        let file = "snapshot.db"
        if let snapshot { try member.disk.replaceContents(of: file, with: snapshot) }
        let recovery = snapshot == nil ? try Recovery([SimulatedMember.directory], host) : nil
        let listed = (kind == .wholeList ? members : [member]).map { ($0.name, [$0.peerURL]) }
        let cluster = try NewCluster(listed, token: token + (recovery?.tokenSuffix ?? ""), localName: member.name)
        var restore = Restore(cluster, random: .random(in: 1...UInt64.max, using: &rng))
        restore.databaseOptions = bootstrapSettings(member).databaseOptions
        restore.logOptions = bootstrapSettings(member).logOptions
        let target = kind == .chart ? DataDirectory("restored") : SimulatedMember.directory
        let source: RestoreSource = recovery.map { .survivors($0.state) } ?? .file(file, requiresHash: false)
        let staged = try restore.stage(source, recovery == nil || kind == .chart ? .intoVacancy : .replacing, in: target, host)
        let gate = kind == .ownSettings && settings.bug != .restoreWithoutGate ? Gate(restoredWith: members.count) : nil
        // The chart has no value for that flag.
        if kind == .chart { member.hasForceFlag = false }
        try staged.commit(gate: gate, hasForceFlag: kind == .ownSettings && member.hasForceFlag)
        if kind == .chart { _ = try member.files.take(target, record: nil, needsAuthentication: false) }
    }
}

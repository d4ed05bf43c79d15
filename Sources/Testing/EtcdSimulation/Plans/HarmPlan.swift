// Harms any byte or page of any file, on any member, while it runs or together with a stop or a power failure.
//
// The blows spare only what `Documentation/Operations/Guarantees.md`, "What is not covered", leaves out.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdReplica
import EtcdSimulatedDisk
import EtcdWAL

/// What only the checkers know about a member's database.
struct HarmMarks {
    /// Whether the simulator has harmed the database since it was last replaced. Only then may the member report damage.
    var hasDamage: Bool = false
    /// Whether the member's check of its file has not passed since.
    var isUnchecked: Bool = false
    /// Whether a bit of a compaction's revision was flipped.
    var hasHarmedCompaction: Bool = false
    /// Whether the harm may have met the file that is replacing the database.
    var outlastsReplacement: Bool = false
    /// Whether it has met a received file, of which the member has no checksums yet.
    var hasDamagedCopy: Bool = false
    /// Whether the member has loaded a harmed database without checksums for all of it, and its state has not equalled that of a sound
    /// member since. This is the one exception of the promise: clients avoid the member, and its snapshots get lost.
    var isUnproven: Bool = false
    /// Whether such a member has sent it a copy. Its keys and users were confirmed, but a difference in leases withholds no copy.
    var awaitsUnprovenCopy: Bool = false
    /// The states of such a member that no sound one has reached yet.
    var claims: [(index: LogIndex, summary: StateSummary, isConfirmed: Bool, claimsPasswords: Bool)] = []
    /// Whether its last state that could be compared was wrong.
    var isWrong: Bool = false
    /// Whether its leases were wrong, so that its keys may have come to differ after they were confirmed.
    var hadWrongLeases: Bool = false
    /// Whether it was outvoted while most voters were unproven. Its note of that outlasts a restart.
    var hasMetWrongMajority: Bool = false
    /// When it has last led while all sound voters needed its snapshot, and the slots of the damaged members then.
    var stranding: (time: VirtualTime, damaged: [Int])?
}

final class HarmPlan: WorldPart {
    /// The member that `SimulationSettings.damage` meets.
    var victimSlot: Int?

    static let pageBytes: Int = 4096

    private static let settingNames: [String] = [
        "authEnabled", "authRevision", "consistent_index", "term", "finishedCompactRev", "scheduledCompactRev",
    ]

    private enum Blow: CaseIterable {
        case flipBit, zeroSector, zeroPage, overwrite, unreadableSector, empty, remove
        /// A bit of the value after one of `settingNames`. These few bytes decide about all others.
        case flipSetting
    }

    private enum Moment: CaseIterable {
        case running, stop, powerFailure
    }

    func runHarm() throws(Violation) {
        if settings.setup.hasReplica, !settings.setup.isAutomatic {
            (members[settings.members].marks.isAdded, members[settings.members].marks.isHeld) = (true, true)
        }
        try world.operating.operate()
        try run(until: .milliseconds(60_000)) { world.isWhole && world.lastAcknowledged > 0 }
        try require("the cluster serves", world.isWhole && world.lastAcknowledged > 0)
        world.faultsBegin = now
        if settings.hasFaults { world.scheduler.schedule(.fault, after: .milliseconds(.random(in: 0...5000, using: &rng))) }
        world.later(after: .milliseconds(2000)) { [self] in harmAtRandom() }
        try run(until: world.faultsEnd)
        // Only a start reads the log.
        for member in members where member.marks.hasUnreadDamage && member.isRunning { world.shutDown(member) }
    }

    private func harmAtRandom() {
        guard !world.isHealed else { return }
        world.later(after: .milliseconds(.random(in: 200...2500, using: &rng))) { [self] in harmAtRandom() }
        if world.network.roll(0.4) { world.network.heal() }
        guard let member = members.filter({ $0.id != 0 && !$0.marks.isSpoilt && !$0.marks.isGivenUp }).randomElement(using: &rng) else {
            return
        }
        switch Moment.allCases.randomElement(using: &rng) {
        case .stop where member.isRunning: world.shutDown(member)
        case .powerFailure: world.crash(member, "power")
        default: break
        }
        for _ in 0..<Int.random(in: 1...3, using: &rng) where !member.disk.powerIsOff { harm(member) }
    }

    private func harm(_ member: SimulatedMember) {
        let directory: DataDirectory = SimulatedMember.directory
        let paths: [String] = [directory.member, directory.snapshots, directory.wal].flatMap { folder in
            ((try? member.disk.list(folder)) ?? []).map { "\(folder)/\($0)" }.filter { (try? member.disk.status($0))?.isDirectory == false }
        }
        // The database has the most kinds of damage.
        guard let path = world.network.roll(0.45) ? directory.database : paths.randomElement(using: &rng),
            let file = try? member.disk.contents(of: path).array
        else { return }
        var blow: Blow = world.network.roll(0.3) ? .flipBit : Blow.allCases.randomElement(using: &rng) ?? .flipBit
        if path != directory.database, blow == .flipSetting { blow = .flipBit }
        let range: Range<Int> = randomRange(for: blow, in: file)
        let isCopy: Bool = path.hasSuffix(".snap.db") || path.hasPrefix(directory.snapshots + "/tmp") || path == directory.repairedDatabase
        let isLog: Bool =
            path.hasPrefix(directory.wal) || path.hasSuffix(".snap")
            || [member.files.path(of: .standing), member.files.path(of: .voteFloor)].contains(path)
        if isCopy || path == directory.database {
            // A real process ends at once if a mapped file becomes shorter.
            guard blow != .empty || !member.isUp, judge.hasSoundVoter(besides: member) else { return }
            noteDamage(of: member)
            if isCopy { member.harm.hasDamagedCopy = true }
        } else if isLog {
            guard isCovered(blow, range, path, file, member), world.keepsMajority(without: member), judge.hasSoundVoter(besides: member)
            else { return }
            (member.marks.hasLostRecords, member.marks.hasUnreadDamage) = (true, true)
            if path.hasSuffix(".snap") { member.marks.hasDamagedSnapshot = true }
            world.counts.damagedLogs += 1
        }
        record("\(member.name) is harmed: \(blow) \(range) of \(path)")
        switch blow {
        case .flipBit: _ = member.disk.flipBit(of: path, at: UInt64(range.lowerBound), bit: .random(in: 0..<8, using: &rng))
        case .zeroSector, .zeroPage: member.disk.overwrite(path, at: range.lowerBound, with: range.map { _ in 0 })
        case .overwrite: member.disk.overwrite(path, at: range.lowerBound, with: range.map { _ in .random(in: 0...255, using: &rng) })
        case .empty: member.disk.lose(path, keepsName: true)
        case .remove:
            member.disk.lose(path, keepsName: false)
            if path == paths.last(where: { $0.hasSuffix(".wal") }), member.isRunning, !settings.hasFaults { expectStop(of: member) }
        case .unreadableSector:
            world.counts.unreadableSectors += 1
            member.disk.makeUnreadable(path, at: range.lowerBound)
        case .flipSetting:
            let name: String = Self.settingNames.randomElement(using: &rng) ?? ""
            if name.hasSuffix("CompactRev") { member.harm.hasHarmedCompaction = true }
            // Numbers have eight bytes, with the lowest one last.
            let (byte, bit): (Int, Int) =
                name == "authEnabled" ? (0, 0) : (.random(in: 6...7, using: &rng), .random(in: 0..<8, using: &rng))
            for offset in offsets(of: name, member) {
                _ = member.disk.flipBit(of: path, at: UInt64(offset + name.utf8.count + byte), bit: bit)
            }
        }
    }

    /// To be called when the last segment has been deleted. The member may go on only if a purge could have deleted it by then.
    func expectStop(of member: SimulatedMember) {
        let directory: DataDirectory = SimulatedMember.directory
        let older: [String] = (try? member.disk.list(directory.wal)) ?? []
        world.later(on: member, after: .milliseconds(3000)) { [self] in
            let segments: [String] = ((try? member.disk.list(directory.wal)) ?? []).filter { !older.contains($0) }
            let next: LogIndex? = segments.compactMap { WALFileName($0)?.firstIndex }.min()
            if world.exempts(.obsoleteSegment, if: next ?? .max < member.marks.snapshotIndex) { return }
            throw Violation(checker: "durability", text: "\(member.name) goes on acknowledging entries, but its log is deleted")
        }
    }

    /// A real process gets SIGBUS for an unreadable sector in its mapping. Its handler leaves a mark.
    func readMapping(of member: SimulatedMember) {
        guard settings.harmsFiles, member.state?.condition.allows(.showState) == true,
            member.disk.hasUnreadableSector(SimulatedMember.directory.database)
        else { return }
        try? member.disk.open(member.files.path(of: .readFailed), .createOrTruncate).close()
        record("\(member.name) cannot read its database")
        world.stop(member)
        member.disk = member.disk.powerIsOff ? member.disk.crash(seed: rng.next()) : member.disk.copy()
        world.scheduleRestart(member)
    }

    /// Most of a file is zeroes, which nothing reads. The headers of pages are few bytes, but everything depends on them.
    private func randomRange(for blow: Blow, in file: [UInt8]) -> Range<Int> {
        var offset: Int = file.indices.filter { file[$0] != 0 && file[$0] != UInt8(ascii: "x") }.randomElement(using: &rng) ?? 0
        offset =
            world.network.roll(0.2)
            ? offset - offset % Self.pageBytes + .random(in: 0..<64, using: &rng) : offset + .random(in: 0..<4, using: &rng)
        let size: Int =
            switch blow {
            case .flipBit, .flipSetting, .unreadableSector: 1
            case .zeroSector: 512
            case .zeroPage: Self.pageBytes
            case .overwrite: [8, 512, Self.pageBytes].randomElement(using: &rng) ?? 1
            case .empty, .remove: 0
            }
        return size == 0 ? file.indices : (offset - offset % size..<offset - offset % size + size).clamped(to: file.indices)
    }

    private func isCovered(_ blow: Blow, _ range: Range<Int>, _ path: String, _ file: [UInt8], _ member: SimulatedMember) -> Bool {
        if path == member.files.path(of: .voteFloor) { return blow != .remove }
        guard path.hasSuffix(".wal") else { return true }
        // The promise holds from three voters on.
        guard (member.state?.membership ?? world.newestMembership)?.voters.count ?? 0 >= 3 else {
            return [.flipBit, .unreadableSector].contains(blow)
        }
        guard blow == .zeroSector || blow == .zeroPage else { return true }
        return range.upperBound + Self.pageBytes <= file.lastIndex { $0 != 0 } ?? 0
    }

    func noteDamage(of member: SimulatedMember) {
        world.counts.damages += 1
        if member.isLeader { world.counts.damagedLeaders += 1 }
        if members.contains(where: { $0 !== member && $0.hasDamage }) { world.counts.concurrentDamages += 1 }
        (member.harm.hasDamage, member.harm.isUnchecked) = (true, true)
        if member.state?.replica.isInstalling == true || member.state?.condition.awaitsCopy == true {
            member.harm.outlastsReplacement = true
        }
    }
}

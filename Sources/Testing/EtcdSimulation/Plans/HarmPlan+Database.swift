// Damages the database of one member, and carries the questions with which members compare their keys and ask for copies.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdSimulatedDisk

/// What happens to a database.
package enum DatabaseDamage: String, Sendable, CaseIterable {
    /// Bits flip in values.
    case flippedValues
    /// Bits flip anywhere in pages with rows.
    case flippedBits
    /// Pages with rows become zeroes, and so does any other page.
    case lostPages
    /// The member stops, and its file is removed or overwritten.
    case lostFile
    /// The member stops, values change, and their checksums are lost. Only a comparison shows this.
    case lostChecksums
    /// The same for authentication, users and roles.
    case flippedUsers
}

extension HarmPlan {
    private static let databasePath = "d/member/snap/db"

    // MARK: Damage

    /// Damages the same member each time. In half of the runs, it leads at first.
    func damageDatabase() {
        guard let damage = settings.damage, now < world.faultsEnd else { return }
        let victim = victimSlot.map { members[$0] } ?? members.first { $0.isRunning && $0.isLeader == (settings.seed % 2 == 0) }
        guard let victim, victim.isRunning, !victim.disk.powerIsOff, !valueOffsets(victim).isEmpty else {
            return world.scheduler.schedule(.damageDatabase, after: .milliseconds(200))
        }
        // Without a snapshot, a member that has lost its file only repeats its log.
        if damage == .lostFile, (try? victim.disk.list("d/member/snap"))?.contains(where: { $0.hasSuffix(".snap") }) != true {
            victim.state?.replica.triggerSnapshot()
            return world.scheduler.schedule(.damageDatabase, after: .milliseconds(200))
        }
        record("\(victim.name) is damaged: \(damage)")
        victimSlot = victim.slot
        noteDamage(of: victim)
        if world.counts.damages == 1 {
            world.scheduler.schedule(.damageDatabase, after: .milliseconds(.random(in: 300...4000, using: &rng)))
        }
        if [.lostFile, .lostChecksums, .flippedUsers].contains(damage) {
            world.shutDown(victim)
            // After a long time, it would get the leader's snapshot instead of a copy.
            if settings.seed % 4 != 0 { world.scheduler.schedule(.restart(slot: victim.slot), after: .milliseconds(1)) }
        }
        let offsets = valueOffsets(victim).shuffled(using: &rng)
        let pages = offsets.prefix(3).map { $0 - $0 % Self.pageBytes }
        switch damage {
        case .flippedValues: for offset in offsets.prefix(8) { flip(offset + .random(in: 0..<40, using: &rng), victim) }
        case .flippedBits: for page in pages { flip(page + .random(in: 0..<Self.pageBytes, using: &rng), victim) }
        case .lostPages:
            let other = Int.random(in: 2...max(2, (offsets.max() ?? 0) / Self.pageBytes), using: &rng) * Self.pageBytes
            for page in pages + [other] { erase(page..<page + Self.pageBytes, victim) }
        case .lostFile:
            if Bool.random(using: &rng) { erase(0..<2 * Self.pageBytes, victim) } else { try? victim.disk.remove(Self.databasePath) }
        case .lostChecksums:
            try? victim.disk.remove("d/member/key-index")
            for offset in offsets { flip(offset, victim) }
        case .flippedUsers:
            try? victim.disk.remove("d/member/key-index")
            // The last byte of a setting, or a letter in the name of a user or a role.
            let marks: [(text: String, offset: Int)] = [("authEnabled", 11), ("authRevision", 19), ("\u{1a}\u{4}root", 3)]
            guard let mark = marks.filter({ !self.offsets(of: $0.text, victim).isEmpty }).randomElement(using: &rng) else { return }
            for offset in self.offsets(of: mark.text, victim) {
                _ = victim.disk.flipBit(of: Self.databasePath, at: UInt64(offset + mark.offset), bit: 0)
            }
        }
    }

    /// Where the values of clients begin in the file, in used and in free pages.
    private func valueOffsets(_ member: SimulatedMember) -> [Int] { offsets(of: "value-", member) }

    func offsets(of text: String, _ member: SimulatedMember) -> [Int] { offsets(of: Array(text.utf8), member) }

    func offsets(of mark: [UInt8], _ member: SimulatedMember) -> [Int] {
        let file = (try? member.disk.contents(of: Self.databasePath))?.array ?? []
        return file.indices.filter { file[$0] == mark[0] && file[$0...].starts(with: mark) }
    }

    private func flip(_ offset: Int, _ member: SimulatedMember) {
        _ = member.disk.flipBit(of: Self.databasePath, at: UInt64(offset), bit: .random(in: 0..<8, using: &rng))
    }

    func erase(_ range: Range<Int>, of path: String = databasePath, _ member: SimulatedMember) {
        member.disk.overwrite(path, at: range.lowerBound, with: range.map { _ in 0 })
    }
}

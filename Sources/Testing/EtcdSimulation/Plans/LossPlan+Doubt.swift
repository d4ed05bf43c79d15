// Takes sectors from logs. Power failures leave holes, too, but lose nothing durable.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdSimulatedDisk

extension LossPlan {
    private static let sectorBytes: Int = 512

    /// Cuts the power, and zeroes a sector that records follow.
    func loseLogSector(of member: SimulatedMember) {
        world.crash(member, "a sector of its log is lost")
        let wal: String = DataDirectory("d").wal
        guard let name = (try? member.disk.list(wal))?.last(where: { $0.hasSuffix(".wal") }),
            let end = (try? member.disk.contents(of: "\(wal)/\(name)"))?.array.lastIndex(where: { $0 != 0 }), end >= Self.sectorBytes
        else { return }
        // A hole near the end is not shown by the database, too.
        let sectors: Range<Int> = (0..<end / Self.sectorBytes).suffix(settings.joining == .random && world.network.roll(0.5) ? .max : 2)
        let start: Int = Int.random(in: sectors, using: &rng) * Self.sectorBytes
        world.harms.erase(start..<start + Self.sectorBytes, of: "\(wal)/\(name)", member)
        world.counts.lostLogSectors += 1
        member.marks.hasLostRecords = true
        judge.forgetPromises(of: member)
    }

    func noteCatchingUp(_ member: SimulatedMember) {
        guard let state = member.state, !member.marks.hasUnreadDamage, !member.marks.hasDamagedSnapshot, state.raftStatus.lead != 0,
            !state.replica.consensus.isLogInDoubt,
            state.appliedIndex == state.replica.consensus.window.last
        else { return }
        member.marks.hasLostRecords = false
    }
}

extension SimulatedMember {
    var isLogInDoubt: Bool { standing?.log?.isInDoubt == true }
}

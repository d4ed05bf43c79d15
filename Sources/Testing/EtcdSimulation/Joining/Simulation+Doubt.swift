// Takes sectors from logs. Power failures leave holes, too, but lose nothing durable.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdSimulatedDisk

extension Simulation {
    private static let sectorBytes: Int = 512

    /// Cuts the power, and zeroes a sector that records follow.
    func loseLogSector(of member: SimulatedMember) {
        crash(member, "a sector of its log is lost")
        let wal: String = DataDirectory("d").wal
        guard let name = (try? member.disk.list(wal))?.last(where: { $0.hasSuffix(".wal") }),
            let end = (try? member.disk.contents(of: "\(wal)/\(name)"))?.array.lastIndex(where: { $0 != 0 }), end >= Self.sectorBytes
        else { return }
        // A hole near the end is not shown by the database, too.
        let sectors: Range<Int> = (0..<end / Self.sectorBytes).suffix(settings.joining == .random && network.roll(0.5) ? .max : 2)
        let start: Int = Int.random(in: sectors, using: &rng) * Self.sectorBytes
        erase(start..<start + Self.sectorBytes, of: "\(wal)/\(name)", member)
        counts.lostLogSectors += 1
        member.marks.hasLostRecords = true
        forgetPromises(of: member)
    }

    func noteCatchingUp(_ member: SimulatedMember) {
        guard let state = member.state, !member.marks.hasUnreadDamage, !member.marks.hasDamagedSnapshot, state.raftStatus.lead != 0,
            !state.replica.consensus.isLogInDoubt,
            state.appliedIndex == state.replica.consensus.window.last
        else { return }
        member.marks.hasLostRecords = false
    }

    /// Follows the remedy of the members in doubt, where it loses nothing.
    /// - Returns: whether there were any.
    func startWithoutWaiting() -> Bool {
        let hasLostVoter: Bool = members.contains { $0.isSearching }
        let waiting: [SimulatedMember] = members.filter { hasLostVoter && $0.isLogInDoubt && !$0.marks.hasLostRecords }
        for member in waiting {
            counts.startsWithoutWaiting += 1
            member.marks.startsByHand = true
            crash(member, "restarted, so that it does not wait")
            later(after: .milliseconds(3000)) { [self] in
                if exchange(&member.marks.startsByHand, with: false) { shutDown(member) }
            }
        }
        return !waiting.isEmpty
    }
}

extension SimulatedMember {
    var isLogInDoubt: Bool { standing?.log?.isInDoubt == true }
}

// Takes sectors from logs, and hosts the members whose logs are in doubt. Power failures leave holes, too, but lose nothing durable.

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
        checkers.durability.recordsDestroyed(of: member.id)
    }

    func noteCatchingUp(_ member: SimulatedMember) {
        guard let state = member.state, state.raftStatus.lead != 0, !state.replica.consensus.isLogInDoubt,
            state.appliedIndex == state.replica.consensus.window.last
        else { return }
        member.marks.hasLostRecords = false
    }

    /// To be called when a leader knows of entries that the member has lost.
    func giveUpLog(of member: SimulatedMember, _ reason: String) {
        if change(member, { try $0.write(.damaged(reason: reason)) }) { crash(member, reason) }
    }

    func askVoters(about log: DoubtfulLog, of member: SimulatedMember) {
        record("\(member.name) is in doubt: \(log.cause)")
        member.doubt = LogDoubt(log, name: member.name, traits: Self.joiningTraits, electionTimeout: .seconds(1), now: clock(member))
        askVoters(member)
    }

    private func askVoters(_ member: SimulatedMember) {
        askForStandings(of: member.doubt?.targets ?? [], by: member) { [self] answers in
            switch member.doubt?.decide(answers, now: clock(member)) {
            case .start(let policy):
                record("\(member.name) has its answers: \(policy)")
                counts.settledDoubts += 1
                member.doubt = nil
                try launch(member, policy: policy)
            case .wait(let reason):
                record("\(member.name) is \(reason)")
                later(on: member, after: Self.roundPause) { [self] in askVoters(member) }
            case nil: break
            }
        }
    }

    /// Follows the remedy of the members in doubt, where it loses nothing.
    /// - Returns: whether there were any.
    func startWithoutWaiting() -> Bool {
        let hasLostVoter: Bool = members.contains { $0.search != nil }
        let waiting: [SimulatedMember] = members.filter { hasLostVoter && $0.isLogInDoubt && !$0.marks.hasLostRecords }
        for member in waiting {
            counts.startsWithoutWaiting += 1
            member.marks.skipsWaiting = true
            crash(member, "restarted, so that it does not wait")
        }
        return !waiting.isEmpty
    }
}

extension SimulatedMember {
    var isLogInDoubt: Bool { doubt != nil || state?.replica.consensus.isLogInDoubt == true }
}

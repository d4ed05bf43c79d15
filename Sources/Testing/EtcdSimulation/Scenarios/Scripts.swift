// Situations that once showed a bug, or that need exact times. A seed would replay one only until the next change of a member's timing,
// so a script brings it about, and fails if it cannot. All checkers judge the run as usual.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk

package enum Scenario: String, Sendable, CaseIterable {
    /// Entries are committed while a member installs a snapshot. Its watchers must get the changes of the snapshot first.
    case entriesBehindSnapshot
    /// A follower gets its own write only within a snapshot, and then the leader changes. It must not propose the write again.
    case writeWithinSnapshot
    /// A member outlasts a failed defragmentation, but must not run on without its disk.
    case powerFailureInDefragmentation
    /// The last vote for a term arrives after a newer term has committed entries, which the winner lacks.
    case lateVote
    /// An operator adds a member before the clocks have counted the five seconds for which members must have been connected.
    case additionAfterBoot
    /// The member with the highest priority crashes again and again, and gets leadership back later each time.
    case crashingPreferredLeader
    /// A read replica serves, is cut off, refuses, and serves again.
    case cutOffReplica
    /// Priorities and read replicas under random faults. In the end, the highest priority leads.
    case rolesUnderFaults
    /// A write is in the leader's log, but no other member confirms it before the leader steps down.
    case timeoutWithoutFollowers
    /// A follower passes a write to a leader without a protocol number that never reads it. The error comes soon, and names the failed leader.
    case timeoutAfterLeaderFailure
    /// A physical compaction gets its response when it is complete, also after the request timeout, as with Go etcd.
    case compactionBeyondTimeout
    /// Writes that arrive during a transfer of leadership wait for the next leader, and are not refused.
    case writesDuringTransfers
    /// The leader's process ends. The next one is elected at once, and no call at a follower fails.
    case killedLeader
    /// The leader is suspended, and later reads the writes that have meanwhile been repeated. No call at a follower fails.
    case frozenLeader
    /// Firewalls make a minority take the leader for dead, again and again.
    case rejectedMinority
    /// A firewall makes all followers take the leader for dead, while it goes on renewing a lease.
    case rejectedMajority
    /// A distant follower has several read indexes in flight, with writes between them, while leadership moves. No read fails.
    case overlappingReads
    /// A lease with a short checkpoint is renewed while leadership moves. It lasts for the promised time.
    case lateRenewal
    /// The leader's syncs are just too quick to count as a stall. Renewals wait for none, unless the lease is revoked.
    case slowLeaderDisk
    /// The disks of a majority hang. No member is ready meanwhile, and no lease expires.
    case hungMajority
    /// A leader whose disk hangs hands over, and is not flooded by its successor.
    case hungFormerLeader
    /// The log of a leader or a follower hangs. The member serves on, and then loses power.
    case stalledLog
    /// A stalled member reaches its bound, declines calls, and comes back.
    case steppingAside
    /// The link between the leader and a follower is cut in one direction or both. A third member takes over, and stays.
    case cutLink
    /// A member is down or paused for a while. Nobody takes that, or its return, for a fault of a link.
    case absentMember
    /// The leader runs for 5 ms in 100. Another member takes over, and stays.
    case starvedLeader
    /// The same, with members at different distances. If leadership moves, commits get no slower.
    case distantSuccessor
    /// Only the leader's log is slow. Its clients do not wait for it, and leadership stays.
    case slowLeaderLog
    /// The database of a leader or a follower hangs. The member is not ready and does not lead, but goes on acknowledging.
    case hungDatabase
    /// All databases are slow, and all backlogs are full. All members stay ready, and leadership stays.
    case slowDatabases
    /// All disks are equally slow, and leadership stays.
    case slowCluster
    /// Long stalls, slowness and cut links among all other faults. The diagnosis explains failing writes, and leadership settles.
    case partialFailures

    package func settings(seed: UInt64) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        (settings.scenario, settings.hasFaults, settings.checksReconfiguration, settings.clients) = (self, false, true, 1)
        (settings.seconds, settings.servingSeconds, settings.catchUpSeconds) = (self == .writesDuringTransfers ? 6 : 12, 4, 2)
        if [.killedLeader, .frozenLeader, .rejectedMinority, .rejectedMajority, .overlappingReads].contains(self) {
            (settings.seconds, settings.members) = (8, seed % 3 == 2 ? 5 : 3)
        }
        if [.slowLeaderDisk, .hungMajority, .hungFormerLeader].contains(self) {
            (settings.seconds, settings.members) = (self == .hungMajority ? 18 : 12, seed % 3 == 2 ? 5 : 3)
        }
        if [.stalledLog, .steppingAside, .cutLink, .absentMember, .starvedLeader, .slowCluster, .partialFailures].contains(self) {
            (settings.seconds, settings.members) = (self == .stalledLog ? 20 : 16, seed % 3 == 2 ? 5 : 3)
        }
        if [.distantSuccessor, .slowLeaderLog, .hungDatabase, .slowDatabases].contains(self) {
            (settings.seconds, settings.members) = (self == .distantSuccessor ? 22 : 18, seed % 3 == 2 ? 5 : 3)
        }
        if self == .partialFailures {
            (settings.hasFaults, settings.seconds, settings.servingSeconds, settings.clients) = (true, 24, 12, 2)
            (settings.faultPauseMax, settings.checksReconfiguration) = (seed % 2 == 0 ? 6000 : 1500, false)
        }
        settings.addRoles(for: self)
        return settings
    }
}

final class Scripts: WorldPart {
    func play(_ scenario: Scenario) throws(Violation) {
        // Its faults may begin before the first election has ended.
        if scenario == .partialFailures { return try outlastPartialFailures() }
        try wait("all members know a leader") { members.allSatisfy { $0.state?.raftStatus.lead != 0 } }
        guard let leader = members.first(where: \.isLeader) else { throw Self.missed("a member leads") }
        switch scenario {
        case .entriesBehindSnapshot: try commitBehindSnapshot()
        case .writeWithinSnapshot: try hideWriteInSnapshot(of: leader)
        case .powerFailureInDefragmentation: try failPowerInDefragmentation(of: leader)
        case .lateVote: try delayVote(of: leader, for: members[(leader.slot + 1) % members.count])
        case .additionAfterBoot: try addAfterBoot(at: leader)
        case .crashingPreferredLeader: try crashPreferredLeader()
        case .cutOffReplica: try cutOffReplica(of: leader)
        case .rolesUnderFaults: try outlastFaults(beginningAt: leader)
        case .timeoutWithoutFollowers: try writeWithoutFollowers(at: leader)
        case .timeoutAfterLeaderFailure: try writeThroughFailed(leader)
        case .compactionBeyondTimeout: try compactSlowly(at: leader)
        case .writesDuringTransfers: try writeDuringTransfers(at: leader)
        case .killedLeader: try kill(leader)
        case .frozenLeader: try freeze(leader)
        case .rejectedMinority: try rejectMinority(at: leader)
        case .rejectedMajority: try rejectMajority(at: leader)
        case .overlappingReads: try overlapReads(beginningAt: leader)
        case .lateRenewal: try renewDuringTransfer(from: leader)
        case .slowLeaderDisk: try slowDownDisk(of: leader)
        case .hungMajority: try hangMajority(beside: leader)
        case .hungFormerLeader: try hangDisk(ofFormer: leader)
        case .stalledLog: try stallLog(beside: leader)
        case .steppingAside: try stepAside(beside: leader)
        case .cutLink: try cutLink(of: leader)
        case .absentMember: try leaveAndReturn(beside: leader)
        case .starvedLeader: try starve(leader)
        case .distantSuccessor: try starve(leader, withDistances: [0, 10, 40, 100, 150])
        case .slowLeaderLog: try slowDownLog(of: leader)
        case .hungDatabase: try hangDatabase(beside: leader)
        case .slowDatabases: try slowDownDatabases(with: leader)
        case .slowCluster: try slowDownAll(with: leader)
        case .partialFailures: break
        }
    }

    private func cutMessages(to member: SimulatedMember) { for other in members { world.network.cut(other.slot, member.slot) } }

    /// Keeps the requests for the database in the member's queue, until `writeFile` is called.
    func holdDatabase(of member: SimulatedMember) throws(Violation) {
        try wait("the database is idle") { !member.isCommitBusy }
        member.isCommitBusy = true
    }

    func commit(puts count: Int, at leader: SimulatedMember) throws(Violation) {
        let revision = judge.checkers.reference.revision + Int64(count)
        for _ in 0..<count {
            try clients.send(.put(PutRequest(key: clients.randomKey(), value: Bytes("value-\(world.newNumber())"))), of: leader)
        }
        try wait("the puts are applied") { judge.checkers.reference.revision >= revision }
    }

    /// Writes until a member that is cut off needs a snapshot.
    private func outrun(_ member: SimulatedMember, at leader: SimulatedMember) throws(Violation) {
        try commit(puts: 200, at: leader)
        let last = member.state?.replica.consensus.window.last ?? 0
        try wait("the leader has dropped entries") { leader.state?.replica.consensus.window.first ?? 0 > last + 1 }
    }

    private func hideWriteInSnapshot(of leader: SimulatedMember) throws(Violation) {
        let member = members[(leader.slot + 1) % members.count]
        let successor = members[(leader.slot + 2) % members.count]
        // A write is only ever repeated if the follower has learned that its leader takes bound proposals.
        try run(until: now + .milliseconds(200))
        cutMessages(to: member)
        let call = try beginPut(at: member)
        try run(until: now + .milliseconds(100))
        try outrun(member, at: leader)
        world.network.heal()
        try wait("the snapshot is applied") { member.replacedAt > 0 }
        leader.post(.transferLeadership(to: successor.id))
        try wait("leadership has moved") { successor.isLeader }
        try require("the write is still awaited", clients.operations[call] != nil)
        try wait("the write has ended") { clients.operations[call] == nil }
    }

    private func commitBehindSnapshot() throws(Violation) {
        // This client watches all keys. A new epoch ends its random actions, so that it stays with its member.
        let client = world.watchers.watchClients[1]
        try wait("the watch is created") { client.call != nil && !client.isStalled && client.watchers.allSatisfy(\.isCreated) }
        client.epoch += 1
        let member = members[client.memberSlot ?? 0], leader = members[(member.slot + 1) % members.count]
        members.first(where: \.isLeader)?.post(.transferLeadership(to: leader.id))
        try wait("another member leads") { leader.isLeader }
        cutMessages(to: member)
        try outrun(member, at: leader)
        try holdDatabase(of: member)
        world.network.heal()
        try wait("the snapshot has arrived") { member.commitQueue.contains { if case .install = $0 { true } else { false } } }
        try commit(puts: 5, at: leader)
        let index = judge.checkers.committed.lastIndex
        try wait("entries wait behind the snapshot") { member.state?.raftStatus.commit ?? 0 >= index }
        world.writeFile(member)
        try wait("the snapshot and the entries are applied") { member.replacedAt > 0 && member.state?.appliedIndex ?? 0 >= index }
        try require("the watcher has stayed", client.memberSlot == member.slot)
    }

    private func failPowerInDefragmentation(of member: SimulatedMember) throws(Violation) {
        func isDefragmentation(_ request: CommitRequest) -> Bool { if case .defragment = request { true } else { false } }
        try commit(puts: 20, at: member)
        try holdDatabase(of: member)
        member.post(.defragment)
        try wait("the defragmentation is requested") { member.commitQueue.contains(where: isDefragmentation) }
        let earlier = Array(member.commitQueue.prefix { !isDefragmentation($0) })
        try require("earlier changes are written", (try? member.commit?.receive(earlier)) != nil)
        member.commitQueue = [member.commitQueue[earlier.count]]
        member.disk.plan(DiskFaults(powerFailsAtOperation: member.disk.operationCount + 2))
        world.writeFile(member)
        guard case .defragmentationFailed? = member.commitReplies.first else { throw Self.missed("only the defragmentation fails") }
        world.fileWritten(member)
        try require("the member has crashed", !member.isRunning)
    }

    private func delayVote(of voter: SimulatedMember, for candidate: SimulatedMember) throws(Violation) {
        let term = (voter.leaderTerm ?? 0) + 1
        voter.post(.transferLeadership(to: candidate.id))
        try wait("the election has begun") { candidate.state?.raftStatus.term == term }
        cutMessages(to: candidate)
        try wait("the vote is cast") { voter.state?.raftStatus.term == term && voter.state?.raftStatus.vote == candidate.id }
        // The candidate must not time out meanwhile.
        candidate.pausedUntil = world.faultsEnd - .milliseconds(500)
        try wait("a newer term has committed") { judge.checkers.committed.term(at: judge.checkers.committed.lastIndex) ?? 0 > term }
        candidate.post(.messages([Message(type: .voteResponse, to: candidate.id, from: voter.id, term: term)]))
        try wait("the old term has a leader") { candidate.leaderTerm == term }
    }

    private func addAfterBoot(at leader: SimulatedMember) throws(Violation) {
        try clients.send(.addMember(slot: members.count, asLearner: false), of: leader, timeout: Clients.never)
        let call = world.nextNumber
        try wait("the addition has its response") { clients.operations[call] == nil }
        try require("the clock is young", world.clock(leader).nanoseconds < .milliseconds(5000))
        try require("the addition is refused", world.counts.membershipChanges == 0)
    }
}

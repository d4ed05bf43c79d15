// Scenarios about when a write ends, and with which error. Real processes would wait for seconds, and a busy machine would change
// the order of a request and an election.

import EtcdBackend
import EtcdBase
import EtcdMember
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

extension Scripts {
    private static let requestTimeout = Duration.seconds(7)
    /// A member looks for late requests at each tick: every 100 ms, by a clock that may drift.
    private static let timeoutDelayMax = Duration.milliseconds(105)

    func writeWithoutFollowers(at leader: SimulatedMember) throws(Violation) {
        try commit(puts: 1, at: leader)
        for member in members where member !== leader { member.pausedUntil = world.faultsEnd }
        try requireTimeout(at: leader, "etcdserver: request timed out")
    }

    func writeThroughFailed(_ leader: SimulatedMember) throws(Violation) {
        let follower = members[(leader.slot + 1) % members.count]
        leader.announcesProtocol = false
        try run(until: now + .milliseconds(200))
        leader.pausedUntil = world.faultsEnd
        let (call, term): (CallID, Term) = (try beginPut(at: follower), leader.leaderTerm ?? 0)
        try wait("an entry of the next term is applied") { follower.state?.replica.stateMachine.backend.consistentTerm ?? 0 > term }
        let end: Instant = world.clock(follower) + .milliseconds(500)
        try require(call, at: follower, endsAt: end, "etcdserver: request timed out, possibly due to previous leader failure")
    }

    func compactSlowly(at member: SimulatedMember) throws(Violation) {
        try commit(puts: 20, at: member)
        try holdDatabase(of: member)
        let begun = world.clock(member)
        let call = try begin(.compact(CompactionRequest(revision: judge.checkers.reference.revision, physical: true)), at: member)
        try wait("the request timeout is over") { world.clock(member) - begun > Self.requestTimeout + .seconds(1) }
        try require("the compaction is still awaited", clients.operations[call] != nil)
        world.writeFile(member)
        try requireSuccess(of: [call], at: member)
    }

    func writeDuringTransfers(at member: SimulatedMember) throws(Violation) {
        let other = members[(member.slot + 1) % members.count]
        try commit(puts: 1, at: member)
        for (leader, target) in [(member, other), (other, member), (member, other), (other, member)] {
            leader.post(.transferLeadership(to: target.id))
            world.scheduleIteration(leader)
            var calls: [CallID] = []
            while !target.isLeader, calls.count < 1000 {
                calls.append(try beginPut(at: member))
                try run(until: now + .milliseconds(1))
            }
            try require("the leadership has moved during writes", target.isLeader && !calls.isEmpty)
            try requireSuccess(of: calls, at: member)
        }
    }

    func begin(_ kind: ClientOperation.Kind, at member: SimulatedMember) throws(Violation) -> CallID {
        try clients.send(kind, of: member, timeout: Clients.never)
        return world.nextNumber
    }

    func beginPut(at member: SimulatedMember) throws(Violation) -> CallID {
        try begin(.put(PutRequest(key: clients.randomKey(), value: Bytes("value-\(world.newNumber())"))), at: member)
    }

    func requireSuccess(of calls: [CallID], at member: SimulatedMember) throws(Violation) {
        try wait("the calls have ended") { calls.allSatisfy { clients.operations[$0] == nil } }
        let errors = calls.compactMap { member.errors[$0]?.message }
        try require("all calls succeed, instead of \(errors.prefix(3))", errors.isEmpty)
    }

    private func requireTimeout(at member: SimulatedMember, _ message: String) throws(Violation) {
        let end: Instant = world.clock(member) + Self.requestTimeout
        try require(try beginPut(at: member), at: member, endsAt: end, message)
    }

    private func require(_ call: CallID, at member: SimulatedMember, endsAt end: Instant, _ message: String) throws(Violation) {
        try wait("the write has ended") { clients.operations[call] == nil }
        let error = member.errors[call], delay = world.clock(member) - end
        try require("\(message), instead of \(error?.message ?? "success")", error?.code == .unavailable && error?.message == message)
        try require("the write ends on time, instead of \(delay) later", delay >= .zero && delay <= Self.timeoutDelayMax)
    }
}

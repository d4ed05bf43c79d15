// Scenarios in which the leader is lost, or only seems so.

import EtcdBase
import EtcdLease
import EtcdMember
import EtcdMessages
import EtcdRaft
import EtcdReplica

extension Scripts {
    private typealias Calls = [(id: CallID, member: SimulatedMember)]

    func kill(_ leader: SimulatedMember) throws(Violation) {
        let lease: LeaseID = try grantLease(seconds: 60, at: leader)
        var calls: Calls = try call(followersOf: leader, lease, for: .milliseconds(10))
        world.crash(leader, "killed", isSilent: false)
        // The election timeout would allow no leader before 900 ms.
        let end: VirtualTime = now + .milliseconds(800)
        calls += try call(followersOf: leader, lease, for: .milliseconds(40))
        try requireSuccess(of: calls)
        try require("the pause is shorter than an election timeout", now < end)
    }

    func freeze(_ leader: SimulatedMember) throws(Violation) {
        let lease: LeaseID = try grantLease(seconds: 60, at: leader)
        var calls: Calls = try call(followersOf: leader, lease, for: .milliseconds(10))
        // It gets the last proposals only after it has learned of its successor.
        leader.pausedUntil = now + .milliseconds(4000)
        for member in members { world.network.clog(member.slot, leader.slot, until: leader.pausedUntil) }
        calls += try call(followersOf: leader, lease, for: .milliseconds(10))
        try requireSuccess(of: calls)
    }

    func rejectMinority(at leader: SimulatedMember) throws(Violation) {
        try run(until: now + .milliseconds(200))
        judge.checkers.stability.term = leader.leaderTerm
        let followers: [SimulatedMember] = members.filter { $0 !== leader }
        while now + .milliseconds(2000) < world.faultsEnd {
            for member in followers.shuffled(using: &rng).prefix(followers.count / 2) {
                world.reject(member, at: leader, Firewall.allCases.randomElement(using: &rng) ?? .everything)
            }
            // Without new entries, the minority's logs stay good enough to win.
            world.areClientsPaused = true
            try run(until: now + .milliseconds(.random(in: 50...1200, using: &rng)))
            world.network.heal()
            try wait("all hear the leader again") {
                followers.allSatisfy { $0.state?.raftStatus.lead == leader.id && $0.connections[leader.id] != nil }
            }
            try run(until: now + .milliseconds(300))
        }
        try require("members have suspected the leader", world.counts.earlyElections > 0)
        world.areClientsPaused = false
        world.scheduler.schedule(.client(0), after: 0)
    }

    func rejectMajority(at leader: SimulatedMember) throws(Violation) {
        let lease: LeaseID = try grantLease(seconds: 2, at: leader)
        let begin: VirtualTime = now + .milliseconds(.random(in: 100...600, using: &rng))
        try renew(lease, at: leader, until: begin)
        for member in members where member !== leader { world.reject(member, at: leader, .everything) }
        try renew(lease, at: leader, until: begin + .milliseconds(600))
        try wait("the next leader has ended the lease") { members.contains { $0.isLeader && $0.state?.lessor.contains(lease) == false } }
    }

    func renewDuringTransfer(from leader: SimulatedMember) throws(Violation) {
        let lease: LeaseID = try grantLease(seconds: 4, at: leader)
        try wait("the lease has a short checkpoint") { (1...2).contains(leader.state?.lessor.leases[lease]?.checkpointedTTL ?? 0) }
        let successor: SimulatedMember = members[(leader.slot + 1) % members.count]
        world.network.clog(leader.slot, successor.slot, until: now + .milliseconds(30))
        leader.post(.transferLeadership(to: successor.id))
        world.scheduleIteration(leader)
        try requireSuccess(of: [try begin(.renew(lease), at: leader)], at: leader)
        try wait("the next leader has ended the lease") { successor.isLeader && successor.state?.lessor.contains(lease) == false }
    }

    func overlapReads(beginningAt first: SimulatedMember) throws(Violation) {
        // A stall could let the first answer arrive before the last request is sent.
        world.network.hasStalls = false
        var leader: SimulatedMember = first
        for round in 0..<4 {
            try run(until: now + .milliseconds(500))
            let followers: [SimulatedMember] = members.filter { $0 !== leader }.shuffled(using: &rng)
            let reads: [CallID] = try fillReadIndexes(of: followers[0], behind: leader)
            // The answers come from the leader, from a former leader to a follower or to its successor, or never.
            switch round {
            case 0: break
            case 1, 2:
                let successor: SimulatedMember = followers[round % 2]
                leader.post(.transferLeadership(to: successor.id))
                world.scheduleIteration(leader)
                try wait("leadership has moved") { successor.isLeader }
                leader = successor
            default: world.crash(leader, "killed", isSilent: false)
            }
            try requireSuccess(of: reads, at: followers[0])
        }
    }

    private func fillReadIndexes(of reader: SimulatedMember, behind leader: SimulatedMember) throws(Violation) -> [CallID] {
        let key: Bytes = clients.randomKey()
        var reads: [CallID] = []
        for _ in 0..<6 {
            world.network.clog(leader.slot, reader.slot, until: now + .milliseconds(400))
            reads.append(try begin(.read(key), at: reader))
            try requireSuccess(of: [try begin(.put(PutRequest(key: key, value: clients.newValue())), at: leader)], at: leader)
        }
        try require("several read indexes are in flight", reader.state?.replica.consensus.readIndexesInFlight ?? 0 > 1)
        return reads
    }

    /// No other client knows the lease. When this returns, all members know each other's roles.
    func grantLease(seconds: Int64, at leader: SimulatedMember) throws(Violation) -> LeaseID {
        try run(until: now + .milliseconds(200))
        let lease: LeaseID = LeaseID(world.newNumber())
        try requireSuccess(of: [try begin(.grant(LeaseGrantRequest(ttl: seconds, id: lease)), at: leader)], at: leader)
        clients.knownLeases.removeAll { $0 == lease }
        return lease
    }

    private func renew(_ lease: LeaseID, at member: SimulatedMember, until end: VirtualTime) throws(Violation) {
        while now < end {
            try clients.send(.renew(lease), of: member)
            try run(until: now + .milliseconds(20))
        }
    }

    /// Sends writes, reads and renewals. Half of them require a leader.
    private func call(followersOf leader: SimulatedMember, _ lease: LeaseID, for time: VirtualTime) throws(Violation) -> Calls {
        let end: VirtualTime = now + time
        var calls: Calls = []
        while now < end {
            for member in members where member !== leader {
                let put: PutRequest = PutRequest(key: clients.randomKey(), value: clients.newValue())
                for kind: ClientOperation.Kind in [.put(put), .read(put.key), .renew(lease)] {
                    try clients.send(kind, of: member, timeout: Clients.never, requiresLeader: Bool.random(using: &rng))
                    calls.append((world.nextNumber, member))
                }
            }
            try run(until: now + .milliseconds(2))
        }
        return calls
    }

    private func requireSuccess(of calls: Calls) throws(Violation) {
        for member in members { try requireSuccess(of: calls.filter { $0.member === member }.map(\.id), at: member) }
    }
}

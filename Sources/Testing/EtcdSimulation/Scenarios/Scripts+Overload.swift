// Callers with random weights overload one resource of a member, beside a light caller. `FairShares` judges the outcome.

import EtcdAdmission
import EtcdBase
import EtcdMember
import EtcdMessages
import EtcdRaft

extension Scripts {
    /// Numbers of clients that no other part of a run uses.
    private static let heavyClients = [-101, -102, -103], lightClient = -104, firstClients = [-105, -106]

    /// - Parameter resource: the log or the member's thread.
    func overload(_ resource: Resource) throws(Violation) {
        // A stall of 40 ms on each hop would look like a wait in a queue.
        world.network.hasStalls = false
        defer { world.network.hasStalls = true }
        try run(until: world.faultsEnd) { world.lastAcknowledged > 0 && members.allSatisfy { $0.state?.raftStatus.lead != 0 } }
        let member = members[Int.random(in: members.indices, using: &rng)]
        let (count, bytes) = resource == .log ? (40, 20_000) : (100, 40)
        func put(_ client: Int, bytes: Int) throws(Violation) -> UInt64 {
            try clients.send(.put(PutRequest(key: "key-1", value: clients.newValue(padding: bytes))), client, of: member)
            return world.nextNumber
        }
        member.running?.services.limitIterations(toRequests: resource == .log ? 1024 : 1)
        let rules = Self.heavyClients.map { client in
            var rule = ClientLimits.Rule()
            (rule.address, rule.weight) = (
                "client \(client)", Int.random(in: 1...3, using: &rng) * (client == Self.heavyClients[0] ? 4 : 1)
            )
            judge.checkers.shares.weights[client] = rule.weight
            return rule
        }
        if settings.bug != .ignoreWeights { member.post(.limitsChanged(ClientLimits(rules))) }
        // These fill the log, so that all further writes wait for it.
        if resource == .log { for client in Self.firstClients + Self.firstClients { _ = try put(client, bytes: Limits.logBytesMin) } }
        for client in Self.heavyClients {
            for _ in 0..<count { judge.checkers.shares.sent(try put(client, bytes: bytes), by: client, now: now) }
        }
        try world.iterate(member)
        while let waiting = member.running?.services.admissionCounts[resource].waiting, waiting > count {
            let number = try put(settings.bug == .mixUpCallers ? Self.heavyClients[1] : Self.lightClient, bytes: 40)
            judge.checkers.shares.sent(number, by: Self.lightClient, now: now, waiting: min(waiting, count * Self.heavyClients.count))
            try run(until: Clients.never) { clients.operations[number] == nil }
        }
        // Pauses beside an idle resource would add up to more than this.
        try run(until: now + 3 * FairShares.waitMax) { judge.checkers.shares.openCount == 0 }
        try judge.checkers.shares.checkEnd()
    }
}

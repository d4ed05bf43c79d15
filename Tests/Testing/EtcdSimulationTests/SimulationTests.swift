import EtcdMember
import Testing

@testable import EtcdSimulation

private func settings(_ seed: UInt64, seconds: Int = 4, members: Int = 3) -> SimulationSettings {
    var settings = SimulationSettings(seed: seed)
    settings.seconds = seconds
    settings.members = members
    settings.clients = 3
    settings.servingSeconds = 4
    settings.catchUpSeconds = 2
    settings.faultPauseMax = 800
    settings.membershipShare = 10
    return settings
}

/// Runs a cluster whose only fault is that the leader's disk hangs.
private func runWithHangingDisk(_ seed: UInt64, members: Int) -> SimulationResult {
    var settings = settings(seed, seconds: 13, members: members)
    // Many clients, because most of them will wait for the member whose disk hangs.
    settings.clients = 40
    settings.hasFaults = false
    settings.hangsLeaderDisk = true
    return Simulation(settings).run()
}

@Suite("Simulated clusters")
struct SimulationTests {
    @Test("the same seed gives the same trace, and another seed a different one", arguments: [TokenKind.none, .simple, .signed])
    func determinism(tokenKind: TokenKind) {
        func run(_ seed: UInt64) -> SimulationResult {
            var settings = settings(seed)
            settings.tokenKind = tokenKind
            return Simulation(settings).run()
        }
        let (first, second) = (run(7), run(7))
        #expect(first.traceHash == second.traceHash)
        #expect(first.counts == second.counts)
        #expect(first.traceHash != run(8).traceHash)
    }

    /// Each case runs ten seeds, so that the cases can run in parallel.
    @Test("clusters of three keep every promise under faults, and recover", arguments: 0..<6)
    func threeMembers(group: UInt64) {
        for seed in group * 10..<group * 10 + 10 {
            let result = Simulation(settings(seed)).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            #expect(result.counts.acknowledged > 0 && result.counts.events > 100, "seed \(seed): nothing happened")
        }
    }

    @Test("clusters of five keep every promise under faults, and recover", arguments: 0..<3)
    func fiveMembers(group: UInt64) {
        for seed in 1000 + group * 4..<1000 + group * 4 + 4 {
            let result = Simulation(settings(seed, members: 5)).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        }
    }

    @Test("members keep every promise while other threads have to read the database", arguments: [50, 90, 100])
    func missingPages(percent: Int) {
        for seed in UInt64(200)..<206 {
            var settings = settings(seed)
            settings.missingPagesPercent = percent
            let result = Simulation(settings).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            #expect(result.counts.diskReads > 0 && result.counts.entryJobs > 0, "seed \(seed)")
        }
    }

    @Test("clusters keep every promise while one client floods them")
    func flood() {
        var (pauses, repeated) = (0, 0)
        for seed in UInt64(400)..<404 {
            var settings = settings(seed, seconds: 6)
            (settings.hasFlood, settings.clients) = (true, 8)
            let result = Simulation(settings).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            pauses += result.counts.waitsForLog
            repeated += result.counts.repeatedCalls
        }
        #expect(pauses >= 10 && repeated >= 10, "\(pauses) pauses, and \(repeated) repeated calls")
    }

    @Test("clusters keep every promise while databases reach their quota, and the alarms end by themselves")
    func quota() {
        var (raised, ended) = (0, 0)
        for seed in UInt64(300)..<310 {
            var settings = settings(seed, seconds: 8)
            settings.clients = 6
            // With 30 KB an alarm never ends, and with 75 KB none begins.
            settings.quotaBytes = 40_000 + 5_000 * (seed % 4)
            let result = Simulation(settings).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            raised += result.counts.alarmsRaised
            ended += result.counts.alarmsEnded
        }
        #expect(raised >= 10 && ended >= 10, "\(raised) alarms began, and \(ended) ended")
    }

    /// Seeds are tried until each kind has happened, because a change of the member's timing changes what a seed does.
    @Test("the runs cover every kind of fault and operation")
    func coverage() {
        var missing: [(kind: String, count: KeyPath<SimulationCounts, Int>)] = [
            ("crashes", \.crashes), ("stops", \.stops), ("starts with a key index", \.startsWithKeyIndex),
            ("starts with an older key index", \.startsWithOlderKeyIndex), ("searches of free pages", \.searchesOfFreePages),
            ("removed log segments", \.removedSegments),
            ("checks of databases", \.databaseChecks),
            ("disk errors", \.diskErrors), ("partitions", \.partitions), ("transfers", \.transfers),
            ("snapshots installed", \.snapshotsInstalled), ("membership changes", \.membershipChanges),
            ("learners", \.learners), ("promotions", \.promotions), ("removals", \.removals),
            ("watch events", \.watchEvents), ("watch progress", \.watchProgress), ("catch-up scans", \.catchUpScans),
            ("keepalives", \.keepAlives), ("keepalives by followers", \.followerKeepAlives),
            ("leases expired", \.leasesExpired), ("lease checkpoints", \.leaseCheckpoints), ("locks", \.locks),
            ("campaigns", \.campaigns), ("remaining times of leases", \.timesToLive),
            ("defragmentations", \.defragmentations),
            ("shrunk files", \.shrunkFiles),
            ("paused writes", \.pausedWrites), ("unknown results", \.unknown),
        ]
        var seed: UInt64 = 1
        while !missing.isEmpty, seed <= 30 {
            var settings = settings(seed, seconds: 15)
            settings.membershipShare = 30
            let result = Simulation(settings).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            missing.removeAll { result.counts[keyPath: $0.count] > 0 }
            seed += 1
        }
        #expect(missing.isEmpty, "did not happen in \(seed - 1) runs: \(missing.map(\.kind))")
    }

    @Test("a leader whose disk hangs transfers leadership once, and the next leader renews leases", arguments: UInt64(1)...5)
    func hangingDisk(seed: UInt64) {
        let result = runWithHangingDisk(seed, members: 3)
        #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        #expect(result.counts.stallTransfers == 1, "seed \(seed)")
        #expect(result.counts.keepAlivesDuringHang > 5, "seed \(seed): \(result.counts.keepAlivesDuringHang)")
    }

    @Test("a leader that was replaced without noticing keeps every promise about leases", arguments: UInt64(1)...3)
    func replacedLeader(seed: UInt64) {
        var settings = settings(seed, seconds: 13)
        (settings.hasFaults, settings.replacesLeader) = (false, true)
        let result = Simulation(settings).run()
        #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        #expect(result.counts.suspendedLeaders == 1 && result.counts.elections > 1, "seed \(seed)")
    }

    @Test("a single member renews leases while its disk hangs, because no other member can have taken over")
    func hangingDiskOfOne() {
        var keepAlives = 0
        // In some runs, all leases expire while the clients wait for their writes.
        for seed in UInt64(1)...8 where keepAlives == 0 {
            let result = runWithHangingDisk(seed, members: 1)
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            #expect(result.counts.stallTransfers == 0, "seed \(seed)")
            keepAlives += result.counts.keepAlivesDuringHang
        }
        #expect(keepAlives > 0)
    }

    @Test("clusters with authentication keep every promise under faults", arguments: [TokenKind.simple, .signed], 0..<3)
    func authentication(kind: TokenKind, group: UInt64) {
        var sum = SimulationCounts()
        for seed in 300 + group * 5..<300 + group * 5 + 5 {
            var settings = settings(seed)
            settings.tokenKind = kind
            let result = Simulation(settings).run()
            #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
            sum.logins += result.counts.logins
            sum.accessChanges += result.counts.accessChanges
            sum.refusals += result.counts.refusals
            sum.acknowledged += result.counts.acknowledged
        }
        #expect(sum.logins > 50 && sum.accessChanges > 100 && sum.refusals > 50 && sum.acknowledged > 1000)
    }

    @Test("scripted situations come about, and run clean", arguments: Scenario.allCases, UInt64(1)...2)
    func regressions(scenario: Scenario, seed: UInt64) {
        let violation = Simulation(scenario.settings(seed: seed)).run().violation
        #expect(violation == nil, "seed \(seed): \(String(describing: violation))")
    }

    @Test("locks and elections keep every promise while their calls are cancelled and repeated", arguments: [false, true], UInt64(1)...2)
    func contenders(hasFaults: Bool, seed: UInt64) {
        var settings = settings(seed)
        (settings.hasContenders, settings.hasFaults, settings.clients) = (true, hasFaults, 1)
        let result = Simulation(settings).run(), counts = result.counts
        #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        if hasFaults { return }
        let seen = [counts.locks, counts.campaigns, counts.repeatedCalls, counts.proclamations, counts.observations, counts.abandonedKeys]
        #expect(!seen.contains(0), "seed \(seed): \(seen)")
    }

    @Test("some runs of the long search keep every promise", arguments: 0..<4)
    func search(group: UInt64) {
        for seed in 100_000 + group * 5..<100_000 + group * 5 + 5 {
            let violation = Simulation(.varied(seed: seed)).run().violation
            #expect(violation == nil, "seed \(seed): \(String(describing: violation))")
        }
    }
}

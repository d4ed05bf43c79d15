import EtcdMember
import Testing

@testable import EtcdSimulation

/// Tests that need many runs are in `simulate --suite`.
@Suite("Simulated clusters")
struct SimulationTests {
    @Test("the same seed gives the same trace, and another seed a different one", arguments: [TokenKind.none, .simple, .signed])
    func determinism(tokenKind: TokenKind) {
        func run(_ seed: UInt64) -> SimulationResult {
            var settings = SimulationSettings.short(seed: seed)
            settings.tokenKind = tokenKind
            return Simulation(settings).run()
        }
        let (first, second) = (run(7), run(7))
        #expect(first.traceHash == second.traceHash)
        #expect(first.counts == second.counts)
        #expect(first.traceHash != run(8).traceHash)
    }

    @Test("proposals that a flooded leader loses do not make a run depend on the order of a dictionary")
    func determinismInFlood() {
        #expect(Set((0..<3).map { _ in Simulation(.varied(seed: 7)).run().traceHash }).count == 1)
    }

    @Test("a leader that was replaced without noticing keeps every promise about leases", arguments: UInt64(1)...3)
    func replacedLeader(seed: UInt64) {
        var settings = SimulationSettings.short(seed: seed, seconds: 13)
        (settings.hasFaults, settings.replacesLeader) = (false, true)
        let result = Simulation(settings).run()
        #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        #expect(result.counts.suspendedLeaders == 1 && result.counts.elections > 1, "seed \(seed)")
    }

    /// With an even seed, it is the leader's database.
    @Test("a member repairs its damaged database", arguments: [(DatabaseDamage.lostPages, UInt64(2)), (.lostFile, 1), (.lostChecksums, 1)])
    func repair(damage: DatabaseDamage, seed: UInt64) {
        var settings = SimulationSettings.damaged(damage, seed: seed)
        (settings.hasFaults, settings.clients, settings.seconds, settings.catchUpSeconds) = (false, 2, 5, 10)
        let result = Simulation(settings).run()
        #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        #expect(result.counts.repairs > 0 && (result.counts.keptDatabases > 0) == (damage == .lostChecksums), "seed \(seed)")
    }

    @Test("scripted situations come about, and run clean", arguments: Scenario.allCases, UInt64(1)...2)
    func regressions(scenario: Scenario, seed: UInt64) {
        let violation = Simulation(scenario.settings(seed: seed)).run().violation
        #expect(violation == nil, "seed \(seed): \(String(describing: violation))")
    }

    @Test("locks and elections keep every promise while their calls are cancelled and repeated", arguments: [false, true], UInt64(1)...2)
    func contenders(hasFaults: Bool, seed: UInt64) {
        var settings = SimulationSettings.short(seed: seed)
        (settings.hasContenders, settings.hasFaults, settings.clients) = (true, hasFaults, 1)
        let result = Simulation(settings).run(), counts = result.counts
        #expect(result.violation == nil, "seed \(seed): \(String(describing: result.violation))")
        if hasFaults { return }
        let seen = [counts.locks, counts.campaigns, counts.repeatedCalls, counts.proclamations, counts.observations, counts.abandonedKeys]
        #expect(!seen.contains(0), "seed \(seed): \(seen)")
    }
}

// One run of the simulator: a cluster of complete members in one thread, with random faults that the seed determines. In the
// first phase faults are injected. In the second there are none, and the cluster has to converge and serve clients.
//
//     World      hosts the members, over a network and disks
//     Clients    send requests and watch, in etcd's own messages
//     Plans      draw faults at random; `Scenarios` has the scripted ones
//     Operator   follows the remedies
//     Checkers   hold the promises; `Judge` shows them the members after every step

import EtcdBase
import EtcdMember

/// One run.
package final class Simulation {
    private let world: World
    private var settings: SimulationSettings { world.settings }

    package init(_ settings: SimulationSettings) { world = World(settings) }

    package func run() -> SimulationResult {
        var violation: Violation?
        do throws(Violation) {
            try runAll()
        } catch {
            if let exemption = error.exemption { world.exempts(exemption) } else { violation = error }
            world.record("VIOLATION \(error)")
        }
        world.counts.committed = world.judge.checkers.committed.lastIndex
        return SimulationResult(seed: settings.seed, traceHash: world.trace.hash, violation: violation, counts: world.counts)
    }

    private func runAll() throws(Violation) {
        for slot in 0..<settings.members { world.addMember(slot) }
        if let plan = settings.joining { return try world.losses.run(plan) }
        for member in world.members { try world.start(member) }
        for client in 0..<settings.clients { world.scheduler.schedule(.client(client), after: .milliseconds(1500)) }
        world.watchers.startWatching()
        world.clients.startAuthentication()
        if settings.hasContenders, settings.tokenKind == .none { world.clients.startContenders() }
        if settings.hasFaults {
            world.network.resetChance = Double.random(in: 0...0.003, using: &world.rng)
            world.network.duplicateChance = Double.random(in: 0...0.02, using: &world.rng)
            world.scheduler.schedule(.fault, after: .milliseconds(2000))
        }
        if settings.hangsLeaderDisk { world.scheduler.schedule(.hangLeaderDisk, after: .milliseconds(4000)) }
        if settings.replacesLeader { world.scheduler.schedule(.replaceLeader, after: .milliseconds(8000)) }
        if settings.hasFlood { world.scheduler.schedule(.flood, after: .milliseconds(2000)) }
        if settings.damage != nil { world.scheduler.schedule(.damageDatabase, after: .milliseconds(3000)) }
        world.scheduler.schedule(.heal, at: world.faultsEnd)
        if let scenario = settings.scenario { try world.scripts.play(scenario) }
        if let resource = settings.overloaded { try world.scripts.overload(resource) }
        let serving = VirtualTime.milliseconds(UInt64(settings.servingSeconds) * 1000)
        try world.run(until: world.faultsEnd + serving)
        var hasServed: Bool { world.lastAcknowledged > world.faultsEnd + serving / 2 }
        // A removal that was requested during the faults may take effect after them. If it removes the leader, another election follows.
        if !hasServed, world.lastRemoval > world.faultsEnd { try world.run(until: world.now + serving) }
        if !hasServed { throw Violation(checker: "liveness", text: "the healed cluster acknowledges no write: \(world.summary)") }
        world.areClientsPaused = true
        if !world.clients.plans.isEmpty, !settings.hasFaults { try world.clients.sendOverdueCalls() }
        let quietSeconds = max(settings.catchUpSeconds, world.clients.plans.isEmpty ? 0 : Clients.cleanUpSeconds)
        try settle(until: world.now + .milliseconds(UInt64(quietSeconds) * 1000))
        try world.judge.checkEnd()
    }

    /// Members also propose without a client, so an entry may be on its way at `end`. Such an entry gets one heartbeat to reach all
    /// members. One that lacks an older entry gets no further time.
    private func settle(until end: VirtualTime) throws(Violation) {
        let heartbeat = VirtualTime.milliseconds(100)
        var applied: Set<UInt64> { Set(world.members.filter { !$0.isRemoved && $0.incarnation > 0 }.map { $0.state?.appliedIndex ?? 0 }) }
        try world.run(until: end - heartbeat)
        let older = applied.max() ?? 0
        try world.run(until: end)
        if applied.allSatisfy({ $0 >= older }) { try world.run(until: end + heartbeat) { applied.count == 1 } }
    }
}

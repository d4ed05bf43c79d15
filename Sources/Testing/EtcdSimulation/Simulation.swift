// One run of the simulator: a cluster of complete members in one thread, with random faults that the seed determines. In the
// first phase faults are injected. In the second there are none, and the cluster has to converge and serve clients.
//
//     Simulation                    the phases of a run, and the event loop
//     Simulation+Members            the members' host: starts, iterations and crashes
//     Simulation+Disks              the work of the other threads: log, database, jobs
//     Simulation+Network            messages and snapshots between members
//     Simulation+ForwardedRequests  requests that members forward to the leader
//     Simulation+Clients            requests and responses, in etcd's own messages
//     Simulation+Contenders         clients that compete for locks and elections
//     Simulation+Watches            watch clients and the events that they get
//     Simulation+Access             users, logins and permissions
//     Simulation+Faults             random faults, and how they are healed
//     Simulation+Damage             damaged databases, and the queries for hashes and copies
//     Simulation+Overload           callers that compete for one resource
//     Simulation+Scenarios          scripted faults that once showed a bug
//     Simulation+Roles              scenarios with priorities and read replicas
//     Simulation+Timeouts           scenarios about when a write ends
//     Simulation+LeaderLoss         scenarios in which the leader is lost, or only seems so
//     Simulation+PartialFailures    scenarios with sick members and links
//     Simulation+Checks             the checks after every step, and at the end
//     Simulation+Starts             members with `--initial-cluster-state=auto`, from an empty disk to a vote
//     Simulation+Calls              the calls between their tasks
//     Simulation+LostDisks          their faults, and whether they heal
//     Simulation+Harm               damage to any file of any member
//     Simulation+Proof              whether a damaged member's state is right
//     Simulation+Operator           an operator who follows the remedies
//     Simulation+Restores           the loss of all machines, with a bucket and `--auto-restore`

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

/// One run.
package final class Simulation {
    static let slotsMax = 12

    let settings: SimulationSettings
    var scheduler: Scheduler
    var network: SimulatedNetwork
    var members: [SimulatedMember] = []
    var rng: SeededRandom
    var clientRNG: SeededRandom
    var trace: Trace
    var checkers = Checkers()
    var counts = SimulationCounts()
    var operations: [UInt64: ClientOperation] = [:]
    var nextNumber: UInt64 = 0
    var knownLeases: [LeaseID] = []
    var observed: [MemberID: LogIndex] = [:]
    /// The hashes that undamaged members have computed for compactions.
    var compactionHashes: [HashKVResult] = []
    var faultsBegin: VirtualTime = 0
    var isHealed = false
    var isTransferDue = false
    var areClientsPaused = false
    /// When a request that goes through the log last got its response.
    var lastAcknowledged: VirtualTime = 0
    /// When a member last learned that it is removed.
    var lastRemoval: VirtualTime = 0
    var unwritten: [Int: [LogRequest]] = [:]
    var iterations = 0
    var watchClients: [SimulatedWatchClient] = []
    var watcherCount = 0
    var forwardedRequests: [UInt64: RequestInTransit] = [:]
    var queries: [UInt64: QueryInTransit] = [:]
    /// The locks that clients own and the elections that they lead, by client.
    var heldLocks: [Int: (name: Bytes, release: ClientOperation.Kind)] = [:]
    /// The next requests of each contender, by client.
    var plans: [Int: [ClientOperation.Kind]] = [:]
    var access: SimulatedAccess
    var joining = SimulatedJoining()
    var restores: SimulatedRestores = SimulatedRestores()
    let bucket: SimulatedBucket
    /// The member that `SimulationSettings.damage` meets.
    var victimSlot: Int?
    var pendingViolation: Violation?

    package init(_ settings: SimulationSettings) {
        self.settings = settings
        var rng = SeededRandom(seed: settings.seed)
        scheduler = Scheduler(rng: rng.split())
        network = SimulatedNetwork(rng: rng.split())
        clientRNG = rng.split()
        self.rng = rng
        bucket = SimulatedBucket(SimulatedBucket.State(rng: SeededRandom(seed: settings.seed ^ 0xb0c4e7)))
        trace = Trace(settings.trace)
        access = SimulatedAccess(seed: settings.seed, administrator: settings.clients)
    }

    var now: VirtualTime { scheduler.now }
    /// The time at which all faults are healed.
    var faultsEnd: VirtualTime { faultsBegin + .milliseconds(UInt64(settings.seconds) * 1000) }

    func record(_ text: @autoclosure () -> String) { trace.record(now, text()) }

    /// Records the use of an exemption, and returns `holds`.
    @discardableResult
    func exempts(_ exemption: Exemption, if holds: Bool = true) -> Bool {
        if holds { counts.exemptions.insert(exemption) }
        return holds
    }

    package func run() -> SimulationResult {
        var violation: Violation?
        do throws(Violation) {
            try runAll()
        } catch {
            if let exemption = error.exemption { exempts(exemption) } else { violation = error }
            record("VIOLATION \(error)")
        }
        counts.committed = checkers.committed.lastIndex
        return SimulationResult(seed: settings.seed, traceHash: trace.hash, violation: violation, counts: counts)
    }

    private func runAll() throws(Violation) {
        for slot in 0..<settings.members { addMember(slot) }
        if let plan = settings.joining { return try run(plan) }
        for member in members { try start(member) }
        for client in 0..<settings.clients { scheduler.schedule(.client(client), after: .milliseconds(1500)) }
        startWatching()
        startAuthentication()
        if settings.hasContenders, settings.tokenKind == .none { startContenders() }
        if settings.hasFaults {
            network.resetChance = Double.random(in: 0...0.003, using: &rng)
            network.duplicateChance = Double.random(in: 0...0.02, using: &rng)
            scheduler.schedule(.fault, after: .milliseconds(2000))
        }
        if settings.hangsLeaderDisk { scheduler.schedule(.hangLeaderDisk, after: .milliseconds(4000)) }
        if settings.replacesLeader { scheduler.schedule(.replaceLeader, after: .milliseconds(8000)) }
        if settings.hasFlood { scheduler.schedule(.flood, after: .milliseconds(2000)) }
        if settings.damage != nil { scheduler.schedule(.damageDatabase, after: .milliseconds(3000)) }
        scheduler.schedule(.heal, at: faultsEnd)
        if let scenario = settings.scenario { try play(scenario) }
        if let resource = settings.overloaded { try overload(resource) }
        let serving = VirtualTime.milliseconds(UInt64(settings.servingSeconds) * 1000)
        try run(until: faultsEnd + serving)
        var hasServed: Bool { lastAcknowledged > faultsEnd + serving / 2 }
        // A removal that was requested during the faults may take effect after them. If it removes the leader, another election follows.
        if !hasServed, lastRemoval > faultsEnd { try run(until: now + serving) }
        if !hasServed { throw Violation(checker: "liveness", text: "the healed cluster acknowledges no write: \(summary)") }
        areClientsPaused = true
        if !plans.isEmpty, !settings.hasFaults { try sendOverdueCalls() }
        let quietSeconds = max(settings.catchUpSeconds, plans.isEmpty ? 0 : Self.cleanUpSeconds)
        try settle(until: now + .milliseconds(UInt64(quietSeconds) * 1000))
        try checkEnd()
    }

    /// Members also propose without a client, so an entry may be on its way at `end`. Such an entry gets one heartbeat to reach all
    /// members. One that lacks an older entry gets no further time.
    private func settle(until end: VirtualTime) throws(Violation) {
        let heartbeat = VirtualTime.milliseconds(100)
        var applied: Set<UInt64> { Set(members.filter { !$0.isRemoved && $0.incarnation > 0 }.map { $0.state?.appliedIndex ?? 0 }) }
        try run(until: end - heartbeat)
        let older = applied.max() ?? 0
        try run(until: end)
        if applied.allSatisfy({ $0 >= older }) { try run(until: end + heartbeat) { applied.count == 1 } }
    }

    func run(until end: VirtualTime, or isDone: () -> Bool = { false }) throws(Violation) {
        while scheduler.now < end, !isDone(), let event = scheduler.next() {
            counts.events += 1
            try handle(event)
            if let pendingViolation { throw pendingViolation }
        }
    }

    private func handle(_ event: Event) throws(Violation) {
        switch event {
        case .tick(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in try tick(member) }
        case .iteration(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in try iterate(member) }
        case .writeLog(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in writeLog(member) }
        case .logWritten(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in logWritten(member) }
        case .writeFile(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in writeFile(member) }
        case .fileWritten(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in fileWritten(member) }
        case .seal(let slot, let incarnation): try onMember(slot, incarnation, event) { (member) throws(Violation) in seal(member) }
        case .compactionSlice(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in compactionSlice(member) }
        case .runPeriodicTasks(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in runPeriodicTasks(member) }
        case .deliver(let link, let epoch): try deliver(link, epoch)
        case .snapshotArrives(let number): snapshotArrives(number)
        case .snapshotReported(let slot, let incarnation, let target, let success):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in
                member.post(.snapshotReported(target, succeeded: success))
                scheduleIteration(member)
            }
        case .refused(let slot, let incarnation, let other):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in
                member.post(.connectionRefused(members[other].id))
                scheduleIteration(member)
            }
        case .wake(let slot, let incarnation):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in
                member.post(.wake)
                scheduleIteration(member)
            }
        case .flood: try flood()
        case .client(let client): try startOperation(of: client)
        case .watch(let client, let epoch): try watch(client, epoch)
        case .job(let slot, let incarnation, let number):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in try finishJob(member, number) }
        case .forwardedRequestArrives(let number): forwardedRequestArrives(number)
        case .forwardedRequestEnds(let number): forwardedRequestEnds(number)
        case .timeout(let operation): try timeOut(operation)
        case .callCloses(let slot, let incarnation, let call):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in
                member.post(.closed(call))
                scheduleIteration(member)
            }
        case .queryArrives(let number): queryArrives(number)
        case .queryEnds(let number): queryEnds(number)
        case .damageDatabase: damageDatabase()
        case .fault: try fault()
        case .hangLeaderDisk: hangLeaderDisk()
        case .replaceLeader: try replaceLeader()
        case .suspendLeader(let slot): suspend(leader: members[slot])
        case .askAboutLeases(let slot): try askAboutLeases(members[slot])
        case .restart(let slot): try restart(slot)
        case .retire(let slot): retire(slot)
        case .joining(let number): try runAction(number)
        case .heal: heal()
        }
    }

    /// Calls `body` for an event of a member. Drops events for an earlier incarnation, and postpones those for a paused member.
    private func onMember(
        _ slot: Int, _ incarnation: Int, _ event: Event, _ body: (SimulatedMember) throws(Violation) -> Void
    ) throws(Violation) {
        let member = members[slot]
        guard member.incarnation == incarnation, member.isRunning else { return }
        if member.pausedUntil > now { return scheduler.schedule(event, at: member.pausedUntil) }
        try body(member)
    }

    var summary: String {
        members.map { member in
            guard let status = member.state?.raftStatus, let applied = member.state?.appliedIndex else {
                return "\(member.name) \(member.isRemoved ? "removed" : member.isUp ? "waiting" : "down")"
            }
            let findings = member.state?.findings.map { " \($0.code.rawValue) (\($0.remedy.action))" }.joined() ?? ""
            return "\(member.name) \(status.role) term \(status.term) lead \(hexadecimal(status.lead)) commit \(status.commit) "
                + "applied \(applied)\(member.isVoter ? "" : " learner")\(member.harm.isUnproven ? " unproven" : "")\(findings)"
                + (member.harm.isUnchecked ? " unchecked" : "") + " of \(member.state?.membership.members.count ?? 0)"
                + (member.state?.alarms.members.isEmpty == false ? " alarm" : "")
        }.joined(separator: "; ")
    }
}

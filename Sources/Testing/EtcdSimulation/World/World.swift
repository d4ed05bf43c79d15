// The machines, the network and the time of a run, and its event loop. It hosts the members, and tells its parts what happens.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

final class World {
    static let tickInterval: Duration = .milliseconds(100)

    static let slotsMax: Int = 12

    let settings: SimulationSettings
    var scheduler: Scheduler
    var network: SimulatedNetwork
    var members: [SimulatedMember] = []
    var rng: SeededRandom
    var clientRNG: SeededRandom
    var trace: Trace
    var counts: SimulationCounts = .init()
    var nextNumber: UInt64 = 0
    var faultsBegin: VirtualTime = 0
    var isHealed: Bool = false
    var partitionedAt: VirtualTime = 0
    var areClientsPaused: Bool = false
    /// When a request that goes through the log last got its response.
    var lastAcknowledged: VirtualTime = 0
    /// When a member last learned that it is removed.
    var lastRemoval: VirtualTime = 0
    var unwritten: [Int: [LogRequest]] = [:]
    var forwardedRequests: [UInt64: RequestInTransit] = [:]
    var queries: [UInt64: QueryInTransit] = [:]
    var joining: SimulatedJoining = .init()
    let bucket: SimulatedBucket
    var pendingViolation: Violation?

    lazy var clients: Clients = .init(self)
    lazy var watchers: Watchers = .init(self)
    lazy var judge: Judge = .init(self)
    lazy var operating: Operator = .init(self)
    lazy var faults: RandomFaults = .init(self)
    lazy var scripts: Scripts = .init(self)
    lazy var harms: HarmPlan = .init(self)
    lazy var losses: LossPlan = .init(self)
    lazy var mistakes: MistakePlan = .init(self)
    lazy var disasters: DisasterPlan = .init(self)

    init(_ settings: SimulationSettings) {
        self.settings = settings
        var rng = SeededRandom(seed: settings.seed)
        scheduler = Scheduler(rng: rng.split())
        network = SimulatedNetwork(rng: rng.split())
        clientRNG = rng.split()
        self.rng = rng
        bucket = SimulatedBucket(SimulatedBucket.State(rng: SeededRandom(seed: settings.seed ^ 0xb0c4e7)))
        trace = Trace(settings.trace)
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
        case .flood: try clients.flood()
        case .client(let client): try clients.startOperation(of: client)
        case .watch(let client, let epoch): try watchers.watch(client, epoch)
        case .job(let slot, let incarnation, let number):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in try finishJob(member, number) }
        case .forwardedRequestArrives(let number): forwardedRequestArrives(number)
        case .forwardedRequestEnds(let number): forwardedRequestEnds(number)
        case .timeout(let operation): try clients.timeOut(operation)
        case .callCloses(let slot, let incarnation, let call):
            try onMember(slot, incarnation, event) { (member) throws(Violation) in
                member.post(.closed(call))
                scheduleIteration(member)
            }
        case .queryArrives(let number): queryArrives(number)
        case .queryEnds(let number): queryEnds(number)
        case .damageDatabase: harms.damageDatabase()
        case .fault: try faults.fault()
        case .hangLeaderDisk: faults.hangLeaderDisk()
        case .replaceLeader: try faults.replaceLeader()
        case .suspendLeader(let slot): faults.suspend(leader: members[slot])
        case .askAboutLeases(let slot): try faults.askAboutLeases(members[slot])
        case .restart(let slot): try restart(slot)
        case .retire(let slot): retire(slot)
        case .joining(let number): try runAction(number)
        case .heal: faults.heal()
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

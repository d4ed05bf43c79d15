// The simulator as the host of a running member's tasks: `MembershipKeeper`, `CorruptionMonitor` and its backups.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdSimulatedDisk

final class SimulatedProcess: TaskHost {
    /// Far shorter than etcd's default, so that checks meet damage before its repair.
    private static let checkInterval: VirtualTime = .milliseconds(700)

    let state: MemberState
    /// Its `--initial-cluster`.
    let listed: [ListedMember]
    /// What it has held at each index, in `JoiningPlan.mistakes`.
    var data: [LogIndex: String] = [:]
    private(set) var keeper: MembershipKeeper?
    private(set) var monitor: CorruptionMonitor?
    private(set) var backup: SimulatedBackup?
    private unowned let simulation: Simulation
    private unowned let member: SimulatedMember

    init(_ simulation: Simulation, _ member: SimulatedMember, _ state: MemberState) {
        (self.simulation, self.member, self.state, listed) = (simulation, member, state, simulation.listedMembers)
    }

    func start(wasInitialized: Bool) throws {
        keeper = try MembershipKeeper(self, simulation.joinSettings(member), listed: listed, member.files, member.answers)
        if keeper?.isGateClosed == false { try simulation.checkOpening(of: member) }
        // Short enough that learners lose their places during faults.
        keeper?.joins.doorkeeper.silenceMax = .seconds(4)
        every(VirtualTime(MembershipKeeper.interval)) { $0.tick() }
        if simulation.settings.joining == .restores { backup = SimulatedBackup(simulation, member, cluster: state.membership.clusterID) }
        guard simulation.settings.setup.checksHashes else { return }
        monitor = CorruptionMonitor(self)
        every(Self.checkInterval) { $0.checkHashes() }
        guard wasInitialized, !member.marks.skipsInitialCheck else { return }
        monitor?.checkInitially { [unowned self] refusal in
            guard let refusal else { return }
            member.marks.refusal = .initialCheck(refusal)
            simulation.exit(member, refusal.reason)
        }
    }

    private func every(_ interval: VirtualTime, _ action: @escaping (SimulatedProcess) -> Void) {
        simulation.later(on: member, after: interval) { [self] in
            every(interval, action)
            action(self)
        }
    }

    private func tick() {
        if member.isVoter { member.marks.wasVoter = true }
        if member.marks.hasLostRecords { simulation.noteCatchingUp(member) }
        if member.isVoter, !member.isGateClosed { simulation.beginClients() }
        if simulation.isRefusedAsRemoved(member) {
            if simulation.settings.bug == .believeStatus { localMemberWasRemoved() } else { keeper?.refusedAsRemoved() }
        }
        keeper?.tick()
        if simulation.settings.bug == .overlookOtherCluster { state.otherCluster = nil }
        simulation.checking { () throws(Violation) in
            guard let finding = state.otherCluster,
                !simulation.members.contains(where: \.hasForceFlag),
                simulation.counts.foundings <= 1, simulation.counts.recoveries + simulation.counts.restores == 0
            else { return }
            throw Violation(checker: "identity", text: "there is one cluster, but \(member.name) reports that \(finding.cause)")
        }
    }

    private func checkHashes() {
        // An alarm would be a further entry, but at the end of a run all members have to reach the same one.
        if simulation.areClientsPaused { return }
        guard simulation.network.roll(0.5) else { return monitor?.checkPeriodically() ?? () }
        monitor?.checkCompactions(member.running?.services.compactionHashes.hashes ?? [])
    }

    // MARK: TaskHost

    var now: Instant { simulation.clock(member) }
    var isStopping: Bool { member.process !== self }
    var isBackedUp: Bool { backup?.claim != nil || simulation.settings.bug == .openWithoutBackup }

    func request(_ request: HostRequest, _ finish: @escaping (HostResponse) -> Void) {
        if simulation.settings.bug == .keepFormerSelf, case .changeMembers(.removeFormerSelf) = request {
            return finish(.applied(.failure(.timeout)))
        }
        simulation.request(request, of: member, then: finish)
    }

    func post(_ event: MemberEvent) {
        if case .propose(.alarm(let alarm)) = event {
            simulation.checking { () throws(Violation) in try simulation.raised(alarm, by: member) }
        }
        member.post(event)
        simulation.scheduleIteration(member)
    }

    func standings(of members: [ListedMember], _ done: @escaping (StandingRound) -> Void) {
        simulation.askForStandings(of: members, by: member, end: done)
    }

    func send(_ request: JoinRequest, to voter: ListedMember, _ done: @escaping (JoinAnswer?) -> Void) {
        simulation.send(request, to: voter, of: state.identity, from: member, end: done)
    }

    func hashes(at revision: Int64, of members: [ClusterMember], _ done: @escaping ([HashOutcome]) -> Void) {
        simulation.askForHashes(at: revision, of: members, by: member, end: done)
    }

    /// Each message is checked when it is sent.
    func reconnect(to member: MemberID) {}

    func localMemberWasRemoved() {
        keeper?.removed()
        endAsRemoved()
    }

    private func endAsRemoved() {
        simulation.checking { () throws(Violation) in
            guard member.marks.wasVoter, !member.marks.isGivenUp, !member.marks.hasFormerData else { return }
            throw Violation(checker: "healing", text: "the voter \(member.name) has its log, but is removed")
        }
        end()
    }

    private func end() {
        if (try? member.files.read(.standing)) == .superseded {
            simulation.checking { () throws(Violation) in try simulation.checkers.histories.deletesLog(of: member.id) }
        }
        simulation.shutDown(member)
    }

    func report(_ notice: KeeperNotice) {
        switch notice {
        case .superseded:
            simulation.counts.supersededLearners += 1
            simulation.reached("starts afresh", by: member)
            end()
        case .saidToBeRemoved: endAsRemoved()
        case .gateOpens:
            simulation.checking { () throws(Violation) in try simulation.checkOpening(of: member) }
            simulation.reached("opens its gate", by: member)
        case .moved: simulation.counts.moves += 1
        case .otherCluster where simulation.settings.bug == .giveWayToOtherCluster:
            simulation.later(on: member, after: 0) { [self] in simulation.loseDisk(of: member) }
        case .asksForPromotion: simulation.reached("asks for its promotion", by: member)
        case .proposes(let change, let asker): simulation.reached("proposes \(change.label) for \(asker.name)", by: member)
        case .applied(let change, let asker):
            if case .removeFormerSelf = change { simulation.counts.removals += 1 }
            if case .removeSilentLearner = change { simulation.counts.evictedLearners += 1 }
            if case .promote = change { simulation.counts.promotions += 1 }
            simulation.reached("has applied \(change.label) for \(asker.name)", by: member)
        case .olderCopiesAreObsolete: _ = try? member.files.removeOlderCopies()
        default: simulation.record("\(member.name) \(notice)")
        }
    }

    func report(_ notice: HashCheckNotice) {
        if case .checked = notice { simulation.counts.hashChecks += 1 }
    }
}

extension Doorkeeper.Change {
    fileprivate var label: String {
        switch self {
        case .addLearner: "the addition"
        case .promote: "the promotion"
        case .move: "the move"
        case .removeFormerSelf: "the removal of a former self"
        case .removeSilentLearner: "the removal of a silent learner"
        }
    }
}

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
    private unowned let world: World
    private unowned let member: SimulatedMember

    init(_ world: World, _ member: SimulatedMember, _ state: MemberState) {
        (self.world, self.member, self.state, listed) = (world, member, state, world.listedMembers)
    }

    func start(wasInitialized: Bool) throws {
        keeper = try MembershipKeeper(
            self, world.joinSettings(member), listed: listed, told: member.start?.toldMembers ?? [], member.files,
            member.answers ?? WaitingAnswers())
        if keeper?.isGateClosed == false { try world.judge.checkOpening(of: member) }
        // Short enough that learners lose their places during faults.
        keeper?.joins.doorkeeper.silenceMax = .seconds(4)
        every(VirtualTime(MembershipKeeper.interval)) { $0.tick() }
        if world.settings.joining == .restores { backup = SimulatedBackup(world, member, cluster: state.membership.clusterID) }
        guard world.settings.setup.checksHashes else { return }
        monitor = CorruptionMonitor(self)
        every(Self.checkInterval) { $0.checkHashes() }
        guard wasInitialized, !member.marks.skipsInitialCheck else { return }
        monitor?.checkInitially { [unowned self] refusal in
            guard let refusal else { return }
            member.marks.refusal = .initialCheck(refusal)
            world.exit(member, refusal.reason)
        }
    }

    private func every(_ interval: VirtualTime, _ action: @escaping (SimulatedProcess) -> Void) {
        world.later(on: member, after: interval) { [self] in
            every(interval, action)
            action(self)
        }
    }

    private func tick() {
        if member.isVoter { member.marks.wasVoter = true }
        if member.marks.hasLostRecords { world.losses.noteCatchingUp(member) }
        if member.isVoter, !member.isGateClosed { world.clients.beginClients() }
        if world.isRefusedAsRemoved(member) {
            if world.settings.bug == .believeStatus { localMemberWasRemoved() } else { keeper?.refusedAsRemoved() }
        }
        keeper?.tick()
        if world.settings.bug == .overlookOtherCluster { state.otherCluster = nil }
        world.checking { () throws(Violation) in
            guard let finding = state.otherCluster,
                !world.members.contains(where: \.hasForceFlag),
                world.counts.foundings <= 1, world.counts.recoveries + world.counts.restores == 0
            else { return }
            throw Violation(checker: "identity", text: "there is one cluster, but \(member.name) reports that \(finding.cause)")
        }
    }

    private func checkHashes() {
        // An alarm would be a further entry, but at the end of a run all members have to reach the same one.
        if world.areClientsPaused { return }
        guard world.network.roll(0.5) else { return monitor?.checkPeriodically() ?? () }
        monitor?.checkCompactions(member.running?.services.compactionHashes.hashes ?? [])
    }

    // MARK: TaskHost

    var now: Instant { world.clock(member) }
    var isStopping: Bool { member.process !== self }
    var isBackedUp: Bool { backup?.claim != nil || world.settings.bug == .openWithoutBackup }

    func request(_ request: HostRequest, _ finish: @escaping (HostResponse) -> Void) {
        if world.settings.bug == .keepFormerSelf, case .changeMembers(.removeFormerSelf) = request {
            return finish(.applied(.failure(.timeout)))
        }
        world.request(request, of: member, then: finish)
    }

    func post(_ event: MemberEvent) {
        if case .propose(.alarm(let alarm)) = event {
            world.checking { () throws(Violation) in try world.operating.raised(alarm, by: member) }
        }
        member.post(event)
        world.scheduleIteration(member)
    }

    func standings(of members: [ListedMember], _ done: @escaping (StandingRound) -> Void) {
        world.askForStandings(of: members, by: member, end: done)
    }

    func send(_ request: JoinRequest, to voter: ListedMember, _ done: @escaping (JoinAnswer?) -> Void) {
        world.send(request, to: voter, of: state.identity, from: member, end: done)
    }

    func hashes(at revision: Int64, of members: [ClusterMember], _ done: @escaping ([HashOutcome]) -> Void) {
        world.askForHashes(at: revision, of: members, by: member, end: done)
    }

    /// Each message is checked when it is sent.
    func reconnect(to member: MemberID) {}

    func localMemberWasRemoved() {
        keeper?.removed()
        endAsRemoved()
    }

    private func endAsRemoved() {
        world.checking { () throws(Violation) in
            guard member.marks.wasVoter, !member.marks.isGivenUp, !member.marks.hasFormerData else { return }
            // An emptied member has no origin, so it cannot tell its cluster from a forced one that has really dropped its ID.
            if world.settings.joining == .mistakesByHand, state.identity.origin == nil { return }
            throw Violation(checker: "healing", text: "the voter \(member.name) has its log, but is removed")
        }
        end()
    }

    private func end() {
        if (try? member.files.read(.standing)) == .superseded {
            world.checking { () throws(Violation) in try world.judge.checkers.histories.deletesLog(of: member.id) }
        }
        world.shutDown(member)
    }

    func report(_ notice: KeeperNotice) {
        observe(notice)
        react(to: notice)
    }

    private func react(to notice: KeeperNotice) {
        switch notice {
        case .superseded: end()
        case .saidToBeRemoved: endAsRemoved()
        case .olderCopiesAreObsolete: _ = try? member.files.removeOlderCopies()
        default: break
        }
    }

    private func observe(_ notice: KeeperNotice) {
        switch notice {
        case .superseded:
            world.counts.supersededLearners += 1
            world.losses.reached("starts afresh", by: member)
        case .gateOpens:
            world.checking { () throws(Violation) in try world.judge.checkOpening(of: member) }
            world.losses.reached("opens its gate", by: member)
        case .moved: world.counts.moves += 1
        case .otherCluster where world.settings.bug == .giveWayToOtherCluster:
            world.later(on: member, after: 0) { [self] in world.loseDisk(of: member) }
        case .asksForPromotion: world.losses.reached("asks for its promotion", by: member)
        case .proposes(let change, let asker): world.losses.reached("proposes \(change.label) for \(asker.name)", by: member)
        case .applied(let change, let asker):
            if case .removeFormerSelf = change { world.counts.removals += 1 }
            if case .removeSilentLearner = change { world.counts.evictedLearners += 1 }
            if case .promote = change { world.counts.promotions += 1 }
            world.losses.reached("has applied \(change.label) for \(asker.name)", by: member)
        case .saidToBeRemoved, .olderCopiesAreObsolete: break
        default: world.record("\(member.name) \(notice)")
        }
    }

    func report(_ notice: HashCheckNotice) {
        if case .checked = notice { world.counts.hashChecks += 1 }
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

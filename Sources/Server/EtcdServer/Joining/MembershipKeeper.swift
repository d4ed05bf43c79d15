// What a running member does for `--initial-cluster-state=auto` and `join`: it tells others its standing, opens the founder's gate, asks
// for its promotion, warns of dangers, and notes why it has to start over. With `new` and `existing` it only answers.

import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import NIOCore
import NIOPosix

/// Confined to the member's event loop.
final class MembershipKeeper {
    /// The time between two looks at the member's own state, and between two attempts of a learner to be promoted.
    private static let interval = TimeAmount.milliseconds(200)
    /// The time between two rounds of questions otherwise. Each question needs a new connection, and a voter with a leader only keeps the
    /// traits of the others fresh.
    private static let roundIntervals = (settled: Duration.seconds(10), otherwise: Duration.seconds(2))

    let joins: JoinService
    private weak var member: MemberHost?
    private let client: JoinClient
    private let files: MemberFiles
    private let listed: [ListedMember]
    private let waiting: WaitingPorts?
    /// Set when the note says why the member has to start over.
    private let startsOver: Flag
    private var gate: FounderGate? { didSet { joins.isGateClosed = gate != nil } }
    private var whenOpen: (() -> Void)?
    private var hasNeverAsked = false
    private var newestCopy: String?
    private var progress = Progress()

    private struct Progress {
        /// Whether the member is on its way to a vote, and has never had one.
        var isJoining = false
        var isAsking = false
        var lastRound: Instant?
        /// Each request goes to another voter than the last one.
        var requests = 0
        /// Whether a learner has found no voter to ask, and so may take its time.
        var isUnheard = false
        var roundsWithoutLeader = 0
        var hasRemovedCopies = false
        var hasWarnedOfDoor = false
        var unlistedVoters: [String] = []
        var repeats = RepeatFilter()
    }

    /// - Parameter waiting: nil with `new` and `existing`.
    init(_ member: MemberHost, _ transport: PeerTransport, _ waiting: WaitingPorts?, startsOver: Flag) throws {
        let configuration = member.configuration
        self.member = member
        self.waiting = waiting
        self.startsOver = startsOver
        client = JoinClient(transport.client, configuration.raft)
        files = MemberFiles(configuration.layout, POSIXFileSystem())
        listed = ((try? configuration.listedMembers()) ?? []).map(ListedMember.init)
        joins = JoinService(member, client, listed: listed)
        // The note would be outdated at a later start with `auto`.
        guard let waiting else {
            try files.removeNote()
            return
        }
        newestCopy = try files.newestCopy()
        let note = try files.note()
        hasNeverAsked = note == .learner
        progress.isJoining = !configuration.cluster.isReadReplica && member.membership.local?.isLearner ?? hasNeverAsked
        if case .founder(let voters) = note {
            // An operator who has shortened the list would wait for ever otherwise.
            gate = FounderGate(listedVoters: listed.isEmpty ? voters : min(voters, listed.count))
            joins.isGateClosed = true
            waiting.takeClientPorts()
        }
        if configuration.clientsMayUsePeerPort {
            member.logger.warn(
                "clients' certificates open the peer port, where they could join the cluster; use another --peer-trusted-ca-file, or set "
                    + "--peer-cert-allowed-cn")
        }
        member.schedule.every(Self.interval) { [weak self] in self?.tick() }
    }

    /// Calls `body` when the member may serve clients.
    func afterGate(_ body: @escaping () -> Void) {
        whenOpen = body
        if let member { checkGate(member) }
    }

    // MARK: The standing

    /// Whether this is a learner whose data nobody could miss.
    private func isDisposable(_ member: MemberHost) -> Bool {
        hasNeverAsked && member.membership.local?.isLearner != false && !member.state.holdsClientWrite
    }

    func response(_ request: PeerRequest) -> PeerResponse {
        guard request.method == "GET" else { return .methodNotAllowed("GET") }
        guard let member else { return .notFound }
        let view = ClusterView(
            id: member.clusterID, members: member.membership.members, leader: member.raftStatus.lead,
            admits: waiting != nil && member.membership.local?.isLearner == false && !member.state.replica.hasStoppedApplying)
        var standing = Standing(
            name: member.configuration.name, number: member.memberID, holding: isDisposable(member) ? .nothing : .cluster(view),
            traits: MemberTraits(member.configuration.cluster))
        standing.obstacle = newestCopy.map(Standing.obstacle(ofCopy:))
        standing.databaseBytes = member.statistics.sizeBytes
        standing.log = member.state.replica.logStanding
        standing.heard = joins.doorkeeper.traits
        return .json(200, standing.encoded)
    }

    /// Notes why the member cannot go on. When it ends, the program starts it again, and `AutomaticStart` reads the note.
    func startOver(as note: StandingNote) {
        guard waiting != nil, !startsOver.isSet else { return }
        do throws(FileError) {
            try files.write(note)
            startsOver.set()
        } catch {
            member?.logger.error("failed to note why this member stops", [.error(error)])
        }
    }

    /// Notes the removal of this member. One that was still joining may only have been too slow, so it tries again.
    func removed() {
        guard let member, progress.isJoining, member.membership.local?.isLearner != false else { return startOver(as: .removed) }
        startOver(as: isDisposable(member) ? .superseded : .evicted)
    }

    // MARK: Periodic work

    private func tick() {
        guard let member, !member.lifecycle.isStopping, !startsOver.isSet else { return }
        let (membership, now) = (member.membership, MemberHost.now())
        if membership.removed.contains(member.memberID) { return member.localMemberWasRemoved() }
        if membership.local?.isLearner == false { progress.isJoining = false }
        checkGate(member)
        let wantsPromotion = membership.isLocalLearner && membership.local?.isStarted == true && !member.configuration.cluster.isReadReplica
        let isSettled = member.raftStatus.lead != 0 && membership.local?.isLearner == false && progress.roundsWithoutLeader == 0
        let interval = isSettled ? Self.roundIntervals.settled : Self.roundIntervals.otherwise
        let isDue = progress.lastRound.map { now - $0 >= interval } ?? true
        guard !progress.isAsking, isDue || (wantsPromotion && !progress.isUnheard) else { return }
        progress.isAsking = true
        // A learner whose log is still empty knows no members, and a listed member may be in another cluster.
        let more = listed.filter { one in
            one.name != member.configuration.name && (hasNeverAsked || !membership.members.contains { one.sharesURL(with: $0.peerURLs) })
        }
        joins.askMembers(and: more) { [self] member, round in
            act(on: round, member) { [self] in
                progress.isAsking = false
                progress.lastRound = MemberHost.now()
            }
        }
    }

    private func checkGate(_ member: MemberHost) {
        if let gate {
            guard gate.opens(with: member.membership) else {
                let missing = listed.filter { one in !member.membership.voters.contains { one.sharesURL(with: $0.peerURLs) } }
                let reason =
                    "the new cluster serves clients when it has \(gate.votersAwaited) voters; waiting for "
                    + missing.map(\.label).joined(separator: " and ")
                waiting?.explain(reason)
                return warn("waiting for more voters", [.string("reason", reason)], once: reason)
            }
            guard removeNote() else { return }
            self.gate = nil
            waiting?.explain("waiting for a leader")
        }
        whenOpen.take()?()
    }

    private func act(on round: StandingRound, _ member: MemberHost, _ done: @escaping () -> Void) {
        if isDisposable(member), Standing.supersede(member.clusterID, Array(round.answers.values)) {
            member.logger.warn("another cluster has been founded; this learner holds no client's write, and starts afresh")
            startOver(as: .superseded)
            if startsOver.isSet { member.callbacks.removed() }
            return done()
        }
        warnOfLostVoter(round, member)
        if progress.roundsWithoutLeader > 2, member.state.replica.consensus.isLogInDoubt {
            let finding = LogDoubt.finding("this member votes only for one with the entries that it may have lost, and none is elected")
            warn(finding.cause, finding.fields, once: finding.cause)
        }
        warnOfOtherCluster(round, member)
        warnOfClosedDoor(member)
        let local = member.membership.local
        if local?.isStarted == true { tidyUp(member) }
        guard local?.isLearner != false else { return done() }
        let voters = round.answers.filter { $0.value.cluster?.id == member.clusterID && $0.value.cluster?.admits == true }
            .sorted { $0.value.number < $1.value.number }.map(\.key)
        let wantsVote = !member.configuration.cluster.isReadReplica
        progress.isUnheard = voters.isEmpty
        guard !voters.isEmpty else {
            if wantsVote { waitForPromotion("no voter answers that runs with --initial-cluster-state=auto or join") }
            return done()
        }
        let voter = voters[progress.requests % voters.count]
        // Nobody calls a learner that was removed before it got any entry, so it has to ask.
        guard let local else { return member.raftStatus.lead == 0 ? ask(.assurance, of: voter, done) : done() }
        guard wantsVote, local.isStarted, member.condition.allows(.vouch) else { return done() }
        member.whenCurrent { [self] outcome in
            guard case .success = outcome, let member = self.member, removeNote() else { return done() }
            hasNeverAsked = false
            ask(.promotion(members: member.membership.members.map(\.id)), of: voter, done)
        }
    }

    private func ask(_ wish: JoinRequest.Wish, of voter: ListedMember, _ done: @escaping () -> Void) {
        guard let member else { return }
        let configuration = member.configuration
        let urls = member.membership.local?.peerURLs ?? configuration.listen.advertisePeerURLs.map(\.description)
        let request = JoinRequest(
            wish, asker: ListedMember(name: configuration.name, peerURLs: urls), number: member.memberID,
            token: configuration.cluster.initialClusterToken, traits: MemberTraits(configuration.cluster))
        client.send(request, to: voter, of: member.clusterID) { [self] answer in
            defer { done() }
            guard let member = self.member, !member.lifecycle.isStopping else { return }
            progress.requests += 1
            switch answer {
            case .granted: if wish != .assurance { warn("promoted to a voter", [], once: "promoted", level: .info) }
            case .removed: member.localMemberWasRemoved()
            case .refused(let reason): waitForPromotion("\(voter.label) \(reason)")
            case nil: waitForPromotion("waiting for an answer from \(voter.label)")
            }
        }
    }

    private func waitForPromotion(_ reason: String) { warn("waiting to be promoted", [.string("reason", reason)], once: reason) }

    private func removeNote() -> Bool {
        // The note is another one then.
        if startsOver.isSet { return false }
        do throws(FileError) {
            try files.removeNote()
            return true
        } catch {
            warn("failed to remove the note of this member's standing", [.error(error)], once: "\(error)")
            return false
        }
    }

    private func warn(_ message: String, _ fields: [LogField], once key: String, level: LogLevel = .warn) {
        guard progress.repeats.admits(key, now: MemberHost.now()), let logger = member?.logger else { return }
        if level == .info { logger.info(message, fields) } else { logger.warn(message, fields) }
    }

    // MARK: Warnings and old copies

    private func warnOfLostVoter(_ round: StandingRound, _ member: MemberHost) {
        progress.roundsWithoutLeader = member.raftStatus.lead == 0 ? progress.roundsWithoutLeader + 1 : 0
        let others = member.membership.voters.filter { $0.id != member.memberID }
        guard progress.roundsWithoutLeader > 1, member.membership.local?.isLearner == false, others.count == 1 else { return }
        let (other, standing) = (others[0], round.answers[ListedMember(others[0])])
        guard standing?.cluster == nil, standing?.number != other.id else { return }
        // A learner may have heard of its promotion before this member, and then the two are a quorum.
        if round.answers.values.contains(where: { $0.cluster?.admits == true }) { return }
        let message = standing == nil ? "the other voter does not answer; if it is lost for good, recover" : "the other voter is lost"
        let recovery = "start this member again with \(JoinService.recovery(without: other.id))"
        warn(message, [.string("voter", ListedMember(other).label), .string("recovery", recovery)], once: message)
    }

    /// After a restore, members that have kept their data go on as the old cluster. Only the operator knows which one is right.
    private func warnOfOtherCluster(_ round: StandingRound, _ member: MemberHost) {
        let strangers = round.answers.filter { $0.value.cluster.map { $0.id != member.clusterID } ?? false }.map(\.key.label).sorted()
        guard !strangers.isEmpty else { return }
        let message = "listed members are in another cluster; stop the members of the wrong one, and empty their data directories"
        warn(message, [.string("cluster-id", hexadecimal(member.clusterID)), .strings("members", strangers)], once: message)
    }

    /// After the loss of a disk, the restart of a voter with other flags would cost the quorum.
    private func warnOfClosedDoor(_ member: MemberHost) {
        let configuration = member.configuration
        guard member.state.joinSituation.isAuthEnabled, !configuration.verifiesPeers, !configuration.cluster.allowsUnverifiedJoin,
            !exchange(&progress.hasWarnedOfDoor, with: true)
        else { return }
        member.logger.warn(
            "this member admits no others, so none heals: authentication is enabled, and the peer port verifies no certificates; use "
                + "--peer-client-cert-auth with https peer URLs, or --allow-unverified-join")
    }

    /// Warns of a list that lacks voters, and deletes older copies. Both need a member that has caught up.
    private func tidyUp(_ member: MemberHost) {
        let cluster = member.configuration.cluster
        func unlisted(_ membership: Membership) -> [String] {
            guard cluster.discovery.srvDomain.isEmpty, !cluster.isReadReplica else { return [] }
            return membership.voters.filter { voter in !listed.contains { $0.sharesURL(with: voter.peerURLs) } }.map {
                ListedMember($0).label
            }
        }
        guard unlisted(member.membership) != progress.unlistedVoters || (newestCopy != nil && !progress.hasRemovedCopies),
            member.raftStatus.lead != 0
        else { return }
        member.whenCurrent { [self] outcome in
            guard case .success = outcome, let member = self.member else { return }
            let voters = unlisted(member.membership)
            if exchange(&progress.unlistedVoters, with: voters) != voters, !voters.isEmpty {
                member.logger.warn(
                    "--initial-cluster lacks voters of the cluster; if the listed members lose their data, they may found a second one",
                    [.strings("voters", voters)])
            }
            guard !exchange(&progress.hasRemovedCopies, with: true) else { return }
            member.peerComponents?.pool.submit { [files, logger = member.logger] state in
                guard case .active = state else { return }
                do throws(FileError) {
                    for path in try files.removeOlderCopies() {
                        logger.info("deleted an older copy of damaged data", [.string("path", path)])
                    }
                } catch {
                    logger.warn("failed to delete an older copy of damaged data", [.error(error)])
                }
            }
        }
    }
}

extension ServerCallbacks {
    /// Callbacks with which a member starts over instead of ending, once the flag is set.
    func startingOver(if flag: Flag) -> ServerCallbacks {
        guard let startsOver else { return self }
        var callbacks = self
        callbacks.removed = { [removed] in flag.isSet ? startsOver() : removed() }
        callbacks.failed = { [failed] reason in flag.isSet ? startsOver() : failed(reason) }
        return callbacks
    }
}

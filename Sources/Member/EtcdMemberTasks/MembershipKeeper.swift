// What a running member does for `--initial-cluster-state=auto` and `join`: it tells others its standing, runs its watches, asks for its
// promotion, warns of dangers, and notes why it has to start over. With `new` and `existing` it only answers, ends its doubt, notes
// its origin, and looks for members in another cluster.

import EtcdBBolt
import EtcdBase
package import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO
package import EtcdMember
package import EtcdMembership
import EtcdRaft
import EtcdReplica

/// How far a member is on its way to serving clients. It never goes back.
package enum Readiness: Sendable {
    /// The member may not have applied its whole log.
    case unpublished
    /// Only its gate, or its move to new peer URLs, keeps clients away.
    case held
    case ready
}

package final class MembershipKeeper {
    /// The time between two calls of `tick`, and so between two attempts of a learner to be promoted.
    package static let interval: Duration = .milliseconds(200)
    /// The time between two rounds of questions otherwise. Each question needs a new connection, and a voter with a leader only keeps the
    /// traits of the others fresh.
    private static let roundIntervals: (settled: Duration, otherwise: Duration, refused: Duration) = (
        .seconds(10), .seconds(2), .milliseconds(400)
    )

    package let joins: JoinService
    private weak var host: (any TaskHost)?
    private let flags: JoinSettings
    private let files: MemberDirectory
    private let listed: [ListedMember]
    private let answers: WaitingAnswers
    /// Set when the note says why the member has to start over.
    private var startsOver: Bool = false
    private let gates: GateWatch
    private let moves: MoveWatch
    private let doubts: DoubtWatch
    private let origins: OriginWatch
    package private(set) var readiness: Readiness = .unpublished
    private var hasNeverAsked: Bool = false
    private var newestCopy: String?
    private var progress: Progress = Progress()

    private struct Progress {
        /// Whether the member is on its way to a vote, and has never had one.
        var isJoining: Bool = false
        var isAsking: Bool = false
        /// Whether a peer has answered with 403 or 410 since the last round began.
        var isRefused: Bool = false
        var lastRound: Instant?
        /// Each request goes to another voter than the last one.
        var requests: Int = 0
        /// Whether a learner has found no voter to ask, and so may take its time.
        var isUnheard: Bool = false
        var roundsWithoutLeader: Int = 0
        var hasRemovedCopies: Bool = false
        var hasWarnedOfDoor: Bool = false
        var unlistedVoters: [String] = []
        var repeats: RepeatFilter = RepeatFilter()
    }

    /// - Parameter told: see `MemberStart.toldMembers`.
    package init(
        _ host: any TaskHost, _ flags: JoinSettings, listed: [ListedMember], told: [ClusterMember], _ files: MemberDirectory,
        _ answers: WaitingAnswers
    ) throws {
        (self.host, self.flags, self.listed, self.files, self.answers) = (host, flags, listed, files, answers)
        gates = try GateWatch(host, flags, listed: listed, files, answers)
        joins = JoinService(host, flags, listed: listed, gates)
        moves = try MoveWatch(host, flags, files)
        (doubts, origins) = (DoubtWatch(host, flags, told: told, files, answers), OriginWatch(host, files))
        // The note would be outdated at a later start with `auto`.
        guard flags.isAutomatic else {
            try files.remove(.standing)
            progress.lastRound = host.now
            return
        }
        host.state.advertisedPeerURLs = flags.local.peerURLs
        newestCopy = try files.newestCopy()
        hasNeverAsked = try files.read(.standing) == .learner
        progress.isJoining = !flags.isReadReplica && host.state.membership.local?.isLearner ?? hasNeverAsked
        joins.doorkeeper.traits = moves.savedTraits
        moves.save(joins.doorkeeper.traits)
        gates.whenOpen = { [weak self] in self?.checkOpen() }
    }

    /// Whether this member serves no clients yet, because it joins or its cluster is new.
    package var isGateClosed: Bool { gates.gate != nil }

    /// Whether its cluster has served no client yet.
    package var isClusterHeld: Bool { gates.gate?.holdsCluster == true }

    /// To be called when the member is published, or has to serve without that. `KeeperNotice.ready` follows.
    package func notePublication() {
        guard readiness == .unpublished else { return }
        readiness = .held
        // The leader notes the origin before its first client writes.
        origins.tick()
        doubts.tick()
        gates.tick()
        checkOpen()
    }

    private func checkOpen() {
        guard readiness == .held, !isGateClosed, !moves.holdsClients else { return }
        readiness = .ready
        host?.report(.ready)
    }

    // MARK: The standing

    /// Whether this is a learner whose data nobody could miss.
    private func isDisposable(_ member: MemberState) -> Bool {
        hasNeverAsked && member.membership.local?.isLearner != false && !member.holdsClientWrite
    }

    /// The answer to other members; nil if the member has ended.
    package var standing: Standing? {
        guard let member = host?.state else { return nil }
        let membership: Membership = member.membership
        var view: ClusterView = ClusterView(
            id: member.settings.services.clusterID, members: membership.members, leader: member.raftStatus.lead,
            admits: flags.isAutomatic && membership.local?.isLearner == false && !member.replica.hasStoppedApplying)
        (view.origin, view.notesOrigins) = (member.identity.origin, !member.replica.awaitsOrigin)
        var standing: Standing = Standing(
            name: flags.local.name, number: member.settings.services.memberID, holding: isDisposable(member) ? .nothing : .cluster(view),
            traits: flags.traits)
        standing.obstacle = newestCopy.map(Standing.obstacle(ofCopy:))
        standing.databaseBytes = member.statistics.sizeBytes
        standing.writesBackups = flags.writesBackups
        standing.log = member.replica.logStanding
        (standing.heard, standing.gate) = (joins.doorkeeper.traits, gates.gate ?? .ofOpenCluster)
        return standing
    }

    /// Notes why the member cannot go on. When it ends, the host starts it again, and `MemberStart` reads the note.
    package func startOver(as note: StandingNote) {
        guard flags.isAutomatic, !startsOver else { return }
        do throws(FileError) {
            try files.write(.standing, note)
            startsOver = true
            host?.report(.startsOver)
        } catch {
            host?.report(.noteNotWritten(error))
        }
    }

    /// To be called when a peer answers with 403 or 410. A proxy can do that, too, so with `auto` it is only a reason to ask the voters.
    package func refusedAsRemoved() {
        if flags.isAutomatic { progress.isRefused = true } else { host?.localMemberWasRemoved() }
    }

    /// Notes the certain removal of this member. One that was still joining may only have been too slow, so it tries again.
    package func removed() {
        guard let member = host?.state, progress.isJoining, member.membership.local?.isLearner != false else {
            return startOver(as: .removed)
        }
        startOver(as: isDisposable(member) ? .superseded : .evicted)
    }

    // MARK: Periodic work

    package func tick() {
        guard let host, !host.isStopping, !startsOver else { return }
        doubts.tick()
        origins.tick()
        guard flags.isAutomatic else { return isRoundDue(after: Self.roundIntervals.otherwise, host) ? askStrangers(host) : () }
        let membership = host.state.membership
        if membership.removed.contains(host.localID) { return host.localMemberWasRemoved() }
        let isVoter: Bool = membership.local?.isLearner == false
        if isVoter { progress.isJoining = false }
        gates.tick()
        checkOpen()
        let wantsPromotion: Bool = membership.isLocalLearner && membership.local?.isStarted == true && !flags.isReadReplica
        let isSettled: Bool =
            host.state.raftStatus.lead != 0 && isVoter && progress.roundsWithoutLeader == 0 && host.state.otherCluster == nil
            && !moves.isMoving && !isGateClosed
        let interval: Duration =
            progress.isRefused || moves.holdsClients
            ? Self.roundIntervals.refused : isSettled ? Self.roundIntervals.settled : Self.roundIntervals.otherwise
        guard isRoundDue(after: wantsPromotion && !progress.isUnheard && !moves.isMoving ? .zero : interval, host) else { return }
        // A learner whose log is still empty knows no members, and a listed member may be in another cluster.
        let more: [ListedMember] = listed.filter { one in
            one.name != flags.local.name && (hasNeverAsked || !membership.members.contains { one.sharesURL(with: $0.peerURLs) })
        }
        let wasRefused = exchange(&progress.isRefused, with: false)
        let review = beginRound(host)
        joins.askMembers(and: more + moves.targets) { [self] host, round in
            review(round, host)
            gates.review(round)
            moves.review(round)
            moves.save(joins.doorkeeper.traits)
            act(on: round, wasRefused: wasRefused, host, endRound)
        }
    }

    private func isRoundDue(after interval: Duration, _ host: any TaskHost) -> Bool {
        !progress.isAsking && (progress.lastRound.map { host.now - $0 >= interval } ?? true || host.state.equalVoters != nil)
    }

    /// - Returns: what every round does with its answers.
    private func beginRound(_ host: any TaskHost) -> (StandingRound, any TaskHost) -> Void {
        progress.isAsking = true
        let equalVoters = host.state.equalVoters.take()
        return { [self] in IdentityWatch(origins: origins).review($0, equalVoters: equalVoters, $1, report: report(_:once:)) }
    }

    private func endRound() { (progress.isAsking, progress.lastRound) = (false, host?.now) }

    /// The round with `new` and `existing`. Their list counts only at the first start, and a connected member is of this cluster.
    private func askStrangers(_ host: any TaskHost) {
        let known = host.state.equalVoters == nil ? host.state.joinSituation.connections : [:]
        let others = host.state.membership.members.filter { $0.id != host.localID && known[$0.id] == nil }
        let review = beginRound(host)
        host.standings(of: others.map(ListedMember.init)) { [self] round in
            guard let host = self.host, !host.isStopping else { return }
            endRound()
            review(round, host)
        }
    }

    private func act(on round: StandingRound, wasRefused: Bool, _ host: any TaskHost, _ done: @escaping () -> Void) {
        let member: MemberState = host.state
        if isDisposable(member), Standing.supersede(member.identity, Array(round.answers.values)) {
            startOver(as: .superseded)
            if startsOver { host.report(.superseded) }
            return done()
        }
        if staysOut(round, wasRefused: wasRefused, host) { return done() }
        warnOfLostVoter(round, member)
        // After the loss of a disk, the restart of a voter with other flags would cost the quorum.
        if member.isAuthEnabled, !flags.trustsPeers, !exchange(&progress.hasWarnedOfDoor, with: true) { host.report(.admitsNobody) }
        if member.membership.local?.isStarted == true { tidyUp(host) }
        if moves.isMoving, member.membership.local != nil { return moves.seek(round, host, done) }
        if member.membership.local?.isLearner == false { done() } else { seekPromotion(round, host, done) }
    }

    /// Ends the member if the voters that list it as removed leave it no quorum. One that is joining asks a voter instead.
    private func staysOut(_ round: StandingRound, wasRefused: Bool, _ host: any TaskHost) -> Bool {
        let membership: Membership = host.state.membership
        // A member that has not got as far as its own addition has only its list.
        let voters: [ListedMember] =
            membership.local == nil
            ? listed.filter { $0.name != flags.local.name } : membership.voters.filter { $0.id != host.localID }.map(ListedMember.init)
        var claim: RemovalClaim = RemovalClaim(
            cluster: host.state.identity, member: host.localID, isVoter: membership.local?.isLearner == false,
            voters: voters.map { RemovalClaim.Voter(name: $0.name, peerURLs: $0.peerURLs) })
        claim.hear(round.answers, wasRefused: wasRefused)
        guard claim.leavesNoQuorum, !progress.isJoining else {
            if wasRefused { report(.doubtsRemoval(witnesses: claim.witnessLabels), once: "removal") }
            return false
        }
        startOver(as: .saidToBeRemoved(claim))
        if startsOver { host.report(.saidToBeRemoved(by: claim.witnessLabels)) }
        return true
    }

    private func seekPromotion(_ round: StandingRound, _ host: any TaskHost, _ done: @escaping () -> Void) {
        let (member, cluster): (MemberState, ClusterIdentity) = (host.state, host.state.identity)
        let voters: [ListedMember] = round.admittingVoters(of: cluster, besides: host.localID)
        progress.isUnheard = voters.isEmpty
        guard !voters.isEmpty else {
            if !flags.isReadReplica { waitForPromotion(StandingRound.noVoter) }
            return done()
        }
        // A voter that lags may only seem to have removed this learner. It answers a request after a read index.
        let witnesses: [ListedMember] = voters.filter {
            round.answers[$0]?.listsAsRemoved(host.localID, of: cluster, wasRefused: true) == true
        }
        if progress.isJoining, !witnesses.isEmpty { return ask(.assurance, of: witnesses[progress.requests % witnesses.count], done) }
        guard !flags.isReadReplica, member.membership.local?.isStarted == true, member.condition.allows(.vouch) else { return done() }
        let voter: ListedMember = voters[progress.requests % voters.count]
        host.catchUpDurably { [self] error in
            guard error == nil, let host = self.host, removeNote() else { return done() }
            if exchange(&hasNeverAsked, with: false) { host.report(.asksForPromotion) }
            ask(.promotion(members: host.state.membership.members.map(\.id)), of: voter, done)
        }
    }

    private func ask(_ wish: JoinRequest.Wish, of voter: ListedMember, _ done: @escaping () -> Void) {
        guard let host else { return }
        let asker: ListedMember = ListedMember(
            name: flags.local.name, peerURLs: host.state.membership.local?.peerURLs ?? flags.local.peerURLs)
        host.send(JoinRequest(wish, asker: asker, number: host.localID, token: flags.token, traits: flags.traits), to: voter) {
            [self] answer in
            defer { done() }
            guard let host = self.host, !host.isStopping else { return }
            progress.requests += 1
            switch answer {
            case .granted: if wish != .assurance { report(.promoted, once: "promoted") }
            case .removed: if progress.isJoining { host.localMemberWasRemoved() }
            case .refused(let reason, _): waitForPromotion("\(voter.label) \(reason)")
            case nil: waitForPromotion("waiting for an answer from \(voter.label)")
            }
        }
    }

    private func waitForPromotion(_ reason: String) {
        if isGateClosed { answers.explain("waiting to be promoted: \(reason)") }
        guard let host else { return }
        report(.waitsForPromotion(reason: reason, isWarning: progress.repeats.isOverdue(now: host.now)), once: reason)
    }

    private func removeNote() -> Bool {
        // The note is another one then.
        if startsOver { return false }
        do throws(FileError) {
            try files.remove(.standing)
            return true
        } catch {
            report(.noteNotRemoved(error), once: "\(error)")
            return false
        }
    }

    private func report(_ notice: KeeperNotice, once key: String) {
        if let host, progress.repeats.admits(key, now: host.now) { host.report(notice) }
    }

    // MARK: Warnings and old copies

    private func warnOfLostVoter(_ round: StandingRound, _ member: MemberState) {
        progress.roundsWithoutLeader = member.raftStatus.lead == 0 ? progress.roundsWithoutLeader + 1 : 0
        let others: [ClusterMember] = member.membership.voters.filter { $0.id != member.settings.services.memberID }
        guard progress.roundsWithoutLeader > 1, member.membership.local?.isLearner == false, others.count == 1 else { return }
        let (other, standing): (ClusterMember, Standing?) = (others[0], round.answers[ListedMember(others[0])])
        guard standing?.cluster == nil, standing?.number != other.id else { return }
        // A learner may have heard of its promotion before this member, and then the two are a quorum.
        if round.answers.values.contains(where: { $0.cluster?.admits == true }) { return }
        report(.otherVoterMissing(ListedMember(other), other.id, isLost: standing != nil), once: standing == nil ? "silent" : "lost")
    }

    /// Warns of a list that lacks voters, and has older copies deleted. Both need a member that has caught up.
    private func tidyUp(_ host: any TaskHost) {
        guard unlistedVoters(host.state.membership) != progress.unlistedVoters || (newestCopy != nil && !progress.hasRemovedCopies),
            host.state.raftStatus.lead != 0
        else { return }
        host.catchUpDurably { [self] error in
            guard error == nil, let host = self.host else { return }
            let voters: [String] = unlistedVoters(host.state.membership)
            if exchange(&progress.unlistedVoters, with: voters) != voters, !voters.isEmpty { host.report(.unlistedVoters(voters)) }
            if !exchange(&progress.hasRemovedCopies, with: true) { host.report(.olderCopiesAreObsolete) }
        }
    }

    private func unlistedVoters(_ membership: Membership) -> [String] {
        guard !flags.usesRecords, !flags.isReadReplica else { return [] }
        return membership.voters.filter { voter in !listed.contains { $0.sharesURL(with: voter.peerURLs) } }.map { ListedMember($0).label }
    }
}

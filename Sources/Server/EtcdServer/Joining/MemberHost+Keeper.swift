// The server as the host of `MembershipKeeper`: its timer, its two routes on the peer port, and its log lines.

import EtcdBackupThread
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import NIOCore
import NIOHTTP1
import NIOPosix

extension MemberHost: TaskHost {
    var now: Instant { Self.now() }
    var isStopping: Bool { lifecycle.isStopping }
    var isBackedUp: Bool { backup?.meter.all.isRestorable == true }

    var files: MemberDirectory { MemberDirectory(configuration.layout, POSIXFileSystem()) }
    private var joinClient: JoinClient? { transport.map { JoinClient($0.client, configuration.raft) } }

    /// - Parameter waiting: nil with `new` and `existing`.
    func startKeeper(_ flags: JoinSettings, _ waiting: WaitingPorts?) throws -> MembershipKeeper {
        let listed: [ListedMember] = ((try? configuration.listedMembers()) ?? []).map(ListedMember.init)
        let keeper: MembershipKeeper = try MembershipKeeper(self, flags, listed: listed, files, waiting?.answers)
        peerComponents?.keeper = keeper
        schedule.every(TimeAmount(MembershipKeeper.interval)) { [weak keeper] in keeper?.tick() }
        guard let waiting else { return keeper }
        if keeper.isGateClosed { waiting.takeClientPorts() }
        if configuration.clientsMayUsePeerPort {
            logger.warn(
                "clients' certificates open the peer port, where they could join the cluster; use another --peer-trusted-ca-file, or set "
                    + "--peer-cert-allowed-cn")
        }
        return keeper
    }

    /// To be called when the member begins to serve clients.
    func warnOfUnusedPassword() {
        if configuration.cluster.rootPasswordFile.isEmpty || state.isAuthEnabled { return }
        logger.warn("--initial-root-password-file has no effect on a cluster that has opened, and authentication is not enabled")
    }

    func standings(of members: [ListedMember], _ done: @escaping (StandingRound) -> Void) { joinClient?.standings(of: members, done) }

    func send(_ request: JoinRequest, to voter: ListedMember, _ done: @escaping (JoinAnswer?) -> Void) {
        joinClient?.send(request, to: voter, of: state.identity, done)
    }

    func standingResponse(_ request: PeerRequest) -> PeerResponse {
        guard request.method == "GET" else { return .methodNotAllowed("GET") }
        return peerComponents?.keeper?.standing.map { .json(200, $0.encoded) } ?? .notFound
    }

    func respond(toJoin posted: PeerRequest, _ reply: PeerReply) {
        guard posted.method == "POST" else { return reply(.methodNotAllowed("POST")) }
        guard state.identity.isNamed(in: posted.headers) else { return reply(.text(412, "cluster ID mismatch")) }
        guard let request = JoinRequest(decoding: posted.body) else { return reply(.text(400, "error unmarshalling request")) }
        peerComponents?.keeper?.joins.respond(to: request) { reply(.json(200, $0.encoded)) }
    }

    func report(_ notice: KeeperNotice) {
        switch notice {
        case .startsOver: callbacks.willStartOver()
        case .superseded:
            logger.warn("another cluster has been founded; this learner holds no client's write, and starts afresh")
            callbacks.removed()
        case .saidToBeRemoved(let voters):
            logger.warn("voters list this member as removed, and leave it no quorum", [.strings("voters", voters)])
            callbacks.removed()
        case .doubtsRemoval(let voters):
            logger.warn(
                "a peer or a proxy refuses this member as removed; it goes on, because too few voters confirm that",
                [.strings("confirmed-by", voters)])
        case .tookOrigin(let origin):
            transport?.take(origin)
            logger.info("noted the origin of the cluster", [.string("origin", origin.description)])
        case .originNotWritten(let error): logger.warn("failed to note the origin of the cluster", [.error(error)])
        case .noteNotWritten(let error): logger.error("failed to note why this member stops", [.error(error)])
        case .noteNotRemoved(let error): logger.warn("failed to remove the note of this member's standing", [.error(error)])
        case .flagsNotNoted(let error): logger.warn("failed to note the peer URLs and the limits of learners", [.error(error)])
        case .gateStaysClosed(let reason, let isWarning):
            logger.log(isWarning ? .warn : .info, "waiting for more voters", [.string("reason", reason)])
        case .waitsToMove(let reason): logger.warn("waiting to move to the new peer URLs", [.string("reason", reason)])
        case .moved(let urls): logger.info("moved to the new peer URLs", [.strings("peer-urls", urls)])
        case .waitsForPromotion(let reason, let isWarning):
            logger.log(isWarning ? .warn : .info, "waiting to be promoted", [.string("reason", reason)])
        case .promoted: logger.info("promoted to a voter")
        case .nobodyElected(let finding): logger.warn(finding.cause, finding.fields)
        case .otherVoterMissing(let voter, let id, let isLost):
            logger.warn(
                isLost ? "the other voter is lost" : "the other voter does not answer; if it is lost for good, recover",
                [.string("voter", voter.label), .string("recovery", "start this member again with \(JoinService.recovery(without: id))")])
        case .otherCluster(let members):
            logger.warn(
                "listed members are in another cluster; stop the members of the wrong one, and move their data directories away",
                [.string("cluster-id", hexadecimal(clusterID)), .strings("members", members)])
        case .admitsNobody:
            logger.warn(
                "this member admits no others, so none heals: authentication is enabled, and the peer port verifies no certificates; use "
                    + "--peer-client-cert-auth with https peer URLs, or --allow-unverified-join")
        case .unlistedVoters(let voters):
            logger.warn(
                "--initial-cluster lacks voters of the cluster; if the listed members lose their data, they may found a second one",
                [.strings("voters", voters)])
        case .olderCopiesAreObsolete: removeOlderCopies()
        case .refused(let asker, let reason):
            logger.info("refused a request to join", [.string("asker", asker.label.excerpt()), .string("reason", "this member " + reason)])
        case .proposes(let change, let asker):
            let (text, id): (String, MemberID) =
                switch change {
                case .addLearner(let added): ("admitting a member as a learner", added.id)
                case .promote(let id): ("promoting a learner that has caught up", id)
                case .move(let moved): ("moving a member to its new peer URLs", moved.id)
                case .removeFormerSelf(let id): ("removing the former self of a member that has lost its data", id)
                case .removeSilentLearner(let id): ("removing a silent learner, because another member asks for its place", id)
                }
            logger.info(text, [.string("asker", asker.label.excerpt()), .string("member-id", hexadecimal(id))])
        case .gateOpens, .asksForPromotion, .applied: break
        }
    }

    private func removeOlderCopies() {
        peerComponents?.pool.submit { [files, logger] state in
            guard case .active = state else { return }
            do throws(FileError) {
                for path in try files.removeOlderCopies() { logger.info("deleted an older copy of damaged data", [.string("path", path)]) }
            } catch {
                logger.warn("failed to delete an older copy of damaged data", [.error(error)])
            }
        }
    }
}

extension ServerCallbacks {
    /// Callbacks with which a member starts over instead of ending, once its note says why.
    var startingOver: ServerCallbacks {
        guard let startsOver else { return self }
        let isNoted: Flag = Flag()
        var callbacks: ServerCallbacks = self
        callbacks.willStartOver = { isNoted.set() }
        callbacks.removed = { [removed] in isNoted.isSet ? startsOver() : removed() }
        callbacks.failed = { [failed] reason in isNoted.isSet ? startsOver() : failed(reason) }
        return callbacks
    }
}

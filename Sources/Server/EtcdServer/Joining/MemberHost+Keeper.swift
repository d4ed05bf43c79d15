// The server as the host of `MembershipKeeper`: its timer, and its two routes on the peer port.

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

    func makeKeeper(_ flags: JoinSettings, told: [ClusterMember]) throws -> MembershipKeeper {
        let waiting: WaitingPorts = clients.waiting
        if !waiting.hasClientPorts { waiting.answers.explain("waiting for a leader") }
        let listed: [ListedMember] = ((try? configuration.listedMembers()) ?? []).map(ListedMember.init)
        let keeper: MembershipKeeper = try MembershipKeeper(self, flags, listed: listed, told: told, files, waiting.answers)
        if keeper.isGateClosed { waiting.takeClientPorts() }
        if flags.isAutomatic, configuration.clientsMayUsePeerPort { log.writePeerPortOpenToClients() }
        return keeper
    }

    /// Only now has the member applied its whole log, which may enable authentication.
    func openClientPorts() {
        if !isAuthEnabled, let refusal = configuration.refusalOfDataWithoutPassword { return fail(refusal) }
        log.warnOfUnusedPassword()
        clients.open()
    }

    func standings(of members: [ListedMember], _ done: @escaping (StandingRound) -> Void) { joinClient?.standings(of: members, done) }

    func send(_ request: JoinRequest, to voter: ListedMember, _ done: @escaping (JoinAnswer?) -> Void) {
        joinClient?.send(request, to: voter, of: state.identity, done)
    }

    func standingResponse(_ request: PeerRequest) -> PeerResponse {
        guard request.method == "GET" else { return .methodNotAllowed("GET") }
        return keeper?.standing.map { .json(200, $0.encoded) } ?? .notFound
    }

    func respond(toJoin posted: PeerRequest, _ reply: PeerReply) {
        guard posted.method == "POST" else { return reply(.methodNotAllowed("POST")) }
        guard state.identity.isNamed(in: posted.headers) else { return reply(.text(412, "cluster ID mismatch")) }
        guard let request = JoinRequest(decoding: posted.body) else { return reply(.text(400, "error unmarshalling request")) }
        keeper?.joins.respond(to: request) { reply(.json(200, $0.encoded)) }
    }

    func removeOlderCopies() {
        peerComponents?.pool.submit { [files, logger] state in
            guard case .active = state else { return }
            logger.write(olderCopies: Result { () throws(FileError) in try files.removeOlderCopies() })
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

// Carries out the steps of `MemberStart`. Blocks, so it must not be used on an event loop.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import NIOCore

extension EtcdServer {
    func startMember(_ setup: HostSetup) throws -> NIOLoopBound<MemberHost> {
        let waiting: WaitingPorts = setup.clients.waiting
        let files: MemberDirectory = MemberDirectory(configuration.layout, POSIXFileSystem())
        let start: MemberStart = MemberStart(BootstrapSettings(configuration, setup.authenticator), setup.flags, files, waiting.answers)
        let client: NIOLoopBound<PeerHTTPClient> = try peerClient(setup.peerTLS)
        let host: ServerStartHost = ServerStartHost(
            server: self, setup: setup, start: start, client: client, backup: EarlierBackup(configuration))
        defer {
            host.backup.end()
            waiting.returnPeerPorts()
            _ = try? loop.submit { client.value.stop() }.wait()
        }
        var result: StartStepResult = .nothing
        while true {
            switch try start.next(after: result, host) {
            case .running(let member): return member
            case .waiting(let wait): result = try carryOut(wait, waiting, client)
            }
        }
    }

    private func carryOut(_ wait: StartWait, _ waiting: WaitingPorts, _ client: NIOLoopBound<PeerHTTPClient>) throws -> StartStepResult {
        if callbacks.isCancelled() { throw CancellationError() }
        // The members that this one asks may be waiting for its answer, too.
        let withheld: [EndpointURL] = configuration.listen.withheldPeerURLs
        if case .ask(let targets) = wait, !targets.isEmpty, !withheld.isEmpty, boundPeerURLs != withheld {
            waiting.returnPeerPorts()
            try bindPeers(withheld)
        }
        waiting.takePeerPorts(peerPorts)
        if case .check = wait {} else { waiting.takeClientPorts() }
        switch wait {
        case .check(let targets):
            defer { waiting.returnPeerPorts() }
            return .standings(try call(client) { $0.standings(of: targets, $1) })
        case .ask(let targets): return .standings(try call(client) { $0.standings(of: targets, $1) })
        case .send(let request, let voter, let cluster): return .answer(try call(client) { $0.send(request, to: voter, of: cluster, $1) })
        case .pause(let time):
            sleepThread(time)
            return .nothing
        }
    }

    /// Runs `body` on the event loop, and waits for the value that it passes on.
    private func call<Value: Sendable>(
        _ client: NIOLoopBound<PeerHTTPClient>, _ body: @escaping @Sendable (JoinClient, @escaping (Value) -> Void) -> Void
    ) throws -> Value {
        let (promise, raft): (EventLoopPromise<Value>, RaftConfiguration) = (loop.makePromise(of: Value.self), configuration.raft)
        loop.execute { body(JoinClient(client.value, raft)) { promise.succeed($0) } }
        return try promise.futureResult.wait()
    }
}

private struct ServerStartHost: StartHost {
    let server: EtcdServer
    let setup: HostSetup
    let start: MemberStart
    let client: NIOLoopBound<PeerHTTPClient>
    let backup: EarlierBackup

    private var configuration: ServerConfiguration { server.configuration }
    private var logger: ServerLogger { server.logger }

    var now: Instant { MemberHost.now() }
    var circumstances: Circumstances { Circumstances(configuration) }
    func room() -> DiskRoom? { WriteReserve.roomForNewMember(in: configuration.layout) }
    func randomNumber(in range: ClosedRange<UInt64>) -> UInt64 { .random(in: range) }
    func firstCluster() throws -> FirstCluster { try server.lookUpCluster(client) }
    func report(_ notice: StartNotice) { logger.write(notice) }

    func bootstrap(_ settings: BootstrapSettings) throws -> StartOutcome<NIOLoopBound<MemberHost>> {
        let outcome = try server.loop.submit { [setup, told = start.toldMembers] in try MemberHost.bootstrap(settings, setup, told: told) }
            .wait()
        if case .ready(let member) = outcome { server.member = member }
        return outcome
    }

    func listedMembers() throws -> [ListedMember] {
        if configuration.cluster.discovery.srvDomain.isEmpty {
            // With `new` and `existing`, the list is checked only at the first start.
            guard configuration.cluster.looksAfterMembers else { return try configuration.listedMembers().map(ListedMember.init) }
            return try configuration.checkedListedMembers(resolving: HostResolution(logger).resolved).map(ListedMember.init)
        }
        var recorded: ServerConfiguration = configuration
        recorded.cluster.initialCluster = try ServiceRecords.initialCluster(configuration).joined(separator: ",")
        return try recorded.listedMembers().map(ListedMember.init)
    }

    func earlierBackup(mayBeOld: Bool) -> BackupKnowledge { backup.knowledge(mayBeOld: mayBeOld) }
    func openBackup() throws -> BackupDirectory { try backup.open() }
}

extension JoinSettings {
    /// Reads the root password. A cluster that has opened needs none, so a problem counts only when the hash is needed.
    init(_ configuration: ServerConfiguration, _ authenticator: Authenticator) {
        let cluster: ClusterConfiguration = configuration.cluster
        self.init(
            local: ListedMember(name: configuration.name, peerURLs: configuration.listen.advertisePeerURLs.map(\.description)),
            token: cluster.initialClusterToken, traits: MemberTraits(cluster),
            electionTimeout: .milliseconds(configuration.raft.electionMilliseconds))
        (isAutomatic, mayFound) = (cluster.looksAfterMembers, [.auto, .new].contains(cluster.initialClusterState))
        (isReadReplica, usesRecords) = (cluster.isReadReplica, !cluster.discovery.srvDomain.isEmpty)
        (forcesNewCluster, restoresItself) = (cluster.forceNewCluster, configuration.backup.restoresItself)
        noBootstrapReason = cluster.noBootstrapReason.isEmpty ? nil : cluster.noBootstrapReason
        writesBackups = configuration.backup.isEnabled
        (listsOthers, trustsPeers) = (configuration.listsOthers, configuration.trustsPeers)
        if cluster.rootPasswordFile.isEmpty { return }
        let password: Result<String, RootPasswordProblem> = Result {
            try RootPassword.read(cluster.rootPasswordFile) { try POSIXFileSystem().read($0) }
        }.mapError { RootPasswordProblem("\($0)") }
        rootPassword = { password.flatMap { authenticator.hash($0).mapError { RootPasswordProblem($0.message) } } }
    }
}

extension ListedMember {
    init(_ member: InitialMember) { self.init(name: member.name, peerURLs: member.peerURLs.map(\.description)) }
}

extension ServerLogger {
    fileprivate func write(_ notice: StartNotice) {
        switch notice {
        case .evicted(let path):
            warn(
                "this member was removed before its promotion, or replaced while its data were away; set its data aside, to join again",
                [.string("path", path)])
        case .forceIgnored:
            warn("--force-new-cluster is ignored, because the last start had it, too; remove it. It acts again after a start without it")
        case .removalWithdrawn: warn("too few voters still list this member as removed; starting with its data")
        case .waitsForVoters(let finding, let reason):
            warn(LogDoubt.problem, [.error(finding.cause), .string("reason", reason)] + finding.fields)
        case .doubtSettled(let cause): warn("\(LogDoubt.problem); it votes for no log that is older than the voters'", [.error(cause)])
        case .staysOut(let reason): warn("this member was removed, and stays out", [.string("reason", reason)])
        case .logDamaged(let damage): error("the log is damaged; it is set aside when the others have a quorum", [.error(damage)])
        case .setAside(let path, let damage): warn("set the damaged data aside", [.string("path", path), .error(damage)])
        case .waitsToJoin(let reason, let finding, let isWarning):
            log(isWarning ? .warn : .info, "waiting to join a cluster", [.string("reason", reason)] + (finding?.fields ?? []))
        case .founds(let voters): info("founding a new cluster", [.int("voters-awaited", voters)])
        case .restores: info("restoring the cluster from the backup")
        case .restored(let history, let revision):
            warn(
                "restored the cluster from the backup; writes that had not reached it are lost",
                [.string("history", history), .int("revision", revision)])
        case .joined(let cluster, let id):
            info(
                "joined the cluster as a learner",
                [.string("cluster-id", hexadecimal(cluster)), .string("local-member-id", hexadecimal(id))])
        }
    }
}

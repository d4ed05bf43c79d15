// Carries out the steps of `AutomaticStart`. Blocks, so it must not be used on an event loop.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMessages
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import NIOCore

extension EtcdServer {
    /// - Parameters:
    ///   - settings: gets the cluster that a new log belongs to.
    ///   - bootstrap: reads or creates the data.
    func startAutomatically<Running>(
        _ settings: inout BootstrapSettings, _ flags: JoinSettings, _ waiting: WaitingPorts, _ tls: NIOLoopBound<PeerTLS>,
        bootstrap: @escaping (BootstrapSettings) throws -> Running
    ) throws -> Running {
        let start: AutomaticStart = AutomaticStart(
            settings, flags, MemberDirectory(configuration.layout, POSIXFileSystem()), waiting.answers)
        let host: ServerStartHost<Running> = ServerStartHost(
            configuration: configuration, logger: logger, backup: EarlierBackup(configuration), run: bootstrap)
        let client: NIOLoopBound<PeerHTTPClient> = try peerClient(tls)
        defer {
            settings = start.settings
            host.backup.end()
            waiting.returnPeerPorts()
            _ = try? loop.submit { client.value.stop() }.wait()
        }
        var result: StartStepResult = .nothing
        while true {
            let step: StartStep<Running> = try start.next(after: result, host)
            if case .running(let running) = step { return running }
            waiting.takePeerPorts()
            if case .check(let targets) = step {
                result = .standings(try call(client) { $0.standings(of: targets, $1) })
                waiting.returnPeerPorts()
                continue
            }
            waiting.takeClientPorts()
            result = .nothing
            switch step {
            case .ask(let targets): result = .standings(try call(client) { $0.standings(of: targets, $1) })
            case .send(let request, let voter, let cluster):
                result = .answer(try call(client) { $0.send(request, to: voter, of: cluster, $1) })
            case .pause(let time): sleepThread(time)
            case .running, .check: break
            }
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

private struct ServerStartHost<Running>: StartHost {
    let configuration: ServerConfiguration
    let logger: ServerLogger
    let backup: EarlierBackup
    let run: (BootstrapSettings) throws -> Running

    var now: Instant { MemberHost.now() }
    var circumstances: Circumstances { Circumstances(configuration) }
    func room() -> DiskRoom? { WriteReserve.roomForNewMember(in: configuration.layout) }
    func randomNumber(in range: ClosedRange<UInt64>) -> UInt64 { .random(in: range) }
    func bootstrap(_ settings: BootstrapSettings) throws -> Running { try run(settings) }
    func report(_ notice: StartNotice) { logger.write(notice) }

    func listedMembers() throws -> [ListedMember] {
        if configuration.cluster.discovery.srvDomain.isEmpty {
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
        (isAutomatic, mayFound) = (cluster.looksAfterMembers, cluster.initialClusterState == .auto)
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
        case .restored(let history, let revision, let raised):
            warn(
                "restored the cluster from the backup; writes that had not reached it are lost",
                [.string("history", history), .int("revision", revision), .int("new-revision", raised)])
        case .joined(let cluster, let id):
            info(
                "joined the cluster as a learner",
                [.string("cluster-id", hexadecimal(cluster)), .string("local-member-id", hexadecimal(id))])
        }
    }
}

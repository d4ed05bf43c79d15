// The start of a member with `--initial-cluster-state=auto` or `join`. With sound data it starts as any other. Otherwise it waits here
// until `ClusterSearch` lets it found or join a cluster. Blocks, so it must not be used on an event loop.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import NIOCore

final class AutomaticStart {
    /// The pause between two rounds of questions. It is short at first, because the others usually start at the same time.
    private static let pauses = (first: Duration.milliseconds(400), later: Duration.seconds(1), after: Duration.seconds(30))

    private let server: EtcdServer
    private let waiting: WaitingPorts
    private let tls: NIOLoopBound<PeerTLS>
    private let files: MemberFiles
    private var repeats = RepeatFilter()
    private var configuration: ServerConfiguration { server.configuration }
    private var logger: ServerLogger { server.logger }

    init(_ server: EtcdServer, _ waiting: WaitingPorts, _ tls: NIOLoopBound<PeerTLS>) {
        self.server = server
        self.waiting = waiting
        self.tls = tls
        files = MemberFiles(server.configuration.layout, POSIXFileSystem())
    }

    /// - Parameters:
    ///   - settings: gets the cluster that a new log belongs to.
    ///   - policy: what the voters' answers mean for a log in doubt; nil before they are asked.
    ///   - bootstrap: reads or creates the data.
    func enter<Host>(_ settings: inout BootstrapSettings, policy: DoubtPolicy? = nil, bootstrap: (BootstrapSettings) throws -> Host) throws
        -> Host
    {
        defer { waiting.returnPeerPorts() }
        func didSetAside(_ path: String) {
            logger.warn("this member was removed before its promotion; set its data aside, to join again", [.string("path", path)])
        }
        var restart = settings
        restart.doubtPolicy = policy ?? (configuration.cluster.isReadReplica ? .askAsVoter : .ask)
        switch try files.start(restart, didSetAside: didSetAside, bootstrap: bootstrap) {
        case .inDoubt(let log): return try enter(&settings, policy: try askVoters(about: log), bootstrap: bootstrap)
        case .running(let host): return host
        case .searching(let damage): try search(&settings, damage: damage)
        case .stayingOut:
            try stayOut()
            try search(&settings, damage: nil)
        }
        return try bootstrap(settings)
    }

    private func askVoters(about log: DoubtfulLog) throws -> DoubtPolicy {
        var doubt = LogDoubt(
            log, name: configuration.name, traits: MemberTraits(configuration.cluster),
            electionTimeout: .milliseconds(configuration.raft.electionMilliseconds), now: MemberHost.now())
        let (message, finding) = ("the log may lack entries that this member has acknowledged", LogDoubt.finding(log.cause))
        waiting.answer(with: doubt.standing)
        defer { waiting.answer(with: nil) }
        waiting.takePeerPorts()
        waiting.takeClientPorts()
        let client = try server.peerClient(tls)
        defer { _ = try? server.loop.submit { client.value.stop() }.wait() }
        while true {
            let targets = doubt.targets
            let round: StandingRound = try call(client) { $0.standings(of: targets, $1) }
            switch doubt.decide(round.answers, now: MemberHost.now()) {
            case .start(let policy):
                if policy != .ignore { logger.warn("\(message); it votes for no log that is older than the voters'", [.error(log.cause)]) }
                waiting.explain("waiting for a leader")
                return policy
            case .wait(let text):
                let failures = round.failures(of: targets), reason = failures.isEmpty ? text : "\(text) (\(failures))"
                waiting.explain("\(message): \(log.cause); \(reason); \(finding.remedy.line)")
                if repeats.admits(reason, now: MemberHost.now()) {
                    logger.warn(message, [.error(log.cause), .string("reason", reason)] + finding.fields)
                }
            }
            sleepThread(Self.pauses.first)
        }
    }

    /// Returns when the operator has deleted the data.
    private func stayOut() throws {
        let reason =
            "this member was removed, and stays out as long as it has its data; delete \(configuration.memberDirectory) to let it join"
        waiting.answer(
            with: Standing(name: configuration.name, number: 0, holding: .removedMember, traits: MemberTraits(configuration.cluster)))
        defer { waiting.answer(with: nil) }
        waiting.explain(reason)
        waiting.takePeerPorts()
        waiting.takeClientPorts()
        while try !files.areDeleted() {
            if repeats.admits(reason, now: MemberHost.now()) {
                logger.warn("this member was removed, and stays out", [.string("reason", reason)])
            }
            sleepThread(Self.pauses.later)
        }
        try POSIXFileSystem().createDirectory(configuration.dataDirectory, mode: 0o700)
    }

    // MARK: The search

    private func search(_ settings: inout BootstrapSettings, damage: String?) throws {
        var damage = damage
        if let damage { logger.error("the log is damaged; it is set aside when the others have a quorum", [.error(damage)]) }
        let begun = MemberHost.now()
        var initial = try searchSettings()
        initial.hasDamagedLog = damage != nil
        waiting.withSearch { $0 = ClusterSearch(initial, number: Self.randomNumber(), now: begun) }
        defer { waiting.withSearch { $0 = nil } }
        waiting.takePeerPorts()
        waiting.takeClientPorts()
        let client = try server.peerClient(tls)
        defer { _ = try? server.loop.submit { client.value.stop() }.wait() }
        while true {
            let (step, failures) = try askAround(client)
            var reason: String
            switch step {
            case .found(let gate): return try found(gate, initial.local, &settings)
            case .wait(let text): reason = failures.isEmpty ? text : "\(text) (\(failures))"
            case .ask(let voter, let cluster, let request):
                let answer: JoinAnswer? = try call(client) { $0.send(request, to: voter, of: cluster, $1) }
                waiting.withSearch { $0?.answered(answer, freshNumber: Self.randomNumber()) }
                switch answer {
                case .granted(let members):
                    guard let found = damage.take() else {
                        return try join(ExistingCluster(id: cluster, members: members, localID: request.number), &settings)
                    }
                    try setAside(found)
                    continue
                case .refused(let text): reason = "\(voter.label) \(text)"
                case .removed: reason = "\(voter.label) has removed this member's place; asking again"
                case nil: reason = "waiting for an answer from \(voter.label)"
                }
            }
            if let damage { reason += "; the log of this member is damaged: \(damage)" }
            waiting.explain(reason)
            let now = MemberHost.now()
            if repeats.admits(reason, now: now) { logger.warn("waiting to join a cluster", [.string("reason", reason)]) }
            sleepThread(now - begun < Self.pauses.after ? Self.pauses.first : Self.pauses.later)
        }
    }

    /// One round of questions.
    /// - Returns: what follows, and why members did not answer.
    private func askAround(_ client: NIOLoopBound<PeerHTTPClient>) throws -> (ClusterSearch.Step, failures: String) {
        if !configuration.cluster.discovery.srvDomain.isEmpty {
            // The records change while members start.
            do {
                let listed = try recordedMembers()
                waiting.withSearch { $0?.settings.listed = listed }
            } catch {
                return (.wait("waiting for the SRV records"), "\(error)")
            }
        }
        let targets = waiting.withSearch { $0?.targets ?? [] }
        let round: StandingRound = try call(client) { $0.standings(of: targets, $1) }
        let room = WriteReserve.roomForNewMember(in: configuration.layout)
        let step = waiting.withSearch { search in
            search?.settings.room = room
            let step = search?.decide(round.answers, now: MemberHost.now())
            if case .found = step { search = nil }
            return step
        }
        guard let step else { preconditionFailure("the search has ended") }
        return (step, round.failures(of: targets))
    }

    /// Runs `body` on the event loop, and waits for the value that it passes on.
    private func call<Value: Sendable>(
        _ client: NIOLoopBound<PeerHTTPClient>, _ body: @escaping @Sendable (JoinClient, @escaping (Value) -> Void) -> Void
    ) throws -> Value {
        let (promise, raft) = (server.loop.makePromise(of: Value.self), configuration.raft)
        server.loop.execute { body(JoinClient(client.value, raft)) { promise.succeed($0) } }
        return try promise.futureResult.wait()
    }

    /// Raft has no member 0, and uses the two highest IDs itself.
    private static func randomNumber() -> UInt64 { .random(in: 1...UInt64.max - 2) }

    // MARK: Its ends

    private func found(_ gate: FounderGate, _ local: ListedMember, _ settings: inout BootstrapSettings) throws {
        logger.info("founding a new cluster", [.int("voters-awaited", gate.votersAwaited)])
        try files.write(.founder(votersAwaited: gate.votersAwaited))
        settings.isNewCluster = true
        settings.initialMembers = [(local.name, local.peerURLs)]
        settings.token = hexadecimal(Self.randomNumber()) + hexadecimal(Self.randomNumber())
    }

    private func join(_ cluster: ExistingCluster, _ settings: inout BootstrapSettings) throws {
        waiting.withSearch { $0 = nil }
        waiting.explain("catching up with the cluster \(hexadecimal(cluster.id)) as a learner")
        try files.write(.learner)
        logger.info(
            "joined the cluster as a learner",
            [.string("cluster-id", hexadecimal(cluster.id)), .string("local-member-id", hexadecimal(cluster.localID))])
        settings.existingCluster = cluster
    }

    private func setAside(_ damage: String) throws {
        let path = try files.setAside(as: .damaged(reason: damage))
        logger.warn("set the damaged data aside", [.string("path", path), .error(damage)])
        waiting.withSearch { search in
            search?.settings.hasDamagedLog = false
            search?.settings.obstacle = Standing.obstacle(ofCopy: path)
        }
    }

    // MARK: Settings

    private func searchSettings() throws -> ClusterSearch.Settings {
        let cluster = configuration.cluster
        let isGiven = cluster.discovery.srvDomain.isEmpty
        let listed =
            isGiven ? try configuration.checkedListedMembers(resolving: HostResolution(logger).resolved).map(ListedMember.init) : []
        let advertised = ListedMember(name: configuration.name, peerURLs: configuration.listen.advertisePeerURLs.map(\.description))
        var settings = ClusterSearch.Settings(
            local: listed.first { $0.name == configuration.name } ?? advertised, listed: listed,
            mayFound: isGiven && cluster.initialClusterState == .auto && !cluster.isReadReplica, token: cluster.initialClusterToken,
            traits: MemberTraits(cluster), electionTimeout: .milliseconds(configuration.raft.electionMilliseconds))
        settings.obstacle = try files.newestCopy().map(Standing.obstacle(ofCopy:)) ?? backupObstacle()
        return settings
    }

    private func recordedMembers() throws -> [ListedMember] {
        var recorded = configuration
        recorded.cluster.initialCluster = try ServiceRecords.initialCluster(configuration).joined(separator: ",")
        return try recorded.listedMembers().map(ListedMember.init)
    }

    /// A backup with a client's write shows that this is no first start. So may one that cannot be read.
    private func backupObstacle() -> String? {
        let backup = configuration.backup
        guard backup.isEnabled else { return nil }
        let advice =
            "restore it with `etcdutl snapshot restore --from=\(backup.directory)`, or to start empty, move the files of \(backup.directory) away and start the member again"
        do {
            let disk = POSIXFileSystem()
            guard try disk.exists(backup.directory) else { return nil }
            let key = try backup.keyFile.isEmpty ? nil : BackupKey(contents: disk.read(backup.keyFile), path: backup.keyFile, salt: { [] })
            let catalog = try BackupDirectory(backup.directory, fileSystem: disk, key: key).catalog()
            let hasWrite = catalog.chains.contains { $0.end.mark.revision > 1 }
            guard hasWrite || !catalog.damaged.isEmpty || catalog.chains.isEmpty && !catalog.snapshotFiles.isEmpty else { return nil }
            return "has a backup of an earlier cluster in \(backup.directory); \(advice)"
        } catch {
            return "may have a backup of an earlier cluster, but cannot read it (\(error)); \(advice)"
        }
    }
}

extension Standing {
    static func obstacle(ofCopy path: String) -> String {
        "has data of an earlier cluster in \(path); restore a backup, or to start empty, move that directory away and start the member again"
    }
}

extension ListedMember {
    init(_ member: InitialMember) { self.init(name: member.name, peerURLs: member.peerURLs.map(\.description)) }
    init(_ member: ClusterMember) { self.init(name: member.name, peerURLs: member.peerURLs) }
}

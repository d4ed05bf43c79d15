// `EtcdServer` runs one member: it prepares the data directory, finds the cluster, opens the ports, and stops everything in
// order.

import Dispatch
import EtcdAdmission
import EtcdBBolt
import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdHTTP2
import EtcdHTTPClient
import EtcdListener
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdProfiling
import EtcdReplica
package import EtcdServerConfiguration
package import EtcdServerLog
import EtcdThreads
import EtcdTraceExport
import EtcdTransportSecurity
import EtcdWAL
import FoundationEssentials
import NIOCore
import NIOPosix

/// The reason why a member did not start.
package struct ServerStartError: Error, CustomStringConvertible {
    package let description: String
    /// The message of the log line with which the process ends.
    package var message = "discovery failed"
    /// Further fields of that line, which is often the only one that an operator sees.
    package var fields: [LogField] = []
}

package final class EtcdServer {
    let configuration: ServerConfiguration
    let logger: ServerLogger
    private let group: MultiThreadedEventLoopGroup
    let loop: any EventLoop
    private(set) var member: NIOLoopBound<MemberHost>?
    private var clientLoops: ClientLoops?
    /// The ports for clients and for metrics.
    var clientPorts: [ClientPort] = []
    var peerPorts: [(listener: Listener, isSecure: Bool)] = []
    /// The certificate files of the ports that use TLS.
    var watchedCertificates: [WatchedCertificate] = []
    private let callbacks: ServerCallbacks
    /// Signalled when the cluster has a leader, and when the server stops.
    private let ready = DispatchSemaphore(value: 0)
    private let isStopped = Flag()
    /// The local address of connections to other members; nil lets the system choose one.
    private var peerAddress: SocketAddress?
    private var exporter: TraceExporter?
    /// How long a stopping member waits for the collector to take the last spans.
    private static let lastSpansTimeout: Duration = .seconds(2)

    package init(configuration: ServerConfiguration, logger: ServerLogger, callbacks: ServerCallbacks = ServerCallbacks()) {
        self.configuration = configuration
        self.logger = logger
        self.callbacks = callbacks
        FreeMemory.configure(memoryBytes: configuration.requests.memory.sizingBytes)
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        loop = group.next()
        loop.execute { nameThread("etcd-member") }
    }

    /// Starts the member. It serves clients once the cluster has a leader, which may have to wait for other members.
    package func start() throws {
        // As in etcd, an empty directory has no log. The operator may have made it for `--wal-dir`.
        let isInitialized = (try? WALDirectory.holdsLog(POSIXFileSystem(), configuration.effectiveWALDirectory)) ?? false
        try checkDataDirectory()
        if !isInitialized, let refusal = configuration.refusalOfNewClusterWithoutPassword {
            throw ServerStartError(description: refusal, message: "failed to verify flags")
        }
        let directoryType = try prepareDataDirectory()
        logger.keepFree(DiskReserve.memberLog(configuration))
        logger.info(
            directoryType == "empty" ? "Initialize and start etcd server" : "server has already been initialized",
            [.string("data-dir", configuration.dataDirectory), .string("dir-type", directoryType)])
        let listen = configuration.listen
        logger.info("configuring peer listeners", [.strings("listen-peer-urls", listen.peerURLs.map(\.description))])
        let peerTLS = try loggingFailure { try self.peerTLS() }
        try checkSettings()
        if configuration.cluster.looksAfterMembers, callbacks.startsOver == nil {
            throw ServerStartError(description: "an embedded member cannot use --initial-cluster-state=auto or join")
        }
        let descriptors = DescriptorBudget.raisingProcessLimit(eventLoops: configuration.requests.clientLoops + 1)
        try bindPeers(listen.peerURLs)
        logger.info("configuring client listeners", [.strings("listen-client-urls", listen.clientURLs.map(\.description))])
        let clientTLS = try clientTLSSettings()
        try bindClients(clientTLS)
        let exporter = try traceExporter()
        self.exporter = exporter
        if configuration.monitoring.enablePprof { logger.info("pprof is enabled", [.string("path", ProfilePages.path)]) }
        let localAddress = configuration.inferLocalAddress(logger)
        logger.info(
            "starting an etcd server",
            configuration.startFields(
                build: .init(gitSHA: "Not provided", processors: Processors.usable),
                memberInitialized: isInitialized, localAddress: localAddress))
        peerAddress = try? SocketAddress(ipAddress: localAddress, port: 0)

        let authenticator: Authenticator
        do {
            authenticator = try Authenticator(configuration, logger)
        } catch {
            throw ServerStartError(description: "\(error)")
        }
        let waitingPorts = try WaitingPorts(self, peerTLS, clientTLS, descriptors)
        let waiting = configuration.cluster.looksAfterMembers ? waitingPorts : nil
        let reports: StartReports? = callbacks.serving == nil ? StartReports(waitingPorts.answers, on: loop) : nil
        var settings = try loggingFailure { try bootstrapSettings(looksUpCluster: !isInitialized && waiting == nil, peerTLS) }
        settings.hashPassword = { password, salt in authenticator.hash(password, salt: salt) }
        let (ready, isStopped, callbacks) = (ready, isStopped, callbacks.startingOver)
        let (configuration, logger, loop) = (configuration, logger, loop)
        let (peerAddress, joinSettings) = (peerAddress, JoinSettings(configuration, authenticator))
        let bootstrap = { (chosen: BootstrapSettings) in
            try loop.submit {
                NIOLoopBound(try MemberHost.bootstrap(chosen, configuration, authenticator, logger, loop), eventLoop: loop)
            }.wait()
        }
        let bootstrapped = try loggingFailure {
            try waiting.map { try startAutomatically(&settings, joinSettings, $0, peerTLS, bootstrap: bootstrap) } ?? bootstrap(settings)
        }
        if !waitingPorts.hasClientPorts { waitingPorts.answers.explain("waiting for a leader") }
        let peerURLs = try loop.submit { bootstrapped.value.configuration.listen.peerURLs }.wait()
        if peerURLs != listen.peerURLs { try bindPeers(peerURLs) }
        let (joined, certificates) = (settings.existingCluster, watchedCertificates)
        member = try loop.submit {
            let member = bootstrapped.value
            member.callbacks = callbacks
            member.start()
            member.startPeers(tls: peerTLS.value, from: peerAddress, remotes: joined?.members ?? [])
            let keeper = try member.startKeeper(joinSettings, waiting)
            member.findingMonitor = FindingMonitor(member, certificates)
            member.findingMonitor?.run()
            member.schedule.every(FindingMonitor.interval) { member.findingMonitor?.run() }
            member.whenReady = { [weak member] in
                keeper.afterGate { [weak member] in
                    // Only now has the member applied its whole log, which may enable authentication.
                    if let member, !member.state.isAuthEnabled, let refusal = configuration.refusalOfDataWithoutPassword {
                        return member.fail(refusal)
                    }
                    member?.log.warnOfUnusedPassword()
                    ready.signal()
                }
            }
            return NIOLoopBound(member, eventLoop: loop)
        }.wait()
        if isInitialized, joined == nil, configuration.featureGates.isEnabled(.initialCorruptCheck) { try checkInitially() }
        let peerAddresses = peerPorts.map(\.listener.address.hostAndPort)
        _ = try loop.submit { [member] in
            guard let member = member?.value else { return }
            member.log.announce(peerAddresses: peerAddresses)
            // The first iteration applies the configuration. A single voter can then campaign at once, because it needs no
            // other votes.
            member.iterate()
            if member.membership.voters.map(\.id) == [member.memberID] {
                member.iterate(.campaign)
            }
            member.advanceTicks()
            member.defragmentAtStart()
        }.wait()
        acceptPeers(limit: descriptors.peerLimit())
        let service = ClientService(
            ports: clientPorts,
            connections: try ClientConnections(
                try startClientLoops(), clientTLS, memoryBytes: configuration.requests.memory.sizingBytes, logger),
            descriptors: descriptors, configuration: configuration, logger: logger, whenServing: callbacks.serving)
        // `WaitingPorts` answers until the member serves clients, because only it can say what the member waits for.
        let hasWaited = waitingPorts.hasClientPorts
        if !hasWaited { service.serveMetrics() }
        // No later step can fail. Otherwise the process could end while `--backup-command` runs.
        _ = try loop.submit { [member] in
            member?.value.whileStuck = waitingPorts.explain(_:)
            try member?.value.startBackups()
        }.wait()
        startThread {
            ready.wait()
            if isStopped.isSet { return }
            reports?.end()
            waitingPorts.returnClientPorts()
            if hasWaited { service.serveMetrics() }
            service.begin()
        }
    }

    private func startClientLoops() throws -> ClientLoops {
        guard let member else { preconditionFailure("the member starts before the event loops of its clients") }
        let (inbox, tracer) = try loop.submit { [exporter] in
            (member.value.threads.inbox, member.value.makeTracer(exporter))
        }.wait()
        let loop = loop
        let clients = try ClientLoops(
            configuration, logger, tracer: tracer, post: { number, events in inbox.post(.clients(loop: number, events)) },
            metrics: { eventLoop in Self.metricsPage(member, loop, on: eventLoop) })
        clientLoops = clients
        try loop.submit {
            member.value.clientLoops = clients
            member.value.startRefusalWarnings()
        }.wait()
        if configuration.monitoring.enableStatusPage { try Self.serveStatusPage(member, loop, clients) }
        return clients
    }

    /// Makes the page of `/metrics`. The member and the clients' event loops only copy their counters; `eventLoop` writes the
    /// text.
    private static func metricsPage(
        _ member: NIOLoopBound<MemberHost>, _ loop: any EventLoop, on eventLoop: any EventLoop
    ) -> EventLoopFuture<String> {
        loop.submit { (MetricsPageData(member.value), member.value.clientLoops) }.hop(to: eventLoop).flatMap { data, clients in
            guard let clients else { return eventLoop.makeSucceededFuture("") }
            return clients.counts(on: eventLoop).map { data.page($0) }
        }
    }

    private func checkInitially() throws {
        guard let member else { return }
        let promise = loop.makePromise(of: InitialRefusal?.self)
        loop.execute {
            let host = member.value
            guard !host.lifecycle.ignoresEvents, let corruption = host.peerComponents?.corruption else {
                return promise.succeed(nil)
            }
            // After a failure, the member handles no events, and the check would never end. The program then stops the member.
            let failed = host.callbacks.failed
            host.callbacks.failed = { reason in
                failed(reason)
                promise.succeed(nil)
            }
            corruption.checkInitially { promise.succeed($0) }
        }
        guard let finding = try promise.futureResult.wait()?.finding(Circumstances(configuration)) else { return }
        logger.error("checkInitialHashKV failed", [.error(finding.cause)] + finding.fields)
        throw ServerStartError(description: finding.cause, fields: finding.fields)
    }

    /// Finishes the calls in progress, makes all data durable and closes the files.
    /// - Parameters:
    ///   - handsOver: whether to transfer leadership to another member first; false for a member that was removed.
    ///   - processGoesOn: whether to wait for reads of the whole database, which end with the process otherwise.
    ///   - closesLog: false if the next server uses the same logger.
    package func stop(handsOver: Bool = true, processGoesOn: Bool = false, closesLog: Bool = true) {
        let fields: [LogField] = [
            .string("name", configuration.name), .string("data-dir", configuration.dataDirectory),
            .strings("advertise-peer-urls", configuration.listen.advertisePeerURLs.map(\.description)),
            .strings("advertise-client-urls", configuration.listen.advertiseClientURLs.map(\.description)),
        ]
        logger.info("closing etcd server", fields)
        if handsOver { finish { $0.handOver($1) } }
        for port in clientPorts { port.listener.close() }
        finish { $0.drain($1) }
        finishBackups()
        for port in peerPorts { port.listener.close() }
        if let member {
            _ = try? loop.submit { member.value.beginStop() }.wait()
            clientLoops?.shutDown()
            _ = try? loop.submit { member.value.finishStop(waitsForJobs: processGoesOn) }.wait()
        }
        exporter?.stop(within: Self.lastSpansTimeout)
        logger.info("closed etcd server", fields)
        if closesLog { logger.close() }
    }

    /// Ends the threads that `stop` leaves running. Only needed if the process goes on.
    package func endThreads() {
        isStopped.set()
        ready.signal()
        // The member's event loop is the last, because the others pass work to it.
        clientLoops?.endThreads()
        _ = try? loop.submit { [member] in member?.value.release() }.wait()
        try? group.syncShutdownGracefully()
    }

    /// Runs `step` on the member's event loop, and waits until `step` calls the closure that is passed to it.
    private func finish(_ step: @escaping @Sendable (MemberHost, @escaping @Sendable () -> Void) -> Void) {
        guard let member else { return }
        let done = DispatchSemaphore(value: 0)
        loop.execute { step(member.value) { done.signal() } }
        done.wait()
    }

    // MARK: Directory

    private func prepareDataDirectory() throws -> String {
        do throws(FileError) {
            return try openDataDirectory()
        } catch {
            let failure = DataDirectoryError(cause: error)
            if let advice = failure.advice(for: configuration.dataDirectory) {
                logger.warn(advice, [.string("data-dir", configuration.dataDirectory)])
            }
            throw failure
        }
    }

    private func openDataDirectory() throws(FileError) -> String {
        let fileSystem = POSIXFileSystem()
        let path = configuration.dataDirectory
        var type = "empty"
        if let status = try fileSystem.status(path) {
            if status.mode & 0o077 != 0 {
                logger.warn(
                    "check file permission",
                    [
                        .error(
                            "directory \"\(path)\" exist, but the permission is \(String(status.mode, radix: 8)). "
                                + "The recommended permission is \"-rwx------\" to prevent possible unprivileged access to the data")
                    ])
            }
            if try fileSystem.list(path).contains(DataDirectory.memberName) { type = "member" }
        } else {
            try fileSystem.createDirectory(path, mode: 0o700)
            try fileSystem.syncDirectory(parentDirectory(of: path))
        }
        let probe = path + "/.touch"
        let file = try fileSystem.open(probe, OpenOptions(write: true, create: true))
        file.close()
        try fileSystem.remove(probe)
        return type
    }

    private func bootstrapSettings(looksUpCluster: Bool, _ tls: NIOLoopBound<PeerTLS>) throws -> BootstrapSettings {
        let (initial, existing, token) = looksUpCluster ? try lookUpCluster(tls) : ([], nil, "")
        if looksUpCluster { try configuration.checkReadReplica(joining: existing) }
        let members = initial.map { (name: $0.name, peerURLs: $0.peerURLs.map(\.description)) }
        let raft = configuration.raft
        // The shortest time to live of a lease is one and a half election timeouts, in ticks rounded down, and then in seconds rounded up.
        let minimumTTL = (Int64(3 * raft.electionTicks / 2) * Int64(raft.heartbeatMilliseconds) + 999) / 1000
        var settings = BootstrapSettings(
            name: configuration.name, directory: configuration.layout,
            initialMembers: members, token: token,
            isNewCluster: configuration.cluster.initialClusterState == .new,
            forcesNewCluster: configuration.cluster.forceNewCluster, electionTicks: raft.electionTicks, preVote: raft.preVote,
            snapshotCount: raft.effectiveSnapshotCount, catchUpEntries: raft.effectiveCatchUpEntries,
            quotaBytes: UInt64(max(0, configuration.storage.effectiveQuotaBytes ?? 0)),
            learnersMax: Int(configuration.cluster.maxLearners), minimumLeaseTTL: minimumTTL,
            seed: .random(in: 0...UInt64.max), unsafeNoSync: configuration.storage.unsafeNoFsync)
        settings.existingCluster = existing
        settings.lostVoters = configuration.cluster.lostVoters ?? []
        settings.pools = configuration.requests.pools
        let gates = configuration.featureGates
        if gates.isEnabled(.leaseCheckpoint) {
            settings.leaseCheckpointInterval = configuration.storage.effectiveLeaseCheckpointInterval
        }
        settings.repairsDatabase = configuration.storage.autoRepair
        settings.locksDatabaseMemory = configuration.storage.memoryLock
        // The search takes less than a second in smaller files. Larger files must not reach the quota because of it, and
        // defragmentation at the start needs to know the free space.
        let deferredMax = settings.quotaBytes == 0 ? .max : settings.quotaBytes / 100 * 80
        if configuration.storage.bootstrapDefragThresholdMegabytes == 0, deferredMax > 256 << 20 {
            settings.deferredSearchBytes = 256 << 20..<deferredMax
        }
        settings.databaseShrinking.freePercent = Int(clamping: configuration.storage.autoShrinkFreePercent)
        // The file should become small enough for the NOSPACE alarm to end.
        settings.databaseShrinking.urgentSizeBytes = settings.quotaBytes / 100 * configuration.storage.quotaAlarmClearPercent
        if settings.quotaBytes > 0 {
            // A file within a small quota never has as much free space as the usual limits ask for.
            settings.databaseShrinking.freeBytesMin = min(settings.databaseShrinking.freeBytesMin, settings.quotaBytes / 10)
            settings.databaseShrinking.movedBytesMax = min(
                settings.databaseShrinking.movedBytesMax, Int(clamping: settings.quotaBytes / 32))
        }
        settings.persistsLeaseCheckpoints = gates.isEnabled(.leaseCheckpointPersist)
        return settings
    }

    /// A client for requests to other members before this one runs. The caller must stop it.
    func peerClient(_ tls: NIOLoopBound<PeerTLS>) throws -> NIOLoopBound<PeerHTTPClient> {
        try loop.submit { [loop, peerAddress] in
            NIOLoopBound(
                PeerHTTPClient(eventLoop: loop, dialOptions: DialOptions(tls: tls.value, localAddress: peerAddress)), eventLoop: loop)
        }.wait()
    }

    /// The members with which a new log begins, and the existing cluster if this member joins one.
    private func lookUpCluster(
        _ tls: NIOLoopBound<PeerTLS>
    ) throws -> (members: [InitialMember], cluster: ExistingCluster?, token: String) {
        let loop = loop
        var configuration = configuration
        try findMembers(&configuration)
        let client = try peerClient(tls)
        defer { _ = try? loop.submit { client.value.stop() }.wait() }
        let lookup = ClusterLookup(client, loop, logger)
        let cluster = configuration.cluster
        let election = TimeAmount.milliseconds(Int64(configuration.raft.electionMilliseconds))
        switch cluster.initialClusterState {
        case .auto, .join: preconditionFailure("AutomaticStart finds the cluster")
        case .existing:
            let members = try configuration.checkedJoinMembers()
            return (
                members,
                try lookup.existingCluster(
                    members, name: configuration.name, learnersMax: Int(cluster.maxLearners),
                    requestTimeout: TimeAmount(configuration.raft.requestTimeout)),
                cluster.initialClusterToken
            )
        case .new:
            let hosts = HostResolution(logger)
            var members = try configuration.checkedBootstrapMembers(resolving: hosts.resolved)
            let urls = members.first { $0.name == configuration.name }?.peerURLs.map(\.description) ?? []
            let id = ClusterMember.identifier(peerURLs: urls, token: cluster.initialClusterToken)
            if members.count > 1,
                lookup.isBootstrapped(members, name: configuration.name, id: id, timeout: max(.seconds(1), election))
            {
                // The error has etcd's text, which does not say what is missing.
                logger.warn("the cluster knows this member, but it has no WAL", [.string("wal-dir", configuration.effectiveWALDirectory)])
                throw ServerStartError(description: "member \(hexadecimal(id)) has already been bootstrapped")
            }
            if !cluster.discovery.endpoints.isEmpty {
                logger.info("Bootstrapping cluster using v3 discovery.")
                let discoveryTLS = try discoveryClient(loop)
                defer { _ = try? loop.submit { discoveryTLS.value.stop() }.wait() }
                configuration.cluster.initialCluster = try ClusterDiscovery(
                    discoveryTLS,
                    loop,
                    cluster.discovery,
                    logger
                )
                .join(id, configuration.cluster.initialCluster)
                members = try configuration.checkedBootstrapMembers(resolving: hosts.resolved)
            }
            return (members, nil, cluster.initialClusterToken)
        }
    }

    /// Sets the initial cluster if a flag for discovery is set. With `--discovery-srv`, it has the members in the SRV records.
    /// With `--discovery-endpoints`, it has only this member until the others have registered.
    private func findMembers(_ configuration: inout ServerConfiguration) throws {
        let discovery = configuration.cluster.discovery
        if !discovery.endpoints.isEmpty {
            configuration.cluster.initialCluster = configuration.listen.advertisePeerURLs
                .map { "\(configuration.name)=\($0)" }.joined(separator: ",")
            configuration.cluster.initialClusterToken = discovery.token
        } else if !discovery.srvDomain.isEmpty {
            let nodes = try ServiceRecords.initialCluster(configuration)
            for node in nodes { logger.info("got bootstrap from DNS for etcd-server", [.string("node", node)]) }
            configuration.cluster.initialCluster = nodes.joined(separator: ",")
            if try !configuration.initialMembers().contains(where: { $0.name == configuration.name }) {
                throw ServerStartError(description: "cannot find local etcd member \"\(configuration.name)\" in SRV records")
            }
        }
    }

    private func discoveryClient(_ loop: any EventLoop) throws -> NIOLoopBound<PeerHTTPClient> {
        let discovery = configuration.cluster.discovery
        let settings = ClientTLSSettings(
            certificateFile: discovery.certFile, keyFile: discovery.keyFile, trustedCAFile: discovery.caCertFile,
            skipsVerification: discovery.insecureSkipTLSVerify)
        let dialTimeout = TimeAmount(discovery.dialTimeout)
        let keepAlive = KeepAlive(
            time: TimeAmount(discovery.keepAliveTime),
            timeout: TimeAmount(discovery.keepAliveTimeout)
        )
        return try loop.submit {
            let connecting = try ClientTLS(settings)
            let tls = PeerTLS(client: { host in [try connecting.handler(host: host)] }, server: { _ in })
            let dialOptions = DialOptions(timeout: dialTimeout, tls: tls, keepAlive: keepAlive)
            return NIOLoopBound(PeerHTTPClient(eventLoop: loop, dialOptions: dialOptions), eventLoop: loop)
        }.wait()
    }
}

extension TimeAmount {
    init(_ duration: GoDuration) {
        self = .nanoseconds(duration.nanoseconds)
    }
}

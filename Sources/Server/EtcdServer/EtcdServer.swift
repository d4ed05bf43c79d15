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
    /// What the start has made so far. `stop` ends these, also after a start that has failed.
    var member: NIOLoopBound<MemberHost>?
    private var clientLoops: ClientLoops?
    private var clients: ClientService?
    /// The ports for clients and for metrics.
    var clientPorts: [ClientPort] = []
    var peerPorts: [(listener: Listener, isSecure: Bool)] = []
    var boundPeerURLs: [EndpointURL] = []
    /// The certificate files of the ports that use TLS.
    var watchedCertificates: [WatchedCertificate] = []
    let callbacks: ServerCallbacks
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
        let setup: HostSetup = try prepare()
        let member: NIOLoopBound<MemberHost> = try loggingFailure { try startMember(setup) }
        let (peerURLs, hadLog) = try loop.submit { (member.value.configuration.listen.peerURLs, member.value.hadLog) }.wait()
        if peerURLs != boundPeerURLs { try bindPeers(peerURLs) }
        if hadLog, configuration.featureGates.isEnabled(.initialCorruptCheck) { try checkInitially(member) }
        let peerAddresses = peerPorts.map(\.listener.address.hostAndPort)
        try loop.submit { member.value.begin(peerAddresses: peerAddresses) }.wait()
        acceptPeers(limit: setup.clients.descriptors.peerLimit())
        if configuration.monitoring.enableStatusPage { try Self.serveStatusPage(member, loop, setup.clientLoops) }
        // No later step can fail. Otherwise the process could end while `--backup-command` runs.
        try loop.submit { try member.value.startBackups() }.wait()
        setup.clients.awaitReadiness()
    }

    /// Checks the settings and the directory, and binds all ports. A member that cannot serve must not create data or join a cluster.
    private func prepare() throws -> HostSetup {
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
        exporter = try traceExporter()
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
        return try makeSetup(authenticator, peerTLS, clientTLS, descriptors)
    }

    /// Starts the event loops of clients.
    private func makeSetup(
        _ authenticator: Authenticator, _ peerTLS: NIOLoopBound<PeerTLS>, _ clientTLS: TLSSettings?, _ descriptors: DescriptorBudget
    ) throws -> HostSetup {
        let link: HostLink = HostLink(loop)
        let loops: ClientLoops = try ClientLoops(
            configuration, logger, tracer: exporter.map { MemberHost.tracer($0, configuration) },
            post: { number, events in link.inbox.post(.clients(loop: number, events)) }, metrics: { link.metricsPage(on: $0) })
        clientLoops = loops
        let clients: ClientService = ClientService(
            self, try ClientConnections(loops, clientTLS, memoryBytes: configuration.requests.memory.sizingBytes, logger),
            try WaitingPorts(self, peerTLS, clientTLS, descriptors), descriptors)
        self.clients = clients
        return HostSetup(
            configuration: configuration, logger: logger, authenticator: authenticator, flags: JoinSettings(configuration, authenticator),
            callbacks: callbacks.startingOver, link: link, clientLoops: loops, clients: clients, peerTLS: peerTLS,
            peerAddress: peerAddress, certificates: watchedCertificates)
    }

    private func checkInitially(_ member: NIOLoopBound<MemberHost>) throws {
        let promise = loop.makePromise(of: InitialRefusal?.self)
        // After a failure, the member handles no events, and the check would never end. The program then stops the member.
        let watch: RepeatedTask = loop.scheduleRepeatedTask(initialDelay: .zero, delay: .milliseconds(50)) { _ in
            if member.value.lifecycle.ignoresEvents { promise.succeed(nil) }
        }
        defer { watch.cancel() }
        loop.execute {
            if !member.value.lifecycle.ignoresEvents { member.value.peerComponents?.corruption.checkInitially { promise.succeed($0) } }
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
        _ = try? loop.submit { [member] in member?.value.beginStop() }.wait()
        clientLoops?.shutDown()
        _ = try? loop.submit { [member] in member?.value.finishStop(waitsForJobs: processGoesOn) }.wait()
        exporter?.stop(within: Self.lastSpansTimeout)
        logger.info("closed etcd server", fields)
        if closesLog { logger.close() }
    }

    /// Ends the threads that `stop` leaves running. Only needed if the process goes on.
    package func endThreads() {
        clients?.endThread()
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

    /// A client for requests to other members before this one runs. The caller must stop it.
    func peerClient(_ tls: NIOLoopBound<PeerTLS>) throws -> NIOLoopBound<PeerHTTPClient> {
        try loop.submit { [loop, peerAddress] in
            NIOLoopBound(
                PeerHTTPClient(eventLoop: loop, dialOptions: DialOptions(tls: tls.value, localAddress: peerAddress)), eventLoop: loop)
        }.wait()
    }
}

extension TimeAmount {
    init(_ duration: GoDuration) {
        self = .nanoseconds(duration.nanoseconds)
    }
}

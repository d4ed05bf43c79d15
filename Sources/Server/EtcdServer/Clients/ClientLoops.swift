// The event loops of client connections. They handle TLS, HTTP, gRPC and JSON, and exchange batches of requests and responses
// with the member's thread, so that handling a client's bytes never delays Raft.

import Dispatch
import EtcdAccessLog
import EtcdAdmission
import EtcdBase
import EtcdClientListener
import EtcdGoCompatibility
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import EtcdMetrics
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import EtcdTracing
import NIOCore
import NIOPosix
import Synchronization

final class ClientLoops: Sendable {
    /// One event loop, and the objects that its connections share.
    struct Loop: Sendable {
        let eventLoop: any EventLoop
        let listener: NIOLoopBound<ClientListener>
        let handling: NIOLoopBound<HandlingTimes>
        let responses: Mailbox<[ClientResponse]>
    }

    let group: MultiThreadedEventLoopGroup
    let loops: [Loop]
    let memory: ConnectionMemory
    let tracer: Tracer?
    /// Whether authentication is enabled. The member updates the flag whenever users and roles may have changed.
    let isAuthEnabled: AuthFlag
    /// Nil without `--access-log`.
    private let accessLog: AccessLog?
    /// Convert the large JSON of all event loops. Nested messages need the stack of an event loop.
    private let conversions = WorkerThreads<@Sendable () -> Void>(
        name: "etcd-json", count: max(2, min(Processors.usable, 4)), stackBytes: nil
    ) { $0() }

    /// Starts the event loops. Blocks until they are ready.
    /// - Parameters:
    ///   - post: passes a batch of events to the member, with the number of the event loop that it comes from.
    ///   - metrics: makes the text of the `/metrics` page on the given event loop.
    init(
        _ configuration: ServerConfiguration, _ logger: ServerLogger, tracer: Tracer?,
        post: @escaping @Sendable (_ loop: Int, [ClientEvent]) -> Void,
        metrics: @escaping @Sendable (_ eventLoop: any EventLoop) -> EventLoopFuture<String>
    ) throws {
        self.tracer = tracer
        let isAuthEnabled = AuthFlag()
        self.isAuthEnabled = isAuthEnabled
        let memory = ConnectionMemory(configuration.requests.pools)
        self.memory = memory
        let accessLog = AccessLog.start(configuration.accessLog, logger, leaving: DiskReserve.accessLog(configuration))
        self.accessLog = accessLog
        group = MultiThreadedEventLoopGroup(numberOfThreads: configuration.requests.clientLoops)
        let conversions = conversions
        loops = try group.makeIterator().enumerated().map { number, eventLoop in
            let (listener, handling) = try eventLoop.submit {
                nameThread("etcd-clients")
                let listener = ClientListener(
                    eventLoop, settings: ClientListenerSettings(configuration), memory: memory, clock: MemberHost.now,
                    post: { post(number, $0) })
                listener.conversions.runElsewhere = { conversions.post($0) }
                let handling = HandlingTimes()
                listener.turns.rules = configuration.requests.clientLimits
                listener.tracer = tracer
                listener.isAuthEnabled = { isAuthEnabled.isSet }
                listener.metricsPage.make = { finish in
                    metrics(eventLoop).assumeIsolated().whenSuccess { finish(SharedPage.Content(metrics: $0)) }
                }
                listener.serve(configuration, logger, handling)
                if let accessLog { listener.observers.add(accessLog.observer(of: configuration.accessLog.verbs)) }
                return (NIOLoopBound(listener, eventLoop: eventLoop), NIOLoopBound(handling, eventLoop: eventLoop))
            }.wait()
            let batches = NIOLoopBoundBox.makeBoxSendingValue(BatchSchedule(), eventLoop: eventLoop)
            let responses = Mailbox<[ClientResponse]>(reader: { mailbox in
                eventLoop.execute {
                    let receive = {
                        listener.value.receive(mailbox.take())
                        batches.value.batchEnded(now: MemberHost.now().nanoseconds)
                    }
                    guard batches.value.mustServeSockets(now: MemberHost.now().nanoseconds) else { return receive() }
                    eventLoop.assumeIsolated().executeAfterSockets(receive)
                }
            })
            return Loop(eventLoop: eventLoop, listener: listener, handling: handling, responses: responses)
        }
        for loop in loops {
            loop.eventLoop.execute {
                loop.listener.value.collectUsage = { [weak self, eventLoop = loop.eventLoop] question, finish in
                    self?.usage(question, on: eventLoop).assumeIsolated().whenSuccess(finish)
                }
            }
        }
    }

    /// What all event loops together have counted for `etcdctl top`.
    private func usage(_ question: UsageQuestion, on eventLoop: any EventLoop) -> EventLoopFuture<UsageReport> {
        let each = loops.map { loop in loop.eventLoop.submit { loop.listener.value.usage(question) } }
        return EventLoopFuture.whenAllSucceed(each, on: eventLoop).map { all in
            all.dropFirst().reduce(into: all[0]) { $0.add($1) }
        }
    }

    /// Gives the callers their weights on all event loops.
    func use(_ limits: ClientLimits) {
        for loop in loops { loop.eventLoop.execute { loop.listener.value.turns.rules = limits } }
    }

    func loop(of eventLoop: any EventLoop) -> Loop? { loops.first { $0.eventLoop === eventLoop } }

    /// Counts of all event loops together.
    func counts(on eventLoop: any EventLoop) -> EventLoopFuture<ClientCounts> {
        let each = loops.map { loop in
            loop.eventLoop.submit { ClientCounts(listeners: loop.listener.value.counts, handling: loop.handling.value.histograms) }
        }
        return EventLoopFuture.whenAllSucceed(each, on: eventLoop).map { [accessLog] all in
            var counts = all.dropFirst().reduce(into: all[0]) { $0.add($1) }
            counts.accessLog = accessLog?.counts
            return counts
        }
    }

    // MARK: The end

    /// Asks all clients to begin no new calls.
    func announceShutDown() {
        for loop in loops { loop.eventLoop.execute { loop.listener.value.announceShutDown() } }
    }

    /// Whether clients are waiting for responses. Watches and other calls that never end by themselves do not count.
    func isBusy(on eventLoop: any EventLoop) -> EventLoopFuture<Bool> {
        EventLoopFuture.reduce(false, loops.map { loop in loop.eventLoop.submit { loop.listener.value.isBusy } }, on: eventLoop) {
            $0 || $1
        }
    }

    /// Writes the last responses and closes all connections. Returns when each event loop has begun to do so.
    func shutDown() {
        for loop in loops {
            _ = try? loop.eventLoop.submit {
                loop.listener.value.receive(loop.responses.take())
                loop.listener.value.shutDown()
                loop.listener.value.flush()
                // They refer to the host, which refers to this object.
                loop.listener.value.statusPages = nil
            }.wait()
        }
        conversions.stop()
        accessLog?.stop()
    }

    /// Ends the threads. Waits for conversions under way, because they need an event loop for their results.
    func endThreads() {
        conversions.stop()
        conversions.waitForEnd()
        try? group.syncShutdownGracefully()
    }
}

/// Whether authentication is enabled, as a flag that all threads can read.
final class AuthFlag: Sendable {
    private let value = Atomic(false)

    var isSet: Bool { value.load(ordering: .relaxed) }

    func set(_ isEnabled: Bool) { value.store(isEnabled, ordering: .relaxed) }
}

/// With `--metrics extensive`: how long calls took. Confined to an event loop.
final class HandlingTimes {
    /// The buckets are the defaults of Prometheus.
    var histograms = HistogramFamily<RPC>(Histogram(bounds: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10]))
}

/// The counters and histograms of client connections.
struct ClientCounts: Sendable {
    var listeners: ClientListenerCounts
    var handling: HistogramFamily<RPC>
    /// Nil without `--access-log`.
    var accessLog: AccessLogMeter.Counts?

    mutating func add(_ other: ClientCounts) {
        listeners.add(other.listeners)
        handling.add(other.handling)
    }
}

extension ClientListener {
    /// Connects the listener to the log and the metrics, and sets the clock for the `Date` header.
    fileprivate func serve(_ configuration: ServerConfiguration, _ logger: ServerLogger, _ handling: HandlingTimes) {
        if configuration.monitoring.extensiveMetrics {
            statistics.recordHandlingTime = { rpc, took in handling.histograms.observe(rpc, Double(took) / 1e9) }
        }
        if !configuration.monitoring.prefixMetrics.isEmpty { measure(prefixes: configuration.monitoring.prefixMetrics) }
        threadNanoseconds = threadProcessorNanoseconds
        let date = HTTPDate()
        self.date = { date.now }
        hostRefused = { host in
            logger.warn("rejecting HTTP request to prevent DNS rebinding attacks", [.string("host", host)])
        }
        originRefused = { origin in
            logger.warn("refused a request from a web page that --cors does not list", [.string("origin", origin.excerpt())])
        }
        healthEvent = { event in logger.write(event) }
        reports.thresholdNanoseconds = UInt64(max(0, configuration.requests.warningUnaryRequestDuration.nanoseconds))
        reports.includesAll = logger.isEnabled(.debug)
        reports.report = { logger.write($0) }
    }
}

// The shared state of all client connections on one event loop: the dispatcher to the member, the settings, and the list of
// connections with unsent data.

package import EtcdAdmission
package import EtcdBase
package import EtcdHTTP2
package import EtcdMember
package import EtcdTracing
package import NIOCore

package struct ClientListenerSettings: Sendable {
    package var http2: HTTP2ServerSettings
    package var servesGateway: Bool
    package var origins: OriginPolicy = OriginPolicy()
    /// Host names that requests without TLS may be addressed to; "*" for all.
    package var hostNames: Set<String>
    /// Whether the common name of a client's certificate authenticates the client as the user with that name.
    package var trustsCertificates = false
    package var requestLimits = RequestLimits()
    /// The command line, which `/debug/vars` shows without secrets.
    package var commandLine: [String] = []
    /// The limit of open files, for `/debug/vars`.
    package var openFilesMax: UInt64 = 0
    /// Whether the profiles under `/debug/pprof/` are served.
    package var servesProfiles = false

    package init(http2: HTTP2ServerSettings, servesGateway: Bool, hostNames: Set<String>) {
        self.http2 = http2
        // The JSON of a message may be several times as large as the message itself.
        let (bodyBytes, isHuge) = http2.messageBytesMax.multipliedReportingOverflow(by: 8)
        self.http2.bodyBytesMax = isHuge ? .max : bodyBytes
        self.servesGateway = servesGateway
        self.hostNames = hostNames
    }
}

/// Counts for metrics and status pages, of one event loop or the sum of several.
package struct ClientListenerCounts: Sendable {
    package var calls: CallCounts
    package var healthSuccesses: UInt64
    package var healthFailures: UInt64
    /// Results of the checks behind `/livez` and `/readyz`, for each check that has run.
    package var healthChecks: [HealthCheck: HealthRecord]
    /// The operations on the prefixes of `--prefix-metrics`.
    package var prefixes: PrefixCounts
    package var admission: AdmissionCounts

    package mutating func add(_ other: ClientListenerCounts) {
        calls.add(other.calls)
        healthSuccesses += other.healthSuccesses
        healthFailures += other.healthFailures
        healthChecks.merge(other.healthChecks) { $0.adding($1) }
        prefixes.add(other.prefixes)
        admission.add(other.admission)
    }
}

/// Accepts the calls of the clients on one event loop, and is confined to it.
package final class ClientListener {
    package let settings: ClientListenerSettings
    package let statistics = CallStatistics()
    package let reports = CallReports()
    package let observers: CallObservers
    let usageCounter: UsageCounter
    /// Adds up the counts of all event loops.
    package var collectUsage: (UsageQuestion, @escaping (UsageReport) -> Void) -> Void = { _, finish in
        finish(UsageReport(countedNanoseconds: 0))
    }
    let calls: CallDispatcher
    /// Converts the JSON of the gateway.
    package let conversions: JSONConversions
    var healthSuccesses: UInt64 = 0
    var healthFailures: UInt64 = 0
    var healthChecks: [HealthCheck: HealthRecord] = [:]
    package let metricsPage: SharedPage
    /// Nil if the status page is not enabled.
    package var statusPages: StatusPages?
    /// Whether users must log in.
    package var isAuthEnabled: () -> Bool = { false } {
        didSet { observers.isAuthEnabled = isAuthEnabled }
    }
    /// Creates the tracing spans of calls; nil if tracing is off.
    package var tracer: Tracer?
    /// Returns the current time in HTTP's format; an empty text leaves the `Date` field out.
    package var date: () -> String = { "" }
    /// Returns the processor time that the event loop's thread has used, in nanoseconds.
    package var threadNanoseconds: () -> UInt64 = { 0 }
    /// Called with each event of the health pages that has to be logged.
    package var healthEvent: (HealthEvent) -> Void = { _ in }
    /// Called when a request without TLS is refused because of its host name. Receives this name.
    package var hostRefused: (String) -> Void = { _ in }
    /// Called when the request of a web page is refused. Receives the page's origin.
    package var originRefused: (String) -> Void = { _ in }
    var connections: [ConnectionID: HTTP2ServerHandler] = [:]
    /// Connections over HTTP/1 and WebSockets.
    var http1Connections: [ObjectIdentifier: any HTTP1Connection] = [:]
    /// Whether the member is about to stop. Each connection then closes when its calls have ended.
    var isShuttingDown = false
    private let eventLoop: any EventLoop
    private var dirty: [HTTP2ServerHandler] = []
    private var isReceiving = false
    private let output = OutputBuffer()
    package let turns: LoopTurns
    let memory: ConnectionMemory
    let clock: () -> Instant

    /// - Parameters:
    ///   - memory: shared by all event loops.
    ///   - post: passes a batch of events to the member.
    package init(
        _ eventLoop: any EventLoop, settings: ClientListenerSettings, memory: ConnectionMemory, clock: @escaping () -> Instant,
        post: @escaping ([ClientEvent]) -> Void
    ) {
        self.eventLoop = eventLoop
        self.settings = settings
        self.memory = memory
        turns = LoopTurns(clock: clock)
        metricsPage = SharedPage(eventLoop, lifetime: .zero, clock: clock)
        self.clock = clock
        let calls = CallDispatcher(eventLoop, settings.requestLimits, memory.handed) { [turns] events in
            turns.socketsWereRead()
            post(events)
        }
        self.calls = calls
        conversions = JSONConversions(eventLoop, memory, turns)
        observers = CallObservers(findUser: { token, finish in calls.findUser(ofToken: token, finish) })
        usageCounter = UsageCounter(observers)
        calls.pause = { [unowned self] connection, isPaused in connections[connection]?.isPaused = isPaused }
        conversions.batchBegins = { [unowned self] in batchBegins() }
    }

    package var counts: ClientListenerCounts {
        turns.advanceMeter()
        return ClientListenerCounts(
            calls: statistics.counted, healthSuccesses: healthSuccesses, healthFailures: healthFailures, healthChecks: healthChecks,
            prefixes: usageCounter.prefixMeter?.counts ?? PrefixCounts(), admission: turns.meter.counts)
    }

    /// Counts the operations on keys with these prefixes from now on.
    package func measure(prefixes: [String]) { usageCounter.prefixMeter = PrefixMeter(prefixes) }

    /// Records the arrival time of the requests that are read next.
    func batchBegins() { reports.now = clock() }

    /// Passes the member's responses to their calls, and then writes to each connection once.
    package func receive(_ batches: [[ClientResponse]]) {
        reports.now = clock()
        isReceiving = true
        for batch in batches { calls.receive(batch) }
        isReceiving = false
        flush()
    }

    func makeHTTP2Handler(_ origin: HTTPOrigin) -> HTTP2ServerHandler {
        let application = GRPCApplication(self, origin)
        var http2 = settings.http2
        // On such a port of etcd, Go's HTTP server accepts the gRPC calls, too. It does not limit pings, so some clients send many.
        if origin.isSecure, origin.traffic.servesHTTP { http2.pingIntervalMin = nil }
        let handler = HTTP2ServerHandler(
            application: application, settings: http2, output: output, turns: turns, memory: memory)
        // This closure and the application keep the listener in memory. Both are freed when the connection ends.
        handler.whenDirty = { [self] handler in
            dirty.append(handler)
            if dirty.count == 1, !isReceiving { eventLoop.assumeIsolated().execute { self.flush() } }
        }
        connections[origin.connection] = handler
        if isShuttingDown { handler.announceShutDown() }
        return handler
    }

    /// Makes the first handler of a connection with TLS.
    package func makeHandshakeGate(_ channel: any Channel) -> HandshakeGate {
        HandshakeGate(turns, CallerName(remote: channel.remoteAddress))
    }

    func connectionClosed(_ connection: ConnectionID) { connections[connection] = nil }

    /// Writes all connections that have unsent data, one write per connection.
    package func flush() {
        guard !dirty.isEmpty else { return }
        let handlers = dirty
        dirty.removeAll(keepingCapacity: true)
        for handler in handlers { handler.flushScheduled() }
    }

    /// Refuses new calls on all connections.
    package func shutDown() {
        for handler in connections.values { handler.shutDown() }
        conversions.stop()
        observers.flush()
    }
}

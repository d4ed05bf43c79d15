// Counts the calls of each client and the operations on each key prefix, for `etcdctl top`. Each event loop counts its own calls, and
// the results are added when a member is asked for them. Nothing is counted while nobody asks.

package import EtcdAdmission
package import EtcdBase
import EtcdHTTP2
import EtcdMVCC
import EtcdMember
package import EtcdMessages
import EtcdMetrics

/// What a client of the usage service wants to know.
package enum UsageQuestion: Sendable {
    case clients
    case queues
    /// - Parameter depth: the number of parts in a prefix.
    case prefixes(depth: Int)

    /// - Parameter request: the request of `rpc`, which the member has accepted.
    init(_ rpc: RPC, _ request: Bytes) {
        switch rpc {
        case .prefixUsage: self = .prefixes(depth: (try? PrefixUsageRequest(decoding: request).depth) ?? 1)
        case .queueUsage: self = .queues
        default: self = .clients
        }
    }
}

/// The counts of one event loop, or of several together.
package struct UsageReport: Sendable {
    package internal(set) var countedNanoseconds: UInt64
    package internal(set) var clients: [CallerName: ClientUsage] = [:]
    package internal(set) var prefixes: [Bytes: PrefixUsage] = [:]
    package internal(set) var queues: AdmissionCounts?

    package mutating func add(_ other: UsageReport) {
        countedNanoseconds = max(countedNanoseconds, other.countedNanoseconds)
        if let counts = other.queues { queues?.add(counts) }
        for (client, usage) in other.clients { clients[client, default: ClientUsage()].add(usage) }
        for (prefix, usage) in other.prefixes { prefixes[prefix, default: PrefixUsage()].add(usage) }
    }

    /// The fields of the response, with the busiest clients or prefixes first.
    package var fields: Bytes {
        if let queues { return queues.usageFields() }
        var fields = UsageFields()
        fields.add(countedNanoseconds: countedNanoseconds)
        func weight(_ client: ClientUsage) -> UInt64 { UsageCounter.weight(client) + client.watchers }
        for (client, usage) in clients.sorted(by: { weight($0.value) > weight($1.value) }).prefix(UsageFields.countMax) {
            fields.add(usage.encoded(client.user ?? "", client.address))
        }
        func operations(_ prefix: PrefixUsage) -> UInt64 { prefix.puts + prefix.deletes + prefix.reads }
        for (prefix, usage) in prefixes.sorted(by: { operations($0.value) > operations($1.value) }).prefix(UsageFields.countMax) {
            fields.add(usage.encoded(prefix))
        }
        return fields.bytes
    }
}

/// Chooses the calls that are counted, so that counting needs little time on a busy event loop: all calls if there are few, and of more
/// only a part. Each chosen call then stands for several.
struct CallSampler {
    /// The number of calls in a window of which all are chosen.
    private static let chosenMax = 100
    private static let windowNanoseconds: UInt64 = 100_000_000

    private var windowBegun = Instant(nanoseconds: 0)
    private var calls = 0
    private var stride = 1
    private var left = 1

    /// - Returns: the number of calls for which this one stands; 0 if it is not counted.
    mutating func next(now: Instant) -> UInt64 {
        if now.nanoseconds >= windowBegun.nanoseconds + Self.windowNanoseconds {
            stride = max(1, calls / Self.chosenMax)
            (windowBegun, calls) = (now, 0)
        }
        calls += 1
        left -= 1
        guard left <= 0 else { return 0 }
        left = stride
        return UInt64(stride)
    }
}

/// The requests that came over one connection with one token, or over one call through the JSON gateway.
final class ConnectionUsage {
    let token: String?
    /// The caller's name without the user of its token.
    fileprivate let caller: CallerName
    fileprivate var usage = ClientUsage()
    /// The session in which `usage` was counted.
    fileprivate var session = 0

    fileprivate init(token: String?, caller: CallerName) {
        self.token = token
        self.caller = caller
    }

    func received(_ bytes: Int) {
        usage.requests += 1
        usage.receivedBytes += UInt64(bytes)
    }

    func sent(_ bytes: Int) {
        usage.responses += 1
        usage.sentBytes += UInt64(bytes)
    }
}

/// Counts cheaply: each connection has numbers of its own, which are added when somebody asks. Confined to an event loop.
package final class UsageCounter {
    private struct PrefixSession {
        let depth: Int
        let begun: Instant
        var asked: Instant
        var table = SpaceSaving<Bytes, PrefixUsage>(countMax: UsageLimits.tableMax, empty: PrefixUsage())
    }

    private let observers: CallObservers
    /// Whether the requests of clients are counted.
    private(set) var countsClients = false
    private var begun = Instant(nanoseconds: 0)
    private var asked = Instant(nanoseconds: 0)
    /// Increases each time when counting begins.
    private var session = 0
    private var open: [ObjectIdentifier: ConnectionUsage] = [:]
    /// The watch streams of the JSON gateway. Those of gRPC are found through their connections.
    var gatewayWatches: [ObjectIdentifier: GatewayCall] = [:]
    /// The usage of connections that were closed.
    private var former = SpaceSaving<CallerName, ClientUsage>(countMax: UsageLimits.tableMax, empty: ClientUsage())
    private var shares = ProcessorShares(threadNanoseconds: 0)
    private var prefixes: [PrefixSession] = []
    private var sampler = CallSampler()
    /// The last counts of clients with their watches, for questions that follow soon.
    var lastClients: (time: Instant, report: UsageReport)?
    /// Counts operations by prefix; nil without `--prefix-metrics`.
    var prefixMeter: PrefixMeter?

    init(_ observers: CallObservers) { self.observers = observers }

    /// A client that transfers much data counts as much as one that sends many requests.
    static func weight(_ usage: ClientUsage) -> UInt64 { usage.requests + (usage.receivedBytes + usage.sentBytes) >> 12 }

    // MARK: Clients

    /// Begins to count the requests of a connection. They are forgotten after `close`, except for the busiest clients.
    func connect(token: String?, _ caller: CallerName) -> ConnectionUsage {
        let connection = ConnectionUsage(token: token, caller: caller)
        connection.session = session
        open[ObjectIdentifier(connection)] = connection
        // Asks the member for the user now, so that the name is known when the connection is counted.
        _ = name(connection)
        return connection
    }

    func close(_ connection: ConnectionUsage) {
        open[ObjectIdentifier(connection)] = nil
        guard countsClients, connection.session == session, connection.usage != ClientUsage() else { return }
        former.add(name(connection), weight: max(1, Self.weight(connection.usage))) { $0.add(connection.usage) }
    }

    /// Counts a request that has not become a call, such as one with invalid JSON.
    func countRequest(bytes: Int, token: String?, _ caller: @autoclosure () -> CallerName) {
        guard countsClients else { return }
        let connection = connect(token: token, caller())
        connection.received(bytes)
        close(connection)
    }

    /// The same object, without the numbers of an earlier session.
    func current(_ connection: ConnectionUsage) -> ConnectionUsage {
        if connection.session != session { (connection.session, connection.usage) = (session, ClientUsage()) }
        return connection
    }

    /// Counts the duration of a call with one response.
    func ended(_ rpc: RPC, begun: Instant, now: Instant, _ connection: ConnectionUsage) {
        let took = now.nanoseconds - min(begun, now).nanoseconds
        connection.usage.calls += 1
        connection.usage.handlingNanoseconds += took
        connection.usage.record(rpc, took)
        if UsageLimits.isIdle(asked, now) { countsClients = false }
    }

    private func name(_ connection: ConnectionUsage) -> CallerName { observers.name(connection.caller, token: connection.token) }

    /// The counts since the first question. Begins to count if necessary.
    /// - Parameter threadNanoseconds: the processor time that the event loop has used.
    func clients(now: Instant, threadNanoseconds: UInt64 = 0) -> UsageReport {
        if !countsClients || UsageLimits.isIdle(asked, now) {
            countsClients = true
            begun = now
            session += 1
            shares = ProcessorShares(threadNanoseconds: threadNanoseconds)
            former = SpaceSaving(countMax: UsageLimits.tableMax, empty: ClientUsage())
        }
        asked = now
        var report = UsageReport(countedNanoseconds: now.nanoseconds - begun.nanoseconds)
        for client in former.all { report.clients[client.key] = client.counts }
        for connection in open.values where connection.session == session && connection.usage != ClientUsage() {
            report.clients[name(connection), default: ClientUsage()].add(connection.usage)
        }
        shares.assign(&report.clients, threadNanoseconds: threadNanoseconds)
        return report
    }

    // MARK: Prefixes

    /// Whether `count` needs the requests and responses of calls.
    var countsPrefixes: Bool { !prefixes.isEmpty || prefixMeter != nil }

    /// Counts the operations of a successful call.
    func count(_ rpc: RPC, _ request: Bytes, _ response: Bytes, now: Instant) {
        let weight = prefixes.isEmpty ? 0 : sampler.next(now: now)
        if weight > 0 { endIdleSessions(now: now) }
        if weight == 0, prefixMeter == nil { return }
        KeyOperation.forEach(of: rpc, request, response) { operation, key in
            prefixMeter?.count(operation, key)
            if weight > 0 { count(operation, key, weight) }
        }
    }

    private func count(_ operation: KeyOperation, _ key: Bytes, _ weight: UInt64) {
        for index in prefixes.indices {
            prefixes[index].table.add(key.keyPrefix(depth: prefixes[index].depth).detached(), weight: weight) { usage in
                switch operation {
                case .put: usage.puts += weight
                case .delete: usage.deletes += weight
                case .read: usage.reads += weight
                }
            }
        }
    }

    /// The operations since the first question about this depth. Begins to count if necessary.
    func prefixes(depth: Int, now: Instant) -> UsageReport {
        endIdleSessions(now: now)
        let index = prefixes.firstIndex { $0.depth == depth } ?? prefixes.count
        if index == prefixes.count { prefixes.append(PrefixSession(depth: depth, begun: now, asked: now)) }
        prefixes[index].asked = now
        var report = UsageReport(countedNanoseconds: now.nanoseconds - prefixes[index].begun.nanoseconds)
        for prefix in prefixes[index].table.all { report.prefixes[prefix.key] = prefix.counts }
        return report
    }

    private func endIdleSessions(now: Instant) {
        if prefixes.contains(where: { UsageLimits.isIdle($0.asked, now) }) { prefixes.removeAll { UsageLimits.isIdle($0.asked, now) } }
    }
}

/// Adds the counts of the event loops to the member's response to a call of the usage service.
final class UsageResponder: CallResponder {
    private let call: GRPCCall
    private let question: UsageQuestion
    private let listener: ClientListener

    init(_ call: GRPCCall, _ request: Bytes, _ listener: ClientListener) {
        self.call = call
        question = UsageQuestion(call.rpc, request)
        self.listener = listener
    }

    func succeed(_ message: Bytes) {
        listener.collectUsage(question) { [call] report in call.succeedIfOpen(Bytes(message.array + report.fields.array)) }
    }

    func finish(_ error: EtcdError?) { call.finish(error) }
    func refuse(retryAfter: Duration) { call.refuse(retryAfter: retryAfter) }
    func handled(requests: Int) {}
    func send(_ message: Bytes) { call.send(message) }
    func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) { call.send(first, second, third) }
    func send(_ part: MessagePart) { call.send(part) }
}

extension ClientListener {
    /// What this event loop has counted, and the open watches of its clients.
    package func usage(_ question: UsageQuestion) -> UsageReport {
        if case .queues = question { return UsageReport(countedNanoseconds: 0, queues: counts.admission) }
        let now = clock()
        if case .prefixes(let depth) = question { return usageCounter.prefixes(depth: depth, now: now) }
        // Visiting all streams for each question would let a flood of questions delay other clients.
        if let last = usageCounter.lastClients, now - last.time < .milliseconds(500) { return last.report }
        var report = usageCounter.clients(now: now, threadNanoseconds: threadNanoseconds())
        func add(watchers: Int, _ caller: CallerName, _ metadata: CallMetadata) {
            report.clients[observers.name(caller, token: metadata.token), default: ClientUsage()].watchers += UInt64(watchers)
        }
        for connection in connections.values {
            connection.forEachStream { stream in
                guard let call = stream.context as? GRPCCall, call.watchers > 0 else { return }
                add(watchers: call.watchers, call.caller, call.metadata)
            }
        }
        for call in usageCounter.gatewayWatches.values where call.watchers > 0 {
            add(watchers: call.watchers, call.caller, call.metadata)
        }
        usageCounter.lastClients = (now, report)
        return report
    }
}

extension WatchResponse {
    /// By how much a response changes the number of the stream's open watches.
    static func watchersChange(_ response: Bytes) -> Int {
        guard let response = try? WatchResponse(decoding: response), response.created != response.canceled else { return 0 }
        return response.created ? 1 : -1
    }
}

// The calls of the clients on one event loop. Requests go to the services, and responses are collected for the event loop.

import EtcdAdmission
import EtcdBase
import EtcdMembership
import EtcdMessages

/// Confined to the member's thread.
package final class ClientCalls {
    /// An event loop reports a client's progress on a stream only when the client has read at least this many bytes since the last
    /// report.
    package static let reportedBytesMin = 8 << 10
    /// With at most this many bytes that were not reported as read, a stream counts as read: the next report may be on its way. The
    /// number is small, because a client may have any number of streams.
    static let unreadBytesMin = 2 * reportedBytesMin

    /// Each time the member has handled this many further requests of a stream, it reports their number to the event loop.
    package static let requestsPerReport = 128

    private let services: MemberServices
    private let admission: AdmissionControl
    private let limiter: ClientLimiter
    private let processorUsage: ProcessorUsage
    private var calls: [CallID: RemoteCall] = [:]
    /// New calls that wait for their caller's turn.
    private var waiting: [CallID: ClientCall] = [:]
    private var connections: [ConnectionID: ClientConnection] = [:]
    /// Finished calls whose clients have not read the large response yet.
    private var unread: [CallID: (connection: ClientConnection, caller: ClientMemory.Accounts, bytes: ResponseBytes)] = [:]
    private var responses: [ClientResponse] = []

    init(_ services: MemberServices) {
        self.services = services
        admission = services.shared.admission
        limiter = services.limiter
        processorUsage = services.shared.processorUsage
    }

    // MARK: Events

    /// Handles a batch of events. The linearizable reads in it share one read index.
    func receive(_ events: [ClientEvent]) {
        // All requests of a long batch wait, so that those at its end need not wait for a caller with many at its beginning.
        let isLong = !admission.canHandle(requests: events.count)
        for event in events {
            if isLong || !admission.canHandle(requests: 1) { wait(event) } else { handle(event) }
            services.resumeRequests()
        }
        // Calls may have waited because their clients had too many unread responses.
        services.startWaitingCalls()
        services.resumeRequests()
        services.closeBurst()
    }

    private func handle(_ event: ClientEvent) {
        switch event {
        case .connected(let id, let caller): if connections[id] == nil { connect(id, caller) }
        case .call(let id, let call): begin(id, call)
        case .refused(let id): admission.meter.refuse(connections[id]?.caller ?? .unknown, for: .requestMemory)
        case .handed(let bytes): respond(.taken(bytes: bytes))
        case .request(let id, let request): pass(request, to: id)
        case .bytesRead(let id, let total):
            if let call = calls[id], call.bytesRead(total) { services.becameWritable(call) }
        case .closed(let id): closed(id)
        case .connectionClosed(let id): connections.removeValue(forKey: id)?.forgetWaiting()
        case .probe(let id, let isSerializable):
            services.kv.probe(Probe(calls: self, id: id, arrived: services.now), isSerializable: isSerializable)
        case .status(let id): respond(.status(id, services.memberStatus))
        case .token(let id, let token): services.findUser(ofToken: token, for: .eventLoop(self, id))
        }
    }

    /// - Parameter hasWaited: whether the call has already been given memory, for its time in the queue.
    private func begin(_ id: CallID, _ call: ClientCall, hasWaited: Bool = false) {
        admission.budget.handled(call.rpc, requestBytes: call.request.message.count)
        let connection = connections[call.connection] ?? connect(call.connection)
        if limiter.isOn, let (limit, pause) = pause(call, connection) {
            admission.meter.refuse(caller(call.metadata, connection), for: limit)
            return respond(.refused(id, retryAfter: pause))
        }
        guard let memory = connection.accounts.requests.reserve(call.request.memoryBytes, mayRefuse: !hasWaited) else {
            return respond(.end(id, .requestTooManyRequests))
        }
        let remote = RemoteCall(self, id, call, connection, memory)
        calls[id] = remote
        pass(call.request, to: remote)
    }

    @discardableResult
    private func connect(_ id: ConnectionID, _ caller: CallerName = .unknown) -> ClientConnection {
        let connection = ClientConnection(id, caller, admission)
        connections[id] = connection
        return connection
    }

    /// Handles a further request of a stream.
    func pass(_ request: CheckedRequest, to id: CallID) {
        guard let call = calls[id] else { return }
        admission.budget.handled(call.rpc, requestBytes: request.message.count)
        pass(request, to: call)
        call.requestPassed()
    }

    private func pass(_ request: CheckedRequest, to call: RemoteCall) {
        processorUsage.measure(for: call) {
            switch call.rpc {
            case .leaseKeepAlive: services.keepAlive(request, call.metadata, call)
            case .watch: services.watch(request, call.metadata, call)
            default: services.call(request, call.metadata, call)
            }
        }
    }

    private func closed(_ id: CallID) {
        if let call = calls.removeValue(forKey: id) {
            countResponse(of: call)
            call.close()
            return services.clientLeft(call)
        }
        if let (connection, caller, bytes) = unread.removeValue(forKey: id) { connection.remove(bytes, from: caller) }
    }

    // MARK: Requests that wait for their caller's turn

    /// Queues a request. All other events are handled at once.
    private func wait(_ event: ClientEvent) {
        switch event {
        case .call(let id, let call):
            waiting[id] = call
            wait(id, call.request, call.metadata, connections[call.connection] ?? connect(call.connection), isFirst: true)
        case .request(let id, let request):
            if let call = calls[id] {
                wait(id, request, call.metadata, call.connection, isFirst: false)
            } else if let call = waiting[id], let connection = connections[call.connection] {
                wait(id, request, call.metadata, connection, isFirst: false)
            }
        case .closed(let id): if waiting.removeValue(forKey: id) == nil { closed(id) }
        default: handle(event)
        }
    }

    private func wait(_ id: CallID, _ request: CheckedRequest, _ metadata: CallMetadata, _ connection: ClientConnection, isFirst: Bool) {
        // Refusing a small request would end a stream with many watches or leases. The event loop limits their number.
        let bytes = request.memoryBytes
        let reservation = connection.accounts.requests.reserve(bytes, mayRefuse: isFirst || bytes > Limits.smallMessageBytes)
        guard let memory = MemoryPool.Holder(reservation) else { return refuse(id) }
        // The requests of a stream stay in order: they are equally urgent, and keep their key even if a token's user becomes known.
        let caller = request.rpc.isUnary ? caller(metadata, connection) : connection.caller
        admission.waitForTurn(
            caller, requestBytes: bytes, isUrgent: request.rpc.isUrgent,
            isFirst ? .call(self, id, memory) : .request(self, id, request, memory))
        guard !connection.isPaused, admission.holdsBack(caller, until: .readConnection(self, connection)) else { return }
        connection.isPaused = true
        respond(.pause(connection.id))
    }

    func beginWaiting(_ id: CallID) {
        if let call = waiting.removeValue(forKey: id) { begin(id, call, hasWaited: true) }
    }

    func resume(_ connection: ClientConnection) {
        connection.isPaused = false
        respond(.resume(connection.id))
    }

    /// Ends a call whose next request would need too much memory.
    private func refuse(_ id: CallID) {
        if waiting.removeValue(forKey: id) != nil { return respond(.end(id, .requestTooManyRequests)) }
        calls[id]?.finish(.requestTooManyRequests)
    }

    /// The caller's name. A token that this member has verified names the user, and otherwise the connection's certificate does.
    private func caller(_ metadata: CallMetadata, _ connection: ClientConnection) -> CallerName {
        user(metadata, connection) ?? connection.caller
    }

    /// Nil if the call has no token, or its user is not known at the moment.
    func user(_ metadata: CallMetadata, _ connection: ClientConnection) -> CallerName? {
        guard let token = metadata.token else { return nil }
        let member = services.member
        guard member.tokenKind != .signed || member.isTokenVerified(token) else { return nil }
        return member.owner(ofToken: token).map { CallerName(user: $0, address: connection.caller.address) }
    }

    /// Checks the caller's limits.
    /// - Returns: nil if the call may begin, and otherwise the limit and the time until the next try. Calls are never refused here
    ///   if clients would give up more than one request, such as all their watches.
    private func pause(_ call: ClientCall, _ connection: ClientConnection) -> (Resource, Duration)? {
        if !call.rpc.isLimited { return nil }
        let caller = caller(call.metadata, connection)
        let connectionsMax = limiter.connectionsMax(of: caller)
        if connectionsMax < .max, connection.position(among: caller) > connectionsMax { return (.clientConnections, .seconds(1)) }
        return limiter.pause(caller, requestBytes: call.request.message.count, services.now).map { (.clientRates, $0) }
    }

    private func countResponse(of call: RemoteCall) {
        if limiter.isOn, call.rpc.isLimited { limiter.responded(call.caller, bytes: call.sentBytes, services.now) }
    }

    // MARK: The end

    /// Ends the calls that wait for another thread or for the leader. The services have already ended all other calls.
    func stop() {
        for call in calls.values.sorted(by: { $0.id < $1.id }) { call.finish(.stopped) }
    }

    // MARK: Responses

    /// Removes and returns the responses for the event loop.
    func takeResponses() -> [ClientResponse] {
        var taken: [ClientResponse] = []
        swap(&taken, &responses)
        return taken
    }

    func respond(_ response: ClientResponse) { responses.append(response) }

    /// Whether the unread events of all clients use up their memory.
    var isEventMemoryFull: Bool { admission.memory.events.isFull }

    func finished(_ call: RemoteCall, _ response: ClientResponse) {
        calls[call.id] = nil
        countResponse(of: call)
        if admission.hasParkedCalls { admission.drop(call) }
        if case .success = response {
            if call.sentBytes > Limits.smallMessageBytes { countUnread(ResponseBytes(unread: call.sentBytes), of: call) }
        } else if call.rpc == .range, call.queuedBytes > Limits.smallMessageBytes {
            countUnread(ResponseBytes(unread: call.queuedBytes), of: call)
        } else if call.rpc == .rangeStream, call.queuedBytes > Limits.smallMessageBytes {
            // The last part of a streamed range may contain the whole range. It holds up only large reads, because a client may stop
            // reading the stream until other calls have ended.
            countUnread(ResponseBytes(expected: call.queuedBytes), of: call)
        } else if call.rpc == .watch {
            // Other components end such a stream, too, for example because of an invalid request or token.
            services.watches.ended(ObjectIdentifier(call))
        }
        respond(response)
    }

    private func countUnread(_ bytes: ResponseBytes, of call: RemoteCall) {
        call.connection.add(bytes, to: call.accounts)
        unread[call.id] = (call.connection, call.accounts, bytes)
    }
}

extension RPC {
    /// Whether the rates of `--client-limits` apply to the call. A streamed range differs from another one only in the form of its
    /// response. A refused health check would make clients leave the member, and a compaction frees memory.
    fileprivate var isLimited: Bool {
        switch self {
        case .healthCheck, .healthList, .compact: false
        default: isUnary || self == .rangeStream
        }
    }
}

extension MemberServices {
    var memberStatus: MemberStatus {
        MemberStatus(
            versionReport: member.versionReport, alarms: member.alarms, raft: member.raftStatus,
            isLearner: member.servesAsLearner, refusesWrites: member.quota.refusesWrites, readRefusal: member.readRefusal,
            databaseDamage: maintenance.databaseCheck.report)
    }
}

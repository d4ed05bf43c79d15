// Chooses the member for the next call. This is a plain value without a clock or a connection, so that tests can check
// every decision.

import EtcdGRPCClient

/// The endpoints of one client, and which of them have failed lately.
struct Balancer: Sendable {
    private(set) var endpoints: [Endpoint]
    let policy: ClientConfiguration.Balancing
    private var next = 0
    /// Until when each failed member is skipped. Only the address identifies a member: `sync` can replace `a:2379` by
    /// `http://a:2379`, and the connections stay.
    private var failedUntil: [Endpoint.Address: ContinuousClock.Instant] = [:]
    /// Until when each member that has refused a call as a learner is taken for one.
    private var learnerUntil: [Endpoint.Address: ContinuousClock.Instant] = [:]

    /// How long a failed member is skipped while there are others. This is long enough for most restarts and elections, and
    /// short enough that the member soon gets its share of the load again.
    static let failurePause = Duration.seconds(1)
    /// How long a learner is skipped. It needs longer than this to catch up, and a promoted one soon gets its share of the load.
    static let learnerPause = Duration.seconds(5)

    /// What a call does next.
    enum Choice: Equatable {
        case use(Endpoint)
        /// It is this member's turn, and nothing has tried to connect to it.
        case connect(Endpoint)
        /// The call chooses again when a connection has changed its state, or at this time.
        case wait(until: ContinuousClock.Instant)
    }

    init(endpoints: [Endpoint], policy: ClientConfiguration.Balancing) {
        self.endpoints = endpoints
        self.policy = policy
    }

    /// Chooses by the states of the connections, in this order: a ready member that has not failed, a ready member that is not a
    /// learner, one that is still connecting, any member.
    /// - Parameters:
    ///   - headStart: how long a member may be connecting before later ones get its calls. Healthy members are so used in their order.
    ///   - dialTimeout: how long a member may be connecting before nobody waits for it.
    ///   - connectivity: the state of the member's channel; nil if it has none.
    /// - Returns: nil if there are no endpoints.
    mutating func choose(
        now: ContinuousClock.Instant, headStart: Duration, dialTimeout: Duration, connectivity: (Endpoint) -> Connectivity?
    ) -> Choice? {
        guard endpoints.count > 1 else { return pick(now: now).map(Choice.use) }
        var failedButReady: Int?
        var waitEnd: ContinuousClock.Instant?
        for step in 0..<endpoints.count {
            let index = (next + step) % endpoints.count
            let endpoint = endpoints[index]
            let hasFailed = failedUntil[endpoint.address].map { $0 > now } ?? false
            switch connectivity(endpoint) {
            case nil: if !hasFailed { return .connect(endpoint) }
            case .idle: return .connect(endpoint)
            case .ready:
                if !hasFailed { return .use(take(index)) }
                if failedButReady == nil, !isLearner(endpoint, now: now) { failedButReady = index }
            case .connecting(let since):
                if !hasFailed, since + headStart > now { return .wait(until: since + headStart) }
                if since + dialTimeout > now { waitEnd = max(waitEnd ?? now, since + dialTimeout) }
            case .failing: break
            }
        }
        if let failedButReady { return .use(take(failedButReady)) }
        return waitEnd.map { .wait(until: $0) } ?? pick(now: now).map(Choice.use)
    }

    /// The next member, whatever its connection; nil if there are no endpoints. Members that have failed lately are skipped,
    /// unless all have.
    mutating func pick(now: ContinuousClock.Instant) -> Endpoint? {
        guard !endpoints.isEmpty else { return nil }
        for step in 0..<endpoints.count {
            let index = (next + step) % endpoints.count
            if let until = failedUntil[endpoints[index].address], until > now { continue }
            return take(index)
        }
        return take(next % endpoints.count)
    }

    private mutating func take(_ index: Int) -> Endpoint {
        next = policy == .roundRobin ? (index + 1) % endpoints.count : index
        return endpoints[index]
    }

    mutating func failed(_ endpoint: Endpoint, now: ContinuousClock.Instant, pause: Duration = failurePause) {
        guard let index = endpoints.firstIndex(where: { $0.address == endpoint.address }) else { return }
        failedUntil[endpoint.address] = now + pause
        if policy == .sticky, next == index { next = (index + 1) % endpoints.count }
    }

    /// - Returns: whether there is a member that may not be a learner.
    mutating func refusedAsLearner(_ endpoint: Endpoint, now: ContinuousClock.Instant) -> Bool {
        failed(endpoint, now: now, pause: Self.learnerPause)
        learnerUntil[endpoint.address] = now + Self.learnerPause
        return endpoints.contains { !isLearner($0, now: now) }
    }

    private func isLearner(_ endpoint: Endpoint, now: ContinuousClock.Instant) -> Bool {
        learnerUntil[endpoint.address].map { $0 > now } ?? false
    }

    mutating func succeeded(_ endpoint: Endpoint) {
        if !learnerUntil.isEmpty { learnerUntil[endpoint.address] = nil }
        if !failedUntil.isEmpty { failedUntil[endpoint.address] = nil }
    }

    /// Replaces the endpoints. Failures are remembered for those that stay.
    mutating func replace(_ list: [Endpoint]) {
        // A sticky client keeps its member if that is still in the list.
        let current = endpoints.isEmpty ? nil : endpoints[next % endpoints.count]
        endpoints = list
        next = current.flatMap { current in list.firstIndex { $0.address == current.address } } ?? 0
        let kept = Set(list.map(\.address))
        failedUntil = failedUntil.filter { kept.contains($0.key) }
        learnerUntil = learnerUntil.filter { kept.contains($0.key) }
    }
}

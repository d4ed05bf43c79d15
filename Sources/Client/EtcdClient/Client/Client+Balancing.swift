// Finds the channel for the next attempt of a call: carries out the balancer's choices, and tells it how attempts have ended.

import EtcdGRPCClient
import Synchronization

extension Client {
    enum ChannelChoice {
        case channel(EndpointChannel)
        /// No member is ready yet. The latch opens when that may have changed.
        case wait(Latch, until: ContinuousClock.Instant)
    }

    /// The member whose turn it is may use this fraction of the time for a connection, or for the call: 100 ms by default. That is
    /// enough for a handshake within a region, and nobody notices it if the member is frozen.
    private static let headStartDivisor = 20

    var endpointCount: Int { state.withLock { $0.balancer.endpoints.count } }

    /// Chooses a channel without waiting, and begins to connect to all members if it needs a connection.
    func chooseChannel(deadline: ContinuousClock.Instant?) throws(ClientError) -> ChannelChoice {
        while true {
            let now = ContinuousClock.now
            let limit = configuration.dialTimeout
            let headStart = min(limit, deadline.map { $0 - now } ?? limit) / Self.headStartDivisor
            let (choice, change) = state.withLock { state -> (Balancer.Choice?, Latch?) in
                let channels = state.channels
                let choice = state.balancer.choose(now: now, headStart: headStart, dialTimeout: limit) { channels[key($0)]?.connectivity }
                // The latch is taken under the same lock as the states, so that no change is missed.
                if case .wait = choice, state.change == nil { state.change = Latch() }
                return (choice, state.change)
            }
            switch choice {
            case nil: throw ClientError(code: .invalidArgument, message: "etcdclient: no available endpoints")
            case .use(let endpoint): return .channel(try channel(to: endpoint))
            case .wait(let until): if let change { return .wait(change, until: until) }
            case .connect(let endpoint):
                do throws(ClientError) { try channel(to: endpoint).connect() } catch {
                    state.withLock { $0.balancer.failed(endpoint, now: now) }
                    throw error
                }
                // Wrong settings for another member fail the call whose turn that member has.
                for other in state.withLock({ $0.balancer.endpoints }) { try? channel(to: other).connect() }
            }
        }
    }

    /// The channel for the next attempt. Waits while members are connecting and none is ready.
    /// - Returns: nil if the deadline has passed meanwhile.
    func nextChannel(until deadline: ContinuousClock.Instant?) async throws(ClientError) -> EndpointChannel? {
        while true {
            switch try chooseChannel(deadline: deadline) {
            case .channel(let channel): return channel
            case .wait(let change, let until): await change.wait(until: min(until, deadline ?? until))
            }
            if Task.isCancelled { throw ClientError(code: .cancelled, message: "context canceled") }
            if let deadline, deadline <= .now { return nil }
        }
    }

    /// The channel of the next member, whatever its state, for a report about a call without one.
    func anyChannel() -> EndpointChannel? {
        state.withLock { $0.balancer.pick(now: .now) }.flatMap { try? channel(to: $0) }
    }

    /// Why no member is ready; nil if none has failed to connect.
    var connectionFailure: ClientError? {
        let channels = state.withLock { state in state.balancer.endpoints.compactMap { state.channels[key($0)] } }
        let failures = channels.compactMap(\.connectionFailure)
        return failures.first { !$0.isSilence } ?? failures.first
    }

    func wakeWaitingCalls() { state.withLock { $0.change.take() }?.open() }

    func recordSuccess(of channel: EndpointChannel) { state.withLock { $0.balancer.succeeded(channel.endpoint) } }

    /// Lets later attempts avoid the member, if it is the cause of the error.
    /// - Returns: whether another member may succeed where this one has failed.
    @discardableResult
    func recordFailure(_ error: ClientError, of channel: EndpointChannel) -> Bool {
        state.withLock { state in
            if error.isFromLearner { return state.balancer.refusedAsLearner(channel.endpoint, now: .now) }
            if error.isUnavailable { state.balancer.failed(channel.endpoint, now: .now) }
            return error.isUnavailable
        }
    }
}

extension ClientError {
    /// Whether a member has neither accepted nor refused a connection. Any other failure tells the user more.
    var isSilence: Bool { stage == .notSent && cause?.hasSuffix(Self.noResponseReason) == true }
}

// The requests that wait in `LeaderForwarder`, for the leader's response or for the next tick.

import EtcdBase

/// A request that this member has forwarded to the leader.
indirect enum ForwardingContinuation {
    case keepAlive(KeepAlive)
    case timeToLive(TimeToLiveCall)
    case promotion(Promotion)

    /// The client's call. Nil if the request must be forwarded even if the client disconnects.
    var writer: (any ResponseWriter)? {
        switch self {
        case .keepAlive(let keepAlive): keepAlive.writer
        case .timeToLive(let call): call.writer
        case .promotion: nil
        }
    }

    var isOpen: Bool { writer?.isOpen ?? true }

    /// When the request gives up waiting for its turn and fails.
    var deadline: Instant {
        switch self {
        case .keepAlive(let keepAlive): keepAlive.deadline
        case .timeToLive(let call): call.deadline
        case .promotion(let promotion): promotion.deadline
        }
    }
}

/// A step that is tried again with the next tick, or when a new leader serves.
indirect enum Retry {
    /// A call that requires a leader, during an early election.
    case call(CheckedRequest, CallMetadata, any ResponseWriter)
    case keepAlive(KeepAlive)
    case timeToLive(TimeToLiveCall)
    case promotion(Promotion)
    /// A request of another member waits for entries to be applied.
    case followerRequest(FollowerRequest)
    /// The renewal of an expired lease waits until the lease is revoked, at most until `end`.
    case revocation(Renewal, end: Instant)
    case leaderTransfer(to: MemberID, any ResponseWriter, deadline: Instant)
    /// The forwarded request with this token has failed.
    case unreachable(token: UInt64)
}

extension MemberServices {
    func resume(_ continuations: [ForwardingContinuation], _ response: ForwardedResponse) {
        for continuation in continuations {
            switch continuation {
            case .keepAlive(let keepAlive): leases.leaderResponded(to: keepAlive, response)
            case .timeToLive(let call): leases.leaderResponded(to: call, response)
            case .promotion(let promotion): cluster.leaderResponded(to: promotion, response)
            }
        }
    }

    func resume(_ retries: [Retry]) {
        for retry in retries {
            switch retry {
            case .call(let request, let metadata, let writer): if writer.isOpen { start(request, metadata, writer) }
            case .keepAlive(let keepAlive): if keepAlive.writer.isOpen { leases.attempt(keepAlive) }
            case .timeToLive(let call): if call.writer.isOpen { leases.attempt(call) }
            case .promotion(let promotion): cluster.attempt(promotion)
            case .followerRequest(let request): leases.attempt(request)
            case .revocation(let renewal, let end): leases.checkRevocation(for: renewal, until: end)
            case .leaderTransfer(let target, let writer, let deadline): maintenance.awaitLeader(target, writer, deadline: deadline)
            case .unreachable(let token): resume(shared.forwarder.takeCallers(of: token), .unreachable)
            }
        }
    }
}

// Forwards requests to which only the leader can respond, such as the remaining time of a lease or whether a learner is
// ready. Followers send them over the peer port, and try again until the call times out.

package import EtcdBase

/// A request that a follower forwards to the leader over the peer port.
package enum ForwardedRequest: Sendable, Hashable {
    /// `waits` is whether the leader responds to the renewal of an expired lease only when the lease is revoked. This is so for
    /// Go's members, because they would repeat a refused request every 50 ms.
    case renewLease(LeaseID, waits: Bool = false)
    case timeToLive(LeaseID, wantsKeys: Bool)
    /// Contains the caller's token, because the leader checks the permission again.
    case promote(MemberID, token: String?)

    /// Whether two leaders may both carry out the request.
    fileprivate var isRepeatable: Bool { if case .promote = self { false } else { true } }
}

package enum ForwardedResponse: Sendable, Hashable {
    /// The leader's HTTP response.
    case http(status: Int, body: Bytes)
    case unreachable
}

final class LeaderForwarder {
    /// The most forwarded requests in flight. Each has a connection of its own. Further requests wait until one of them has its
    /// response.
    static let underWayMax = 64
    /// The time between two checks for callers whose deadline has passed. A check visits all waiting callers, and there may be very
    /// many.
    private static let expiryInterval: Duration = .seconds(1)

    private var lastToken: UInt64 = 0
    private var underWay: [UInt64: (request: ForwardedRequest, callers: [ForwardingContinuation])] = [:]
    private var waiting = ForwardingQueue()
    private var nextExpiry = Instant(nanoseconds: 0)
    /// Members to which this member should transfer leadership.
    private var leaderTransfers: [MemberID] = []
    private var retries: [Retry] = []
    private(set) var isStopped = false

    var hasRequests: Bool { !leaderTransfers.isEmpty || (!waiting.isEmpty && underWay.count < Self.underWayMax) }

    /// Forwards a request to the leader, which must be another member.
    func forward(_ request: ForwardedRequest, then continuation: ForwardingContinuation) { waiting.append(request, continuation) }

    /// Removes and returns the callers of the request with this token, which has its response.
    func takeCallers(of token: UInt64) -> [ForwardingContinuation] { underWay.removeValue(forKey: token)?.callers ?? [] }

    /// To be called when a leader was elected. The previous one may never respond. So the requests that may be carried out
    /// twice fail now, and their callers send them to the new leader.
    /// - Returns: these callers.
    func leaderChanged() -> [ForwardingContinuation] {
        var callers: [ForwardingContinuation] = []
        for (token, call) in underWay.sorted(by: { $0.key < $1.key }) where call.request.isRepeatable {
            underWay[token] = nil
            callers += call.callers
        }
        return callers + waiting.remove { request, _ in request.isRepeatable }
    }

    func transferLeadership(to target: MemberID) { leaderTransfers.append(target) }

    func takeRequests() -> (requests: [(UInt64, ForwardedRequest)], leaderTransfers: [MemberID]) {
        var requests: [(UInt64, ForwardedRequest)] = []
        while underWay.count < Self.underWayMax, let next = waiting.popFirst() {
            lastToken += 1
            underWay[lastToken] = next
            requests.append((lastToken, next.request))
        }
        defer { leaderTransfers = [] }
        return (requests, leaderTransfers)
    }

    /// Removes and returns the callers whose deadline has passed or whose call has ended. To be called with every tick.
    func expire(now: Instant) -> [ForwardingContinuation] {
        guard !waiting.isEmpty, now >= nextExpiry else { return [] }
        nextExpiry = now + Self.expiryInterval
        return waiting.remove { $1.deadline <= now || !$1.isOpen }
    }

    /// Keeps a step until the next tick, or until the member stops.
    func retry(_ retry: Retry) { if !isStopped { retries.append(retry) } }

    func takeRetries() -> [Retry] {
        defer { retries = [] }
        return retries
    }

    /// Drops the forwarded requests. The pending retries will find that the member has stopped.
    func stop() {
        isStopped = true
        (underWay, waiting) = ([:], ForwardingQueue())
    }
}

/// Measures how long there has been no leader. Streams whose clients require a leader end after a while without one.
struct LeaderAbsence {
    /// Streams that require a leader end after this many election timeouts without one, as in etcd.
    private static let timeoutsMax = 3

    private let max: Duration
    private var since: Instant?

    init(electionTimeout: Duration) { max = electionTimeout * Self.timeoutsMax }

    mutating func isTooLong(hasLeader: Bool, now: Instant) -> Bool {
        if hasLeader {
            since = nil
            return false
        }
        let since = since ?? now
        self.since = since
        return now - since >= max
    }
}

// Forwards requests to which only the leader can respond, such as the remaining time of a lease or whether a learner is
// ready. Followers send them over the peer port, and try again until the call times out.

import EtcdAdmission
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
    /// Equal requests are forwarded once for all their callers, in the first turn of any of their streams.
    private final class Merged {
        let request: ForwardedRequest
        /// Empty when the request has had its turn.
        var callers: [ForwardingContinuation] = []
        var streams: Set<ObjectIdentifier?> = []

        init(_ request: ForwardedRequest) { self.request = request }
    }

    /// The time between two checks for callers whose deadline has passed. A check visits all waiting callers, and there may be very
    /// many.
    private static let expiryInterval: Duration = .seconds(1)

    private var lastToken: UInt64 = 0
    private var underWay: [UInt64: (request: ForwardedRequest, callers: [ForwardingContinuation])] = [:]
    private var waiting: [ForwardedRequest: Merged] = [:]
    /// Streams take turns, so that one that renews many leases does not delay the others. All unary calls count as one stream.
    private let slots: Slots<ObjectIdentifier?, Merged>
    private let limiter: ClientLimiter
    private var nextExpiry = Instant(nanoseconds: 0)
    /// Members to which this member should transfer leadership.
    private var leaderTransfers: [MemberID] = []
    private var retries: [Retry] = []
    private(set) var isStopped = false

    init(_ admission: AdmissionControl) {
        slots = Slots(.forwarding, admission.meter, capacity: Limits.forwardedRequests)
        limiter = admission.limiter
    }

    var hasRequests: Bool { !leaderTransfers.isEmpty || (!slots.queue.isEmpty && !slots.isFull) }

    /// Forwards a request to the leader, which must be another member.
    func forward(_ request: ForwardedRequest, then continuation: ForwardingContinuation) {
        let writer: (any ResponseWriter)? = if case .renewLease = request { continuation.writer } else { nil }
        let merged = waiting[request] ?? Merged(request)
        waiting[request] = merged
        merged.callers.append(continuation)
        guard merged.streams.insert(writer?.identity).inserted else { return }
        slots.queue.append(merged, for: writer?.identity, weight: writer.map { limiter.weight(of: $0.caller) } ?? 1)
    }

    /// Removes and returns the callers of the request with this token, which has its response.
    func takeCallers(of token: UInt64) -> [ForwardingContinuation] {
        guard let call = underWay.removeValue(forKey: token) else { return [] }
        slots.leave()
        return call.callers
    }

    private func removeWaiting(where isRemoved: (ForwardedRequest, ForwardingContinuation) -> Bool) -> [ForwardingContinuation] {
        var (removed, visited) = ([ForwardingContinuation](), Set<ObjectIdentifier>())
        slots.queue.removeAll { merged in
            if visited.insert(ObjectIdentifier(merged)).inserted {
                removed += merged.callers.filter { isRemoved(merged.request, $0) }
                merged.callers.removeAll { isRemoved(merged.request, $0) }
            }
            return merged.callers.isEmpty
        }
        waiting = waiting.filter { !$0.value.callers.isEmpty }
        return removed
    }

    /// To be called when a leader was elected. The previous one may never respond. So the requests that may be carried out
    /// twice fail now, and their callers send them to the new leader.
    /// - Returns: these callers.
    func leaderChanged() -> [ForwardingContinuation] {
        var callers: [ForwardingContinuation] = []
        for (token, call) in underWay.sorted(by: { $0.key < $1.key }) where call.request.isRepeatable {
            callers += takeCallers(of: token)
        }
        return callers + removeWaiting { request, _ in request.isRepeatable }
    }

    func transferLeadership(to target: MemberID) { leaderTransfers.append(target) }

    func takeRequests() -> (requests: [(UInt64, ForwardedRequest)], leaderTransfers: [MemberID]) {
        var requests: [(UInt64, ForwardedRequest)] = []
        while let next = slots.next() {
            if next.callers.isEmpty { continue }
            let callers = next.callers.filter(\.isOpen)
            (next.callers, waiting[next.request]) = ([], nil)
            guard !callers.isEmpty, slots.enter() else { continue }
            lastToken += 1
            underWay[lastToken] = (next.request, callers)
            requests.append((lastToken, next.request))
        }
        defer { leaderTransfers = [] }
        return (requests, leaderTransfers)
    }

    /// Removes and returns the callers whose deadline has passed or whose call has ended. To be called with every tick.
    func expire(now: Instant) -> [ForwardingContinuation] {
        guard !waiting.isEmpty, now >= nextExpiry else { return [] }
        nextExpiry = now + Self.expiryInterval
        return removeWaiting { $1.deadline <= now || !$1.isOpen }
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
        (underWay, waiting) = ([:], [:])
        slots.queue.removeAll()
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

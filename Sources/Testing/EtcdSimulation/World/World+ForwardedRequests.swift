// Requests that members forward to the leader over the peer port, because only the leader can respond to them.

import EtcdBase
import EtcdLease
import EtcdMember
import EtcdRaft

/// A forwarded request on its way to the leader, and later its response on the way back.
struct RequestInTransit {
    var source: Int
    var incarnation: Int
    var token: UInt64
    var request: ForwardedRequest
    var target: Int
    var response: ForwardedResponse?
}

extension World {
    /// The same timeout as in the server's `LeaderConnection`.
    private static let forwardTimeout = VirtualTime.milliseconds(5000)

    func forward(_ request: ForwardedRequest, _ token: UInt64, from source: SimulatedMember) {
        let lead = source.state?.raftStatus.lead ?? 0
        let number = newNumber()
        let target = members.first { $0.id == lead && !$0.isRemoved }
        forwardedRequests[number] = RequestInTransit(
            source: source.slot, incarnation: source.incarnation, token: token, request: request,
            target: target?.slot ?? source.slot)
        if settings.bug == .renewAtFollower, case .renewLease(let id, _) = request, let lease = source.state?.lessor.leases[id] {
            let renewed = LeaseTime.renewed(id, ttl: lease.grantedTTL)
            return scheduleResponse(number, .http(status: 200, body: renewed), after: network.delay())
        }
        guard let target, target.isRunning, !network.isCut(source.slot, target.slot) else {
            return scheduleResponse(number, .unreachable, after: network.delay())
        }
        let arrival = max(now + network.delay(), network.clogEnd(source.slot, target.slot))
        scheduler.schedule(.forwardedRequestArrives(number), at: arrival)
        scheduler.schedule(.forwardedRequestEnds(number), after: Self.forwardTimeout)
    }

    private func scheduleResponse(_ number: UInt64, _ response: ForwardedResponse, after delay: VirtualTime) {
        guard forwardedRequests[number] != nil, forwardedRequests[number]?.response == nil else { return }
        forwardedRequests[number]?.response = response
        scheduler.schedule(.forwardedRequestEnds(number), after: delay)
    }

    func forwardedRequestArrives(_ number: UInt64) {
        guard let transit = forwardedRequests[number] else { return }
        let target = members[transit.target]
        if target.pausedUntil > now { return scheduler.schedule(.forwardedRequestArrives(number), at: target.pausedUntil) }
        guard target.isRunning, !network.isCut(transit.source, transit.target) else {
            return scheduleResponse(number, .unreachable, after: network.delay())
        }
        target.post(.forwarded(number, transit.request))
        scheduleIteration(target)
    }

    /// Sends the response back to the member that forwarded the request.
    func respond(_ number: UInt64, _ response: ForwardedResponse) {
        // The response can get lost although the leader has renewed the lease.
        guard let transit = forwardedRequests[number], !network.isCut(transit.target, transit.source) else { return }
        scheduleResponse(number, response, after: network.delay())
    }

    /// Delivers the response, or `unreachable` if there is none in time.
    func forwardedRequestEnds(_ number: UInt64) {
        guard let transit = forwardedRequests[number] else { return }
        let source = members[transit.source]
        if source.pausedUntil > now { return scheduler.schedule(.forwardedRequestEnds(number), at: source.pausedUntil) }
        forwardedRequests[number] = nil
        guard source.incarnation == transit.incarnation else { return }
        source.post(.leaderResponded(transit.token, transit.response ?? .unreachable))
        scheduleIteration(source)
    }
}

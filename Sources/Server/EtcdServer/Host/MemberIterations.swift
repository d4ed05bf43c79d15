// Runs the iterations of a member: passes events to it until nothing is left to do.

import EtcdBase
import EtcdMember

/// Owns a `Member`, and the events that wait for its next step.
final class MemberIterations {
    private var member: Member
    /// The member's state and services, which the other parts of the server read between steps.
    let state: MemberState
    let services: MemberServices
    /// The events for the next step, in order of arrival.
    private var events: [MemberEvent] = []
    /// The events of the current step. The two arrays take turns, so that a step allocates none.
    private var taken: [MemberEvent] = []
    private(set) var isRunning = false
    /// The closures that wait for responses to the host's requests, by token.
    private var requests: [UInt64: (HostResponse) -> Void] = [:]
    private var lastToken: UInt64 = 0

    init(_ member: consuming Member) {
        (state, services) = (member.state, member.services)
        self.member = member
    }

    /// Adds an event for the next step.
    func add(_ event: MemberEvent) { events.append(event) }

    /// Makes the event for a request of the host.
    /// - Parameter finish: gets the response from `deliver`.
    func event(for request: HostRequest, _ finish: @escaping (HostResponse) -> Void) -> MemberEvent {
        lastToken += 1
        requests[lastToken] = finish
        return .request(lastToken, request)
    }

    func deliver(_ responses: [(UInt64, HostResponse)]) {
        for (token, response) in responses { requests.removeValue(forKey: token)?(response) }
    }

    /// Drops what waits for a member that has ended. The closures would keep the host in memory, and the events the database.
    func dropRequests() {
        // A status page waits for its user without a timeout. The closures of other requests ignore this response.
        deliver(requests.keys.map { ($0, .user(nil)) })
        events = []
    }

    /// Runs an iteration: at least one step, and further ones while there are new events or the member has work.
    /// - Parameter carryOut: carries out the effects of a step. Returns false to end the iteration.
    func run(now: Instant, carryOut: (Effects) -> Bool) {
        isRunning = true
        defer { isRunning = false }
        repeat {
            swap(&taken, &events)
            defer { taken.removeAll(keepingCapacity: true) }
            guard carryOut(member.handle(taken, now: now)) else { return }
        } while member.hasWork || !events.isEmpty
    }

    /// Whether another iteration should begin as soon as the event loop has served its sockets.
    var hasMore: Bool { member.hasMore }

    /// Fails all waiting and all later requests.
    func stop() -> Effects { member.stop() }

    /// Returns what still has to be written to the log and the database.
    func close() -> Effects { member.close() }
}

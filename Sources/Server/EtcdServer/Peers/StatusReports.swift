// What the other members of the cluster say about themselves, for the status page. They are asked only while somebody looks at the
// page, and at most once in some seconds.

import EtcdBase
import EtcdHTTPClient
import EtcdMembership
import EtcdPeerTransport
import EtcdStatusPage
import NIOCore

/// Asks the other members for their status. Confined to the member's event loop.
final class StatusReports {
    /// Where members of this program respond on the peer port.
    static let path = "/members/status"
    /// Responses are used again for this long, whatever the number of requests for the page.
    private static let lifetime = Duration.seconds(2)
    /// A page shows "unknown" for members that need longer.
    private static let timeout = TimeAmount.seconds(1)

    private(set) var reports: [MemberID: StatusReport] = [:]
    private(set) var unanswered: [MemberID] = []
    /// The highest index that was committed when the members were asked. They are compared with this one, because a busy cluster
    /// commits thousands of entries until their responses are used.
    private(set) var commitIndex: LogIndex = 0
    private var waiting: [() -> Void] = []
    private var expiry = Instant(nanoseconds: 0)

    /// Brings `reports` up to date, and then runs `done`. All callers that wait share the same requests.
    /// - Parameters:
    ///   - members: the other members that can be reached.
    ///   - commitIndex: this member's.
    func update(
        _ members: [ClusterMember], _ client: PeerHTTPClient?, commitIndex: LogIndex, now: Instant, _ done: @escaping () -> Void
    ) {
        guard let client, !members.isEmpty else {
            reports = [:]
            return done()
        }
        if now < expiry { return done() }
        waiting.append(done)
        guard waiting.count == 1 else { return }
        self.commitIndex = commitIndex
        PeerFanout(client: client, timeout: Self.timeout).send(members, "GET", Self.path) { [self] responses in
            take(responses)
            expiry = now + Self.lifetime
            let callers = waiting
            waiting = []
            for caller in callers { caller() }
        }
    }

    /// If this member lags, the others have applied entries that it does not know to be committed.
    static func commitIndex(known: LogIndex, _ reports: some Sequence<StatusReport>) -> LogIndex {
        reports.reduce(known) { max($0, $1.appliedIndex) }
    }

    /// Members of Go etcd respond with 404, and have no report.
    private func take(_ responses: [(member: ClusterMember, response: PeerResponse?)]) {
        reports = [:]
        unanswered = responses.filter { $0.response == nil }.map(\.member.id)
        for (member, response) in responses {
            guard let response, response.status == 200 else { continue }
            reports[member.id] = try? StatusReport(response.body)
        }
        commitIndex = Self.commitIndex(known: commitIndex, reports.values)
    }
}

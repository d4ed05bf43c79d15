// Sends forwarded requests to the leader, trying its peer URLs one after the other.

import EtcdBase
import EtcdHTTPClient
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import NIOCore
import NIOHTTP1

/// Confined to the member's event loop.
final class LeaderConnection {
    private unowned let member: MemberHost
    /// The timeout of a forwarded request. It is long enough for a lease renewal, which waits at the leader for a second at most.
    private static let timeout: TimeAmount = .seconds(5)

    init(_ member: MemberHost) {
        self.member = member
    }

    func run(_ token: UInt64, _ forwarded: ForwardedRequest) {
        guard let client = member.transport?.client else { return finish(token, .unreachable) }
        let urls = member.membership.member(member.raftStatus.lead)?.peerURLs ?? []
        let request = ForwardedPeerRequest(forwarded)
        client.request(
            "POST", oneOf: urls, path: request.path, headers: request.headers, body: request.body, timeout: Self.timeout
        ) { [weak self] response in
            self?.finish(token, response.map { .http(status: $0.status, body: $0.body) } ?? .unreachable)
        }
    }

    private func finish(_ token: UInt64, _ response: ForwardedResponse) { member.post(.leaderResponded(token, response)) }
}

struct ForwardedPeerRequest {
    /// The header field (RFC 7240) with which a member asks the leader to respond at once to the renewal of an expired lease.
    /// Members of Go etcd don't send it.
    private static let noWait = (name: "Prefer", value: "wait=0")

    var path: String
    var headers: HTTPHeaders = ["Content-Type": "application/protobuf"]
    var body = Bytes()

    init(_ forwarded: ForwardedRequest) {
        switch forwarded {
        case .renewLease(let id, let waits):
            path = "/leases"
            if !waits { headers.add(name: Self.noWait.name, value: Self.noWait.value) }
            body = LeaseQuery(id, wantsKeys: false).encoded
        case .timeToLive(let id, let wantsKeys):
            path = "/leases/internal"
            body = LeaseQuery(id, wantsKeys: wantsKeys).internalRequest
        case .promote(let id, let token):
            path = "/members/promote/\(id)"
            headers = [:]
            if let token { headers.add(name: "Authorization", value: token) }
        }
    }

    /// Whether the leader should respond to the renewal of an expired lease only when the lease is revoked.
    static func waits(_ headers: HTTPHeaders) -> Bool { headers.first(name: noWait.name) != noWait.value }
}

// Requests between members other than Raft messages: the member list, versions, leases, hashes, copies and promotions of learners.

import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdHTTPClient
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdStateMachine
import EtcdWireFormat
import NIOHTTP1

/// Confined to the member's event loop.
final class PeerRoutes {
    private unowned let member: MemberHost
    private static let leaseBodyBytesMax = 64 << 10
    private static let promotePrefix = "/members/promote/"
    /// Forwarded requests without a response yet, by token.
    private var replies: [UInt64: (request: ForwardedRequest, reply: PeerReply)] = [:]
    private var lastToken: UInt64 = 0

    init(_ member: MemberHost) {
        self.member = member
    }

    func respond(_ request: PeerRequest, _ reply: PeerReply) {
        switch request.path {
        case "/members": reply(members(request))
        case "/version": reply(version(request))
        case StatusReports.path: reply(status(request))
        case HistoryKeeper.path: reply(member.peerComponents?.history.response(request) ?? .notFound)
        case Standing.path: reply(member.standingResponse(request))
        case JoinRequest.path: member.respond(toJoin: request, reply)
        case "/leases", "/leases/internal": lease(request, reply)
        case "/members/hashkv": hash(request, reply)
        case DigestRequest.path: digest(request, reply)
        case CopyRequest.path: copy(request, reply)
        case "/downgrade/enabled": downgrade(request, reply)
        default:
            guard request.path.hasPrefix(Self.promotePrefix) else { return reply(.notFound) }
            promote(request, reply)
        }
    }

    private var clusterHeader: HTTPHeaders { member.state.identity.headers }

    private func json(_ value: JSONValue, _ headers: HTTPHeaders = [:]) -> PeerResponse {
        .json(200, Bytes(value.encoded + [UInt8(ascii: "\n")]), headers: headers)
    }

    // MARK: Members and versions

    private func members(_ request: PeerRequest) -> PeerResponse {
        guard request.method == "GET" else { return .methodNotAllowed("GET") }
        var headers: HTTPHeaders = clusterHeader
        // A change of the members is applied only when it is durable.
        if member.state.isStalled || member.state.replica.hasStoppedApplying { headers.add(name: ClusterLookup.staleHeader, value: "true") }
        return json(.array(member.membership.members.map(\.json)), headers)
    }

    private func version(_ request: PeerRequest) -> PeerResponse {
        guard request.method == "GET" else { return .methodNotAllowed("GET") }
        return .json(200, member.versionReport)
    }

    /// The status of this member, for the status page of another one. Go etcd has no such path.
    private func status(_ request: PeerRequest) -> PeerResponse {
        request.method == "GET" ? protobuf(member.statusReport) : .methodNotAllowed("GET")
    }

    private func downgrade(_ request: PeerRequest, _ reply: PeerReply) {
        guard request.method == "GET" else { return reply(.methodNotAllowed("GET")) }
        member.whenCurrent { [member, clusterHeader] outcome in
            switch outcome {
            case .failure(let error):
                reply(.text(500, "failed linearized read: \(error.message)", headers: clusterHeader))
            case .success:
                let text = member.membership.downgrade.isEnabled ? "true" : "false"
                var headers = clusterHeader
                headers.replaceOrAdd(name: "Content-Type", value: "text/plain")
                reply(PeerResponse(status: 200, headers: headers, body: Bytes(text)))
            }
        }
    }

    private func promote(_ request: PeerRequest, _ reply: PeerReply) {
        guard request.method == "POST" else { return reply(.methodNotAllowed("POST")) }
        let text = String(request.path.dropFirst(Self.promotePrefix.count))
        guard let id = UInt64(text) else {
            return reply(.text(404, "member \(text) not found in cluster", headers: clusterHeader))
        }
        let token = request.headers.first(name: "Authorization").map(CallMetadata.token(inField:))
        forward(.promote(id, token: token), reply)
    }

    // MARK: Requests for the leader

    /// Passes the request to the member, whose response comes to `finish`.
    private func forward(_ request: ForwardedRequest, _ reply: PeerReply) {
        lastToken += 1
        replies[lastToken] = (request, reply)
        member.post(.forwarded(lastToken, request))
    }

    /// Sends the member's response to the peer that forwarded the request.
    func finish(_ token: UInt64, _ response: ForwardedResponse) {
        guard let (request, reply) = replies.removeValue(forKey: token) else { return }
        guard case .http(let status, let body) = response else { return reply(.text(500, "not a primary lessor")) }
        if case .promote = request {
            if status == 200 { return reply(.json(200, body, headers: clusterHeader)) }
            return reply(.text(status, body.description, headers: clusterHeader))
        }
        if status == 200 { return reply(protobuf(body)) }
        reply(.text(status, body.description))
    }

    private func lease(_ request: PeerRequest, _ reply: PeerReply) {
        guard request.method == "POST" else { return reply(.text(405, "Method Not Allowed")) }
        if request.body.count > Self.leaseBodyBytesMax { return reply(.text(413, "request body too large")) }
        let query: LeaseQuery
        do throws(WireError) {
            query = request.path == "/leases" ? try LeaseQuery(request.body) : try LeaseQuery(internalRequest: request.body)
        } catch {
            return reply(.text(400, "error unmarshalling request"))
        }
        if request.path == "/leases/internal" { return forward(.timeToLive(query.id, wantsKeys: query.wantsKeys), reply) }
        forward(.renewLease(query.id, waits: ForwardedPeerRequest.waits(request.headers)), reply)
    }

    private func protobuf(_ body: Bytes) -> PeerResponse {
        PeerResponse(status: 200, headers: ["Content-Type": "application/protobuf"], body: body)
    }

    // MARK: Copies and hashes

    /// Nil if the request is a POST from this cluster.
    private func refusal(of request: PeerRequest) -> PeerResponse? {
        guard request.method == "POST" else { return .methodNotAllowed("POST") }
        return member.state.identity.isNamed(in: request.headers) ? nil : .text(412, "cluster ID mismatch")
    }

    private func copy(_ request: PeerRequest, _ reply: PeerReply) {
        if let refusal = refusal(of: request) { return reply(refusal) }
        guard let wanted = CopyRequest(decoding: request.body) else { return reply(.text(400, "error unmarshalling request")) }
        member.sendCopy(wanted) { reply(PeerResponse(status: 200, body: Bytes($0.rawValue))) }
    }

    private func digest(_ request: PeerRequest, _ reply: PeerReply) {
        if let refusal = refusal(of: request) { return reply(refusal) }
        guard let wanted = DigestRequest(jsonBytes: request.body) else { return reply(.text(400, "error unmarshalling request")) }
        member.digest(wanted) { [id = member.memberID] in reply(.json(200, $0.encoded(by: id))) }
    }

    private func hash(_ request: PeerRequest, _ reply: PeerReply) {
        guard request.method == "GET" else { return reply(.methodNotAllowed("GET")) }
        if request.headers.contains(name: "X-Etcd-Cluster-ID"), !member.state.identity.isNamed(in: request.headers) {
            return reply(.text(412, "cluster ID mismatch"))
        }
        guard let revision = Self.hashRevision(request.body) else { return reply(.text(400, "error unmarshalling request")) }
        if !member.condition.allows(.showState) { return reply(.text(503, "this member has no database")) }
        let view = member.view
        let respond: (Result<HashKVResult, MVCCError>) -> Void = { [self] outcome in
            switch outcome {
            case .success(let hash):
                let object = JSONValue.object([
                    "header": .object(["revision": .signed(view.latestRevision)]),
                    "hash": .unsigned(UInt64(hash.hash)), "compact_revision": .signed(hash.compactRevision),
                    "hash_revision": .signed(hash.revision),
                ])
                var headers = clusterHeader
                if !member.condition.allows(.vouch) { headers.add(name: PeerHash.damageHeader, value: "true") }
                reply(.json(200, Bytes(object.encoded), headers: headers))
            case .failure(.compacted): reply(.text(400, "mvcc: required revision has been compacted"))
            case .failure(.futureRevision): reply(.text(400, "mvcc: required revision is a future revision"))
            case .failure(let error): reply(.text(400, EtcdError(error).message))
            }
        }
        member.hash(view, at: revision, respond)
    }

    /// The revision that the request asks for, 0 for the newest. Nil if Go's decoder would reject the body.
    private static func hashRevision(_ body: Bytes) -> Int64? {
        guard let json = try? JSONValue(parsing: body) else { return nil }
        guard case .object = json else { return json == .null ? 0 : nil }
        switch json["revision"] {
        case nil, .null: return 0
        case .signed(let revision): return revision
        case .unsigned(let revision): return Int64(exactly: revision)
        default: return nil
        }
    }
}

// The server as the host of `CorruptionMonitor`: requests for other members' hashes.

import EtcdBase
import EtcdHTTPClient
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdServerConfiguration
import NIOCore
import NIOHTTP1

extension MemberHost {
    func hashes(at revision: Int64, of members: [ClusterMember], _ done: @escaping ([HashOutcome]) -> Void) {
        hashes(at: revision, of: members, timeout: requestTimeout, done)
    }

    func hashes(at revision: Int64, of members: [ClusterMember], timeout: TimeAmount, _ done: @escaping ([HashOutcome]) -> Void) {
        guard let client = transport?.client else { return done([]) }
        var headers: HTTPHeaders = state.identity.headers
        headers.add(name: "Content-Type", value: "application/json")
        PeerFanout(client: client, timeout: timeout).send(
            members, "GET", "/members/hashkv", headers: headers,
            body: Bytes(JSONValue.object(["revision": .signed(revision)]).encoded)
        ) { responses in
            done(responses.map { HashOutcome($0.member.id, $0.response) })
        }
    }
}

extension HashOutcome {
    fileprivate init(_ id: MemberID, _ response: PeerResponse?) {
        guard let response, response.status == 200, let json = try? JSONValue(parsing: response.body) else {
            self = response.map { .refused(id, $0.body.description) } ?? .none(id)
            return
        }
        func number(_ json: JSONValue?) -> UInt64 { json?.unsigned ?? 0 }
        // Go omits fields that are 0, and sends -1 if nothing was compacted.
        let compacted: Int64 = json["compact_revision"] == .signed(-1) ? -1 : Int64(clamping: number(json["compact_revision"]))
        var hash: PeerHash = PeerHash(
            id: id, hash: number(json["hash"]), compactRevision: compacted, revision: Int64(clamping: number(json["header"]?["revision"])))
        hash.isDamaged = response.headers.contains(name: PeerHash.damageHeader)
        self = .hash(hash)
    }
}

extension PeerHash {
    static let damageHeader: String = "X-Member-Damaged"
}

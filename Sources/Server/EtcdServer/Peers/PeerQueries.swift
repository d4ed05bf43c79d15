// Carries a member's questions about digests, hashes and copies to the other members.
//
//     POST /members/repair    {"from": ID, "number": N, "index": I, "peerURLs": {"ID": [URL]}}; the response is one word of `CopyAnswer`
//
// The copy itself comes as a posted snapshot. Go etcd has no such path.

import EtcdBase
import EtcdCondition
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import NIOCore
import NIOHTTP1

extension CopyRequest {
    static let path = "/members/repair"

    fileprivate var encoded: Bytes {
        var fields = [JSONValue.Member(key: "from", value: .unsigned(from)), JSONValue.Member(key: "number", value: .unsigned(number))]
        if let indexMin { fields.append(JSONValue.Member(key: "index", value: .unsigned(indexMin))) }
        let urls: [JSONValue.Member] = peerURLs.map { JSONValue.Member(key: "\($0)", value: .array($1.map(JSONValue.string))) }
        fields.append(JSONValue.Member(key: "peerURLs", value: .object(urls)))
        return Bytes(JSONValue.object(fields).encoded)
    }

    init?(decoding body: Bytes) {
        guard let json = try? JSONValue(parsing: body), let from = json["from"]?.unsigned, let number = json["number"]?.unsigned,
            json["index"] == nil || json["index"]?.unsigned != nil
        else { return nil }
        var peerURLs: [MemberID: Set<String>] = [:]
        for entry in json["peerURLs"]?.members ?? [] {
            guard let id = MemberID(entry.key), let urls = entry.value.array else { return nil }
            peerURLs[id] = Set(urls.compactMap(\.string))
        }
        self.init(from: from, number: number, indexMin: json["index"]?.unsigned, peerURLs: peerURLs)
    }
}

extension MemberHost {
    /// A member reads its whole database for a hash, after those of other callers.
    private static let hashTimeout = TimeAmount.seconds(300)
    /// A member visits its whole key index for a digest, after those for other members.
    private static let digestTimeout = TimeAmount.seconds(60)
    /// A source answers at once.
    private static let copyTimeout = TimeAmount.seconds(3)

    func send(_ query: AddressedQuery, _ peers: PeerComponents) {
        let finish: (PeerAnswer) -> Void = { [weak self] in self?.post(.peerAnswered(query, $0)) }
        guard let target = membership.member(query.target) else { return finish(.none) }
        switch query.query {
        case .digest(let request):
            peers.transport.client.request(
                "POST", oneOf: target.peerURLs, path: DigestRequest.path, headers: state.identity.headers,
                body: request.encoded, timeout: Self.digestTimeout
            ) { response in
                if response?.status == 404 { return finish(.digest(.refused(.unsupported))) }
                finish(
                    response.flatMap { DigestAnswer(decoding: $0.body, of: target.id, at: request.index) }.map(PeerAnswer.digest) ?? .none)
            }
        case .hash(let revision, let wantsAuthRevision):
            let metrics = PeerFanout(client: peers.transport.client, timeout: requestTimeout, urls: \.clientURLs)
            hashes(at: revision, of: [target], timeout: Self.hashTimeout) { outcomes in
                var summary = DataSummary()
                if case .hash(let theirs)? = outcomes.first {
                    summary = DataSummary(revision: theirs.revision, hash: theirs.result(at: revision == 0 ? theirs.revision : revision))
                }
                metrics.send(wantsAuthRevision ? [target] : [], "GET", "/metrics") { pages in
                    summary.authRevision =
                        pages.first?.response.flatMap { DataSummary.authRevision(of: target.id, inMetrics: $0.body) } ?? 0
                    finish(.hash(summary))
                }
            }
        case .copy(let request):
            peers.transport.client.request(
                "POST", oneOf: target.peerURLs, path: CopyRequest.path, headers: state.identity.headers,
                body: request.encoded, timeout: Self.copyTimeout
            ) { response in
                guard let response else { return finish(.none) }
                if response.status == 412 { return finish(.copy(.stranger)) }
                finish(.copy(CopyAnswer(rawValue: response.body.description) ?? .unsupported))
            }
        }
    }
}

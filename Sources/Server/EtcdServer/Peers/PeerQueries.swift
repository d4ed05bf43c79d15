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
import EtcdMessages
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import NIOCore
import NIOHTTP1

extension CopyRequest {
    static let path = "/members/repair"

    private struct Wire: Codable {
        let from: MemberID
        let number: UInt64
        let index: LogIndex?
        let peerURLs: [String: Set<String>]?
    }

    var encoded: Bytes { Wire(from: from, number: number, index: indexMin, peerURLs: peerURLs.byDecimalID).jsonBytes }

    init?(decoding body: Bytes) {
        guard let wire = Wire(jsonBytes: body), let peerURLs = (wire.peerURLs ?? [:]).byMemberID else { return nil }
        self.init(from: wire.from, number: wire.number, indexMin: wire.index, peerURLs: peerURLs)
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
                body: request.jsonBytes, timeout: Self.digestTimeout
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

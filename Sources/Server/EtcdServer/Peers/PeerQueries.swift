// Carries a member's questions about hashes and copies to the other members, and logs its repairs.
//
//     POST /members/repair    {"from": ID, "number": N, "index": I}; the response is one word of `CopyAnswer`
//
// The copy itself comes as a posted snapshot. Go etcd has no such path.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdServerLog
import NIOCore
import NIOHTTP1

extension CopyRequest {
    static let path = "/members/repair"

    fileprivate var encoded: Bytes {
        var fields = [JSONValue.Member(key: "from", value: .unsigned(from)), JSONValue.Member(key: "number", value: .unsigned(number))]
        if let indexMin { fields.append(JSONValue.Member(key: "index", value: .unsigned(indexMin))) }
        return Bytes(JSONValue.object(fields).encoded)
    }

    init?(decoding body: Bytes) {
        guard let json = try? JSONValue(parsing: body), let from = json["from"]?.unsigned, let number = json["number"]?.unsigned,
            json["index"] == nil || json["index"]?.unsigned != nil
        else { return nil }
        self.init(from: from, number: number, indexMin: json["index"]?.unsigned)
    }
}

extension MemberHost {
    /// A member reads its whole database for a hash, after those of other callers.
    private static let hashTimeout = TimeAmount.seconds(300)
    /// A source answers at once.
    private static let copyTimeout = TimeAmount.seconds(3)

    func send(_ query: AddressedQuery, _ peers: PeerComponents) {
        let finish: (PeerAnswer) -> Void = { [weak self] in self?.post(.peerAnswered(query, $0)) }
        guard let target = membership.member(query.target) else { return finish(.none) }
        switch query.query {
        case .hash(let revision):
            peers.corruption.requestPeerHashes(revision, from: [target], timeout: Self.hashTimeout) { outcomes in
                guard case .hash(let theirs)? = outcomes.first else { return finish(.none) }
                finish(.hash(theirs.result(at: revision == 0 ? theirs.revision : revision)))
            }
        case .copy(let request):
            peers.transport.client.request(
                "POST", oneOf: target.peerURLs, path: CopyRequest.path, headers: ["X-Etcd-Cluster-ID": hexadecimal(clusterID)],
                body: request.encoded, timeout: Self.copyTimeout
            ) { response in
                guard let response else { return finish(.none) }
                if response.status == 412 { return finish(.copy(.stranger)) }
                finish(.copy(CopyAnswer(rawValue: response.body.description) ?? .unsupported))
            }
        }
    }

    func write(_ event: RepairEvent) {
        let local = LogField.string("local-member-id", hexadecimal(memberID))
        func remote(_ id: MemberID) -> LogField { .string("remote-peer-id", hexadecimal(id)) }
        switch event {
        case .began(let source, let damage):
            logger.warn("repairing the database with another member's copy", [local, remote(source), .error(damage)])
        case .failed(let reason): logger.warn("an attempt to repair the database has failed", [local, .error(reason)])
        case .impossible(let reason): logger.error(RepairStatus.blockedText, [local, .error(reason)] + advice)
        case .finished(let source, let index, let took, let oldFile):
            let kept = oldFile.map { [LogField.string("old-database", $0)] } ?? []
            logger.warn("repaired the database", [local, remote(source), .uint("index", index), .duration("took", took)] + kept)
        case .copyRequested(let target): logger.info("checking the database, to send a copy to a damaged member", [local, remote(target)])
        }
    }
}

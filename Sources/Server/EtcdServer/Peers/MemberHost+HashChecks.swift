// The server as the host of `CorruptionMonitor`: requests for other members' hashes, and etcd's log lines.

import EtcdBase
import EtcdHTTPClient
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdServerConfiguration
import EtcdServerLog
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

    func report(_ notice: HashCheckNotice) {
        let (local, leader): (LogField, LogField) = (Self.field("local-member-id", memberID), Self.field("leader-id", memberID))
        let timeout: LogField = .duration("timeout", configuration.raft.requestTimeout)
        switch notice {
        case .initialCheckBegins: logger.info("starting initial corruption check", [local, timeout])
        case .initialCheckSkipped:
            logger.warn("skipped the initial corruption check, so that the damaged database can be repaired", [local])
        case .initialCheckPassed: logger.info("initial corruption checking passed; no corruption", [local])
        case .noInitialHash(let id, let refusal?):
            logger.warn("cannot fetch hash from remote peer", [local, Self.field("remote-peer-id", id), .error(refusal)])
        case .noInitialHash(let id, nil): logger.warn("failed hash kv request", [local, Self.field("remote-peer-id", id)])
        case .differs(let difference, let own, let theirs):
            logger.warn(
                difference.text,
                [
                    local, .int("local-member-revision", own.revision), .int("local-member-compact-revision", own.compactRevision),
                    .uint("local-member-hash", own.hash), Self.field("remote-peer-id", theirs.id),
                    .int("remote-peer-revision", theirs.revision), .int("remote-peer-compact-revision", theirs.compactRevision),
                    .uint("remote-peer-hash", theirs.hash),
                ])
        case .failed(let reason): logger.warn("failed to check hash KV", [.error(reason)])
        case .ownHashChanged(let before, let after):
            logger.warn(
                "found hash mismatch",
                [
                    .int("revision-1", before.revision), .uint("hash-1", before.hash), .int("revision-2", after.revision),
                    .uint("hash-2", after.hash),
                ])
        case .laterRevision(let own, let theirs):
            logger.warn(
                "revision from follower must be less than or equal to leader's",
                [.int("leader-revision", own), .int("follower-revision", theirs.revision), Self.field("follower-peer-id", theirs.id)])
        case .checked(let peers): logger.info("finished peer corruption check", [.int("number-of-peers-checked", peers)])
        case .compactionCheckBegins: logger.info("starting compact hash check", [local, timeout])
        case .compactionCheckEnds(let hashes): logger.info("finished compaction hash check", [.int("number-of-hashes-checked", hashes)])
        case .compactionSkipped(let id, let reason):
            logger.warn("Skipped peer's hash", [leader, Self.field("peer-id", id), .string("reason", reason)])
        case .compactionAgrees(let revision, let peers):
            logger.info("successfully checked hash on whole cluster", [.int("number-of-peers-checked", peers), .int("revision", revision)])
        case .compactionDiffers(let own, let hash, let ids, let hasMajority):
            logger.error(
                "Detected compaction hash mismatch",
                [
                    leader, .int("leader-revision", own.revision), .int("leader-compact-revision", own.compactRevision),
                    .uint("leader-hash", own.hash), .uint("peer-hash", hash), .strings("peer-ids", ids.map(hexadecimal)),
                    .bool("quorum-exist", hasMajority),
                ])
        }
    }

    private static func field(_ key: String, _ id: MemberID) -> LogField { .string(key, hexadecimal(id)) }
}

extension HashCheckNotice.Difference {
    fileprivate var text: String {
        switch self {
        case .initialHash: "found different hash values from remote peer"
        case .initialCompaction: "found different compact revision values from remote peer"
        case .laterCompaction: "compact revision from follower must be less than or equal to leader's"
        case .hash: "same compact revision then hashes must match"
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

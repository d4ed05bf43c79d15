// Checks that all members have the same keys, by comparing hashes at the same revision: when a member starts, and periodically
// on the leader. A difference raises the CORRUPT alarm, which makes the cluster refuse writes.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdRaft
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore
import NIOHTTP1

/// Confined to the member's event loop.
final class CorruptionMonitor {
    private unowned let member: MemberHost
    private var isChecking = false
    /// The newest compaction whose hash all members share.
    private var verifiedCompaction: Int64 = 0

    init(_ member: MemberHost) {
        self.member = member
    }

    struct PeerHash {
        var id: MemberID
        var hash: UInt64
        var compactRevision: Int64
        var revision: Int64

        func result(at requested: Int64) -> HashKVResult {
            HashKVResult(hash: UInt32(truncatingIfNeeded: hash), compactRevision: compactRevision, revision: requested)
        }
    }

    enum HashOutcome {
        case hash(PeerHash)
        case refused(MemberID, String)
        case none(MemberID)
    }

    // MARK: At the start

    /// Compares this member's keys with those of the others, before it takes part in the cluster.
    /// - Parameter done: gets the reason why this member must not start, or nil.
    func checkInitially(_ done: @escaping (String?) -> Void) {
        let local = LogField.string("local-member-id", hexadecimal(member.memberID))
        member.logger.info(
            "starting initial corruption check",
            [local, .duration("timeout", member.configuration.raft.requestTimeout)])
        hashLocally { [self] outcome in
            // The checksums keep known damage from clients, and only a member that runs can be repaired.
            if !member.condition.allows(.copyFile), member.state.settings.repairsDatabase, member.membership.members.count > 1 {
                member.logger.warn("skipped the initial corruption check, so that the damaged database can be repaired", [local])
                return done(nil)
            }
            guard case .success(let own) = outcome else {
                return done("\(hexadecimal(member.memberID)) failed to fetch hash")
            }
            requestPeerHashes(own.revision) { [self] responses in
                var differing = 0
                for response in responses {
                    switch response {
                    case .hash(let theirs) where theirs.hash != UInt64(own.hash):
                        if theirs.compactRevision == own.compactRevision {
                            differing += 1
                            warn("found different hash values from remote peer", own, theirs)
                        } else {
                            warn("found different compact revision values from remote peer", own, theirs)
                        }
                    case .hash: break
                    case .refused(let id, let reason):
                        member.logger.warn(
                            "cannot fetch hash from remote peer",
                            [local, .string("remote-peer-id", hexadecimal(id)), .error(reason)])
                    case .none(let id):
                        member.logger.warn(
                            "failed hash kv request", [local, .string("remote-peer-id", hexadecimal(id))])
                    }
                }
                if differing > 0 { return done("\(hexadecimal(member.memberID)) found data inconsistency with peers") }
                member.logger.info("initial corruption checking passed; no corruption", [local])
                done(nil)
            }
        }
    }

    // MARK: Periodically

    func checkPeriodically() {
        guard !isChecking, member.raftStatus.lead == member.memberID, member.condition.allows(.showState) else { return }
        isChecking = true
        hashLocally { [self] outcome in
            guard case .success(let before) = outcome else { return fail("failed to hash the keys") }
            // Hashing has compared the rows with their checksums.
            guard member.condition.allows(.vouch) else { return fail("the data of this member are damaged, so it judges no other") }
            requestPeerHashes(before.revision) { [self] responses in
                member.whenCurrent { [self] outcome in
                    if case .failure(let error) = outcome { return fail(error.message) }
                    let latest = member.view.latestRevision
                    hashLocally { [self] outcome in
                        guard case .success(let after) = outcome else { return fail("failed to hash the keys") }
                        isChecking = false
                        compare(before, after, latest: latest, responses)
                    }
                }
            }
        }
    }

    private func fail(_ reason: String) {
        isChecking = false
        member.logger.warn("failed to check hash KV", [.error(reason)])
    }

    private func compare(_ before: HashKVResult, _ after: HashKVResult, latest: Int64, _ responses: [HashOutcome]) {
        var isAlarmed = false
        func alarm(_ id: MemberID) {
            guard !isAlarmed else { return }
            isAlarmed = true
            raise(id)
        }
        if after.hash != before.hash, after.revision == before.revision, after.compactRevision == before.compactRevision {
            member.logger.warn(
                "found hash mismatch",
                [
                    .int("revision-1", before.revision), .uint("hash-1", before.hash), .int("revision-2", after.revision),
                    .uint("hash-2", after.hash),
                ])
            alarm(member.memberID)
        }
        var checked = 0
        for case .hash(let theirs) in responses {
            checked += 1
            if theirs.revision > latest {
                member.logger.warn(
                    "revision from follower must be less than or equal to leader's",
                    [
                        .int("leader-revision", latest), .int("follower-revision", theirs.revision),
                        .string("follower-peer-id", hexadecimal(theirs.id)),
                    ])
                alarm(theirs.id)
            }
            if theirs.compactRevision > after.compactRevision {
                warn("compact revision from follower must be less than or equal to leader's", after, theirs)
                alarm(theirs.id)
            }
            if theirs.compactRevision == before.compactRevision, theirs.hash != UInt64(before.hash) {
                warn("same compact revision then hashes must match", before, theirs)
                alarm(theirs.id)
            }
        }
        member.logger.info("finished peer corruption check", [.int("number-of-peers-checked", checked)])
    }

    // MARK: After compactions

    /// Compares the hashes that were computed at compactions, newest first, until a comparison gives a clear result.
    func checkCompactions() {
        guard !isChecking, member.raftStatus.lead == member.memberID else { return }
        let pending = member.services.compactionHashes.hashes.filter { $0.revision > verifiedCompaction }.reversed()
        member.logger.info(
            "starting compact hash check",
            [
                .string("local-member-id", hexadecimal(member.memberID)),
                .duration("timeout", member.configuration.raft.requestTimeout),
            ])
        isChecking = true
        checkCompactions(Array(pending)[...], checked: 0)
    }

    private func checkCompactions(_ pending: ArraySlice<HashKVResult>, checked: Int) {
        guard let own = pending.first else {
            isChecking = false
            return member.logger.info("finished compaction hash check", [.int("number-of-hashes-checked", checked)])
        }
        requestPeerHashes(own.revision) { [self] responses in
            let isConclusive = compareCompactionHashes(own, responses)
            checkCompactions(isConclusive ? [] : pending.dropFirst(), checked: checked + 1)
        }
    }

    /// - Returns: whether the result is clear, so that older hashes need no comparison.
    private func compareCompactionHashes(_ own: HashKVResult, _ responses: [HashOutcome]) -> Bool {
        if responses.isEmpty { return false }
        var members: [UInt64: [MemberID]] = [UInt64(own.hash): [member.memberID]]
        var isComplete = true
        for response in responses {
            switch response {
            case .hash(let theirs) where theirs.compactRevision == own.compactRevision:
                members[theirs.hash, default: []].append(theirs.id)
            case .hash(let theirs):
                isComplete = false
                skip(
                    theirs.id,
                    "the peer's CompactRevision \(theirs.compactRevision) doesn't match leader's CompactRevision \(own.compactRevision)")
            case .refused(let id, let reason):
                isComplete = false
                skip(id, reason)
            case .none(let id):
                isComplete = false
                skip(id, "no response")
            }
        }
        if members.count == 1 {
            if isComplete {
                verifiedCompaction = max(verifiedCompaction, own.revision)
                member.logger.info(
                    "successfully checked hash on whole cluster",
                    [.int("number-of-peers-checked", responses.count), .int("revision", own.revision)])
            }
            return isComplete
        }
        // Members whose hash differs from that of a majority are corrupt. Without a majority it is unknown which members are
        // corrupt, and the alarm names member 0.
        let quorum = (responses.count + 1) / 2 + 1
        let majority = members.first { $0.value.count >= quorum }?.key
        if majority == nil { raise(0) }
        for (hash, ids) in members.sorted(by: { $0.key < $1.key }) where hash != majority {
            if majority != nil { for id in ids { raise(id) } }
            member.logger.error(
                "Detected compaction hash mismatch",
                [
                    .string("leader-id", hexadecimal(member.memberID)), .int("leader-revision", own.revision),
                    .int("leader-compact-revision", own.compactRevision), .uint("leader-hash", own.hash),
                    .uint("peer-hash", hash), .strings("peer-ids", ids.map(hexadecimal)), .bool("quorum-exist", majority != nil),
                ])
        }
        return true
    }

    private func skip(_ id: MemberID, _ reason: String) {
        member.logger.warn(
            "Skipped peer's hash",
            [
                .string("leader-id", hexadecimal(member.memberID)), .string("peer-id", hexadecimal(id)),
                .string("reason", reason),
            ])
    }

    private func raise(_ id: MemberID) {
        guard id == member.memberID || member.condition.allows(.vouch) else { return }
        member.post(.propose(.alarm(AlarmRequest(action: .activate, memberID: id, alarm: .corrupt))))
    }

    private func warn(_ text: String, _ own: HashKVResult, _ theirs: PeerHash) {
        member.logger.warn(
            text,
            [
                .string("local-member-id", hexadecimal(member.memberID)), .int("local-member-revision", own.revision),
                .int("local-member-compact-revision", own.compactRevision), .uint("local-member-hash", own.hash),
                .string("remote-peer-id", hexadecimal(theirs.id)), .int("remote-peer-revision", theirs.revision),
                .int("remote-peer-compact-revision", theirs.compactRevision), .uint("remote-peer-hash", theirs.hash),
            ])
    }

    // MARK: Hashes

    private func hashLocally(_ body: @escaping (Result<HashKVResult, MVCCError>) -> Void) {
        member.hash(member.view, at: 0, body)
    }

    private func requestPeerHashes(_ revision: Int64, _ body: @escaping ([HashOutcome]) -> Void) {
        // The response does not say whose it is. At the URL of a member that has not started, its damaged predecessor may still answer.
        let others = member.membership.members.filter { $0.id != member.memberID }
        requestPeerHashes(revision, from: others.filter(\.isStarted)) { body($0 + others.filter { !$0.isStarted }.map { .none($0.id) }) }
    }

    /// Requests the hash at this revision from other members.
    func requestPeerHashes(
        _ revision: Int64, from others: [ClusterMember], timeout: TimeAmount? = nil, _ body: @escaping ([HashOutcome]) -> Void
    ) {
        guard let client = member.transport?.client else { return body([]) }
        PeerFanout(client: client, timeout: timeout ?? member.requestTimeout).send(
            others, "GET", "/members/hashkv",
            headers: ["Content-Type": "application/json", "X-Etcd-Cluster-ID": hexadecimal(member.clusterID)],
            body: Bytes(JSONValue.object(["revision": .signed(revision)]).encoded)
        ) { responses in
            body(responses.map { Self.read($0.member.id, $0.response) })
        }
    }

    private static func read(_ id: MemberID, _ response: PeerResponse?) -> HashOutcome {
        guard let response else { return .none(id) }
        guard response.status == 200, let json = try? JSONValue(parsing: response.body) else {
            return .refused(id, response.body.description)
        }
        func number(_ json: JSONValue?) -> UInt64 { json?.unsigned ?? 0 }
        // Go omits fields that are 0, and sends -1 if nothing was compacted.
        let compacted = json["compact_revision"].map { Int64(clamping: $0.unsigned ?? 0) }
        return .hash(
            PeerHash(
                id: id, hash: number(json["hash"]), compactRevision: json["compact_revision"] == .signed(-1) ? -1 : compacted ?? 0,
                revision: Int64(clamping: number(json["header"]?["revision"]))))
    }
}

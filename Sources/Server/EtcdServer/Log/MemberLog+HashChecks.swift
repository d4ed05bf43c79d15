// Log lines about the notices of `CorruptionMonitor`, with etcd's texts.

import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdServerConfiguration
import EtcdServerLog

extension MemberLog {
    func write(_ notice: HashCheckNotice) {
        let leader: LogField = Self.field("leader-id", state.settings.services.memberID)
        let timeout: LogField = .duration("timeout", configuration.raft.requestTimeout)
        switch notice {
        case .initialCheckBegins: logger.info("starting initial corruption check", [localID, timeout])
        case .initialCheckSkipped:
            logger.warn("skipped the initial corruption check, so that the damaged database can be repaired", [localID])
        case .initialCheckPassed: logger.info("initial corruption checking passed; no corruption", [localID])
        case .noInitialHash(let id, let refusal?):
            logger.warn("cannot fetch hash from remote peer", [localID, Self.field("remote-peer-id", id), .error(refusal)])
        case .noInitialHash(let id, nil): logger.warn("failed hash kv request", [localID, Self.field("remote-peer-id", id)])
        case .differs(let difference, let own, let theirs):
            logger.warn(
                difference.text,
                [
                    localID, .int("local-member-revision", own.revision), .int("local-member-compact-revision", own.compactRevision),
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
        case .compactionCheckBegins: logger.info("starting compact hash check", [localID, timeout])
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

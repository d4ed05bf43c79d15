// Words the log lines of a running member. It only reads the member's state: what the host does about a notice is in
// `MemberHost.react`.

import EtcdAuth
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdGoCompatibility
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdRaft
import EtcdServerConfiguration
import EtcdServerLog

/// Confined to the member's event loop.
final class MemberLog {
    let logger: ServerLogger
    let configuration: ServerConfiguration
    let state: MemberState
    /// They run one after the other.
    var defragmentations: [RunningDefragmentation] = []

    init(_ logger: ServerLogger, _ configuration: ServerConfiguration, _ state: MemberState) {
        self.logger = logger
        self.configuration = configuration
        self.state = state
    }

    func write(_ notice: MemberNotice) {
        switch notice {
        case .raft(let line): write(line)
        case .applied(let applied): write(applied)
        case .event(let event): write(event)
        case .earlyElection(let leader): writeEarlyElection(without: leader)
        case .stallChanged: writeStall()
        case .transferBegins(let target), .resigns(let target): writeTransferBegins(to: target)
        case .handsOver(let target, let reason): writeHandover(to: target, reason)
        case .readReplicaVotes: writeReadReplicaVotes()
        case .published(let member): writePublished(member)
        case .publishingTimedOut: writePublishingTimedOut()
        case .quotaExceeded: writeQuotaExceeded()
        case .quota(let event): write(event)
        case .snapshotTriggered(let index):
            logger.info(
                "triggering snapshot",
                [
                    localID, .uint("local-member-applied-index", index),
                    .uint("local-member-snapshot-count", configuration.raft.effectiveSnapshotCount),
                ])
        case .snapshotSaved(let index): logger.info("saved snapshot to disk", [.uint("snapshot-index", index)])
        case .snapshotInstalled(let index):
            logger.info(
                "applied snapshot",
                [
                    .uint("current-snapshot-index", index), .uint("current-applied-index", state.appliedIndex),
                    .uint("incoming-leader-snapshot-index", index),
                ])
        case .clientSnapshot(let size, let version, let took):
            logger.info(
                took == nil ? "sending database snapshot to client" : "successfully sent database snapshot to client",
                [.uint("total-bytes", size), .string("size", humanizedBytes(size))] + (took.map { [.duration("took", $0)] } ?? [])
                    + [.string("storage-version", version)])
        case .defragmentationBegins: writeDefragmentationBegins()
        case .defragmented: writeDefragmentationEnds()
        case .defragmentationFailed(let error): writeDefragmentationFailed(error)
        case .shrinkingFailed(let error): writeShrinkingFailed(error)
        case .snapshotRefused(let target, let problem):
            logger.error(
                "sent no snapshot, because the database has a problem",
                [.string("remote-peer-id", hexadecimal(target)), .error(problem)] + advice)
        case .damageFound(let problem): logger.error("the database file is damaged", [.error(problem)] + advice)
        case .damagedRows(let rows):
            for row in rows {
                let (key, revision) = (row.key.description.excerpt(), row.rowKey.revision.main)
                logger.error("a key is damaged in the database file", [.string("key", key), .int("revision", revision)] + advice)
            }
        case .compactionHashed(let hash): write(hash)
        case .compacted(let report): write(report)
        case .membershipChangeRefused(let change): logger.write(change, localID: state.settings.services.memberID)
        case .corruptionChanged(let corruption): write(corruption: corruption)
        case .remedyChanged(let finding): logger.warn("the remedy for this member has changed", [.error(finding.cause)] + finding.fields)
        case .keysAgreed(let revision, let hash):
            logger.info("the keys of this member are those of a majority", [.int("revision", revision), .uint("hash", hash)])
        case .comparedAfterSkip(let voters, let answers): write(comparisonAfterSkip: answers, voters: voters)
        case .staleAlarmEnds(let alarm):
            logger.warn(
                "disarming an alarm, because its cause is gone",
                [.string("alarm", alarm.alarm.name), .string("member-id", hexadecimal(alarm.memberID))])
        case .revisionNotRaised:
            logger.warn(
                "the revision of this restored cluster is not raised, because its leader needed the vote of a Go member; restart all "
                    + "clients, or repeat the restore with --bump-revision")
        case .repair(let event): write(event)
        case .invalidToken(let token): logger.writeInvalidToken(token)
        case .loginRefused(let user, let error): logger.writeRefusedLogin(user, error)
        case .wrongPassword(let user):
            logger.info("invalid password", [.string("user-name", user.excerpt())])
            logger.writeRefusedLogin(user, .failed)
        // Raft logs its own status. The others are logged when the host has acted on them.
        case .status, .leadershipSettled, .rowsConfirmed, .removed, .failed: break
        }
    }

    private func write(_ line: RaftLogLine) {
        let raftLogger = logger.named("raft")
        switch line.level {
        case .debug: raftLogger.debug(line.text)
        case .info: raftLogger.info(line.text)
        case .warning: raftLogger.warn(line.text)
        case .error: raftLogger.error(line.text)
        }
    }
}

// MARK: - Fields of many lines

extension MemberLog {
    var localID: LogField { .string("local-member-id", hexadecimal(state.settings.services.memberID)) }
    var clusterID: LogField { .string("cluster-id", hexadecimal(state.settings.services.clusterID)) }
    /// Tells the reader of a log line about damaged data what to do.
    var advice: [LogField] { state.finding?.fields ?? [] }
}

extension Finding {
    var fields: [LogField] { [.string("finding", code.rawValue), .string("repair", remedy.line)] }
}

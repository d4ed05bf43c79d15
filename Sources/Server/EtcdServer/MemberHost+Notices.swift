// Handles the member's notices: writes them into the log, and acts on some of them.

import EtcdAuth
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import NIOCore

extension MemberHost {
    func handle(_ notice: MemberNotice) {
        switch notice {
        case .raft(let line): write(line)
        case .applied(let applied): write(applied)
        case .event(let event): handle(event)
        case .status(let status): if status.role != .leader { peerComponents?.heartbeats.reset() }
        case .earlyElection(let leader):
            logger.warn(
                "the leader refuses connections; starting an election without waiting for the election timeout",
                [.string("local-member-id", hexadecimal(memberID)), .string("leader-id", hexadecimal(leader))])
        case .stallChanged: recordStall()
        case .transferBegins(let target), .resigns(let target): logTransfer("leadership transfer starting", target)
        case .handsOver(let target, .priority): logPriorityTransfer(to: target)
        case .handsOver(let target, .reach): logTransfer("moving leadership to a member that reaches more members", target)
        case .handsOver(let target, .slowness): logTransfer("moving leadership to a member that is much quicker", target)
        case .readReplicaVotes: logReadReplicaVotes()
        case .leadershipSettled: peerComponents?.versions.updateClusterVersion()
        case .published(let member): published(member)
        case .publishingTimedOut:
            logger.warn(
                "failed to publish local member to cluster through raft",
                publishedFields(name: state.settings.name, clientURLs: state.settings.clientURLs) + [
                    .duration("publish-timeout", configuration.raft.requestTimeout), .error(EtcdError.timeout.message),
                ])
        case .quotaExceeded: quotaExceeded()
        case .quota(let event): handle(event)
        case .snapshotTriggered(let index):
            logger.info(
                "triggering snapshot",
                [
                    .string("local-member-id", hexadecimal(memberID)), .uint("local-member-applied-index", index),
                    .uint("local-member-snapshot-count", configuration.raft.effectiveSnapshotCount),
                ])
        case .snapshotSaved(let index): logger.info("saved snapshot to disk", [.uint("snapshot-index", index)])
        case .snapshotInstalled(let index):
            logger.info(
                "applied snapshot",
                [
                    .uint("current-snapshot-index", index), .uint("current-applied-index", appliedIndex),
                    .uint("incoming-leader-snapshot-index", index),
                ])
            membershipReplaced()
        case .clientSnapshot(let size, let version, let took):
            logger.info(
                took == nil ? "sending database snapshot to client" : "successfully sent database snapshot to client",
                [.uint("total-bytes", size), .string("size", humanizedBytes(size))] + (took.map { [.duration("took", $0)] } ?? [])
                    + [.string("storage-version", version)])
        case .defragmentationBegins:
            let running = RunningDefragmentation(path: configuration.layout.database, begun: Self.now(), before: statistics)
            metrics.runningDefragmentations.append(running)
            logger.info("defragmenting", running.firstFields)
        case .defragmented:
            guard let running = metrics.runningDefragmentations.endFirst(statistics) else { return }
            logger.info("finished defragmenting directory", running.lastFields(after: statistics, now: Self.now()))
        case .defragmentationFailed(let error):
            _ = metrics.runningDefragmentations.endFirst(statistics)
            logger.error("failed to defragment", [.error(error.description)])
        case .shrinkingFailed(let error): pauseShrinking(error)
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
        case .membershipChangeRefused(let change): logger.write(change, localID: memberID)
        case .corruptionChanged(let corruption): corruptionChanged(corruption)
        case .remedyChanged(let finding): logger.warn("the remedy for this member has changed", [.error(finding.cause)] + finding.fields)
        case .rowsConfirmed: upkeep?.saveConfirmation()
        case .keysAgreed(let revision, let hash):
            logger.info("the keys of this member are those of a majority", [.int("revision", revision), .uint("hash", hash)])
        case .comparedAfterSkip(let voters, let answers): write(comparisonAfterSkip: answers, voters: voters)
        case .staleAlarmEnds(let alarm):
            logger.warn(
                "disarming an alarm, because its cause is gone",
                [.string("alarm", alarm.alarm.name), .string("member-id", hexadecimal(alarm.memberID))])
        case .repair(let event): write(event)
        case .invalidToken(let token): logger.writeInvalidToken(token)
        case .loginRefused(let user, let error): logger.writeRefusedLogin(user, error)
        case .wrongPassword(let user):
            logger.info("invalid password", [.string("user-name", user.excerpt())])
            logger.writeRefusedLogin(user, .failed)
        case .removed: localMemberWasRemoved()
        case .failed(.state(let error)):
            // The key index may be the reason, so the next start must not use it.
            threads.keyIndexFile?.discard()
            fail("failed to apply an entry: \(error)")
        case .failed(.log(let error)):
            peerComponents?.keeper?.startOver(as: .damaged(reason: "\(error)"))
            fail("\(error)")
        case .failed(.unreadableLog(let problem)): fail("failed to read entries from the WAL again: \(problem)")
        case .failed(.snapshot(let error)): fail("failed to recover from a received snapshot: \(error)")
        }
    }

    /// How long the database keeps its free space after it could not return it. Usually the disk is full.
    private static let shrinkingPause = Duration.seconds(600)

    /// Returns free space of the database to the file system, unless that has failed a short time ago.
    func shrinkDatabase() {
        if !schedule.isScheduled(.shrinkingPause) { threads.post([CommitRequest.shrink]) }
    }

    private func pauseShrinking(_ error: BBoltError) {
        logger.warn(
            "failed to return free space of the database to the file system; trying again later",
            [.error(error.description), .duration("retry-after", Self.shrinkingPause)])
        schedule.add(.shrinkingPause, .after(TimeAmount(Self.shrinkingPause))) {}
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

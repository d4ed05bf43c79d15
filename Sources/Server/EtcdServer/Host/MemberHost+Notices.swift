// Everything that the host does in response to a notice, apart from logging it: that is `MemberLog.write`.
//
// The simulator has functions of the same name. `NoticeTests` checks that they act on the same notices, or says why not.

import EtcdBase
import EtcdCondition
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdStateMachine

extension MemberHost {
    func react(to notice: MemberNotice) {
        switch notice {
        case .event(.memberAdded(let member)) where member.id != memberID: transport?.addPeer(member.id, urls: member.peerURLs)
        case .event(.memberUpdated(let member)) where member.id != memberID: transport?.updatePeer(member.id, urls: member.peerURLs)
        case .event(.memberRemoved(let id, _)) where id != memberID: forget(id)
        case .event(.malformedEntry): metrics.skippedEntries += 1
        case .status(let status) where status.role != .leader: peerComponents?.heartbeats.reset()
        case .leadershipSettled: peerComponents?.versions.updateClusterVersion()
        case .published:
            peerComponents?.history.settle()
            keeper?.notePublication()
        case .snapshotInstalled: membershipReplaced()
        case .shrinkingFailed: pauseShrinking()
        case .rowsConfirmed: upkeep?.saveConfirmation()
        case .removed: localMemberWasRemoved()
        case .failed(.state(let error)):
            // The key index may be the reason, so the next start must not use it.
            threads.keyIndexFile?.discard()
            fail("failed to apply an entry: \(error)")
        case .failed(.log(let error)):
            keeper?.startOver(as: .damaged(reason: "\(error)"))
            fail("\(error)", remedy: configuration.cluster.looksAfterMembers ? nil : remedyOfLostEntries)
        case .failed(.unreadableLog(let problem)): fail("failed to read entries from the WAL again: \(problem)")
        case .failed(.snapshot(let error)): fail("failed to recover from a received snapshot: \(error)")
        default: break
        }
    }

    func react(to notice: KeeperNotice) {
        switch notice {
        case .startsOver: callbacks.willStartOver()
        case .superseded, .saidToBeRemoved: callbacks.removed()
        case .ready: openClientPorts()
        case .tookOrigin(let origin): transport?.take(origin)
        case .olderCopiesAreObsolete: removeOlderCopies()
        default: break
        }
    }

    func report(_ notice: KeeperNotice) {
        log.write(notice)
        react(to: notice)
    }

    func report(_ notice: HashCheckNotice) { log.write(notice) }
}

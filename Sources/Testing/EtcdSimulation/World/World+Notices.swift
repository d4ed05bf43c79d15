// The notices of a member: `observe` counts and judges them, and `react` does what `MemberHost.react` does in the server.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

extension World {
    func react(to notice: MemberNotice, of member: SimulatedMember) {
        switch notice {
        case .event(.memberRemoved(let id, _)):
            guard let removed = members.first(where: { $0.id == id }), !removed.isRemoved else { return }
            removed.isRemovalApplied = true
            scheduler.schedule(.retire(slot: removed.slot), after: .milliseconds(2000))
        case .leadershipSettled where settings.bug == .forgetLeaseExtension:
            member.state?.replica.promoteLessor(extension: .zero, now: clock(member))
        case .leadershipSettled where settings.hasDamage:
            // After a compaction, members compare their hashes only in a cluster with a version.
            member.post(.propose(.clusterVersionSet(ClusterVersionSetRequest(version: SemanticVersion.server.withoutPatch.description))))
        case .removed:
            // Keeps the member running for another second, as the server does, so that the others learn that its removal is
            // committed. In 30 % of all cases it stops at once.
            scheduler.schedule(.retire(slot: member.slot), after: .milliseconds(network.roll(0.3) ? 0 : 1000))
        case .failed(.log(let error)):
            member.process?.keeper?.startOver(as: .damaged(reason: "\(error)"))
            member.marks.refusal = .damage(.log)
            crash(member, "\(error)")
            if settings.joining == .byHand || settings.joining == .mistakesByHand { losses.replaceLeader() }
        case .failed(.snapshot(let error)): exit(member, "\(error)")
        default: break
        }
    }

    func observe(_ notice: MemberNotice, of member: SimulatedMember) throws(Violation) {
        if member.marks.revisionFloor != nil { mistakes.interruptFirstElection(of: member, after: notice) }
        switch notice {
        case .status(let status):
            record("\(member.name) \(status.role) term \(status.term) lead \(hexadecimal(status.lead))")
            if status.role == .leader { counts.elections += 1 }
        case .event(.revisionRaised): try judge.checkRaise(by: member)
        case .published: try judge.checkFirstRevision(of: member)
        case .earlyElection:
            counts.earlyElections += 1
            record("\(member.name) forgets its leader")
        case .transferBegins(let target):
            counts.stallTransfers += 1
            record("\(member.name) transfers to \(hexadecimal(target)) because its disk hangs")
        case .handsOver(let target, let reason): record("\(member.name) hands over to \(hexadecimal(target)) for \(reason)")
        case .repair(let event): try judge.handle(event, of: member)
        case .corruptionChanged(let corruption?):
            if judge.mayHaveWrongMajority { member.harm.hasMetWrongMajority = true }
            guard member.hasDamage || exempts(.wrongMajority, if: member.harm.hasMetWrongMajority) else {
                throw Violation(checker: "repair", text: "\(member.name) is sound, but says: \(corruption.cause)")
            }
        case .compactionHashed where !member.hasDamage: try judge.compareCompactionHashes(of: member)
        case .snapshotSaved(let index): (member.marks.hasDamagedSnapshot, member.marks.snapshotIndex) = (false, index)
        case .keysAgreed: counts.agreements += 1
        case .quotaExceeded: counts.alarmsRaised += 1
        case .quota(.alarmEnds): counts.alarmsEnded += 1
        case .snapshotInstalled(let index):
            counts.snapshotsInstalled += 1
            judge.noteReplacement(of: member)
            member.replacedAt = member.state?.view.latestRevision ?? 0
            record("\(member.name) has installed the snapshot at \(index)")
        case .removed:
            record("\(member.name) is removed")
            lastRemoval = now
        case .failed(.state(let error)): throw Violation(checker: "state machine", text: "\(member.name) cannot apply: \(error)")
        case .failed(.log(let error)) where !member.marks.hasLostRecords:
            throw Violation(checker: "log matching", text: "\(member.name): \(error)")
        case .failed(.unreadableLog(let problem)):
            throw Violation(checker: "durability", text: "\(member.name) cannot read its log: \(problem)")
        case .failed(.snapshot(let error)) where !member.harm.hasDamagedCopy:
            throw Violation(checker: "durability", text: "\(member.name) cannot load a received snapshot: \(error)")
        default: break
        }
    }
}

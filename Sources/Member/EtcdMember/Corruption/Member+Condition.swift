// Draws the consequences of the member's `Condition`.
//
// A member whose data are corrupt serves no reads. Writes that don't depend on its keys go on, because Raft replicates them to
// the other members. There is no alarm, which would make the whole cluster refuse writes.

import EtcdBase
package import EtcdCondition
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    package var condition: Condition { replica.condition }

    func observe(_ evidence: Evidence) { replica.condition.record(evidence) }

    /// The remedy as the last sentence of an error.
    var advice: String { finding.map { ". " + $0.remedy.text } ?? "" }

    /// Why this member serves no reads; nil if it serves them.
    package var readRefusal: String? {
        guard let cause = condition.corruption?.cause else { return nil }
        return finding?.remedy.action == .replace
            ? "this member serves no reads until it is repaired, or replaced with `etcdctl member replace`, because \(cause)"
            : "this member serves no reads until it is repaired, because \(cause)\(advice)"
    }
}

extension Member {
    mutating func followCondition() {
        state.replica.collectEvidence()
        guard state.condition != followedCondition else { return }
        let (before, condition) = (exchange(&followedCondition, with: state.condition), state.condition)
        updateFinding()
        if before.damage == nil, let problem = condition.damage {
            services.maintenance.databaseCheck.report(problem)
            // The request would reach the database that is about to replace the damaged one.
            if !state.replica.isInstalling, !condition.awaitsCopy { state.replica.outbox.commit.append(.stopShrinking) }
        }
        guard condition.corruption != before.corruption else { return }
        // Clients continue their watches at another member.
        if !condition.allows(.read) { services.watches.endStreams(.unhealthy) }
        state.record(.corruptionChanged(condition.corruption))
    }

    func updateFinding() {
        guard state.condition.code != nil || state.condition.mismatch != nil else { return report(nil, mismatch: nil) }
        let (id, repair) = (state.settings.services.memberID, services.damage.repair)
        let voters = state.membership.voters.filter { $0.id != id }.map { (state.activeSince($0.id) != nil, repair.knowsDamage(of: $0.id)) }
        var circumstances = Circumstances(
            name: state.settings.name, id: id, peerURLs: state.membership.local?.peerURLs ?? [], others: Circumstances.Others(voters))
        // A learner that is down may have what the only voter has lost.
        let lacksLearner = state.membership.learners.contains { state.activeSince($0.id) == nil }
        if voters.isEmpty, state.condition.code == .databaseUnusable, lacksLearner {
            circumstances.others = .tooFew
        }
        circumstances.isReadReplica = state.isReadReplica(id)
        circumstances.repairsItself = repair.isExpected
        circumstances.paths = state.settings.paths
        let finding = state.condition.code.map { Finding($0, cause: state.condition.cause ?? "", circumstances) }
        report(finding, mismatch: state.condition.mismatch.map { Finding(mismatch: $0, circumstances) })
    }

    private func report(_ finding: Finding?, mismatch: Finding?) {
        // The first remedy comes with the report of the damage.
        if let before = exchange(&state.finding, with: finding), let finding, before.remedy != finding.remedy {
            state.record(.remedyChanged(finding))
        }
        state.mismatch = mismatch
    }

    /// One that needs a snapshot can never take over, because a damaged leader sends none.
    private func canCatchUp(_ id: MemberID) -> Bool {
        let match = state.replica.consensus.fullStatus.progress[id]?.match ?? 0
        return match > 0 && match + 1 >= state.replica.consensus.window.first
    }

    /// Raft may elect this member at any time, for example if it has the longest log.
    func resignIfUnfit() {
        let status = state.raftStatus
        let voters = status.role == .leader && status.leadTransferee == 0 ? state.membership.voters.map(\.id) : []
        let delays = services.damage.repair.waitsForSuccessor
        let candidates = state.condition.allows(.lead) ? [] : voters.filter { state.activeSince($0) != nil && canCatchUp($0) }
        guard
            let target = state.leadership.resignation.successor(
                state.condition, candidates: candidates, delaysRepair: delays, now: state.now)
        else { return }
        state.record(.resigns(to: target))
        state.replica.consensus.transferLeadership(to: target)
    }
}

extension MemberServices {
    /// Refuses calls whose response would contain this member's keys or depend on them. This includes transactions with writes:
    /// Raft replicates them, but the member that received the call computes the response from its own keys.
    ///
    /// etcd's clients repeat reads and watches at another member only after errors with the code `unavailable`. etcd's error
    /// for a corrupt cluster has another code.
    func checkCorruptMemberServes(_ request: CheckedRequest) throws(EtcdError) {
        switch request.rpc {
        // The remedy needs these.
        case .status, .healthCheck, .healthWatch, .healthList, .memberList, .hashKV: return
        case _ where !member.condition.allows(.authorize): throw .unhealthy
        case .range, .rangeStream, .txn, .deleteRange, .watch, .snapshot, .lock, .electionCampaign, .electionProclaim, .electionLeader,
            .electionObserve:
            throw .unhealthy
        case .put:
            guard case .put(let put) = try request.decoded() else { return }
            if put.prevKV || put.ignoreValue || put.ignoreLease { throw .unhealthy }
        default: return
        }
    }
}

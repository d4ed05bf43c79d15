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

    /// The lowest `--max-learners` that a member has told.
    package var learnersMax: Int {
        let told: [Int] = membership.members.compactMap { roles[$0.id]?.sharedSettings[Readiness.learnersMaxFlag].flatMap { Int($0) } }
        return told.reduce(replica.stateLimits.learnersMax, min)
    }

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
    /// How often a damaged member asks the voters whether they are damaged, too.
    package static let damageSurveyInterval: Duration = .seconds(2)

    mutating func followCondition() {
        state.replica.collectEvidence()
        guard state.condition != followedCondition else { return }
        let (before, condition) = (exchange(&followedCondition, with: state.condition), state.condition)
        updateFinding()
        if before.damage == nil, let problem = condition.damage {
            services.maintenance.databaseCheck.report(problem)
            // The request would reach the database that is about to replace the damaged one.
            if !state.replica.isInstalling, !condition.awaitsCopy { state.replica.outbox.commit.append(.noteDamage) }
        }
        guard condition.corruption != before.corruption else { return }
        // The checksums may already be those of the next database.
        let keepsChecksums = condition.allows(.keepChecksums) || state.replica.isInstalling || condition.awaitsCopy
        state.replica.outbox.commit.append(.noteCorruption(condition.corruption, keepsChecksums: keepsChecksums))
        // Clients continue their watches at another member.
        if !condition.allows(.read) { services.watches.endStreams(.unhealthy) }
        state.record(.corruptionChanged(condition.corruption))
    }

    func updateFinding() {
        guard state.condition.code != nil || state.condition.mismatch != nil else { return report(nil, mismatch: nil) }
        let (id, repair) = (state.settings.services.memberID, services.damage.repair)
        var circumstances = Circumstances(
            name: state.settings.name, id: id, peerURLs: state.membership.local?.peerURLs ?? [], others: otherVoters)
        circumstances.isReadReplica = state.settings.role.isReadReplica && state.membership.local?.isLearner != false
        circumstances.hasLearnerPlace = state.replica.committedMembership().learners.count { $0.id != id } < state.learnersMax
        if state.condition.isUnlinked { circumstances.process = .holdsUnlinkedDatabase }
        // A member that applies nothing may have the longest log, and be unable to campaign.
        if !state.settings.repairsDatabase, state.replica.hasStoppedApplying, services.hasLostLeader,
            others(state.membership.voters) == .sound
        {
            circumstances.process = .needsRepair
        }
        circumstances.repairsItself = repair.isExpected && !lacksSuccessor
        circumstances.sourcesDispute = repair.dispute
        circumstances.paths = state.settings.paths
        let finding = state.condition.code.map { Finding($0, cause: state.condition.cause ?? "", circumstances) }
        report(finding, mismatch: state.condition.mismatch.map { Finding(mismatch: $0, circumstances) })
    }

    /// The connected voters that wait for this leader's snapshot. They will never get one, and so can neither lead nor give a copy.
    private var strandedVoters: [MemberID] {
        guard state.isLeader, !state.condition.allows(.copyFile) else { return [] }
        let (progress, first) = (state.replica.consensus.fullStatus.progress, state.replica.consensus.window.first)
        return connectedVoters.filter { progress[$0]?.next ?? .max < first }
    }

    private var connectedVoters: [MemberID] { state.membership.voters.map(\.id).filter { state.activeSince($0) != nil } }

    /// Whether this member has to go on leading, which forbids its repair.
    private var lacksSuccessor: Bool { !connectedVoters.isEmpty && strandedVoters == connectedVoters }

    private func others(_ voters: [ClusterMember]) -> Circumstances.Others {
        let ids = voters.map(\.id).filter { $0 != state.settings.services.memberID }
        let (repair, stranded) = (services.damage.repair, strandedVoters)
        let found = Circumstances.Others(
            ids.map { (state.activeSince($0) != nil, repair.knowsDamage(of: $0) || stranded.contains($0)) })
        // Missing evidence never counts as good evidence.
        return found == .sound && !ids.contains(where: repair.knowsNoDamage(of:)) ? .unknown : found
    }

    private var otherVoters: Circumstances.Others {
        // A learner whose log is still empty knows nobody.
        guard state.membership.local != nil else { return .unknown }
        switch others(state.membership.voters) {
        // A learner that is down may have what the only voter has lost.
        case .absent where state.condition.code == .databaseUnusable:
            return state.membership.learners.contains { state.activeSince($0.id) == nil } ? .tooFew : .absent
        // The entries that the log has lost may have added a sound voter.
        case .damaged where state.replica.consensus.isLogInDoubt: return .tooFew
        // Connections show neither that the others hear each other, nor that one of them can be elected.
        case .sound where services.hasLostLeader, .unknown where services.hasLostLeader: return .tooFew
        // Voters may have been replaced since this member has stopped applying.
        case .tooFew where state.replica.hasStoppedApplying && !services.hasLostLeader && !state.isLeader:
            let removed = state.replica.committedMembership().removed
            return others(state.membership.voters.filter { !removed.contains($0.id) }) == .sound ? .sound : .tooFew
        case let found: return found
        }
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
        case _ where !member.condition.allows(.authorize): throw .declined
        case .range, .rangeStream, .txn, .deleteRange, .watch, .snapshot, .lock, .electionCampaign, .electionProclaim, .electionLeader,
            .electionObserve:
            throw .declined
        case .put:
            guard case .put(let put) = try request.decoded() else { return }
            if put.prevKV || put.ignoreValue || put.ignoreLease { throw .declined }
        default: return
        }
    }
}

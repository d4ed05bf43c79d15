// Compares the states of all members in runs with damage. It reads no value, or the checker would find a member's damage for it.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdReplica
import EtcdStateMachine

struct StateSummary: Equatable {
    /// What a member claims to be right when it counts as confirmed.
    let keysAndUsers: String
    let leasesAndMembers: String
}

extension Simulation {
    /// To be called when the member has started, and whenever it has applied entries.
    func compareState(of member: SimulatedMember) throws(Violation) {
        guard settings.hasDamage, let state = member.state, state.condition.allows(.showState), !state.replica.apply.state.isUnfinished
        else { return }
        let (view, index): (StoreView, LogIndex) = (state.view, state.appliedIndex)
        let rows: UInt64 = view.rowChecksums.sum(through: view.latestRevision)
        let summary: StateSummary = StateSummary(
            keysAndUsers: "rows \(rows) revision \(view.latestRevision) compacted \(view.compactRevision) \(usersDigest(state))",
            leasesAndMembers: leasesAndMembersDigest(state))
        if member.harm.hasDamagedCopy, !state.condition.isConfirmed { member.harm.isUnproven = true }
        guard exempts(.unprovenMember, if: member.harm.isUnproven) else {
            return try checkers.summaries.check(summary, at: index, member.id)
        }
        member.harm.claims.append((index, summary, state.condition.allows(.giveCopy)))
    }

    func forgetPromises(of member: SimulatedMember) {
        exempts(.lostRecords)
        checkers.durability.recordsDestroyed(of: member.id)
    }

    /// Ends the exception for a member whose state has proved right. One with a wrong state must know that it may be wrong.
    func judgeClaims(of member: SimulatedMember) throws(Violation) {
        guard let last = member.harm.claims.lastIndex(where: { checkers.summaries[$0.index] != nil }) else { return }
        for claim in member.harm.claims[...last] {
            guard let right = checkers.summaries[claim.index] else { continue }
            member.harm.isWrong = claim.summary != right
            if member.harm.isWrong { member.harm.hasDamage = true }
            if claim.summary.leasesAndMembers != right.leasesAndMembers { member.harm.hadWrongLeases = true }
            guard claim.isConfirmed, claim.summary.keysAndUsers != right.keysAndUsers else { continue }
            if exempts(.wrongLeases, if: member.harm.hadWrongLeases) || exempts(.wrongMajority, if: mayHaveWrongMajority) { continue }
            throw Violation(
                checker: "doubt", text: "\(member.name) counts as confirmed at \(claim.index) with \(claim.summary), others \(right)")
        }
        member.harm.claims.removeFirst(last + 1)
        if member.harm.isWrong { return }
        (member.harm.isUnproven, member.harm.claims) = (false, [])
    }
}

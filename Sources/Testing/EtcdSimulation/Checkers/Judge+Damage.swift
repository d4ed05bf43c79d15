// Compares the states of all members in runs with damage. It reads no value, or the checker would find a member's damage for it.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

struct StateSummary: Equatable {
    /// What a member claims to be right when it counts as confirmed.
    let keysAndUsers: String
    /// It claims these, too, unless it withholds copies because of them. A tie says nothing: the hashes of etcd 3.4 differ on each member.
    let passwords: String
    let leasesAndMembers: String
    let peerURLs: [[String]]
}

extension Judge {
    /// To be called when the member has started, and whenever it has applied entries.
    func compareState(of member: SimulatedMember) throws(Violation) {
        guard settings.hasDamage, let state = member.state, state.condition.allows(.showState), !state.replica.stateMachine.isUnfinished
        else { return }
        let (view, index): (StoreView, LogIndex) = (state.view, state.appliedIndex)
        let rows: UInt64 = view.rowChecksums.sum(through: view.latestRevision)
        let users: String = usersDigest(state, withPasswords: false)
        let summary: StateSummary = StateSummary(
            keysAndUsers: "rows \(rows) revision \(view.latestRevision) compacted \(view.compactRevision) \(users)",
            passwords: usersDigest(state),
            leasesAndMembers: leasesAndMembersDigest(state), peerURLs: state.membership.members.map(\.peerURLs))
        if member.harm.hasDamagedCopy, !state.condition.isConfirmed { member.harm.isUnproven = true }
        guard member.harm.isUnproven else { return try checkers.summaries.check(summary, at: index, member.id) }
        let claimsPasswords: Bool = member.running?.services.copyObstacle != .otherPasswords
        member.harm.claims.append((index, summary, state.condition.allows(.giveCopy), claimsPasswords))
    }

    func forgetPromises(of member: SimulatedMember) {
        world.exempts(.lostRecords)
        checkers.durability.recordsDestroyed(of: member.id)
    }

    /// Ends the exception for a member whose state has proved right. One with a wrong state must know that it may be wrong.
    func judgeClaims(of member: SimulatedMember) throws(Violation) {
        guard let last = member.harm.claims.lastIndex(where: { checkers.summaries[$0.index] != nil }) else { return }
        for claim in member.harm.claims[...last] {
            guard let right = checkers.summaries[claim.index] else { continue }
            member.harm.isWrong = world.exempts(.unprovenMember, if: claim.summary != right)
            if member.harm.isWrong { member.harm.hasDamage = true }
            if claim.summary.leasesAndMembers != right.leasesAndMembers { member.harm.hadWrongLeases = true }
            let hasWrongKeysOrUsers: Bool = claim.summary.keysAndUsers != right.keysAndUsers
            guard claim.isConfirmed, hasWrongKeysOrUsers || claim.summary.passwords != right.passwords else { continue }
            if world.exempts(.disputedPasswords, if: !hasWrongKeysOrUsers && !claim.claimsPasswords) { continue }
            if world.exempts(.wrongLeases, if: member.harm.hadWrongLeases) || world.exempts(.wrongMajority, if: mayHaveWrongMajority) {
                continue
            }
            throw Violation(
                checker: "doubt", text: "\(member.name) counts as confirmed at \(claim.index) with \(claim.summary), others \(right)")
        }
        member.harm.claims.removeFirst(last + 1)
        if member.harm.isWrong { return }
        (member.harm.isUnproven, member.harm.claims) = (false, [])
    }

    func handle(_ event: RepairEvent, of member: SimulatedMember) throws(Violation) {
        record("\(member.name) repair: \(event)")
        switch event {
        case .began:
            guard member.hasDamage else { throw Violation(checker: "repair", text: "\(member.name) replaces a sound database") }
            if member.isLeader, member.state?.membership.voters.count != 1 {
                throw Violation(checker: "repair", text: "\(member.name) stops applying while it leads")
            }
            // The power often fails in the middle of a repair.
            guard !world.isHealed, settings.hasFaults, Bool.random(using: &rng) else { return }
            member.disk.plan(DiskFaults(powerFailsAtOperation: member.disk.operationCount + Int.random(in: 1...40, using: &rng)))
        case .finished(_, _, _, let oldFile):
            world.counts.repairs += 1
            if oldFile != nil { world.counts.keptDatabases += 1 }
        case .copyRequested: try checkPeerURLs(ofSource: member)
        case .failed, .impossible: break
        }
    }

    /// `judgeClaims` holds the same for users and their passwords.
    private func checkPeerURLs(ofSource source: SimulatedMember) throws(Violation) {
        let right: Set<String> = Set(members.map(\.peerURL))
        guard let wrong = source.state?.membership.members.flatMap(\.peerURLs).first(where: { !right.contains($0) }),
            let sound = soundVoters(besides: source).first(where: { source.connections[$0.id] != nil })
        else { return }
        throw Violation(checker: "repair", text: "\(source.name) gives a copy with the peer URL \(wrong), although \(sound.name) is sound")
    }

    /// No member is left with damage, known or not, and each has had its data confirmed.
    func checkRepaired(_ member: SimulatedMember) throws(Violation) {
        guard settings.hasDamage, let state = member.state else { return }
        let problem = state.condition.cause ?? state.mismatch?.cause
        guard problem == nil, !state.replica.hasStoppedApplying, state.condition.isConfirmed else {
            let status = member.running?.services.repairStatus.state ?? .none
            throw Violation(checker: "repair", text: "at the end \(member.name) has \(problem ?? "unconfirmed data"): \(status)")
        }
    }

    func noteReplacement(of member: SimulatedMember) {
        let isUnproven: Bool = exchange(&member.harm.awaitsUnprovenCopy, with: false)
        if !exchange(&member.harm.outlastsReplacement, with: false), !member.harm.hasDamagedCopy {
            member.harm = HarmMarks()
        }
        if isUnproven { member.harm.isUnproven = true }
    }

    /// Whether a starting member that repairs itself has asked the voters, and nothing is wrong with any log.
    func hasSoundMajority(answering policy: DoubtPolicy) -> Bool {
        guard case .settled = policy else { return false }
        return settings.setup.repairsDatabase
            && members.allSatisfy { !$0.marks.hasLostRecords && !$0.marks.isSpoilt && !$0.isLogInDoubt && $0.id != 0 }
    }

    /// Whether most voters have loaded damage that no checksum covered. They may confirm each other, and outvote a sound member.
    var mayHaveWrongMajority: Bool { 2 * members.count { $0.harm.isUnproven && $0.isVoter } > world.newestMembership?.voters.count ?? .max }

    var needsBackup: Bool {
        let voters: [SimulatedMember] = members.filter { world.newestMembership?.member($0.id)?.isLearner == false }
        // Lost records come back from the others, unless one of them is lost, too.
        let withLog: Int = voters.count {
            !$0.marks.isSpoilt && $0.marks.refusal?.needsReplacement != true && !($0.isLogInDoubt && $0.marks.hasLostRecords)
        }
        // These include a voter that has set its data aside.
        let ids: [MemberID] = world.newestMembership?.voters.map(\.id) ?? []
        let hasDatabaseCostLog: Bool = !world.joining.logsLostToDatabases.isDisjoint(with: ids)
        return isStranded || isOutvotedForGood || hasDatabaseCostLog && 2 * withLog <= ids.count
    }

    /// Whether a wrong majority has outvoted every sound voter. The manual says to restore the cluster from such a voter's file.
    var isOutvotedForGood: Bool {
        let sound: [SimulatedMember] = members.filter { $0.isVoter && !$0.hasDamage }
        return !sound.isEmpty && sound.allSatisfy { $0.harm.hasMetWrongMajority && $0.state?.condition.corruption != nil }
    }

    /// Whether every sound voter needs a snapshot, which no damaged member sends. Only a backup helps then.
    var isStranded: Bool {
        let voters: [SimulatedMember] = members.filter {
            world.newestMembership?.member($0.id)?.isLearner == false && !$0.marks.isSpoilt && $0.marks.refusal == nil
        }
        guard let leader = voters.first(where: \.isLeader), leader.hasDamage, let first = leader.state?.replica.consensus.window.first
        else {
            return false
        }
        return voters.allSatisfy { $0.hasDamage || $0.state?.appliedIndex ?? .max < first - 1 }
    }

    /// Whether this member may not have noticed yet that the voters are no longer stranded. It hears of a repair with its next survey.
    /// Any other cause shows when it has handled its next tick.
    func hasJustStrandedOthers(_ member: SimulatedMember) -> Bool {
        guard let (time, damaged) = member.harm.stranding else { return false }
        let isRepaired: Bool = soundVoters(besides: member).contains { damaged.contains($0.slot) }
        return now < time + VirtualTime(isRepaired ? Member.damageSurveyInterval : World.tickInterval * 2)
    }

    /// Whether another voter has files that nothing has harmed.
    func hasSoundVoter(besides member: SimulatedMember) -> Bool { !soundVoters(besides: member).isEmpty }

    func soundVoters(besides member: SimulatedMember) -> [SimulatedMember] {
        members.filter { other in
            other !== member && world.newestMembership?.member(other.id)?.isLearner == false && !other.hasDamage && !other.marks.isSpoilt
                && !other.marks.hasLostRecords && !other.marks.isGivenUp
        }
    }
}

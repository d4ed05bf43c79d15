// Tasks that a member does without a request: it publishes itself, raises alarms, revokes expired leases and
// hashes the keys for compactions.

import EtcdAdmission
import EtcdAuth
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

/// The state of the member's own tasks.
struct BackgroundTasks {
    /// A running compaction.
    struct Compaction {
        let begun: Instant
        /// The number of rows that earlier compactions have removed.
        let removedBefore: UInt64
    }

    var hasPublished = false
    /// When the member last tried to publish itself, or began to wait for a leader; nil before both.
    var publishedAt: Instant?
    /// The member as it is published, while it waits for a comparison of its users before it serves clients.
    var awaitedPublication: (member: ClusterMember, deadline: Instant)?
    var lastLeader: MemberID = 0
    /// The last term in which this member led and had applied all entries of earlier leaders.
    var settledTerm: Term = 0
    /// Whether this candidate raises the revision if it wins.
    var meansToRaise: Bool = false
    var hasReportedV2Keys = false
    var pagesForgottenAt = Instant(nanoseconds: 0)
    /// Whether a damaged database kept entries from being applied in the last step.
    var hasStoppedApplying = false
    /// Whether the next step should propose the due checkpoints of leases.
    var isCheckpointTime = false
    /// Running compactions by revision.
    var compactions: [Int64: Compaction] = [:]
    var heldReplies: HeldReplies = HeldReplies()
}

extension Member {
    // MARK: Leadership

    mutating func statusChanged(_ status: RaftBasicStatus) {
        state.record(.status(status))
        considerRaise(status)
        let now = state.now
        if status.lead != tasks.lastLeader {
            if status.lead != 0 { state.leaderChanges += 1 }
            tasks.lastLeader = status.lead
            services.leaderChanged(status, now: now)
        }
        if status.lead != 0 { state.leadership.election.end() }
        if status.role != .leader { state.replica.demoteLessor() }
        if status.lead != 0, !tasks.hasPublished { publish(now) }
    }

    /// Makes the lessor the primary once this leader has applied an entry of its own term. Only then does it know everything
    /// that earlier leaders have committed, such as granted leases.
    mutating func recordFirstCommit() {
        let status = state.raftStatus
        guard status.role == .leader, tasks.settledTerm != status.term,
            state.replica.stateMachine.backend.consistentTerm == status.term
        else { return }
        tasks.settledTerm = status.term
        state.replica.promoteLessor(extension: state.settings.services.electionTimeout, now: state.now)
        state.record(.leadershipSettled)
    }

    /// Publishes this member's name and client URLs to the cluster. The member serves clients as soon as this entry is applied.
    private mutating func publish(_ now: Instant) {
        tasks.publishedAt = now
        services.proposeInternally(
            .clusterMemberAttributesSet(
                ClusterMemberAttributesSetRequest(
                    memberID: state.settings.services.memberID,
                    attributes: MemberAttributes(name: state.settings.name, clientURLs: state.settings.clientURLs))))
    }

    /// Counts this member as published if an installed snapshot already has its name and client URLs. When a member joins, the
    /// snapshot often already contains the effect of the entry with which the member published itself. The member then never
    /// applies that entry, and would publish itself again after the request timeout.
    mutating func publishedBySnapshot() {
        guard let own = state.membership.member(state.settings.services.memberID), own.name == state.settings.name,
            own.clientURLs == state.settings.clientURLs
        else { return }
        published(own)
    }

    private mutating func published(_ member: ClusterMember) {
        guard !tasks.hasPublished, state.raftStatus.lead != 0 else { return }
        if tasks.awaitedPublication == nil {
            tasks.awaitedPublication = (member, state.now + Self.userComparisonTime)
            if services.damage.comparison.awaitsVerdictOnUsers { services.damage.comparison.hurry() }
        }
        finishPublishing()
    }

    /// The longest time for which unconfirmed users keep clients away.
    private static let userComparisonTime = Duration.seconds(4)

    /// One flipped bit can turn authentication off, so users without a checksum are compared before the first client comes.
    mutating func finishPublishing() {
        guard let (member, deadline) = tasks.awaitedPublication, state.now >= deadline || !services.damage.comparison.awaitsVerdictOnUsers
        else { return }
        (tasks.awaitedPublication, tasks.hasPublished) = (nil, true)
        state.record(.published(member))
    }

    // MARK: Events of the state machine

    mutating func stateChanged(_ event: StateEvent) {
        if case .v2KeyIgnored = event {
            // Clients of the v2 API may write many keys a second. One line in the log is enough.
            if tasks.hasReportedV2Keys { return }
            tasks.hasReportedV2Keys = true
        }
        state.record(.event(event))
        services.isLearner = state.servesAsLearner
        switch event {
        case .memberPublished(let member) where member.id == state.settings.services.memberID: published(member)
        case .alarmsChanged:
            state.quota.alarmChanged(isRaised: state.hasNoSpaceAlarm, state.expectedSize)
            services.damage.comparison.alarmsChanged()
        case .malformedEntry(let index, _): services.damage.comparison.entrySkipped(index)
        case .quotaExceeded: services.raiseNoSpace()
        case .compactionBegins(let revision, let before): compactionBegins(at: revision, before)
        case .compacted(let revision): compactionFinished(revision)
        default: break
        }
    }

    private mutating func compactionBegins(at revision: Int64, _ before: StoreView) {
        tasks.compactions[revision] = .init(begun: state.clock(), removedBefore: state.replica.stateMachine.store.compactedRows)
        services.hasher.compactionBegins(at: revision, before)
    }

    private mutating func compactionFinished(_ revision: Int64) {
        services.damage.comparison.compacted()
        var report = CompactionReport(revision: revision)
        // The member gets no event when a compaction continues after a restart, so its duration and its row count are unknown.
        guard let running = tasks.compactions.removeValue(forKey: revision) else { return state.record(.compacted(report)) }
        let took = Duration.nanoseconds(Int64(clamping: state.clock().nanoseconds &- running.begun.nanoseconds))
        report.work = (took, state.replica.stateMachine.store.compactedRows - running.removedBefore)
        // The hash is computed while the compaction runs, and may be ready only after the compaction has ended.
        services.hasher.hash(state.view, at: revision, then: .compactionFinished(report))
    }

    // MARK: Periodic tasks

    /// Called every half second.
    /// - Parameter supportingCheckpoints: the other members that are known to support checkpoints of leases.
    mutating func runPeriodicTasks(_ supportingCheckpoints: Set<MemberID>) {
        let now = state.now
        state.replica.expireTokens(now: now)
        if state.isAuthEnabled { state.verifiedTokens.forgetRejected() }
        forgetResidentPages(now)
        if !tasks.hasPublished, tasks.awaitedPublication == nil { publishAgain(now) }
        services.updateQuota()
        state.volume.periodicStep(appendedBytes: state.replica.appendedBytes)
        guard state.replica.stateMachine.lessor.isPrimary else { return }
        let expired = state.replica.expiredLeases(now: now, retryAfter: .seconds(7))
        effects.measurements.expiredLeases += expired.count
        services.leases.revoke(expired: expired)
        chooseCheckpointInterval(supportingCheckpoints, now)
        tasks.isCheckpointTime = true
    }

    /// Publishes this member again after the request timeout. There may have been no leader, or the proposal was lost when the leader
    /// failed.
    private mutating func publishAgain(_ now: Instant) {
        guard let last = tasks.publishedAt else { return tasks.publishedAt = now }
        guard now - last >= state.settings.services.requestTimeout else { return }
        state.record(.publishingTimedOut)
        if state.raftStatus.lead == 0 { tasks.publishedAt = now } else { publish(now) }
    }

    /// How long a database page counts as in memory after it was found there. The system rarely evicts pages sooner.
    private static let residentPagesLifetime = Duration.seconds(2)

    private mutating func forgetResidentPages(_ now: Instant) {
        guard now - tasks.pagesForgottenAt >= Self.residentPagesLifetime else { return }
        tasks.pagesForgottenAt = now
        state.replica.stateMachine.backend.fileReader.forgetResidentPages()
    }

    /// A new leader waits this long for members to connect and to say what they support.
    private static let connectionTime = Duration.seconds(10)

    /// Starts checkpoints of leases when all members support them, and stops them when one might not. Go's members without the
    /// feature gate `LeaseCheckpoint` would renew a lease only for the time in its last checkpoint.
    private mutating func chooseCheckpointInterval(_ supportingCheckpoints: Set<MemberID>, _ now: Instant) {
        guard let interval = state.settings.automaticCheckpointInterval else { return }
        let localID = state.settings.services.memberID
        let isSupported = state.membership.members.allSatisfy { $0.id == localID || supportingCheckpoints.contains($0.id) }
        let isRecentLeader = state.replica.stateMachine.lessor.unconfirmedSince.map { now - $0 < Self.connectionTime } ?? false
        if !isSupported, isRecentLeader { return }
        state.replica.setLeaseCheckpointInterval(isSupported ? interval : nil, now: now)
    }

    /// The most checkpoint entries that are proposed per check. A new leader's leases are all due at the same time, and the event loop
    /// must not be busy with them for long. The rest follows with the next checks, half a second apart.
    private static let checkpointBatchesMax = 10

    /// Proposes the due checkpoints of leases. Must be called right before Raft gets the proposals of a step. Otherwise this member
    /// could lose its leadership in between. Raft would then forward the checkpoints to the next leader, which may have renewed the
    /// leases in the meantime.
    mutating func checkpointLeases() {
        tasks.isCheckpointTime = false
        guard state.raftStatus.role == .leader, state.raftStatus.leadTransferee == 0 else { return }
        for _ in 0..<Self.checkpointBatchesMax {
            let due = state.replica.dueLeaseCheckpoints(now: state.now)
            if due.isEmpty { return }
            let checkpoints = due.map { LeaseCheckpoint(id: $0.id, remainingTTL: $0.remainingTTL) }
            services.proposeInternally(.leaseCheckpoint(LeaseCheckpointRequest(checkpoints: checkpoints)))
            if due.count < Lessor.checkpointsPerBatchMax { return }
        }
    }
}

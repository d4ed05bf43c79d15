// The interface between a member and its host: events go in, effects come out, both in batches.

package import EtcdAdmission
package import EtcdAuth
package import EtcdBBolt
package import EtcdBase
package import EtcdCondition
package import EtcdMVCC
package import EtcdMembership
package import EtcdMessages
package import EtcdRaft
package import EtcdRaftMessages
package import EtcdReplica
package import EtcdStateMachine

/// An event that the host passes to the member. The large ones are indirect, so that the frequent ones are cheap to move.
package enum MemberEvent: Sendable {
    /// Requests and other events of the clients on the event loop with this number.
    case clients(loop: Int, [ClientEvent])
    /// The WAL writer has completed requests.
    case logged([LogReply])
    /// The member's own thread has waited for the disk since this time, and for longer than an election timeout.
    case blocked(since: Instant)
    /// The backend writer has completed requests.
    case committed([CommitReply])
    /// The job with this token has finished.
    /// - Parameter nanoseconds: the job's processor time.
    indirect case finished(UInt64, JobResult, nanoseconds: UInt64 = 0)
    /// Raft messages from other members.
    case messages([Message])
    /// What other members have said in connecting. It precedes their messages.
    indirect case roles([MemberID: MemberRole])
    case unreachable(MemberID)
    /// The streams from this member have ended, and it has refused a new connection. Reported once for each such end.
    case connectionRefused(MemberID)
    /// The time of `Effects.wakeAfter` has passed.
    case wake
    /// A snapshot was sent to another member, or could not be sent.
    case snapshotReported(MemberID, succeeded: Bool)
    /// The leader's response to the forwarded request with this token.
    indirect case leaderResponded(UInt64, ForwardedResponse)
    /// A request that another member has forwarded because it considers this member the leader. The response must have the same
    /// token.
    indirect case forwarded(UInt64, ForwardedRequest)
    /// The answer to one of `Effects.queries`.
    indirect case peerAnswered(AddressedQuery, PeerAnswer)
    /// A heartbeat interval has passed.
    /// - Parameters:
    ///   - connections: the other members that are connected, and since when.
    ///   - roles: what the other members have said in connecting. Those that are left out keep their roles.
    indirect case tick(connections: [MemberID: Instant], roles: [MemberID: MemberRole] = [:], times: HostTimes = HostTimes())
    /// Writes the changes to the database; see `MemberState.isBatchDue`.
    case seal
    /// Half a second has passed.
    /// - Parameters:
    ///   - unixOffset: Unix time minus the clock's time, in nanoseconds.
    ///   - supportingCheckpoints: the other members that are known to support checkpoints of leases.
    case runPeriodicTasks(unixOffset: Int64, supportingCheckpoints: Set<MemberID> = [])
    /// Time for the next slice of the running compaction.
    case compactionSlice
    /// Advances the election clock by this many ticks, so that a starting member need not wait for a whole election timeout.
    case electionTicks(Int)
    /// Starts an election at once.
    case campaign
    /// Transfers leadership to another member.
    case transferLeadership(to: MemberID)
    /// Defragments the database file.
    case defragment
    /// The file of `--client-limits` has changed.
    indirect case limitsChanged(ClientLimits)
    indirect case memoryChanged(MemoryBudget)
    /// The process may now use so many processors.
    case processorsChanged(Int)
    indirect case volumeMeasured(VolumeRoom?, hasOldSegments: Bool)
    /// A request of the host itself. The response has the same token.
    indirect case request(UInt64, HostRequest)
    /// Proposes a request with the permissions of root. Nobody needs its outcome, so it is lost if there is no leader.
    indirect case propose(InternalRaftRequest.Body)
    /// The member is about to stop. It still serves running and new calls. Only calls that wait for other clients end now.
    case beginDraining
}

/// Work for the host. The host passes on the requests for the WAL, the database and other members before
/// it calls `Member.handle` again.
package struct Effects {
    package var log: [LogRequest] = []
    package var commit: [CommitRequest] = []
    /// Raft messages for other members.
    package var messages: [Message] = []
    /// Snapshots for other members. The host reports the end of each as an event.
    package var snapshots: [OutgoingSnapshot] = []
    /// Questions to other members about their data.
    package var queries: [AddressedQuery] = []
    /// Work for other threads. Each result comes back with the job's token.
    package var jobs: [(UInt64, Job)] = []
    /// Requests for the leader. Each response comes back with the request's token.
    package var forwardedRequests: [(UInt64, ForwardedRequest)] = []
    /// Responses to requests that other members have forwarded, with the requests' tokens.
    package var forwardedResponses: [(UInt64, ForwardedResponse)] = []
    /// Responses to the requests of the host, with their tokens.
    package var hostResponses: [(UInt64, HostResponse)] = []
    /// Responses for clients, by the number of their event loop.
    package var responses: [(loop: Int, responses: [ClientResponse])] = []
    /// Events for the host, in the order in which they occurred.
    package var notices: [MemberNotice] = []
    package var measurements = MemberMeasurements()
    /// Asks for the event `wake`, for what cannot wait for the next tick.
    package var wakeAfter: Duration?

    package init() {}

    /// Whether the host should pass work on before the member does more.
    var areUrgent: Bool { !messages.isEmpty || !commit.isEmpty || !jobs.isEmpty || log.contains(where: \.isUrgent) }
}

/// An event that the host writes to its log or acts on.
package enum MemberNotice: Sendable {
    case raft(RaftLogLine)
    /// An entry took long to apply, or its request failed.
    case applied(ReportedApply)
    case event(StateEvent)
    case status(RaftBasicStatus)
    /// The leader's process seems to have ended, so the next one is elected without waiting for the election timeout.
    case earlyElection(formerLeader: MemberID)
    /// The disk with the WAL hangs, or works again.
    case stallChanged
    /// Leadership is being transferred to another member, because this member's disk hangs.
    case transferBegins(to: MemberID)
    /// Leadership is being transferred, because the condition of this member does not allow it to lead.
    case resigns(to: MemberID)
    /// Leadership is being transferred to a better member, which may be this one.
    case handsOver(to: MemberID, HandoverReason)
    /// This member has a vote, although it runs with `--read-replica`.
    case readReplicaVotes
    /// As leader, this member has applied everything that earlier leaders have committed.
    case leadershipSettled
    /// This member leads a restored cluster by the vote of a member that does not know `RevisionRaise`.
    case revisionNotRaised
    /// The cluster knows this member's name and client URLs. The member serves clients from now on.
    case published(ClusterMember)
    /// The cluster has not learned this member's name and client URLs in time. The member tries again.
    case publishingTimedOut
    /// A request has exceeded the database quota, so the member raises the NOSPACE alarm.
    case quotaExceeded
    case quota(QuotaEvent)
    case snapshotTriggered(LogIndex)
    case snapshotSaved(LogIndex)
    case snapshotInstalled(LogIndex)
    /// A client gets a snapshot of the database.
    /// - Parameter took: nil at the beginning.
    case clientSnapshot(sizeBytes: UInt64, storageVersion: String, took: Duration?)
    case defragmentationBegins
    case defragmented
    case defragmentationFailed(BBoltError)
    /// The database could not return free space to the file system. The host should try again later.
    case shrinkingFailed(BBoltError)
    /// A snapshot was not sent to this member, because the database is damaged.
    case snapshotRefused(to: MemberID, String)
    /// The first damage in the database file.
    case damageFound(problem: String)
    /// The first rows that it affects.
    case damagedRows([DamagedRow])
    case compactionHashed(HashKVResult)
    case compacted(CompactionReport)
    case membershipChangeRefused(RefusedMembershipChange)
    /// The member has stopped serving reads, or serves them again.
    case corruptionChanged(MemberCorruption?)
    /// The remedy for this member's data has become another one.
    case remedyChanged(Finding)
    /// This member's keys are those of a majority.
    /// - Parameter hash: the sum of the rows' checksums, or beside other releases that of HashKV.
    case keysAgreed(revision: Int64, hash: UInt64)
    /// No majority has other hashes or higher revisions than this member, which has skipped an entry.
    case comparedAfterSkip(voters: Int, answers: [DataSummary])
    /// This member ends another one's alarm, because its cause is gone.
    case staleAlarmEnds(AlarmMember)
    /// The key index should be saved, so that a crash does not bring the doubt back.
    case rowsConfirmed
    case repair(RepairEvent)
    case invalidToken(String)
    case loginRefused(user: String, AuthError)
    case wrongPassword(user: String)
    /// This member was removed from the cluster.
    case removed
    /// The member has failed and does nothing more.
    case failed(MemberFailure)
}

/// A change of the members that would endanger the cluster.
package enum RefusedMembershipChange: Sendable {
    case addition(ClusterMember, EtcdError)
    /// - Parameter connected: the number of voters that are connected, including this member.
    case removal(MemberID, EtcdError, connected: Int)
    case promotion(MemberID, EtcdError)
    /// The learner to be promoted has only this share of the leader's log.
    case lateLearner(share: Double, required: Double)

    /// The error that the client gets.
    package var error: EtcdError {
        switch self {
        case .addition(_, let error), .removal(_, let error, _), .promotion(_, let error): error
        case .lateLearner: .learnerNotReady
        }
    }
}

package struct CompactionReport: Sendable {
    package let revision: Int64
    /// The duration of the compaction and the number of rows that it removed; nil if it continued after a restart.
    package internal(set) var work: (took: Duration, removedRows: UInt64)?
    /// The hash of the keys before the compaction; nil if it could not be computed.
    package internal(set) var hash: UInt32?
}

package enum MemberFailure: Error, Sendable {
    case state(StateMachineFailure)
    /// This member's log is inconsistent with the cluster's.
    case log(RaftError)
    /// The WAL has lost entries that are not applied yet.
    case unreadableLog(String)
    case snapshot(StateLoadError)
}

/// The measurements of one compaction slice.
package struct CompactionSlice: Sendable {
    package let nanoseconds: UInt64
    /// Whether the compaction has removed all its rows.
    package let isLast: Bool
}

/// Counts and durations since the previous effects.
package struct MemberMeasurements {
    package var applied: [(request: AppliedRequest, nanoseconds: UInt64)] = []
    package var changes: [StoreRevision] = []
    /// The number of proposals for Raft; nil if the services had no requests.
    package var proposals: Int?
    package var expiredLeases = 0
    /// How long it took to notify watchers, and of how many events.
    package var watchDelivery: (nanoseconds: UInt64, events: UInt64)?
    package var compaction: CompactionSlice?
    /// The metrics of the services; nil until the end of an iteration, and if they have counted nothing.
    package var services: ServiceMetrics?
}

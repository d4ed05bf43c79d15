// The settings of the services, and their requests to Raft, the store and the host.

import EtcdAdmission
package import EtcdBase
package import EtcdRaftMessages
package import EtcdReplica

/// The settings of the services.
package struct ServiceSettings: Sendable {
    package var clusterID: ClusterID
    package var memberID: MemberID
    package var requestBytesMax: Int
    package var transactionOperationsMax: Int
    package var requestTimeout: Duration
    package var quota: QuotaPolicy
    package var electionTimeout: Duration
    /// The time between progress notifications to idle watchers. The interval of each stream is up to a tenth longer, so that not
    /// all notifications are due at the same time.
    package var watchProgressInterval: Duration
    /// The most bytes that a gRPC message may have in addition to the largest request.
    package static let messageOverheadBytes = 512 << 10
    /// Wall-clock time at the start, in milliseconds since 1970. It is part of request IDs, so that they
    /// do not repeat after a restart.
    package var startMilliseconds: UInt64
    /// `--strict-reconfig-check`: refuses membership changes that would leave the cluster without an active quorum.
    package var checksReconfiguration: Bool
    /// Not empty while a default keeps the peer port on localhost: the URLs that would open it.
    package var withheldPeerURLs: [String] = []
    /// `--read-memory-budget`: the memory that unread responses, running large reads and streamed ranges of all clients may
    /// use, in bytes.
    package var readMemoryBudget = Limits.readMemoryBytes
    /// The memory for all unfinished calls.
    package var requestMemoryBytes = Limits.requestMemoryBytes
    /// How many passwords are checked at once. The host needs as many threads.
    package var passwordChecks: Int = 1
    /// The feature gate `FastLeaseKeepAlive`: the leader renews leases that it knows even while it has committed entries to apply.
    package var renewsBeforeApplied = true
    /// The feature gate `PriorityRequest`: allows twice as many unapplied entries for revocations of leases as for other writes.
    package var prefersRevocations = false
    /// The feature gate `StopGRPCServiceOnDefrag`: during a defragmentation, the health service
    /// tells clients to use other members.
    package var stopsServingOnDefragmentation = false
    /// Reads that take longer than this are logged individually.
    package var slowReadNanoseconds = UInt64.max
    /// Requests that take longer than this from their arrival to their response are logged with their steps.
    package var tracedNanoseconds = UInt64.max

    package init(
        clusterID: ClusterID, memberID: MemberID, requestBytesMax: Int, transactionOperationsMax: Int, requestTimeout: Duration,
        quotaBytes: UInt64, electionTimeout: Duration, watchProgressInterval: Duration, startMilliseconds: UInt64,
        checksReconfiguration: Bool = true
    ) {
        self.clusterID = clusterID
        self.memberID = memberID
        self.requestBytesMax = requestBytesMax
        self.transactionOperationsMax = transactionOperationsMax
        self.requestTimeout = requestTimeout
        quota = QuotaPolicy(
            bytes: quotaBytes, requestBytesMax: requestBytesMax, transactionOperationsMax: transactionOperationsMax)
        self.electionTimeout = electionTimeout
        self.watchProgressInterval = watchProgressInterval
        self.startMilliseconds = startMilliseconds
        self.checksReconfiguration = checksReconfiguration
    }
}

/// The requests of the services to Raft, the store and the host. Each result comes back with the token of its request.
package struct ServiceOutbox: ~Copyable, Sendable {
    package var proposals: [Proposal] = []
    package var readIndexes: [ReadIndexID] = []
    package var jobs: [(UInt64, Job)] = []
    /// Tokens of requests for a reader of the database that contains everything applied so far.
    package var databaseReaders: [UInt64] = []
    package var defragmentations: [UInt64] = []
    package var configurationChanges: [ConfChange] = []
    /// Proposals that Raft refused earlier and may accept now.
    package var refusedProposals: [RefusedProposal] = []
    /// Members to which this member should transfer leadership.
    package var leaderTransfers: [MemberID] = []
    /// Requests for the leader.
    package var forwardedRequests: [(UInt64, ForwardedRequest)] = []

    package init() {}
}

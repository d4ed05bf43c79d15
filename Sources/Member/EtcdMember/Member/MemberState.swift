// The state that a member shares with its services: the replica, permissions and the time.

import EtcdAuth
package import EtcdBBolt
package import EtcdBase
package import EtcdCondition
package import EtcdLease
package import EtcdMVCC
package import EtcdMembership
import EtcdMessages
package import EtcdRaft
package import EtcdReplica
package import EtcdStateMachine

/// The result of renewing a lease.
package struct LeaseRenewal: Sendable {
    /// The time to live from now on, in seconds.
    package let ttl: Int64
    /// Whether the lease has a checkpoint. The other members then have a shorter remaining time than this renewal has granted.
    package let hasCheckpoint: Bool
}

/// The state that a read needs.
package struct ReadContext {
    /// Reads of this view do not wait for the disk. They throw `notInMemory` instead.
    package let view: StoreView
    package let term: Term
    package let isAuthEnabled: Bool
}

/// The parts of `Effects` that services produce.
struct ServiceEffects {
    var notices: [MemberNotice] = []
    var forwardedResponses: [(UInt64, ForwardedResponse)] = []
    var hostResponses: [(UInt64, HostResponse)] = []
    var queries: [AddressedQuery] = []

    mutating func move(to effects: inout Effects) {
        swap(&effects.notices, &notices)
        swap(&effects.forwardedResponses, &forwardedResponses)
        swap(&effects.hostResponses, &hostResponses)
        swap(&effects.queries, &queries)
    }
}

/// Confined to the member's thread. It is a class because `Member` and its services share it. With its settings, it has more than 15
/// properties because every service reads some of them, and none owns them.
package final class MemberState {
    package let settings: MemberSettings
    package var replica: Replica
    /// Writes the headers of responses. `at` adds the current term.
    let head: MessageHead
    /// Statistics of the database file.
    package var statistics: DatabaseStatistics
    /// The time of the last `MemberEvent.seal` that has closed a batch.
    var sealedAt: Instant?
    /// How often a new leader was elected since the start.
    package internal(set) var leaderChanges = 0
    /// The requests with which the member has last tried to publish itself.
    var publicationIDs: [UInt64] = []
    package var quota: QuotaMonitor
    package internal(set) var memory: MemoryUse
    package internal(set) var volume: VolumeMonitor = VolumeMonitor()
    var verifiedTokens = VerifiedTokens()
    /// What follows from `condition` for an operator; nil if nothing is wrong with the data.
    package internal(set) var finding: Finding?
    /// The same for a difference from other members that does not count as damage.
    package internal(set) var mismatch: Finding?
    /// What only the host can see, such as certificates that end, and the last error in dialing a member. No decision depends on them.
    package var hostFindings: [Finding] = []
    package var restoreOutlook: RestoreOutlook?
    package var linkErrors: [MemberID: String] = [:]
    /// Nil unless the last answers of other members have named another cluster.
    package var otherCluster: Finding?
    /// Nil without `auto`. etcd ignores the flag after the first start, so many such members do not get it.
    package var advertisedPeerURLs: [String]?
    /// Whether the member does not reach itself at those, and why the cluster has not taken them when it asked.
    package var isUnreachable: Bool = false
    package var moveObstacle: String?
    /// While the origin is unknown, the other voters with equal data after each comparison. Whoever uses them takes them.
    package var equalVoters: Set<MemberID>?
    /// The other members that are connected, and since when.
    var connections: [MemberID: Instant] = [:]
    /// What the other members have said when they last connected.
    package internal(set) var roles: [MemberID: MemberRole] = [:]
    var leadership: Leadership
    var vitals: VitalsMonitor
    /// Whether a stalled disk makes this member send its clients to the others.
    package internal(set) var isAside: Bool = false
    /// Since when `isStalled` has been true.
    var stalledSince: Instant?
    /// `HostTimes.databaseWait` at the last tick.
    package internal(set) var databaseWait: Duration = .zero
    /// Notices and responses that the host gets with the next effects.
    var effects = ServiceEffects()
    /// The time of the current step.
    package var now = Instant(nanoseconds: 0)
    /// Measures durations for metrics. Unlike `now`, its time advances during a step, so no decision may depend on it.
    let clock: @Sendable () -> Instant
    /// Unix time minus `now`, in nanoseconds.
    package internal(set) var unixOffset: Int64

    /// - Parameter clock: for metrics only.
    package init(
        _ settings: MemberSettings, _ replica: consuming Replica, statistics: DatabaseStatistics, clock: @escaping @Sendable () -> Instant
    ) {
        self.settings = settings
        leadership = Leadership(settings)
        memory = MemoryUse(budget: settings.memory)
        vitals = VitalsMonitor(id: settings.services.memberID, electionTimeout: settings.services.electionTimeout)
        quota = QuotaMonitor(
            settings.services.quota, isAlarmRaised: replica.stateMachine.alarms.isRaised(.noSpace, by: settings.services.memberID))
        self.replica = replica
        self.statistics = statistics
        self.clock = clock
        head = MessageHead(clusterID: settings.services.clusterID, memberID: settings.services.memberID)
        unixOffset = settings.unixOffset
        self.replica.applySettings.clock = clock
        self.replica.stateLimits.usesJobs = true
        self.replica.resetTokens(lifetime: settings.tokenLifetime)
    }

    func record(_ notice: MemberNotice) { effects.notices.append(notice) }
    func respond(toHost token: UInt64, _ response: HostResponse) { effects.hostResponses.append((token, response)) }
    /// Responds to a request that another member has forwarded.
    func respond(toFollower token: UInt64, _ response: ForwardedResponse) { effects.forwardedResponses.append((token, response)) }

    // MARK: Raft and the store

    /// An immutable view of the store's current state. Read its rows on other threads, because that may wait for the disk.
    package var view: StoreView { replica.stateMachine.view }
    /// A view of the store's current state for reads on the member's thread. Reads that need the disk throw `notInMemory`.
    var viewInMemory: StoreView {
        var view = replica.stateMachine.view
        view.waitsForDisk = false
        return view
    }
    /// Everything that nearly every read needs, fetched at once.
    var context: ReadContext {
        ReadContext(
            view: viewInMemory, term: replica.consensus.status.term,
            isAuthEnabled: replica.stateMachine.auth.isEnabled)
    }
    package var raftStatus: RaftBasicStatus { replica.consensus.status }
    /// Raft's status, which includes the progress of the followers if this member leads.
    package var fullRaftStatus: RaftStatus { replica.consensus.fullStatus }
    package var appliedIndex: UInt64 { replica.appliedIndex }
    /// Whether the disk with the WAL or the database hangs.
    package var isStalled: Bool { replica.stall.isStalled }
    /// Whether it is the disk with the WAL.
    package var isLogStalled: Bool { replica.stall.isLogStalled }
    /// Whether it is a read of the database.
    package var isDatabaseStalled: Bool { replica.stall.isDatabaseStalled }
    /// How long the disk has been hanging; zero if it works.
    package func stalledFor(heartbeat: Duration) -> Duration {
        isStalled ? max(heartbeat * replica.stall.stalledTicks, databaseWait) : .zero
    }
    /// The store's latest revision. Needs no view of the store.
    var latestRevision: Int64 { replica.stateMachine.latestRevision }
    package var membership: Membership { replica.stateMachine.membership }
    package var identity: ClusterIdentity { ClusterIdentity(id: settings.services.clusterID, origin: replica.origin) }
    package var alarms: AlarmSet { replica.stateMachine.alarms }
    /// Whether this member's own NOSPACE alarm is on.
    var hasNoSpaceAlarm: Bool { alarms.isRaised(.noSpace, by: settings.services.memberID) }
    var storageVersion: SemanticVersion? { replica.stateMachine.storageVersion }
    package var lessor: Lessor { replica.stateMachine.lessor }

    /// Renews a lease. Only possible on the leader, whose lessor is the primary.
    func renewLease(_ id: LeaseID) throws(LeaseError) -> LeaseRenewal {
        let ttl = try replica.renewLease(id, now: now)
        let hasCheckpoint: Bool = replica.stateMachine.lessor.hasCheckpoint(id, earlierInterval: settings.automaticCheckpointInterval)
        return LeaseRenewal(ttl: ttl, hasCheckpoint: hasCheckpoint)
    }

    // MARK: Connections and time

    /// The time since which the other member has been connected; nil if it is not connected.
    func activeSince(_ id: MemberID) -> Instant? { connections[id] }
    /// A member's `--leader-priority`, as far as it has said it.
    package func priority(of id: MemberID) -> Int64 {
        (id == settings.services.memberID ? settings.role : roles[id] ?? MemberRole()).leaderPriority
    }
    /// Seconds since 1970.
    var unixTime: Double { Double(Int64(clamping: now.nanoseconds) &+ unixOffset) / 1e9 }
}

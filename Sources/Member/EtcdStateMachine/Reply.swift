// The results of applying an entry: the response, events and changes of keys.

package import EtcdBase
package import EtcdMVCC
package import EtcdMembership
package import EtcdMessages
package import EtcdRaftMessages

/// A successful response: the encoded message without its header, which the services add.
package struct Reply: Sendable, Equatable {
    /// The store's revision for the header. For 0 the services use the current revision; nil leaves the revision out.
    package var revision: Int64?
    /// The response's fields after the header.
    package var body: Bytes
    /// Whether `body` was left empty because the response has too many operations. Lines in the log then do not describe it.
    package var isLong = false

    package init(revision: Int64?, body: Bytes = Bytes()) {
        self.revision = revision
        self.body = body
    }
}

/// The outcome of one entry, for the client that sent the request.
package struct AppliedReply: Sendable {
    package var requestID: UInt64
    /// The kind of the entry's request; nil for a configuration change and for an entry without a request.
    package var kind: RaftRequestKind?
    package var outcome: Result<Reply, EtcdError>
    /// The response, if another thread still has to do its large reads or to encode it. `outcome` then has only the revision.
    package var unfinished: UnfinishedResponse?
    /// Set for a physical compaction: the response is sent when the rows up to this revision are removed.
    package var awaitsCompaction: Int64?
    /// When the physical compaction was applied, by the host's clock for metrics.
    package var compactionAppliedAt: Instant?
    /// How long applying took, without the pauses between slices, by the same clock.
    package var workNanoseconds: UInt64 = 0
}

/// Events that applied entries cause. The member acts on them or logs them.
package enum StateEvent: Sendable {
    case memberAdded(ClusterMember)
    case memberPromoted(MemberID)
    case memberRemoved(MemberID, ClusterMember?)
    case memberUpdated(ClusterMember)
    case memberPublished(ClusterMember)
    case configurationRefused(String)
    /// The members in the database of a leader's snapshot were not those in the snapshot's configuration.
    case membershipCorrected(MembershipCorrection)
    case clusterVersionSet(from: SemanticVersion?, to: SemanticVersion)
    /// The database's schema is about to change to the cluster's version. `storage` is the old version, nil for 3.5.
    case storageVersionDiffers(cluster: SemanticVersion, storage: SemanticVersion?)
    case storageVersionSet(SemanticVersion?)
    case downgradeSet(DowngradeState)
    case alarmsChanged
    case authChanged(AuthEvent)
    /// A request exceeded the quota, so the member should raise the NOSPACE alarm.
    case quotaExceeded
    /// A compaction begins. `before` has the keys as they were before it.
    case compactionBegins(revision: Int64, before: StoreView)
    case compacted(revision: Int64)
    case revisionRaised(from: Int64, to: Int64, byClock: Bool)
    case malformedEntry(index: LogIndex, reason: String)
    /// An entry has written this key of the v2 API. Members that run etcd 3.5 keep the key, and this member does not.
    case v2KeyIgnored(String)
}

/// All results of one entry.
package struct Applied: Sendable {
    package var reply: AppliedReply?
    package var events: [StateEvent] = []
    /// The changes of keys, for watchers.
    package var changes: StoreRevision?
    /// About how many keys were read or written, at least 1.
    package var keys = 1
    /// Raft must apply this change before the next entry. Its node is 0 if the change was refused.
    package var configurationChange: ConfChangeV2?
    /// Whether this member was removed from the cluster.
    package var removesLocalMember = false
}

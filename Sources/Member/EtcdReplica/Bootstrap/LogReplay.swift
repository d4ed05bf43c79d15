// Applies the log of a stopped member to its database, without Raft. This is for recoveries, where no majority is left that could
// say which entries are committed.

package import EtcdBBolt
package import EtcdBackend
package import EtcdBase
package import EtcdMVCC
package import EtcdMembership
package import EtcdRaftMessages
package import EtcdStateMachine

package struct LogReplay: ~Copyable {
    /// The shortest time to live that members with etcd's default election timeout grant, in seconds.
    private static let minimumTTL: Int64 = 2

    private var applier: Applier

    /// - Parameter reader: reads the database, which does not change until the caller commits the batches.
    package init(_ reader: ReadTransaction, clusterID: ClusterID, localID: MemberID) throws(StateLoadError) {
        let state = try StateMachine.load(
            reader, clusterID: clusterID, localID: localID, minimumTTL: Self.minimumTTL,
            limits: StateMachineLimits(quotaBytes: 0, learnersMax: .max))
        applier = Applier(state: state, localPrefix: 0)
    }

    package var revision: Int64 { applier.state.latestRevision }
    package var appliedIndex: LogIndex { applier.appliedIndex }
    package var view: StoreView { applier.state.view }
    package var membership: Membership { applier.state.membership }

    /// Applies an entry. Does nothing if the database has its changes already.
    package mutating func apply(_ entry: Entry) throws(StateMachineFailure) {
        // Leases get their deadlines from the leader of the new cluster, so the time does not matter.
        while case .unfinished = try applier.apply(entry, now: Instant(nanoseconds: 0)) {}
    }

    /// The changes of keys since the last call of `takeBatches`.
    package var changes: [StoreRevision] { applier.outbox.changes }

    /// Returns the changes so far that are ready to be committed.
    /// - Parameter isLast: whether to return all changes. If false, the last small changes are kept for a later batch, so that many
    ///   share a commit.
    package mutating func takeBatches(isLast: Bool) -> [SealedBatch] {
        if isLast {
            _ = applier.state.followClusterVersion()
            applier.seal()
        }
        let batches = applier.outbox.batches
        // Nobody waits for responses or events.
        applier.outbox = ApplyOutbox()
        return batches
    }

    package mutating func committed(_ result: CommitResult) { applier.committed(result) }
}

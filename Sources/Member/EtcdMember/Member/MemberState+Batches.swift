// When the open batch goes to the database, and how the quota counts it until then. The log has its changes, so no write waits for it.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    /// A commit costs two syncs and some pages beside its rows. From this size on, that hardly counts.
    private static let fullBatchBytes: Int = 1 << 20

    /// Whether the host should pass `MemberEvent.seal` at the end of this batch interval.
    package func isBatchDue(now: Instant) -> Bool {
        guard replica.hasUnsealedChanges else { return false }
        // A file that shrinks advances with each commit.
        guard let sealedAt, now - sealedAt < settings.smallBatchInterval, !statistics.isShrinking else { return true }
        return replica.stateMachine.backend.uncommittedBytes >= min(Self.fullBatchBytes, replica.applySettings.uncommittedBytesMax / 2)
    }

    func sealBatch() {
        guard replica.hasUnsealedChanges, !replica.holdsCommits else { return }
        replica.seal()
        sealedAt = now
    }

    /// Whether writes wait in `DiskWaits`, because the file has room only without the changes that wait for it.
    var isQuotaTakenByBacklog: Bool {
        let demand = SpaceDemand(bytes: 1)
        return quota.policy.admission(of: demand, expectedSize) != .admitted && quota.policy.admission(of: demand, statistics) == .admitted
    }

    /// An estimate of the sizes of the database once it has everything that is applied. New rows take its free pages first.
    var expectedSize: DatabaseStatistics {
        var size = statistics
        size.sizeInUseBytes += UInt64(replica.stateMachine.backend.uncommittedBytes)
        size.sizeBytes = max(size.sizeBytes, size.sizeInUseBytes)
        return size
    }
}

// The settings with which the data directory is opened.

import EtcdBBolt
import EtcdBase
import EtcdReplica
import EtcdServerConfiguration
import EtcdThreads

extension BootstrapSettings {
    init(_ configuration: ServerConfiguration, _ authenticator: Authenticator) {
        let raft = configuration.raft
        // The shortest time to live of a lease is one and a half election timeouts, in ticks rounded down, and then in seconds rounded up.
        let minimumTTL = (Int64(3 * raft.electionTicks / 2) * Int64(raft.heartbeatMilliseconds) + 999) / 1000
        self.init(
            name: configuration.name, directory: configuration.layout,
            firstCluster: nil,
            forcesNewCluster: configuration.cluster.forceNewCluster, electionTicks: raft.electionTicks, preVote: raft.preVote,
            snapshotCount: raft.effectiveSnapshotCount, catchUpEntries: raft.effectiveCatchUpEntries,
            quotaBytes: UInt64(max(0, configuration.storage.effectiveQuotaBytes ?? 0)),
            learnersMax: Int(configuration.cluster.maxLearners), minimumLeaseTTL: minimumTTL,
            seed: .random(in: 0...UInt64.max), unsafeNoSync: configuration.storage.unsafeNoFsync)
        lostVoters = configuration.cluster.lostVoters ?? []
        pools = configuration.requests.pools
        unixTime = HostClock.unixOffset + Int64(clamping: HostClock.now().nanoseconds)
        let gates = configuration.featureGates
        if gates.isEnabled(.leaseCheckpoint) {
            leaseCheckpointInterval = configuration.storage.effectiveLeaseCheckpointInterval
        }
        repairsDatabase = configuration.storage.autoRepair
        locksDatabaseMemory = configuration.storage.memoryLock
        // The search takes less than a second in smaller files. Larger files must not reach the quota because of it, and
        // defragmentation at the start needs to know the free space.
        let deferredMax = quotaBytes == 0 ? .max : quotaBytes / 100 * 80
        if configuration.storage.bootstrapDefragThresholdMegabytes == 0, deferredMax > 256 << 20 {
            deferredSearchBytes = 256 << 20..<deferredMax
        }
        databaseShrinking.freePercent = Int(clamping: configuration.storage.autoShrinkFreePercent)
        // The file should become small enough for the NOSPACE alarm to end.
        databaseShrinking.urgentSizeBytes = quotaBytes / 100 * configuration.storage.quotaAlarmClearPercent
        if quotaBytes > 0 {
            // A file within a small quota never has as much free space as the usual limits ask for.
            databaseShrinking.freeBytesMin = min(databaseShrinking.freeBytesMin, quotaBytes / 10)
            databaseShrinking.movedBytesMax = min(
                databaseShrinking.movedBytesMax, Int(clamping: quotaBytes / 32))
        }
        persistsLeaseCheckpoints = gates.isEnabled(.leaseCheckpointPersist)
        hashPassword = { password, salt in authenticator.hash(password, salt: salt) }
    }
}

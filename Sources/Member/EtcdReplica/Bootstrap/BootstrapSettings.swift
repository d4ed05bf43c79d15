// What `Bootstrap` needs to start a member, and how it fails.

package import EtcdAdmission
package import EtcdBBolt
package import EtcdBase
package import EtcdCondition
package import EtcdDataDirectory
package import EtcdFileIO
package import EtcdMembership
package import EtcdWAL

/// The flags and other settings with which a member starts. It has more than 15 properties because each setting has its own.
package struct BootstrapSettings: Sendable {
    package var name: String
    package var directory: DataDirectory
    /// The cluster of a new log; nil while it is unknown. It counts only if there is no log.
    package var firstCluster: FirstCluster?
    /// Whether `--initial-cluster-state` is `auto` or `join`.
    package var isAutomatic: Bool = false
    package var forcesNewCluster: Bool
    package var electionTicks: Int
    package var preVote: Bool
    package var snapshotCount: UInt64
    package var catchUpEntries: UInt64
    /// The bounds of the queues from a proposal to the database.
    package var pools: PoolSizes = PoolSizes()
    package var quotaBytes: UInt64
    package var learnersMax: Int
    /// The shortest time to live that a lease can get, in seconds.
    package var minimumLeaseTTL: Int64
    package var seed: UInt64
    package var unsafeNoSync: Bool
    /// The size at which the log begins a new segment; nil for etcd's default.
    package var logSegmentSizeBytes: UInt64?
    /// How often a leader proposes checkpoints of the leases' remaining times, whatever the other members support; nil for never.
    package var leaseCheckpointInterval: Duration?
    package var persistsLeaseCheckpoints = false
    package var hashPassword: (@Sendable (_ password: String, _ salt: [UInt8]) -> Bytes?)?
    /// Whether the pages of the database are locked in memory.
    package var locksDatabaseMemory = false
    /// The steps in which the database file grows; nil for etcd's default. Only tests set this.
    package var databaseGrowStepBytes: UInt64?
    /// If the free pages are not known, databases of these sizes are searched only while the member runs. They grow until then.
    package var deferredSearchBytes: Range<UInt64> = 0..<0
    /// Whether the database file gives free space back to the file system.
    package var databaseShrinking = ShrinkOptions()
    /// Whether a member with a damaged database goes on without it, so that it can get another member's copy.
    package var repairsDatabase = false
    /// `--recover-without`. A log in doubt does not wait for these. The survivor of two voters removes the other one without a quorum,
    /// and keeps the whole log; see `RestartPlan.recover`.
    package var lostVoters: Set<MemberID> = []
    /// The origin of the cluster that `forcesNewCluster` makes; nil to keep the old one.
    package var forcedOrigin: ClusterOrigin?
    /// When the start began, in nanoseconds since 1970. `forcesNewCluster` raises the revision by it.
    package var unixTime: Int64 = 0
    package var doubtPolicy = DoubtPolicy.ignore
    /// Whether the flags list other members, which a log in doubt may have lost.
    package var listsOthers: Bool = false

    package init(
        name: String, directory: DataDirectory,
        firstCluster: FirstCluster?, forcesNewCluster: Bool,
        electionTicks: Int, preVote: Bool, snapshotCount: UInt64, catchUpEntries: UInt64, quotaBytes: UInt64, learnersMax: Int,
        minimumLeaseTTL: Int64, seed: UInt64, unsafeNoSync: Bool
    ) {
        self.name = name
        self.directory = directory
        self.firstCluster = firstCluster
        self.forcesNewCluster = forcesNewCluster
        self.electionTicks = electionTicks
        self.preVote = preVote
        self.snapshotCount = snapshotCount
        self.catchUpEntries = catchUpEntries
        self.quotaBytes = quotaBytes
        self.learnersMax = learnersMax
        self.minimumLeaseTTL = minimumLeaseTTL
        self.seed = seed
        self.unsafeNoSync = unsafeNoSync
    }

    package var databasePath: String { directory.database }
    var keyIndexPath: String { directory.keyIndex }
    var walDirectory: String { directory.wal }
    var snapshotDirectory: String { directory.snapshots }

    var flags: StartFlags {
        StartFlags(isAutomatic: isAutomatic, forcesNewCluster: forcesNewCluster, repairsDatabase: repairsDatabase)
    }
}

package enum FirstCluster: Sendable {
    case new(members: [(name: String, peerURLs: [String])], token: String)
    case existing(ExistingCluster)
}

/// The running cluster that a new member joins.
package struct ExistingCluster: Sendable {
    package var id: ClusterID
    /// The members of the cluster, including the new one, which was added before it starts.
    package var members: [ClusterMember]
    /// The new member's identifier. It cannot be found by URL, because the cluster may have the URLs in another spelling or
    /// with a host name.
    package var localID: MemberID
    /// Nil if the member that has described the cluster does not know it.
    package var origin: ClusterOrigin?
    /// The IDs that it had removed when it added the new member; nil if they are unknown.
    package var removed: Set<MemberID>?

    package init(id: ClusterID, members: [ClusterMember], localID: MemberID, origin: ClusterOrigin? = nil) {
        self.origin = origin
        self.id = id
        self.members = members
        self.localID = localID
    }
}

/// The reason why a member cannot start.
package struct BootstrapError: Error, Sendable, CustomStringConvertible {
    package var description: String
    /// Nil if the contents of the files are not the reason.
    package let damage: StartDamage?
    package let refusal: Refusal?

    package enum Refusal: Sendable, Equatable { case obstacle(StartObstacle), otherVersion, forceOfRemovedMember }

    static let forcedRemovedMember: BootstrapError = BootstrapError(
        "--force-new-cluster cannot use the data of a member that was removed. Use the data of a current member, or restore "
            + "member/snap/db as a snapshot. Nothing was changed", refusal: .forceOfRemovedMember)

    package init(_ description: String, damage: StartDamage? = nil, refusal: Refusal? = nil) {
        self.refusal = refusal
        self.description = description
        self.damage = damage
    }

    package init(_ obstacle: StartObstacle, in directory: DataDirectory) {
        self.init(obstacle.text(directory), refusal: .obstacle(obstacle))
    }
}

extension BootstrapSettings {
    package var logOptions: WriteAheadLog.Options {
        var options = WriteAheadLog.Options(unsafeNoSynchronization: unsafeNoSync)
        if let size = logSegmentSizeBytes { options.segmentSizeBytes = size }
        return options
    }

    package var databaseOptions: DatabaseOptions {
        var options = DatabaseOptions()
        // The database can exceed its quota a little, and the mapping doubles if that is not enough. The address space may be limited.
        if quotaBytes > 0 {
            let megabytes = quotaBytes >> 20
            options.reservedMapBytes = Int(min(megabytes + megabytes / 10 + 64, UInt64(options.reservedMapBytes >> 20))) << 20
        }
        options.noSync = unsafeNoSync
        options.locksMemory = locksDatabaseMemory
        options.shrinking = databaseShrinking
        options.rewrittenBytesMax = pools.commit
        if let step = databaseGrowStepBytes { options.growStepBytes = step }
        return options
    }
}

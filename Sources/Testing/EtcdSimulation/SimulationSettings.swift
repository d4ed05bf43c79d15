// The settings and results of a simulator run. The same settings give the same run, to the last byte of its trace.

import EtcdAdmission
import EtcdBase
package import EtcdMember

/// Bugs that the simulator can plant into members, to prove that a checker finds them.
package enum PlantedBug: String, Sendable, CaseIterable {
    /// The log acknowledges entries before it has written them.
    case acknowledgeBeforeSync
    /// Votes are not saved, so that a restarted member has forgotten them.
    case forgetVote
    /// A rejected vote counts as granted.
    case countRefusedVote
    /// A follower receives an entry without its data.
    case loseEntry
    /// An entry is applied twice, and the next one not.
    case applyTwice
    /// A linearizable read does not wait for the read index.
    case readWithoutReadIndex
    /// Members' clocks run twice as fast, so that leases expire early.
    case expireEarly
    /// A put gets a successful response although it was never proposed.
    case respondWithoutProposal
    /// A follower responds to keepalives itself instead of asking the leader.
    case renewAtFollower
    /// Every lock request succeeds, even while another client owns the lock.
    case shareLock
    /// A watcher misses the first event of each response.
    case missWatchEvent
    /// A watcher that reconnects gets the events of its last revision again.
    case repeatWatchEvent
    /// Watchers get the events of a response in reverse order.
    case reorderWatchEvents
    /// A watcher that reconnects skips one revision.
    case resumeWatchLate
    /// A progress notification has the newest revision although its events were not delivered yet.
    case progressBeforeEvents
    /// Watchers miss the events that a member received in a leader's snapshot.
    case forgetReplacedStore
    /// The removal of a member gets a successful response although it was never proposed.
    case respondWithoutRemoval
    /// Members can be added and removed without a permission.
    case changeMembersWithoutPermission
    /// Locks can be acquired without a permission.
    case lockWithoutPermission
    /// The permission for a read is checked when the request arrives, against users and roles that may be outdated.
    case checkPermissionOnArrival
    /// A token still works after its user was deleted and added again, or has a new password.
    case acceptEndedTokens
    /// A login returns a token that no member knows.
    case forgetLogins
    /// A watch continues when its user may no longer read the keys.
    case keepRevokedWatches
    /// A restart is hidden from the monotonicity checker, which then sees indexes decrease.
    case returnUnnoticed
    /// One member stays partitioned when all other faults are healed.
    case staysCutOff
    /// A member does not learn the callers' weights.
    case ignoreWeights
    /// The calls of a light caller count as those of a heavy one.
    case mixUpCallers
    /// A member that does not answer counts as one without data.
    case takeSilenceForNoData
    /// Data that was set aside does not forbid founding.
    case overlookCopies
    /// A log with a hole counts as one with a torn end.
    case ignoreDoubt
    /// Beside members of Go etcd, a member in doubt votes without having heard them.
    case voteBesideGo
    /// A member that has lost its disk starts under its former ID.
    case takeFormerID
    /// Voters do not remove the former self of a member that has lost its disk.
    case keepFormerSelf
    /// The survivor of two voters recovers with `--force-new-cluster`.
    case recoverByForce
    /// A member with `auto` takes a 403 for its removal.
    case believeStatus
    /// `--force-new-cluster` acts at every start.
    case forceAgain
    /// It also acts beside a running majority.
    case overlookMajority
    /// Members with the same cluster ID exchange messages.
    case ignoreOrigins
    /// A member does not report another cluster.
    case overlookOtherCluster
    /// A member that hears another cluster deletes its data.
    case giveWayToOtherCluster
    /// A restore from a member's settings writes no gate.
    case restoreWithoutGate
    /// The first leader of a restored cluster does not raise the revision.
    case forgetRaise
    /// A leader takes every member for one that knows the entry that raises the revision.
    case sendRaiseToAll
    /// `--initial-root-password-file` has no effect.
    case forgetRootPassword
    /// A cluster that has restored itself opens before the bucket has its snapshot.
    case openWithoutBackup
    /// The bucket's objects seem two minutes older than they are.
    case believeSilence
    case takeUnreadBucketForEmpty
    /// The backup does not note that its cluster has served nobody yet.
    case forgetGateInBackup
    /// A proposal that is bound to a term goes on to the next leader.
    case forwardBoundProposals
    /// A new leader does not extend the leases.
    case forgetLeaseExtension
    /// A follower grants pre-votes although it hears its leader.
    case grantPreVotesBesideLeader
    /// The database gets batches before the log has their entries.
    case commitBeforeSync
    /// A receipt counts as an acknowledgement.
    case acknowledgeWithReceipts
    /// Vitals and their echoes cover any distance at once.
    case ignoreDistances
    /// The diagnosis lacks what members say about themselves.
    case hideFindings
    /// Saved entries stay in memory.
    case keepEntriesLoaded
    /// A member takes entries however many wait for its log.
    case ignoreLogQueue
    /// A member applies entries however many changes wait for its database.
    case ignoreDatabaseBacklog
    /// Entries that have left memory never come back.
    case loseLogReads

    /// The kind of token that runs with this bug need.
    package var tokenKind: TokenKind {
        switch self {
        case .changeMembersWithoutPermission, .lockWithoutPermission, .checkPermissionOnArrival, .acceptEndedTokens, .forgetLogins,
            .keepRevokedWatches:
            .simple
        default: .none
        }
    }
}

package struct SimulationSettings: Sendable {
    package var seed: UInt64
    package var members = 3
    /// Simulated time of the first phase, in which faults are injected.
    package var seconds = 20
    /// Simulated time in which the cluster serves clients without faults, after the first phase.
    package var servingSeconds = 12
    /// Simulated time at the end of a run, in which clients pause while all members catch up.
    package var catchUpSeconds = 8
    package var clients = 5
    package var hasFaults = true
    /// Whether the leader's disk hangs for eight seconds, beginning four seconds after the start.
    package var hangsLeaderDisk = false
    /// Whether a third of the faults let a disk hang for up to five seconds.
    package var hangsDisks: Bool = false
    /// Whether the queues from a proposal to the database hold only a few entries, and databases hang.
    package var hasLittleMemory: Bool = false
    /// Whether the leader is suspended after eight seconds, for long enough to be replaced. Needs a first phase of at least
    /// 13 seconds without other faults.
    package var replacesLeader = false
    /// Whether one client sends many writes at once in the first phase. The other clients then often cancel their calls for locks and
    /// elections, and try again at once.
    package var hasFlood = false
    /// Whether further clients do nothing but compete for locks and elections. They have no users, so they need `TokenKind.none`.
    package var hasContenders = false
    /// The resource for which callers compete once. Needs a run without faults and tokens.
    var overloaded: Resource?
    var scenario: Scenario?
    /// Whether members have priorities, and those that are added are read replicas.
    var hasRoles = false
    /// Whether a candidate's neighbour campaigns at the same time. By chance, that happens in less than one run of a hundred.
    package var hasRivalCandidates = false
    /// The maximal time between faults, in milliseconds.
    package var faultPauseMax: UInt64 = 1200
    /// The percentage of faults that are membership changes, in addition to the few that every run has.
    package var membershipShare = 0
    /// The percentage of the database's pages that members find missing in memory, so that other threads have to read them.
    package var missingPagesPercent = 0
    /// The quota for the size of each member's database; 0 for none. While a member's alarm is on, an operator defragments it.
    package var quotaBytes: UInt64 = 0
    /// Like etcd's `--strict-reconfig-check`: members reject membership changes that could cost the quorum.
    package var checksReconfiguration = false
    /// The kind of token that clients get when they log in. `.none`: authentication is never enabled.
    package var tokenKind = TokenKind.none
    /// What happens to the database of one member, up to twice. Members then repair themselves.
    package var damage: DatabaseDamage?
    /// If set, the members start with `--initial-cluster-state=auto`, and no operator changes them.
    package var joining: JoiningPlan?
    var setup = ClusterSetup()
    package var bug: PlantedBug?
    /// Called with every line of the trace.
    package var trace: (@Sendable (String) -> Void)?

    package init(seed: UInt64) {
        self.seed = seed
    }

    var harmsFiles: Bool {
        let scripts: [JoiningPlan.Script] = [
            .outvotedSoundMember, .damagedBranch, .deletedLog, .damagedLeader, .damagedFollower, .databaseAhead, .damagedLearner,
            .disputedCopy, .misledSource,
        ]
        return joining == .harm || scripts.contains { joining == .script($0) }
    }
    var hasDamage: Bool { damage != nil || harmsFiles }

    /// In some runs with damaged keys, members answer like Go etcd, so that hashes have to decide.
    func knowsDigests(slot: Int) -> Bool { damage == nil || damage == .flippedUsers || seed % 3 != 0 || slot == 0 }

    /// The settings of a short run with frequent faults, which tests then adjust.
    package static func short(seed: UInt64, seconds: Int = 4, members: Int = 3) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        (settings.seconds, settings.members, settings.clients) = (seconds, members, 3)
        (settings.servingSeconds, settings.catchUpSeconds) = (4, 2)
        (settings.faultPauseMax, settings.membershipShare) = (800, 10)
        return settings
    }

    /// The settings of a short run in which a database is damaged. It ends late enough for the longest pauses of a repair.
    package static func damaged(_ damage: DatabaseDamage, seed: UInt64) -> SimulationSettings {
        var settings = short(seed: seed, seconds: 7)
        (settings.damage, settings.catchUpSeconds) = (damage, 40)
        if damage == .flippedUsers { settings.tokenKind = seed % 4 < 2 ? .simple : .signed }
        return settings
    }

    /// The settings of a run in which every queue reaches its bound.
    package static func confined(seed: UInt64) -> SimulationSettings {
        var settings = short(seed: seed, seconds: 8, members: seed % 5 == 0 ? 5 : 3)
        (settings.hasLittleMemory, settings.hangsDisks, settings.hasFlood) = (true, seed % 2 == 0, seed % 8 == 3)
        (settings.clients, settings.servingSeconds, settings.catchUpSeconds) = (6, 8, 6)
        return settings
    }

    /// Whether a member must free its key index before it reads that of a received database.
    var lacksSecondIndex: Bool { (hasLittleMemory || seed > 1_000_000) && seed % 3 == 0 }

    /// The settings for searches over many seeds: the seed determines the cluster's size, the length of the run, and the
    /// frequency and kind of faults.
    package static func varied(seed: UInt64) -> SimulationSettings {
        // The seeds that series name are lower, or have other remainders.
        if seed > 1_000_000, seed % 8 == 2 { return confined(seed: seed / 8) }
        var rng = SeededRandom(seed: seed ^ 0x5eed)
        var settings = SimulationSettings(seed: seed)
        settings.members = [3, 3, 3, 3, 3, 5, 5, 7][Int.random(in: 0..<8, using: &rng)]
        settings.seconds = Int.random(in: 4...9, using: &rng)
        settings.servingSeconds = 4
        settings.catchUpSeconds = 2
        settings.faultPauseMax = [300, 600, 1200][Int.random(in: 0..<3, using: &rng)]
        settings.membershipShare = [0, 10, 60][Int.random(in: 0..<3, using: &rng)]
        settings.clients = Int.random(in: 2...5, using: &rng)
        settings.checksReconfiguration = Int.random(in: 0..<4, using: &rng) == 0
        settings.missingPagesPercent = [0, 90, 100, 0][Int.random(in: 0..<4, using: &rng)]
        let tokenKinds: [TokenKind] = [.none, .none, .none, .simple, .simple, .signed]
        settings.tokenKind = tokenKinds[Int.random(in: 0..<6, using: &rng)]
        settings.hasFlood = seed % 16 == 7
        if seed % 16 == 5 || seed % 16 == 6 { (settings.hangsDisks, settings.seconds) = (true, settings.seconds + 6) }
        if seed % 16 == 11 { (settings.hasContenders, settings.hasFaults, settings.tokenKind) = (true, seed % 32 != 11, .none) }
        if seed % 16 == 13 {
            (settings.overloaded, settings.hasFaults, settings.tokenKind) = (seed % 32 == 13 ? .log : .processor, false, .none)
        }
        if seed % 16 == 9 {
            (settings.damage, settings.catchUpSeconds) = (DatabaseDamage.allCases.randomElement(using: &rng), 40)
        }
        // Among random faults, a replaced leader rarely survives until it can make a mistake.
        if seed % 16 == 15 {
            (settings.replacesLeader, settings.hasFaults, settings.seconds, settings.tokenKind) = (true, false, 15, .none)
        }
        return settings
    }
}

/// A broken promise of the cluster: the checker that found it, and a description.
package struct Violation: Error, Sendable, CustomStringConvertible {
    package var checker: String
    package var text: String
    var exemption: Exemption?

    package var description: String { "\(checker): \(text)" }
}

/// The result of a run; `violation` is nil if every promise was kept.
package struct SimulationResult: Sendable {
    package var seed: UInt64
    package var traceHash: UInt64
    package var violation: Violation?
    package var counts: SimulationCounts
}

/// Counts of what happened in a run, because a run in which nothing happened proves nothing.
package struct SimulationCounts: Sendable, Hashable {
    package var events = 0
    package var committed: UInt64 = 0
    package var acknowledged = 0
    package var reads = 0
    package var unknown = 0
    package var elections = 0
    package var crashes = 0
    /// Members that were stopped as an operator does.
    package var stops = 0
    /// Starts for which the key index came from its own file.
    package var startsWithKeyIndex = 0
    /// Starts after a crash, for which the file only lacked newer rows.
    package var startsWithOlderKeyIndex = 0
    package var searchesOfFreePages = 0
    /// Database files that were compared with the key index after a start.
    package var databaseChecks = 0
    /// Segments of the log that were removed because a snapshot covers them.
    package var removedSegments = 0
    package var snapshotsSent = 0
    package var snapshotsInstalled = 0
    package var membershipChanges = 0
    package var learners = 0
    package var promotions = 0
    package var removals = 0
    package var leasesExpired = 0
    /// Log entries with the remaining times of leases.
    package var leaseCheckpoints = 0
    package var watchEvents = 0
    package var watchProgress = 0
    package var catchUpScans = 0
    package var watchPieces: Int = 0
    /// Reads that another thread executed, because they needed a page from the disk.
    package var diskReads = 0
    /// Jobs that entries have waited for.
    package var entryJobs = 0
    /// Reads of entries that had left memory.
    package var logReads: Int = 0
    /// Iterations after which a member's log or database had a full queue.
    package var fullLogQueues: Int = 0
    package var fullDatabaseQueues: Int = 0
    package var keepAlives = 0
    package var followerKeepAlives = 0
    package var timesToLive = 0
    package var locks = 0
    /// Campaigns that clients have won.
    package var campaigns = 0
    package var proclamations = 0
    /// Responses to the observers of elections.
    package var observations = 0
    /// Keys that members have deleted because their calls were cancelled or had failed.
    package var abandonedKeys = 0
    package var logins = 0
    /// Successful changes of users and roles.
    package var accessChanges = 0
    /// Calls and watches that were refused because of their token or user.
    package var refusals = 0
    package var defragmentations = 0
    /// The number of times that a database file became smaller without a defragmentation.
    package var shrunkFiles = 0
    /// The number of iterations that ended in the middle of an entry, with only some of its changes made.
    package var pausedWrites = 0
    /// The number of iterations after which writes had to wait for their turn at the log.
    package var waitsForLog = 0
    /// Calls for locks and elections that were repeated with the same lease.
    package var repeatedCalls = 0
    /// The number of NOSPACE alarms that members have raised. `alarmsEnded` counts those that have ended by themselves.
    package var alarmsRaised = 0
    package var alarmsEnded = 0
    /// How often a database was damaged, and how often it was a leader's.
    package var damages = 0
    package var damagedLeaders = 0
    /// How often another member's database was damaged at the same time.
    package var concurrentDamages = 0
    package var damagedLogs = 0
    package var unreadableSectors = 0
    package var distrustedDatabases = 0
    package var exemptions: Set<Exemption> = []
    /// Periodic checks of etcd, the alarms that its checks have raised, and those that the operator has ended.
    package var hashChecks = 0
    package var corruptAlarms = 0
    package var disarmedAlarms = 0
    /// Members that the operator has replaced.
    package var replacements = 0
    /// Databases that a copy has replaced, and those among them that were kept.
    package var repairs = 0
    package var keptDatabases = 0
    /// Comparisons in which a majority had the member's data.
    package var agreements = 0
    /// Differences that an operator has settled.
    package var settledDisputes = 0
    package var diskErrors = 0
    package var partitions = 0
    package var firewalls: Int = 0
    /// How often a member has forgotten a leader that refused a connection.
    package var earlyElections: Int = 0
    package var transfers = 0
    package var suspendedLeaders = 0
    /// Leadership transfers by leaders whose disk hangs.
    package var stallTransfers = 0
    /// Successful keepalives while a disk had been hanging for at least three seconds.
    package var keepAlivesDuringHang = 0
    package var foundings = 0
    /// Steps of foundings and joins, after each of which a `JoiningPlan` can strike.
    package var joiningSteps = 0
    package var lostDisks = 0
    package var logsSetAside = 0
    package var lostLogSectors = 0
    package var settledDoubts = 0
    package var startsWithoutWaiting = 0
    /// Learners that have lost their places because they were silent, and those that have left a lost cluster for a new one.
    package var evictedLearners = 0
    package var supersededLearners = 0
    /// What an operator had to do: recover the survivor of two voters, or restart a first member that had heard a lost cluster.
    package var recoveries = 0
    package var founderRestarts = 0
    package var refusedRecoveries = 0
    /// Starts on another member's data.
    package var refusedStarts = 0
    package var restores: Int = 0
    package var interruptedRestores: Int = 0
    package var prunedFiles: Int = 0
    package var moves: Int = 0
    /// How often members were seen to report two clusters.
    package var splitsReported: Int = 0
    /// 1 if all members of a `JoiningPlan` were voters in the end, and served.
    package var healedClusters = 0
}

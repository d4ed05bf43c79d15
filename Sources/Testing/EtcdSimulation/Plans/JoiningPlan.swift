// The runs in which the members take the server's way to start, mostly with `--initial-cluster-state=auto`, and their state.

import EtcdBase
import EtcdCondition
import EtcdMember
import EtcdMemberTasks

/// What goes wrong in such a run.
package enum JoiningPlan: Sendable, Equatable {
    /// The usual faults, and lost disks and damaged logs at random, often right after a step of a join.
    case random
    /// The usual faults, and harm to any file of any member. The seed chooses the `ClusterSetup`, and an operator follows the remedies.
    case harm
    /// The same faults with `new` and `existing`: members lose sectors of their logs or their disks, and keep their IDs. In half of the
    /// runs, the others play Go etcd.
    case byHand
    /// An operator makes mistakes with restores, directories, flags and addresses, so that several clusters live at once.
    case mistakes
    /// The same with `new`: restores that miss some members or are undone, lost volumes, and forced starts.
    case mistakesByHand
    /// All members have `--auto-restore` and one bucket, and lose their machines.
    case restores
    /// One blow right after this step of the first installation, counted from 0.
    case interrupt(step: Int, Blow)
    case script(Script)

    package enum Blow: Sendable, Equatable {
        case crash(slot: Int)
        case crashAll
        case loseDisk(slot: Int)
        /// The power fails during the next start of the member that has made the step, or soon after.
        case failPower(afterOperations: Int)

        /// The blows for a cluster of three, except those in the middle of a start.
        package static let all = [.crashAll] + (0..<3).flatMap { [Blow.crash(slot: $0), .loseDisk(slot: $0)] }
    }

    /// Each begins when all members are voters.
    package enum Script: String, Sendable, CaseIterable {
        /// The first member loses its disk while it is cut off, for longer than a founder listens.
        case founderCutOff
        /// Two of five members lose their disks at once. One is the first.
        case twoOfFive
        /// Two of three do. The first must not found again, and the cluster cannot heal.
        case twoOfThree
        /// All do, so the first founds again.
        case allDisks
        /// The first member's log is damaged. When it has set the log aside, the others lose their disks. The copy forbids founding.
        case onlyCopyLeft
        /// A member sets its damaged log aside, and joins again.
        case damagedLog
        /// Two of three have a write. One of them loses it with a sector of its log, while the other one is down.
        case lostSector
        /// The same with `new`, and beside members that play Go etcd.
        case lostSectorByHand, lostSectorBesideGo
        /// The same two, but the member loses its disk, and takes its old ID with `existing`.
        case emptiedMember, emptiedMemberBesideGo
        /// The same two, but it bootstraps again with `new`, as if nobody had answered.
        case emptiedFounder, emptiedFounderBesideGo
        /// It gets the first part of the log from a leader, which then goes down.
        case halfFilledFounder
        /// While a member is replaced, the leader of the other two acknowledges a write and loses its disk.
        case survivorOfTwo
        /// The same, but its log is damaged. The recovery removes it, and it joins again when the operator has moved its directory away.
        case damagedOneOfTwo
        /// One of two voters goes down before it hears that the promotion of a third is committed. The others serve, and the leader loses
        /// its disk. An operator takes the first for the survivor of two, and tries a recovery, which would drop those writes.
        case laggingSurvivor
        /// A joining learner is cut off until it has lost its place to another one.
        case silentLearner
        /// The log of a joining learner hangs. It keeps up from memory, but does not ask for a vote.
        case stalledLearner
        /// Two of three lose their checksums, and get the same wrong values. No advice may give up the third one's data.
        case outvotedSoundMember
        /// Two of three get different wrong hashes of a password, or one gets a wrong peer URL. Then a sound one needs a repair.
        case disputedCopy
        /// One of three gets a wrong peer URL of the leader, and so cannot compare with it. Then the third one loses its database.
        case misledSource
        /// A bit flips in a key of a branch page, and the member cannot repair itself. Its commits must not make that worse.
        case damagedBranch
        /// The log of a running member is deleted.
        case deletedLog
        /// The leader's values change just as a new member needs its snapshot, and as it compares hashes.
        case damagedLeader
        /// A follower's values change just before etcd's check of hashes, which blames it.
        case damagedFollower
        /// A flipped bit puts a stopped member's database ahead of its log, and the checksum that would show it is lost.
        case databaseAhead
        /// Without `auto`, the logs of a voter and of the learner that replaces another one get unreadable. Neither starts again.
        case damagedLearner
        /// For ten seconds, a proxy answers every request between members with 403.
        case forbiddingProxy
        /// A member replaces itself because its volume is missing, and then starts with that volume.
        case returningVolume
        /// Members start with each other's data directories.
        case mixedUpDirectories
        /// A member keeps `--force-new-cluster` after a recovery, and one of the old cluster returns.
        case forgottenForce
        /// With `new`, a member gets that flag beside a running majority, and keeps it while it is cut off.
        case forceByHand
        /// With `new`, two of three lose their disks and bootstrap again. Then the third one returns.
        case secondBootstrap
        /// No member knows the cluster's origin.
        case unknownOrigin
    }

    /// Whether one history follows another, or lives beside it, so that the checkers of a single one do not apply.
    var hasSeveralClusters: Bool { drawsMistakes || self == .restores || self == .script(.secondBootstrap) }
    var drawsMistakes: Bool { self == .mistakes || self == .mistakesByHand }

    /// Reads the value of `simulate --joining`.
    package init?(named name: String) {
        let parts = name.split(separator: ":").map(String.init)
        let (step, number) = (parts.first.flatMap { Int($0) }, parts.count == 3 ? Int(parts[2]) : nil)
        switch (step, parts.dropFirst().first, number) {
        case (let step?, "crashAll", nil): self = .interrupt(step: step, .crashAll)
        case (let step?, "crash", let slot?) where (0..<3).contains(slot): self = .interrupt(step: step, .crash(slot: slot))
        case (let step?, "loseDisk", let slot?) where (0..<3).contains(slot): self = .interrupt(step: step, .loseDisk(slot: slot))
        case (let step?, "failPower", let count?): self = .interrupt(step: step, .failPower(afterOperations: count))
        case _ where name == "random": self = .random
        case _ where name == "harm": self = .harm
        case _ where name == "byHand": self = .byHand
        case _ where name == "mistakes": self = .mistakes
        case _ where name == "mistakesByHand": self = .mistakesByHand
        case _ where name == "restores": self = .restores
        default:
            guard let script = Script(rawValue: name) else { return nil }
            self = .script(script)
        }
    }

    package func settings(seed: UInt64) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        (settings.joining, settings.hasFaults, settings.checksReconfiguration, settings.clients) = (self, self == .random, true, 1)
        (settings.seconds, settings.servingSeconds, settings.catchUpSeconds, settings.faultPauseMax) = (60, 3, 2, 5000)
        switch self {
        case .random: settings.members = [3, 5, 3, 4][Int(seed % 4)]
        case .byHand:
            (settings.members, settings.hasFaults, settings.seconds) = (seed % 3 == 0 ? 5 : 3, true, 40)
            settings.setup = ClusterSetup(isAutomatic: false, hasGoMembers: seed % 2 == 1)
        case .mistakes: (settings.members, settings.setup.hasRootPassword) = (seed % 3 == 0 ? 5 : 3, seed % 2 == 1)
        case .mistakesByHand:
            (settings.members, settings.setup) = (seed % 3 == 0 ? 5 : 3, ClusterSetup(isAutomatic: false, hasGoMembers: seed % 2 == 1))
        case .restores: settings.members = [3, 3, 5, 3, 1][Int(seed % 5)]
        case .harm:
            var rng = SeededRandom(seed: seed ^ 0xda3a9e)
            func oneIn(_ count: Int) -> Bool { Int.random(in: 0..<count, using: &rng) == 0 }
            (settings.members, settings.hasFaults, settings.clients, settings.seconds) = (oneIn(4) ? 5 : 3, !oneIn(4), 4, 15)
            settings.setup = ClusterSetup(isAutomatic: !oneIn(4), hasReplica: oneIn(3), repairsDatabase: !oneIn(5), checksHashes: oneIn(3))
            if oneIn(2) { settings.tokenKind = oneIn(2) ? .simple : .signed }
        case .script(.outvotedSoundMember): settings.setup.repairsDatabase = seed % 2 == 1
        case .script(.disputedCopy), .script(.misledSource):
            (settings.clients, settings.setup) = (3, ClusterSetup(isAutomatic: false, repairsDatabase: true))
            if seed % 2 == 1 { settings.tokenKind = .simple }
        case .script(.damagedBranch): settings.clients = 5
        case .script(.damagedLeader): (settings.clients, settings.setup) = (5, ClusterSetup(repairsDatabase: true, checksHashes: true))
        case .script(.damagedFollower): settings.setup = ClusterSetup(repairsDatabase: true, checksHashes: true)
        case .script(.databaseAhead): settings.setup.repairsDatabase = true
        case .script(.damagedLearner): (settings.members, settings.setup.isAutomatic) = (5, false)
        case .script(.lostSectorByHand), .script(.emptiedMember), .script(.emptiedFounder), .script(.halfFilledFounder),
            .script(.forceByHand), .script(.secondBootstrap):
            settings.setup.isAutomatic = false
        case .script(.lostSectorBesideGo), .script(.emptiedMemberBesideGo), .script(.emptiedFounderBesideGo):
            settings.setup = ClusterSetup(isAutomatic: false, hasGoMembers: true)
        case .script(.twoOfFive), .script(.silentLearner): settings.members = 5
        default: break
        }
        return settings
    }
}

/// The flags of the members in a `JoiningPlan`.
struct ClusterSetup: Sendable {
    /// False for `--initial-cluster-state=new`.
    var isAutomatic: Bool = true
    /// Whether a read replica runs beside the voters.
    var hasReplica: Bool = false
    var repairsDatabase: Bool = false
    /// Whether etcd's three corruption checks are on.
    var checksHashes: Bool = false
    var hasRootPassword: Bool = false
    /// Whether the members that have lost nothing start and answer as those of Go etcd do.
    var hasGoMembers: Bool = false

    var learnersMax: Int { hasReplica ? 2 : 1 }
}

/// What only the checkers and the operator know about a member's files.
struct JoiningMarks {
    var wasVoter = false
    /// Whether the simulator has damaged the member's files so that it cannot keep its ID. The member has to find that out.
    var isSpoilt = false
    /// Whether the simulator has taken durable records from the log, and the member has not caught up since.
    var hasLostRecords = false
    /// Whether that has happened since its last start, which alone reads the log.
    var hasUnreadDamage = false
    /// Whether the newest snapshot file may be harmed. Together with the database, that costs the member its ID.
    var hasDamagedSnapshot = false
    /// That of the last snapshot file that it has saved.
    var snapshotIndex: LogIndex = 0
    /// Whether the operator starts it with `--initial-cluster-state=existing`.
    var startsByHand = false
    /// Whether the operator is adding it.
    var isAdded = false
    /// Whether the operator has asked to remove it, and whether the operator keeps it down.
    var isGivenUp = false
    var isHeld = false
    /// Whether it starts with the data of another member, or with those of a former self that the cluster has removed.
    var hasForeignData = false
    var hasFormerData = false
    /// Whether it was restored from its own settings, and has not served since.
    var isRestoredAlone: Bool = false
    /// The highest revision that a client had seen at its restore; nil once it has served.
    var revisionFloor: Int64?
    /// Why its last start has failed.
    var refusal: Refusal?
    /// Whether the operator has removed `--auto-repair=false`.
    var repairsDatabase = false
    /// Whether the operator has turned the initial check off, because another member is the wrong one.
    var skipsInitialCheck = false

    enum Refusal {
        case damage(StartDamage)
        case initialCheck(InitialRefusal)

        var needsReplacement: Bool { if case .damage(let damage) = self { damage != .database } else { false } }
    }
}

struct SimulatedJoining {
    /// The members that have given up a sound log, because the position in their harmed database contradicts it.
    var logsLostToDatabases: Set<MemberID> = []
    /// The cluster that was founded last, which the checkers follow.
    var clusterID: ClusterID = 0
    var earlierClusters: Set<ClusterID> = []
    var haveClientsBegun = false
    /// Whether the history that clients know has ended, because all its voters have lost their disks.
    var isHistoryLost = false
    /// Until then, members are told that they were removed.
    var wrongStatusesEnd: VirtualTime = 0
    /// Whether a cluster that was taken for lost has returned to its bucket.
    var haveClustersMet: Bool = false
    var clusters: SeveralClusters = SeveralClusters()
    /// The administrator's token that a member has refused the operator.
    var refusedToken: String?
    /// What happens at each `Event.joining`.
    var actions: [UInt64: () throws -> Void] = [:]
    /// What happens with the response to each `HostRequest`.
    var continuations: [UInt64: (HostResponse) throws -> Void] = [:]
}

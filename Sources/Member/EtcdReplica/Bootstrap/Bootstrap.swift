// Starts a member from its data directory. This file contains the decision, and the steps that all starts share. All functions block, and
// they return before the member runs.

import EtcdAdmission
package import EtcdBBolt
import EtcdBackend
package import EtcdBase
import EtcdCondition
import EtcdDataDirectory
package import EtcdFileIO
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
package import EtcdStateMachine
import EtcdWAL
import EtcdWireFormat

/// Steps of a start, for the log.
package enum BootstrapEvent: Sendable {
    case openedBackend(path: String)
    case restoredConsistentIndex(LogIndex)
    /// The database was missing, and the log has all entries from the first on.
    case rebuildingDatabase(path: String)
    /// The database that a leader's snapshot replaces is kept, because the member was outvoted.
    case keptDatabase(path: String)
    /// The database is kept, and a repair will replace it; see `DoubtPolicy.distrustsDatabase`.
    case distrustedDatabase(path: String)
    /// The log lacks entries that the database has applied.
    case databaseAheadOfLog(applied: LogIndex, term: Term, logEnd: LogIndex)
    /// The members in the database were not those of the log.
    case membershipCorrected(MembershipCorrection)
    case startingLocalMember(MemberID, ClusterID)
    case restartingLocalMember(MemberID, ClusterID, commit: LogIndex)
    case forcingRestart(MemberID, ClusterID, walCommit: LogIndex, commit: LogIndex)
    /// A forced start has found entries that the log does not record as committed.
    case forcedUncommitted(kept: Int, dropped: Int)
    /// The lost one of two voters was removed, and the log up to `commit` counts as committed.
    case recovered(without: Set<MemberID>, commit: LogIndex)
    /// `BootstrapSettings.lostVoters` has no other voter or leaves a majority, or this member is no voter.
    case notRecovered(without: Set<MemberID>)
    case repairedLog(String)
    /// The end of the log was cut off without a copy, because the disk is full.
    case logNotCopied
    /// The member starts without asking the voters what it may have lost.
    case logInDoubt(String)
    /// The key index was read from its own file.
    /// - Parameter isComplete: false if newer rows of the database had to be added.
    case restoredKeyIndex(path: String, isComplete: Bool)
    /// The file with the key index is damaged or incomplete.
    case ignoredKeyIndex(path: String)
    case storeRestored(revision: Int64)
    case removedTemporary(String)
    case keptStaging(path: String)
}

package struct BootstrappedMember: ~Copyable {
    package var replica: Replica
    package var log: WALWriter
    package var commit: BackendWriter
    package let localID: MemberID
    package let clusterID: ClusterID
    /// Whether the data directory already had a member.
    package let wasInitialized: Bool

    package let statistics: DatabaseStatistics
    /// The database as it was opened, if its free pages must still be searched; see `MemberServices.searchFreePages`.
    package let unsearchedDatabase: ReadTransaction?
    package let keyIndexFile: KeyIndexFile

    /// Passes the replica and the two writers to `body` separately, because they run on different threads.
    package consuming func split<R>(
        _ body: (consuming Replica, consuming sending WALWriter, consuming sending BackendWriter) throws -> R
    ) rethrows -> R {
        // Swift 6.2 refuses to take a value apart within one call.
        let replica = self.replica, log = self.log, commit = self.commit
        return try body(replica, log, commit)
    }
}

package struct Bootstrap {
    let settings: BootstrapSettings
    let fileSystem: any FileSystem
    let keyIndexFile: KeyIndexFile
    let record: (BootstrapEvent) -> Void

    package init(_ settings: BootstrapSettings, fileSystem: any FileSystem, record: @escaping (BootstrapEvent) -> Void) {
        self.settings = settings
        self.fileSystem = fileSystem
        keyIndexFile = KeyIndexFile(fileSystem, path: settings.keyIndexPath)
        self.record = record
    }

    /// The only user of `StartDecision`. Damage shows only when the files are read, so each failed attempt leads to another decision.
    package func run() throws(BootstrapError) -> StartOutcome<BootstrappedMember> {
        awaitOtherProcess()
        var state = try attempt(files.state)
        if let obstacle = state.obstacle(isAutomatic: settings.isAutomatic) { throw BootstrapError(obstacle, in: settings.directory) }
        if let cluster = settings.firstCluster, !state.hasLog { return try create(cluster) }
        var failure: BootstrapError? = settings.isAutomatic ? try readNotes(&state) : nil
        while true {
            let decision = StartDecision(state, settings.flags, damage: failure?.damage)
            do throws(BootstrapError) {
                switch (decision, failure) {
                case (.run, _), (.forceNewCluster, _): return try restart(forcing: decision == .forceNewCluster)
                case (.repair, let problem?): return try restartWithoutDatabase(problem)
                default: break
                }
            } catch {
                guard error.damage != nil, error.damage != failure?.damage else { throw error }
                failure = error
                continue
            }
            return .held(try hold(decision, state, failure))
        }
    }

    /// With `auto` and `join`, an earlier process may have noted what this one has to do.
    /// - Returns: the damage that shows without reading the log.
    private func readNotes(_ state: inout DirectoryState) throws(BootstrapError) -> BootstrapError? {
        state.note = try attempt {
            try files.removeStaging()
            try files.apply(.restart(isForced: settings.forcesNewCluster))
            return try files.read(.standing)
        }
        if case .damaged(let reason) = state.note { return BootstrapError(reason, damage: .log) }
        return state.remnant.map {
            BootstrapError("\($0) has data, but \(settings.walDirectory) has no WAL. If it is elsewhere, set --wal-dir", damage: .log)
        }
    }

    /// Carries out a decision by which the member does not run.
    private func hold(_ decision: StartDecision, _ state: DirectoryState, _ failure: BootstrapError?) throws(BootstrapError) -> StartHold {
        switch decision {
        case .search: return .searching(damage: nil)
        case .joinAnew: return .searching(damage: failure?.description)
        case .setAside: return .evicted(copy: try attempt { try files.apply(.setAside(as: .evicted)) })
        case .discard:
            _ = try attempt { try files.apply(.discard) }
            return .searching(damage: nil)
        case .stayOut:
            guard case .saidToBeRemoved(let claim) = state.note else { return .stayingOut(claim: nil) }
            return .stayingOut(claim: claim)
        // Only the force of a removed member is refused without damage.
        case .refuse, .repair, .run, .forceNewCluster: throw failure ?? .forcedRemovedMember
        }
    }

    // MARK: Directory and file

    /// Waits until no other process uses the directory, as etcd does. This comes before anything else, because at a restart the
    /// old process may still be running.
    private func awaitOtherProcess() {
        awaitLock(of: settings.databasePath)
        // The segments are listed after the wait, because the other process may have created new ones meanwhile.
        for name in (try? fileSystem.list(settings.walDirectory)) ?? [] where name.hasSuffix(".wal") {
            awaitLock(of: "\(settings.walDirectory)/\(name)")
        }
    }

    /// Waits until no other process has locked the file. Ignores errors, because opening the file afterwards reports them.
    private func awaitLock(of path: String) {
        while let file = try? fileSystem.open(path, .readWrite) {
            defer { file.close() }
            guard (try? file.tryLock()) == false else { return }
            // The loop opens the file again after the wait, because a defragmentation may have replaced it.
            do throws(FileError) { try file.lock() } catch { return }
        }
    }

    func prepareDirectories() throws {
        if let path = try files.removeStaging() { record(.keptStaging(path: path)) }
        try fileSystem.createDirectory(settings.directory.member, mode: 0o700)
        try fileSystem.createDirectory(settings.snapshotDirectory, mode: 0o700)
        // Creating the log makes its own directory durable, but not the directories above it.
        try fileSystem.syncDirectory(settings.directory.path)
        try fileSystem.syncDirectory(settings.directory.member)
        try repairFiles.recover()
        for name in try snapshots.removeTemporaries() { record(.removedTemporary(name)) }
    }

    /// For a step whose errors prove no damage.
    func attempt<Value: ~Copyable>(to aim: String? = nil, _ step: () throws -> Value) throws(BootstrapError) -> Value {
        do { return try step() } catch { throw BootstrapError(aim.map { "failed to \($0): \(error)" } ?? "\(error)") }
    }

    var files: MemberDirectory { MemberDirectory(settings.directory, fileSystem) }
    var snapshots: SnapshotFiles { SnapshotFiles(fileSystem, directory: settings.snapshotDirectory) }

    /// Completes the installation of a leader's snapshot that a crash interrupted: the WAL has the snapshot's record, but the
    /// received database has not replaced the current one yet.
    func adoptReceivedDatabase(_ newest: WALSnapshot) throws(BootstrapError) {
        do throws(FileError) {
            guard try snapshots.hasDatabase(index: newest.index) else { return }
            if try storedIndex() < newest.index {
                try keyIndexFile.forget(through: newest.index)
                if let kept = try repairFiles.keepIfOutvoted(before: newest.index) { record(.keptDatabase(path: kept)) }
                try snapshots.adoptDatabase(index: newest.index, as: settings.databasePath)
            }
        } catch {
            throw BootstrapError("failed to recover the snapshot database: \(error)")
        }
    }

    /// The index that the current database has applied. If the database is missing or unreadable, the index is 0, so that the
    /// received database replaces it.
    func storedIndex() throws(FileError) -> LogIndex {
        guard try fileSystem.exists(settings.databasePath), (try? files.checkMarkedDatabase()) != nil else {
            return 0
        }
        guard let committer = try? Committer(path: settings.databasePath, fileSystem: fileSystem, options: settings.databaseOptions)
        else { return 0 }
        let index = (try? StoredMeta(committer.beginRead()))?.consistentIndex ?? 0
        committer.close()
        return index
    }

    /// - Parameter keyIndex: has the free pages, and the checksums of the small buckets.
    func openBackend(_ keyIndex: KeyIndexReader? = nil) throws(BootstrapError) -> Committer {
        do throws(FileError) { try files.checkMarkedDatabase() } catch { throw backendError(.file(error)) }
        do throws(BBoltError) {
            let committer = try Committer(
                path: settings.databasePath, fileSystem: fileSystem, options: settings.databaseOptions, freePages: keyIndex?.freePages,
                deferredSearchBytes: settings.deferredSearchBytes, expected: keyIndex?.sums)
            record(.openedBackend(path: settings.databasePath))
            return committer
        } catch {
            throw backendError(error)
        }
    }

    func backendError(_ error: BBoltError) -> BootstrapError {
        guard case .changed = error else {
            return BootstrapError("failed to open backend: \(error)", damage: error.isDamage ? .database : nil)
        }
        return BootstrapError(
            "failed to open backend: \(error). The file is damaged. " + Remedy.advice(.keyIndex(settings.keyIndexPath)),
            damage: .database)
    }

    // MARK: Assembly

    var limits: StateMachineLimits {
        var limits = StateMachineLimits(
            quotaBytes: settings.quotaBytes, learnersMax: settings.learnersMax,
            leaseCheckpointInterval: settings.leaseCheckpointInterval,
            persistsLeaseCheckpoints: settings.persistsLeaseCheckpoints)
        limits.hashPassword = settings.hashPassword
        limits.knownMembers = files[.joined] ?? []
        return limits
    }

    /// - Parameter restoreKeyIndex: fills the store from the key index file. If it returns nil, all rows are read.
    func loadState(
        _ reader: ReadTransaction, localID: MemberID, clusterID: ClusterID,
        restoreKeyIndex: (inout Store, ReadTransaction) throws(MVCCError) -> [LeaseAttachment]? = { _, _ in nil }
    ) throws(BootstrapError) -> StateMachine {
        let limits = limits
        do throws(StateLoadError) {
            return try StateMachine.load(
                reader, clusterID: clusterID, localID: localID, minimumTTL: settings.minimumLeaseTTL, limits: limits
            ) { (store: inout Store, reader: ReadTransaction) throws(MVCCError) -> [LeaseAttachment] in
                if let attachments = try restoreKeyIndex(&store, reader) { return attachments }
                return try store.restore(reader)
            }
        } catch {
            throw BootstrapError("failed to recover from \(settings.databasePath): \(error)", damage: .database)
        }
    }

    /// Writes a new key index file, to which the commits are appended. After an error, `DatabaseUpkeep` tries again and reports it.
    func beginKeyIndex(_ state: borrowing StateMachine, _ result: CommitResult) {
        try? keyIndexFile.begin(FirstBlock(state), result) { state.encodeIndex(write: $0) }
    }

    /// Removes the damaged or incomplete file with the key index, so that only one start reports it.
    func ignoreKeyIndex() {
        record(.ignoredKeyIndex(path: settings.keyIndexPath))
        keyIndexFile.remove()
    }

    /// - Parameter applied: the last applied index; Raft does not return entries up to it again.
    func startRaft(_ storage: MemoryStorage, localID: MemberID, applied: LogIndex) throws(BootstrapError) -> RaftNode {
        var configuration = RaftConfiguration(
            id: localID, electionTicks: settings.electionTicks, preVote: settings.preVote, seed: settings.seed, applied: applied,
            logsStaleAcknowledgements: false)
        configuration.acknowledgesCommits = false
        configuration.pacesProbes = true
        configuration.appliesUnsaved = true
        configuration.maxInflightBytes = UInt64(settings.pools.followerWindow)
        configuration.maxSizePerMessage = min(configuration.maxSizePerMessage, configuration.maxInflightBytes)
        if let voteFloor { configuration.logFloor = voteFloor.logEnd }
        if case .provisional(_, let unheard) = settings.doubtPolicy { configuration.unheardVoters = unheard }
        configuration.vetsCandidates = settings.doubtPolicy == .ask && !settings.isAutomatic
        do throws(RaftError) {
            return try RaftNode(configuration, storage: storage)
        } catch {
            throw BootstrapError("failed to start raft: \(error)")
        }
    }

    /// - Parameter snapshot: the snapshot at which Raft's storage begins.
    func assemble(
        _ committer: consuming Committer, _ log: consuming WriteAheadLog, _ raft: consuming RaftNode,
        _ state: consuming StateMachine, snapshot: SnapshotMetadata, applied: LogIndex, wasInitialized: Bool
    ) -> BootstrappedMember {
        let (localID, clusterID) = (state.membership.localID, state.membership.clusterID)
        // The only voter is the majority.
        if state.membership.voters.map(\.id) == [localID] { repairFiles.note(nil) }
        var replica = Replica(
            consensus: Consensus(
                raft: raft, applied: applied, catchUpEntries: settings.catchUpEntries, pools: settings.pools,
                readIndexSeed: settings.seed),
            apply: Applier(state: state, localPrefix: localID & 0xffff),
            confState: snapshot.confState, snapshotIndex: snapshot.index,
            configuration: ReplicaConfiguration(snapshotCount: settings.snapshotCount, electionTicks: settings.electionTicks),
            reads: LogReads(WALFollower(fileSystem, settings.walDirectory, from: 1), bytesMax: settings.pools.logRead))
        replica.origin = files[.origin(cluster: clusterID, member: localID)]
        replica.keepsRevision = files[.keepsRevision] != nil
        if let corruption = files[.corrupt] { replica.condition.record(.outvoted(corruption)) }
        let (statistics, unsearched) = (committer.statistics, committer.takeUnsearchedState())
        let commit = BackendWriter(
            committer: committer, path: settings.databasePath, fileSystem: fileSystem, keyIndexFile: keyIndexFile)
        return BootstrappedMember(
            replica: replica, log: WALWriter(log: log, snapshots: snapshots), commit: commit,
            localID: localID, clusterID: clusterID, wasInitialized: wasInitialized, statistics: statistics,
            unsearchedDatabase: unsearched, keyIndexFile: keyIndexFile)
    }
}

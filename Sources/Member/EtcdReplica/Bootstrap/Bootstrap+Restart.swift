// The restart of an existing member. Raft's configuration comes from the log, and the keys come from the database.

import EtcdAdmission
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine
import EtcdWAL
import EtcdWireFormat

extension Bootstrap {
    func restart(forcing: Bool) throws(BootstrapError) -> StartOutcome<BootstrappedMember> {
        try attempt(prepareDirectories)
        try setDistrustedDatabaseAside()
        keyIndexFile.removeUnfinished()
        var keyIndex = keyIndexFile.open()
        let scanned = try mapLogError("failed to read WAL") { () throws(WALError) in
            try WriteAheadLog.scan(fileSystem, settings.walDirectory, checksummed: keyIndex?.lastRequest?.index)
        }
        if let newest = scanned.committedSnapshots.last { try adoptReceivedDatabase(newest) }
        if !keyIndexFile.exists { keyIndex = nil } else if keyIndex == nil { ignoreKeyIndex() }
        // A new file would hide the loss from the next start, so it is made only once the log is accepted.
        let isMissing = try attempt { try fileSystem.status(settings.databasePath)?.sizeBytes ?? 0 } == 0
        var committer = try isMissing ? openPlaceholder() : openBackend(keyIndex)
        let meta = try storedMeta(committer.beginRead())
        let identity = try identity(scanned)
        try refuseForeignLog(scanned, meta, committer.beginRead())
        let snapshot = try startingSnapshot(scanned, meta)
        if isMissing { record(.rebuildingDatabase(path: settings.databasePath)) }
        let isAhead = try isDatabaseAhead(scanned, snapshot, meta, identity, committer.beginRead(), forcing: forcing)
        try refuseV2Keys(snapshot, committer.beginRead())

        let ahead = isAhead ? EntryPosition(term: max(meta.term, 1), index: meta.consistentIndex) : nil
        let hasChecksum = keyIndex?.sums?.stateID == committer.beginRead().stateID
        let opening = try openLog(
            scanned, at: snapshot, retention(applied: meta.consistentIndex), ahead: ahead, hasChecksum: hasChecksum,
            hasDatabase: meta.consistentIndex > 0, hadDatabase: isMissing || keyIndex?.lastRequest != nil
        ) { [reader = committer.beginRead()] (contents) throws(BootstrapError) in
            (try members(snapshot, contents, meta, identity, reader), meta.consistentIndex)
        }
        var log: WriteAheadLog
        switch consume opening {
        case .held(let hold): return .held(hold)
        case .ready(let opened): log = opened
        }
        let contents = try takeContents(of: &log)
        if isMissing {
            committer.close()
            committer = try openBackend(keyIndex)
        }

        if let mark = keyIndex?.lastRequest, mark.checksum == scanned.entryChecksum, !hasChecksum {
            try refuseOtherCluster(snapshot, contents, meta, identity, committer.beginRead())
        }
        var state = try loadState(committer.beginRead(), identity, &keyIndex, scanned, isUnchanged: committer.isUnchanged)
        do throws(BBoltError) {
            let holdsUsers = try keyIndex?.checkUnchangedBuckets(committer.beginRead(), scanned, in: settings.walDirectory, fileSystem)
            if holdsUsers == false { state.store.doubtUsers() }
            try keyIndex?.checkCompaction(committer.beginRead(), in: settings.walDirectory, fileSystem)
        } catch {
            throw backendError(error)
        }
        try complete(&state, snapshot, contents, meta)
        let position = SnapshotMetadata(confState: state.membership.confState, index: snapshot.index, term: snapshot.term)
        var plan = RestartPlan(
            hardState: contents.hardState, entries: contents.entries, lastFreed: contents.lastFreed, start: position,
            applied: meta.consistentIndex)
        if isAhead { plan.beginAtDatabase(term: meta.term) }
        if let voteFloor { plan.abstain(through: voteFloor.term, identity.memberID) }
        if forcing {
            var committed: Membership = state.membership
            _ = committed.apply(plan.entries.filter { $0.index > plan.applied && $0.index <= plan.hardState.commit }, learnersMax: .max)
            if committed.removed.contains(identity.memberID) { throw .forcedRemovedMember }
            let (kept, dropped) = plan.forceNewCluster(
                identity.memberID, raise: RevisionRaise(requestID: settings.seed, unixTime: settings.unixTime))
            if kept + dropped > 0 { record(.forcedUncommitted(kept: kept, dropped: dropped)) }
        }
        if case let lost = settings.lostVoters, !lost.isEmpty {
            let isRecovered = try plan.recover(identity.memberID, without: lost)
            record(isRecovered ? .recovered(without: lost, commit: plan.hardState.commit) : .notRecovered(without: lost))
        }
        record(
            forcing
                ? .forcingRestart(
                    identity.memberID, identity.clusterID, walCommit: contents.hardState.commit, commit: plan.hardState.commit)
                : .restartingLocalMember(identity.memberID, identity.clusterID, commit: plan.hardState.commit))
        record(.storeRestored(revision: state.store.currentRevision))

        let raft = try startRaft(try plan.storage(), localID: identity.memberID, applied: plan.applied)
        if forcing, let origin = settings.forcedOrigin {
            // It precedes the new cluster's entries, which could otherwise pass for the old one's after a crash.
            let note = Note.origin(cluster: identity.clusterID, member: identity.memberID)
            try attempt(to: "note the cluster's origin") { try files.write(note, origin) }
        }
        try write(plan, to: &log, state.membership)
        // The databases from leaders that are left will never be installed, because Raft has forgotten their snapshots. They may
        // fill the disk, so that the member could not receive another one.
        for name in (try? snapshots.removeDatabases(before: .max)) ?? [] { record(.removedTemporary(name)) }
        continueKeyIndex(keyIndex, state, committer)
        var member = assemble(committer, log, raft, state, snapshot: plan.start, applied: plan.applied, wasInitialized: true)
        member.replica.consensus.findRaise(in: plan.entries)
        member.replica.awaitsOrigin = member.replica.origin == nil && !settings.isAutomatic && plan.isStillBootstrapping
        return .ready(member)
    }

    /// - Parameter keyIndex: becomes nil if it is useless.
    private func loadState(
        _ reader: ReadTransaction, _ identity: LogMetadata, _ keyIndex: inout KeyIndexReader?, _ log: WALContents, isUnchanged: Bool
    ) throws(BootstrapError) -> StateMachine {
        try loadState(reader, localID: identity.memberID, clusterID: identity.clusterID) { (store, reader) throws(MVCCError) in
            guard let stored = keyIndex else { return nil }
            if let attachments = try stored.restore(&store, reader, log: log, isUnchanged: isUnchanged) {
                record(.restoredKeyIndex(path: settings.keyIndexPath, isComplete: isUnchanged))
                return attachments
            }
            if stored.isDamaged { ignoreKeyIndex() } else { keyIndexFile.remove() }
            keyIndex = nil
            return nil
        }
    }

    /// Appends to the file from which the state was loaded, if it has every row. Otherwise begins a new one.
    private func continueKeyIndex(_ keyIndex: KeyIndexReader?, _ state: borrowing StateMachine, _ committer: borrowing Committer) {
        let result = committer.result()
        let mayLackRows = !committer.isUnchanged && state.store.unconfirmedRevision == state.latestRevision
        if let keyIndex, keyIndex.sums == result.sums, !mayLackRows, (try? keyIndexFile.resume(keyIndex)) != nil { return }
        beginKeyIndex(state, result)
    }

    /// Adds what only the WAL knows to the state from the database.
    private func complete(
        _ state: inout StateMachine, _ snapshot: WALSnapshot, _ contents: WALContents, _ meta: StoredMeta
    ) throws(BootstrapError) {
        state.lastRequest = contents.entries.last { $0.index <= meta.consistentIndex && !$0.data.isEmpty }
        let history = history(snapshot, contents, meta)
        do throws(StateLoadError) {
            if let correction = try state.correctMembership(by: history) { record(.membershipCorrected(correction)) }
        } catch {
            throw BootstrapError("failed to recover from \(settings.databasePath): \(error)", damage: .database)
        }
    }

    func mapLogError<R: ~Copyable>(_ failure: String, _ body: () throws(WALError) -> R) throws(BootstrapError) -> R {
        do throws(WALError) {
            return try body()
        } catch {
            throw BootstrapError("\(failure): \(error)", damage: error.isDamage ? .log : nil)
        }
    }

    private func storedMeta(_ reader: ReadTransaction) throws(BootstrapError) -> StoredMeta {
        let meta: StoredMeta
        do throws(BBoltError) { meta = try StoredMeta(reader) } catch { throw BootstrapError("\(error)", damage: .database) }
        if let version = meta.storageVersion, version.withoutPatch > SemanticVersion.server.withoutPatch {
            throw BootstrapError(
                "cannot open \(settings.databasePath): its storage version \(version) is newer than \(SemanticVersion.server)",
                refusal: .otherVersion)
        }
        if meta.storageVersion == nil, meta.consistentIndex > 0, !meta.hasTerm {
            throw BootstrapError(
                "cannot open \(settings.databasePath): it is older than 3.5. Start etcd 3.5 on this directory first. Or save a snapshot "
                    + "with the old release (etcdctl snapshot save), and restore it: etcdutl snapshot restore <snapshot> --data-dir "
                    + "<new directory>", refusal: .otherVersion)
        }
        record(.restoredConsistentIndex(meta.consistentIndex))
        return meta
    }

    func identity(_ scanned: WALContents) throws(BootstrapError) -> LogMetadata {
        do throws(WireError) {
            return try LogMetadata(decoding: scanned.metadata)
        } catch {
            throw BootstrapError("failed to read WAL: its metadata in \(settings.walDirectory) is malformed", damage: .log)
        }
    }

    // MARK: The configuration

    /// The newest snapshot whose index the database has applied.
    private func startingSnapshot(_ scanned: WALContents, _ meta: StoredMeta) throws(BootstrapError) -> WALSnapshot {
        let recorded = scanned.committedSnapshots
        // Without its database, a member could only repeat the log from the beginning. But the log never had the keys of a snapshot
        // that was restored, so they would be lost unnoticed.
        if meta.consistentIndex == 0, let newest = recorded.last, newest.index > 0 {
            throw BootstrapError(
                "\(settings.databasePath) is missing or empty, but the WAL in \(settings.walDirectory) continues from a snapshot at "
                    + "index \(newest.index)", damage: .database)
        }
        if let newest = snapshots.newestUsable(recorded, applied: meta.consistentIndex) { return newest }
        guard let oldest = recorded.first else { return WALSnapshot(index: 0, term: 0) }
        if oldest.index <= meta.consistentIndex {
            throw BootstrapError(
                "no snapshot in \(settings.walDirectory) or \(settings.snapshotDirectory) up to index \(meta.consistentIndex) says "
                    + "who belonged to the cluster", damage: .log)
        }
        throw BootstrapError(
            "\(settings.databasePath) has applied up to index \(meta.consistentIndex), but the WAL in "
                + "\(settings.walDirectory) begins at snapshot index \(oldest.index)", damage: .database)
    }

    private func history(
        _ snapshot: WALSnapshot, _ contents: WALContents, _ meta: StoredMeta
    ) -> MembershipHistory {
        MembershipHistory(
            start: snapshot, tree: snapshots.tree(at: snapshot), entries: contents.entries, commit: contents.hardState.commit,
            upTo: meta)
    }

    // MARK: A log that lacks its last entries

    /// Whether the database has applied entries that the log lacks. This happens if the disk lost writes that it had reported as
    /// durable, or if the directory was copied while the member ran. The caller then replaces the log with the database, as with a
    /// leader's snapshot. The applied entries were committed, and a member that has lost them could vote for a leader that lacks
    /// them, too. This method writes nothing.
    private func isDatabaseAhead(
        _ scanned: WALContents, _ snapshot: WALSnapshot, _ meta: StoredMeta, _ identity: LogMetadata, _ reader: ReadTransaction,
        forcing: Bool
    ) throws(BootstrapError) -> Bool {
        let applied = meta.consistentIndex
        let position = DatabasePosition(scanned, meta)
        if position == .covered { return false }
        // A committed entry is never replaced, so the log is right.
        if position == .ahead, scanned.hardState.commit > applied, scanned.coveredIndex > applied {
            throw BootstrapError(
                "\(settings.databasePath) has applied up to index \(applied) of term \(meta.term), but the WAL in "
                    + "\(settings.walDirectory) has committed an entry of an earlier term there", damage: .database)
        }
        if position == .contradicted, !forcing {
            guard try isOnlyVoter(snapshot, meta, identity, reader) else {
                throw BootstrapError(
                    "\(settings.databasePath) has applied up to index \(applied) of term \(meta.term), but the WAL in "
                        + "\(settings.walDirectory) has other entries there: this member has lost the end of its log. Nothing was "
                        + "changed", damage: .log)
            }
        }
        record(.databaseAheadOfLog(applied: applied, term: meta.term, logEnd: scanned.coveredIndex))
        return true
    }

    /// Whether this member is the only voter, according to both the database and the log.
    private func isOnlyVoter(
        _ snapshot: WALSnapshot, _ meta: StoredMeta, _ identity: LogMetadata, _ reader: ReadTransaction
    ) throws(BootstrapError) -> Bool {
        let contents = try mapLogError("failed to read WAL") { () throws(WALError) in
            try WriteAheadLog.read(fileSystem, settings.walDirectory, at: snapshot, retention: retention(applied: meta.consistentIndex))
        }
        return try members(snapshot, contents, meta, identity, reader).voters.map(\.id) == [identity.memberID]
    }

    func members(
        _ snapshot: WALSnapshot, _ contents: WALContents, _ meta: StoredMeta, _ identity: LogMetadata, _ reader: ReadTransaction
    ) throws(BootstrapError) -> Membership {
        let stored: Membership
        do {
            stored = try Membership(
                clusterID: identity.clusterID, localID: identity.memberID, rows: try MembershipRows(reader))
        } catch {
            throw BootstrapError("failed to recover from \(settings.databasePath): \(error)", damage: .database)
        }
        return history(snapshot, contents, meta).corrected(stored, knowsAttributes: true)
    }

    // MARK: Keys of the v2 API

    /// Throws if the directory has keys of the v2 API, because this member's next snapshot would lose them. Writes nothing.
    private func refuseV2Keys(_ snapshot: WALSnapshot, _ reader: ReadTransaction) throws(BootstrapError) {
        let rows: MembershipRows
        do throws(BBoltError) { rows = try MembershipRows(reader) } catch { throw BootstrapError("\(error)", damage: .database) }
        // Clusters of version 3.6 and later have no members with the v2 API. So their members need not read the log once more at
        // each start.
        let version = rows.clusterVersion.flatMap { SemanticVersion($0.description) }
        if let version, version >= SemanticVersion(3, 6) { return }
        let contents = try mapLogError("failed to read WAL") { () throws(WALError) in
            try WriteAheadLog.read(fileSystem, settings.walDirectory, at: snapshot, retention: .membersOnly)
        }
        var keys = V2Keys(tree: snapshots.tree(at: snapshot))
        // Entries count even if the log does not record them as committed, because it may record that only after the client's
        // response.
        for entry in contents.entries { keys.apply(entry) }
        guard let key = keys.lastingKey else { return }
        throw BootstrapError(
            "\(settings.directory.path) has keys of the v2 API, such as \"\(key)\", which this version would "
                + "lose. Nothing was changed. Start etcd 3.5 with --enable-v2 on this directory, store the keys elsewhere, delete "
                + "them (recursive=true), and start this version again")
    }

    // MARK: Carrying out the plan

    /// Keeps the entries that a running member has in memory.
    func retention(applied: LogIndex) -> EntryRetention {
        EntryRetention(
            applied: applied, countMax: settings.catchUpEntries, bytesMax: settings.pools.followerEntries,
            isNeeded: { MembershipHistory.reads($0) || $0.raisesRevision })
    }

    func write(
        _ plan: RestartPlan, to log: inout WriteAheadLog, _ membership: Membership
    ) throws(BootstrapError) {
        guard plan.isWritten else { return }
        if let metadata = plan.newSnapshot {
            do throws(FileError) {
                // The snapshot file is written first, because the WAL's snapshot record promises that the file exists.
                try snapshots.save(Snapshot(data: membership.v2Snapshot, metadata: metadata))
            } catch {
                throw BootstrapError("failed to save snapshot: \(error)")
            }
        }
        do throws(WALError) {
            if let metadata = plan.newSnapshot {
                // The record must be durable before the entries after it, because a log with these entries and without the
                // record could not be read.
                // It comes after its commit index. Otherwise it would count as that of a leader's snapshot, and later starts would
                // drop the entries after the snapshot that the log already has.
                var committed = plan.hardState
                committed.commit -= LogIndex(plan.forced.count)
                log.append([], committed)
                try log.saveSnapshot(WALSnapshot(index: metadata.index, term: metadata.term, confState: metadata.confState))
            }
            try log.save(plan.forced, plan.hardState)
        } catch {
            throw BootstrapError("failed to save hard state and entries: \(error)")
        }
    }
}

extension EntryRetention {
    /// For those who read only the members and the keys of the v2 API.
    static let membersOnly: EntryRetention = EntryRetention(
        applied: .max, countMax: 0, bytesMax: 0, isNeeded: { MembershipHistory.reads($0) })
}

extension WALError {
    /// Whether the log's contents cause the error, and not the system or another process.
    var isDamage: Bool {
        switch self {
        case .noFiles, .noFile, .sequenceGap, .snapshotNotFound, .snapshotMismatch, .damaged: true
        case .file(let error): error.isUnreadable
        case .exists, .locked, .unusable: false
        }
    }
}

// The restart of a member whose database is missing or does not open. It takes part in Raft with its log, and has an empty state until
// another member's copy replaces it. Nothing is written to the old file.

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

extension Bootstrap {
    var repairFiles: RepairFiles { RepairFiles(fileSystem, snapshotDirectory: settings.snapshotDirectory) }

    /// - Throws: `problem` with what else is missing, if no other member can be asked for a copy.
    func restartWithoutDatabase(_ problem: BootstrapError) throws(BootstrapError) -> StartOutcome<BootstrappedMember> {
        let scanned = try mapLogError("failed to read WAL") { () throws(WALError) in
            try WriteAheadLog.scan(fileSystem, settings.walDirectory)
        }
        let identity = try identity(scanned)
        let recorded = scanned.committedSnapshots
        let alone = BootstrapError(problem.description, damage: recorded.last?.index ?? 0 == 0 ? .onlyDatabase : .onlyData)
        guard let snapshot = recorded.isEmpty ? WALSnapshot(index: 0, term: 0) : snapshots.newestUsable(recorded, applied: .max),
            var members = members(at: snapshot, identity)
        else {
            if isAlone(recorded.last, identity) { throw alone }
            let reason =
                "\(settings.databasePath) cannot be used, and no file in \(settings.snapshotDirectory) says where the other members are"
            throw BootstrapError("\(reason): \(problem)", damage: .databaseAndMembers)
        }
        let opening = try openLog(scanned, at: snapshot, retention(applied: scanned.hardState.commit), ahead: nil, hasDatabase: false) {
            [members] (contents) throws(BootstrapError) in
            var committed = members
            _ = committed.apply(contents.entries.prefix { $0.index <= contents.hardState.commit }, limits)
            // This runs only for a log in doubt, and before its end is cut off. Such a log does not prove that the member is alone.
            if committed.members.map(\.id) == [identity.memberID] {
                throw BootstrapError("the log may have lost entries that name other members: \(problem)", damage: .databaseAndMembers)
            }
            return (committed, contents.hardState.commit)
        }
        var log: WriteAheadLog
        switch consume opening {
        case .held(let hold): return .held(hold)
        case .ready(let opened): log = opened
        }
        let contents = try takeContents(of: &log)
        // The committed entries count as applied: the copy will contain them, and Raft needs the newest members to find a leader.
        let committed = contents.entries.prefix { $0.index <= contents.hardState.commit }
        let last = committed.last.map { (index: $0.index, term: $0.term) } ?? (index: snapshot.index, term: snapshot.term)
        _ = members.apply(committed, limits)
        if members.removed.contains(identity.memberID) {
            throw BootstrapError("this member was removed from its cluster: \(problem)", damage: .databaseOfRemovedMember)
        }
        guard members.local != nil else { throw BootstrapError(problem.description, damage: .databaseAndMembers) }
        guard members.members.count > 1 else { throw alone }

        let committer = try openPlaceholder()
        var state = try loadState(committer.beginRead(), localID: identity.memberID, clusterID: identity.clusterID)
        state.membership = members
        state.backend.setConsistentIndex(last.index, term: last.term)
        let position = SnapshotMetadata(confState: members.confState, index: snapshot.index, term: snapshot.term)
        var plan = RestartPlan(
            hardState: contents.hardState, entries: contents.entries, lastFreed: contents.lastFreed, start: position, applied: last.index)
        if let voteFloor { plan.abstain(through: voteFloor.term, identity.memberID) }
        record(.restartingLocalMember(identity.memberID, identity.clusterID, commit: plan.hardState.commit))
        let raft = try startRaft(try plan.storage(), localID: identity.memberID, applied: plan.applied)
        try write(plan, to: &log, members)
        for name in (try? snapshots.removeDatabases(before: .max)) ?? [] { record(.removedTemporary(name)) }
        var member = assemble(committer, log, raft, state, snapshot: plan.start, applied: plan.applied, wasInitialized: true)
        member.replica.apply.beginReplacement()
        member.replica.condition.record(
            .unloadable(EtcdError(MVCCError.backend(.changed(path: "at the start", reason: "\(problem)"))).message))
        member.commit.isUnwritable = true
        return .ready(member)
    }

    /// Whether the log shows that the cluster has no other member.
    private func isAlone(_ snapshot: WALSnapshot?, _ identity: LogMetadata) -> Bool {
        guard let snapshot, let members = snapshot.confState, members.voters + members.learners == [identity.memberID],
            let later = try? WriteAheadLog.read(fileSystem, settings.walDirectory, at: snapshot, retention: .membersOnly)
        else { return false }
        return later.entries.allSatisfy { $0.type == .normal }
    }

    /// The members in the snapshot's file; nil if it is missing, or contradicts Raft's configuration.
    private func members(at snapshot: WALSnapshot, _ identity: LogMetadata) -> Membership? {
        if snapshot.index == 0 { return Membership(clusterID: identity.clusterID, localID: identity.memberID) }
        guard let configuration = snapshot.confState,
            var members = Membership(clusterID: identity.clusterID, localID: identity.memberID, v2Snapshot: snapshots.tree(at: snapshot))
        else { return nil }
        // Some releases of Go etcd wrote wrong roles into the file.
        for id in members.members.map(\.id) { _ = members.update(id) { $0.isLearner = configuration.learners.contains(id) } }
        return members.has(configuration) ? members : nil
    }

    func openPlaceholder() throws(BootstrapError) -> Committer {
        defer { try? fileSystem.remove(repairFiles.placeholder) }
        do throws(BBoltError) {
            return try Committer(path: repairFiles.placeholder, fileSystem: fileSystem, options: settings.databaseOptions)
        } catch {
            throw BootstrapError("failed to open backend: \(error)")
        }
    }
}

extension BBoltError {
    /// Whether the file's contents cause the error, and not the system or another process.
    var isDamage: Bool {
        switch self {
        case .noValidMeta, .corrupt, .changed, .bucketNotFound, .incompatibleValue: true
        case .file(let error): error.isUnreadable
        default: false
        }
    }
}

// The first start of a member: it creates the log of a new cluster, or an empty one that a leader fills.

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
    func create(_ cluster: FirstCluster) throws(BootstrapError) -> StartOutcome<BootstrappedMember> {
        try attempt(prepareDirectories)
        let committer = try openNewBackend()
        switch cluster {
        case .new(let members, let token):
            return .ready(try found(try attempt { try NewCluster(members, token: token, localName: settings.name) }, committer))
        case .existing(let existing):
            guard let doubt = doubts.doubtOfEmptiedMember(in: existing) else { return .ready(try join(existing, committer)) }
            committer.close()
            return .held(.inDoubt(doubt))
        }
    }

    /// Throws if the database has applied entries, because then its log is missing. It would ignore as many entries of a new log.
    private func openNewBackend() throws(BootstrapError) -> Committer {
        let missing: String = "\(settings.walDirectory) has no WAL. If the WAL is in another directory, set --wal-dir"
        let committer: Committer
        do throws(BootstrapError) {
            committer = try openBackend()
        } catch {
            // No repair of the database helps a member without a log.
            throw error.damage == nil ? error : BootstrapError("\(error), and \(missing)", damage: .log)
        }
        let applied: LogIndex
        do throws(BBoltError) {
            applied = try StoredMeta(committer.beginRead()).consistentIndex
        } catch {
            throw BootstrapError("failed to open backend: \(error)")
        }
        if applied == 0 { return committer }
        committer.close()
        throw BootstrapError("\(settings.databasePath) has applied up to index \(applied), but \(missing)", damage: .log)
    }

    private func found(_ cluster: NewCluster, _ committer: consuming Committer) throws(BootstrapError) -> BootstrappedMember {
        let identity = cluster.identity
        record(.restoredConsistentIndex(0))
        let hardState = HardState(term: NewCluster.term, vote: 0, commit: cluster.lastIndex)
        // With `new`, the same flags give the same IDs again, so only the origin tells two bootstraps apart. `auto` draws its IDs.
        let origin: ClusterOrigin? = settings.isAutomatic ? .nothing : nil
        let log = try attempt(to: "create WAL") {
            try files.remove(.voteFloor)
            return try files.createLog(
                identity, origin: origin, entries: cluster.entries, hardState: hardState, options: settings.logOptions)
        }
        record(.startingLocalMember(identity.memberID, identity.clusterID))
        var storage = MemoryStorage(hardState: hardState)
        try? storage.append(cluster.entries)
        var member = try assembleNew(committer, log, storage, localID: identity.memberID, clusterID: identity.clusterID)
        member.replica.awaitsOrigin = origin == nil
        return member
    }

    /// Starts with an empty log. The leader sends all entries, or a snapshot.
    private func join(_ cluster: ExistingCluster, _ committer: consuming Committer) throws(BootstrapError) -> BootstrappedMember {
        guard cluster.members.contains(where: { $0.id == cluster.localID }) else {
            throw BootstrapError("the member \(hexadecimal(cluster.localID)) is not part of the cluster \(hexadecimal(cluster.id))")
        }
        record(.restoredConsistentIndex(0))
        let spentTerm: Term = voteFloor?.term ?? 0
        let hardState = HardState(term: spentTerm, vote: spentTerm > 0 ? cluster.localID : 0, commit: 0)
        let log = try attempt(to: "create WAL") {
            // The floor comes first, because an empty log shows no loss.
            try files.write(.voteFloor, settings.doubtPolicy.floorToSave)
            return try files.createLog(
                LogMetadata(memberID: cluster.localID, clusterID: cluster.id), origin: cluster.origin,
                known: cluster.removed?.union(cluster.members.map(\.id)), hardState: hardState, options: settings.logOptions)
        }
        record(.startingLocalMember(cluster.localID, cluster.id))
        return try assembleNew(committer, log, MemoryStorage(hardState: hardState), localID: cluster.localID, clusterID: cluster.id)
    }

    private func assembleNew(
        _ committer: consuming Committer, _ log: consuming WriteAheadLog, _ storage: MemoryStorage, localID: MemberID,
        clusterID: ClusterID
    ) throws(BootstrapError) -> BootstrappedMember {
        // A file of an earlier member in this directory could fit a later state of this one.
        keyIndexFile.remove()
        let state = try loadState(committer.beginRead(), localID: localID, clusterID: clusterID)
        record(.storeRestored(revision: state.store.currentRevision))
        beginKeyIndex(state, committer.result())
        let raft = try startRaft(storage, localID: localID, applied: 0)
        return assemble(committer, log, raft, state, snapshot: storage.snapshot.metadata, applied: 0, wasInitialized: false)
    }
}

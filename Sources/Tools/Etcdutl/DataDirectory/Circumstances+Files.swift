// Asks the table of advice with what the files of a stopped member tell.

import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdRestore
import EtcdStateMachine
import EtcdWAL

extension Circumstances {
    /// - Parameters:
    ///   - reader: nil if the database does not open.
    ///   - log: nil if it has not been read yet.
    init(_ directory: DataDirectory, _ reader: ReadTransaction?, _ log: StoppedLog? = nil) {
        let stored: [ClusterMember] = reader.flatMap { try? Membership(clusterID: 0, localID: 0, rows: MembershipRows($0)) }?.members ?? []
        let isAlone: Bool = stored.count == 1 && !stored[0].name.isEmpty
        let log: StoppedLog? = isAlone ? nil : log ?? (try? StoppedLog(directory, applied: .max, POSIXFileSystem()))
        let local: ClusterMember? = isAlone ? stored[0] : log?.localMember(among: stored)
        let count: Int? = stored.isEmpty ? log?.memberIDs?.count : stored.count
        self.init(name: local?.name ?? "NAME", id: local?.id ?? 0, peerURLs: local?.peerURLs ?? [], others: count == 1 ? .absent : .unknown)
        // Any learner may be one, and must not come back as a voter.
        isReadReplica = stored.contains { $0.id == local?.id && $0.isLearner }
        (process, mayHaveAllEntries) = (.stopped, log?.start?.index ?? 0 == 0)
        // A restore replaces the members, so their rows need not be valid.
        hasDatabase = MemberDirectory(directory, POSIXFileSystem()).storedMemberCount != nil
        (paths.data, paths.database) = (directory.path, directory.database)
        if directory.wal != directory.defaultWAL { paths.wal = directory.wal }
    }
}

extension StoppedLog {
    private var changes: [ConfChange] {
        contents.entries.filter { $0.type == .confChange }.compactMap { try? ConfChange(decoding: $0.data) }
    }

    /// Those that are or may have become members. A removal at the end of the log may not be committed, so none counts.
    fileprivate var memberIDs: Set<MemberID>? {
        guard let start, let before = start.index == 0 ? [] : start.confState.map({ $0.voters + $0.learners }) else { return nil }
        return Set(before + changes.map(\.nodeID))
    }

    /// The member, from the first place that still has its name: the database's rows, the log's snapshot, or the entry that added it.
    fileprivate func localMember(among stored: [ClusterMember]) -> ClusterMember? {
        guard let identity = try? LogMetadata(decoding: contents.metadata) else { return nil }
        let id: MemberID = identity.memberID
        let added: ClusterMember? = changes.first { $0.nodeID == id }.flatMap { try? ClusterMember(json: JSONValue(parsing: $0.context)) }
        let snapshot: Membership? = Membership(clusterID: identity.clusterID, localID: id, v2Snapshot: tree)
        return [stored.first { $0.id == id }, snapshot?.local, added].compactMap(\.self).first { !$0.name.isEmpty }
    }
}

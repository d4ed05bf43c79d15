// The identity and the first log of a cluster that begins with another one's database.
//
// The members in the database are replaced, and a log is written as if a leader of term 1 had added the new members. So all members that
// are restored with the same list get the same log.

package import EtcdBBolt
import EtcdBackend
package import EtcdBase
package import EtcdFileIO
package import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdStateMachine
package import EtcdWAL
import EtcdWireFormat

package struct RestoredCluster: Sendable {
    package static let term: Term = 1

    package let members: [ClusterMember]
    package var id: ClusterID { ClusterMember.clusterIdentifier(of: members.map(\.id)) }

    package init(_ listed: [(name: String, peerURLs: [String])], token: String) {
        members = listed.map { name, urls in
            ClusterMember(id: ClusterMember.identifier(peerURLs: urls, token: token), name: name, peerURLs: urls)
        }.sorted { $0.id < $1.id }
    }

    /// What a recovery adds to the token. With the old IDs, a lost member that returns would overwrite the new log with its longer one.
    package static func state(ofLogOf cluster: ClusterID, endingAt index: LogIndex, term: Term) -> String {
        "/\(hexadecimal(cluster))/\(term)/\(index)"
    }

    /// Also sets the applied index and term to the end of the log that `writeLog` creates.
    package func replaceMembers(in transaction: WriteTransaction) throws(BBoltError) {
        for bucket in [Bucket.members, .membersRemoved] {
            if try transaction.bucket(bucket.name) != nil { try transaction.deleteBucket(bucket.name) }
            _ = try transaction.createBucketIfMissing(bucket.name)
        }
        for member in members { try transaction.createBucketIfMissing(Bucket.members.name).put(member.rowKey, member.rowValue) }
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.consistentIndex, storedNumber(LogIndex(members.count)))
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.term, storedNumber(Self.term))
    }

    /// Members that are restored one by one must get the same origin, also from different files with equal data. That reads all rows.
    /// - Parameter random: not 0.
    package func origin(of reader: ReadTransaction, random: UInt64) throws -> ClusterOrigin {
        members.count > 1 ? try ClusterOrigin(restored: reader) : ClusterOrigin(random)
    }

    /// - Parameter create: gets the log's metadata.
    package func writeLog(
        of local: MemberID, origin: ClusterOrigin?, in directory: DataDirectory, _ files: any FileSystem,
        create: (Bytes) throws -> WriteAheadLog
    ) throws {
        try OriginNote(directory, files, cluster: id, member: local).write(origin)
        var log: WriteAheadLog = try create(LogMetadata(memberID: local, clusterID: id).encoded())
        let entries: [Entry] = members.enumerated().map { position, member in
            let change: ConfChange = ConfChange(type: .addNode, nodeID: member.id, context: Bytes(member.json.encoded))
            return Entry(term: Self.term, index: LogIndex(position) + 1, type: .confChange, data: change.encoded())
        }
        let (commit, voters): (LogIndex, ConfState) = (LogIndex(entries.count), ConfState(voters: members.map(\.id)))
        try log.save(entries, HardState(term: Self.term, vote: members.first?.id ?? 0, commit: commit))
        // Members of 3.6 and earlier need a `.snap` file to start.
        try SnapshotFiles(files, directory: directory.snapshots).save(
            Snapshot(
                data: Membership(clusterID: id, localID: local, members: members).v2Snapshot,
                metadata: SnapshotMetadata(confState: voters, index: commit, term: Self.term)))
        try log.saveSnapshot(WALSnapshot(index: commit, term: Self.term, confState: voters))
        try log.close()
    }
}

extension ReadTransaction {
    package func hasAuthentication() throws -> Bool { try rows(of: .auth).contains { $0.key == "authEnabled" && $0.value == [1] } }

    /// That of the last row.
    package func latestRevision() throws -> Int64 {
        guard var cursor = try bucket(Bucket.key.name)?.cursor(), try cursor.last() else { return 0 }
        return RevisionKey(cursor.key)?.revision.main ?? 0
    }
}

extension WriteTransaction {
    /// Adds an empty row at the raised revision and marks everything before it as compacted. Watches that start at an older
    /// revision then fail, instead of silently missing changes that the old cluster made after the snapshot.
    /// - Returns: the raised revision.
    package func raiseRevision(from latest: Int64, by bump: UInt64) throws -> Int64 {
        let (raised, overflows) = UInt64(latest).addingReportingOverflow(bump)
        guard !overflows, let revision = Int64(exactly: raised) else {
            throw BootstrapError("revision \(latest) cannot be raised by \(bump)")
        }
        let key = RevisionKey(Revision(main: revision)).bytes
        try createBucketIfMissing(Bucket.key.name).put(key, Bytes())
        try createBucketIfMissing(Bucket.meta.name).put(MetaKey.scheduledCompactRevision, key)
        return revision
    }
}

// The one way to restore: a state and the description of a new cluster give a staged member, which the caller commits or abandons.

package import EtcdBBolt
import EtcdBackend
package import EtcdBackup
package import EtcdBase
package import EtcdCondition
package import EtcdDataDirectory
package import EtcdFileIO
package import EtcdMembership
import EtcdStateMachine
package import EtcdWAL

package struct Restore {
    package let cluster: NewCluster
    package var bump: RevisionBump = RevisionBump()
    /// Names the history that the new cluster continues; nil if that is unknown.
    package var history: HistoryNote?
    /// The entries of the data directory that may stay there.
    package var keptNames: [String] = []
    package var databaseOptions: DatabaseOptions = .init()
    package var logOptions: WriteAheadLog.Options = .init()
    private let random: UInt64

    /// - Parameter random: not 0.
    package init(_ cluster: NewCluster, random: UInt64) {
        self.cluster = cluster
        self.random = random
    }

    /// Writes the new database, and touches no old data.
    package func stage(
        _ source: RestoreSource, _ kind: Installation.Kind, in directory: DataDirectory, _ host: any RestoreHost, didBegin: () -> Void = {}
    ) throws -> StagedMember {
        let installation = Installation(kind, in: MemberDirectory(directory, host.disk), keeping: keptNames, handOver: host.handOver)
        try installation.begin()
        didBegin()
        do {
            let (index, revision) = try source.write(to: installation.database, options: databaseOptions, host)
            if case .backup(let plan, _) = source, let wanted = plan.revision, revision != wanted {
                throw RestoreError("the backup leads to revision \(revision) instead of \(wanted)")
            }
            var reached = self
            if case .backup = source { reached.history?.restored(upTo: index) }
            return try reached.convert(installation, replayedTo: revision, host.disk)
        } catch {
            try? installation.abandon()
            throw error
        }
    }

    private func convert(_ installation: Installation, replayedTo replayed: Int64, _ disk: any FileSystem) throws -> StagedMember {
        let database: Database
        do {
            database = try Database.open(installation.database, fileSystem: disk, options: databaseOptions)
        } catch {
            throw UnopenedDatabase(path: installation.database, description: bboltText(error))
        }
        defer { database.close() }
        let state = try RestoredState(database.beginRead(), replayedTo: replayed)
        let transaction = try database.beginWrite()
        try replaceMembers(in: transaction)
        let raised = try raiseRevision(state.revision, in: transaction)
        try transaction.commit()
        // Members that are restored one by one must get the same origin, also from different files with equal data. That reads all rows.
        let origin = Result { try cluster.members.count > 1 ? ClusterOrigin(restored: database.beginRead()) : ClusterOrigin(random) }
            // If only some members kept the revision, the election would decide.
            .map { bump.keepsRevision ? ClusterOrigin(~$0.value) : $0 }
        return StagedMember(state: state, raisedRevision: raised, origin: origin, restore: self, installation: installation)
    }

    /// Also sets the applied index and term to the end of the new log.
    private func replaceMembers(in transaction: WriteTransaction) throws(BBoltError) {
        for bucket in [Bucket.members, .membersRemoved] {
            if try transaction.bucket(bucket.name) != nil { try transaction.deleteBucket(bucket.name) }
            _ = try transaction.createBucketIfMissing(bucket.name)
        }
        for member in cluster.members { try transaction.createBucketIfMissing(Bucket.members.name).put(member.rowKey, member.rowValue) }
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.consistentIndex, storedNumber(cluster.lastIndex))
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.term, storedNumber(NewCluster.term))
    }

    /// Adds an empty row at the raised revision and marks everything before it as compacted. Watches that start at an older
    /// revision then fail, instead of silently missing changes that the old cluster made after the snapshot.
    private func raiseRevision(_ latest: Int64, in transaction: WriteTransaction) throws -> Int64 {
        let amount = bump.amount(from: latest)
        if amount == 0 { return latest }
        guard amount <= Int64.max - latest else { throw RestoreError("revision \(latest) cannot be raised by \(amount)") }
        let raised = latest + Int64(amount)
        let key = RevisionKey(Revision(main: raised)).bytes
        try transaction.createBucketIfMissing(Bucket.key.name).put(key, Bytes())
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.scheduledCompactRevision, key)
        return raised
    }
}

package struct UnopenedDatabase: Error, CustomStringConvertible {
    package let path: String
    package let description: String
}

/// What a source has given.
package struct RestoredState {
    package let revision: Int64
    package let hasAuthentication: Bool
    package let hasUsersOrLeases: Bool
    /// Those of the old cluster; empty if their rows are damaged.
    package let members: [ClusterMember]

    fileprivate init(_ reader: ReadTransaction, replayedTo replayed: Int64) throws {
        var revision = replayed
        if var rows = try reader.bucket(Bucket.key.name)?.cursor(), try rows.last() {
            revision = max(replayed, RevisionKey(rows.key)?.revision.main ?? 0)
        }
        self.revision = revision
        hasAuthentication = try reader.rows(of: .auth).contains { $0.key == "authEnabled" && $0.value == [1] }
        hasUsersOrLeases = [Bucket.authUsers, .authRoles, .lease].contains { (try? reader.rows(of: $0))?.isEmpty != true }
        members = (try? Membership(clusterID: 0, localID: 0, rows: MembershipRows(reader)))?.members ?? []
    }
}

/// A restored database that has no log yet.
package struct StagedMember {
    package let state: RestoredState
    /// The revision in the directory.
    package let raisedRevision: Int64
    package let origin: Result<ClusterOrigin, any Error>
    fileprivate let restore: Restore
    fileprivate let installation: Installation

    package var bump: Int64 { raisedRevision - state.revision }

    package func commit(gate: Gate?, hasForceFlag: Bool) throws {
        do {
            try installation.commit(
                restore.cluster, origin: try? origin.get(), history: restore.history, gate: gate, hasForceFlag: hasForceFlag,
                keepsRevision: restore.bump.keepsRevision, options: restore.logOptions)
        } catch {
            try? abandon()
            throw error
        }
    }

    package func abandon() throws { try installation.abandon() }
}

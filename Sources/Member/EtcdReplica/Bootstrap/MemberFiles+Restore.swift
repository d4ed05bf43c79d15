// Writes the newest state of a backup into the member's own directory, as a cluster of one.
//
// The note `superseded` stands until the log is complete, so a start after a crash deletes what is there, and begins again.

import EtcdBBolt
import EtcdBackend
package import EtcdBackup
import EtcdBase
package import EtcdCondition
package import EtcdFileIO
import EtcdMembership
import EtcdWAL

/// A restored database that has no log yet.
package struct PreparedRestore: Sendable {
    fileprivate let cluster: RestoredCluster
    fileprivate let note: HistoryNote
    package let history: String
    /// The revision of the backup's state, and the one with which the cluster begins.
    package let revision: Int64, raisedRevision: Int64
    package let hasAuthentication: Bool
    package let hasUsersOrLeases: Bool
}

extension MemberFiles {
    /// The directory must be vacant. `completeRestore` or `abandonRestore` has to follow, also after an error.
    package func prepareRestore(
        _ restore: NewestRestore, from backup: BackupDirectory, as cluster: RestoredCluster, _ settings: BootstrapSettings
    ) throws -> PreparedRestore {
        try write(.superseded)
        try files.createDirectory(directory.snapshots, mode: 0o700)
        try files.syncDirectory(directory.member)
        try copy(try backup.snapshot(restore.plan.snapshot))
        let options: DatabaseOptions = settings.databaseOptions
        let revision: Int64 = try BackupReplay(restore.plan, from: backup, onto: directory.database, fileSystem: files, options: options)
            .revision
        let database: Database = try Database.open(directory.database, fileSystem: files, options: options)
        defer { database.close() }
        let (latest, hasAuthentication): (Int64, Bool) = try (
            database.beginRead().latestRevision(), database.beginRead().hasAuthentication()
        )
        let hasUsersOrLeases: Bool = try [Bucket.authUsers, .authRoles, .lease].contains { try !database.beginRead().rows(of: $0).isEmpty }
        let transaction: WriteTransaction = try database.beginWrite()
        try cluster.replaceMembers(in: transaction)
        let raised: Int64 = try transaction.raiseRevision(
            from: max(latest, revision), by: RevisionBump.amount(from: revision, above: restore.knownRevision))
        try transaction.commit()
        return PreparedRestore(
            cluster: cluster, note: HistoryNote(continuing: restore.history), history: restore.history.name, revision: revision,
            raisedRevision: raised, hasAuthentication: hasAuthentication, hasUsersOrLeases: hasUsersOrLeases)
    }

    private func copy(_ snapshot: BackupSnapshotReader) throws {
        let output: any File = try files.open(directory.database, .createOrTruncate)
        defer { output.close() }
        try snapshot.copy(to: output)
        try output.synchronizeData()
        try files.syncDirectory(directory.snapshots)
    }

    /// - Parameter origin: random, and not 0.
    package func completeRestore(_ restore: PreparedRestore, gate: Gate, origin: UInt64, _ settings: BootstrapSettings) throws {
        try restore.note.write(in: directory, files)
        try write(gate: gate)
        try restore.cluster.writeLog(of: restore.cluster.members[0].id, origin: ClusterOrigin(origin), in: directory, files) {
            try WriteAheadLog.create(files, directory.wal, metadata: $0, options: settings.logOptions)
        }
        try removeNote()
    }

    /// Deletes an unfinished restore, whose files are only copies.
    package func abandonRestore() throws {
        if try note() == .superseded { try directory.discard(files) }
        try removeEmptyDirectories()
    }

    /// `etcdutl snapshot restore` refuses a data directory that has them. The member itself does not mind if one has to stay.
    package func removeEmptyDirectories() throws(FileError) {
        for path in [directory.snapshots, directory.defaultWAL, directory.member] where !files.isLinkOrMountPoint(path) {
            if try files.exists(path), try files.list(path).isEmpty { try? files.remove(path) }
        }
    }
}

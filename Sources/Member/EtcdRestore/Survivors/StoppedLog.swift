// Reads the log and the database of a stopped member. The log is read from the newest snapshot that the database covers, which
// means that the database has applied all entries up to the snapshot's index.

package import EtcdBBolt
package import EtcdBackend
package import EtcdBase
package import EtcdFileIO
package import EtcdRaftMessages
package import EtcdStateMachine
package import EtcdWAL

package struct StoppedLog {
    /// The newest snapshot in the log.
    private var latest = WALSnapshot(index: 0, term: 0)
    /// The newest snapshot up to whose index the database has applied all entries; nil if there is none.
    package private(set) var start: WALSnapshot?
    /// The log from `start` on; without `start`, from `latest` on.
    package let contents: WALContents
    /// The contents of the `.snap` file of `start`.
    package private(set) var tree = Bytes()

    package var newEntries: [Entry] { contents.entries.filter { $0.index > latest.index } }

    /// - Parameter applied: the index that the database has applied.
    package init(_ directory: DataDirectory, applied: LogIndex, _ disk: any FileSystem) throws(RestoreError) {
        let scanned: WALContents
        do throws(WALError) {
            scanned = try WriteAheadLog.scan(disk, directory.wal)
        } catch {
            throw RestoreError("failed to get the lastest snapshot: \(error)")
        }
        try self.init(directory, scanned, applied: applied, disk)
    }

    /// - Parameters:
    ///   - scanned: the whole log, see `WriteAheadLog.scan`.
    ///   - applied: the index that the database has applied.
    package init(_ directory: DataDirectory, _ scanned: WALContents, applied: LogIndex, _ disk: any FileSystem) throws(RestoreError) {
        let recorded = scanned.committedSnapshots
        latest = recorded.last ?? latest
        start = SnapshotFiles(disk, directory: directory.snapshots).newestUsable(recorded, applied: applied)
        do throws(WALError) {
            contents = try WriteAheadLog.read(disk, directory.wal, at: start ?? latest)
        } catch {
            throw RestoreError("failed to read wal: \(error)")
        }
        if let start { tree = SnapshotFiles(disk, directory: directory.snapshots).tree(at: start) }
    }

    /// The members according to the log; nil if the log has no snapshot from which it can be read (`start`).
    package func history(upTo meta: StoredMeta) -> MembershipHistory? {
        guard let start else { return nil }
        return MembershipHistory(
            start: start,
            tree: tree,
            entries: contents.entries,
            commit: contents.hardState.commit,
            upTo: meta
        )
    }
}

extension DataDirectory {
    /// Opens the database with which the member would start. After a crash this can be a database that the member has received from
    /// a leader, but has not yet installed in place of the old one.
    package func openStartingDatabase(_ host: any RestoreHost) throws(BBoltError) -> (file: SharedDatabase, path: String) {
        let file = try SharedDatabase(database, host)
        let files = SnapshotFiles(host.disk, directory: snapshots)
        guard let newest = (try? WriteAheadLog.validSnapshots(host.disk, wal))?.last, (try? files.hasDatabase(index: newest.index)) == true,
            try StoredMeta(file.database.beginRead()).consistentIndex < newest.index
        else { return (file, database) }
        let received = files.databasePath(index: newest.index)
        return (try SharedDatabase(received, host), received)
    }
}

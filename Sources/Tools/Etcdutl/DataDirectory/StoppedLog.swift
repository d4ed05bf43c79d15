// Reads the log and the database of a stopped member. The log is read from the newest snapshot that the database covers, which
// means that the database has applied all entries up to the snapshot's index.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdRaftMessages
import EtcdStateMachine
import EtcdWAL

struct StoppedLog {
    /// The newest snapshot in the log.
    private var latest = WALSnapshot(index: 0, term: 0)
    /// The newest snapshot up to whose index the database has applied all entries; nil if there is none.
    private(set) var start: WALSnapshot?
    /// The log from `start` on; without `start`, from `latest` on.
    let contents: WALContents
    /// The contents of the `.snap` file of `start`.
    private(set) var tree = Bytes()

    var newEntries: [Entry] { contents.entries.filter { $0.index > latest.index } }

    /// - Parameter applied: the index that the database has applied.
    init(_ directory: DataDirectory, applied: LogIndex) throws(UnreadableLog) {
        let scanned: WALContents
        do throws(WALError) {
            scanned = try WriteAheadLog.scan(disk, directory.wal)
        } catch {
            throw UnreadableLog(description: "failed to get the lastest snapshot: \(error)")
        }
        try self.init(directory, scanned, applied: applied)
    }

    /// - Parameters:
    ///   - scanned: the whole log, see `WriteAheadLog.scan`.
    ///   - applied: the index that the database has applied.
    init(_ directory: DataDirectory, _ scanned: WALContents, applied: LogIndex) throws(UnreadableLog) {
        let recorded = scanned.committedSnapshots
        latest = recorded.last ?? latest
        start = SnapshotFiles(disk, directory: directory.snapshots).newestUsable(recorded, applied: applied)
        do throws(WALError) {
            contents = try WriteAheadLog.read(disk, directory.wal, at: start ?? latest)
        } catch {
            throw UnreadableLog(description: "failed to read wal: \(error)")
        }
        if let start { tree = SnapshotFiles(disk, directory: directory.snapshots).tree(at: start) }
    }

    /// The members according to the log; nil if the log has no snapshot from which it can be read (`start`).
    func history(upTo meta: StoredMeta) -> MembershipHistory? {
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

struct UnreadableLog: Error, CustomStringConvertible {
    var description: String
}

extension DataDirectory {
    /// Opens the database with which the member would start. After a crash this can be a database that the member has received from
    /// a leader, but has not yet installed in place of the old one.
    func openStartingDatabase(_ call: Invocation) throws(BBoltError) -> (file: SharedDatabase, path: String) {
        let file = try SharedDatabase(database, call)
        let files = SnapshotFiles(disk, directory: snapshots)
        guard let newest = (try? WriteAheadLog.validSnapshots(disk, wal))?.last, (try? files.hasDatabase(index: newest.index)) == true,
            try StoredMeta(file.database.beginRead()).consistentIndex < newest.index
        else { return (file, database) }
        let received = files.databasePath(index: newest.index)
        return (try SharedDatabase(received, call), received)
    }
}

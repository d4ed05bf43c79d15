// Writes a restored member, so that its directory is either complete or recognisably unfinished. There are two ways to commit:
//
// - By renaming: the files are built in `restore.tmp/member`, which is moved up last.
// - In place, if `member` or a part of it is a link or a mount point, and for `--auto-restore`: `StandingNote.superseded` stands until
//   the log is complete.
//
// A tool keeps `restore.tmp` in both, so that a start refuses an unfinished directory. A member discards its own attempt instead.

package import EtcdBackup
package import EtcdBase
package import EtcdCondition
package import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
package import EtcdWAL
import EtcdWireFormat

extension MemberDirectory {
    var staging: String { join(layout.path, DataDirectory.stagingName) }
    /// The database of a restore in place. Setting aside leaves it alone, and a start removes it.
    var unfinishedDatabase: String { layout.snapshots + "/tmp-restore" }
    /// The metadata of a new log that no rename commits, by which the next restore tells it from the log of a member.
    fileprivate var logNote: String { join(staging, "log-metadata") }
    /// The number of the copy that the old data are becoming. The file takes the second name when the copy is complete.
    fileprivate var movingNote: String { join(staging, "setting-aside") }
    fileprivate var movedNote: String { join(staging, "set-aside") }

    /// What restores have written into `restore.tmp`. Somebody may have put more there, such as the snapshot to restore.
    fileprivate func stagedPaths() throws -> [String] {
        let notes: [String] = [logNote, movingNote, movedNote]
        let own: [String] = [join(staging, DataDirectory.memberName)] + notes + notes.map { $0 + ".tmp" }
        return try disk.list(staging).map { join(staging, $0) }.filter(own.contains)
    }

    /// Deletes one of `stagedPaths`. A file that no restore writes stays, with its folders.
    fileprivate func removeStaged(_ path: String) throws {
        guard try disk.status(path)?.isDirectory == true, !disk.isLinkOrMountPoint(path) else { return try disk.removeTree(path) }
        // With `--wal-dir`, any folder may be that of the log.
        let roles: [DataDirectory] = [
            DataDirectory(member: path, snapshots: "", wal: ""), DataDirectory(member: "", snapshots: path, wal: path),
        ]
        let own: [String] = try roles.flatMap { try MemberDirectory($0, disk).ownNames(in: path) }
        for name in try disk.list(path) {
            let inner: String = join(path, name)
            if try own.contains(name) || name.hasSuffix(".tmp") || disk.status(inner)?.isDirectory == true { try removeStaged(inner) }
        }
        if try disk.list(path).isEmpty { try disk.remove(path) } else { try disk.syncDirectory(path) }
    }

    /// No restore writes through a link, so what lies behind one is somebody else's.
    fileprivate var hasOwnStaging: Bool {
        get throws { try disk.status(staging)?.isDirectory == true && !disk.isLinkOrMountPoint(staging) }
    }

    /// Removes the folder, too, unless it has other files.
    fileprivate func clearStaging() throws {
        guard try hasOwnStaging else { return }
        for path in try stagedPaths() { try removeStaged(path) }
        if try disk.list(staging).isEmpty { try disk.remove(staging) } else { try disk.syncDirectory(staging) }
    }

    package func unfinishedRestore() throws(FileError) -> StartObstacle? {
        guard try disk.exists(staging) else { return nil }
        guard let notes = try? disk.list(staging).map({ join(staging, $0) }) else { return .unfinishedRestore }
        if notes.contains(movingNote) { return .unfinishedRecovery }
        if try disk.exists(layout.member), self[.standing] != .superseded, try !isVacant { return nil }
        return notes.contains(movedNote) ? .unfinishedRecovery : .unfinishedRestore
    }

    /// Where the member's data are, also if an interrupted recovery has set them aside.
    /// - Parameter mayWrite: whether to complete a copy that the interruption has left in parts. If not, the result is nil then.
    package func dataToRecover(mayWrite: Bool) throws -> DataDirectory? {
        guard try unfinishedRestore() == .unfinishedRecovery else { return layout }
        if try disk.exists(movingNote) {
            guard mayWrite else { return nil }
            try withLock(finishSettingAside)
        }
        return try number(in: movedNote).flatMap(copy) ?? layout
    }

    /// For a start that nothing blocks. A `restore.tmp` that stayed would later make a lost member look like an unfinished restore.
    /// - Returns: the path of the folder if it has to stay.
    /// - Throws: if a tool is still at work.
    @discardableResult
    package func removeStaging() throws -> String? {
        guard try disk.exists(staging) else { return nil }
        try withLock { try? clearStaging() }
        try disk.syncDirectory(layout.path)
        return try disk.exists(staging) ? staging : nil
    }

    private func number(in note: String) throws -> UInt64? { UInt64(try disk.contents(of: note).description) }

    fileprivate func finishSettingAside() throws {
        guard try disk.exists(movingNote) else { return }
        if try disk.exists(layout.member) { _ = try setAside(number: number(in: movingNote)) }
        _ = try keepCopies()
        try disk.rename(movingNote, to: movedNote)
        try disk.syncDirectory(staging)
    }

    package func withLock(_ body: () throws -> Void) throws {
        let lock = try lock()
        defer { lock?.close() }
        try body()
    }

    /// Keeps other restores out until the file is closed, if the file system has such locks.
    fileprivate func lock() throws -> (any File)? {
        let file = try? disk.open(layout.path, .read)
        if (try? file?.tryLock()) == false { throw DirectoryError.locked(layout.path) }
        return file
    }
}

package final class Installation {
    package enum Kind: Sendable {
        /// By the member itself.
        case automatic
        case intoVacancy
        /// The old data are set aside when the new database is ready.
        case replacing
    }

    /// Gives a new file to the user of the member, who owns one of these directories.
    package typealias Handover = (_ path: String, _ directories: [String]) -> Void

    private let target: MemberDirectory
    private let kind: Kind
    private let keptNames: [String]
    private let handOver: Handover
    private let isInPlace: Bool
    private var lock: (any File)?
    /// The directories that `abandon` removes. After an interrupted restore, `restore.tmp` must still show that it is unfinished.
    private var newDirectories: [String] = []

    private var disk: any FileSystem { target.disk }
    private var layout: DataDirectory { target.layout }
    private var namesToLog: [String]? { disk.names(from: layout.path, to: layout.wal) }
    private var hasSeparateLog: Bool { staged.layout.wal == layout.wal }

    /// Where the files are written.
    private var staged: MemberDirectory {
        if isInPlace { return target }
        let inside = namesToLog?.first == DataDirectory.memberName ? namesToLog?.reduce(target.staging, join) : nil
        return MemberDirectory(DataDirectory(target.staging, wal: inside ?? layout.wal), disk)
    }

    /// Where the caller writes the database, after `begin`.
    package var database: String { isInPlace ? target.unfinishedDatabase : staged.layout.database }

    /// Writes nothing yet.
    /// - Parameter keptNames: entries of the data directory that are no data, such as the member's settings.
    package init(_ kind: Kind, in target: MemberDirectory, keeping keptNames: [String] = [], handOver: @escaping Handover = { _, _ in }) {
        self.target = target
        self.kind = kind
        self.keptNames = keptNames
        self.handOver = handOver
        isInPlace = kind == .automatic || target.isFixed
    }

    /// Accepts what file systems put into the root of a volume, an unfinished restore, copies, and directories that have to stay.
    package func requireVacancy() throws {
        func isAccepted(_ name: String) throws -> Bool {
            switch name {
            case DataDirectory.stagingName: try target.hasOwnStaging
            case DataDirectory.memberName: try isInPlace && (target.isVacant || target.unfinishedRestore() != nil)
            case _ where keptNames.contains(name): true
            default: name == "lost+found" || name.hasPrefix(DataDirectory.copyPrefix) || name.hasPrefix(".") || name == namesToLog?.first
            }
        }
        guard kind != .replacing, try disk.exists(layout.path) else { return }
        let isVacant =
            try? kind == .automatic ? target.isVacant && !disk.exists(target.staging) : disk.list(layout.path).allSatisfy(isAccepted)
        if isVacant != true { throw DirectoryError.notEmpty(layout.path) }
    }

    /// Unless this throws, `commit` or `abandon` has to follow.
    package func begin() throws {
        for path in target.directories where try disk.isLinkOrMountPoint(path) && !disk.exists(path) { throw DirectoryError.deadLink(path) }
        try createDirectory(layout.path)
        lock = try target.lock()
        try requireVacancy()
        if try disk.exists(target.staging), try !target.hasOwnStaging { throw DirectoryError.notEmpty(target.staging) }
        try target.finishSettingAside()
        try discardAttempt()
        // An empty directory is accepted, because it may be a mount point, or a link to another disk.
        if kind == .intoVacancy, (try? WALDirectory.isVacant(disk, layout.wal)) != true { throw DirectoryError.hasLog(layout.wal) }
        newDirectories = try [layout.wal, target.staging].filter { try !disk.exists($0) }
        if kind != .automatic { try createDirectory(target.staging) }
        try createDirectory(staged.layout.snapshots)
    }

    /// - Parameter hasForceFlag: a flag that is left from an earlier recovery would open the gate, unless it is noted as used.
    package func commit(
        _ cluster: NewCluster, origin: ClusterOrigin?, history: HistoryNote?, gate: Gate?, hasForceFlag: Bool, keepsRevision: Bool = false,
        options: WriteAheadLog.Options
    ) throws {
        if kind == .replacing, try !disk.exists(target.movedNote) {
            try disk.replaceContents(of: target.movingNote, with: Bytes(String(target.unusedNumber())))
            try target.finishSettingAside()
        }
        if let mark = try target.keepCopies(), let copy = try target.newestCopyLayout() {
            for path in [mark, copy.snapshots, copy.wal, copy.member] where try disk.exists(path) {
                handOver(path, [layout.path, layout.member])
            }
        }
        if isInPlace {
            // The copy takes long, and somebody may have mounted or put back a member's data meanwhile.
            guard try target.isVacant, try disk.exists(database) else { throw DirectoryError.notEmpty(layout.path) }
            try target.write(.standing, .superseded)
            handOver(target.path(of: .standing), [layout.path, layout.member])
            // The notes of an earlier member may have outlived its data.
            try target.removeOwnFiles(in: layout.member)
            try disk.rename(database, to: layout.database)
        }
        try staged.write(.history, history)
        try staged.write(.gate, gate)
        try staged.markForced(hasForceFlag)
        try staged.write(.restored, ())
        if keepsRevision { try staged.write(.keepsRevision, ()) }
        try writeLog(cluster, origin: origin, options)
        for directory in staged.directories where try disk.exists(directory) {
            for name in try staged.ownNames(in: directory) + ["."] { handOver("\(directory)/\(name)", [layout.path, directory]) }
            try disk.syncDirectory(directory)
        }
        if isInPlace { try target.remove(.standing) } else { try target.apply(.install(from: staged.layout)) }
        try target.clearStaging()
        try disk.syncDirectory(layout.path)
        lock?.close()
    }

    /// Deletes the new files, which are only copies. Data that were set aside stay there, and the next recovery finds them.
    package func abandon() throws {
        defer { lock?.close() }
        try discardAttempt()
        for path in newDirectories { try? disk.remove(path) }
        if kind == .automatic { try target.removeLeftovers() }
    }

    private func writeLog(_ cluster: NewCluster, origin: ClusterOrigin?, _ options: WriteAheadLog.Options) throws {
        let identity = cluster.identity
        if kind != .automatic, hasSeparateLog { try disk.replaceContents(of: target.logNote, with: identity.encoded()) }
        try createDirectory(staged.layout.wal)
        let state = HardState(term: NewCluster.term, vote: cluster.members[0].id, commit: cluster.lastIndex)
        var log = try staged.createLog(identity, origin: origin, entries: cluster.entries, hardState: state, options: options)
        let end = SnapshotMetadata(confState: ConfState(voters: cluster.members.map(\.id)), index: state.commit, term: state.term)
        let members = Membership(clusterID: identity.clusterID, localID: identity.memberID, members: cluster.members)
        // Members of 3.6 and earlier need a `.snap` file to start.
        try SnapshotFiles(disk, directory: staged.layout.snapshots).save(Snapshot(data: members.v2Snapshot, metadata: end))
        try log.saveSnapshot(WALSnapshot(index: end.index, term: end.term, confState: end.confState))
        try log.close()
    }

    private func discardAttempt() throws {
        let isUnfinished = try target.unfinishedRestore() != nil
        // A tool removes a log only if it is the noted one, and has seen no election and thus no write.
        if isUnfinished, let noted = try? disk.contents(of: target.logNote), let log = try? WriteAheadLog.scan(disk, layout.wal) {
            if log.metadata == noted, log.hardState.term <= NewCluster.term { try target.removeOwnFiles(in: layout.wal) }
        }
        if target[.standing] == .superseded, try kind == .automatic || isUnfinished && !target.hasLog { try target.apply(.discard) }
        try disk.removeTree(target.unfinishedDatabase)
        guard kind != .automatic, try target.hasOwnStaging else { return }
        let kept = isUnfinished ? [target.movingNote, target.movedNote] : []
        for path in try target.stagedPaths() where !kept.contains(path) { try target.removeStaged(path) }
        try disk.syncDirectory(target.staging)
    }

    /// Also creates the missing parents, and makes all of them durable.
    private func createDirectory(_ path: String) throws {
        if try disk.exists(path) { return }
        let parent = parentDirectory(of: path)
        if parent != path { try createDirectory(parent) }
        try disk.createDirectory(path, mode: 0o700)
        handOver(path, [parent, layout.member])
        try disk.syncDirectory(parent)
    }
}

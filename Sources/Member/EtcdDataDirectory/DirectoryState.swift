// What a data directory holds, as far as that shows without starting its member.

import EtcdBBolt
import EtcdBackend
import EtcdBase
package import EtcdCondition
package import EtcdFileIO
package import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdStateMachine
import EtcdWAL
import EtcdWireFormat

package struct DirectoryState: Sendable, Equatable {
    package var hasLog: Bool
    package var note: StandingNote?
    /// A file that shows that a missing log has existed.
    package var remnant: String?
    var obstacles: [StartObstacle] = []

    /// - Parameter isAutomatic: only `auto` and `join` read the note.
    package func obstacle(isAutomatic: Bool) -> StartObstacle? {
        obstacles.first { if case .newerNote = $0 { isAutomatic } else { true } }
    }
}

extension MemberDirectory {
    package func state() throws(FileError) -> DirectoryState {
        // The files of a restore may still be root's.
        if let obstacle = try unfinishedRestore() { return DirectoryState(hasLog: false, obstacles: [obstacle]) }
        var state = DirectoryState(hasLog: try hasLog, note: try read(.standing))
        if !state.hasLog { state.remnant = try hasUsedDatabase ? layout.database : remnantOfLog() }
        let names = try names(in: layout.path)
        let hasMember = names.contains(DataDirectory.memberName)
        state.obstacles = [unusedLog].compactMap(\.self)
        if names.contains("proxy") { state.obstacles.append(.proxy(isBesideMember: hasMember)) }
        if case .damaged = state.note, let json = try? JSONValue(parsing: disk.contents(of: path(of: .standing))) {
            if json["version"]?.unsigned ?? 0 > StandingNote.version { state.obstacles.append(.newerNote(path(of: .standing))) }
        }
        return state
    }

    var hasLog: Bool { get throws(FileError) { try WALDirectory.holdsLog(disk, layout.wal) } }

    /// A file that only a member with a log writes; nil if there is none. An interrupted first start leaves no such file.
    package func remnantOfLog() throws(FileError) -> String? {
        if let name = try ownNames(in: layout.wal).first(where: { $0 != "0.tmp" }) { return "\(layout.wal)/\(name)" }
        return try ownNames(in: layout.snapshots).first { $0.hasSuffix(".snap") }.map { "\(layout.snapshots)/\($0)" }
    }

    /// Whether a directory without data has got a restore's, and the restore has ended.
    package var isRestored: Bool { get throws(FileError) { try hasLog ? !disk.exists(staging) : false } }

    /// Whether the directory has no member's data.
    var isVacant: Bool {
        get throws(FileError) {
            // These hold data, too: a log that `--wal-dir` hides, and databases that have not taken their place yet.
            let suffixes = [".wal", ".snap.db", ".repaired"]
            for directory in directories where try ownNames(in: directory).contains(where: { suffixes.contains(where: $0.hasSuffix) }) {
                return false
            }
            return try remnantOfLog() == nil ? !hasUsedDatabase : false
        }
    }

    /// Whether the operator has deleted the data. A mount point can only be emptied.
    package func isDeleted() throws(FileError) -> Bool {
        let rest = disk.isLinkOrMountPoint(layout.member) ? [path(of: .standing), layout.database] : [layout.member]
        for path in rest where try disk.exists(path) { return false }
        return try !hasLog
    }

    private var unusedLog: StartObstacle? {
        // A database that is beyond the inner log has been used with the other one.
        guard layout.wal != layout.defaultWAL, !disk.isSameFile(layout.wal, layout.defaultWAL),
            let restored = try? WriteAheadLog.scan(disk, layout.defaultWAL),
            let applied = readDatabase({ try StoredMeta($0).consistentIndex }), applied <= restored.coveredIndex
        else { return nil }
        guard (try? hasLog) == true else { return .unusedLog(isBesideOther: false) }
        // The start reports a log that cannot be read.
        guard let log = try? WriteAheadLog.scan(disk, layout.wal) else { return nil }
        // The IDs alone do not show a copy, because a restore with the same URLs repeats them.
        let isCopy = log.metadata == restored.metadata && log.hardState == restored.hardState && log.coveredIndex == restored.coveredIndex
        return isCopy ? nil : .unusedLog(isBesideOther: true)
    }

    /// The data directories directly above and below this one. They arise when a default changes: etcd's own image keeps its data in
    /// `/var/lib/etcd/NAME.etcd`, Debian's package in `/var/lib/etcd/default`, and a configuration file overrides an image's variable.
    package var nearbyData: [NearbyData] {
        let own: [String] = [DataDirectory.memberName, DataDirectory.stagingName]
        let below: [String] = ((try? names(in: layout.path)) ?? []).filter { !own.contains($0) }.map { join(layout.path, $0) }
        let parent: String = parentDirectory(of: layout.path)
        // The parent's `member` may be anything, even this directory, so only a database counts there.
        let isAbove: Bool = !disk.isSameFile(parent, layout.path) && (try? disk.exists(DataDirectory(parent).database)) == true
        return (isAbove ? [NearbyData(path: parent, isSearchable: true)] : [])
            + below.filter { !disk.isSameFile($0, layout.path) }.compactMap { path in
                // The folder of another user cannot be searched, so its name decides.
                let hasMember: Bool? = try? disk.exists(DataDirectory(path).member)
                return hasMember ?? path.hasSuffix(".etcd") ? NearbyData(path: path, isSearchable: hasMember != nil) : nil
            }
    }

    // MARK: The database

    /// A database that cannot be read may have applied something, unless a crash has interrupted its creation.
    private var hasUsedDatabase: Bool {
        get throws(FileError) {
            guard try disk.exists(layout.database) else { return false }
            // Damage can hide the index, and a new member must not begin with what is left.
            let isUsed = readDatabase { reader in
                if try StoredMeta(reader).consistentIndex != 0 || !reader.check().isEmpty { return true }
                var keys = try reader.bucket(Bucket.key.name)?.cursor()
                return try keys?.first() == true
            }
            if let isUsed { return isUsed }
            guard let file = try? disk.open(layout.database, .read) else { return true }
            defer { file.close() }
            return (try? Database.isUninitialized(file, file.size(), DatabaseOptions())) != true
        }
    }

    /// How many members the database lists. Nil if it cannot be read, or has none.
    package var storedMemberCount: Int? { readDatabase { try MembershipRows($0).members.count }.flatMap { $0 > 0 ? $0 : nil } }

    /// The IDs in the log, with the members in the database if that can be read. Nil without a log that tells them.
    package var storedMembership: Membership? {
        guard let bytes = try? WriteAheadLog.metadata(disk, layout.wal), let log = try? LogMetadata(decoding: bytes) else { return nil }
        return readDatabase { try Membership(clusterID: log.clusterID, localID: log.memberID, rows: MembershipRows($0)) }
            ?? Membership(clusterID: log.clusterID, localID: log.memberID)
    }

    private func readDatabase<Value>(_ body: (ReadTransaction) throws -> Value) -> Value? {
        var options = DatabaseOptions()
        options.readOnly = true
        guard (try? checkMarkedDatabase()) != nil, let database = try? Database.open(layout.database, fileSystem: disk, options: options)
        else { return nil }
        defer { database.close() }
        return try? body(database.beginRead())
    }
}

// Moves the files of a repair. A received copy is garbage after a crash, until it is checked and renamed.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO

struct RepairFiles {
    private let fileSystem: any FileSystem
    private let snapshotDirectory: String

    init(_ fileSystem: any FileSystem, snapshotDirectory: String) {
        self.fileSystem = fileSystem
        self.snapshotDirectory = snapshotDirectory
    }

    private var directory: DataDirectory { DataDirectory(parentDirectory(of: parentDirectory(of: snapshotDirectory))) }
    private var database: String { directory.database }
    private var checkedCopy: String { sameVolume(directory.repairedDatabase) }
    private var files: MemberDirectory { MemberDirectory(directory, fileSystem) }
    /// The empty database of a member whose own does not open.
    var placeholder: String { snapshotDirectory + "/tmp-empty" }

    /// A file can only be renamed within its volume.
    private func sameVolume(_ path: String) -> String {
        fileSystem.isLinkOrMountPoint(snapshotDirectory) ? snapshotDirectory + path.dropFirst(directory.member.count) : path
    }

    /// Ignores errors, because the next comparison finds the same.
    func note(_ corruption: MemberCorruption?) {
        if corruption?.revision != files[.corrupt]?.revision { try? files.write(.corrupt, corruption) }
    }

    func received(_ copy: RepairCopy) -> String { "\(snapshotDirectory)/tmp-repair-\(copy.number)" }

    /// Ignores errors, because the next start removes the file, too.
    func discard(_ copy: RepairCopy) { try? fileSystem.remove(received(copy)) }

    /// Replaces the database with the copy. After a crash, `recover` leaves one of the two.
    /// - Returns: the path of the old database, if it is kept.
    func adopt(_ copy: RepairCopy, keepsOldFile: Bool) throws(FileError) -> String? {
        guard keepsOldFile, try fileSystem.exists(database) else {
            try move(received(copy), to: database)
            return nil
        }
        try move(received(copy), to: checkedCopy)
        let kept = try keepDatabase(index: copy.index)
        try move(checkedCopy, to: database)
        return kept
    }

    /// Moves the database of an outvoted member aside, before a leader's snapshot replaces it: it may be the last sound one. The log has
    /// recorded that snapshot, so a start after a crash goes on with it.
    /// - Returns: the new path; nil if nothing was moved.
    func keepIfOutvoted(before index: LogIndex) throws(FileError) -> String? {
        guard try files.has(.corrupt), try fileSystem.exists(database) else { return nil }
        return try keepDatabase(index: index)
    }

    func keepDatabase(index: LogIndex) throws(FileError) -> String {
        var kept = sameVolume("\(directory.keptDatabasePrefix)\(index)")
        while try fileSystem.exists(kept) { kept += "-again" }
        try move(database, to: kept)
        // The note is about that file, and must not outlast a crash beside the next one.
        note(nil)
        return kept
    }

    /// Completes an interrupted `adopt` if the old database is already aside, and takes it back otherwise.
    func recover() throws(FileError) {
        if try !fileSystem.exists(database) { note(nil) }
        guard try fileSystem.exists(checkedCopy) else { return }
        if try fileSystem.exists(database) { try fileSystem.remove(checkedCopy) } else { try move(checkedCopy, to: database) }
    }

    /// The new name becomes durable before the old one is gone for good.
    private func move(_ source: String, to target: String) throws(FileError) {
        try fileSystem.rename(source, to: target)
        let (from, to) = (parentDirectory(of: source), parentDirectory(of: target))
        try fileSystem.syncDirectory(to)
        if from != to { try fileSystem.syncDirectory(from) }
    }
}

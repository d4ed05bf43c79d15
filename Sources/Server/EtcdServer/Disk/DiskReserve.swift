// Keeps other files from filling a disk that the member needs for its WAL and its database. Without space for these, the member would
// stop. Files that can grow for ever leave a large reserve, and files that the member is waiting for leave a small one.

import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdServerConfiguration
import EtcdServerLog
import EtcdWAL
import Synchronization

struct InsufficientSpace: Error, CustomStringConvertible {
    let description: String
}

/// The space that stays free for the member's WAL and database when it writes files that it can do without.
struct DiskReserve: SpaceReserve {
    /// This much space stays free on a disk that the member needs, or a tenth of a small disk. So the WAL can grow until an
    /// operator reacts.
    private static let reservedBytes: UInt64 = 1 << 30
    /// The member's own log leaves only this much, or a twentieth of a small disk, so that it can report why the others have stopped.
    private static let memberLogBytes: UInt64 = 128 << 20

    /// The directory of the files that have to leave space.
    let directory: String
    /// The directories of the member's data and of its log.
    let memberDirectories: [String]

    /// - Throws: if a file of `bytes` does not fit on the disk, or leaves too little space on a disk that the member uses as well.
    func check(_ bytes: UInt64) throws(InsufficientSpace) {
        guard let disk = DiskSpace(directory) else { return }
        let (free, total) = (disk.free, disk.total)
        let isShared = memberDirectories.contains { DiskSpace.isShared(directory, $0) }
        guard !Self.fits(bytes, free: free, total: total, isShared: isShared) else { return }
        let reason = isShared ? ", and the member needs the same disk for its own files" : ""
        throw InsufficientSpace(
            description: "the disk has \(humanizedBytes(free)) free, but \(humanizedBytes(bytes)) are needed\(reason)")
    }

    /// - Parameters:
    ///   - total: the size of the disk.
    ///   - isShared: whether the member has its own files there.
    static func fits(_ bytes: UInt64, free: UInt64, total: UInt64, isShared: Bool) -> Bool {
        let reserved = isShared ? min(reservedBytes, total / 10) : 0
        return free >= reserved && free - reserved >= bytes
    }

    func check(forFile path: String) -> SpaceCheck? { { (bytes) throws(InsufficientSpace) in try check(bytes) } }

    static func accessLog(_ configuration: ServerConfiguration) -> LogReserve {
        logReserve(configuration) { min(reservedBytes, $0 / 10) }
    }

    static func memberLog(_ configuration: ServerConfiguration) -> LogReserve {
        logReserve(configuration) { min(memberLogBytes, $0 / 20) }
    }

    /// - Parameter bytes: the reserve for a disk of a given size.
    private static func logReserve(_ configuration: ServerConfiguration, bytes: (UInt64) -> UInt64) -> LogReserve {
        var bytesByDevice: [UInt64: UInt64] = [:]
        let wal = configuration.effectiveWALDirectory
        for directory in [configuration.dataDirectory, wal] {
            // The directory of a new member's WAL does not exist yet.
            let path = POSIXFileSystem().device(directory) == nil ? parentDirectory(of: directory) : directory
            if let device = POSIXFileSystem().device(path), let disk = DiskSpace(path) { bytesByDevice[device] = bytes(disk.total) }
        }
        return LogReserve(bytesByDevice: bytesByDevice)
    }
}

/// The space that the writes of clients need while the member writes a large file: the copy of a defragmentation, a leader's database,
/// or the key index. It is as small as possible, because a defragmentation is needed most when the disk is nearly full.
struct WriteReserve: SpaceReserve {
    private static let baseBytes: UInt64 = UInt64(VolumeRoom.reservedBytes)
    /// How the names of the large files begin. Raft's snapshot files may use the reserve.
    private static let prefixes = ["db.tmp", "tmp", "key-index"]

    let layout: DataDirectory
    let meter: DiskMeter

    private var walDirectory: String { layout.wal }

    private func freeBytes(in directory: String) -> UInt64? {
        DiskSpace(directory, of: layout, memoryBytes: meter.memoryBytes.load(ordering: .relaxed))?.usable
    }

    /// What the disks offer to a new log and a leader's database, beside the files that are there.
    static func roomForNewMember(in layout: DataDirectory) -> DiskRoom {
        let files = POSIXFileSystem()
        func volume(_ path: String) -> DiskRoom.Volume? {
            let parent = parentDirectory(of: path)
            guard let device = files.device(path) else { return parent == path ? nil : volume(parent) }
            return DiskSpace(path).map { DiskRoom.Volume(path: path, device: device, freeBytes: $0.usable) }
        }
        return DiskRoom(
            database: volume(layout.snapshots), log: volume(layout.wal), logBytes: 2 * WriteAheadLog.Options().segmentSizeBytes,
            reservedBytes: baseBytes, oldDatabaseBytes: (try? files.status(layout.database))?.sizeBytes ?? 0)
    }

    /// The segments of an existing WAL. They can grow with their writes instead.
    func preallocationCheck(forFile path: String) -> SpaceCheck? {
        guard path.hasPrefix(walDirectory + "/"), (try? WALDirectory.holdsLog(POSIXFileSystem(), walDirectory)) == true else { return nil }
        return { (bytes) throws(InsufficientSpace) in
            var reserved: UInt64 = Self.baseBytes + 2 * UInt64(clamping: meter.uncommittedBytes.load(ordering: .relaxed))
            // The database goes on growing until the old segments are purged, and other members may have purged theirs already.
            if DiskSpace.isShared(layout.snapshots, walDirectory) { reserved += bytes }
            if freeBytes(in: walDirectory) ?? .max < bytes + reserved { throw InsufficientSpace(description: "no room for a segment") }
        }
    }

    func check(forFile path: String) -> SpaceCheck? {
        guard let name = path.split(separator: "/").last, Self.prefixes.contains(where: name.hasPrefix) || name.hasSuffix(".wal.broken"),
            !name.hasSuffix(".snap")
        else { return nil }
        let (directory, files) = (parentDirectory(of: path), POSIXFileSystem())
        let segmentBytes = WriteAheadLog.Options().segmentSizeBytes
        // If the next segment does not fit now, this file takes nothing from the WAL.
        let competesWithWAL = DiskSpace.isShared(directory, walDirectory) && (freeBytes(in: directory) ?? 0) >= segmentBytes
        return { (bytes) throws(InsufficientSpace) in
            guard let free = freeBytes(in: directory) else { return }
            // Rows may fill only half of their pages.
            var reserved = Self.baseBytes + 2 * UInt64(clamping: meter.uncommittedBytes.load(ordering: .relaxed))
            if competesWithWAL, free < bytes + reserved + segmentBytes, !WALDirectory.hasPreparedSegment(files, walDirectory) {
                reserved += segmentBytes
            }
            if free >= bytes + reserved { return }
            let needs: String = "the member needs \(humanizedBytes(reserved)) for its writes"
            throw InsufficientSpace(
                description: "the rest of the new file does not fit: the disk has \(humanizedBytes(free)) free, and \(needs)")
        }
    }
}

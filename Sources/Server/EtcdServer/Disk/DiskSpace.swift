// The size and the free bytes of a disk.

import CEtcdSystem
import EtcdDataDirectory
import EtcdFileIO

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

struct DiskSpace {
    /// The kinds of file systems that need special care, with their numbers in `statfs`.
    private enum Kind: UInt32 {
        /// Also ext2 and ext3.
        case ext4 = 0xEF53
        case btrfs = 0x9123_683E
        case overlay = 0x794C_7630
        case tmpfs = 0x0102_1994

        init?(of path: String) { self.init(rawValue: file_system_type(path)) }
    }

    /// Some remote file systems report the largest numbers that they can. Sums of a few sizes must not overflow.
    private static let bytesMax: UInt64 = 1 << 60
    /// ext4 withholds up to so many of its free blocks even from root.
    private static let withheldBlocksMax: UInt64 = 4096
    /// The root of a user namespace, as in a rootless container, is an ordinary user to the file system.
    private static let isInHostNamespace: Bool =
        String(decoding: (try? POSIXFileSystem().read("/proc/self/uid_map")) ?? [], as: UTF8.self)
        .split(whereSeparator: \.isWhitespace) == ["0", "0", "\(UInt32.max)"]

    private(set) var total: UInt64
    private(set) var free: UInt64
    /// The free bytes with those that the file system keeps for root, if this process may use them.
    private(set) var usable: UInt64

    /// Nil if the file system does not report its size.
    init?(_ path: String) {
        var disk = statvfs()
        guard statvfs(path, &disk) == 0, disk.f_blocks > 0 else { return nil }
        // Other file systems, such as btrfs, call blocks free that nobody can use for files. An overlay reports the numbers of the file
        // system below it, and btrfs has no number of files.
        let kind: Kind? = Kind(of: path)
        self.init(disk, hasRootReserve: geteuid() == 0 && Self.isInHostNamespace && (kind == .ext4 || kind == .overlay && disk.f_files > 0))
    }

    /// The space for a member's own files. Those in a tmpfs count towards its limit of memory.
    /// - Parameter memoryBytes: what that limit leaves for them.
    init?(_ path: String, of layout: DataDirectory, memoryBytes: Int) {
        self.init(path)
        guard Kind(of: path) == .tmpfs else { return }
        let left: UInt64 = UInt64(clamping: memoryBytes - Self.bytesInMemory(layout))
        (total, free, usable) = (min(total, UInt64(clamping: memoryBytes)), min(free, left), min(usable, left))
    }

    /// The size of a member's files that are in a tmpfs.
    static func bytesInMemory(_ layout: DataDirectory) -> Int {
        bytes(in: [layout.snapshots, layout.wal].filter { Kind(of: $0) == .tmpfs })
    }

    /// The size of the files in these directories.
    static func bytes(in directories: [String]) -> Int {
        let files: POSIXFileSystem = POSIXFileSystem()
        let paths: [String] = directories.flatMap { directory in ((try? files.list(directory)) ?? []).map { "\(directory)/\($0)" } }
        return paths.reduce(0) { $0 + Int(clamping: (try? files.status($1))?.sizeBytes ?? 0) }
    }

    init(_ disk: statvfs, hasRootReserve: Bool) {
        func bytes(_ blocks: UInt64) -> UInt64 { min(blocks, Self.bytesMax / max(1, UInt64(disk.f_frsize))) * UInt64(disk.f_frsize) }
        let forRoot: UInt64 = UInt64(disk.f_bfree) - min(UInt64(disk.f_bfree), Self.withheldBlocksMax)
        (total, free) = (bytes(UInt64(disk.f_blocks)), bytes(UInt64(disk.f_bavail)))
        usable = hasRootReserve ? max(free, bytes(forRoot)) : free
    }

    /// Whether two paths take their space from one volume. Each subvolume of btrfs has a device number of its own, but reports the
    /// size of the whole.
    static func isShared(_ left: String, _ right: String) -> Bool {
        let files = POSIXFileSystem()
        if files.device(left) == files.device(right) { return true }
        guard let one = DiskSpace(left), let other = DiskSpace(right) else { return false }
        return one.total == other.total && Kind(of: left) == .btrfs && Kind(of: right) == .btrfs
    }
}

// The size and the free bytes of a disk.

import CEtcdSystem
import EtcdFileIO

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

struct DiskSpace {
    /// Some remote file systems report the largest numbers that they can. Sums of a few sizes must not overflow.
    private static let bytesMax: UInt64 = 1 << 60
    /// ext4 withholds up to so many of its free blocks even from root.
    private static let withheldBlocksMax: UInt64 = 4096
    /// The root of a user namespace, as in a rootless container, is an ordinary user to the file system.
    private static let isInHostNamespace: Bool =
        String(decoding: (try? POSIXFileSystem().read("/proc/self/uid_map")) ?? [], as: UTF8.self)
        .split(whereSeparator: \.isWhitespace) == ["0", "0", "\(UInt32.max)"]

    let total: UInt64
    let free: UInt64
    /// The free bytes with those that the file system keeps for root, if this process may use them.
    let usable: UInt64

    /// Nil if the file system does not report its size.
    init?(_ path: String) {
        var disk = statvfs()
        guard statvfs(path, &disk) == 0, disk.f_blocks > 0 else { return nil }
        // Other file systems, such as btrfs, call blocks free that nobody can use for files.
        self.init(disk, hasRootReserve: geteuid() == 0 && Self.isInHostNamespace && file_system_is_ext4(path))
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
        return one.total == other.total && file_system_is_btrfs(left) && file_system_is_btrfs(right)
    }
}

// Keeps log files from filling a disk that the member needs.

import Glibc

/// The space that a log leaves free.
package struct LogReserve: Sendable {
    /// The reason why a line is not written.
    static let reason = "the disk is nearly full, and the member needs the rest for its own files"

    private let bytesByDevice: [UInt64: UInt64]

    /// - Parameter bytesByDevice: the free bytes to leave, by the number of the disk's device. Other disks may become full.
    package init(bytesByDevice: [UInt64: UInt64] = [:]) { self.bytesByDevice = bytesByDevice }

    /// Whether the file may grow by `count` bytes.
    func allows(_ count: Int, in file: LogFile) -> Bool {
        var (status, disk) = (stat(), statvfs())
        guard !bytesByDevice.isEmpty, fstat(file.descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG,
            let reserved = bytesByDevice[UInt64(status.st_dev)], fstatvfs(file.descriptor, &disk) == 0
        else { return true }
        return UInt64(disk.f_bavail) * UInt64(disk.f_frsize) >= reserved + UInt64(count)
    }
}

// Properties of files that members don't need, and that `FileSystem` therefore lacks.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// When the file was last written, in seconds since 1970; nil if it does not exist.
func modificationTime(_ path: String) -> Int64? {
    var status = stat()
    return stat(path, &status) == 0 ? Int64(status.st_mtim.tv_sec) : nil
}

/// The space that the file takes on the disk, which excludes parts that were never written; nil if it does not exist.
func writtenBytes(_ path: String) -> UInt64? {
    var status = stat()
    return stat(path, &status) == 0 ? UInt64(status.st_blocks) * 512 : nil
}

/// The free space on the file's disk for users other than root; nil if it is unknown.
func freeDiskBytes(_ path: String) -> UInt64? {
    var status = statvfs()
    return statvfs(path, &status) == 0 ? UInt64(status.f_bavail) * UInt64(status.f_frsize) : nil
}

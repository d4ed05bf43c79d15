// A lock on a database that other readers can share, but no member.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package final class SharedLock: Sendable {
    private let descriptor: Int32

    /// Returns nil if a member has locked the file.
    package init?(_ path: String) throws(FileError) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw systemError("open", path) }
        if flock(descriptor, LOCK_SH | LOCK_NB) == 0 { return }
        if errno == EWOULDBLOCK { return nil }
        throw systemError("flock", path)
    }

    deinit { if descriptor >= 0 { close(descriptor) } }
}

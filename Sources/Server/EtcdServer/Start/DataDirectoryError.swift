// The error for a data directory that cannot be used, and advice for the operator, such as a change of its owner.

import EtcdFileIO

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Shown as etcd shows it: "cannot access data directory: open /var/lib/etcd/.touch: permission denied".
struct DataDirectoryError: Error, CustomStringConvertible {
    let cause: FileError

    var description: String { "cannot access data directory: \(cause)" }

    /// Advice for the operator, or nil if the error is clear without it.
    func advice(for path: String) -> String? {
        let user = "user \(geteuid()), group \(getegid())"
        switch cause.number {
        case EACCES, EPERM:
            guard let owner = POSIXFileSystem().owner(of: path) else {
                return "the data directory cannot be made by \(user); make it for that user, or run etcd as root "
                    + "(in a container: --user 0)"
            }
            let problem = "the data directory belongs to user \(owner.user), group \(owner.group), but etcd runs as \(user); "
            if owner.user != geteuid(), let point = Self.tmpfsMountPoint(at: path) {
                let options = "uid=\(geteuid()),gid=\(getegid())"
                return problem + "mount this tmpfs with the options \(options) (in a container: --tmpfs \(point):\(options))"
            }
            return problem + "change its owner (chown -R \(geteuid()):\(getegid())) or run etcd as the owner "
                + "(in a container: --user \(owner.user))"
        case EROFS:
            return "the data directory is on a read-only file system; mount a writable volume there"
        default:
            return nil
        }
    }

    /// The absolute path, if a whole tmpfs is mounted there. Each container gets a new one, so a change of its owner would not last.
    private static func tmpfsMountPoint(at path: String) -> String? {
        // SAFETY: `realpath` allocates its result, which is freed once, after it has been copied.
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        let point = String(cString: resolved)
        let table = (try? POSIXFileSystem().read("/proc/self/mountinfo")) ?? []
        let mounts = String(decoding: table, as: UTF8.self).split(separator: "\n").map { $0.split(separator: " ") }
        // The fourth field is the folder of the file system that is mounted, the fifth is the mount point, and the type follows a hyphen.
        guard let fields = mounts.last(where: { $0.count > 4 && $0[4] == point }), fields[3] == "/" else { return nil }
        return fields.drop { $0 != "-" }.dropFirst().first == "tmpfs" ? point : nil
    }
}

// Gives new files to the owner of the old ones. Operators often run etcdutl as root, and a member cannot open root's files.

import EtcdBase
import EtcdFileIO

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

struct FileOwner: Sendable {
    private let user: uid_t
    private let group: gid_t

    static var isRoot: Bool { geteuid() == 0 }
    var isRootUser: Bool { user == 0 }

    /// The owner of `path`; nil if it does not exist.
    init?(of path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        (user, group) = (status.st_uid, status.st_gid)
    }

    /// Changes the owner of one file or directory, without following a link. A failure is only a warning: users other than root
    /// cannot give files away, and some volumes have no owners.
    func take(_ path: String) {
        if lchown(path, user, group) == 0 { return }
        let reason = systemText(errno)
        // The group alone may give the member access.
        _ = lchown(path, uid_t.max, group)
        ConsoleLog.warn(
            "failed to keep the owner; make sure that the member can write to the file",
            ["path": .text(path), "owner": .text("\(user):\(group)"), "error": .text(reason)])
    }
}

/// The disk, except that a file which replaces another one first gets its owner and permissions. An interruption therefore never
/// leaves a file with the wrong owner under the final name.
struct OwnerKeepingDisk: FileSystemLayer {
    let base: any FileSystem = POSIXFileSystem()

    func rename(_ source: String, to target: String) throws(FileError) {
        if let owner = FileOwner(of: target), let status = try base.status(target) {
            _ = chmod(source, mode_t(status.mode))
            owner.take(source)
        }
        try base.rename(source, to: target)
    }
}

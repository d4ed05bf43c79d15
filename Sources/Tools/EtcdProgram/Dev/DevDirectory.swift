// The directory of `etcd dev`, with the data, logs and certificates of all members. A lock keeps a second `etcd dev` out.

import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import FoundationEssentials

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

struct DevDirectory {
    private static let layoutName = "cluster.json", temporaryPrefix = "etcd-dev-"
    /// A directory with this file is deleted as soon as nobody has its lock.
    private static let temporaryMark = "temporary"
    private static let disk = POSIXFileSystem()

    /// An absolute path, so that the printed commands work in any directory.
    let path: String
    let isTemporary: Bool
    /// Locked, and empty until the cluster's first start.
    private let layoutFile: any File

    /// The file with the shell commands for `etcdctl`. It exists only while the cluster runs, so that scripts can wait for it.
    var environmentFile: String { path + "/env" }

    /// Opens a directory that stays, and makes it if necessary.
    static func kept(_ given: String) throws -> DevDirectory {
        let path = absolute(given)
        try disk.createDirectory(path, mode: 0o700)
        try disk.syncName(of: path)
        let names = try disk.list(path).filter { $0 != "lost+found" }
        guard names.isEmpty || names.contains(layoutName) else {
            throw CommandExit(1, "--data-dir: \(path) has other files, and no cluster of etcd dev: name a new or an empty directory")
        }
        let directory = try DevDirectory(path, isTemporary: false)
        // A killed `etcd dev` leaves these files behind.
        for name in [directory.environmentFile, "\(path)/\(temporaryMark)"] where try disk.exists(name) { try disk.remove(name) }
        return directory
    }

    /// Makes a directory that `close` deletes.
    static func temporary(in parent: String) throws -> DevDirectory {
        let parent = absolute(parent)
        removeAbandoned(in: parent)
        let path = "\(parent)/\(temporaryPrefix)\(hexadecimal(UInt64(UInt32.random(in: 0...UInt32.max))))"
        guard mkdir(path, 0o700) == 0 else {
            throw CommandExit(1, "cannot make a directory in \(parent): \(systemText(errno)). Set TMPDIR, or use --data-dir")
        }
        let directory = try DevDirectory(path, isTemporary: true)
        try disk.open("\(path)/\(temporaryMark)", .createNew).close()
        return directory
    }

    private init(_ path: String, isTemporary: Bool) throws {
        self.path = path
        self.isTemporary = isTemporary
        // If the standard output were closed, the file would get its descriptor, and be overwritten with the messages.
        for descriptor: Int32 in 0...2 where fcntl(descriptor, F_GETFD) < 0 { _ = open("/dev/null", O_RDWR) }
        layoutFile = try Self.disk.open("\(path)/\(Self.layoutName)", .createOrOpen)
        guard try layoutFile.tryLock() else { throw CommandExit(1, "another etcd dev uses \(path): end it, or choose another --data-dir") }
    }

    /// Deletes the temporary directories of this user's killed clusters, which have more than 100 MB for each member.
    private static func removeAbandoned(in parent: String) {
        for path in ((try? disk.list(parent)) ?? []).filter({ $0.hasPrefix(temporaryPrefix) }).map({ "\(parent)/\($0)" }) {
            var status = stat()
            guard lstat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR, status.st_uid == geteuid(),
                let file = try? disk.open("\(path)/\(layoutName)", .readWrite)
            else { continue }
            defer { file.close() }
            // The mark is checked before the lock is tried, because a new directory has its lock only just before its mark, and
            // again afterwards, because `kept` removes it.
            let isMarked = { (try? disk.exists("\(path)/\(temporaryMark)")) == true }
            if isMarked(), (try? file.tryLock()) == true, isMarked() { try? FileManager.default.removeItem(atPath: path) }
        }
    }

    private static func absolute(_ path: String) -> String {
        (path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path).trimmingFinalSlashes
    }

    /// The layout of the cluster in this directory; nil if there is none yet.
    func layout() throws -> DevLayout? {
        let bytes = try Self.disk.contents(of: layoutFile.path)
        if bytes.isEmpty { return nil }
        guard let layout = DevLayout(decoding: bytes) else {
            throw CommandExit(1, "\(layoutFile.path) is damaged, or from a later release")
        }
        return layout
    }

    func store(_ layout: DevLayout) throws {
        try layoutFile.write(Bytes(layout.encoded), at: 0)
        try layoutFile.synchronizeData()
    }

    func publish(environment lines: [String]) throws {
        let file = try Self.disk.open(environmentFile + ".tmp", .createOrTruncate)
        defer { file.close() }
        try file.write(Bytes(Array(lines.map { $0 + "\n" }.joined().utf8)), at: 0)
        try Self.disk.rename(file.path, to: environmentFile)
    }

    /// Must be called after the members have ended.
    func close() throws {
        defer { layoutFile.close() }
        // Unlike `removeTree`, this does not follow symbolic links.
        let doomed = isTemporary ? path : environmentFile
        if try Self.disk.exists(doomed) { try FileManager.default.removeItem(atPath: doomed) }
    }
}

// The `FileSystem` protocol over the operating system's calls.

import CEtcdSystem
import EtcdBase

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// The operating system's files.
package struct POSIXFileSystem: FileSystem {
    /// Runs slow work for which no caller waits.
    package typealias Background = @Sendable (_ work: @escaping @Sendable () -> Void) -> Void

    private let background: Background

    /// - Parameter background: runs the unmapping of files and the freeing of large removed ones; by default on the thread
    ///   that uses them last.
    package init(background: @escaping Background = { $0() }) {
        self.background = background
    }

    package func open(_ path: String, _ options: OpenOptions) throws(FileError) -> any File {
        var flags = (options.write ? O_RDWR : O_RDONLY) | O_CLOEXEC
        if options.create { flags |= O_CREAT }
        if options.exclusive { flags |= O_EXCL }
        if options.truncate { flags |= O_TRUNC }
        let descriptor = retrying { Glibc.open(path, flags, mode_t(options.mode)) }
        guard descriptor >= 0 else { throw systemError("open", path) }
        return POSIXFile(
            path: path, descriptor: FileDescriptor(descriptor, background: background), background: background)
    }

    package func createDirectory(_ path: String, mode: UInt16) throws(FileError) {
        if mkdir(path, mode_t(mode)) == 0 { return }
        switch errno {
        case ENOENT where parentDirectory(of: path) != path:
            try createDirectory(parentDirectory(of: path), mode: mode)
            try syncName(of: parentDirectory(of: path))
            if mkdir(path, mode_t(mode)) == 0 || errno == EEXIST { return }
            throw systemError("mkdir", path)
        case EEXIST:
            let number = errno
            guard try status(path)?.isDirectory == true else { throw systemError("mkdir", path, number) }
        default:
            throw systemError("mkdir", path)
        }
    }

    package func list(_ path: String) throws(FileError) -> [String] {
        guard let directory = opendir(path) else { throw systemError("open", path) }
        defer { closedir(directory) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(directory) else {
                if errno != 0 { throw systemError("readdir", path) }
                return names.sorted()
            }
            let name = withUnsafeBytes(of: &entry.pointee.d_name) { raw in
                String(decoding: raw.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != "." && name != ".." { names.append(name) }
        }
    }

    /// Nil if the path cannot be looked at.
    package func owner(of path: String) -> (user: UInt32, group: UInt32)? {
        var information = stat()
        return stat(path, &information) == 0 ? (information.st_uid, information.st_gid) : nil
    }

    package func status(_ path: String) throws(FileError) -> FileStatus? {
        var information = stat()
        if lstat(path, &information) != 0 {
            if errno == ENOENT || errno == ENOTDIR { return nil }
            throw systemError("stat", path)
        }
        if information.st_mode & S_IFMT == S_IFLNK, stat(path, &information) != 0 {
            if errno == ENOENT { return nil }
            throw systemError("stat", path)
        }
        return FileStatus(
            isDirectory: information.st_mode & S_IFMT == S_IFDIR,
            sizeBytes: UInt64(information.st_size),
            mode: UInt16(information.st_mode & 0o7777),
            identity: FileIdentity(device: UInt64(information.st_dev), inode: UInt64(information.st_ino))
        )
    }

    /// The number of the device that contains a file or directory; nil if there is no such file.
    package func device(_ path: String) -> UInt64? {
        var information = stat()
        return stat(path, &information) == 0 ? UInt64(information.st_dev) : nil
    }

    /// The number of a file on its device; nil if there is no such file. A symbolic link has a number of its own.
    package func number(_ path: String) -> UInt64? {
        var information = stat()
        return lstat(path, &information) == 0 ? UInt64(information.st_ino) : nil
    }

    package func rename(_ source: String, to target: String) throws(FileError) {
        if Glibc.rename(source, target) != 0 { throw systemError("rename", "\(source) \(target)") }
    }

    package func remove(_ path: String) throws(FileError) {
        // Keeps a large file open while its name is removed, so that `FileDescriptor` frees its blocks in steps.
        let isLarge = (try? status(path)).map { !$0.isDirectory && $0.sizeBytes > UInt64(FileDescriptor.largeBytes) } ?? false
        let file = isLarge ? try? open(path, .readWrite) : nil
        defer { file?.close() }
        if Glibc.remove(path) != 0 { throw systemError("remove", path) }
    }

    package func removeTree(_ path: String) throws(FileError) {
        // With a slash at its end, the path of a link would name the link's target.
        let path = path.trimmingFinalSlashes
        if isLinkOrMountPoint(path) { return try remove(path) }
        guard let status = try status(path) else { return }
        if status.isDirectory {
            for name in try list(path) { try removeTree(path + "/" + name) }
        }
        try remove(path)
    }

    package func isLinkOrMountPoint(_ path: String) -> Bool {
        var information = stat()
        guard lstat(path, &information) == 0 else { return false }
        guard information.st_mode & S_IFMT == S_IFDIR else { return information.st_mode & S_IFMT == S_IFLNK }
        // A bind mount can have the device of its parent.
        return file_is_mount_root(path) != 0 || device(path + "/..").map { $0 != UInt64(information.st_dev) } == true
    }

    /// Reads everything from a path, which may be a file or a pipe.
    package func read(_ path: String) throws(FileError) -> [UInt8] { try read(path, bytesMax: .max) }

    package func read(_ path: String, bytesMax: Int) throws(FileError) -> [UInt8] {
        let descriptor = retrying { Glibc.open(path, O_RDONLY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw systemError("open", path) }
        defer { _ = Glibc.close(descriptor) }
        var content: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = chunk.withUnsafeMutableBytes { buffer in
                retrying { Glibc.read(descriptor, buffer.baseAddress, buffer.count) }
            }
            if count < 0 { throw systemError("read", path) }
            if count == 0 { return content }
            content += chunk[..<count]
            if content.count > bytesMax {
                throw FileError(operation: "read", path: path, number: EFBIG, reason: "it has more than \(bytesMax) bytes")
            }
        }
    }

    package func syncDirectory(_ path: String) throws(FileError) {
        let descriptor = retrying { Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) }
        guard descriptor >= 0 else { throw systemError("open", path) }
        defer { _ = Glibc.close(descriptor) }
        if retrying({ fsync(descriptor) }) != 0 { throw systemError("fsync", path) }
    }
}

/// Repeats a call that a signal interrupted.
func retrying<Result: SignedInteger>(_ call: () -> Result) -> Result {
    while true {
        let result = call()
        if result != -1 || errno != EINTR { return result }
    }
}

/// The error of the call that just failed, with its text in lower case as Go prints it.
package func systemError(_ operation: String, _ path: String, _ known: Int32? = nil) -> FileError {
    let number = known ?? errno
    return FileError(operation: operation, path: path, number: number, reason: systemText(number))
}

// The protocols for all file operations of the storage modules. Each call does so much work that calling it through a
// protocol costs nothing noticeable.
//
// `POSIXFileSystem` uses the operating system. The simulator has an implementation in which a crash randomly keeps,
// loses or tears sectors that were not synced. All calls may wait for the disk and so block their thread.

package import EtcdBase

/// A disk operation that failed: which, on what file, and why.
package struct FileError: Error, Sendable, Hashable {
    /// The operation that failed: "open", "read", "write", "fdatasync", …
    package var operation: String
    package var path: String
    /// The system's error number (`ENOSPC`, `EIO`, …), or 0 if the error is not the system's.
    package var number: Int32
    /// The text of the error, such as "no space left on device".
    package var reason: String

    package init(operation: String, path: String, number: Int32, reason: String) {
        self.operation = operation
        self.path = path
        self.number = number
        self.reason = reason
    }
}

extension FileError: CustomStringConvertible {
    /// In the form Go prints such errors: "open default.etcd/member/snap/db: permission denied".
    package var description: String { "\(operation) \(path): \(reason)" }
}

/// How a file is opened.
package struct OpenOptions: Sendable, Hashable {
    package var write: Bool
    /// Create the file if it is missing.
    package var create: Bool
    /// Fail if the file exists already. This only has an effect together with `create`.
    package var exclusive: Bool
    /// Empty the file first.
    package var truncate: Bool
    /// The permissions of the file, if this call creates it.
    package var mode: UInt16

    package init(write: Bool = false, create: Bool = false, exclusive: Bool = false, truncate: Bool = false, mode: UInt16 = 0o600) {
        self.write = write
        self.create = create
        self.exclusive = exclusive
        self.truncate = truncate
        self.mode = mode
    }

    package static let read = OpenOptions()
    package static let readWrite = OpenOptions(write: true)
    package static let createOrOpen = OpenOptions(write: true, create: true)
    package static let createNew = OpenOptions(write: true, create: true, exclusive: true)
    package static let createOrTruncate = OpenOptions(write: true, create: true, truncate: true)
}

/// The properties of a file or directory.
package struct FileStatus: Sendable, Hashable {
    package var isDirectory: Bool
    package var sizeBytes: UInt64
    /// The permission bits, such as 0o700.
    package var mode: UInt16
    package var identity: FileIdentity

    package init(isDirectory: Bool, sizeBytes: UInt64, mode: UInt16, identity: FileIdentity) {
        self.identity = identity
        self.isDirectory = isDirectory
        self.sizeBytes = sizeBytes
        self.mode = mode
    }
}

/// Tells a file from all others that exist at the same time. A copy can have the same name, contents and times.
package struct FileIdentity: Sendable, Hashable {
    private let device: UInt64
    private let inode: UInt64

    package init(device: UInt64, inode: UInt64) {
        self.device = device
        self.inode = inode
    }
}

package protocol FileSystem: Sendable {
    func open(_ path: String, _ options: OpenOptions) throws(FileError) -> any File
    /// Creates the directory and its missing parents. The caller makes only the name of the directory itself durable.
    func createDirectory(_ path: String, mode: UInt16) throws(FileError)
    /// The names in a directory, sorted, without "." and "..".
    func list(_ path: String) throws(FileError) -> [String]
    /// The properties of a file or directory; nil if the path does not exist.
    func status(_ path: String) throws(FileError) -> FileStatus?
    /// Renames a file or directory. The new name is durable only after `syncDirectory` of the directories concerned.
    func rename(_ source: String, to target: String) throws(FileError)
    func remove(_ path: String) throws(FileError)
    /// Removes a directory with its contents, or a file. Does nothing if the path does not exist. Of a symbolic link, only the link is
    /// removed, and a mount point is an error.
    func removeTree(_ path: String) throws(FileError)
    /// Whether the path may lead to another volume than that of its parent.
    func isLinkOrMountPoint(_ path: String) -> Bool
    /// Makes creations, renames and removals in the directory durable.
    func syncDirectory(_ path: String) throws(FileError)
}

/// An open file. Reads and writes specify their offset, so that several threads may read one file.
package protocol File: AnyObject, Sendable {
    var path: String { get }
    /// Reads into `buffer` from `offset` on. Returns the number of bytes read, which is less than the buffer's size
    /// only at the end of the file.
    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int
    /// Writes all of `buffer`.
    func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError)
    /// Writes the pieces one after another, in as few system calls as the system allows.
    func write(_ pieces: [Bytes], at offset: UInt64) throws(FileError)
    /// `fdatasync`: the data, and the size if it changed, survive a power cut when this returns. Never repeat a failed call,
    /// because it could then succeed although data is lost.
    func synchronizeData() throws(FileError)
    func size() throws(FileError) -> UInt64
    func identity() throws(FileError) -> FileIdentity
    /// When the file was last written or truncated, in nanoseconds since 1970. Always 0 if the implementation does not record it.
    func modificationTime() throws(FileError) -> Int64
    /// Shortens or (with zeroes) lengthens the file.
    func truncate(to size: UInt64) throws(FileError)
    /// Reserves the disk blocks up to `size` and lengthens the file to it. The new part reads as zeroes. After an error, the file
    /// has its old size.
    func preallocate(to size: UInt64) throws(FileError)
    /// Writes zeroes to a preallocated part of the file, which reads as zeroes already. Later writes to this part then change only data,
    /// so that a sync need not write the file system's journal.
    /// - Parameter size: the expected bytes of such a write.
    func writeZeroes(from start: UInt64, to end: UInt64, forWritesOf size: Int) throws(FileError)
    /// Makes writes bypass the page cache, or use it again. While they bypass it, their memory addresses, offsets and
    /// lengths must be multiples of 4096.
    /// - Returns: whether writes bypass the cache now. Always false if the file system does not support this.
    func bypassCache(_ bypasses: Bool) -> Bool
    /// Takes two exclusive locks on the whole file: the kind that bbolt uses, and the kind that etcd's write-ahead log
    /// uses. Does not wait: false if the file is locked through another open file, in this process or another.
    func tryLock() throws(FileError) -> Bool
    /// Takes the same locks as `tryLock`, and waits while the file is locked through another open file.
    func lock() throws(FileError)
    func unlock() throws(FileError)
    /// Maps `length` bytes for reading. Bytes past the file's end must not be touched until the file has grown over them.
    func map(length: Int) throws(FileError) -> MappedRegion
    /// Closes the file. Mappings stay valid, and the lock may last as long as they do. Closing twice is harmless.
    func close()
}

extension File {
    package func bypassCache(_ bypasses: Bool) -> Bool { false }

    package func modificationTime() throws(FileError) -> Int64 { 0 }

    /// Does nothing. For implementations without a journal.
    package func writeZeroes(from start: UInt64, to end: UInt64, forWritesOf size: Int) throws(FileError) {}

    /// Throws instead of waiting. For implementations that only one thread uses, where the wait would never end.
    package func lock() throws(FileError) {
        guard try tryLock() else {
            throw FileError(operation: "flock", path: path, number: 0, reason: "file already locked")
        }
    }

    /// The `count` bytes at `offset`; fewer at the end of the file.
    package func read(count: Int, at offset: UInt64) throws(FileError) -> [UInt8] {
        var failure: FileError?
        let array = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            do throws(FileError) {
                filled = try read(into: UnsafeMutableRawBufferPointer(buffer), at: offset)
            } catch {
                filled = 0
                failure = error
            }
        }
        if let failure { throw failure }
        return array
    }

    package func write(_ bytes: Bytes, at offset: UInt64) throws(FileError) {
        try bytes.withUnsafeBytes { (buffer) throws(FileError) in try write(buffer, at: offset) }
    }
}

extension FileSystem {
    package func exists(_ path: String) throws(FileError) -> Bool {
        try status(path) != nil
    }

    /// False if one of the paths does not exist.
    package func isSameFile(_ left: String, _ right: String) -> Bool {
        guard let first = try? status(left), let second = try? status(right) else { return false }
        return first.identity == second.identity
    }

    /// Makes the creation, renaming or removal of `path` durable, as far as its directory allows. This is for places that a user has
    /// chosen, where a write must not fail only because the directory cannot be synced.
    package func syncName(of path: String) throws(FileError) {
        // Linux's EINVAL and EOPNOTSUPP come from some network file systems, and EACCES from a directory that the user may not list.
        let refusals: [Int32] = [22, 95, 13]
        do throws(FileError) { try syncDirectory(parentDirectory(of: path)) } catch { if !refusals.contains(error.number) { throw error } }
    }

    /// Writes a small file durably. A crash leaves the old content or the new one.
    package func replaceContents(of path: String, with content: Bytes) throws(FileError) {
        let file = try open(path + ".tmp", .createOrTruncate)
        defer { file.close() }
        try file.write(content, at: 0)
        try file.synchronizeData()
        try rename(path + ".tmp", to: path)
        try syncDirectory(parentDirectory(of: path))
    }

    /// The whole content of a file.
    package func contents(of path: String) throws(FileError) -> Bytes {
        let file = try open(path, .read)
        defer { file.close() }
        return Bytes(try file.read(count: Int(try file.size()), at: 0))
    }
}

/// The directory part of a path: everything before its last name, "." if it has only one.
package func parentDirectory(of path: String) -> String {
    if path.utf8.count > 1, path.hasSuffix("/") { return parentDirectory(of: String(path.dropLast())) }
    guard let slash = path.utf8.lastIndex(of: UInt8(ascii: "/")) else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}

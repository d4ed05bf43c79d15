// Bases for file systems and files that change a few operations of another one, and pass the rest on.

package protocol FileSystemLayer: FileSystem {
    var base: any FileSystem { get }
}

extension FileSystemLayer {
    package func open(_ path: String, _ options: OpenOptions) throws(FileError) -> any File { try base.open(path, options) }
    package func createDirectory(_ path: String, mode: UInt16) throws(FileError) { try base.createDirectory(path, mode: mode) }
    package func list(_ path: String) throws(FileError) -> [String] { try base.list(path) }
    package func status(_ path: String) throws(FileError) -> FileStatus? { try base.status(path) }
    package func rename(_ source: String, to target: String) throws(FileError) { try base.rename(source, to: target) }
    package func remove(_ path: String) throws(FileError) { try base.remove(path) }
    package func removeTree(_ path: String) throws(FileError) { try base.removeTree(path) }
    package func isLinkOrMountPoint(_ path: String) -> Bool { base.isLinkOrMountPoint(path) }
    package func syncDirectory(_ path: String) throws(FileError) { try base.syncDirectory(path) }
}

/// A layer implements both kinds of `write` itself, so that none can pass it unseen.
package protocol FileLayer: File {
    var base: any File { get }
}

extension FileLayer {
    package var path: String { base.path }

    package func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
        try base.read(into: buffer, at: offset)
    }

    package func writeZeroes(from start: UInt64, to end: UInt64, forWritesOf size: Int) throws(FileError) {
        try base.writeZeroes(from: start, to: end, forWritesOf: size)
    }

    package func synchronizeData() throws(FileError) { try base.synchronizeData() }
    package func size() throws(FileError) -> UInt64 { try base.size() }
    package func identity() throws(FileError) -> FileIdentity { try base.identity() }
    package func modificationTime() throws(FileError) -> Int64 { try base.modificationTime() }
    package func truncate(to size: UInt64) throws(FileError) { try base.truncate(to: size) }
    package func preallocate(to size: UInt64) throws(FileError) { try base.preallocate(to: size) }
    package func bypassCache(_ bypasses: Bool) -> Bool { base.bypassCache(bypasses) }
    package func tryLock() throws(FileError) -> Bool { try base.tryLock() }
    package func lock() throws(FileError) { try base.lock() }
    package func unlock() throws(FileError) { try base.unlock() }
    package func map(length: Int) throws(FileError) -> MappedRegion { try base.map(length: length) }
    package func close() { base.close() }
}

// Files whose writes fail before the disk is full, so that the WAL and the database can still grow.

import EtcdBase
import EtcdFileIO
import Glibc

/// Throws if a file must not take this many more bytes.
typealias SpaceCheck = @Sendable (UInt64) throws(InsufficientSpace) -> Void

protocol SpaceReserve: Sendable {
    /// The check before each write to a file that is being opened; nil if the file may fill the disk.
    func check(forFile path: String) -> SpaceCheck?
    /// The same for a file that may fill the disk with its writes, but not by allocating space in advance.
    func preallocationCheck(forFile path: String) -> SpaceCheck?
}

extension SpaceReserve {
    func preallocationCheck(forFile path: String) -> SpaceCheck? { nil }
}

struct ReservingFileSystem: FileSystem {
    private let base: any FileSystem
    private let reserve: any SpaceReserve

    init(_ base: any FileSystem, reserve: any SpaceReserve) {
        self.base = base
        self.reserve = reserve
    }

    func open(_ path: String, _ options: OpenOptions) throws(FileError) -> any File {
        let file = try base.open(path, options)
        guard options.write else { return file }
        if let check = reserve.check(forFile: path) { return ReservingFile(file, check, checksWrites: true) }
        return reserve.preallocationCheck(forFile: path).map { ReservingFile(file, $0, checksWrites: false) } ?? file
    }

    func createDirectory(_ path: String, mode: UInt16) throws(FileError) { try base.createDirectory(path, mode: mode) }
    func list(_ path: String) throws(FileError) -> [String] { try base.list(path) }
    func status(_ path: String) throws(FileError) -> FileStatus? { try base.status(path) }
    func rename(_ source: String, to target: String) throws(FileError) { try base.rename(source, to: target) }
    func remove(_ path: String) throws(FileError) { try base.remove(path) }
    func removeTree(_ path: String) throws(FileError) { try base.removeTree(path) }
    func isLinkOrMountPoint(_ path: String) -> Bool { base.isLinkOrMountPoint(path) }
    func syncDirectory(_ path: String) throws(FileError) { try base.syncDirectory(path) }
}

private final class ReservingFile: File {
    private let base: any File
    private let check: SpaceCheck
    private let checksWrites: Bool

    init(_ base: any File, _ check: @escaping SpaceCheck, checksWrites: Bool) {
        self.checksWrites = checksWrites
        self.base = base
        self.check = check
    }

    private func reserve(_ bytes: UInt64) throws(FileError) {
        do throws(InsufficientSpace) {
            try check(bytes)
        } catch {
            throw FileError(operation: "write", path: path, number: ENOSPC, reason: "no space left on device: \(error)")
        }
    }

    func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
        if checksWrites { try reserve(UInt64(buffer.count)) }
        try base.write(buffer, at: offset)
    }

    func write(_ pieces: [Bytes], at offset: UInt64) throws(FileError) {
        if checksWrites { try reserve(UInt64(pieces.reduce(0) { $0 + $1.count })) }
        try base.write(pieces, at: offset)
    }

    func preallocate(to size: UInt64) throws(FileError) {
        try reserve(size - min(size, try base.size()))
        try base.preallocate(to: size)
    }

    var path: String { base.path }
    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
        try base.read(into: buffer, at: offset)
    }
    func synchronizeData() throws(FileError) { try base.synchronizeData() }
    func size() throws(FileError) -> UInt64 { try base.size() }
    func identity() throws(FileError) -> FileIdentity { try base.identity() }
    func modificationTime() throws(FileError) -> Int64 { try base.modificationTime() }
    func truncate(to size: UInt64) throws(FileError) { try base.truncate(to: size) }
    func writeZeroes(from start: UInt64, to end: UInt64, forWritesOf size: Int) throws(FileError) {
        try base.writeZeroes(from: start, to: end, forWritesOf: size)
    }
    func bypassCache(_ bypasses: Bool) -> Bool { base.bypassCache(bypasses) }
    func tryLock() throws(FileError) -> Bool { try base.tryLock() }
    func lock() throws(FileError) { try base.lock() }
    func unlock() throws(FileError) { try base.unlock() }
    func map(length: Int) throws(FileError) -> MappedRegion { try base.map(length: length) }
    func close() { base.close() }
}

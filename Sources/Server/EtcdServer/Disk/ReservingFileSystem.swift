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

struct ReservingFileSystem: FileSystemLayer {
    let base: any FileSystem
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
}

private final class ReservingFile: FileLayer {
    let base: any File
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
}

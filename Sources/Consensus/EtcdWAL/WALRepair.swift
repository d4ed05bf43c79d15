// Prepares the end of a log for appending.
//
// After the last valid frame there must be only zeroes. A torn frame is recognised by the zeroes that it did not
// overwrite. If there were old bytes instead, a torn frame would look like damage.

import EtcdBase
import EtcdFileIO

enum WALRepair {
    /// Files are copied and cleared in pieces of this size.
    private static let pieceSize = 1 << 20

    /// Copies a segment to a file with the suffix `.broken` before its torn tail is cut off, as etcd's repair does. The
    /// copy is durable when this returns. On a full disk, it has only the part that is cut off.
    /// - Parameter end: where the tail begins.
    /// - Returns: nil if not even that part fits. A member has to start on a full disk, because only then can it free space.
    static func copyBroken(_ segment: OpenSegment, end: UInt64, in fileSystem: any FileSystem) throws(FileError) -> String? {
        let path = segment.path + WALFormat.brokenSuffix
        for start in [0, end] {
            do throws(FileError) {
                try copy(segment.file, from: start, to: path, in: fileSystem)
                return path
            } catch {
                guard error.isOutOfSpace else { throw error }
                if try fileSystem.exists(path) { try fileSystem.remove(path) }
            }
        }
        return nil
    }

    private static func copy(_ file: any File, from start: UInt64, to path: String, in fileSystem: any FileSystem) throws(FileError) {
        let copy = try fileSystem.open(path, OpenOptions(write: true, create: true, truncate: true, mode: WALFormat.fileMode))
        defer { copy.close() }
        let size = try file.size()
        try forEachNonzeroPiece(of: file, from: start, size) { (offset, piece) throws(FileError) in try copy.write(piece, at: offset) }
        try copy.truncate(to: size)
        try copy.synchronizeData()
        try fileSystem.syncDirectory(parentDirectory(of: path))
    }

    /// Overwrites the file with zeroes from `offset` to the end, where it is not zero already. The disk blocks stay reserved.
    static func clear(_ file: any File, from offset: UInt64) throws(FileError) {
        var cleared = false
        try forEachNonzeroPiece(of: file, from: offset, try file.size()) { (offset, piece) throws(FileError) in
            try file.write(Bytes([UInt8](repeating: 0, count: piece.count)), at: offset)
            cleared = true
        }
        if cleared { try file.synchronizeData() }
    }

    /// Whether anything is written behind the invalid frame at `offset`, or behind a sector of it that has only zeroes.
    static func hasHole(_ file: any File, from offset: UInt64) throws(FileError) -> Bool {
        let size = littleEndian(Bytes(try file.read(count: WALFormat.lengthFieldSize, at: offset))) & WALFormat.sizeMask
        let recordEnd = offset + UInt64(WALFormat.lengthFieldSize) + size
        let sectorSize = UInt64(WALFormat.sectorSize)
        var (next, isFound) = (offset / sectorSize, false)
        try forEachNonzeroPiece(of: file, from: offset, try file.size()) { start, piece in
            let inRecord = min(UInt64(piece.count), max(recordEnd, start) - start)
            if !isZero(piece.dropFirst(Int(inRecord))) { isFound = true }
            var lower = 0
            while lower < piece.count, !isFound {
                let sector = (start + UInt64(lower)) / sectorSize, upper = min(piece.count, Int((sector + 1) * sectorSize - start))
                if !isZero(piece[lower..<upper]) { (isFound, next) = (sector > next, sector + 1) }
                lower = upper
            }
        }
        return isFound
    }

    private static func forEachNonzeroPiece(
        of file: any File,
        from start: UInt64,
        _ end: UInt64,
        _ body: (UInt64, Bytes) throws(FileError) -> Void
    ) throws(FileError) {
        var buffer = [UInt8](repeating: 0, count: pieceSize)
        var offset = start
        while offset < end {
            let wanted = Int(min(UInt64(pieceSize), end - offset))
            var failure: FileError?
            let count = buffer.withUnsafeMutableBytes { bytes -> Int in
                do throws(FileError) {
                    return try file.read(into: UnsafeMutableRawBufferPointer(rebasing: bytes[0..<wanted]), at: offset)
                } catch {
                    failure = error
                    return 0
                }
            }
            if let failure { throw failure }
            if count == 0 { return }
            if !buffer.withUnsafeBytes({ isZero(UnsafeRawBufferPointer(rebasing: $0[0..<count])) }) {
                try body(offset, Bytes(Array(buffer[0..<count])))
            }
            offset += UInt64(count)
        }
    }
}

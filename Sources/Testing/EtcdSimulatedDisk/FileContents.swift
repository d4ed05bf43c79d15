// The sparse contents of a simulated file: a preallocated segment of 64 MB needs no memory until it is written.
//
// Invariant: bytes of a stored block at or beyond `size` are zero, so that growing needs no clean-up.

import Glibc

extension UnsafeMutableRawBufferPointer {
    /// Without optimisation, `initializeMemory` makes a call for each byte, and files have megabytes of zeros.
    func fill(with byte: UInt8) {
        // SAFETY: the address and the count are those of this buffer.
        if let baseAddress { memset(baseAddress, Int32(byte), count) }
    }
}

/// A file's bytes in copy-on-write blocks: the durable and the visible state share equal blocks.
struct FileContents: Sendable {
    static let blockSize = 4096
    static let sectorSize = 512

    private(set) var size = 0
    private var blocks: [Int: [UInt8]] = [:]

    /// Reads from `offset` until `buffer` is full or the file ends, and returns the number of bytes.
    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) -> Int {
        let count = max(0, min(buffer.count, size - offset))
        var done = 0
        while done < count {
            let block = (offset + done) / Self.blockSize
            let within = (offset + done) % Self.blockSize
            let length = min(Self.blockSize - within, count - done)
            let target = UnsafeMutableRawBufferPointer(rebasing: buffer[done..<done + length])
            if let bytes = blocks[block] {
                bytes.withUnsafeBytes {
                    target.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[within..<within + length]))
                }
            } else {
                target.fill(with: 0)
            }
            done += length
        }
        return count
    }

    /// Writes `source` at `offset`. The file grows if necessary.
    mutating func write(_ source: UnsafeRawBufferPointer, at offset: Int) {
        var done = 0
        while done < source.count {
            let block = (offset + done) / Self.blockSize
            let within = (offset + done) % Self.blockSize
            let length = min(Self.blockSize - within, source.count - done)
            let piece = UnsafeRawBufferPointer(rebasing: source[done..<done + length])
            blocks[block, default: [UInt8](repeating: 0, count: Self.blockSize)].withUnsafeMutableBytes {
                UnsafeMutableRawBufferPointer(rebasing: $0[within..<within + length]).copyMemory(from: piece)
            }
            done += length
        }
        size = max(size, offset + source.count)
    }

    mutating func resize(to newSize: Int) {
        if newSize < size {
            let firstGone = (newSize + Self.blockSize - 1) / Self.blockSize
            blocks = blocks.filter { $0.key < firstGone }
            let within = newSize % Self.blockSize
            if within != 0, blocks[newSize / Self.blockSize] != nil {
                blocks[newSize / Self.blockSize]?.replaceSubrange(
                    within..<Self.blockSize,
                    with: repeatElement(0, count: Self.blockSize - within)
                )
            }
        }
        size = newSize
    }

    /// The sectors with stored bytes from `offset` on, which a truncation to `offset` changes.
    func storedSectors(from offset: Int) -> [Int] {
        let perBlock = Self.blockSize / Self.sectorSize
        let first = offset / Self.sectorSize
        let last = (size + Self.sectorSize - 1) / Self.sectorSize
        return blocks.keys.flatMap { ($0 * perBlock)..<(($0 + 1) * perBlock) }.filter { $0 >= first && $0 < last }
    }

    /// The 512 bytes of a sector, with zeros beyond the end of the file.
    func sector(_ index: Int) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Self.sectorSize)
        _ = bytes.withUnsafeMutableBytes { read(into: $0, at: index * Self.sectorSize) }
        return bytes
    }

    /// Replaces a sector, but only up to the end of the file: the file never grows.
    mutating func setSector(_ index: Int, _ bytes: [UInt8]) {
        let count = min(Self.sectorSize, size - index * Self.sectorSize)
        guard count > 0 else { return }
        bytes.withUnsafeBytes { write(UnsafeRawBufferPointer(rebasing: $0[0..<count]), at: index * Self.sectorSize) }
    }

    /// Copies a whole block from another state of the file, which must have the same size.
    mutating func takeBlock(_ block: Int, from other: FileContents) {
        blocks[block] = other.blocks[block]
    }
}

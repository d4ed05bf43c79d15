// Tests that a sequential writer stores data completely, in pieces of any size and on any file system.

import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Foundation
import Testing

@Suite struct SequentialWriterTests {
    @Test(arguments: [[], [1], [4096], [1 << 20], [(1 << 20) - 1, 2, 1 << 20], [7, 3_000_000, 4095, 5_000_001, 1]])
    func storesAllPieces(sizes: [Int]) throws {
        for setup in try TestFileSystem.both() {
            let file = try setup.fileSystem.open(setup.root + "/long", .createOrTruncate)
            var writer = SequentialWriter(file)
            var expected: [UInt8] = []
            for (number, size) in sizes.enumerated() {
                let piece = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ number) }
                try writer.append(Bytes(piece))
                expected += piece
                #expect(writer.sizeBytes == UInt64(expected.count))
            }
            try writer.finish()
            #expect(try setup.fileSystem.contents(of: setup.root + "/long").array == expected)
            // After `finish` the file accepts normal writes again.
            try file.write("tail", at: UInt64(expected.count))
            #expect(try file.size() == UInt64(expected.count) + 4)
            if let disk = setup.fileSystem as? SimulatedDisk {
                try disk.syncDirectory(setup.root)
                try disk.syncDirectory(".")
                let survivor = try disk.possibleCrash(seed: 3).contents(of: setup.root + "/long")
                #expect(survivor.array.prefix(expected.count) == expected[...])
            }
            try setup.fileSystem.removeTree(setup.root)
        }
    }

    @Test("direct writes are not supported, or are accepted and then refused")
    func missingDirectWrites() throws {
        for refuses in [false, true] {
            let file = FileWithoutDirectWrites(acceptsFlag: refuses)
            var writer = SequentialWriter(file)
            try writer.append(Bytes([UInt8](repeating: 5, count: 9 << 20)))
            try writer.append("end")
            try writer.finish()
            #expect(file.contents.count == (9 << 20) + 3)
            // After 4 MiB, after 8 MiB, and at the end.
            #expect(file.syncs == 3)
        }
    }
}

/// A file without direct writes. With `acceptsFlag` it accepts the request for them, but then refuses to write.
private final class FileWithoutDirectWrites: File, @unchecked Sendable {
    // SAFETY of @unchecked Sendable: only one thread of one test uses it.
    let path = "file"
    let acceptsFlag: Bool
    var isDirect = false
    var contents: [UInt8] = []
    var syncs = 0

    init(acceptsFlag: Bool) { self.acceptsFlag = acceptsFlag }

    func bypassCache(_ bypasses: Bool) -> Bool {
        isDirect = bypasses && acceptsFlag
        return isDirect
    }

    func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
        if isDirect { throw FileError(operation: "write", path: path, number: 22, reason: "invalid argument") }
        #expect(Int(offset) == contents.count)
        contents += buffer
    }

    func identity() throws(FileError) -> FileIdentity { FileIdentity(device: 0, inode: 1) }
    func synchronizeData() throws(FileError) { syncs += 1 }
    func write(_ pieces: [Bytes], at offset: UInt64) throws(FileError) {}
    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int { 0 }
    func size() throws(FileError) -> UInt64 { UInt64(contents.count) }
    func truncate(to size: UInt64) throws(FileError) {}
    func preallocate(to size: UInt64) throws(FileError) {}
    func tryLock() throws(FileError) -> Bool { true }
    func unlock() throws(FileError) {}
    func map(length: Int) throws(FileError) -> MappedRegion {
        throw FileError(operation: "mmap", path: path, number: 22, reason: "invalid argument")
    }
    func close() {}
}

// Tests the `FileSystem` protocol with the operating system and with the simulated disk.

import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Foundation
import Testing

/// A file system with an empty directory for tests.
struct TestFileSystem: CustomTestStringConvertible {
    var name: String
    var fileSystem: any FileSystem
    var root: String
    var testDescription: String { name }

    static func both() throws -> [TestFileSystem] {
        let simulated = SimulatedDisk(seed: 1)
        try simulated.createDirectory("root", mode: 0o700)
        let real = FileManager.default.temporaryDirectory.appendingPathComponent("fileio-\(UUID().uuidString)").path
        try POSIXFileSystem().createDirectory(real, mode: 0o700)
        return [
            TestFileSystem(name: "simulated", fileSystem: simulated, root: "root"),
            TestFileSystem(name: "POSIX", fileSystem: POSIXFileSystem(), root: real),
        ]
    }
}

@Suite struct FileSystemTests {
    private func onBoth(_ body: (any FileSystem, String) throws -> Void) throws {
        for setup in try TestFileSystem.both() {
            try body(setup.fileSystem, setup.root)
            try setup.fileSystem.removeTree(setup.root)
            #expect(try !setup.fileSystem.exists(setup.root))
        }
    }

    @Test func writesSmallAndLargePiecesInOrder() throws {
        let sizes = [0, 3, 2 << 20, 0, 5, 600_000, 600_000, 7, 1 << 20]
        let pieces = sizes.enumerated().map { [UInt8](repeating: UInt8($0.offset), count: $0.element) }
        try onBoth { disk, root in
            let file = try disk.open(root + "/file", .createNew)
            defer { file.close() }
            try file.write(pieces.map { Bytes($0) }, at: 9)
            #expect(try file.read(count: 8 << 20, at: 9) == pieces.flatMap(\.self))
        }
    }

    @Test func readsWhatWasWritten() throws {
        try onBoth { disk, root in
            let file = try disk.open(root + "/file", .createNew)
            try file.write("hello", at: 4090)
            try file.write([" ", "wor", "ld"], at: 4095)
            try file.synchronizeData()
            #expect(try file.size() == 4101)
            #expect(try file.read(count: 100, at: 4090) == Array("hello world".utf8))
            #expect(try file.read(count: 2, at: 0) == [0, 0])
            #expect(try file.read(count: 2, at: 5000) == [])
            file.close()
            file.close()
            #expect(try disk.contents(of: root + "/file").count == 4101)
            #expect(throws: FileError.self) { try file.size() }
        }
    }

    @Test func optionsOfOpening() throws {
        try onBoth { disk, root in
            let path = root + "/file"
            let missing = #expect(throws: FileError.self) { try disk.open(path, .read) }
            #expect(missing?.description == "open \(path): no such file or directory")
            #expect(missing?.number == 2)
            let file = try disk.open(path, OpenOptions(write: true, create: true, exclusive: true, mode: 0o640))
            try file.write("text", at: 0)
            let taken = #expect(throws: FileError.self) { try disk.open(path, .createNew) }
            #expect(taken?.description == "open \(path): file exists")
            #expect(try disk.open(path, .createOrOpen).size() == 4)
            let reading = try disk.open(path, .read)
            #expect(throws: FileError.self) { try reading.write("x", at: 0) }
            let identity = try disk.open(path, .read).identity()
            #expect(try disk.status(path) == FileStatus(isDirectory: false, sizeBytes: 4, mode: 0o640, identity: identity))
            #expect(try disk.open(path, .createOrTruncate).size() == 0)
            let directory = #expect(throws: FileError.self) { try disk.open(root, .readWrite) }
            #expect(directory?.reason == "is a directory")
        }
    }

    @Test("zeroes fill exactly their part, whatever the size of their pieces", arguments: [1, 4096, 9000, 100_000])
    func zeroes(size: Int) throws {
        try onBoth { disk, root in
            // The simulated disk has no blocks to prepare.
            guard disk is POSIXFileSystem else { return }
            let file = try disk.open(root + "/file", .createNew)
            try file.write(Bytes([UInt8](repeating: 1, count: 30_000)), at: 0)
            try file.writeZeroes(from: 100, to: 29_000, forWritesOf: size)
            #expect(try file.read(count: 40_000, at: 0).elementsEqual((0..<30_000).map { (100..<29_000).contains($0) ? 0 : 1 }))
        }
    }

    @Test func sizes() throws {
        try onBoth { disk, root in
            let file = try disk.open(root + "/file", .createNew)
            try file.preallocate(to: 10_000)
            #expect(try file.size() == 10_000)
            try file.preallocate(to: 100)
            try file.writeZeroes(from: 100, to: 5000, forWritesOf: 1)
            #expect(try file.size() == 10_000)
            #expect(try file.read(count: 10_000, at: 0).allSatisfy { $0 == 0 })
            try file.write("abc", at: 0)
            try file.truncate(to: 2)
            try file.truncate(to: 4)
            #expect(try file.read(count: 10, at: 0) == [0x61, 0x62, 0, 0])
        }
    }

    @Test("the time of the last change stays the same while a file is only read, closed and opened")
    func modificationTimes() throws {
        try onBoth { disk, root in
            let file = try disk.open(root + "/file", .createNew)
            try file.write("abc", at: 0)
            let time = try file.modificationTime()
            #expect(time > 0)
            _ = try file.read(count: 3, at: 0)
            file.close()
            #expect(try disk.open(root + "/file", .createOrOpen).modificationTime() == time)
        }
    }

    @Test("a file is lost when a copy takes its place, even one with the same time")
    func replacement() throws {
        try onBoth { disk, root in
            let files = try ["/file", "/copy"].map { try disk.open(root + $0, .createNew) }
            for file in files {
                try file.write("abc", at: 0)
                guard disk is POSIXFileSystem else { continue }
                try FileManager.default.setAttributes([.modificationDate: Date(timeIntervalSince1970: 1)], ofItemAtPath: file.path)
            }
            #expect(!disk.hasLost(files[0], at: root + "/file", sizeMin: 3))
            try disk.rename(root + "/copy", to: root + "/file")
            #expect(disk.hasLost(files[0], at: root + "/file", sizeMin: 3))
            #expect(!disk.hasLost(files[1], at: root + "/file", sizeMin: 3))
        }
    }

    @Test func directories() throws {
        try onBoth { disk, root in
            try disk.createDirectory(root + "/a/b/c", mode: 0o700)
            try disk.createDirectory(root + "/a/b", mode: 0o700)
            #expect(try disk.status(root + "/a/b")?.isDirectory == true)
            #expect(try disk.status(root + "/a/b")?.mode == 0o700)
            for name in ["two", "one", "three"] { try disk.open(root + "/a/" + name, .createNew).close() }
            #expect(try disk.list(root + "/a") == ["b", "one", "three", "two"])
            #expect(throws: FileError.self) { try disk.remove(root + "/a/b") }
            #expect(throws: FileError.self) { try disk.createDirectory(root + "/a/one", mode: 0o700) }
            #expect(throws: FileError.self) { try disk.list(root + "/nowhere") }
            #expect(try disk.status(root + "/a/one/below") == nil)
            try disk.syncDirectory(root + "/a")
            try disk.removeTree(root + "/a")
            try disk.removeTree(root + "/a")
            #expect(try disk.list(root) == [])
        }
    }

    @Test func renamingReplaces() throws {
        try onBoth { disk, root in
            for name in ["old", "new"] {
                let file = try disk.open(root + "/" + name, .createNew)
                try file.write(Bytes(name), at: 0)
                file.close()
            }
            try disk.rename(root + "/new", to: root + "/old")
            #expect(try disk.list(root) == ["old"])
            #expect(try disk.contents(of: root + "/old") == "new")
            let missing = #expect(throws: FileError.self) { try disk.rename(root + "/new", to: root + "/old") }
            #expect(missing?.number == 2)
            #expect(missing?.operation == "rename")

            try disk.createDirectory(root + "/dir.tmp", mode: 0o700)
            try disk.rename(root + "/old", to: root + "/dir.tmp/file")
            try disk.rename(root + "/dir.tmp", to: root + "/dir")
            #expect(try disk.list(root + "/dir") == ["file"])
            try disk.createDirectory(root + "/other", mode: 0o700)
            #expect(throws: FileError.self) { try disk.rename(root + "/other", to: root + "/dir") }
        }
    }

    @Test func locks() throws {
        try onBoth { disk, root in
            let first = try disk.open(root + "/file", .createNew)
            let second = try disk.open(root + "/file", .readWrite)
            #expect(try first.tryLock())
            #expect(try !second.tryLock())
            try first.unlock()
            #expect(try second.tryLock())
            second.close()
            // The lock is free again.
            try first.lock()
            // A renamed file stays locked.
            try disk.rename(root + "/file", to: root + "/renamed")
            #expect(try !disk.open(root + "/renamed", .readWrite).tryLock())
        }
    }

    @Test func mappings() throws {
        try onBoth { disk, root in
            let file = try disk.open(root + "/file", .createNew)
            try file.write("mapped", at: 0)
            try file.truncate(to: 4096)
            let region = try file.map(length: 1 << 16)
            #expect(Array(region.bytes[0..<6]) == Array("mapped".utf8))
            try file.write("later", at: 4000)
            #expect(Array(region.bytes[4000..<4005]) == Array("later".utf8))
            try file.truncate(to: 8192)
            try file.write("grown", at: 8000)
            #expect(Array(region.bytes[8000..<8005]) == Array("grown".utf8))
            region.dropResidentPages(0..<8192)
            #expect(Array(region.bytes[4000..<4005]) == Array("later".utf8))
            file.close()
            #expect(region.bytes[0] == UInt8(ascii: "m"))
        }
    }

    @Test func parents() {
        #expect(parentDirectory(of: "a/b/c") == "a/b")
        #expect(parentDirectory(of: "/a") == "/")
        #expect(parentDirectory(of: "a") == ".")
    }
}

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMVCC
import EtcdSimulatedDisk
import Testing

@testable import EtcdReplica

@Suite("Damaged key index files")
struct KeyIndexReaderTests {
    /// A file with some keys, written by a running member.
    private static func writtenFile() throws -> SimulatedDisk {
        let disk = SimulatedDisk(seed: 1)
        let committer = try Committer(path: "db", fileSystem: disk)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        store.begin()
        for number in 0..<20 { store.put(Bytes("key-\(number)"), value: "v", lease: 0, to: &backend) }
        _ = store.end()
        let lastRequest = RequestMark(index: 299, checksum: 7)
        let index = store.indexSnapshot
        let checkpoint = KeyIndexCheckpoint(first: FirstBlock(applied: 300, term: 2, lastRequest: lastRequest)) { index.encode(write: $0) }
        try KeyIndexFile(disk, path: "d").write(checkpoint, pause: {})
        return disk.copy()
    }

    /// The number of blocks after the first one that can be read; nil if that is damaged.
    private static func blocks(_ disk: SimulatedDisk) -> Int? {
        guard let reader = KeyIndexFile(disk, path: "d").open() else { return nil }
        guard let file = try? disk.open("d", .read) else { return nil }
        var (count, position) = (-1, BlockPosition())
        while position.offset < reader.end.offset, position.read(file, isJournal: false) != nil { count += 1 }
        return count
    }

    @Test("each changed bit and each missing byte is noticed")
    func damage() throws {
        let disk = try Self.writtenFile()
        #expect(Self.blocks(disk) == 2)
        let size = try #require(try disk.status("d")).sizeBytes
        for offset in 0..<size {
            let changed = disk.copy()
            #expect(changed.flipBit(of: "d", at: offset, bit: Int(offset % 8)))
            #expect(Self.blocks(changed) ?? 0 < 2, "byte \(offset) of \(size)")
            let cut = disk.copy()
            try cut.open("d", .readWrite).truncate(to: offset)
            #expect(Self.blocks(cut) ?? 0 < 2, "\(offset) bytes of \(size)")
        }
    }
}

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

/// The effect of a compaction on the database file.
@Suite("Compaction and the database file")
struct CompactionTests {
    private static func options() -> DatabaseOptions {
        var options = DatabaseOptions()
        options.reservedMapBytes = 1 << 25
        return options
    }

    @Test("a compaction hardly enlarges the file, and its free space is known when it is done")
    func size() throws {
        var random = SeededRandom(seed: 1)
        let disk = SimulatedDisk(seed: 1)
        var committer = try Committer(path: "db", fileSystem: disk, options: Self.options())
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        func commit(_ backend: inout Backend, _ committer: inout Committer) throws {
            guard let batch = backend.seal() else { return }
            let result = try committer.commit([batch])
            backend.committed(through: result.through, reader: result.reader)
        }
        let value = Bytes([UInt8](repeating: 7, count: 200))
        for number in 0..<20_000 {
            store.begin()
            store.put(Bytes("key-\(Int.random(in: 0..<2000, using: &random))"), value: value, lease: 0, to: &backend)
            _ = store.end()
            if number % 2000 == 1999 { try commit(&backend, &committer) }
        }
        let before = committer.statistics

        let last = store.currentRevision
        try store.compact(last, in: &backend)
        while store.isCompacting {
            _ = store.compactionSlice(KeyIndex.Slice(keys: 200, rows: 1000), removing: 1000, in: &backend)
            try commit(&backend, &committer)
        }
        let after = committer.statistics
        #expect(after.sizeBytes <= before.sizeBytes * 103 / 100, "\(before.sizeBytes) → \(after.sizeBytes) bytes")
        // Reopening the file without another write must find the same free space.
        committer.close()
        let reopened = try Database.open("db", fileSystem: disk, options: Self.options())
        #expect(after.sizeInUseBytes == reopened.statistics.sizeInUseBytes)
        #expect(after.sizeInUseBytes < before.sizeInUseBytes / 3)
    }

    @Test("a slice removes as many more rows as were written since the last one, unless the operator has set a limit")
    func pace() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1), options: Self.options())
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var removed: [UInt64] = []
        for (written, limit) in [(3500, nil), (300, nil), (0, nil), (300, 10)] as [(Int, Int?)] {
            store.begin()
            for _ in 0..<written { store.put("key", value: "v", lease: 0, to: &backend) }
            _ = store.end()
            if removed.isEmpty { try store.compact(2, in: &backend) }
            _ = store.compactionSlice(in: &backend, rowsMax: limit)
            removed.append(store.compactedRows)
        }
        #expect(removed == [1000, 2300, 3300, 3310])
    }

    @Test("rows that have left the key index count as memory until they have left the file")
    func memory() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1), options: Self.options())
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        store.begin()
        for _ in 0..<3000 { store.put("key", value: "v", lease: 0, to: &backend) }
        _ = store.end()
        try store.compact(2, in: &backend)
        repeat { _ = store.compactionSlice(in: &backend, rowsMax: 10) } while store.isCompactingIndex
        let (bytes, rows) = (store.indexBytes, 2999 - Int(store.compactedRows))
        while store.isCompacting { _ = store.compactionSlice(in: &backend, rowsMax: 1000) }
        let freed = bytes - store.indexBytes
        #expect(rows > 2000)
        #expect(freed >= rows * MemoryLayout<RevisionMark>.stride)
    }

    @Test("dropped rows are returned in the order of their revisions, even if more are added meanwhile")
    func order() {
        var random = SeededRandom(seed: 2)
        var rows = DroppedRows()
        func add(_ range: ClosedRange<Int64>) {
            for main in range.shuffled(using: &random) {
                rows.append(RevisionMark(Revision(main: main), isTombstone: main % 7 == 0))
            }
        }
        add(1...13_000)
        var taken = rows.take(1000).map(\.main)
        #expect(taken == Array(1...1000))
        add(13_001...14_000)
        while !rows.isEmpty { taken += rows.take(300).map(\.main) }
        #expect(taken == Array(1...14_000))
        taken = rows.take(5).map(\.main)
        #expect(taken == [])
    }
}

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMessages
import Foundation
import Glibc
import Testing

@testable import EtcdMVCC

/// Counts the major page faults, for which a thread must wait, on a real file of which nothing is in memory. A wait for a
/// requested page counts, too, so there can be one for each request to the disk. Without requests, there is one for each leaf or more.
@Suite("A store that is not in memory")
struct ColdStoreTests {
    private static let keys = 400

    private static func waits(_ body: () throws -> Void) throws -> Int {
        func count() throws -> Int {
            let text = try String(contentsOfFile: "/proc/thread-self/stat", encoding: .utf8)
            let fields = try #require(text.split(separator: ")").last).split(separator: " ")
            return try #require(Int(fields[9]))
        }
        let before = try count()
        try body()
        return try count() - before
    }

    /// Each key has two revisions, in an order that is not that of the keys.
    private static func withColdStore(valueBytes: Int, _ body: (inout Store, inout Backend, inout Committer) throws -> Void) throws {
        let disk = POSIXFileSystem()
        let directory = "/tmp/swift-etcd-cold-\(UUID().uuidString)"
        try disk.createDirectory(directory, mode: 0o700)
        defer { try? disk.removeTree(directory) }
        var committer = try Committer(path: directory + "/db", fileSystem: disk)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for number in 0..<2 * keys {
            store.begin()
            store.put(Bytes("key-\(number * 97 % keys)"), value: Bytes([UInt8](repeating: 7, count: valueBytes)), lease: 0, to: &backend)
            _ = store.end()
        }
        let batch = backend.seal()
        let result = try committer.commit([try #require(batch)])
        backend.committed(through: result.through, reader: result.reader)
        result.reader.dropResidentPages()
        let descriptor = open(directory + "/db", O_RDONLY)
        _ = posix_fadvise(descriptor, 0, 0, Int32(POSIX_FADV_DONTNEED))
        _ = close(descriptor)
        result.reader.forgetResidentPages()
        try body(&store, &backend, &committer)
        committer.close()
    }

    @Test("a list waits for few of its values", arguments: [1500, 15_000], [false, true])
    func list(valueBytes: Int, isFiltered: Bool) throws {
        try Self.withColdStore(valueBytes: valueBytes) { store, backend, _ in
            var request = RangeRequest(key: "key-", rangeEnd: "key.")
            if isFiltered { request.minModRevision = 1 }
            let view = store.currentView(backend)
            var pairs = 0
            let waits = try Self.waits { pairs = try view.range(request).pairCount }
            #expect(waits < Self.keys / 4)
            #expect(pairs == Self.keys)
        }
    }

    @Test("so does a stream of an old revision, for which the index knows no sizes")
    func stream() throws {
        try Self.withColdStore(valueBytes: 15_000) { store, backend, _ in
            let view = store.currentView(backend)
            var request = RangeRequest(key: "key-", rangeEnd: "key.")
            request.revision = Int64(Self.keys) + 1
            var streamer = try RangeStreamer(request, on: view, targetSize: 1 << 20)
            var pairs = 0
            let waits = try Self.waits { while !streamer.isFinished { pairs += try streamer.next(on: view).pairCount } }
            #expect(waits < Self.keys / 4)
            #expect(pairs == Self.keys)
        }
    }

    @Test("one large value comes from the disk in one piece")
    func value() throws {
        try Self.withColdStore(valueBytes: 60_000) { store, backend, _ in
            let view = store.currentView(backend)
            var pair: Bytes?
            let waits = try Self.waits { pair = try view.pair("key-7") }
            #expect(waits < 8)
            #expect(try #require(pair).count > 60_000)
        }
    }

    @Test("the commit of a compaction waits for few of its rows", arguments: [1500, 15_000])
    func compaction(valueBytes: Int) throws {
        try Self.withColdStore(valueBytes: valueBytes) { store, backend, committer in
            try store.compact(store.currentRevision, in: &backend)
            _ = store.compactionSlice(in: &backend)
            #expect(store.compactedRows == UInt64(Self.keys))
            let batch = backend.seal()
            let waits = try Self.waits { _ = try committer.commit([try #require(batch)]) }
            #expect(waits < Self.keys / 4)
        }
    }
}

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("The memory of a compaction")
struct CompactionMemoryTests {
    private struct Member: ~Copyable {
        var store = Store()
        var backend: Backend

        init() throws {
            var options = DatabaseOptions()
            options.reservedMapBytes = 1 << 25
            backend = try Backend(reader: Committer(path: "db", fileSystem: SimulatedDisk(seed: 1), options: options).beginRead())
        }

        var view: StoreView { store.currentView(backend) }
        var heldBytes: Int { store.removal?.rows.memoryBytes ?? 0 }

        mutating func put(_ numbers: Range<Int>) {
            store.begin()
            for number in numbers { store.put(Bytes("key-\(number)"), value: "", lease: 0, to: &backend) }
            _ = store.end()
        }

        mutating func deleteAll() {
            store.begin()
            _ = store.deleteRange(KeyRange(key: [0], end: [0]), in: &backend)
            _ = store.end()
        }

        mutating func compact() throws {
            put(-1..<0)
            let revision = store.currentRevision
            try store.compact(revision, in: &backend)
        }

        mutating func slice(bytesMax: Int? = nil) -> Int64? { store.compactionSlice(in: &backend, bytesMax: bytesMax) }
    }

    @Test(
        "few rows are held at once, and they leave the file in its order",
        arguments: [(keys: 10, revisions: 1200), (keys: 750, revisions: 15), (keys: 6000, revisions: 1)])
    func ranges(keys: Int, revisions: Int) throws {
        var member = try Member()
        for _ in 0..<revisions { member.put(0..<keys) }
        member.deleteAll()
        try member.compact()
        let bytesMax = 1000 * DroppedRows.bytesPerRow
        var (removed, last): ([RevisionMark], Int64?) = ([], nil)
        while last == nil {
            // Nothing leaves the file, so that all rows of the range can be seen.
            last = member.store.compactionSlice(in: &member.backend, before: Revision(main: 0), bytesMax: bytesMax)
            try #require(member.heldBytes < bytesMax * 3 / 2)
            guard !member.store.isCompactingIndex, var rows = member.store.removal?.rows else { continue }
            removed += rows.take(.max)
            while last == nil, !member.store.isCompactingIndex { last = member.slice(bytesMax: bytesMax) }
        }
        #expect(removed.count == keys * (revisions + 1) && member.store.compactedRows == removed.count)
        #expect(zip(removed, removed.dropFirst()).allSatisfy { $0.revision < $1.revision })
        #expect(member.store.index.count == 1)
    }

    @Test("compactions that come faster than a pass over the index still remove rows", arguments: [nil, 20_000] as [Int?])
    func frequent(bytesMax: Int?) throws {
        var member = try Member()
        for _ in 0..<2 { member.put(0..<Store.keysPerSlice * 3 / 2) }
        for _ in 0..<8 {
            try member.compact()
            _ = member.slice(bytesMax: bytesMax)
        }
        #expect(member.store.compactedRows > 0)
        var last: Int64?
        while last == nil { last = member.slice(bytesMax: bytesMax) }
        #expect(last == member.store.compactRevision && member.store.compactedRows == Store.keysPerSlice * 3 / 2 + 7)
    }

    @Test("old revisions that only a view keeps count until it is gone, also if their leaves were replaced before")
    func oldView() throws {
        var member = try Member()
        for _ in 0..<1000 { member.put(0..<10) }
        var view: StoreView? = member.view
        try member.compact()
        while member.store.isCompacting {
            let newer = member.view
            _ = member.slice()
            withExtendedLifetime(newer) {}
        }
        #expect(member.store.retiredBytes > 10 * 999 * MemoryLayout<RevisionMark>.stride && view?.contains("key-0") == true)
        view = nil
        let hasViews = member.store.hasViews()
        #expect(member.store.retiredBytes == 0 && !hasViews)
    }

    @Test("a list that a put has copied counts once, until its view is gone")
    func copiedByPuts() throws {
        var member = try Member()
        for _ in 0..<500 { member.put(0..<10) }
        var view: StoreView? = member.view
        for _ in 0..<20 {
            let newer = member.view
            member.put(0..<10)
            withExtendedLifetime(newer) {}
        }
        let lists = 10 * 499 * MemoryLayout<RevisionMark>.stride
        #expect((lists..<lists * 5 / 4).contains(member.store.retiredBytes) && view?.contains("key-0") == true)
        view = nil
        #expect(member.store.retiredBytes == 0)
    }

    @Test("a slice that drops little of each long history copies few of them")
    func copies() {
        var index = KeyIndex()
        let marks = (2..<1000).map { RevisionMark(Revision(main: $0), isTombstone: false) }
        let latest = RevisionMark(Revision(main: 1000), isTombstone: false)
        let history = KeyHistory(older: marks, latest: latest, createRevision: 2, version: 999, hasLease: false)
        for number in 0..<100 { index.update(Bytes("key-\(number)")) { $0 = history } }
        _ = index.compact(from: nil, at: 3, .init(keys: 100, rows: 100)) { _ in }
        #expect((1..<10 * RevisionList.chunkBytes).contains(index.replacedListBytes))
    }
}

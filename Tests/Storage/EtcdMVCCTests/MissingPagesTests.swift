import EtcdBackend
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Views that do not wait for the disk")
struct MissingPagesTests {
    /// A store whose rows are all in the file, none of which is in memory.
    private static func view() throws -> StoreView {
        let disk = SimulatedDisk(seed: 1)
        var committer = try Committer(path: "db", fileSystem: disk)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for number in 0..<40 {
            store.begin()
            store.put(Bytes("k\(number % 20 + 10)"), value: "v", lease: 0, to: &backend)
            _ = store.end()
        }
        let batch = backend.seal()
        let result = try committer.commit([try #require(batch)])
        backend.committed(through: result.through, reader: result.reader)
        disk.reportMissingPages(percent: 100)
        return store.currentView(backend)
    }

    @Test("the size of current rows is known without the disk, and takes no memory")
    func sizes() throws {
        var view = try Self.view()
        var cost = ReadCost()
        // At revision 21, each key has its first row, which is as large as its second.
        let (current, older) = (RangeRequest(key: "k", rangeEnd: "l"), RangeRequest(key: "k", rangeEnd: "l", revision: 21))
        let expected = try view.size(of: older, cost: &cost)
        view.waitsForDisk = false
        #expect(try view.size(of: current, cost: &cost) == expected)
        #expect(throws: MVCCError.notInMemory) { try view.size(of: older, cost: &cost) }
        #expect(MemoryLayout<KeyHistory>.size == 32 + MemoryLayout<RevisionList>.size)
    }

    @Test("reads of rows say that they need the disk, and succeed if they may wait for it")
    func rows() throws {
        let reads: [(String, (StoreView) throws(MVCCError) -> Bool)] = [
            ("one key", { (view) throws(MVCCError) in try view.range(RangeRequest(key: "k10")).pairCount == 1 }),
            ("a range", { (view) throws(MVCCError) in try view.range(RangeRequest(key: "k", rangeEnd: "l")).pairCount == 20 }),
            (
                "a sorted range",
                { (view) throws(MVCCError) in
                    try view.range(RangeRequest(key: "k", rangeEnd: "l", sortOrder: .descend, sortTarget: .mod)).pairCount == 20
                }
            ),
            (
                "a comparison",
                { (view) throws(MVCCError) in
                    var cost = ReadCost.small
                    return try view.holds(Compare(result: .equal, target: .value, key: "k10", targetUnion: .value("v")), cost: &cost)
                }
            ),
            ("a previous pair", { (view) throws(MVCCError) in try view.pair("k10", before: 20) != nil }),
            (
                "the history",
                { (view) throws(MVCCError) in
                    let request = HistoryRequest(
                        range: KeyRange(key: "k10"), from: 2, wantsPrevious: true, skipsPuts: false, skipsDeletes: false)
                    return try view.history([request])[0].ends.count == 2
                }
            ),
        ]
        var view = try Self.view()
        for (name, read) in reads {
            view.waitsForDisk = false
            #expect(throws: MVCCError.notInMemory, "\(name)") { try read(view) }
            view.waitsForDisk = true
            #expect(try read(view), "\(name)")
        }
    }

    @Test("the index answers without the disk")
    func index() throws {
        var view = try Self.view()
        view.waitsForDisk = false
        #expect(try view.range(RangeRequest(key: "k", rangeEnd: "l", keysOnly: true)).pairCount == 20)
        let count = try RangeResponse(decoding: try view.range(RangeRequest(key: "k", rangeEnd: "l", countOnly: true)).body).count
        #expect(count == 20)
        #expect(try view.range(RangeRequest(key: "missing")).pairCount == 0)
    }
}

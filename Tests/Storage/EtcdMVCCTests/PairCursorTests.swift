import EtcdBackend
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Ranges of many keys in their order")
struct PairCursorTests {
    private static func key(_ number: Int) -> Bytes { number == 0 ? [0] : Bytes("k\(10_000 + number)") }

    /// Key `n` is created at revision `n + 2`. Every third one is deleted later, so that only its row knows that.
    @Test("every form is right across batches and pieces", arguments: [false, true], [false, true])
    func forms(keysOnly: Bool, isDescending: Bool) throws {
        var backend = try Backend(reader: Committer(path: "db", fileSystem: SimulatedDisk(seed: 1)).beginRead())
        var store = Store()
        for number in 0..<2500 {
            store.begin()
            store.put(Self.key(number), value: "v", lease: 0, to: &backend)
            _ = store.end()
        }
        store.begin()
        for number in stride(from: 1, to: 2500, by: 3) { _ = store.deleteRange(KeyRange(key: Self.key(number)), in: &backend) }
        _ = store.end()
        let view = store.currentView(backend)
        for (limit, first) in [(0, 0), (1023, 0), (1024, 0), (2499, 0), (2500, 0), (1, 2000), (500, 2000), (1024, 1100), (0, 1100)] {
            var request = RangeRequest(key: [0], rangeEnd: [0], limit: Int64(limit), revision: 2501, keysOnly: keysOnly)
            (request.sortOrder, request.minCreateRevision) = (isDescending ? .descend : .none, first == 0 ? 0 : Int64(first + 2))
            let all = isDescending ? Array((first..<2500).reversed()) : Array(first..<2500)
            let pairs = all.prefix(limit == 0 ? .max : limit).map { number in
                let revision = Int64(number + 2)
                return KeyValue(
                    key: Self.key(number), createRevision: revision, modRevision: revision, version: 1, value: keysOnly ? "" : "v")
            }
            let expected = RangeResponse(kvs: pairs.map { $0.encoded() }, more: pairs.count < all.count, count: 2500).encoded()
            #expect(try view.range(request).body == expected, "\(request)")
            var cost = ReadCost(allowance: ResponseAllowance(bytes: 100, allowsPieces: true))
            let result = try view.range(request, head: nil, cost: &cost)
            let pieces = try [result.body] + (result.rest?.pieces(on: view, bytesMax: 3000) ?? [])
            #expect(pieces.flatMap(\.array) == expected.array && pieces.allSatisfy { $0.count < 3100 }, "\(request)")
        }
    }
}

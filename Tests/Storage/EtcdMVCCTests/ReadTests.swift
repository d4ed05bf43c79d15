import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Reads, streams and hashes of a store")
struct ReadTests {
    /// Creates a store with the keys k000, k001 and so on. Each key is put twice, and every tenth is deleted afterwards.
    private static func view(keys count: Int, compactAt: Int64? = nil) throws -> (view: StoreView, model: HistoryModel) {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var model = HistoryModel()
        func name(_ number: Int) -> Bytes { Bytes("k" + String(1000 + number).dropFirst()) }
        for round in 0..<2 {
            for number in 0..<count {
                store.begin()
                let value = Bytes("value \(round)")
                store.put(name(number), value: value, lease: 5, to: &backend)
                _ = store.end()
                _ = model.apply([.put(name(number), value, 5)])
            }
        }
        for number in stride(from: 0, to: count, by: 10) {
            store.begin()
            _ = store.deleteRange(KeyRange(key: name(number)), in: &backend)
            _ = store.end()
            _ = model.apply([.delete(KeyRange(key: name(number)))])
        }
        if let compactAt {
            try store.compact(compactAt, in: &backend)
            model.compact(compactAt)
        }
        return (store.currentView(backend), model)
    }

    private static func pieces(_ request: RangeRequest, _ view: StoreView, targetSize: Int) throws -> [RangeResult] {
        var streamer = try RangeStreamer(request, on: view, targetSize: targetSize)
        var pieces: [RangeResult] = []
        while !streamer.isFinished { pieces.append(try streamer.next(on: view)) }
        return pieces
    }

    @Test("the parts of a stream equal the response to a range", arguments: [0, 1, 9, 10, 11, 95, 180, 181, 500] as [Int64])
    func streamEqualsRange(limit: Int64) throws {
        let (view, model) = try Self.view(keys: 200)
        for revision in [0, 300, 150] as [Int64] {
            for keysOnly in [false, true] {
                let request = RangeRequest(key: "k", rangeEnd: "l", limit: limit, revision: revision, keysOnly: keysOnly)
                let pieces = try Self.pieces(request, view, targetSize: 1000)
                let expected = try model.range(request)
                let responses = try pieces.map { try RangeResponse(decoding: $0.body) }
                #expect(responses.flatMap(\.kvs) == expected.kvs)
                #expect(responses.last?.count == expected.count)
                #expect(responses.last?.more == expected.more)
                #expect(responses.dropLast().allSatisfy { $0.count == 0 && !$0.more })
                // The header has the store's current revision, not the one that was read.
                #expect(pieces.last?.revision == model.current)
                #expect(responses[0].kvs.count <= 10)
                if limit == 0 { #expect(pieces.count > 3) }
            }
        }
    }

    @Test("no part with several pairs exceeds the size, at any revision and with any limit", arguments: [0, -1, 150] as [Int64])
    func sizeOfParts(limit: Int64) throws {
        let (view, _) = try Self.view(keys: 200)
        for revision in [0, 150] as [Int64] {
            for keysOnly in [false, true] {
                let request = RangeRequest(key: "k", rangeEnd: "l", limit: limit, revision: revision, keysOnly: keysOnly)
                let (pieces, whole) = (try Self.pieces(request, view, targetSize: 150), try view.range(request))
                #expect(pieces.allSatisfy { $0.body.count <= 150 } && pieces.count < whole.pairCount)
                var cost = ReadCost()
                #expect(!view.fits(request, into: whole.body.count / 2, cost: &cost))
                #expect(view.fits(request, into: whole.body.count * 6, cost: &cost))
                #expect(try Self.pieces(request, view, targetSize: 1).count == whole.pairCount)
            }
        }
    }

    @Test("a stream stays at its revision while the store changes, and ends if that revision is compacted")
    func streamAtItsRevision() throws {
        let (old, model) = try Self.view(keys: 50)
        let (newer, _) = try Self.view(keys: 60)
        var streamer = try RangeStreamer(RangeRequest(key: "k", rangeEnd: "l"), on: old, targetSize: 100)
        _ = try streamer.next(on: old)
        let second = try RangeResponse(decoding: try streamer.next(on: newer).body)
        #expect(try second.decodedKVs().allSatisfy { $0.modRevision <= model.current })
        let (compacted, _) = try Self.view(keys: 60, compactAt: model.current + 1)
        #expect(throws: MVCCError.compacted) { _ = try streamer.next(on: compacted) }
    }

    @Test("streams with a count only, a missing key, an empty range and a negative limit")
    func streamCorners() throws {
        let (view, model) = try Self.view(keys: 30)
        for request in [
            RangeRequest(key: "k", rangeEnd: "l", countOnly: true), RangeRequest(key: "nothing"), RangeRequest(key: "k005"),
            RangeRequest(key: "l", rangeEnd: "k"), RangeRequest(key: "k", rangeEnd: "l", limit: -5),
        ] {
            let responses = try Self.pieces(request, view, targetSize: 100).map { try RangeResponse(decoding: $0.body) }
            let expected = try model.range(request)
            #expect(responses.flatMap(\.kvs) == expected.kvs)
            #expect(responses.last?.count == expected.count)
        }
    }

    @Test("the size of a range matches its response, and computing it has a cost limit")
    func sizes() throws {
        let (view, _) = try Self.view(keys: 30)
        for revision in [0, 20, 45] as [Int64] {
            for request in [
                RangeRequest(key: "k001", revision: revision), RangeRequest(key: "k000", revision: revision),
                RangeRequest(key: "nothing", revision: revision),
                RangeRequest(key: "k", rangeEnd: "k005", revision: revision), RangeRequest(key: "l", rangeEnd: "m", revision: revision),
            ] {
                let response = try view.range(request)
                var cost = ReadCost(keysMax: 10)
                let size = try view.size(of: request, cost: &cost)
                #expect(size >= response.body.count - 4 && size <= response.body.count + 60, "\(request.key) at \(revision)")
                #expect((size == 0) == (try RangeResponse(decoding: response.body).count == 0))
            }
            #expect(throws: MVCCError.costExceeded) {
                var cost = ReadCost(keysMax: 10)
                _ = try view.size(of: RangeRequest(key: "k", rangeEnd: "l", revision: revision), cost: &cost)
            }
        }
        #expect(throws: MVCCError.futureRevision) {
            var cost = ReadCost()
            _ = try view.size(of: RangeRequest(key: "k", revision: 1000), cost: &cost)
        }
    }

    @Test("the store knows the size of one current pair as a view does, unless the row is very large")
    func knownSizes() throws {
        var options = DatabaseOptions()
        options.reservedMapBytes = 1 << 20
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1), options: options)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        store.begin()
        for key in ["small", "deleted", "large"] as [Bytes] { store.put(key, value: "v", lease: 0, to: &backend) }
        store.put("large", value: Bytes([UInt8](repeating: 1, count: 70_000)), lease: 0, to: &backend)
        _ = store.deleteRange(KeyRange(key: "deleted"), in: &backend)
        _ = store.end()
        var cost = ReadCost()
        let small = try store.currentView(backend).size(of: RangeRequest(key: "small"), cost: &cost)
        let requests = [
            RangeRequest(key: "small"), RangeRequest(key: "deleted"), RangeRequest(key: "missing"), RangeRequest(key: "large"),
            RangeRequest(key: "small", rangeEnd: "z"), RangeRequest(key: "small", revision: 1),
        ]
        let sizes = requests.map { store.knownSize(of: $0, cost: &cost) }
        #expect(sizes == [small, 0, 0, nil, nil, nil])
    }

    @Test("a read ends when it examines more than its cost limit allows, even if it returns little")
    func costs() throws {
        let (view, _) = try Self.view(keys: 200)
        func isWithin(_ request: RangeRequest, keys: Int = .max, bytes: Int = .max) throws -> Bool {
            var cost = ReadCost(keysMax: keys, bytesMax: bytes)
            do throws(MVCCError) {
                let response = try view.range(request, head: nil, cost: &cost)
                #expect(try view.range(request).body == response.body)
                return true
            } catch {
                #expect(error == .costExceeded)
                return false
            }
        }
        let all = RangeRequest(key: "k", rangeEnd: "l")
        var requests = [all]
        for change in [
            { $0.keysOnly = true }, { $0.sortTarget = .value }, { $0.sortOrder = .descend }, { $0.minModRevision = 1 },
            {
                $0.countOnly = true
                $0.revision = 250
            },
        ] as [(inout RangeRequest) -> Void] {
            var request = all
            change(&request)
            requests.append(request)
        }
        // These responses have at most one pair, but all keys are examined.
        requests += [SortTarget.value, .mod].map { RangeRequest(key: "k", rangeEnd: "l", limit: 1, sortOrder: .descend, sortTarget: $0) }
        requests.append(RangeRequest(key: "k", rangeEnd: "l", limit: 1, maxModRevision: 1))
        for request in requests {
            #expect(try isWithin(request, keys: 400), "\(request)")
            #expect(try !isWithin(request, keys: 199), "\(request)")
        }
        // Deleted keys count as examined, too. The first existing key is the second one in the range.
        #expect(try isWithin(RangeRequest(key: "k000", rangeEnd: "k001"), keys: 1))
        #expect(try !isWithin(RangeRequest(key: "k000", rangeEnd: "k002", limit: 1), keys: 1))
        #expect(try isWithin(all, bytes: 180 * 40) && !isWithin(all, bytes: 1000))
        // The index knows the number of keys without examining them.
        #expect(try isWithin(RangeRequest(key: "k", rangeEnd: "l", countOnly: true), keys: 0))
    }

    @Test("the size of a large sorted read is that of its response, not that of all examined rows")
    func costOfSelection() throws {
        let (view, _) = try Self.view(keys: 200)
        let request = RangeRequest(key: "k", rangeEnd: "l", limit: 1, sortOrder: .descend, sortTarget: .value)
        var cost = ReadCost()
        let response = try view.range(request, head: nil, cost: &cost)
        #expect(response.pairCount == 1 && cost.bytes == 0)
        var selection = PairSelection(request)
        for revision in 1...100 as ClosedRange<Int64> {
            let row = KeyValue(key: "key", modRevision: revision, value: "seven b").encoded()
            let isSound = row.withUnsafeBytes { selection.offer($0) }
            #expect(isSound && selection.bytes <= 20)
        }
    }

    @Test("a comparison can pause after any key")
    func comparisonInParts() throws {
        let (view, _) = try Self.view(keys: 20)
        let compares = [
            Compare(result: .greater, target: .mod, key: "k", targetUnion: .modRevision(0), rangeEnd: "l"),
            Compare(result: .notEqual, target: .value, key: "k", targetUnion: .value("none"), rangeEnd: [0]),
            Compare(result: .less, target: .create, key: "k", targetUnion: .createRevision(8), rangeEnd: "l"),
            Compare(result: .equal, target: .value, key: "x", targetUnion: .value(""), rangeEnd: "y"),
        ]
        for compare in compares {
            var cost = ReadCost()
            let whole = try view.holds(compare, cost: &cost)
            // A row that is larger than the limit counts as compared, so that every part gets further.
            for (keys, bytes) in [(1, Int.max), (3, .max), (.max, 0)] {
                var (scan, result, parts) = (CompareScan(compare), Bool?.none, 0)
                while result == nil {
                    parts += 1
                    try #require(parts < 100)
                    var cost = ReadCost(keysMax: keys, bytesMax: bytes)
                    do { result = try view.holds(&scan, cost: &cost) } catch { #expect(error == .costExceeded) }
                }
                #expect(result == whole, "\(compare)")
            }
        }
    }

    @Test("a comparison of one large value does not continue with the next key")
    func comparisonOfOneKey() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        store.begin()
        for (key, value) in [("a", "1"), ("a\0", "2")] as [(Bytes, Bytes)] { store.put(key, value: value, lease: 0, to: &backend) }
        _ = store.end()
        let view = store.currentView(backend)
        var scan = CompareScan(Compare(result: .equal, target: .value, key: "a", targetUnion: .value("1")))
        var cost = ReadCost(bytesMax: 0)
        let holds = try view.holds(&scan, cost: &cost)
        #expect(holds && cost.isExceeded)
    }

    @Test("a comparison holds if it holds for every pair in its range")
    func comparisons() throws {
        let (view, model) = try Self.view(keys: 30)
        let results: [CompareResult] = [.equal, .greater, .less, .notEqual]
        func accepts(_ result: CompareResult, _ order: Int) -> Bool {
            switch result {
            case .equal: order == 0
            case .greater: order > 0
            case .less: order < 0
            default: order != 0
            }
        }
        for range in [KeyRange(key: "k001"), KeyRange(key: "k000"), KeyRange(key: "k", end: "l"), KeyRange(key: "k003", end: "k005")] {
            let pairs = model.pairs(range, at: model.current)
            for number in [0, 1, 2, 5, 33, 34, 35] as [Int64] {
                for (target, union, stored) in [
                    (.version, .version(number), \.version), (.create, .createRevision(number), \.createRevision),
                    (.mod, .modRevision(number), \.modRevision), (.lease, .lease(number), \.lease),
                ] as [(CompareTarget, Compare.TargetUnion, KeyPath<KeyValue, Int64>)] {
                    for result in results {
                        let expected = (pairs.isEmpty ? [KeyValue()] : pairs).allSatisfy { pair in
                            let value = pair[keyPath: stored]
                            return accepts(result, value < number ? -1 : value > number ? 1 : 0)
                        }
                        let compare = Compare(
                            result: result, target: target, key: range.key, targetUnion: union, rangeEnd: range.end)
                        var cost = ReadCost()
                        let holds = try view.holds(compare, cost: &cost)
                        #expect(holds == expected, "\(compare)")
                    }
                }
            }
            for value in ["", "value 1", "z"] as [Bytes] {
                for result in results {
                    let expected = !pairs.isEmpty && pairs.allSatisfy { accepts(result, $0.value.compare(value)) }
                    let compare = Compare(result: result, target: .value, key: range.key, targetUnion: .value(value), rangeEnd: range.end)
                    var cost = ReadCost()
                    let holds = try view.holds(compare, cost: &cost)
                    #expect(holds == expected, "\(compare)")
                }
            }
        }
        // The first key that exists decides the result and ends the scan. It is the second one in the range.
        var cost = ReadCost()
        let holds = try view.holds(Compare(target: .version, key: "k", targetUnion: .version(7), rangeEnd: "l"), cost: &cost)
        #expect(!holds && cost.keys == 2)
    }

    @Test("a hash excludes a compacted row that a compaction at the hash revision would drop")
    func hashExcludesOverwrittenRows() throws {
        // k001 is put at revision 3 and again later. The compaction between the two keeps the first row, but the hash must
        // exclude it.
        let (view, model) = try Self.view(keys: 20, compactAt: 12)
        #expect(model.rows.contains { $0.revision.main == 3 })
        #expect(try view.hashKV(0).hash == model.hashKV(model.current))
        #expect(try view.hashKV(12).hash == model.hashKV(12))
        var everything = CRC32C()
        everything.update("key")
        for row in model.rows {
            everything.update(row.keyBytes)
            everything.update(row.value)
        }
        #expect(try view.hashKV(0).hash != everything.value)
        #expect(throws: MVCCError.compacted) { try view.hashKV(11) }
        #expect(throws: MVCCError.futureRevision) { try view.hashKV(model.current + 1) }
    }

    @Test("if no key exists any more, the hash includes all rows that compaction leaves")
    func hashWithoutLiveKeys() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var model = HistoryModel()
        for key in ["a", "b"] as [Bytes] {
            store.begin()
            store.put(key, value: "1", lease: 0, to: &backend)
            _ = store.end()
            _ = model.apply([.put(key, "1", 0)])
        }
        try store.compact(3, in: &backend)
        model.compact(3)
        store.begin()
        _ = store.deleteRange(KeyRange(key: "a", end: "c"), in: &backend)
        _ = store.end()
        _ = model.apply([.delete(KeyRange(key: "a", end: "c"))])
        let view = store.currentView(backend)
        #expect(try view.hashKV(0).hash == model.hashKV(4))
    }

    @Test("the hash of a compaction at which all keys are deleted is that of etcd")
    func compactionHashWithoutLiveKeys() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for (key, value) in [("k1", "v"), ("k2", "v"), ("k3", "v"), ("k4", "v"), ("k5", "v"), ("k1", "x")] as [(Bytes, Bytes)] {
            store.begin()
            store.put(key, value: value, lease: 0, to: &backend)
            _ = store.end()
        }
        try store.compact(4, in: &backend)
        store.begin()
        _ = store.deleteRange(KeyRange(key: "k", end: "l"), in: &backend)
        _ = store.end()
        let view = store.currentView(backend)
        // Go etcd 3.7.1 has returned the first hash after the compaction at revision 8.
        #expect(try view.hashKV(8, isCompaction: true) == HashKVResult(hash: 2_501_946_255, compactRevision: 4, revision: 8))
        #expect(try view.hashKV(8) == HashKVResult(hash: 2_106_106_543, compactRevision: 4, revision: 8))
    }

    @Test("a sorted or filtered range reads only the values that it returns")
    func valuesRead() throws {
        let (view, model) = try Self.view(keys: 999)
        for (key, end) in [("k", "l"), ("k123", "k877"), ("k500", "\0"), ("k9", "k1")] as [(Bytes, Bytes)] {
            var requests = [SortTarget.key, .mod, .create, .version].map { target in
                RangeRequest(key: key, rangeEnd: end, limit: 150, sortOrder: .descend, sortTarget: target)
            }
            requests += [RangeRequest(key: key, rangeEnd: end, minModRevision: 1800)]
            requests += [RangeRequest(key: key, rangeEnd: end, sortOrder: .descend, maxCreateRevision: 600)]
            for request in requests {
                var cost = ReadCost()
                let response = try RangeResponse(decoding: view.range(request, head: nil, cost: &cost).body)
                #expect(try response == model.range(request))
                #expect(cost.bytes + cost.otherBytes == response.kvs.reduce(0) { $0 + $1.count + StoreView.rowOverhead })
            }
        }
        var cost = ReadCost()
        _ = try view.range(RangeRequest(key: "k", rangeEnd: "l", limit: 1, sortOrder: .descend), head: nil, cost: &cost)
        #expect(cost.keys == 2)
    }
}

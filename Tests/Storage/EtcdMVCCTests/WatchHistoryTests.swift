import EtcdBackend
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Past events for watchers")
struct WatchHistoryTests {
    /// - Parameter revisions: the keys that each revision puts.
    private static func view(_ revisions: [[Bytes]], valueSize: Int) throws -> StoreView {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for (number, keys) in revisions.enumerated() {
            store.begin()
            let value = Bytes([UInt8](repeating: UInt8(truncatingIfNeeded: number), count: valueSize))
            for key in keys { store.put(key, value: value, lease: 0, to: &backend) }
            if number % 5 == 4 { _ = store.deleteRange(KeyRange(key: keys[0]), in: &backend) }
            _ = store.end()
        }
        return store.currentView(backend)
    }

    private static func request(_ key: Bytes, _ end: Bytes = "", from: Int64, previous: Bool = false) -> HistoryRequest {
        HistoryRequest(
            range: KeyRange(key: key, end: end), from: from, wantsPrevious: previous, skipsPuts: false, skipsDeletes: false)
    }

    private static func address(_ bytes: Bytes) -> UnsafePointer<UInt8>? {
        bytes.storage.withUnsafeBufferPointer { $0.baseAddress }
    }

    @Test("watchers of the same events share them in memory", arguments: [1, 2])
    func sharedEvents(revisions: Int) throws {
        let view = try Self.view(Array(repeating: ["k"], count: revisions + 1), valueSize: 1000)
        let requests = [false, true].flatMap { previous in
            [Self.request("k", from: 3, previous: previous), Self.request("a", "z", from: 3, previous: previous)]
        }
        let parts = try view.history(requests)
        #expect(parts.allSatisfy { $0.ends.count == revisions })
        let addresses = parts.map { Self.address($0.events) }
        #expect(addresses[0] == addresses[1] && addresses[2] == addresses[3] && addresses[0] != addresses[2])
        #expect(parts[2].events.count > parts[0].events.count + 1000)
    }

    @Test("watchers get the same from a scan for all as from one of their own")
    func commonScan() throws {
        let view = try Self.view((0..<60).map { [Bytes("k\($0 % 7)"), Bytes("k\($0 % 7 + 1)")] }, valueSize: 10)
        var requests: [HistoryRequest] = []
        for number in 0..<9 {
            for from in [2, 30, 61, 62] as [Int64] {
                for previous in [false, true] {
                    requests.append(Self.request(Bytes("k\(number)"), from: from, previous: previous))
                    requests.append(Self.request(Bytes("k\(number)"), "k6", from: from, previous: previous))
                }
            }
        }
        for (request, part) in zip(requests, try view.history(requests)) {
            let own = try view.history([request])[0]
            #expect(part.events == own.events && part.ends == own.ends && part.next == own.next)
        }
    }

    @Test("copies for different watchers are limited, and the others can request their events again")
    func postponed() throws {
        let keys = (0..<16).map { Bytes("k" + String(10 + $0)) }
        let view = try Self.view([keys], valueSize: 1 << 20)
        // Each gets one event less than the one before.
        let requests = keys.map { Self.request($0, "l", from: 2) }
        let parts = try view.history(requests, bytesMax: 64 << 20)
        // 16 + 15 + 14 + 13 + 12 MiB. The last watcher needs no copy.
        #expect(parts.map(\.isPostponed) == (0..<16).map { (5..<15).contains($0) })
        #expect(parts.map(\.next) == parts.map { $0.isPostponed ? 2 : 3 })
        #expect(parts.allSatisfy { $0.isPostponed == $0.ends.isEmpty })
        #expect(try view.history(Array(requests[5...]))[0].ends.count == 11)
    }

    @Test("a scan ends when all responses are full")
    func fullResponses() throws {
        let view = try Self.view(Array(repeating: ["a"], count: 1500), valueSize: 1)
        let requests = [2, 102].map { Self.request("a", from: $0) }
        var cost = ReadCost()
        let parts = try view.history(requests, cost: &cost)
        #expect(parts.map(\.next) == [1002, 1102] && parts.map(\.ends.count) == [1200, 1200])
        // Each fifth revision has two rows. The store has 1,800.
        #expect(cost.keys == 1321)
    }

    @Test("a hundred watchers that scan one after the other read little more than one watcher of all their keys")
    func disjointRanges() throws {
        let view = try Self.view((0..<5000).map { [Bytes("\(100 + $0 % 100)/\($0)")] }, valueSize: 100)
        let one = try view.catchUp([Self.request("1", "2", from: 2)])
        let hundred = try (100..<200).map { try view.catchUp([Self.request(Bytes("\($0)/"), Bytes("\($0)0"), from: 2)]) }
        #expect(one.events[0].count == 6000 && hundred.flatMap { $0.events[0] }.count == 6000)
        #expect(hundred.reduce(0) { $0 + $1.cost.bytes } < 2 * one.cost.bytes)
    }

    @Test("responses that come from the index end between revisions, and miss nothing", arguments: [1, 7, 2500])
    func longSparseHistory(keysInRevision: Int) throws {
        let others = (0..<400).map { [Bytes("a\($0 % 3)")] }
        let watched = (0..<5000 / keysInRevision).map { number in (0..<keysInRevision).map { Bytes("k\((number + $0) % 2500)") } }
        let view = try Self.view(others + watched, valueSize: 1)
        let requests = [Self.request("k", "l", from: 2), Self.request("k1", "k2", from: 2), Self.request("k", "l", from: 403)]
        let all = try view.catchUp([Self.request("a", "z", from: 2)]).events[0]
        for (request, events) in zip(requests, try view.catchUp(requests).events) {
            let expected = all.filter { request.range.contains($0.kv?.key ?? "") && $0.kv?.modRevision ?? 0 >= request.from }
            #expect(events == expected && !events.isEmpty)
        }
    }

    @Test("a scan keeps to its memory")
    func boundedScan() throws {
        let view = try Self.view((0..<100).map { [Bytes("k\($0)")] }, valueSize: 10_000)
        let parts = try view.history((0..<100).map { Self.request(Bytes("k\($0)"), from: 2) }, bytesMax: 95_000)
        #expect(parts.count { !$0.ends.isEmpty } == 10 && parts.allSatisfy { $0.next == 12 })
    }
}

import EtcdBase
import EtcdMember
import EtcdMessages
import EtcdSimulatedDisk
import Testing

/// Tests that the member's thread does not wait for the disk: it leaves reads of pages that are not in memory to other threads.
@Suite("Reads that need the disk")
struct MissingPagesTests {
    private static func host(missing percent: Int) throws -> HostedMember {
        let host = try HostedMember()
        for number in 0..<8 {
            // Five values together are more than a small read may have.
            let value = Bytes([UInt8](repeating: UInt8(number), count: number < 3 ? 10 : 300_000))
            _ = try host.response(to: .put, PutRequest(key: Bytes("k\(number)"), value: value).encoded())
        }
        try host.dropPages(percent: percent)
        return host
    }

    private static let small = RangeRequest(key: "k0", rangeEnd: "k3")
    private static let large = RangeRequest(key: "k0", rangeEnd: "l")
    private static let comparison = Compare(result: .notEqual, target: .value, key: "k1", targetUnion: .value("v"))

    private static let largeComparison = Compare(result: .notEqual, target: .value, key: "k0", targetUnion: .value("v"), rangeEnd: "l")

    /// Requests with the jobs that they need if no page is in memory.
    private static let requests: [(RPC, Bytes, [JobKind])] = [
        (.range, RangeRequest(key: "k1").encoded(), [.smallRead]),
        (.range, RangeRequest(key: "k1", serializable: true).encoded(), [.smallRead]),
        (.range, small.encoded(), [.smallRead]),
        (.range, large.encoded(), [.smallRead, .read]),
        (.txn, TxnRequest(compare: [comparison], success: [.range(small)]).encoded(), [.smallRead]),
        (.txn, TxnRequest(success: [.range(small), .range(large)]).encoded(), [.smallRead, .read]),
        (.put, PutRequest(key: "k1", value: "new", prevKV: true).encoded(), [.smallRead]),
        (.deleteRange, DeleteRangeRequest(key: "k0", rangeEnd: "k3", prevKV: true).encoded(), [.smallRead]),
        (.txn, TxnRequest(success: [.put(PutRequest(key: "a", value: "b")), .range(small)]).encoded(), [.smallRead]),
        (.txn, TxnRequest(compare: [comparison], success: [.put(PutRequest(key: "a"))]).encoded(), [.entry]),
        // The values of this range are more than one slice may compare.
        (.txn, TxnRequest(compare: [largeComparison], success: [.put(PutRequest(key: "a"))]).encoded(), [.entry, .entry]),
        (.put, PutRequest(key: "k1", ignoreValue: true).encoded(), [.entry]),
        (.txn, TxnRequest(success: ["k1", "k4"].map { .put(PutRequest(key: $0, ignoreLease: true)) }).encoded(), [.entry]),
    ]

    @Test("other threads read missing pages, and the responses are the same", arguments: requests.indices)
    func responses(index: Int) throws {
        let (rpc, request, jobs) = Self.requests[index]
        let (present, missing) = (try Self.host(missing: 0), try Self.host(missing: 100))
        let expected = try #require(try present.response(to: rpc, request))
        #expect(present.jobKinds == jobs.filter { $0 == .read })
        #expect(try missing.response(to: rpc, request) == expected)
        #expect(missing.jobKinds == jobs)
        let all = RangeRequest(key: "a", rangeEnd: "l").encoded()
        #expect(try missing.response(to: .range, all) == present.response(to: .range, all))
    }

    @Test("while an entry waits for the disk, later ones wait, earlier ones can be read, and the member is idle")
    func waitingEntry() throws {
        let host = try Self.host(missing: 100)
        (host.areJobsPaused, host.responses) = (true, [])
        let writes = [PutRequest(key: "k1", ignoreValue: true), PutRequest(key: "new")].map { host.call(.put, $0.encoded()) }
        try host.run([.clients(loop: 0, writes.map(\.event))])
        #expect(host.responses.isEmpty && !host.hasMore)
        #expect(try host.response(to: .range, RangeRequest(key: "new", serializable: true).encoded()) != nil)
        (host.areJobsPaused, host.responses) = (false, [])
        try host.run([])
        #expect(host.responses.compactMap { if case .success(let id, _) = $0 { id } else { nil } } == writes.map(\.id))
    }

    @Test("one job reads only some dozen rows, so that a slow disk shows progress", arguments: [false, true])
    func manyRows(compares: Bool) throws {
        let host = try HostedMember()
        let keys = (0..<100).map { Bytes("k\($0)") }
        _ = try host.response(to: .txn, TxnRequest(success: keys.map { .put(PutRequest(key: $0, value: "x")) }).encoded())
        try host.dropPages(percent: 100)
        let txn =
            compares
            ? TxnRequest(compare: [Self.largeComparison], success: [.put(PutRequest(key: "a"))])
            : TxnRequest(success: keys.map { .put(PutRequest(key: $0, ignoreValue: true)) })
        #expect(try TxnResponse(decoding: #require(try host.response(to: .txn, txn.encoded()))).succeeded)
        #expect(host.jobKinds == [.entry, .entry, .entry, .entry])
    }

    @Test("a disk that never returns the row counts as hanging, although the log takes further entries")
    func hangingDatabase() throws {
        let host = try Self.host(missing: 100)
        host.areJobsPaused = true
        _ = try host.response(to: .put, PutRequest(key: "k1", ignoreValue: true).encoded())
        for _ in 0..<12 {
            _ = try host.response(to: .put, PutRequest(key: "new").encoded())
            try host.run([.tick(connections: [:])])
        }
        #expect(host.state?.isDatabaseStalled == true)
        host.areJobsPaused = false
        try host.run([])
        try host.run([.tick(connections: [:])])
        #expect(host.state?.isStalled == false)
    }

    @Test("once the page is in memory, the member's thread reads it again")
    func secondRead() throws {
        let host = try Self.host(missing: 100)
        let request = RangeRequest(key: "k1").encoded()
        let first = try host.response(to: .range, request)
        host.disk.reportMissingPages(percent: 0)
        #expect(try host.response(to: .range, request) == first)
        #expect(host.jobKinds == [.smallRead])
    }

    @Test("a thousand reads that need the disk take turns, and do not wait for large reads")
    func manyReads() throws {
        let host = try Self.host(missing: 100)
        host.areJobsPaused = true
        let large = (0..<20).map { _ in host.call(.range, Self.large.encoded()) }
        try host.run([.clients(loop: 0, large.map(\.event))])
        let calls = (0..<1000).map { _ in host.call(.range, RangeRequest(key: "k1").encoded()) }
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(host.jobKinds.count == 32)
        host.responses = []
        host.areJobsPaused = false
        try host.run([])
        #expect(host.responses.count { if case .success = $0 { true } else { false } } == 1020)
    }

    @Test("a watcher gets previous values from the disk, and later events after them")
    func previousValues() throws {
        let host = try Self.host(missing: 100)
        let create = WatchCreateRequest(key: "k", rangeEnd: "l", prevKV: true)
        let client = RecordingClient()
        host.watches?.received(.create(create), CallMetadata(), client)
        host.areJobsPaused = true
        _ = try host.response(to: .put, PutRequest(key: "k1", value: "second").encoded())
        _ = try host.response(to: .put, PutRequest(key: "new", value: "").encoded())
        _ = try host.response(to: .put, PutRequest(key: "k9", value: "third").encoded())
        #expect(client.messages.count == 1)
        #expect(host.jobKinds == [.smallRead])
        host.areJobsPaused = false
        try host.run([])
        let events = try client.messages.dropFirst().flatMap { try WatchResponse(decoding: $0).events }
            .map { try Event(decoding: $0) }
        #expect(events.map(\.kv?.value) == ["second", "third"])
        #expect(events.map(\.prevKV?.value) == [Bytes([UInt8](repeating: 1, count: 10)), nil])
    }
}

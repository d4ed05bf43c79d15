import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMessages
import Testing

/// Any number of clients may watch the same range. They used to be notified all at once, which delayed Raft.
@Suite("Many watches of the same range")
struct WatchGroupTests {
    @Test("an iteration notifies a limited number of them")
    func iterations() throws {
        let host = try HostedMember()
        host.watches?.limitIterations(toWatchers: 20)
        let clients = (0..<100).map { _ in RecordingClient() }
        for client in clients { host.watches?.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), client) }
        host.endsWithMore = true
        #expect(try host.response(to: .put, PutRequest(key: "k").encoded()) != nil)
        func notified() -> Int { clients.count { $0.messages.count == 2 } }
        var before = notified()
        #expect(before < clients.count)
        for _ in 0..<10 where before < clients.count {
            try host.run([])
            // One call may run several iterations.
            let after = notified()
            #expect(after > before && after <= before + 30)
            before = after
        }
        #expect(before == clients.count)
    }

    /// This is why late watchers do not simply become unsynced.
    @Test("late ones survive a compaction and then get progress, unless they have to read the history", arguments: [false, true])
    func compaction(readsHistory: Bool) throws {
        let (host, client, count) = (try HostedMember(), RecordingClient(), 10_000)
        let watches = try #require(host.watches)
        if readsHistory { watches.changesMax = 0 }
        for _ in 0..<count { watches.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), client) }
        (client.messages, host.endsWithMore) = ([], true)
        let calls = [
            host.call(.put, PutRequest(key: "k").encoded()), host.call(.put, PutRequest(key: "k").encoded()),
            host.call(.compact, CompactionRequest(revision: 3).encoded()),
        ]
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(host.state?.view.compactRevision == 3 && client.messages.count < count)
        watches.received(.progress, CallMetadata(), client)
        host.endsWithMore = false
        try host.run([])
        let responses = try client.messages.map { try WatchResponse(decoding: $0) }
        #expect(responses.contains { $0.compactRevision == 3 } == readsHistory)
        if readsHistory { return }
        #expect(responses.reduce(0) { $0 + $1.events.count } == 2 * count)
        #expect(responses.last?.watchID == -1 && responses.last?.header?.revision == 3)
    }

    @Test("if a key is in very many different watched ranges, the watches get its change from the history")
    func manyRanges() throws {
        let host = try HostedMember()
        let watches = try #require(host.watches)
        watches.limitIterations(toWatchers: 20)
        watches.rangesMax = 50
        let client = RecordingClient()
        for number in 0..<100 {
            watches.received(.create(WatchCreateRequest(key: "k", rangeEnd: Bytes("l\(number)"))), CallMetadata(), client)
        }
        client.messages = []
        (host.areJobsPaused, watches.shortHistoryRevisions) = (true, 0)
        #expect(try host.response(to: .put, PutRequest(key: "k").encoded()) != nil)
        #expect(client.messages.isEmpty && watches.counts.slow == 100)
        host.areJobsPaused = false
        try host.run([])
        #expect(try client.messages.map { try WatchResponse(decoding: $0).events.count } == Array(repeating: 1, count: 100))
    }

    @Test("while the watches of one client leave the table, another client gets progress notifications")
    func progressBesideManyRanges() throws {
        let host = try HostedMember()
        let watches = try #require(host.watches)
        watches.limitIterations(toWatchers: 20)
        watches.rangesMax = 50
        let (many, other) = (RecordingClient(), RecordingClient())
        for number in 0..<1000 {
            watches.received(.create(WatchCreateRequest(key: "k", rangeEnd: Bytes("l\(number)"))), CallMetadata(), many)
        }
        watches.received(.create(WatchCreateRequest(key: "other")), CallMetadata(), other)
        host.endsWithMore = true
        _ = try host.response(to: .put, PutRequest(key: "k").encoded())
        for client in [many, other] { watches.received(.progress, CallMetadata(), client) }
        try host.run([])
        func hasProgress(_ client: RecordingClient) throws -> Bool { try WatchResponse(decoding: client.messages.last ?? "").watchID == -1 }
        #expect(try hasProgress(other) && !hasProgress(many))
        host.endsWithMore = false
        try host.run([])
        #expect(try hasProgress(many) && many.messages.count == 2001)
    }

    @Test(
        "each gets all events once and in order, and progress notifications come after them", arguments: 1...4 as ClosedRange<UInt64>,
        [1, 100])
    func order(seed: UInt64, rangesMax: Int) throws {
        var random = SeededRandom(seed: seed)
        let host = try HostedMember()
        let watches = try #require(host.watches)
        // Some watchers read changes from the history instead.
        (watches.changesMax, watches.shortHistoryRevisions) = (6, 20)
        watches.limitIterations(toWatchers: 8)
        watches.rangesMax = rangesMax
        host.endsWithMore = true
        let clients = (0..<12).map { _ in RecordingClient() }
        var newest: Int64 = 1
        for _ in 0..<400 {
            let client = clients[Int.random(in: 0..<clients.count, using: &random)]
            switch Int.random(in: 0..<8, using: &random) {
            case 0, 1:
                let create = WatchCreateRequest(
                    key: "k", rangeEnd: ["", "l", "l", "m"][Int.random(in: 0..<4, using: &random)], prevKV: Bool.random(using: &random))
                watches.received(.create(create), CallMetadata(), client)
            case 2: watches.received(.cancel(watchID: Int64.random(in: 0..<10, using: &random)), CallMetadata(), client)
            case 3: watches.received(.progress, CallMetadata(), client)
            case 4: try host.run([])
            default:
                _ = try host.response(to: .put, PutRequest(key: "k").encoded())
                newest += 1
            }
        }
        host.endsWithMore = false
        try host.run([])
        for client in clients {
            // The next revision of each watch.
            var next: [Int64: Int64] = [:]
            for response in try client.messages.map({ try WatchResponse(decoding: $0) }) {
                let revision = response.header?.revision ?? 0
                if response.created {
                    next[response.watchID] = revision + 1
                } else if response.canceled {
                    next[response.watchID] = nil
                } else if response.watchID == -1 {
                    #expect(next.values.allSatisfy { $0 > revision })
                }
                for event in response.events {
                    #expect(try Event(decoding: event).kv?.modRevision == next[response.watchID])
                    next[response.watchID, default: 0] += 1
                }
            }
            #expect(next.values.allSatisfy { $0 == newest + 1 })
        }
    }
}

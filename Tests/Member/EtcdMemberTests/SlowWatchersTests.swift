import EtcdAdmission
import EtcdBase
import EtcdMember
import EtcdMessages
import Testing

@Suite("Watches of slow clients")
struct SlowWatchersTests {
    private static func put(_ key: Bytes, size: Int, on host: HostedMember) throws {
        let value = Bytes([UInt8](repeating: 1, count: size))
        _ = try host.response(to: .put, PutRequest(key: key, value: value).encoded())
    }

    /// All of them used to get their events at once, as they were part of the same scan.
    @Test("watchers of large past events get them one after the other, while the client reads")
    func pastEvents() throws {
        let host = try HostedMember()
        for _ in 0..<2 { try Self.put("k", size: 700_000, on: host) }
        let client = SlowClient()
        for _ in 0..<20 {
            host.watches?.received(.create(WatchCreateRequest(key: "k", startRevision: 2, prevKV: true)), CallMetadata(), client)
        }
        for count in 1...20 {
            try host.run([])
            #expect(try client.responses().count == count)
            client.readAll(host)
        }
        try host.run([])
        let responses = try client.responses()
        #expect(responses.map(\.watchID) == Array(0..<20))
        #expect(responses.allSatisfy { $0.events.count == 2 })
        #expect(host.watches?.counts.slow == 0)
        // Each watcher fills the stream, so no events are read in vain.
        #expect(host.scanSizes == Array(repeating: 1, count: 20))
    }

    @Test("100 watchers that share the history on one stream read about as many rows as one watcher of everything")
    func rowsForManyWatchers() throws {
        let host = try HostedMember()
        host.watches?.shortHistoryRevisions = 5
        let value = Bytes([UInt8](repeating: 1, count: 4000))
        for round in 0..<30 {
            let puts = (100..<200).map { PutRequest(key: Bytes("\($0)/\(round)"), value: value) }
            try host.run([.clients(loop: 0, puts.map { host.call(.put, $0.encoded()).event })])
        }
        func bytesRead(watching ranges: [(Bytes, Bytes)]) throws -> Int {
            host.scannedBytes = 0
            let client = SlowClient()
            for (key, end) in ranges {
                host.watches?.received(.create(WatchCreateRequest(key: key, rangeEnd: end, startRevision: 2)), CallMetadata(), client)
            }
            for _ in 0..<200 {
                try host.run([])
                client.readAll(host)
            }
            #expect(try client.responses().reduce(0) { $0 + $1.events.count } == 3000)
            return host.scannedBytes ?? 0
        }
        let one = try bytesRead(watching: [("1", "2")])
        let many = try bytesRead(watching: (100..<200).map { (Bytes("\($0)/"), Bytes("\($0)0")) })
        #expect(one >= 3000 * value.count && many < 2 * one, "\(one) and \(many) bytes")
    }

    @Test("watchers of a slow client get every event once and in order", arguments: [1, 2, 3] as [UInt64])
    func newEvents(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let host = try HostedMember()
        host.watches?.shortHistoryRevisions = 5
        let clients = [SlowClient(), SlowClient()]
        for number in 0..<40 {
            let create = WatchCreateRequest(key: "k", rangeEnd: number % 2 == 0 ? "" : "l", prevKV: number % 3 == 0)
            host.watches?.received(.create(create), CallMetadata(), clients[number % 2])
        }
        for _ in 0..<30 {
            host.areJobsPaused = Bool.random(using: &random)
            try Self.put("k", size: Int.random(in: 1...60_000, using: &random), on: host)
            if let client = clients.randomElement(using: &random), Bool.random(using: &random) { client.readAll(host) }
        }
        host.areJobsPaused = false
        try host.run([])
        while host.watches?.counts.slow != 0 {
            let before = clients.map(\.messages.count)
            for client in clients { client.readAll(host) }
            try host.run([])
            guard clients.map(\.messages.count) != before else { break }
        }
        for client in clients {
            var revisions: [Int64: [Int64]] = [:]
            for response in try client.responses() {
                revisions[response.watchID, default: []] += try response.events.map { try Event(decoding: $0).kv?.modRevision ?? 0 }
            }
            #expect(revisions.count == 20)
            #expect(revisions.values.allSatisfy { $0 == Array(2...31) })
        }
    }

    /// All values used to be sent at once, however much the client had to read.
    @Test("an observer of an election gets each value of the leader once, while it reads")
    func observer() throws {
        let host = try HostedMember()
        try Self.put("e/1", size: 1, on: host)
        let client = SlowClient()
        host.services?.call(.electionObserve, [0x0a, 1, UInt8(ascii: "e")], CallMetadata(), client)
        try host.run([])
        for _ in 0..<20 { try Self.put("e/1", size: 500_000, on: host) }
        #expect(client.messages.count == 4)
        for _ in 0..<20 {
            client.readAll(host)
            try host.run([])
        }
        let responses = try client.messages.map { try V3electionpb_LeaderResponse(decoding: $0) }
        #expect(responses.map(\.kv.modRevision) == Array(2...22))
    }

    @Test("the keys of all watchers are limited, except for short ones, until the watchers end")
    func keys() throws {
        let host = try HostedMember()
        let client = SlowClient()
        func create(_ key: Bytes) throws -> WatchResponse {
            host.watches?.received(.create(WatchCreateRequest(key: key)), CallMetadata(), client)
            return try WatchResponse(decoding: try #require(client.messages.last))
        }
        func large(_ number: UInt8) -> Bytes { Bytes([UInt8](repeating: number, count: 8 << 20)) }
        for number in 0..<8 { #expect(try !create(large(UInt8(number))).canceled) }
        let refused = try create(large(8))
        #expect(refused.created && refused.canceled && refused.watchID == -1)
        #expect(refused.cancelReason == EtcdError.requestTooManyRequests.message)
        #expect(host.services?.admissionCounts[.watches].refusals == 1)
        #expect(try !create("short").canceled)
        host.watches?.received(.cancel(watchID: 3), CallMetadata(), client)
        host.watches?.received(.cancel(watchID: 4), CallMetadata(), client)
        #expect(try !create(large(9)).canceled)
        #expect(host.watches?.counts.watchers == 8)
    }
}

/// A client that reads only when the test says so.
private final class SlowClient: ResponseWriter {
    private(set) var isOpen = true
    private(set) var messages: [Bytes] = []
    private(set) var queuedBytes = 0

    func send(_ message: Bytes) {
        messages.append(message)
        queuedBytes += message.count
    }

    func finish(_ error: EtcdError?) { isOpen = false }

    func readAll(_ host: HostedMember) {
        queuedBytes = 0
        host.services?.becameWritable(self)
    }

    /// The responses with events.
    func responses() throws -> [WatchResponse] {
        try messages.map { try WatchResponse(decoding: $0) }.filter { !$0.events.isEmpty }
    }
}

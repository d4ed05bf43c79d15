import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("Memory of unread events")
struct WatchMemoryTests {
    /// The responses on one stream so far.
    private static func messages(_ call: CallID, _ host: HostedMember) -> [Bytes] {
        host.responses.compactMap { response in
            switch response {
            case .message(call, let message): message
            case .parts(call, let first, let second, let third): Bytes(first.array + second.array + third.array)
            default: nil
            }
        }
    }

    /// Each stream used to have a limit of its own only, and a client may have any number of streams.
    @Test("streams that are not read share it, and get the remaining events once and in order when they are")
    func streams() throws {
        let budget = 1 << 20
        let host = try HostedMember(readMemoryBudget: budget)
        let create = WatchRequest.create(WatchCreateRequest(key: "k")).encoded()
        let streams = (0..<20).map { _ in host.call(.watch, create, connection: 1 << 40) }
        try host.run([.clients(loop: 0, streams.map(\.event))])
        let value = Bytes([UInt8](repeating: 1, count: 100 << 10))
        for _ in 0..<10 { _ = try host.response(to: .put, PutRequest(key: "k", value: value).encoded()) }
        func sentBytes(_ call: CallID) -> Int { Self.messages(call, host).reduce(0) { $0 + $1.count } }
        #expect(streams.reduce(0) { $0 + sentBytes($1.id) } < 2 * budget)
        var before = -1
        while before != host.responses.count {
            before = host.responses.count
            for (id, _) in streams { try host.run([.clients(loop: 0, [.bytesRead(id, total: sentBytes(id))])]) }
        }
        for (id, _) in streams {
            let events = try Self.messages(id, host).flatMap { try WatchResponse(decoding: $0).events }
            #expect(try events.map { try Event(decoding: $0).kv?.modRevision ?? 0 } == Array(2...11))
        }
    }

    /// Each of them used to have a scan of its own, and Raft had to wait for all these scans.
    @Test("streams that continue at the same time share scans of the history")
    func scans() throws {
        let host = try HostedMember()
        let clients = (0..<20).map { _ in RecordingClient() }
        for client in clients {
            host.watches?.received(.create(WatchCreateRequest(key: "0", rangeEnd: "l")), CallMetadata(), client)
            client.hasEventMemory = false
        }
        _ = try host.response(to: .put, PutRequest(key: "k").encoded())
        for _ in 0..<4 {
            let puts = TxnRequest(success: (0..<100).map { .put(PutRequest(key: Bytes("\($0)"), value: "v")) })
            _ = try host.response(to: .txn, puts.encoded())
        }
        func notified() -> Int { clients.count { $0.messages.count == 2 } }
        #expect(notified() == 0)
        for client in clients { client.hasEventMemory = true }
        host.services?.startWaitingCalls()
        #expect(notified() == 3)
        try host.run([])
        #expect(notified() == 20)
    }
}

import EtcdBase
import EtcdMember
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine
import Testing

@testable import EtcdReplica

/// A progress notification promises that the client has all events up to its revision.
@Suite("Progress notifications of watches")
struct WatchProgressTests {
    private func responses(_ client: RecordingClient) throws -> [WatchResponse] {
        try client.messages.map { try WatchResponse(decoding: $0) }
    }

    @Test("after a leader's snapshot, they come after the events that the snapshot contains")
    func snapshot() throws {
        let host = try HostedMember()
        let client = RecordingClient()
        host.watches?.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), client)
        // Like a snapshot, this changes the store without any event for the watchers.
        let state = try #require(host.state)
        let put = InternalRaftRequest(header: RequestHeader(id: 1), body: .put(PutRequest(key: "k", value: "v")))
        let entry = Entry(term: state.raftStatus.term, index: state.appliedIndex + 1, type: .normal, data: put.encoded())
        _ = try state.replica.apply.state.apply(entry, respondingTo: nil, now: Instant(nanoseconds: host.time))
        host.services?.storeReplaced()
        host.watches?.received(.progress, CallMetadata(), client)
        let responses = try responses(client)
        #expect(responses.map(\.events.count) == [0, 1, 0])
        #expect(responses.map { $0.header?.revision } == [1, 2, 2])
    }

    @Test("they come after the events of an iteration for all watchers of the stream")
    func order() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        // The watchers of "b1" read a revision with two changes from the history, and the others are not affected.
        host.watches?.changesMax = 1
        state.replica.apply.state.limits.keysPerSlice = 1
        // Begins another watch in the middle of the iteration. That used to start the scan of the history for "b1".
        let watches = try #require(host.watches)
        let listener = WatchingClient { [unowned watches] in
            watches.received(.create(WatchCreateRequest(key: "z")), CallMetadata(), SilentClient())
        }
        host.watches?.received(.create(WatchCreateRequest(key: "a")), CallMetadata(), listener)
        let client = RecordingClient()
        for create in [
            WatchCreateRequest(key: "a"), WatchCreateRequest(key: "b1"), WatchCreateRequest(key: "c", startRevision: 3),
        ] { host.watches?.received(.create(create), CallMetadata(), client) }
        // It has to wait until revision 3.
        host.watches?.received(.progress, CallMetadata(), client)
        let puts = TxnRequest(success: [.put(PutRequest(key: "b1")), .put(PutRequest(key: "b2"))])
        let calls = [host.call(.txn, puts.encoded()), host.call(.put, PutRequest(key: "a").encoded())]
        try host.run([.clients(loop: 0, calls.map(\.event))])
        #expect(try responses(client).dropFirst(3).map(\.watchID) == [0, 1, -1])
    }

    @Test("regular ones begin an interval after the stream's first watch that wants them")
    func regular() throws {
        let host = try HostedMember()
        let client = RecordingClient()
        func wait(seconds: UInt64) throws {
            host.time += seconds * 1_000_000_000
            try host.run([.tick(connections: [:])])
        }
        host.watches?.received(.create(WatchCreateRequest(key: "a")), CallMetadata(), client)
        try wait(seconds: 700)
        host.watches?.received(.create(WatchCreateRequest(key: "b", progressNotify: true)), CallMetadata(), client)
        try wait(seconds: 500)
        #expect(client.messages.count == 2)
        try wait(seconds: 200)
        #expect(try responses(client).map(\.watchID) == [0, 1, 1])
    }

    @Test("regular ones keep their interval on average, and a pause causes no burst", arguments: [1, 2, 7])
    func interval(ticksPerInterval: Int) throws {
        let host = try HostedMember()
        let client = RecordingClient()
        func notifications(ticks: Int, seconds: Int) throws -> Int {
            let before = client.messages.count
            for _ in 0..<ticks {
                host.time += UInt64(seconds) * 1_000_000_000
                try host.run([.tick(connections: [:])])
            }
            return client.messages.count - before
        }
        host.watches?.received(.create(WatchCreateRequest(key: "a", progressNotify: true)), CallMetadata(), client)
        #expect((90...100).contains(try notifications(ticks: 100 * ticksPerInterval, seconds: 600 / ticksPerInterval)))
        #expect(try notifications(ticks: 1, seconds: 6000) == 1)
        #expect(try notifications(ticks: 10, seconds: 1) == 0)
    }

    @Test("a stream without watchers gets none, not even when it has some")
    func empty() throws {
        let host = try HostedMember()
        let client = RecordingClient()
        host.watches?.received(.progress, CallMetadata(), client)
        host.watches?.received(.create(WatchCreateRequest(key: "k")), CallMetadata(), client)
        #expect(try responses(client).map(\.created) == [true])
    }
}

/// Runs a closure with each message except the first one, which confirms the watch.
private final class WatchingClient: ResponseWriter {
    let isOpen = true
    let queuedBytes = 0
    private var isConfirmed = false
    private let body: () -> Void

    init(_ body: @escaping () -> Void) { self.body = body }

    func send(_ message: Bytes) {
        if isConfirmed { body() }
        isConfirmed = true
    }

    func finish(_ error: EtcdError?) {}
}

import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("Memory of large responses")
struct ClientMemoryTests {
    private let admission: AdmissionControl

    init() {
        var settings = ServiceSettings.test
        settings.readMemoryBudget = 100 << 20
        admission = AdmissionControl(settings, ContinuationQueue())
    }

    private func connect(_ id: ConnectionID, _ address: String) -> ClientConnection {
        ClientConnection(id, CallerName(user: nil, address: address), admission)
    }

    @Test("clients that do not read their responses cannot block the large reads of others")
    func shares() {
        let greedy = (1...5).map { connect($0, "greedy") }
        for connection in greedy { connection.add(ResponseBytes(unread: 30 << 20)) }
        #expect(greedy.allSatisfy { !$0.hasReadMemory && $0.isFull })
        let polite = connect(9, "polite")
        #expect(polite.hasReadMemory && !polite.isFull)
        // An equal share of two callers, and one that may come.
        polite.add(ResponseBytes(unread: 40 << 20))
        #expect(!polite.hasReadMemory && polite.isFull)
        greedy[0].add(ResponseBytes(unread: -30 << 20))
        greedy[1].add(ResponseBytes(unread: -30 << 20))
        greedy[2].add(ResponseBytes(unread: -30 << 20))
        #expect(polite.hasReadMemory && !polite.isFull && greedy[3].hasReadMemory)
    }

    @Test("users on the same connection have their own shares")
    func users() throws {
        let host = try HostedMember(readMemoryBudget: 1 << 20)
        for key in 0..<20 {
            _ = try host.response(to: .put, PutRequest(key: Bytes("k\(key)"), value: Bytes(Array(repeating: 1, count: 200_000))).encoded())
        }
        let (user, root) = try host.enableAuthentication(granting: Permission(kind: .read, range: KeyRange(key: "k", end: "l")))
        func isServed(_ id: CallID, _ metadata: CallMetadata) throws -> Bool {
            let request = CheckedRequest(.range, RangeRequest(key: "k", rangeEnd: "l").encoded())
            try host.run([.clients(loop: 0, [.call(id, ClientCall(request, metadata, connection: 1 << 40, trace: nil))])])
            return host.responses.contains { if case .part(id, _) = $0 { true } else { false } }
        }
        #expect(try [isServed(101, user), isServed(102, user), isServed(103, root)] == [true, false, true])
    }

    @Test("a user waits neither for the responses nor behind the calls of another one on its connection")
    func sharedConnection() {
        let (shared, other) = (connect(1, "proxy"), connect(2, "proxy"))
        let (a, b) = (CallerName(user: "a", address: "proxy"), CallerName(user: "b", address: "proxy"))
        shared.add(ResponseBytes(unread: 60 << 20), to: shared.accounts(of: a))
        other.add(ResponseBytes(unread: 60 << 20), to: other.accounts(of: b))
        #expect(shared.isFull(for: shared.accounts(of: a)) && !shared.isFull(for: shared.accounts(of: b)))
        shared.add(ResponseBytes(unread: 60 << 20), to: shared.accounts(of: a))
        #expect(!shared.isFull(for: shared.accounts(of: b)))
        let (first, second) = (RecordingClient(address: "a"), RecordingClient(address: "b"))
        first.isBacklogFull = true
        for client in [first, second] { shared.wait(client) }
        #expect(shared.nextWaiting() === second && shared.nextWaiting() == nil)
    }

    @Test("a caller runs one large read-only transaction at a time, and these do not hold up ranges")
    func transactions() throws {
        let host = try HostedMember()
        for key in 0..<20 {
            _ = try host.response(to: .put, PutRequest(key: Bytes("k\(key)"), value: Bytes(Array(repeating: 1, count: 200_000))).encoded())
        }
        let range = RangeRequest(key: "k", rangeEnd: "l")
        let txn = TxnRequest(success: Array(repeating: .range(range), count: 10)).encoded()
        let many = (0..<8).map { _ in RecordingClient(address: "many") }
        let (other, reader) = (RecordingClient(address: "other"), RecordingClient(address: "reader"))
        (host.areJobsPaused, host.jobKinds) = (true, [])
        for client in many + [other] { host.services?.call(.txn, txn, CallMetadata(), client) }
        host.services?.call(.range, range.encoded(), CallMetadata(), reader)
        try host.run([])
        #expect(host.jobKinds == [.read, .read, .read])
        for client in many.dropFirst(2) { client.leave(host) }
        host.areJobsPaused = false
        try host.run([])
        #expect([many[0], many[1], other, reader].allSatisfy { $0.messages.count == 1 && $0.readBytes.last == 0 })
        // The responses of the first part count while the second one runs.
        #expect(many[0].readBytes.max() ?? 0 > 32 << 20)
    }

    @Test("a running large read counts before its response exists, but holds up no other requests")
    func expected() {
        let connection = connect(1, "a")
        connection.add(ResponseBytes(unread: 2 << 20))
        connection.add(ResponseBytes(expected: 200 << 20))
        #expect(!connection.hasReadMemory && !connection.isFull)
        connection.remove(ResponseBytes(expected: 200 << 20))
        #expect(connection.hasReadMemory)
    }

    @Test("clients that do not read their events cannot stop the watches of others, and hold up no requests")
    func events() {
        let greedy = (1...5).map { connect($0, "greedy") }
        for connection in greedy { connection.recordEvents(30 << 20) }
        let polite = connect(9, "polite")
        #expect(greedy.allSatisfy { !$0.hasEventMemory && !$0.isFull && $0.hasReadMemory } && polite.hasEventMemory)
        greedy[0].recordEvents(-30 << 20)
        greedy[1].recordEvents(-30 << 20)
        #expect(greedy[2].hasEventMemory)
    }

    @Test("a large read waits for memory, and those of other clients go first")
    func waiting() {
        let (full, free) = (RecordingClient(address: "full"), RecordingClient(address: "free"))
        full.hasReadMemory = false
        #expect(!admission.beginRead(.large, for: full) && admission.beginRead(.small, for: full))
        for client in [full, free] { admission.park(client, until: .read(.large), then: .backendHash) }
        #expect(admission.nextAdmitted() === free && admission.nextAdmitted() == nil)
        full.hasReadMemory = true
        #expect(admission.nextAdmitted() === full)
    }

    @Test("calls that wait for their connection continue in order, as long as the client has little to read")
    func waitingForBacklog() {
        let continuations = admission.continuations
        let connection = ClientConnection(1, .unknown, admission)
        let (first, second, large) = (RecordingClient(), RecordingClient(), ResponseBytes(unread: 70 << 20))
        connection.add(large)
        first.isBacklogFull = connection.isFull
        for client in [first, second] { connection.wait(client) }
        #expect(continuations.isEmpty && connection.nextWaiting() == nil)
        connection.remove(large)
        first.isBacklogFull = connection.isFull
        #expect(!continuations.isEmpty && connection.nextWaiting() === first)
        connection.add(large)
        second.isBacklogFull = connection.isFull
        #expect(connection.nextWaiting() == nil)
    }

    /// The watches of all observers used to wait in one queue.
    @Test("an observer of an election does not wait until other clients read their events")
    func observers() throws {
        let queues = try #require(try HostedMember().services?.queues)
        let (full, free) = (RecordingClient(address: "full"), RecordingClient(address: "free"))
        full.hasEventMemory = false
        for client in [full, free] {
            admission.append(
                KeyQueueWatch(
                    KeyQueueOperation(queues, name: "e", CallMetadata(), PlainErrorWriter(client)), .leaderChanged, isLimited: false),
                to: admission.watchStreams)
        }
        func next() -> String? { admission.nextWatchStream()?.caller.address }
        #expect([next(), next()] == ["free", nil])
        full.hasEventMemory = true
        #expect(next() == "full")
    }

    @Test("the size of a response is estimated from the last ones")
    func estimate() {
        #expect(admission.expectedBytes(pairs: 10) == 10 << 10)
        for _ in 0..<20 { admission.largeReadEnded(pairs: 1000, bytes: 100_000) }
        #expect(admission.expectedBytes(pairs: 10) == 1000)
    }
}

/// The same functions for the connection's own caller.
extension ClientConnection {
    fileprivate var isFull: Bool { isFull(for: accounts) }
    fileprivate var hasReadMemory: Bool { accounts.responses.hasRoom }
    fileprivate var hasEventMemory: Bool { accounts.events.hasRoom }
    fileprivate func add(_ change: ResponseBytes) { add(change, to: accounts) }
    fileprivate func remove(_ added: ResponseBytes) { remove(added, from: accounts) }
    fileprivate func recordEvents(_ change: Int) { accounts.events.add(change) }
}

import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("Memory of large responses")
struct ResponseBacklogTests {
    private let backlog = ResponseBacklog(bytesMax: 100 << 20, ContinuationQueue())

    private func connect(_ id: ConnectionID, _ address: String) -> ClientConnection {
        ClientConnection(id, CallerName(user: nil, address: address), backlog)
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
        let admission = AdmissionControl(RequestTurns(ClientLimiter()), ContinuationQueue())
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
        let continuations = ContinuationQueue()
        let connection = ClientConnection(1, .unknown, ResponseBacklog(bytesMax: 100 << 20, continuations))
        let (first, second, large) = (SilentClient(), SilentClient(), ResponseBytes(unread: 70 << 20))
        connection.add(large)
        for client in [first, second] { connection.wait(client) }
        #expect(continuations.isEmpty && connection.nextWaiting() == nil)
        connection.remove(large)
        #expect(!continuations.isEmpty && connection.nextWaiting() === first)
        connection.add(large)
        #expect(connection.nextWaiting() == nil)
    }

    /// The watches of all observers used to wait in one queue.
    @Test("an observer of an election does not wait until other clients read their events")
    func observers() throws {
        let queues = try #require(try HostedMember().services?.queues)
        let (full, free) = (RecordingClient(address: "full"), RecordingClient(address: "free"))
        full.hasEventMemory = false
        var streams = WaitingStreams()
        for client in [full, free] {
            streams.wait(
                KeyQueueWatch(
                    KeyQueueOperation(queues, name: "e", CallMetadata(), PlainErrorWriter(client)), .leaderChanged, isLimited: false))
        }
        func next() -> String? { streams.next()?.eventCaller.address }
        #expect([next(), next()] == ["free", nil])
        full.hasEventMemory = true
        #expect(next() == "full")
    }

    @Test("the size of a response is estimated from the last ones")
    func estimate() {
        let admission = AdmissionControl(RequestTurns(ClientLimiter()), ContinuationQueue())
        #expect(admission.expectedBytes(pairs: 10) == 10 << 10)
        for _ in 0..<20 { admission.largeReadEnded(pairs: 1000, bytes: 100_000) }
        #expect(admission.expectedBytes(pairs: 10) == 1000)
    }
}

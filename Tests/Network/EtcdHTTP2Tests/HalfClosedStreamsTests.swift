import EtcdAdmission
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdHTTP2

@Suite("Calls that only the server has ended")
struct HalfClosedStreamsTests {
    private let client: RawClient
    private var waiting = HalfClosedStreams()

    init() throws {
        client = try RawClient()
        client.call(1)
    }

    private func stream(_ id: Int32) throws -> ServerStream {
        let head = try #require(client.application.streams.first).head
        return ServerStream(id: id, head: head, deadline: nil, timeoutField: nil, handler: client.handler)
    }

    @Test("a client has at least one whole period of the timer to end its side")
    mutating func time() throws {
        let (early, late) = (try stream(3), try stream(5))
        _ = waiting.add(early)
        let first = waiting.takeDue().map(\.id)
        _ = waiting.add(late)
        let next = [waiting.takeDue().map(\.id), waiting.takeDue().map(\.id), waiting.takeDue().map(\.id)]
        #expect(first.isEmpty && next == [[3], [5], []])
    }

    @Test("calls that the client has ended meanwhile, or that are closed, are not reset")
    mutating func ends() throws {
        let streams = [try stream(3), try stream(5), try stream(7)]
        for stream in streams { _ = waiting.add(stream) }
        streams[0].request.hasEnded = true
        streams[1].closed()
        let due = [waiting.takeDue().map(\.id), waiting.takeDue().map(\.id)]
        #expect(due == [[], [7]])
    }

    @Test("only so many calls wait; ended ones make space")
    mutating func limit() throws {
        let streams = try (0..<Limits.halfClosedStreams).map { try stream(Int32(2 * $0 + 3)) }
        let areAdded = streams.map { waiting.add($0) }
        let isAddedToFull = waiting.add(try stream(1001))
        streams[9].request.hasEnded = true
        let isAddedLater = waiting.add(try stream(1003))
        #expect(!areAdded.contains(false) && !isAddedToFull && isAddedLater)
    }

    @Test("the timer runs only while calls wait")
    mutating func timer() throws {
        let eventLoop = EmbeddedEventLoop()
        var runs = 0
        waiting.startTimer(eventLoop) { runs += 1 }
        eventLoop.advanceTime(by: HalfClosedStreams.timeout)
        #expect(runs == 0)
        _ = waiting.add(try stream(3))
        for _ in 0..<2 { waiting.startTimer(eventLoop) { runs += 1 } }
        eventLoop.advanceTime(by: HalfClosedStreams.timeout)
        #expect(runs == 1)
    }
}

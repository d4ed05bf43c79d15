import EtcdBase
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdHTTP2

@Suite("Turns of the connections")
struct ReadTurnsTests {
    /// Counts how often the socket is asked for data.
    private final class Socket: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var reads = 0

        func read(context: ChannelHandlerContext) { reads += 1 }
    }

    private func connect(_ turns: ReadTurns) throws -> (EmbeddedChannel, Socket, HTTP2ServerHandler) {
        let (channel, socket) = (EmbeddedChannel(), Socket())
        let handler = HTTP2ServerHandler(
            application: Recorder(), settings: HTTP2ServerSettings(messageBytesMax: 1 << 20), reads: turns)
        try channel.pipeline.syncOperations.addHandlers([socket, handler])
        return (channel, socket, handler)
    }

    @Test("a client with few requests is read before further connections of one with many")
    func fairness() {
        let (turns, loop) = (ReadTurns(), EmbeddedEventLoop())
        var order = ""
        func wait(_ name: String, cost: Int) {
            turns.wait(CallerName(user: nil, address: name), loop) {
                order += name
                return cost
            }
        }
        for _ in 0..<5 { wait("m", cost: 40_000) }
        wait("f", cost: 600)
        loop.run()
        #expect(order == "mfm" && turns.isOver, "the event loop has not looked at its sockets")
        loop.advanceTime(by: .microseconds(100))
        #expect(order == "mfmmm")
        loop.advanceTime(by: .microseconds(100))
        #expect(order == "mfmmmm" && !turns.isOver)
    }

    @Test("a socket is read at once if little was read, and otherwise after the others")
    func handler() throws {
        let turns = ReadTurns()
        let (channel, socket, _) = try connect(turns)
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        let before = socket.reads
        channel.read()
        #expect(socket.reads == before + 1)
        turns.cost = 1 << 20
        channel.read()
        channel.read()
        #expect(socket.reads == before + 1)
        channel.embeddedEventLoop.run()
        #expect(socket.reads == before + 2 && !turns.isOver)
    }

    @Test("the connections of a single client take turns only after much more was read")
    func singleClient() throws {
        let turns = ReadTurns()
        let channels = [EmbeddedChannel(), EmbeddedChannel(), EmbeddedChannel()]
        for (channel, address) in zip(channels, ["a", "a", "b"]) { turns.add(channel, of: CallerName(user: nil, address: address)) }
        turns.cost = 100_000
        #expect(turns.isOverForHTTP2)
        _ = try channels[2].finish()
        #expect(!turns.isOverForHTTP2 && turns.isOver)
        _ = try channels[1].finish()
        let (channel, socket, _) = try connect(turns)
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        let before = socket.reads
        channel.read()
        #expect(socket.reads == before + 1)
        turns.cost = 1 << 20
        #expect(turns.isOverForHTTP2)
        _ = try channels[0].finish()
    }

    @Test("reads no longer count when the event loop has read all sockets, unless connections wait")
    func newRound() {
        let (turns, loop) = (ReadTurns(), EmbeddedEventLoop())
        turns.cost = 100_000
        turns.socketsWereRead()
        #expect(!turns.isOver)
        turns.cost = 100_000
        turns.wait(.unknown, loop) { 0 }
        turns.socketsWereRead()
        #expect(turns.hasDoneEnough)
        loop.run()
    }

    @Test("a paused connection is not read until it continues")
    func pause() throws {
        let (channel, socket, handler) = try connect(ReadTurns())
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        let before = socket.reads
        handler.isPaused = true
        channel.read()
        #expect(socket.reads == before)
        handler.isPaused = false
        #expect(socket.reads == before + 1)
        handler.isPaused = false
        #expect(socket.reads == before + 1)
    }
}

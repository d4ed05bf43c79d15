import EtcdAdmission
import EtcdBase
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdHTTP2

@Suite("Turns of the connections")
struct LoopTurnsTests {
    private static let many = CallerName(user: nil, address: "m")

    /// Counts how often the socket is asked for data.
    private final class Socket: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var reads = 0

        func read(context: ChannelHandlerContext) { reads += 1 }
    }

    private func connect(_ turns: LoopTurns) throws -> (EmbeddedChannel, Socket, HTTP2ServerHandler) {
        let (channel, socket) = (EmbeddedChannel(), Socket())
        let handler = HTTP2ServerHandler(
            application: Recorder(), settings: HTTP2ServerSettings(messageBytesMax: 1 << 20), turns: turns)
        try channel.pipeline.syncOperations.addHandlers([socket, handler])
        return (channel, socket, handler)
    }

    @Test("a client with few requests is read before further connections of one with many")
    func fairness() {
        let (turns, loop) = (LoopTurns(), EmbeddedEventLoop())
        var order = ""
        func wait(_ name: String, cost: Int) {
            turns.wait(CallerName(user: nil, address: name), on: loop) {
                order += name
                turns.charge(nanoseconds: cost * Limits.loopByteNanoseconds)
            }
        }
        for _ in 0..<5 { wait("m", cost: 40_000) }
        wait("f", cost: 600)
        loop.run()
        #expect(order == "mfm" && turns.mustWait(Self.many), "the event loop has not looked at its sockets")
        #expect(!turns.mustWait(.unknown), "others can use the gap")
        loop.advanceTime(by: .microseconds(100))
        #expect(order == "mfmmm")
        loop.advanceTime(by: .microseconds(100))
        #expect(order == "mfmmmm" && !turns.mustWait(Self.many))
    }

    @Test("weights hold, also if they change after a client has connected, and the waits are counted")
    func weights() throws {
        let (loop, channel) = (EmbeddedEventLoop(), EmbeddedChannel())
        let turns = LoopTurns { Instant(nanoseconds: loop.now.uptimeNanoseconds) }
        turns.add(channel, of: Self.many)
        var rule = ClientLimits.Rule()
        (rule.address, rule.weight) = ("m", 4)
        turns.rules = ClientLimits([rule])
        var served: [CallerName: Int] = [:]
        for caller in [Self.many, .unknown] {
            for _ in 0..<10 {
                turns.wait(caller, on: loop) {
                    served[caller, default: 0] += 1
                    turns.charge(.microseconds(50))
                }
            }
        }
        loop.run()
        #expect(served == [Self.many: 8, .unknown: 2] && turns.meter.counts[.eventLoop].waiting == 10)
        loop.advanceTime(by: .microseconds(100))
        let row = turns.meter.counts[.eventLoop]
        #expect(row.waiting == 0 && abs(row.waitedSeconds - 0.001) < 1e-9)
        _ = try channel.finish()
    }

    @Test("a socket is read at once if little was read, and otherwise after the others")
    func handler() throws {
        let turns = LoopTurns()
        let (channel, socket, _) = try connect(turns)
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        let before = socket.reads
        channel.read()
        #expect(socket.reads == before + 1)
        turns.charge(.milliseconds(8))
        channel.read()
        channel.read()
        #expect(socket.reads == before + 1)
        channel.embeddedEventLoop.run()
        #expect(socket.reads == before + 2 && !turns.mustWait(Self.many))
    }

    @Test("the connections of a single client take turns only after much more was read")
    func singleClient() throws {
        let turns = LoopTurns()
        let channels = [EmbeddedChannel(), EmbeddedChannel(), EmbeddedChannel()]
        for (channel, address) in zip(channels, ["a", "a", "b"]) { turns.add(channel, of: CallerName(user: nil, address: address)) }
        turns.charge(.microseconds(800))
        #expect(turns.mustWaitToRead(Self.many))
        _ = try channels[2].finish()
        #expect(!turns.mustWaitToRead(Self.many) && turns.mustWait(Self.many))
        _ = try channels[1].finish()
        let (channel, socket, _) = try connect(turns)
        defer { _ = try? channel.finish(acceptAlreadyClosed: true) }
        let before = socket.reads
        channel.read()
        #expect(socket.reads == before + 1)
        turns.charge(.milliseconds(8))
        #expect(turns.mustWaitToRead(Self.many))
        _ = try channels[0].finish()
    }

    @Test("reads no longer count when the event loop has read all sockets, unless connections wait")
    func newRound() {
        let (turns, loop) = (LoopTurns(), EmbeddedEventLoop())
        turns.charge(.microseconds(800))
        turns.socketsWereRead()
        #expect(!turns.mustWait(Self.many))
        turns.charge(.microseconds(800))
        turns.wait(.unknown, on: loop) {}
        turns.socketsWereRead()
        #expect(turns.hasDoneEnough)
        loop.run()
    }

    @Test("a paused connection is not read until it continues")
    func pause() throws {
        let (channel, socket, handler) = try connect(LoopTurns())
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

import EtcdBase
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdHTTP2

@Suite("Turns of TLS handshakes")
struct HandshakeGateTests {
    private final class State {
        lazy var turns = LoopTurns { [unowned self] in now }
        let loop = EmbeddedEventLoop()
        var now = Instant(nanoseconds: 0)
        /// The clients in the order of their handshakes.
        var order = ""
        var reads = 0
    }

    /// Counts how often the socket is asked for data.
    private final class Socket: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        private let state: State
        init(_ state: State) { self.state = state }

        func read(context: ChannelHandlerContext) { state.reads += 1 }
    }

    /// Takes three milliseconds for each read.
    private final class Handshake: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let client: String
        private let state: State

        init(_ client: String, _ state: State) { (self.client, self.state) = (client, state) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            state.order += client
            state.now = state.now + .milliseconds(3)
        }
    }

    private func connect(_ client: String, _ state: State) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel(loop: state.loop)
        let turns = HandshakeGate(state.turns, CallerName(user: nil, address: client))
        try channel.pipeline.syncOperations.addHandlers([Socket(state), turns, Handshake(client, state)])
        return channel
    }

    @Test("between two handshakes, the event loop serves its sockets, and the clients take turns")
    func fairness() throws {
        let state = State()
        for client in ["m", "m", "m", "f"] {
            try connect(client, state).writeInbound(ByteBuffer(string: "hello"))
        }
        #expect(state.order == "")
        state.loop.run()
        #expect(state.order == "m")
        for order in ["mf", "mfm", "mfmm"] {
            state.loop.advanceTime(by: .microseconds(375))
            #expect(state.order == order)
        }
    }

    @Test("nothing more is read from a connection that waits, and the handshake of one that was closed is left out")
    func reading() throws {
        let state = State()
        let channel = try connect("a", state)
        try channel.writeInbound(ByteBuffer(string: "hello"))
        let before = state.reads
        channel.read()
        #expect(state.reads == before)
        state.loop.run()
        #expect(state.reads == before + 1 && state.order == "a")
        let closed = try connect("b", state)
        try closed.writeInbound(ByteBuffer(bytes: [22, 3, 1]))
        closed.pipeline.fireChannelInactive()
        state.loop.run()
        #expect(state.order == "a")
    }

    @Test("the reason that a client sends before it leaves is delivered at once")
    func reason() throws {
        let state = State()
        let plain = try connect("a", state)
        try plain.writeInbound(ByteBuffer(string: "GET"))
        plain.pipeline.fireChannelInactive()
        #expect(state.order == "a")

        let alert = try connect("b", state)
        try alert.writeInbound(ByteBuffer(bytes: [22, 3, 1]))
        state.loop.run()
        try alert.writeInbound(ByteBuffer(bytes: [22, 3, 3]))
        #expect(state.order == "ab")
        alert.pipeline.fireErrorCaught(ChannelError.ioOnClosedChannel)
        #expect(state.order == "abb")
        state.loop.run()
        #expect(state.order == "abb")
    }

    @Test("a handler that is removed after the handshake first delivers what waits")
    func removal() throws {
        let state = State()
        let channel = try connect("a", state)
        try channel.writeInbound(ByteBuffer(string: "hello"))
        let pipeline = channel.pipeline.syncOperations
        pipeline.removeHandler(try pipeline.handler(type: HandshakeGate.self), promise: nil)
        state.loop.run()
        #expect(state.order == "a")
        #expect(throws: (any Error).self) { try pipeline.handler(type: HandshakeGate.self) }
        try channel.writeInbound(ByteBuffer(string: "hello"))
        #expect(state.order == "aa")
    }
}

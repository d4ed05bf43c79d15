// Bodies of HTTP/1 requests while much of other clients' requests is unfinished.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import NIOCore
import NIOEmbedded
import NIOWebSocket
import Testing

@testable import EtcdClientListener

@Suite("Unfinished bodies")
struct UnfinishedBodyTests {
    private static let large = 2 << 20

    /// Counts requests of other connections, so that little space is left.
    private func fill(_ all: ConnectionMemory) -> SharedPool.Account {
        var others = all.requests.account()
        others.record(600 << 20)
        return others
    }

    @Test("a body is counted until it is complete")
    func counting() {
        let all = ConnectionMemory()
        var others = fill(all)
        let piece = ByteBuffer(repeating: 65, count: 1 << 20)
        var body = HTTP1Body(bytesMax: 3 << 20, all)
        for number in 0..<40 {
            body.append(piece)
            #expect(body.refusal == nil)
            if number % 2 == 0 { #expect(body.take().count == 1 << 20) } else { body.clear() }
        }
        body.append(piece)
        body.append(piece)
        #expect(body.refusal == .tooManyRequests)
        others.record(-others.bytes)
        body.clear()
        for _ in 0..<4 { body.append(piece) }
        #expect(body.refusal == .tooLarge && body.byteCount == 4 << 20)
    }

    private func connection(_ all: ConnectionMemory, _ post: @escaping () -> Void) throws -> (EmbeddedChannel, ClientListener) {
        let channel = EmbeddedChannel()
        let settings = ClientListenerSettings(
            http2: HTTP2ServerSettings(messageBytesMax: Self.large), servesGateway: true, hostNames: ["*"])
        let listener = ClientListener(
            channel.eventLoop, settings: settings, memory: all, clock: { Instant(nanoseconds: 0) }, post: { _ in post() })
        try channel.pipeline.syncOperations.addHandler(ClientPipeline(listener).makeSniffer())
        channel.connect(to: try SocketAddress(unixDomainSocketPath: "/test"), promise: nil)
        return (channel, listener)
    }

    private func send(_ text: String, to channel: EmbeddedChannel) throws -> String {
        try channel.writeInbound(ByteBuffer(string: text))
        channel.embeddedEventLoop.run()
        var response = ""
        while let part = try channel.readOutbound(as: ByteBuffer.self) { response += String(buffer: part) }
        return response
    }

    @Test("a large one is refused when it has arrived, and the connection stays open")
    func refusal() throws {
        let all = ConnectionMemory()
        var others = fill(all)
        var posts = 0
        let (channel, listener) = try connection(all) { posts += 1 }
        let head = "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: "
        let body = "{\"key\":\"YQ==\"}" + String(repeating: " ", count: Self.large)
        #expect(try send(head + "\(body.utf8.count)\r\n\r\n" + body.dropLast(), to: channel) == "")
        #expect(try send(" ", to: channel).contains("etcdserver: too many requests"))
        #expect(posts == 0)
        #expect(try send(head + "14\r\n\r\n" + body.prefix(14), to: channel) == "")
        #expect(posts > 0, "small requests are accepted")
        #expect(listener.counts.admission[.incompleteRequests].refusals == 1)
        others.record(-others.bytes)
        _ = try? channel.finish()
    }

    @Test("a large request of a stream ends the stream")
    func streams() throws {
        let all = ConnectionMemory()
        var others = fill(all)
        let (channel, listener) = try connection(all) {}
        let head = "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: 3000000\r\n\r\n"
        let part = "{\"create_request\":{\"key\":\"" + String(repeating: "A", count: Self.large)
        #expect(try send(head + part, to: channel).contains("etcdserver: too many requests"))
        #expect(listener.counts.admission[.incompleteRequests].refusals == 1)
        others.record(-others.bytes)
        _ = try? channel.finish()
    }

    /// Each connection could keep a message of several megabytes, whatever the number of connections.
    @Test("an unfinished message over a WebSocket closes the connection, and finished ones do not count")
    func webSockets() throws {
        let all = ConnectionMemory()
        var others = fill(all)
        let (channel, listener) = try connection(all) {}
        let head =
            "GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
            + "Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\n\r\n"
        #expect(try send(head, to: channel).hasPrefix("HTTP/1.1 101"))
        /// Begins a message of spaces, whose mask is zero.
        func sendMessage(of announced: UInt64, sent: Int) throws {
            var frame = ByteBuffer(bytes: [0x82, 0xff])
            frame.writeInteger(announced)
            frame.writeInteger(UInt32(0))
            frame.writeRepeatingByte(0x20, count: sent)
            try channel.writeInbound(frame)
            // Long messages are read in parts, with pauses between them.
            channel.embeddedEventLoop.advanceTime(by: .milliseconds(10))
        }
        for _ in 0..<15 { try sendMessage(of: 100_000, sent: 100_000) }
        #expect(channel.isActive)
        try sendMessage(of: 3_000_000, sent: 1_500_000)
        #expect(listener.counts.admission[.incompleteRequests].refusals == 1)
        #expect(!channel.isActive)
        others.record(-others.bytes)
        _ = try? channel.finish()
    }

    @Test("pings between the parts of a WebSocket's message count only while they arrive")
    func pings() throws {
        let all = ConnectionMemory()
        var others = fill(all)
        let (channel, intake) = (EmbeddedChannel(), WebSocketIntake(all) {})
        try channel.pipeline.syncOperations.addHandler(intake)
        channel.connect(to: try SocketAddress(unixDomainSocketPath: "/test"), promise: nil)
        try channel.writeInbound(ByteBuffer(repeating: 0, count: 1_240_000))
        for _ in 0..<5000 {
            try channel.writeInbound(ByteBuffer(repeating: 0, count: 6))
            intake.received(WebSocketFrame(fin: true, opcode: .ping, maskKey: [0, 0, 0, 0], data: ByteBuffer()))
        }
        #expect(channel.isActive)
        try channel.writeInbound(ByteBuffer(repeating: 0, count: 40_000))
        #expect(!channel.isActive)
        others.record(-others.bytes)
        _ = try? channel.finish()
    }
}

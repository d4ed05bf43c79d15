// Tests how much a stream writes at a time, with a connection whose buffer the test controls.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@testable import EtcdPeerTransport

/// Keeps writes until they are flushed, as TLS does. Only then do they fill the channel's buffer.
private final class FakeTLS: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The channel is writable while its buffer has fewer bytes than this.
    private let capacity: Int
    private var keptBytes = 0
    private(set) var flushedBytes = 0
    private var context: ChannelHandlerContext?

    init(capacity: Int) { self.capacity = capacity }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        keptBytes += unwrapOutboundIn(data).readableBytes
    }

    func flush(context: ChannelHandlerContext) {
        // The test channel counts these bytes until `send`.
        context.write(wrapOutboundOut(ByteBuffer(repeating: 0, count: keptBytes)), promise: nil)
        flushedBytes += keptBytes
        keptBytes = 0
        (context.channel as? EmbeddedChannel)?.isWritable = flushedBytes < capacity
    }

    /// The network takes the channel's data.
    func send() { context?.flush() }
}

@Suite("Writing to streams")
struct StreamWriterTests {
    private static let entryBytes = 100_000

    /// Runs `body` with a stream to a follower that needs ten megabytes.
    private func catchUp(capacity: Int, _ body: (StreamWriter, FakeTLS, EmbeddedEventLoop) throws -> Void) throws {
        let loop = EmbeddedEventLoop()
        var settings = PeerTransportSettings(localID: 1, clusterID: 7, peerURLs: [])
        // A stream ends with the first heartbeat that finds its connection full, and without any progress since.
        settings.writeTimeout = .zero
        let transport = PeerTransport(settings, eventLoop: loop, delegate: Recorder(loop))
        defer { transport.stop() }
        let tls = FakeTLS(capacity: capacity)
        let writer = StreamWriter(.append, Peer(2, [try #require(PeerURL("http://127.0.0.1:1"))], isRemote: false, transport))
        writer.attach(EmbeddedChannel(handlers: [tls, HTTPResponseEncoder()], loop: loop), request: [:])
        defer { writer.close() }
        for index in 1...100 as ClosedRange<UInt64> {
            let entry = Entry(term: 3, index: index + 1, data: Bytes([UInt8](repeating: 7, count: Self.entryBytes)))
            let message = Message(type: .append, to: 2, from: 1, term: 3, logTerm: 3, index: index, entries: [entry], commit: index)
            #expect(writer.enqueue(message))
        }
        writer.flush()
        try body(writer, tls, loop)
    }

    /// All waiting entries used to be encoded and encrypted at once.
    @Test("with TLS, too, entries wait while the connection takes no more")
    func fullConnection() throws {
        try catchUp(capacity: 500_000) { _, tls, loop in
            #expect((500_000..<1_000_000).contains(tls.flushedBytes))
            loop.advanceTime(by: .milliseconds(1))
            #expect(tls.flushedBytes < 1_000_000)
        }
    }

    @Test("a full connection is closed only if it takes no data at all")
    func slowConnection() throws {
        try catchUp(capacity: 500_000) { writer, tls, loop in
            tls.send()
            loop.advanceTime(by: .seconds(2))
            #expect(writer.isWorking)
            loop.advanceTime(by: .seconds(2))
            #expect(!writer.isWorking)
        }
    }

    @Test("a stream whose connection takes everything pauses after each megabyte")
    func pauses() throws {
        try catchUp(capacity: .max) { writer, tls, loop in
            #expect((PeerLimit.streamBurst..<2 * PeerLimit.streamBurst).contains(tls.flushedBytes))
            for _ in 0..<10 { loop.advanceTime(by: PeerLimit.streamPause) }
            #expect(tls.flushedBytes > 100 * Self.entryBytes)
        }
    }
}

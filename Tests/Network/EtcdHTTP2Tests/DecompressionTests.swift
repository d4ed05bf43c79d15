import CEtcdZlib
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdHTTP2

@Suite("Compressed messages")
struct DecompressionTests {
    private static let gap = TimeAmount.milliseconds(1)
    /// A gRPC message of a megabyte, which takes a kilobyte on the wire.
    private static let message: [UInt8] = {
        var stream = z_stream()
        guard czlib_deflate_init_gzip(&stream, 9) == Z_OK else { return [] }
        defer { deflateEnd(&stream) }
        var input = [UInt8](repeating: 0, count: 1 << 20)
        var output = [UInt8](repeating: 0, count: 10_000)
        let count = input.withUnsafeMutableBufferPointer { source in
            output.withUnsafeMutableBufferPointer { target in
                stream.next_in = source.baseAddress
                stream.avail_in = UInt32(source.count)
                stream.next_out = target.baseAddress
                stream.avail_out = UInt32(target.count)
                _ = deflate(&stream, Z_FINISH)
                return target.count - Int(stream.avail_out)
            }
        }
        return RawClient.message(Array(output[..<count]), flag: 1)
    }()

    private func connection(_ turns: LoopTurns = LoopTurns()) throws -> RawClient {
        let client = try RawClient(turns: turns)
        client.application.responseBytes = 1
        return client
    }

    /// Sends calls with one message each, all in one read.
    private func call(_ client: RawClient, _ streams: [UInt32], _ message: [UInt8] = message) throws {
        let head = RawClient.head(fields: [("grpc-encoding", "gzip")])
        let bytes = streams.flatMap { RawClient.frame(1, 4, $0, head) + RawClient.frame(0, 1, $0, message) }
        try client.channel.writeInbound(ByteBuffer(bytes: bytes))
    }

    @Test("after each large one, other connections are served")
    func oneAtATime() throws {
        let client = try connection()
        try call(client, [1, 3, 5, 7, 9])
        #expect(client.application.messages.count == 1)
        client.channel.embeddedEventLoop.run()
        #expect(client.application.messages.count == 1, "the event loop has not looked at its sockets")
        client.channel.embeddedEventLoop.advanceTime(by: Self.gap)
        #expect(client.application.messages.count == 2)
        // Messages that are not compressed need not wait.
        try call(client, [11], RawClient.message([1]))
        #expect(client.application.messages.map(\.count) == [1 << 20, 1 << 20, 1])
        client.advanceTime(by: 10 * Self.gap)
        #expect(client.application.messages.count == 6)
        #expect([1, 3, 5, 7, 9, 11].allSatisfy { client.fields($0)["grpc-status"] == "0" })
    }

    @Test("the messages of one stream stay in order, and its end comes after them")
    func oneStream() throws {
        let client = try connection()
        try call(client, [1], Self.message + RawClient.message([7]) + Self.message + Self.message)
        #expect(client.application.messages.map(\.count) == [1 << 20, 1])
        client.advanceTime(by: 10 * Self.gap)
        #expect(client.application.messages.map(\.count) == [1 << 20, 1, 1 << 20, 1 << 20])
        #expect(client.fields(1)["grpc-status"] == "0" && client.dataBytes(1).count == 4 * 6)
    }

    @Test("a connection with many of them does not keep back those of others")
    func connections() throws {
        let turns = LoopTurns()
        let (heavy, light) = (try connection(turns), try connection(turns))
        try call(heavy, [1, 3, 5, 7, 9])
        try call(light, [1])
        for _ in 0..<2 { heavy.channel.embeddedEventLoop.advanceTime(by: Self.gap) }
        #expect(heavy.application.messages.count == 2 && light.application.messages.count == 1)
    }

    @Test("a connection is not read while many of its streams wait")
    func manyStreams() throws {
        /// Counts how often the connection asks for more bytes.
        final class ReadCounter: ChannelOutboundHandler {
            typealias OutboundIn = ByteBuffer
            var count = 0
            func read(context: ChannelHandlerContext) { count += 1 }
        }
        let client = try connection()
        let reads = ReadCounter()
        try client.channel.pipeline.syncOperations.addHandler(reads, position: .first)
        client.channel.read()
        #expect(reads.count == 1)
        try call(client, (0..<70).map { UInt32(2 * $0 + 1) })
        client.channel.read()
        #expect(reads.count == 1)
        for _ in 0..<4 { client.channel.embeddedEventLoop.advanceTime(by: Self.gap) }
        #expect(reads.count == 1, "65 wait")
        client.channel.embeddedEventLoop.advanceTime(by: Self.gap)
        #expect(reads.count == 2)
    }

    @Test("a message with a wrong checksum costs as much as a valid one")
    func damaged() throws {
        let client = try connection()
        var damaged = Self.message
        damaged[damaged.count - 5] ^= 1
        try call(client, [1, 3], damaged)
        client.collect()
        #expect(client.application.ends.count == 1)
        client.advanceTime(by: 10 * Self.gap)
        #expect(client.application.ends.count == 2 && client.fields(3)["grpc-status"] == "13")
    }
}

import EtcdAdmission
import EtcdBase
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdHTTP2

/// Takes everything at once, and reports to be writable again before the write has returned.
private final class FastSocket: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    func flush(context: ChannelHandlerContext) {
        context.flush()
        context.fireChannelWritabilityChanged()
    }
}

@Suite("HTTP/2 server")
struct ServerHandlerTests {
    @Test("a unary call gets headers, a message and trailers")
    func unary() throws {
        let client = try RawClient()
        client.call(1)
        client.data(1, RawClient.message([1, 2, 3]))
        #expect(client.application.messages == [[1, 2, 3]])
        #expect(client.dataBytes(1) == RawClient.message([1, 2, 3]))
        let fields = client.fields(1)
        #expect(fields[":status"] == "200" && fields["content-type"] == "application/grpc" && fields["grpc-status"] == "0")
    }

    @Test("messages may be split anywhere, and several may arrive at once", arguments: 1...12)
    func framing(cut: Int) throws {
        let client = try RawClient()
        client.call(1)
        let bytes = RawClient.message([]) + RawClient.message(Array(0..<40)) + RawClient.message([9])
        var at = 0
        while at < bytes.count {
            let end = min(bytes.count, at + cut)
            client.data(1, Array(bytes[at..<end]), ends: end == bytes.count)
            at = end
        }
        #expect(client.application.messages == [[], Array(0..<40), [9]])
        #expect(client.fields(1)["grpc-status"] == "0")
    }

    @Test("a message above the size limit is refused before it is read")
    func oversized() throws {
        let client = try RawClient(HTTP2ServerSettings(messageBytesMax: 100))
        client.call(1)
        client.data(1, [0, 0, 0, 0, 101], ends: false)
        let fields = client.fields(1)
        #expect(fields["grpc-status"] == "8" && fields["grpc-message"] == "grpc: received message larger than max (101 vs. 100)")
        #expect(client.application.messages.isEmpty)
        #expect(client.frames.contains { $0.type == 3 && $0.stream == 1 && $0.errorCode == 0 }, "the rest need not come")
        client.call(3)
        client.data(3, RawClient.message([UInt8](repeating: 1, count: 100)))
        #expect(client.application.messages.count == 1, "the connection goes on")
    }

    @Test("invalid compressed messages and unknown encodings are refused")
    func compression() throws {
        let client = try RawClient()
        client.call(1)
        client.data(1, RawClient.message([1], flag: 1))
        #expect(client.fields(1)["grpc-status"] == "13")
        client.call(3, fields: [("grpc-encoding", "gzip")])
        client.data(3, RawClient.message([1, 2, 3], flag: 1))
        #expect(client.fields(3)["grpc-status"] == "13")
        client.call(5, fields: [("grpc-encoding", "snappy")])
        #expect(client.fields(5)["grpc-status"] == "12")
        #expect(client.application.messages.isEmpty)
    }

    @Test("an incomplete message at the end of a call is an error")
    func truncated() throws {
        let client = try RawClient()
        client.call(1)
        client.data(1, [0, 0, 0, 0, 9, 1])
        #expect(client.fields(1)["grpc-status"] == "13")
    }

    @Test(
        "the application learns that a call has ended because of malformed input",
        arguments: [
            ([0, 0x7f, 0xff, 0xff, 0xff], 8), ([0, 0, 0, 0, 9, 1], 13), ([1, 0, 0, 0, 1, 5], 13),
        ] as [([UInt8], Int)])
    func malformedCalls(bytes: [UInt8], status: Int) throws {
        let client = try RawClient()
        client.application.isResponding = false
        client.call(1)
        client.data(1, RawClient.message([1]), ends: false)
        client.data(1, bytes)
        #expect(client.fields(1)["grpc-status"] == String(status))
        var reported: Int?
        if let end = client.application.ends.first, case .failed(status: let found) = end { reported = found }
        #expect(client.application.ends.count == 1 && reported == status)
    }

    @Test("the announced size of a message reserves no memory, and the message arrives complete", arguments: [1, 977, 16_000])
    func announcedSizes(piece: Int) throws {
        let client = try RawClient()
        let bytes = [UInt8](repeating: 7, count: 200_000)
        let message = RawClient.message(bytes)
        client.call(1)
        client.data(1, Array(message[..<6]), ends: false)
        let stream = try #require(client.application.streams.first)
        #expect(stream.request.bytes.capacity < 1000)
        var at = 6
        while at < message.count {
            let end = min(message.count, at + (at < 1000 ? piece : 16_000))
            client.data(1, Array(message[at..<end]), ends: end == message.count)
            #expect(stream.request.bytes.capacity < 3 * end + 1000)
            at = end
        }
        #expect(client.application.messages == [bytes])
    }

    @Test("a response that ends the call before the client has ended its side leads to no reset", arguments: [true, false])
    func earlyResponse(inOneRead: Bool) throws {
        let client = try RawClient()
        client.application.endsEarly = true
        for stream in stride(from: UInt32(1), to: 1001, by: 2) {
            client.call(stream)
            let data = RawClient.frame(0, 0, stream, RawClient.message([1])), end = RawClient.frame(0, 1, stream, [])
            if inOneRead {
                client.send(data + end)
            } else {
                client.send(data)
                client.send(end)
            }
            #expect(client.dataBytes(stream) == RawClient.message([1]))
        }
        #expect(client.handler.openStreams == 0)
        client.advanceTime(by: .seconds(5))
        #expect(!client.frames.contains { $0.type == 3 } && client.goAway == nil)
    }

    @Test("if a client does not end its side of a finished call, the stream is reset once")
    func halfClosedCall() throws {
        let client = try RawClient()
        client.application.endsEarly = true
        for stream in stride(from: UInt32(1), to: 21, by: 2) {
            client.call(stream)
            client.data(stream, RawClient.message([1]), ends: false)
        }
        #expect(client.fields(19)["grpc-status"] == "0")
        #expect(!client.frames.contains { $0.type == 3 } && client.handler.openStreams == 10)
        client.advanceTime(by: .seconds(5))
        #expect(client.frames.filter { $0.type == 3 }.map(\.stream) == Array(stride(from: UInt32(1), to: 21, by: 2)))
        #expect(client.frames.filter { $0.type == 3 }.allSatisfy { $0.errorCode == 0 })
        #expect(client.handler.openStreams == 0)
    }

    @Test("finished calls that a client leaves open are limited in number")
    func manyHalfClosedCalls() throws {
        let client = try RawClient()
        client.application.endsEarly = true
        for stream in stride(from: UInt32(1), to: 2001, by: 2) {
            client.send(RawClient.frame(1, 4, stream, RawClient.head()) + RawClient.frame(0, 0, stream, RawClient.message([1])))
        }
        #expect(client.handler.openStreams <= 256)
    }

    @Test("a request that is no gRPC call is handled as plain HTTP, with its body")
    func plainHTTP() throws {
        let client = try RawClient()
        let block: [UInt8] = [0x83, 0x86] + RawClient.literal(":path", "/v3/kv/put") + RawClient.literal(":authority", "a")
        client.send(RawClient.frame(1, 4, 1, block))
        client.data(1, [1, 2], ends: false)
        client.data(1, [3])
        #expect(client.application.requests.map(\.path) == ["/v3/kv/put"] && client.application.requests.first?.body == [1, 2, 3])
        #expect(client.fields(1)[":status"] == "200" && client.dataBytes(1) == [1, 2, 3])
    }

    @Test("a body can be delivered in pieces as they arrive, and they wait while the application has paused them")
    func pieces() throws {
        let client = try RawClient()
        (client.application.isResponding, client.application.wantsPieces) = (false, true)
        let block: [UInt8] = [0x83, 0x86] + RawClient.literal(":path", "/v3/watch") + RawClient.literal(":authority", "a")
        client.send(RawClient.frame(1, 4, 1, block))
        client.data(1, [1, 2], ends: false)
        #expect(client.application.messages == [[1, 2]])
        let stream = try #require(client.application.streams.first)
        stream.pauseRequests()
        client.data(1, [3], ends: false)
        client.data(1, [4])
        #expect(client.application.messages == [[1, 2]] && client.application.finishedCount == 0)
        stream.resumeRequests()
        client.runDeferredWork()
        #expect(client.application.messages == [[1, 2], [3, 4]] && client.application.finishedCount == 1)
        #expect(client.application.requests.isEmpty)
    }

    @Test("a reset or a lost connection ends the call for the application, once")
    func ends() throws {
        let client = try RawClient()
        client.application.isResponding = false
        client.call(1)
        client.call(3)
        client.send(RawClient.frame(3, 0, 1, [0, 0, 0, 8]))
        #expect(client.application.ends.count == 1 && client.handler.openStreams == 1)
        _ = try client.channel.finish(acceptAlreadyClosed: true)
        #expect(client.application.ends.count == 2 && client.application.isClosed)
    }

    @Test("a client that opens and resets streams endlessly loses its connection")
    func rapidReset() throws {
        let client = try RawClient()
        client.application.isResponding = false
        var stream: UInt32 = 1
        while client.goAway == nil, stream < 20_001 {
            client.send(RawClient.frame(1, 4, stream, RawClient.head()) + RawClient.frame(3, 0, stream, [0, 0, 0, 8]))
            stream += 2
        }
        #expect(client.goAway != nil, "nobody may do this ten thousand times")
        #expect(client.handler.openStreams == 0)
    }

    @Test("a client may cancel any number of calls that have a response")
    func cancelledCalls() throws {
        let client = try RawClient()
        for stream in stride(from: UInt32(1), to: 4001, by: 2) {
            let call = RawClient.frame(1, 4, stream, RawClient.head()) + RawClient.frame(0, 0, stream, RawClient.message([1]))
            client.send(call + RawClient.frame(3, 0, stream, [0, 0, 0, 8]))
        }
        #expect(client.goAway == nil && client.channel.isActive && client.application.messages.count == 2000)
    }

    @Test("an endless header block is cut off")
    func continuationFlood() throws {
        let client = try RawClient()
        client.send(RawClient.frame(1, 0, 1, RawClient.head()))
        let piece = RawClient.literal("x-filler", String(repeating: "y", count: 100))
        let block = (0..<100).flatMap { _ in piece }
        for _ in 0..<200 where client.channel.isActive && client.goAway == nil && !client.frames.contains(where: { $0.type == 3 }) {
            client.send(RawClient.frame(9, 0, 1, block))
        }
        #expect(client.goAway != nil || client.frames.contains { $0.type == 3 } || !client.channel.isActive)
        #expect(client.application.messages.isEmpty && client.application.streams.isEmpty)
    }

    @Test("a header block with many small fields is refused")
    func headerBomb() throws {
        let client = try RawClient()
        client.call(1, fields: (0..<200).map { ("x-\($0)", "v") })
        #expect(client.application.streams.isEmpty)
        #expect(client.frames.contains { $0.type == 3 && $0.stream == 1 } || client.goAway != nil)
    }

    @Test("streams above the limit are refused, and a client that knows the limit and exceeds it loses its connection")
    func concurrentStreams() throws {
        let client = try RawClient(HTTP2ServerSettings(messageBytesMax: 100, concurrentStreamsMax: 3))
        client.application.isResponding = false
        for stream in stride(from: UInt32(1), through: 9, by: 2) { client.call(stream) }
        #expect(client.application.streams.count == 3 && client.handler.openStreams == 3)
        #expect(client.frames.filter { $0.type == 3 }.map(\.stream) == [7, 9])
        #expect(client.frames.filter { $0.type == 3 }.allSatisfy { $0.errorCode == 7 }, "REFUSED_STREAM: safe to try again")
        // The client must keep the limit once it has acknowledged the settings.
        client.send(RawClient.frame(4, 1, 0, []))
        client.call(11)
        #expect((client.goAway ?? 0) != 0 && client.application.streams.count == 3)
    }

    @Test("frequent pings end the connection, unless data is sent between them")
    func pings() throws {
        let ping = RawClient.frame(6, 0, 0, [UInt8](repeating: 0, count: 8))
        let client = try RawClient()
        client.application.isResponding = false
        client.call(1)
        for _ in 0..<6 { client.send(ping) }
        #expect(client.goAway == 11, "ENHANCE_YOUR_CALM")
        #expect(client.frames.last { $0.type == 7 }.map { String(decoding: $0.payload.dropFirst(8), as: UTF8.self) } == "too_many_pings")
        let busy = try RawClient()
        busy.call(1)
        for _ in 0..<20 {
            busy.data(1, RawClient.message([1]), ends: false)
            busy.send(ping)
        }
        #expect(busy.goAway == nil)
    }

    @Test("responses stay within the client's flow-control windows")
    func windows() throws {
        let client = try RawClient()
        client.call(1)
        for _ in 0..<4 { client.data(1, RawClient.message([UInt8](repeating: 5, count: 16_000)), ends: false) }
        for _ in 0..<4 { client.data(1, RawClient.message([UInt8](repeating: 5, count: 16_000)), ends: false) }
        #expect(client.dataBytes(1).count == 65_535, "the window that every client has at first")
        client.send(RawClient.frame(8, 0, 0, [0, 1, 0, 0]) + RawClient.frame(8, 0, 1, [0, 1, 0, 0]))
        #expect(client.dataBytes(1).count == 8 * 16_005)
    }

    @Test(
        "protocol violations end the connection: window overflows, frames of unknown streams, invalid settings",
        arguments: [
            RawClient.frame(8, 0, 0, [0x7f, 0xff, 0xff, 0xff]), RawClient.frame(0, 0, 99, [1]), RawClient.frame(9, 4, 1, [1]),
            RawClient.frame(4, 0, 0, [0, 4, 0xff, 0xff, 0xff, 0xff]), RawClient.frame(4, 0, 1, []), RawClient.frame(6, 0, 0, [1]),
        ])
    func violations(bytes: [UInt8]) throws {
        let client = try RawClient()
        client.send(bytes)
        #expect((client.goAway ?? 0) != 0)
        #expect(!client.channel.isActive || client.handler.openStreams == 0)
    }

    @Test("a connection without the HTTP/2 preface is closed")
    func preface() throws {
        let client = try RawClient(greets: false)
        client.send(Array("PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n".utf8) + RawClient.frame(4, 0, 0, []))
        #expect(!client.channel.isActive)
    }

    @Test("after a shutdown, open calls finish and new ones are refused")
    func shutDown() throws {
        let client = try RawClient()
        client.call(1)
        client.handler.shutDown()
        client.collect()
        #expect(client.goAway == 0)
        client.data(1, RawClient.message([7]))
        #expect(client.fields(1)["grpc-status"] == "0")
        #expect(!client.channel.isActive, "the last call was answered")
    }

    /// Keeps a connection open whose output has ended, as a socket does.
    private final class HalfClosure: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer

        var modes: [CloseMode] = []

        func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
            modes.append(mode)
            if mode == .all { context.close(promise: promise) }
        }
    }

    @Test("after a shutdown, a client may send until it has received the last bytes")
    func lastBytes() throws {
        let client = try RawClient()
        let closure = HalfClosure()
        try client.channel.pipeline.syncOperations.addHandler(closure, position: .first)
        client.handler.shutDown()
        client.runDeferredWork()
        let isBusy = client.handler.isBusy { _ in false }
        #expect(closure.modes == [.output] && isBusy)
        client.send(RawClient.frame(8, 0, 0, [0, 0, 1, 0]))
        #expect(client.channel.isActive)
        client.advanceTime(by: .seconds(5))
        #expect(closure.modes == [.output, .all] && !client.channel.isActive)
    }

    @Test("calls that begin before the client learns of the shutdown are served, and later ones refused")
    func announcedShutDown() throws {
        let client = try RawClient()
        client.call(1)
        client.handler.announceShutDown()
        client.collect()
        #expect(client.frames.filter { $0.type == 7 }.map { $0.payload.prefix(4) } == [[0x7f, 0xff, 0xff, 0xff]])
        #expect(client.handler.isBusy { _ in false }, "the client may not have heard of it")
        client.call(3)
        client.data(3, RawClient.message([3]))
        #expect(client.dataBytes(3) == RawClient.message([3]))
        let ping = try #require(client.frames.last { $0.type == 6 && $0.flags == 0 })
        client.send(RawClient.frame(6, 1, 0, ping.payload))
        #expect(client.frames.filter { $0.type == 7 }.map { $0.payload.prefix(4) }.last == [0, 0, 0, 3])
        #expect(client.handler.isBusy { _ in true } && !client.handler.isBusy { _ in false })
        client.call(5)
        client.data(5, RawClient.message([5]))
        #expect(client.dataBytes(5).isEmpty && client.application.messages == [[3]])
        client.data(1, RawClient.message([1]))
        #expect(client.fields(1)["grpc-status"] == "0")
        #expect(!client.channel.isActive, "the last call was answered")
    }

    @Test("a connection that begins after the announcement of the shutdown learns of it, and its first calls are served")
    func lateConnection() throws {
        let client = try RawClient(isLate: true)
        client.call(1)
        client.data(1, RawClient.message([1]))
        #expect(client.dataBytes(1) == RawClient.message([1]))
        // The server sends GOAWAY, then the ping whose acknowledgement ends the time for new calls.
        #expect(client.frames.filter { $0.type == 7 || ($0.type == 6 && $0.flags == 0) }.map(\.type) == [7, 6])
    }

    @Test("each call has its own header fields, whether they repeat those of the previous call or differ from them")
    func repeatedHeads() throws {
        let client = try RawClient()
        let fields: [[(String, String)]] = [
            [], [], [("token", "one")], [("token", "one")], [("token", "two")], [("taken", "two")], [("token", "two"), ("x", "")],
            [("token", "two")], [], [("x", "tokentwo")], [("grpc-timeout", "5S"), ("token", "two")], [("token", "two")],
            [("x", String(repeating: "y", count: 100))] + (0..<60).map { ("x-\($0)", String(repeating: "z", count: 90)) },
            [("token", "two")], [],
        ]
        for (index, fields) in fields.enumerated() { client.call(UInt32(2 * index + 1), fields: fields) }
        let streams = client.application.streams
        try #require(streams.count == fields.count)
        for (stream, fields) in zip(streams, fields) {
            let expected = fields.filter { $0.0 != "grpc-timeout" }
            #expect(stream.head.fields.map(\.name) == expected.map(\.0) && stream.head.fields.map(\.value) == expected.map(\.1))
            #expect(stream.head.path == "/svc/Method" && stream.head.method == "POST" && stream.head.authority == "a")
            #expect((stream.deadline != nil) == (fields.count != expected.count))
        }
        #expect(streams[0].head === streams[1].head && streams[2].head === streams[3].head, "what is the same is not read again")
    }

    @Test(
        "grpc-timeout has the format that gRPC specifies, and any other text means no deadline",
        arguments: [
            ("1n", true), ("99999999H", true), ("12345678m", true), ("5S", true), ("123456789S", false), ("S", false), ("", false),
            ("-5S", false), ("+5S", false), ("5", false), ("5x", false), ("5 S", false),
        ])
    func timeouts(text: String, isDeadline: Bool) throws {
        let client = try RawClient()
        client.application.isResponding = false
        client.call(1, fields: [("grpc-timeout", text)])
        #expect((client.application.streams.first?.deadline != nil) == isDeadline)
    }

    @Test("a client that does not read its responses gets no more beyond a limit, and all of them when it reads")
    func backlog() throws {
        let client = try RawClient(HTTP2ServerSettings(messageBytesMax: 100))
        client.application.isResponding = false
        // The windows of the streams are open, but not the connection's.
        client.send(RawClient.frame(4, 0, 0, [0, 4, 0x7f, 0xff, 0xff, 0xff]))
        let response = Bytes([UInt8](repeating: 7, count: 1 << 20))
        var (answered, waiting) = (0, 0)
        for stream in stride(from: UInt32(1), to: 201, by: 2) {
            client.call(stream)
            let call = try #require(client.application.streams.last)
            let work = {
                call.send(response)
                call.finish(status: 0)
                answered += 1
            }
            if call.isBacklogFull {
                waiting += 1
                call.whenBacklogShrinks(work)
            } else {
                work()
            }
        }
        #expect(answered >= 64 && answered <= 66 && answered + waiting == 100)
        #expect(client.meter.counts[.responseMemory].waiting == waiting)
        // The queued response of a cancelled call is removed.
        client.send(RawClient.frame(3, 0, 1, [0, 0, 0, 8]))
        let before = answered
        client.send(RawClient.frame(8, 0, 0, [0x00, 0x80, 0, 0]))
        #expect(answered > before && answered < 100, "eight megabytes taken")
        client.send(RawClient.frame(8, 0, 0, [0x70, 0, 0, 0]))
        for _ in 0..<100 where answered < 100 { client.send([]) }
        #expect(answered == 100 && client.meter.counts[.responseMemory].waiting == 0)
        #expect(client.fields(199)["grpc-status"] == "0")
    }

    @Test("an expected response counts towards the backlog until it is made, even if its call is cancelled")
    func expectedResponses() throws {
        let client = try RawClient(HTTP2ServerSettings(messageBytesMax: 100))
        client.application.isResponding = false
        client.call(1)
        let first = try #require(client.application.streams.last)
        let came = first.expectResponse(65 << 20)
        #expect(first.isBacklogFull)
        client.send(RawClient.frame(3, 0, 1, [0, 0, 0, 8]))
        client.call(3)
        let second = try #require(client.application.streams.last)
        #expect(second.isBacklogFull)
        var hasRun = false
        second.whenBacklogShrinks { hasRun = true }
        client.send([])
        #expect(!hasRun)
        came()
        #expect(!second.isBacklogFull)
        client.runDeferredWork()
        #expect(hasRun)
        // After a response is sent, its own size counts instead of the expected one.
        let third = second.expectResponse(65 << 20)
        second.send(Bytes([UInt8](repeating: 7, count: 66 << 20)))
        second.finish(status: 0)
        third()
        client.call(5)
        #expect(try #require(client.application.streams.last).isBacklogFull)
    }

    @Test("messages of a stream wait while its client leaves the responses unread")
    func unreadStream() throws {
        let client = try RawClient()
        // A client may use the whole window of a stream once it has acknowledged the settings.
        client.send(RawClient.frame(4, 1, 0, []))
        client.send(RawClient.frame(4, 0, 0, [0, 4, 0, 0, 0, 0]) + RawClient.frame(8, 0, 0, [0x70, 0, 0, 0]))
        let message = RawClient.message([UInt8](repeating: 5, count: 16_000))
        client.call(1)
        for _ in 0..<120 { client.data(1, message, ends: false) }
        let stream = try #require(client.application.streams.first)
        #expect(client.application.messages.count == 66, "responses of a megabyte, and the one that exceeds it")
        #expect(stream.queuedBytes < 1100 << 10 && stream.request.bytes.count == 54 * message.count)
        client.send(RawClient.frame(8, 0, 1, [0x10, 0, 0, 0]))
        for _ in 0..<10 { client.send([]) }
        #expect(client.application.messages.count == 120 && client.dataBytes(1).count == 120 * message.count)
        // The stream has its whole window again.
        for _ in 0..<120 { client.data(1, message, ends: false) }
        #expect(client.application.messages.count == 240 && client.goAway == nil && stream.isOpen)
        // The end of the stream is delivered after the messages that wait.
        client.call(3)
        for position in 1...70 { client.data(3, message, ends: position == 70) }
        #expect(client.application.messages.count == 306 && client.fields(3)["grpc-status"] == nil)
        client.send(RawClient.frame(8, 0, 3, [0x10, 0, 0, 0]))
        for _ in 0..<10 { client.send([]) }
        #expect(client.application.messages.count == 310 && client.fields(3)["grpc-status"] == "0")
    }

    @Test("a message that is sent as soon as the stream is writable arrives")
    func writableStream() throws {
        let client = try RawClient()
        client.application.isResponding = false
        client.call(1)
        let stream = try #require(client.application.streams.first)
        stream.send(Bytes([1]))
        stream.whenWritable { stream.whenWritable { stream.send(Bytes([2])) } }
        client.runDeferredWork()
        #expect(client.dataBytes(1) == RawClient.message([1]) + RawClient.message([2]))
    }

    @Test("messages of a stream wait while the application has paused them")
    func pausedStream() throws {
        let client = try RawClient()
        client.call(1)
        client.data(1, RawClient.message([1]), ends: false)
        let stream = try #require(client.application.streams.first)
        stream.pauseRequests()
        client.data(1, RawClient.message([2]) + RawClient.message([3]), ends: true)
        #expect(client.application.messages.count == 1 && stream.isOpen)
        stream.resumeRequests()
        client.runDeferredWork()
        #expect(client.application.messages.count == 3 && client.fields(1)["grpc-status"] == "0")
    }

    @Test("requests wait while their client leaves the responses unread, and none is lost", arguments: [true, false])
    func unreadPages(areCalls: Bool) throws {
        let client = try RawClient()
        client.application.responseBytes = 1 << 20
        // The windows of the streams are open, but not the connection's.
        client.send(RawClient.frame(4, 0, 0, [0, 4, 0x7f, 0xff, 0xff, 0xff]))
        let page: [UInt8] = [0x82, 0x86] + RawClient.literal(":path", "/metrics") + RawClient.literal(":authority", "a")
        for stream in stride(from: UInt32(1), to: 201, by: 2) {
            if areCalls {
                client.call(stream)
                client.data(stream, RawClient.message([1]))
            } else {
                client.send(RawClient.frame(1, 5, stream, page))
            }
        }
        var made: Int { client.application.messages.count + client.application.requests.count }
        #expect(made >= 64 && made <= 66)
        // A request that is cancelled while it waits gets no response.
        client.send(RawClient.frame(3, 0, 199, [0, 0, 0, 8]))
        client.send(RawClient.frame(8, 0, 0, [0x70, 0, 0, 0]))
        for _ in 0..<100 where made < 99 { client.send([]) }
        #expect(made == 99)
        #expect(client.dataBytes(197).count >= 1 << 20 && client.dataBytes(199).isEmpty)
    }

    @Test("the response to a HEAD request has no body")
    func headRequest() throws {
        let client = try RawClient()
        client.application.responseBytes = 3
        let fields = [(":method", "HEAD"), (":scheme", "http"), (":path", "/health"), (":authority", "a")]
        client.send(RawClient.frame(1, 5, 1, fields.flatMap { RawClient.literal($0.0, $0.1) }))
        #expect(client.fields(1)[":status"] == "200" && client.dataBytes(1).isEmpty)
        #expect(client.frames.contains { $0.type == 0 && $0.stream == 1 && $0.flags & 1 == 1 })
    }

    @Test("a connection with many requests at once gives way to others on its event loop")
    func turns() throws {
        let client = try RawClient()
        client.application.responseBytes = 100 << 10
        client.send(RawClient.frame(4, 0, 0, [0, 4, 0x7f, 0xff, 0xff, 0xff]) + RawClient.frame(8, 0, 0, [0x70, 0, 0, 0]))
        let page: [UInt8] = [0x82, 0x86] + RawClient.literal(":path", "/metrics") + RawClient.literal(":authority", "a")
        let requests = stride(from: UInt32(1), to: 101, by: 2).flatMap { RawClient.frame(1, 5, $0, page) }
        try client.channel.writeInbound(ByteBuffer(bytes: requests))
        #expect(client.application.requests.count == 3)
        client.runDeferredWork()
        #expect(client.application.requests.count == 50 && client.dataBytes(99).count == 100 << 10)
    }

    @Test("a large response gives way to other connections after each megabyte", arguments: [false, true])
    func parts(isSocketFast: Bool) throws {
        let client = try RawClient()
        if isSocketFast { try client.channel.pipeline.syncOperations.addHandler(FastSocket(), position: .first) }
        client.application.responseBytes = 5 << 20
        client.send(RawClient.frame(4, 0, 0, [0, 4, 0x7f, 0xff, 0xff, 0xff]) + RawClient.frame(8, 0, 0, [0x70, 0, 0, 0]))
        let page: [UInt8] = [0x82, 0x86] + RawClient.literal(":path", "/metrics") + RawClient.literal(":authority", "a")
        try client.channel.writeInbound(ByteBuffer(bytes: RawClient.frame(1, 5, 1, page)))
        client.channel.embeddedEventLoop.run()
        client.collect()
        #expect((1 << 20..<3 << 19).contains(client.dataBytes(1).count))
        client.send([])
        #expect(client.dataBytes(1).count == 5 << 20)
    }

    @Test("each call ends at its own deadline, and calls without one stay open")
    func deadlines() throws {
        let client = try RawClient()
        client.application.isResponding = false
        var random = SeededRandom(seed: 4)
        var due: [UInt32: Int64] = [:]
        for stream in stride(from: UInt32(1), to: 401, by: 2) {
            let milliseconds = Int64.random(in: 100..<10_000, using: &random)
            let isLimited = stream % 8 != 1
            client.call(stream, fields: isLimited ? [("grpc-timeout", "\(milliseconds)m")] : [])
            if isLimited { due[stream] = milliseconds }
        }
        for stream in due.keys.sorted() where Bool.random(using: &random) {
            client.send(RawClient.frame(3, 0, stream, [0, 0, 0, 8]))
            due[stream] = nil
        }
        let given = client.application.ends.count
        var now: Int64 = 0
        while now < 10_100 {
            client.advanceTime(by: .milliseconds(50))
            now += 50
            let late = due.filter { $0.value + 10 <= now }.count
            let lateOrNearly = due.filter { $0.value <= now }.count
            #expect((late...lateOrNearly).contains(client.application.ends.count - given))
        }
        #expect(client.application.ends.count - given == due.count)
        #expect(client.handler.openStreams == 50)
        for (stream, _) in due { #expect(client.fields(stream)["grpc-status"] == "4") }
    }

    @Test("a call that its client cancels at the deadline is late, and not cancelled")
    func cancelledLate() throws {
        for (milliseconds, end) in [(80, "cancelled"), (100, "deadlineExceeded")] as [(Int64, String)] {
            let client = try RawClient()
            client.application.isResponding = false
            client.call(1, fields: [("grpc-timeout", "100m")])
            client.advanceTime(by: .milliseconds(milliseconds))
            client.send(RawClient.frame(3, 0, 1, [0, 0, 0, 8]))
            #expect(client.application.ends.map { "\($0)" } == [end])
        }
    }

    @Test("messages in parts and whole messages are sent in order, whatever the client's windows", arguments: [1, 4, 5, 7, 100])
    func parts(step: UInt8) throws {
        let client = try RawClient()
        client.application.isResponding = false
        // The window is empty at first, and opens by a few bytes at a time.
        client.send(RawClient.frame(4, 0, 0, [0, 4, 0, 0, 0, 0]))
        client.call(1)
        let stream = try #require(client.application.streams.first)
        stream.send([1, 2], [], [3])
        stream.send([])
        stream.send([4, 5, 6, 7])
        stream.send([], [], [])
        stream.finish(status: 0)
        let expected = RawClient.message([1, 2, 3]) + RawClient.message([]) + RawClient.message([4, 5, 6, 7]) + RawClient.message([])
        #expect(stream.queuedBytes == expected.count)
        for _ in 0..<expected.count { client.send(RawClient.frame(8, 0, 1, [0, 0, 0, step])) }
        #expect(client.dataBytes(1) == expected && stream.queuedBytes == 0)
        #expect(client.fields(1)["grpc-status"] == "0")
    }
}

// Tests of the gateway's conversions on other threads. The test takes the place of these threads.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Conversions of large JSON")
struct JSONConversionsTests {
    private final class OtherThread {
        private let eventLoop: EmbeddedEventLoop
        private(set) var jobs: [@Sendable () -> Void] = []

        init(_ conversions: JSONConversions, _ eventLoop: EmbeddedEventLoop) {
            self.eventLoop = eventLoop
            conversions.runElsewhere = { [unowned self] in jobs.append($0) }
        }

        func run() {
            while !jobs.isEmpty {
                jobs.removeFirst()()
                eventLoop.run()
            }
        }
    }

    private static let text = String(repeating: "A", count: 100_000)

    /// The call that the member has got.
    private func forwardedCall(_ connection: TestConnection) -> (CallID, ClientCall)? {
        for case .call(let id, let call) in connection.events { return (id, call) }
        return nil
    }

    @Test("a large request and its large response do not use the event loop's time")
    func unary() throws {
        let connection = try TestConnection()
        let other = OtherThread(connection.listener.conversions, connection.channel.embeddedEventLoop)
        let small = try connection.send("/v3/kv/range", #"{"key":"YQ=="}"#)
        connection.listener.receive([[.success(small, Bytes())]])
        #expect(try connection.received().hasSuffix("\r\n\r\n{}") && other.jobs.isEmpty)

        #expect(try connection.send("/v3/kv/range", #"{"key":"\#(Self.text)"}"#) == 0 && other.jobs.count == 1)
        other.run()
        let (id, call) = try #require(forwardedCall(connection))
        #expect(try RangeRequest(decoding: call.request.message).key.count == 75_000)
        let response = RangeResponse(kvs: [KeyValue(key: "k", value: Bytes(Self.text)).encoded()], count: 1)
        connection.listener.receive([[.success(id, response.encoded())]])
        #expect(try connection.received().isEmpty && other.jobs.count == 1)
        other.run()
        #expect(try connection.received().hasSuffix(#""}],"count":"1"}"#))
        _ = try? connection.channel.finish()
    }

    @Test("the messages of a stream keep their order")
    func order() throws {
        let connection = try TestConnection()
        let other = OtherThread(connection.listener.conversions, connection.channel.embeddedEventLoop)
        let (large, small) = (#"{"create_request":{"key":"\#(Self.text)"}}"#, #"{"cancel_request":{"watch_id":"1"}}"#)
        #expect(try connection.send("/v3/watch", large + small) == 0)
        #expect(other.jobs.isEmpty, "the rest of the request is read after other connections were served")
        connection.channel.embeddedEventLoop.advanceTime(by: .milliseconds(1))
        other.run()
        let (id, _) = try #require(forwardedCall(connection))
        #expect(connection.events.contains { if case .request = $0 { true } else { false } })

        let event = Event(kv: KeyValue(key: "k", value: Bytes(Self.text)))
        let responses = [WatchResponse(events: [event.encoded()]), WatchResponse(watchID: 7, created: true)]
        connection.listener.receive([responses.map { .message(id, $0.encoded()) } + [.end(id, .noLeader)]])
        #expect(try connection.received().isEmpty)
        other.run()
        let received = try connection.received()
        let names = received.split(separator: "\"").filter { ["events", "created", "error"].contains($0) }
        #expect(names == ["events", "created", "error"])
        _ = try? connection.channel.finish()
    }

    /// Records how deep the stack is at each write.
    private final class StackMeter: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        private(set) var addresses: [UInt] = []

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            var local = 0
            addresses.append(withUnsafePointer(to: &local) { UInt(bitPattern: $0) })
            context.write(data, promise: promise)
        }
    }

    @Test("any number of responses may wait for a large one without using up the stack")
    func stack() throws {
        let connection = try TestConnection()
        let other = OtherThread(connection.listener.conversions, connection.channel.embeddedEventLoop)
        let id = try connection.send("/v3/watch", #"{"create_request":{"key":"YQ=="}}"#)
        let meter = StackMeter()
        try connection.channel.pipeline.syncOperations.addHandler(meter, position: .first)
        let event = Event(kv: KeyValue(key: "k", value: Bytes(Self.text)))
        let small = ClientResponse.message(id, WatchResponse(watchID: 7, created: true).encoded())
        let large = ClientResponse.message(id, WatchResponse(events: [event.encoded()]).encoded())
        connection.listener.receive([[large] + Array(repeating: small, count: 300)])
        #expect(meter.addresses.isEmpty)
        other.run()
        let (lowest, highest) = (try #require(meter.addresses.min()), try #require(meter.addresses.max()))
        #expect(meter.addresses.count > 300 && highest - lowest < 32 << 10)
        _ = try? connection.channel.finish()
    }

    @Test("a client may leave while its messages are converted")
    func lostClient() throws {
        let connection = try TestConnection()
        let other = OtherThread(connection.listener.conversions, connection.channel.embeddedEventLoop)
        let call = try connection.send("/v3/kv/range", #"{"key":"YQ=="}"#)
        connection.listener.receive([[.success(call, Bytes(Self.text))]])
        #expect(other.jobs.count == 1)
        _ = try? connection.channel.finish()
        other.run()
        let isRead = connection.events.contains { if case .closed(call) = $0 { true } else { false } }
        #expect(isRead, "the member must not count the response any longer")
    }

    @Test("a call counts as handled when its response arrives, however long the conversion takes")
    func durations() throws {
        let connection = try TestConnection()
        let other = OtherThread(connection.listener.conversions, connection.channel.embeddedEventLoop)
        var reported: [CallReport] = []
        var handledCount = 0
        connection.listener.reports.includesAll = true
        connection.listener.reports.report = { reported.append($0) }
        connection.listener.statistics.recordHandlingTime = { _, _ in handledCount += 1 }
        let call = try connection.send("/v3/kv/range", #"{"key":"YQ=="}"#)
        connection.listener.receive([[.success(call, Bytes(Self.text))]])
        #expect(other.jobs.count == 1 && handledCount == 1 && reported.map(\.response) == [Bytes(Self.text)])
        other.run()
        #expect(try connection.received().hasPrefix("HTTP/1.1 ") && handledCount == 1 && reported.count == 1)
        _ = try? connection.channel.finish()
    }

    @Test("a request that waits longer than its time limit is not executed")
    func timeout() throws {
        let connection = try TestConnection()
        let other = OtherThread(connection.listener.conversions, connection.channel.embeddedEventLoop)
        let body = #"{"key":"\#(Self.text)"}"#
        let head = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nGrpc-Timeout: 1S\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
        try connection.channel.writeInbound(ByteBuffer(string: head + body))
        connection.channel.embeddedEventLoop.advanceTime(by: .seconds(2))
        #expect(other.jobs.count == 1)
        other.run()
        #expect(try connection.received().hasPrefix("HTTP/1.1 504 ") && forwardedCall(connection) == nil)
        _ = try? connection.channel.finish()
    }

    @Test("clients take turns; those that have left lose theirs")
    func turns() {
        let eventLoop = EmbeddedEventLoop()
        let conversions = JSONConversions(eventLoop, ConnectionMemory(), LoopTurns())
        let other = OtherThread(conversions, eventLoop)
        var finished: [String] = []
        var lostCount = 0
        func convert(_ name: String, of client: String, isWanted: Bool = true) {
            let caller = CallerName(user: nil, address: client)
            conversions.convert(bytes: 100_000, of: caller, isWanted: { isWanted }, { Bytes(name) }) { outcome in
                if let json = try? outcome?.get() { finished.append(json.description) } else { lostCount += 1 }
            }
        }
        for name in ["a1", "a2", "a3"] { convert(name, of: "a") }
        convert("b1", of: "b")
        convert("c1", of: "c", isWanted: false)
        #expect(other.jobs.count == 1)
        other.run()
        #expect(finished == ["a1", "b1", "a2", "a3"] && lostCount == 1)

        convert("a4", of: "a")
        convert("a5", of: "a")
        conversions.stop()
        other.run()
        #expect(finished.count == 4 && lostCount == 1, "the connections are closing")
    }

    @Test("requests that wait count as unfinished")
    func memory() {
        let (eventLoop, all) = (EmbeddedEventLoop(), ConnectionMemory())
        var others = all.requests.account()
        others.record(600 << 20)
        let conversions = JSONConversions(eventLoop, all, LoopTurns())
        let other = OtherThread(conversions, eventLoop)
        var (converted, refused) = (0, 0)
        func convert(_ count: Int) {
            for _ in 0..<count {
                conversions.convertRequest(bytes: 1 << 20, of: .unknown, isWanted: { true }, { Bytes() }) { outcome in
                    if case .success? = outcome { converted += 1 } else { refused += 1 }
                }
            }
        }
        convert(20)
        let counts = conversions.turns.meter.counts
        #expect(refused > 0 && counts[.incompleteRequests].refusals == refused && counts[.json].waiting == 19 - refused)
        other.run()
        #expect(converted > 0 && converted + refused == 20)
        (converted, refused) = (0, 0)
        for _ in 0..<100 {
            convert(1)
            other.run()
        }
        #expect(converted == 100)
        others.record(-others.bytes)
    }
}

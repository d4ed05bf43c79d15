// Tests streaming calls through the JSON gateway over HTTP/2, whose clients may keep their side open.

import EtcdBase
import EtcdHTTP2
import EtcdMember
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("JSON gateway over HTTP/2")
struct GatewayOverHTTP2Tests {
    private static let created = Bytes([0x18, 1])
    private static let text = #""created":true"#

    private func requests(_ connection: TestConnection) -> Int {
        connection.events.count { if case .request = $0 { true } else { false } }
    }

    @Test("each request of a stream is handled when it has arrived, although the client keeps its side open")
    func openStream() throws {
        let connection = try TestConnection()
        let call = try connection.begin("/v3/watch", #"{"create_request":{"key":"YQ=="}}"#)
        #expect(call != 0)
        connection.listener.receive([[.message(call, Self.created)]])
        #expect(try connection.received().contains(Self.text))
        try connection.proceed(#"{"create_request":"#)
        #expect(requests(connection) == 0)
        try connection.proceed(#"{"key":"YQ=="}}{"cancel_request":{"watch_id":"1"}}"#)
        #expect(requests(connection) == 2)
        // A watch goes on after the client's last request.
        try connection.proceed("", isLast: true)
        connection.listener.receive([[.message(call, Self.created)]])
        #expect(try connection.received().contains(Self.text))
        _ = try? connection.channel.finish()
    }

    @Test("a call with one request is handled when its body is complete")
    func unary() throws {
        let connection = try TestConnection()
        #expect(try connection.begin("/v3/kv/range", #"{"key":"YQ=="}"#) == 0)
        try connection.proceed(" ", isLast: true)
        #expect(connection.events.contains { if case .call = $0 { true } else { false } })
        _ = try? connection.channel.finish()
    }

    @Test("a request needs no memory after its response")
    func release() throws {
        let connection = try TestConnection()
        let call = try connection.begin("/v3/kv/range", #"{"key":"YQ=="}"#, isLast: true)
        weak var stream: ServerStream?
        connection.listener.connections.values.first?.forEachStream { stream = $0 }
        #expect(stream != nil)
        connection.listener.receive([[.success(call, Bytes())]])
        connection.channel.embeddedEventLoop.run()
        #expect(stream == nil)
        _ = try? connection.channel.finish()
    }

    @Test("requests wait while the member has many of the stream")
    func manyRequests() throws {
        let connection = try TestConnection()
        let renewal = #"{"ID":"7"}"#
        let call = try connection.begin("/v3/lease/keepalive", renewal)
        var count = 0
        for _ in 0..<200 {
            try connection.proceed(String(repeating: renewal, count: 10))
            count += requests(connection)
        }
        #expect(count == 1024)
        connection.listener.receive([[.handled(call, requests: 1024)]])
        for _ in 0..<10 { connection.channel.embeddedEventLoop.advanceTime(by: .milliseconds(1)) }
        #expect(count + requests(connection) == 2000)
        _ = try? connection.channel.finish()
    }

    @Test("the streams of a connection share the limit for unfinished requests")
    func sharedLimit() {
        let all = ConnectionMemory()
        var others = all.requests.account()
        others.record(600 << 20)
        let unfinished = UnfinishedGatewayRequests(all)
        #expect(!unfinished.record(1 << 20) && unfinished.record(1 << 20))
        #expect(!unfinished.record(-(1 << 20)))
        others.record(-others.bytes)
    }
}

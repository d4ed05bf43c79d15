// Tests of calls through the JSON gateway.

import EtcdBase
import EtcdMember
import EtcdMessages
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Calls through the JSON gateway")
struct GatewayCallTests {
    /// The status line and the body of the response if the member refuses the call at once.
    private func refusal(of path: String) throws -> (status: Substring, body: Substring) {
        let connection = try TestConnection()
        let call = try connection.send(path, "{}")
        connection.listener.receive([[.end(call, .permissionDenied)]])
        connection.channel.embeddedEventLoop.run()
        var response = ""
        while let part = try connection.channel.readOutbound(as: ByteBuffer.self) { response += String(buffer: part) }
        _ = try? connection.channel.finish()
        let (status, body) = (response.prefix { $0 != "\r\n" }, response.drop { $0 != "{" })
        return (status, body.prefix { !$0.isNewline })
    }

    /// As in grpc-gateway. Streams used to end like unary calls, unless the member had already sent a response.
    @Test("a stream ends with its error in a line of its own, also if it has no other")
    func failedCalls() throws {
        let error = #"{"code":7,"message":"etcdserver: permission denied"}"#
        let unary = try refusal(of: "/v3/kv/range")
        #expect(unary.status == "HTTP/1.1 403 Forbidden" && unary.body == error)
        for path in ["/v3/maintenance/snapshot", "/v3/lease/keepalive"] {
            let stream = try refusal(of: path)
            #expect(stream.status == "HTTP/1.1 403 Forbidden" && stream.body == "{\"error\":\(error)}", "\(path)")
        }
    }

    @Test("a write is described with its revision although its connection has begun to close")
    func closingConnection() throws {
        let connection = try TestConnection()
        let (observer, responder) = (RecordingObserver(), RecordingResponder())
        connection.listener.observers.add(observer)
        let request = HTTPRequest(method: "POST", uri: "/v3/kv/put", host: "a", fields: [], body: #"{"key":"YQ=="}"#)
        let origin = HTTPOrigin(eventLoop: connection.channel.eventLoop, connection: 7, traffic: .everything)
        GatewayCall.start(request, connection.listener, responder, origin, valueBytesMax: 100)
        connection.channel.embeddedEventLoop.run()
        responder.isOpen = false
        let response = PutResponse(header: ResponseHeader(clusterID: 1, memberID: 2, revision: 300, raftTerm: 4)).encoded()
        for case .call(let id, _) in connection.events { connection.listener.receive([[.success(id, response)]]) }
        #expect(observer.calls.map(\.revision) == [300])
        _ = try? connection.channel.finish()
    }

    @Test("a request with invalid JSON counts for its client")
    func invalidRequest() throws {
        let connection = try TestConnection()
        _ = connection.listener.usage(.clients)
        _ = try connection.send("/v3/kv/put", "{invalid")
        let report = connection.listener.usageCounter.clients(now: connection.listener.clock())
        #expect(report.clients.values.map(\.receivedBytes) == [8])
        _ = try? connection.channel.finish()
    }
}

// A connection in memory to a client listener.

import EtcdBase
import EtcdHTTP2
import EtcdMember
import NIOCore
import NIOEmbedded

@testable import EtcdClientListener

/// A client with one connection. The test takes the place of the member.
final class TestConnection {
    let channel = EmbeddedChannel()
    let listener: ClientListener
    private(set) var events: [ClientEvent] = []
    private var streams: UInt8 = 0

    init(messageBytesMax: Int = 1 << 20, traffic: PortTraffic = .everything, isSecure: Bool = false) throws {
        let settings = ClientListenerSettings(
            http2: HTTP2ServerSettings(messageBytesMax: messageBytesMax), servesGateway: true, hostNames: ["*"])
        var post: ([ClientEvent]) -> Void = { _ in }
        var now: UInt64 = 0
        listener = ClientListener(
            channel.eventLoop, settings: settings, memory: ConnectionMemory(),
            clock: {
                now += 5
                return Instant(nanoseconds: now)
            }, post: { post($0) })
        post = { [unowned self] in self.events += $0 }
        try channel.pipeline.syncOperations.addHandler(ClientPipeline(listener, traffic: traffic, isSecure: isSecure).makeSniffer())
        channel.connect(to: try SocketAddress(unixDomainSocketPath: "/test"), promise: nil)
    }

    /// Sends a request to the JSON gateway over HTTP/1.
    func send(_ path: String, _ body: String) throws -> CallID {
        let head = "POST \(path) HTTP/1.1\r\nHost: a\r\nContent-Length: \(body.utf8.count)\r\n\r\n"
        return try send(Array((head + body).utf8))
    }

    /// Begins a gRPC call with one request. A connection is either for HTTP/2 or for HTTP/1.
    /// - Parameter rest: what the client sends after the request.
    func call(_ path: String, _ request: Bytes, token: String? = nil, rest: [UInt8] = []) throws -> CallID {
        let message = [0, 0, 0, 0, UInt8(request.count)] + request.array + rest
        return try send(head(path, type: "application/grpc", token: token) + frame(0, 1, message))
    }

    /// Begins a request to the JSON gateway over HTTP/2.
    /// - Parameter piece: the first piece of the body.
    func begin(_ path: String, _ piece: String, isLast: Bool = false) throws -> CallID {
        try send(head(path, type: "application/json") + frame(0, isLast ? 1 : 0, Array(piece.utf8)))
    }

    /// Sends the next piece of the last request's body over HTTP/2.
    func proceed(_ piece: String, isLast: Bool = false) throws {
        _ = try send(frame(0, isLast ? 1 : 0, Array(piece.utf8)))
    }

    /// Returns everything that the client has received since the last call.
    func received() throws -> String {
        var text = ""
        while let part = try channel.readOutbound(as: ByteBuffer.self) { text += String(buffer: part) }
        return text
    }

    private func frame(_ type: UInt8, _ flags: UInt8, _ payload: [UInt8]) -> [UInt8] {
        [0, 0, UInt8(payload.count), type, flags, 0, 0, 0, type == 4 ? 0 : 2 * streams - 1] + payload
    }

    /// The head of the connection's next request over HTTP/2.
    private func head(_ path: String, type: String, token: String? = nil) -> [UInt8] {
        func field(_ name: String, _ value: String) -> [UInt8] {
            [0, UInt8(name.utf8.count)] + Array(name.utf8) + [UInt8(value.utf8.count)] + Array(value.utf8)
        }
        let greeting = streams == 0 ? Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frame(4, 0, []) : []
        streams += 1
        let fields =
            [0x83, 0x86] + field(":path", path) + field(":authority", "a") + field("content-type", type)
            + (token.map { field("token", $0) } ?? [])
        return greeting + frame(1, 4, fields)
    }

    private func send(_ bytes: [UInt8]) throws -> CallID {
        events = []
        try channel.writeInbound(ByteBuffer(bytes: bytes))
        channel.embeddedEventLoop.run()
        for case .call(let id, _) in events { return id }
        return 0
    }
}

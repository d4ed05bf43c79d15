// The pages of a whole proxy, requested over plain connections.

import EtcdClient
import EtcdHTTP2
import EtcdListener
import EtcdServerLog
import NIOCore
import NIOPosix
import Testing

@testable import EtcdGRPCProxy

@Suite("gRPC proxy: pages", .timeLimit(.minutes(3)))
struct PageTests {
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    /// Runs `body` with the port for metrics of a proxy in front of the members.
    private func withMetricsPort(of endpoints: [String], _ body: (Int) async throws -> Void) async throws {
        let client = try Client(ClientConfiguration(endpoints: endpoints), eventLoop: loop)
        defer { client.close() }
        let settings = GRPCProxyServer.Settings(http2: HTTP2ServerSettings(messageBytesMax: 4 << 20))
        let server = GRPCProxyServer(client, settings, .standard(), on: loop)
        let listener = try await server.listenForMetrics(try #require(ProxyAddress("127.0.0.1:0")), isSecure: false)
        let result: Result<Void, any Error>
        do { result = .success(try await body(listener.address.port ?? 0)) } catch { result = .failure(error) }
        listener.close()
        try result.get()
    }

    /// Sends a request and returns what arrives until `end`, or until the connection closes.
    private func response(to request: [UInt8], port: Int, until end: String) async throws -> String {
        let promise = loop.makePromise(of: String.self)
        let channel = try await ClientBootstrap(group: loop)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Reader(until: end, promise))
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        try await channel.writeAndFlush(ByteBuffer(bytes: request))
        let text = try await promise.futureResult.get()
        try? await channel.close()
        return text
    }

    @Test("the port for metrics serves HTTP/2, which clients prefer with TLS")
    func http2() async throws {
        func field(_ name: UInt8, _ value: String) -> [UInt8] { [name, UInt8(value.utf8.count)] + value.utf8 }
        // The method GET and the scheme http are in HPACK's static table, as are the names of the other fields.
        let head = [0x82, 0x86] + field(0x04, "/proxy/health") + field(0x01, "localhost")
        let settings: [UInt8] = [0, 0, 0, 4, 0, 0, 0, 0, 0]
        let request = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + settings + [0, 0, UInt8(head.count), 1, 5, 0, 0, 0, 1] + head
        try await withMetricsPort(of: ["127.0.0.1:1"]) { port in
            let text = try await response(to: request, port: port, until: #"proxy"}"#)
            #expect(text.contains(#"{"health":"false","reason":"no connection to proxy"}"#))
        }
    }

    @Test("each request for metrics gets those of the same member")
    func sameMember() async throws {
        let members = try await [member("first"), member("second")]
        let endpoints = members.map { "127.0.0.1:\($0.localAddress?.port ?? 0)" }
        let request = Array("GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n".utf8)
        try await withMetricsPort(of: endpoints) { port in
            var pages: Set<String> = []
            for _ in 0..<20 { pages.insert(try await response(to: request, port: port, until: "\n\n")) }
            #expect(pages.count == 1)
            #expect(pages.first?.contains("200 OK") == true)
        }
        for member in members { try await member.close() }
    }

    /// A member that responds to each request with the same page.
    private func member(_ page: String) async throws -> any Channel {
        try await ServerBootstrap(group: loop)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(Responder(page)) }
            }
            .bind(host: "127.0.0.1", port: 0).get()
    }

    private final class Responder: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private let page: String

        init(_ page: String) { self.page = page }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            let response = "HTTP/1.1 200 OK\r\ncontent-length: \(page.utf8.count)\r\n\r\n\(page)"
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: response)), promise: nil)
        }
    }

    private final class Reader: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let end: String
        private var done: EventLoopPromise<String>?
        private var text = ""

        init(until end: String, _ done: EventLoopPromise<String>) {
            self.end = end
            self.done = done
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            text += String(decoding: unwrapInboundIn(data).readableBytesView, as: UTF8.self)
            if text.contains(end) { finish() }
        }

        func channelInactive(context: ChannelHandlerContext) { finish() }

        private func finish() {
            done?.succeed(text)
            done = nil
        }
    }
}

import EtcdHostLookup
import NIOCore
import NIOEmbedded
import Testing

@Suite("Tunnels through HTTP proxies")
struct HTTPTunnelTests {
    private struct Failure: Error { let cause: TunnelFailure }

    private let channel = EmbeddedChannel(
        handler: HTTPTunnelHandler(to: "a:1", authorization: "Basic x", userAgent: nil) { Failure(cause: $0) })

    init() throws { try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait() }

    @Test("the server's bytes pass after interim responses and the final one, however they are split", arguments: [1, 5, 1000])
    func opens(pieceBytes: Int) throws {
        let request = try #require(try channel.readOutbound(as: ByteBuffer.self))
        #expect(String(buffer: request) == "CONNECT a:1 HTTP/1.1\r\nHost: a:1\r\nProxy-Authorization: Basic x\r\n\r\n")
        var response = ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200 OK\nVia: b\n\nhello")
        while response.readableBytes > 0 {
            try channel.writeInbound(response.readSlice(length: min(pieceBytes, response.readableBytes)) ?? ByteBuffer())
        }
        var passed = ""
        while let piece = try channel.readInbound(as: ByteBuffer.self) { passed += String(buffer: piece) }
        #expect(passed == "hello")
    }

    @Test(
        "a refusal and another protocol fail at once, without the end of a head",
        arguments: [
            ("HTTP/1.1 407 Who\u{1b}\r\n", TunnelFailure.refused(status: 407, line: "HTTP/1.1 407 Who")),
            ("SSH-2.0-x\r\n", .refused(status: nil, line: "SSH-2.0-x")),
            ("\u{15}\u{3}no line", .refused(status: nil, line: "no line")),
            ("HTTP/1.1 200 OK\r\nVia: " + String(repeating: "b", count: 70_000), .endless),
        ])
    func fails(response: String, cause: TunnelFailure) {
        let failure = #expect(throws: Failure.self) { try channel.writeInbound(ByteBuffer(string: response)) }
        #expect(failure?.cause == cause)
        #expect(!channel.isActive)
    }
}

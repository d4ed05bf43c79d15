import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import EtcdPeerTransport

/// Responds to probes, and counts them by the caller's port.
private final class ProbeCounter: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    let probes = Mutex<[Int?: Int]>([:])

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard String(buffer: unwrapInboundIn(data)).hasPrefix("GET /raft/probing") else { return }
        probes.withLock { $0[context.remoteAddress?.port, default: 0] += 1 }
        context.channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"), promise: nil)
    }
}

@Suite("Probes of peers")
struct ProberTests {
    private let loop = TestLoop()

    @Test("the probes of a peer share a connection")
    func sharedConnection() async throws {
        let counter = ProbeCounter()
        let listener = try await ServerBootstrap(group: loop.loop).childChannelInitializer { $0.pipeline.addHandler(counter) }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(listener.localAddress?.port)
        let member = try await loop.member(1) { $0.readTimeout = .milliseconds(400) }
        try await loop.run { _ in member.value.transport.addPeer(2, urls: ["http://127.0.0.1:\(port)"]) }
        try await loop.until { _ in counter.probes.withLock { $0.values.reduce(0, +) >= 8 } }
        #expect(counter.probes.withLock { $0.values.contains { $0 > 1 } })
        try await loop.stop(member)
        try await listener.close()
    }
}

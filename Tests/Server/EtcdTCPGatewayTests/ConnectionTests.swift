// How the gateway passes on the end of a connection, and notices that the other side has vanished.

import EtcdListener
import Foundation
import NIOCore
import NIOEmbedded
import NIOPosix
import Testing

@testable import EtcdTCPGateway

/// The socket of a client that does not read: writes don't end before `sendAll`.
private final class SlowSocket: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    private var writes: [EventLoopPromise<Void>?] = []
    private(set) var closes: [CloseMode] = []

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) { writes.append(promise) }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) { closes.append(mode) }

    func sendAll() {
        let sent = writes
        writes = []
        for write in sent { write?.succeed(()) }
    }
}

@Suite("Gateway: connections", .timeLimit(.minutes(3)))
struct ConnectionTests {
    @Test("a client gets the whole response, even if the member has closed the connection", arguments: [false, true])
    func pendingData(isHalfClosed: Bool) throws {
        let socket = SlowSocket()
        let (first, second) = GlueHandler.pair()
        let client = EmbeddedChannel(handlers: [socket, first])
        let member = EmbeddedChannel(handler: second)
        try member.writeInbound(ByteBuffer(string: "response"))
        if isHalfClosed {
            member.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        } else {
            member.pipeline.fireChannelInactive()
        }
        #expect(socket.closes.isEmpty)
        socket.sendAll()
        #expect(socket.closes == [isHalfClosed ? .output : .all])
        withExtendedLifetime(client) {}
    }

    /// Waits for the first bytes, or for the end of the connection.
    private final class Reader: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        let received: EventLoopPromise<Bool>

        init(_ received: EventLoopPromise<Bool>) { self.received = received }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { received.succeed(true) }
        func channelInactive(context: ChannelHandlerContext) { received.succeed(false) }
        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }

    @Test("every client is connected to the member, however fast that accepts")
    func everyClient() async throws {
        let member = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.writeAndFlush(ByteBuffer(string: "welcome"), promise: nil)
                return channel.eventLoop.makeSucceededVoidFuture()
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let memberPort = try #require(member.localAddress?.port)
        let gateway = TCPGateway([.init(host: "127.0.0.1", port: memberPort)], retryDelay: .hours(1)) { _ in }
        let listener = try gateway.start(at: SocketAddress(ipAddress: "127.0.0.1", port: 0))
        let port = try #require(listener.address.port)
        for _ in 0..<100 {
            let loop = MultiThreadedEventLoopGroup.singleton.next()
            let received = loop.makePromise(of: Bool.self)
            let client = try await ClientBootstrap(group: loop)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(Reader(received)) }
                }
                .connect(host: "127.0.0.1", port: port).get()
            #expect(try await received.futureResult.get())
            client.close(promise: nil)
        }
        listener.close()
        try await member.close()
    }

    @Test("the log gives Go's reason if the host of a member is unknown")
    func unknownHost() async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let reported = loop.makePromise(of: String.self)
        let gateway = TCPGateway([.init(host: "no..host", port: 1)], retryDelay: .hours(1)) { event in
            if case .deactivated(_, let reason) = event { reported.succeed(reason) }
        }
        let listener = try gateway.start(at: SocketAddress(ipAddress: "127.0.0.1", port: 0))
        let client = try await ClientBootstrap(group: loop).connect(to: listener.address).get()
        #expect(try await reported.futureResult.get() == "dial tcp: lookup no..host: no such host")
        // The gateway may have closed the connection already.
        try? await client.close()
        listener.close()
    }

    @Test("the system probes idle connections to the client and to the member")
    func probes() async throws {
        let member = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let memberPort = try #require(member.localAddress?.port)
        let gateway = TCPGateway([.init(host: "127.0.0.1", port: memberPort)], retryDelay: .hours(1)) { _ in }
        let listener = try gateway.start(at: SocketAddress(ipAddress: "127.0.0.1", port: 0))
        let port = try #require(listener.address.port)
        let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port).get()
        // The system lists its connections with their ports and timers. The timer for probes has the number 2.
        func isProbed(_ pattern: String) throws -> Bool {
            // `String` would read only the beginning of this file, because its size is unknown.
            let table = try FileHandle(forReadingAtPath: "/proc/net/tcp")?.readToEnd() ?? Data()
            return String(decoding: table, as: UTF8.self).split(separator: "\n").contains { line in
                let fields = line.split(separator: " ")
                guard fields.count > 5, fields[3] == "01", fields[5].hasPrefix("02:") else { return false }
                return "\(fields[1]) \(fields[2])".contains(pattern)
            }
        }
        while try !isProbed(String(format: ":%04X ", port)) { try await Task.sleep(for: .milliseconds(5)) }
        while try !isProbed(String(format: " 0100007F:%04X", memberPort)) { try await Task.sleep(for: .milliseconds(5)) }
        listener.close()
        for channel in [client, member] { try await channel.close() }
    }
}

// Channels over real sockets, with servers that are unreachable, silent, malformed or stopping.

import Dispatch
import EtcdHostLookup
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import EtcdGRPCClient

/// A server that interprets nothing it receives. It sends given bytes on each connection.
private final class RawServer: Sendable {
    let port: Int
    private let listener: any Channel

    private final class Reader: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        let count: @Sendable (Int) -> Void
        init(_ count: @escaping @Sendable (Int) -> Void) { self.count = count }
        func channelRead(context: ChannelHandlerContext, data: NIOAny) { count(unwrapInboundIn(data).readableBytes) }
    }

    private final class Connections: Sendable {
        let channels = Mutex<[any Channel]>([])
        let bytes = Mutex(0)
    }

    private let connections: Connections

    init(_ greeting: [[UInt8]]) async throws {
        let connections = Connections()
        self.connections = connections
        listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                let number = connections.channels.withLock { channels in
                    channels.append(channel)
                    return channels.count - 1
                }
                channel.writeAndFlush(ByteBuffer(bytes: greeting[min(number, greeting.count - 1)]), promise: nil)
                return channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        Reader { count in connections.bytes.withLock { $0 += count } }
                    )
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        port = listener.localAddress?.port ?? 0
    }

    deinit {
        listener.close(promise: nil)
        closeConnections()
    }

    func closeConnections() { for channel in connections.channels.withLock({ $0 }) { channel.close(promise: nil) } }

    var connectionCount: Int { connections.channels.withLock { $0.count } }

    func send(_ frames: Frame..., to connection: Int = 0) {
        let bytes = frames.flatMap(\.bytes)
        connections.channels.withLock { $0[connection] }.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil)
    }

    /// How many bytes the clients have sent.
    var receivedBytes: Int { connections.bytes.withLock { $0 } }

    func waitForBytes(_ count: Int) async throws {
        while receivedBytes < count { try await Task.sleep(for: .milliseconds(5)) }
    }

    /// Waits until the client has sent a call beyond its preface and settings.
    func waitForCall() async throws { try await waitForBytes(120) }
}

@Suite("Channel", .timeLimit(.minutes(3)))
struct ChannelTests {
    private func channel(_ port: Int, _ change: (inout ChannelSettings) -> Void = { _ in }) -> GRPCChannel {
        var settings = ChannelSettings(target: .host("127.0.0.1", port: port), authority: "127.0.0.1:\(port)")
        change(&settings)
        return GRPCChannel(settings, on: MultiThreadedEventLoopGroup.singleton.next())
    }

    private func request(within timeout: TimeAmount? = nil) -> CallRequest {
        var request = CallRequest(path: "/service/Method", message: [1])
        request.deadline = timeout.map { .now() + $0 }
        return request
    }

    private func failure(_ call: () async throws(CallFailure) -> [UInt8]) async -> CallFailure? {
        do { return try await call().isEmpty ? nil : nil } catch { return error }
    }

    @Test("a call, and another one on the same connection")
    func calls() async throws {
        let server = try await RawServer([Frame.settings().bytes])
        let channel = channel(server.port)
        defer { channel.close() }
        async let first = channel.unary(request())
        try await server.waitForCall()
        server.send(.head(1), .data(1, framed([4, 2])), .trailers(1))
        #expect(try await first == [4, 2])
        // The second call gets no response. It only has to use the same connection.
        server.send(.ping(1))
        async let second = failure { () async throws(CallFailure) in
            try await channel.unary(request(within: .milliseconds(300)))
        }
        #expect(await second == .deadlineExceeded)
        #expect(server.connectionCount == 1)
    }

    @Test("if no server listens, the call fails with the system's reason, and was not processed")
    func refused() async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let listener = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
        // Nobody listens at the client's own port, and no other test can get it while the client is connected.
        let client = try await ClientBootstrap(group: group)
            .bind(to: try SocketAddress(ipAddress: "127.0.0.1", port: 0))
            .connect(to: try #require(listener.localAddress)).get()
        let channel = channel(client.localAddress?.port ?? 0) { $0.backoff = .hours(1) }
        defer {
            channel.close()
            client.close(promise: nil)
            listener.close(promise: nil)
        }
        var failures: Set<CallFailure?> = []
        for _ in 0..<3 {
            failures.insert(await failure { () async throws(CallFailure) in try await channel.unary(request()) })
        }
        #expect(failures == [CallFailure(.unavailable, "connect: connection refused", .unprocessed)])
        let socket = GRPCChannel(
            ChannelSettings(target: .socket(path: "/nonexistent/socket"), authority: "socket"),
            on: MultiThreadedEventLoopGroup.singleton.next()
        )
        defer { socket.close() }
        #expect(
            await failure { () async throws(CallFailure) in try await socket.unary(request()) }
                == CallFailure(.unavailable, "connect: no such file or directory", .unprocessed)
        )
    }

    @Test("a call to an unknown host fails with the reason")
    func unknownHost() async throws {
        let channel = GRPCChannel(
            ChannelSettings(target: .host("no..host", port: 1), authority: ""), on: MultiThreadedEventLoopGroup.singleton.next())
        defer { channel.close() }
        #expect(
            await failure { () async throws(CallFailure) in try await channel.unary(request()) }
                == CallFailure(.unavailable, "lookup no..host: no such host", .unprocessed)
        )
    }

    /// An endpoint whose name server did not respond used to delay the others by up to half a minute.
    @Test("a host that is still being looked up delays no other one")
    func lookups() async throws {
        let server = try await RawServer([Frame.settings().bytes])
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let (started, answer) = (loop.makePromise(of: Void.self), DispatchSemaphore(value: 0))
        func connect(to host: String) -> GRPCChannel {
            var settings = ChannelSettings(target: .host(host, port: server.port), authority: host)
            settings.resolver = { loop in
                HostResolver(loop) { host in
                    if host == "hanging.client.test" {
                        started.succeed()
                        answer.wait()
                    }
                    return ["127.0.0.1"].compactMap { try? SocketAddress(ipAddress: $0, port: 0) }
                }
            }
            return GRPCChannel(settings, on: loop)
        }
        let (hanging, known) = (connect(to: "hanging.client.test"), connect(to: "known.client.test"))
        defer {
            answer.signal()
            hanging.close()
            known.close()
        }
        async let late = failure { () async throws(CallFailure) in try await hanging.unary(request()) }
        try await started.futureResult.get()
        async let response = known.unary(request())
        try await server.waitForCall()
        server.send(.head(1), .data(1, framed([4, 2])), .trailers(1))
        #expect(try await response == [4, 2])
        hanging.close()
        #expect(await late?.origin == .unprocessed)
    }

    @Test("with a silent server, calls end at the deadline for the connection or at their own")
    func silent() async throws {
        let server = try await RawServer([[]])
        let channel = channel(server.port)
        defer { channel.close() }
        var waiting = request(within: .seconds(30))
        waiting.connectionDeadline = .now() + .milliseconds(50)
        let late = waiting
        #expect(
            await failure { () async throws(CallFailure) in try await channel.unary(late) }
                == CallFailure(.unavailable, "i/o timeout", .unprocessed)
        )
        #expect(
            await failure { () async throws(CallFailure) in try await channel.unary(request(within: .milliseconds(50)))
            }
                == .deadlineExceeded
        )
    }

    @Test(
        "a server that notices the deadline first gives the same failure as the timer",
        arguments: [CallFailure(reset: 8), CallFailure(.unknown, "context deadline exceeded", .server)])
    func serverNoticesDeadline(failure: CallFailure) {
        let deadline = NIODeadline.uptimeNanoseconds(5_000_000_000)
        #expect(failure.considering(deadline: deadline, now: deadline + .milliseconds(1)) == .deadlineExceeded)
        // These come from a limit of the server's own.
        #expect(failure.considering(deadline: deadline, now: deadline - .seconds(1)) == failure)
        #expect(failure.considering(deadline: nil, now: deadline) == failure)
        let other = CallFailure(.unknown, "mutex: session is expired", .server)
        #expect(other.considering(deadline: deadline, now: deadline) == other)
    }

    @Test("keepalive probes detect a server that falls silent after its settings")
    func keepalive() async throws {
        let server = try await RawServer([Frame.settings().bytes])
        let channel = channel(server.port) {
            $0.keepaliveTime = .milliseconds(50)
            $0.keepaliveTimeout = .milliseconds(50)
        }
        defer { channel.close() }
        #expect(await failure { () async throws(CallFailure) in try await channel.unary(request()) } == .connectionLost)
    }

    @Test("servers that do not speak HTTP/2, or announce the end of the connection at once")
    func invalidPrefaces() async throws {
        let page = try await RawServer([Array("HTTP/1.1 400 Bad Request\r\n\r\n".utf8)])
        let first = channel(page.port)
        defer { first.close() }
        #expect(
            await failure { () async throws(CallFailure) in try await first.unary(request()) }
                == CallFailure(.unavailable, "error reading server preface: http2: frame too large", .unprocessed)
        )
        let parting = try await RawServer([Frame.settings().bytes + Frame.goAway(0).bytes])
        let second = channel(parting.port) { $0.backoff = .hours(1) }
        defer { second.close() }
        #expect(
            await failure { () async throws(CallFailure) in try await second.unary(request()) }?.origin == .unprocessed
        )
        #expect(parting.connectionCount == 1)
    }

    @Test("a call may have been processed if its connection breaks")
    func broken() async throws {
        let server = try await RawServer([Frame.settings().bytes])
        let channel = channel(server.port)
        defer { channel.close() }
        async let first = failure { () async throws(CallFailure) in try await channel.unary(request()) }
        try await server.waitForCall()
        server.closeConnections()
        #expect(await first == .connectionLost)
    }

    @Test("after GOAWAY the old connection finishes its call, and new calls use a new one")
    func goAway() async throws {
        let server = try await RawServer([Frame.settings().bytes])
        let channel = channel(server.port)
        defer { channel.close() }
        async let first = channel.unary(request())
        try await server.waitForCall()
        server.send(.goAway(1))
        while server.connectionCount < 2 {
            _ = await failure { () async throws(CallFailure) in
                try await channel.unary(request(within: .milliseconds(20)))
            }
        }
        server.send(.head(1), .data(1, framed([4, 2])), .trailers(1))
        #expect(try await first == [4, 2])
    }

    @Test("if streaming calls use up the streams that the server allows, further calls use a new connection")
    func streamLimit() async throws {
        let server = try await RawServer([Frame.settings([(3, 1)]).bytes])
        let channel = channel(server.port)
        defer { channel.close() }
        let stream = Task {
            try await channel.streaming(
                CallRequest(path: "/service/Method", message: nil), send: { _ in }, receive: { _ in })
        }
        try await server.waitForCall()
        while server.connectionCount < 2 {
            _ = await failure { () async throws(CallFailure) in
                try await channel.unary(request(within: .milliseconds(20)))
            }
        }
        server.send(.head(1), .trailers(1))
        try await stream.value
    }

    @Test("calls that wait for a lock do not use up the streams for further calls, either")
    func streamLimitWithLocks() async throws {
        let server = try await RawServer([Frame.settings([(3, 1)]).bytes])
        let channel = channel(server.port)
        defer { channel.close() }
        async let lock = channel.unary(CallRequest(path: "/v3lockpb.Lock/Lock", message: []))
        try await server.waitForCall()
        while server.connectionCount < 2 {
            _ = await failure { () async throws(CallFailure) in
                try await channel.unary(request(within: .milliseconds(20)))
            }
        }
        server.send(.head(1), .data(1, framed([4, 2])), .trailers(1))
        #expect(try await lock == [4, 2])
    }

    @Test("cancelled tasks end their calls at once, and a closed channel accepts none")
    func cancellation() async throws {
        let server = try await RawServer([Frame.settings().bytes])
        let channel = channel(server.port)
        let call = Task { await failure { () async throws(CallFailure) in try await channel.unary(request()) } }
        try await server.waitForCall()
        call.cancel()
        #expect(await call.value == .cancelled)
        let early = Task {
            while !Task.isCancelled { await Task.yield() }
            return await failure { () async throws(CallFailure) in try await channel.unary(request()) }
        }
        early.cancel()
        #expect(await early.value == .cancelled)
        async let open = failure { () async throws(CallFailure) in try await channel.unary(request()) }
        let stream = Task {
            try await channel.streaming(CallRequest(path: "/a/B", message: nil), send: { _ in }, receive: { _ in })
        }
        try await Task.sleep(for: .milliseconds(20))
        channel.close()
        #expect(await open?.code == .unavailable)
        await #expect(throws: CallFailure.self) { try await stream.value }
        #expect(
            await failure { () async throws(CallFailure) in try await channel.unary(request()) }?.origin == .unprocessed
        )
    }

    @Test("a call that is cancelled while it waits for a connection is released")
    func releaseOfWaitingCall() async throws {
        final class Receiver: ResponseReceiver {
            func callStarted() {}
            func callReceived(_ message: [UInt8]) {}
            func callDrained() {}
            func callEnded(_ failure: CallFailure?) {}
        }
        let server = try await RawServer([[]])
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let settings = ChannelSettings(target: .host("127.0.0.1", port: server.port), authority: "")
        let request = request()
        let isReleased = try await loop.submit {
            let core = ChannelCore(settings, on: loop)
            defer { core.perform([.close]) }
            weak var cancelled: Receiver?
            do {
                let receiver = Receiver()
                cancelled = receiver
                core.perform([.start(1, request, receiver)])
            }
            core.perform([.cancel(1)])
            return cancelled == nil
        }.get()
        #expect(isReleased)
    }

    @Test("a stream ends when `send` or `receive` throws")
    func streams() async throws {
        struct Stop: Error {}
        let server = try await RawServer([Frame.settings().bytes])
        let channel = channel(server.port)
        defer { channel.close() }
        let request = CallRequest(path: "/a/B", message: nil)
        await #expect(throws: Stop.self) {
            try await channel.streaming(request, send: { _ in throw Stop() }, receive: { _ in })
        }
        let before = server.receivedBytes
        let second = Task {
            try await channel.streaming(
                request,
                send: { writer in
                    try await writer.write([UInt8](repeating: 1, count: 1000))
                    try await Task.sleep(for: .seconds(60))
                },
                receive: { _ in throw Stop() }
            )
        }
        try await server.waitForBytes(before + 1000)
        server.send(.head(3), .data(3, framed([1])))
        await #expect(throws: Stop.self) { try await second.value }
    }
}

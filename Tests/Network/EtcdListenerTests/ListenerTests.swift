// Listens on loopback: failures of `accept`, limits on connections, and the options that connections inherit.

import Glibc
import NIOCore
import NIOPosix
import Synchronization
import Testing

@testable import EtcdListener

@Suite("Listeners", .timeLimit(.minutes(1)))
struct ListenerTests {
    private let group = MultiThreadedEventLoopGroup.singleton

    private func listener() throws -> Listener { try Listener(SocketAddress(ipAddress: "127.0.0.1", port: 0)) }

    private func connect(to listener: Listener) async throws -> any Channel {
        try await ClientBootstrap(group: group).connect(to: listener.address).get()
    }

    @Test("a port stays open after an error of accept", arguments: [EPROTO, EPERM, ENETDOWN, EHOSTUNREACH, EMFILE, ENOMEM])
    func failure(number: Int32) async throws {
        let listener = try listener()
        defer { listener.close() }
        // The connection waits in the backlog.
        let client = try await connect(to: listener)
        let (accepted, continuation) = AsyncStream<any Channel>.makeStream()
        let reasons = Mutex<[String]>([])
        listener.accept(
            on: group, limit: ConnectionLimit(1), failed: { reason in reasons.withLock { $0.append(reason) } },
            prepare: { continuation.yield($0) },
            systemCall: { descriptor in
                if reasons.withLock({ $0.count }) == 2 { return accept(descriptor, nil, nil) }
                errno = number
                return -1
            })
        let channel = try #require(await accepted.first { _ in true })
        #expect(channel.remoteAddress == client.localAddress)
        #expect(reasons.withLock { $0 } == Array(repeating: "accept: " + String(cString: strerror(number)).lowercased(), count: 2))
        try await client.close()
    }

    @Test("a full port closes a silent connection for a new one")
    func eviction() async throws {
        let listener = try listener()
        defer { listener.close() }
        let (accepted, continuation) = AsyncStream<any Channel>.makeStream()
        listener.accept(on: group, limit: ConnectionLimit(1, idleAfter: .seconds(3600)), failed: { _ in }) { continuation.yield($0) }
        var channels = accepted.makeAsyncIterator()
        let silent = try await connect(to: listener)
        let first = try #require(await channels.next())
        let next = try await connect(to: listener)
        let second = try #require(await channels.next())
        #expect(!first.isActive && second.remoteAddress == next.localAddress)
        try await silent.closeFuture.get()
        try await next.close()
    }

    @Test("a limit has no slot until one is returned")
    func slots() {
        let limit = ConnectionLimit(2)
        var slots = [limit.takeSlot(), limit.takeSlot(), limit.takeSlot()]
        #expect(slots.map { $0 != nil } == [true, true, false])
        slots.removeFirst()
        #expect(limit.takeSlot() != nil)
        withExtendedLifetime(slots) {}
    }

    @Test("the system probes idle connections, and the port is free after the listener is closed")
    func options() async throws {
        let listener = try listener()
        let (accepted, continuation) = AsyncStream<any Channel>.makeStream()
        listener.accept(on: group, limit: ConnectionLimit(1), failed: { _ in }) { continuation.yield($0) }
        let client = try await connect(to: listener)
        let channel = try #require(await accepted.first { _ in true })
        #expect(try await channel.getOption(.socketOption(.so_keepalive)).get() == 1)
        #expect(try await channel.getOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE))).get() == 30)
        #expect(throws: IOError.self) { try Listener(listener.address) }
        listener.close()
        try Listener(listener.address).close()
        try await client.close()
    }

    @Test("all ports together leave descriptors for files", arguments: [256, 1024, 65536, 1 << 30])
    func budget(limit: Int) {
        let budget = DescriptorBudget(limit: limit, eventLoops: 8)
        #expect(limit - budget.clients - budget.peers - budget.metrics == 86 + 3 * 8)
        #expect(budget.clients > budget.peers && budget.peers > budget.metrics)
    }
}

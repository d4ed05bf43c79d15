// Sends snapshots over loopback: complete, broken and refused ones, and one to a receiver with a slow disk.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOPosix
import Testing

@testable import EtcdPeerTransport

/// Drops all data of a connection that posts a snapshot.
private final class SnapshotDropper: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var drops = false

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if unwrapInboundIn(data).readableBytesView.starts(with: "POST /raft/snapshot".utf8) { drops = true }
        if !drops { context.fireChannelRead(data) }
    }
}

@Suite("Snapshots", .serialized)
struct SnapshotTests {
    private let loop = TestLoop()

    private static let message = Message(
        type: .snapshot, to: 2, from: 1, term: 4,
        snapshot: Snapshot(data: "{\"v2\":true}", metadata: SnapshotMetadata(confState: ConfState(voters: [1, 2]), index: 500, term: 4)))

    private func send(
        _ a: NIOLoopBound<TestMember>, _ size: UInt64, announced: UInt64? = nil
    ) async throws -> NIOLoopBound<PatternSource> {
        try await loop.run { loop in
            let source = PatternSource(loop, announced: announced ?? size, available: size)
            a.value.transport.sendSnapshot(Self.message, source)
            return NIOLoopBound(source, eventLoop: loop)
        }
    }

    @Test("message and database arrive, and the message is delivered last", arguments: [0, 1, 5_000_000] as [UInt64])
    func whole(size: UInt64) async throws {
        let (a, b) = try await loop.pair()
        let source = try await send(a, size)
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [true])
            #expect(b.value.recorder.received == [Self.message])
            let sink = b.value.recorder.sinks.first
            #expect(sink?.isFinished == true && sink?.isCancelled == false)
            #expect(sink?.bytes == (0..<size).map(PatternSource.byte))
            #expect(source.value.isClosed)
            #expect(a.value.transport.counters[2]?.snapshotsSent == 1 && a.value.transport.counters[2]?.snapshotsBeingSent == 0)
            #expect(b.value.transport.counters[1]?.snapshotsReceived == 1)
            #expect(b.value.transport.counters[1]?.snapshotsBeingReceived == 0)
        }
        try await loop.stop(a, b)
    }

    @Test("a slow disk makes the sender wait")
    func slowDisk() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in b.value.recorder.delaysWrites = true }
        let size: UInt64 = 16 << 20
        _ = try await send(a, size)
        // Later heartbeats use another connection, so the waiting snapshot does not delay them.
        try await loop.wait(b) { $0.has("receiving database snapshot") }
        for round in 1...20 {
            try await loop.run { _ in a.value.transport.send([Message(type: .heartbeat, to: 2, from: 1, term: 4)]) }
            try await loop.wait(b) { $0.received.count >= round }
        }
        try await loop.run { _ in
            let count = b.value.recorder.sinks.first?.bytes.count ?? 0
            #expect(count < 2 << 20, "\(count) bytes wait for the disk")
            b.value.recorder.sinks.first?.completeWrites()
        }
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [true])
            #expect(b.value.recorder.sinks.first?.bytes.count == Int(size))
        }
        try await loop.stop(a, b)
    }

    /// Sends a snapshot to a member with a slow disk, and breaks the connection when a part of the snapshot has arrived.
    private func interruptedSnapshot(
        size: UInt64, _ change: @escaping @Sendable (PeerTransport) -> Void = { _ in }
    ) async throws -> (NIOLoopBound<TestMember>, NIOLoopBound<TestMember>) {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in b.value.recorder.delaysWrites = true }
        _ = try await send(a, size)
        try await loop.until { _ in b.value.transport.snapshotTransfers.values.contains { $0.isFull } }
        try await loop.run { _ in
            for transfer in b.value.transport.snapshotTransfers.values { transfer.interrupt() }
            change(b.value.transport)
            b.value.recorder.sinks.first?.completeWrites()
        }
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        return (a, b)
    }

    @Test("a snapshot continues after a broken connection")
    func broken() async throws {
        let size: UInt64 = 4 << 20
        let (a, b) = try await interruptedSnapshot(size: size)
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [true])
            #expect(a.value.recorder.count("continuing to send database snapshot") == 1)
            #expect(b.value.recorder.sinks.count == 1 && b.value.recorder.received == [Self.message])
            #expect(b.value.recorder.sinks.first?.bytes == (0..<size).map(PatternSource.byte))
            #expect(b.value.transport.snapshotTransfers.isEmpty)
            #expect(b.value.transport.counters[1]?.snapshotsBeingReceived == 0)
        }
        try await loop.stop(a, b)
    }

    /// If the receiver has lost its power, nothing else ends the connection for many minutes.
    @Test("a snapshot fails soon if the receiver neither takes data nor responds")
    func lostPower() async throws {
        let a = try await loop.member(1) {
            $0.snapshotCheckAfter = .milliseconds(50)
            $0.dialTimeout = .milliseconds(100)
            $0.snapshotResumeMax = .milliseconds(100)
        }
        // The system completes connections to this listener, but nobody accepts them.
        let listener = try await ServerBootstrap(group: loop.loop).serverChannelOption(.autoRead, value: false)
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(listener.localAddress?.port)
        try await loop.run { _ in a.value.transport.addPeer(2, urls: ["http://127.0.0.1:\(port)"]) }
        _ = try await send(a, 64 << 20)
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        try await loop.run { _ in #expect(a.value.recorder.snapshots.map(\.1) == [false]) }
        try await loop.stop(a)
        try await listener.close()
    }

    @Test(
        "a snapshot fails soon if its connection is silent, although the receiver responds to others", arguments: [1, 64 << 20] as [UInt64])
    func silentConnection(size: UInt64) async throws {
        let a = try await loop.member(1) { $0.snapshotCheckAfter = .milliseconds(50) }
        let b = try await loop.member(2)
        let listener = try await ServerBootstrap(group: loop.loop).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(SnapshotDropper())
                try b.value.transport.initialize(channel)
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(listener.localAddress?.port)
        try await loop.run { _ in a.value.transport.addPeer(2, urls: ["http://127.0.0.1:\(port)"]) }
        _ = try await send(a, size)
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        try await loop.run { _ in #expect(a.value.recorder.snapshots.map(\.1) == [false]) }
        try await loop.stop(a, b)
        try await listener.close()
    }

    /// A new connection takes a little more data each time. With new connections, the snapshot might never fail.
    @Test("a receiver that waits for its disk keeps its connection, and the snapshot fails only after the limit")
    func stalled() async throws {
        let (a, b) = try await loop.pair {
            $0.snapshotCheckAfter = .milliseconds(20)
            $0.snapshotStallMax = .milliseconds(500)
        }
        try await loop.run { _ in b.value.recorder.delaysWrites = true }
        _ = try await send(a, 64 << 20)
        try await loop.wait(a) { $0.has("continuing to send database snapshot") || !$0.snapshots.isEmpty }
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [false])
            #expect(!a.value.recorder.has("continuing to send database snapshot"))
        }
        try await loop.stop(a, b)
    }

    /// A restarted member no longer has the first part, and Go's members never keep it.
    @Test("a snapshot fails after a broken connection if the receiver cannot continue")
    func brokenForGood() async throws {
        let (a, b) = try await interruptedSnapshot(size: 4 << 20) { transport in
            for transfer in Array(transport.snapshotTransfers.values) { transfer.abandon() }
        }
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [false])
            #expect(b.value.recorder.sinks.map(\.isCancelled) == [true] && b.value.recorder.received.isEmpty)
        }
        try await loop.stop(a, b)
    }

    @Test("a sender pauses a fifth of the time")
    func pace() {
        var now = NIODeadline.uptimeNanoseconds(0)
        var pace = SnapshotPace(now: now)
        var paused = TimeAmount.zero
        for _ in 0..<1000 {
            now = now + .milliseconds(3)
            guard let pause = pace.pause(after: 256 << 10, now: now) else { continue }
            paused = paused + pause
            now = now + pause
        }
        let share = Double(paused.nanoseconds) / Double(now.uptimeNanoseconds)
        #expect(share > 0.19 && share < 0.21)
        // A slow receiver does not make the pauses long.
        #expect(pace.pause(after: 4 << 20, now: now + .seconds(60)) == .seconds(1))
        // Short transfers have no pauses.
        #expect(pace.pause(after: 1 << 20, now: now + .seconds(120)) == nil)
    }

    @Test("a wrong announced size fails the snapshot, and nothing of it stays", arguments: [999_999, 1_000_001] as [UInt64])
    func wrongSize(size: UInt64) async throws {
        let (a, b) = try await loop.pair()
        let source = try await send(a, size, announced: 1_000_000)
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        try await loop.wait(b) { $0.has("failed to save incoming database snapshot") }
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [false])
            #expect(a.value.recorder.unreachable == [2])
            #expect(source.value.isClosed)
            #expect(b.value.recorder.received.isEmpty)
            #expect(b.value.recorder.sinks.first?.isCancelled == true && b.value.recorder.sinks.first?.isFinished == false)
            #expect(b.value.transport.counters[1]?.snapshotReceiveFailures == 1)
        }
        try await loop.stop(a, b)
    }

    @Test("a receiver that cannot save the snapshot reports an error")
    func noSink() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in b.value.recorder.sinkFailure = PeerRequestError("no space left on device") }
        _ = try await send(a, 10_000_000)
        try await loop.wait(a) { !$0.snapshots.isEmpty }
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [false])
            #expect(b.value.recorder.received.isEmpty)
            #expect(a.value.transport.counters[2]?.snapshotSendFailures == 1)
        }
        try await loop.stop(a, b)
    }

    @Test("a removed member's snapshot is refused, and the member learns why")
    func removed() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in b.value.recorder.removed = [1] }
        _ = try await send(a, 100_000)
        try await loop.wait(a) { $0.localRemovals > 0 && !$0.snapshots.isEmpty }
        try await loop.run { _ in #expect(b.value.recorder.sinks.isEmpty && b.value.recorder.received.isEmpty) }
        try await loop.stop(a, b)
    }

    @Test("a snapshot to an unknown member fails, and its source is closed")
    func nobody() async throws {
        let a = try await loop.member(1)
        let source = try await send(a, 100)
        try await loop.run { _ in
            #expect(a.value.recorder.snapshots.map(\.1) == [false])
            #expect(source.value.isClosed)
        }
        try await loop.stop(a)
    }
}

// Runs transports, and clients that send raw bytes, on loopback and on one event loop. The delegates record all events.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization

@testable import EtcdPeerTransport

/// A sink that keeps the bytes. It is used on the loop only.
final class MemorySink: SnapshotSink {
    let loop: any EventLoop
    var bytes: [UInt8] = []
    var isFinished = false
    var isCancelled = false
    /// The promises of unfinished writes; nil if writes finish at once.
    var pendingWrites: [EventLoopPromise<Void>]?

    init(_ loop: any EventLoop) { self.loop = loop }

    func write(_ bytes: ByteBuffer) -> EventLoopFuture<Void> {
        self.bytes.append(contentsOf: bytes.readableBytesView)
        guard pendingWrites != nil else { return loop.makeSucceededVoidFuture() }
        let promise = loop.makePromise(of: Void.self)
        pendingWrites?.append(promise)
        return promise.futureResult
    }

    func completeWrites() {
        let promises = pendingWrites ?? []
        pendingWrites = nil
        for promise in promises { promise.succeed() }
    }

    func finish() -> EventLoopFuture<Void> {
        isFinished = true
        return loop.makeSucceededVoidFuture()
    }

    func cancel() { isCancelled = true }
}

/// A database of `size` bytes with a fixed pattern.
final class PatternSource: SnapshotSource {
    let loop: any EventLoop
    let sizeBytes: UInt64
    /// The number of bytes that it really has. It may differ from the announced size.
    var available: UInt64
    private var position: UInt64 = 0
    var isClosed = false

    init(_ loop: any EventLoop, announced: UInt64, available: UInt64) {
        self.loop = loop
        sizeBytes = announced
        self.available = available
    }

    static func byte(_ position: UInt64) -> UInt8 { UInt8(truncatingIfNeeded: position &* 31 ^ (position >> 8)) }

    func next(bytesMax: Int) -> EventLoopFuture<ByteBuffer?> {
        let count = min(UInt64(bytesMax), available - position)
        guard count > 0 else { return loop.makeSucceededFuture(nil) }
        let piece = (position..<position + count).map(Self.byte)
        position += count
        // Returns the piece later, as a database on a disk does. Only the end is known at once.
        return loop.submit { ByteBuffer(bytes: piece) }
    }

    func seek(to offset: UInt64) { position = offset }

    func close() { isClosed = true }
}

final class Recorder: PeerTransportDelegate {
    let loop: any EventLoop
    var received: [Message] = []
    var batches: [Int] = []
    var unreachable: [MemberID] = []
    var refusals: [MemberID] = []
    var snapshots: [(MemberID, Bool)] = []
    var removed: Set<MemberID> = []
    var localRemovals = 0
    var lines: [PeerLogLine] = []
    var sinks: [MemorySink] = []
    var sinkFailure: (any Error)?
    var delaysWrites = false
    private var waiters: [(condition: (Recorder) -> Bool, promise: EventLoopPromise<Void>)] = []

    init(_ loop: any EventLoop) { self.loop = loop }

    /// Returns this member's response to a received message.
    var response: ((Message) -> Message?)?
    var send: (([Message]) -> Void)?

    func receive(_ messages: [Message]) {
        received += messages
        batches.append(messages.count)
        if let response { send?(messages.compactMap(response)) }
        changed()
    }

    func reportUnreachable(_ id: MemberID) {
        unreachable.append(id)
        changed()
    }

    func reportRefusal(_ id: MemberID) {
        refusals.append(id)
        changed()
    }

    func reportSnapshot(_ id: MemberID, succeeded: Bool) {
        snapshots.append((id, succeeded))
        changed()
    }

    func isRemoved(_ id: MemberID) -> Bool { removed.contains(id) }

    func localMemberWasRemoved() {
        localRemovals += 1
        changed()
    }

    func openSnapshotSink(for message: Message) throws -> any SnapshotSink {
        if let sinkFailure { throw sinkFailure }
        let sink = MemorySink(loop)
        if delaysWrites { sink.pendingWrites = [] }
        sinks.append(sink)
        return sink
    }

    func handle(_ request: PeerRequest, reply: PeerReply) {
        switch request.path {
        case "/echo":
            reply(.text(200, "\(request.method) \(request.query) \(request.headers.first(name: "X-Test") ?? "") \(request.body)"))
        case "/silence": silent.append(reply)
        default: reply(.notFound)
        }
    }

    var silent: [PeerReply] = []

    func log(_ line: PeerLogLine) {
        lines.append(line)
        changed()
    }

    func observe(_ measurement: PeerMeasurement) {}

    func has(_ message: String) -> Bool { lines.contains { $0.message == message } }
    func count(_ message: String) -> Int { lines.count { $0.message == message } }

    /// Completes as soon as the condition holds.
    func when(_ condition: @escaping (Recorder) -> Bool) -> EventLoopFuture<Void> {
        if condition(self) { return loop.makeSucceededVoidFuture() }
        let promise = loop.makePromise(of: Void.self)
        waiters.append((condition, promise))
        return promise.futureResult
    }

    private func changed() {
        let met = waiters.filter { $0.condition(self) }
        guard !met.isEmpty else { return }
        waiters.removeAll { $0.condition(self) }
        for waiter in met { waiter.promise.succeed() }
    }
}

/// A member: a transport and its listener.
final class TestMember {
    let id: MemberID
    let recorder: Recorder
    let transport: PeerTransport
    private(set) var listener: (any Channel)?
    let port: Int
    var url: String { "http://127.0.0.1:\(port)" }

    /// Must be called on the loop.
    static func start(
        _ id: MemberID, _ loop: any EventLoop, cluster: ClusterID = 0x77, port: Int = 0,
        _ change: @escaping (inout PeerTransportSettings) -> Void = { _ in }
    ) -> EventLoopFuture<NIOLoopBound<TestMember>> {
        let recorder = Recorder(loop)
        // The port is known only after binding, so the initializer takes the transport from this box.
        let box = NIOLoopBoundBox<PeerTransport?>(nil, eventLoop: loop)
        return ServerBootstrap(group: loop)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try box.value?.initialize(channel) }
            }
            .bind(host: "127.0.0.1", port: port)
            .assumeIsolated()
            .map { listener in
                let port = listener.localAddress?.port ?? 0
                var settings = PeerTransportSettings(localID: id, clusterID: cluster, peerURLs: ["http://127.0.0.1:\(port)"])
                settings.retryInterval = .milliseconds(20)
                change(&settings)
                let transport = PeerTransport(settings, eventLoop: loop, delegate: recorder)
                box.value = transport
                recorder.send = { [weak transport] in transport?.send($0) }
                return NIOLoopBound(TestMember(id, recorder, transport, listener, port), eventLoop: loop)
            }
            .nonisolated()
    }

    private init(_ id: MemberID, _ recorder: Recorder, _ transport: PeerTransport, _ listener: any Channel, _ port: Int) {
        self.id = id
        self.recorder = recorder
        self.transport = transport
        self.listener = listener
        self.port = port
    }

    func stop() -> EventLoopFuture<Void> {
        transport.stop()
        guard let listener else { return recorder.loop.makeSucceededVoidFuture() }
        self.listener = nil
        return listener.close()
    }
}

/// Runs the steps of a test on one loop. The test itself waits outside of it, for at most two minutes.
struct TestLoop {
    let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()

    struct TimedOut: Error {}

    /// Runs `body` on the loop and waits for its value.
    func run<T: Sendable>(_ body: @escaping @Sendable (any EventLoop) throws -> T) async throws -> T {
        let loop = loop
        return try await loop.submit { try body(loop) }.get()
    }

    /// Runs `body` on the loop and waits for its future.
    func wait<T: Sendable>(_ body: @escaping @Sendable (any EventLoop) throws -> EventLoopFuture<T>) async throws -> T {
        let loop = loop
        let promise = loop.makePromise(of: T.self)
        let timer = loop.scheduleTask(in: .minutes(2)) { promise.fail(TimedOut()) }
        loop.execute {
            do { try body(loop).cascade(to: promise) } catch { promise.fail(error) }
        }
        defer { timer.cancel() }
        return try await promise.futureResult.get()
    }

    func member(
        _ id: MemberID, cluster: ClusterID = 0x77, port: Int = 0,
        _ change: @escaping @Sendable (inout PeerTransportSettings) -> Void = { _ in }
    ) async throws -> NIOLoopBound<TestMember> {
        try await wait { TestMember.start(id, $0, cluster: cluster, port: port, change) }
    }

    func wait(_ member: NIOLoopBound<TestMember>, _ condition: @escaping @Sendable (Recorder) -> Bool) async throws {
        try await wait { _ in member.value.recorder.when(condition) }
    }

    /// Checks a condition repeatedly until it holds. For changes that the recorder does not notice.
    func until(_ condition: @escaping @Sendable (any EventLoop) -> Bool) async throws {
        try await wait { loop in
            let promise = loop.makePromise(of: Void.self)
            let task = loop.scheduleRepeatedTask(initialDelay: .zero, delay: .milliseconds(5)) { _ in
                if condition(loop) { promise.succeed() }
            }
            promise.futureResult.whenComplete { _ in task.cancel() }
            return promise.futureResult
        }
    }

    /// Two members that know each other, with all four streams open.
    func pair(
        _ change: @escaping @Sendable (inout PeerTransportSettings) -> Void = { _ in }
    ) async throws -> (NIOLoopBound<TestMember>, NIOLoopBound<TestMember>) {
        let a = try await member(1, change)
        let b = try await member(2, change)
        try await run { _ in
            a.value.transport.addPeer(2, urls: [b.value.url])
            b.value.transport.addPeer(1, urls: [a.value.url])
        }
        for member in [a, b] { try await wait(member) { $0.count("established TCP streaming connection with remote peer") >= 4 } }
        return (a, b)
    }

    func stop(_ members: NIOLoopBound<TestMember>...) async throws {
        for member in members { try await wait { _ in member.value.stop() } }
    }
}

/// Sends bytes unchanged, and collects the response until the other side closes or `enough` returns true.
final class RawClient: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var received: [UInt8] = []
    private let promise: EventLoopPromise<[UInt8]>
    private let enough: @Sendable ([UInt8]) -> Bool

    init(_ promise: EventLoopPromise<[UInt8]>, _ enough: @escaping @Sendable ([UInt8]) -> Bool) {
        self.promise = promise
        self.enough = enough
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received.append(contentsOf: unwrapInboundIn(data).readableBytesView)
        if enough(received) { context.close(promise: nil) }
    }

    func channelInactive(context: ChannelHandlerContext) { promise.succeed(received) }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}

extension TestLoop {
    func raw(
        _ port: Int, _ bytes: [UInt8], thenClose: Bool = false, enough: @escaping @Sendable ([UInt8]) -> Bool = { _ in false }
    ) async throws -> String {
        let response = try await wait { loop in
            let promise = loop.makePromise(of: [UInt8].self)
            ClientBootstrap(group: loop)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(RawClient(promise, enough))
                    }
                }
                .connect(host: "127.0.0.1", port: port)
                .whenComplete { result in
                    switch result {
                    case .success(let channel):
                        channel.writeAndFlush(ByteBuffer(bytes: bytes)).whenComplete { _ in
                            if thenClose { channel.close(promise: nil) }
                        }
                    case .failure(let error): promise.fail(error)
                    }
                }
            return promise.futureResult
        }
        return String(decoding: response, as: UTF8.self)
    }
}

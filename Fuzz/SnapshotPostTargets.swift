// Fuzz target for snapshots that another member posts, also in parts over several connections.

import EtcdBase
import EtcdHTTPClient
import EtcdPeerTransport
import EtcdRaftMessages
import NIOCore
import NIOEmbedded

private let database = (0..<600).map { UInt8(truncatingIfNeeded: $0 * 7) }

/// The message in front of the database, with its length.
private let envelope: [UInt8] = {
    let snapshot = Snapshot(metadata: SnapshotMetadata(index: 7, term: 3))
    let message = Message(type: .snapshot, to: 1, from: 2, term: 3, snapshot: snapshot).encoded()
    return withUnsafeBytes(of: UInt64(message.count).bigEndian) { Array($0) } + message.array
}()

/// Receives a database into memory.
private final class Sink: SnapshotSink {
    private let loop: any EventLoop
    private(set) var bytes: [UInt8] = []
    private(set) var isFinished = false

    init(_ loop: any EventLoop) { self.loop = loop }

    func write(_ bytes: ByteBuffer) -> EventLoopFuture<Void> {
        self.bytes += bytes.readableBytesView
        return loop.makeSucceededVoidFuture()
    }

    func finish() -> EventLoopFuture<Void> {
        isFinished = true
        return loop.makeSucceededVoidFuture()
    }

    func cancel() {}
}

private final class Receiver: PeerTransportDelegate {
    private let loop: any EventLoop
    private(set) var sinks: [Sink] = []

    init(_ loop: any EventLoop) { self.loop = loop }

    func openSnapshotSink(for message: Message) throws -> any SnapshotSink {
        let sink = Sink(loop)
        sinks.append(sink)
        return sink
    }

    func receive(_ messages: [Message]) {}
    func reportUnreachable(_ id: MemberID) {}
    func reportRefusal(_ id: MemberID) {}
    func reportSnapshot(_ id: MemberID, succeeded: Bool) {}
    func isRemoved(_ id: MemberID) -> Bool { false }
    func localMemberWasRemoved() {}
    func handle(_ request: PeerRequest, reply: PeerReply) { reply(.notFound) }
    func log(_ line: PeerLogLine) {}
    func observe(_ measurement: PeerMeasurement) {}
}

/// Up to seven visible characters.
private func word(_ choices: inout Choices) -> String {
    var text = ""
    for _ in 0..<choices.byte() % 8 { text.unicodeScalars.append(Unicode.Scalar(0x21 + choices.byte() % 94)) }
    return text
}

/// A request about a snapshot, or the beginning of one if the connection breaks. The sender always posts the bytes that follow the
/// offset in the header.
/// - Parameter received: how many bytes of the database the receiver has.
private func request(_ choices: inout Choices, received: Int) -> [UInt8] {
    let kind = choices.byte()
    let method = ["POST", "POST", "GET", "DELETE"][Int(kind & 3)]
    let offset: String? = kind & 4 == 0 ? nil : kind & 8 == 0 ? String(received) : word(&choices)
    var head = "\(method) /raft/snapshot HTTP/1.1\r\nHost: a\r\nX-Server-From: 2\r\nX-Server-Version: 3.7.1\r\n"
    head += "X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: 77\r\nX-Snapshot-Transfer: \(kind & 16 == 0 ? "a" : word(&choices))\r\n"
    if let offset { head += "X-Snapshot-Offset: \(offset)\r\n" }
    var body: [UInt8] = []
    if method == "POST" {
        let start = min(max(offset.flatMap { Int($0) } ?? 0, 0), database.count)
        body = (offset == nil ? envelope : []) + database[start...]
    }
    let request = Array((head + "Content-Length: \(body.count)\r\n\r\n").utf8) + body
    return kind & 32 == 0 ? request : Array(request.prefix(choices.number(below: request.count)))
}

/// Each request has a connection of its own. A database that is received completely must be the one that was sent.
func fuzzPostedSnapshots(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let loop = EmbeddedEventLoop()
    let receiver = Receiver(loop)
    let settings = PeerTransportSettings(localID: 1, clusterID: 0x77, peerURLs: [])
    let transport = PeerTransport(settings, eventLoop: loop, delegate: receiver)
    while !choices.isEmpty {
        let channel = EmbeddedChannel(loop: loop)
        guard (try? transport.initialize(channel)) != nil else { preconditionFailure("no handler") }
        try? channel.connect(to: SocketAddress(unixDomainSocketPath: "/fuzz"), promise: nil)
        let request = request(&choices, received: receiver.sinks.last?.bytes.count ?? 0)
        _ = try? channel.writeInbound(ByteBuffer(bytes: request))
        _ = try? channel.finish(acceptAlreadyClosed: true)
    }
    transport.stop()
    try? loop.syncShutdownGracefully()
    precondition(receiver.sinks.allSatisfy { !$0.isFinished || $0.bytes == database }, "a snapshot was put together wrongly")
}

// One stream of messages to a peer. It is an endless response to an HTTP request of the peer.
//
// Messages wait in a bounded queue while the connection takes no more. The messages of an iteration go out in one write if they are
// small, and otherwise in pieces.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import EtcdWireFormat
import NIOCore
import NIOHTTP1

final class StreamWriter {
    /// Enough for most pieces, so that their buffer need not grow.
    private static let usualBytes = 960

    let kind: StreamKind
    private let peer: Peer
    private var channel: (any Channel)?
    /// The place of HTTP's encoder in the pipeline. Chunks are written from there, because the handlers of HTTP need more time for a
    /// small one than Raft does.
    private var chunks: ChannelHandlerContext?
    private var queue: MessageQueue
    private var messageEncoder = MessageStreamEncoder()
    private var appendEncoder = AppendStreamEncoder()
    private var heartbeat: Scheduled<Void>?
    /// The time since which the full connection has taken no data; nil while it is not full.
    private var fullSince: NIODeadline?
    /// How many bytes the connection still had to take at that time.
    private var unsentBytes = 0
    /// Set while `flush` writes, because a write can make the connection writable again, which calls `flush`.
    private var isFlushing = false
    /// Whether `flush` will be called after a pause.
    private var isPaused = false
    /// Whether the peer has announced these in its request for the stream.
    private var takesBoundProposals: Bool = false
    private var takesVitals: Bool = false

    init(_ kind: StreamKind, _ peer: Peer) {
        self.kind = kind
        self.peer = peer
        queue = MessageQueue(countMax: PeerLimit.streamMessages, bytesMax: peer.settings.queueBytesMax)
    }

    var isWorking: Bool { channel != nil }

    func carries(_ message: Message) -> Bool {
        guard isWorking else { return false }
        if message.isVitals { return kind == .message && takesVitals }
        return kind == .append ? message.type == .append : takesBoundProposals || !message.hasBoundProposals
    }

    /// Writes to `channel` from now on. The head of the response has already been sent there.
    func attach(_ channel: any Channel, request: HTTPHeaders) {
        let hadChannel = isWorking
        close()
        self.channel = channel
        takesBoundProposals = request.contains(name: PeerHeader.boundProposals)
        takesVitals = request.contains(name: PeerHeader.vitals)
        chunks = try? channel.pipeline.syncOperations.context(handlerType: HTTPResponseEncoder.self)
        appendEncoder = AppendStreamEncoder()
        fullSince = nil
        peer.log(.info, "set message encoder", ["stream-type": .text(kind.description)])
        if hadChannel { peer.log(.warning, "closed TCP streaming connection with remote peer", writerField) }
        peer.activated()
        peer.log(.info, "established TCP streaming connection with remote peer", writerField)
        scheduleHeartbeat()
    }

    private var writerField: KeyValuePairs<String, PeerLogLine.Value> { ["stream-writer-type": .text(kind.description)] }

    /// Adds a message to the queue. Returns false if the queue is full.
    func enqueue(_ message: Message) -> Bool { queue.append(message) }

    /// Writes the waiting messages, as many as the connection takes.
    func flush() {
        guard let channel, !queue.isEmpty, !isFlushing else { return }
        isFlushing = true
        defer { isFlushing = false }
        var written = 0
        while !queue.isEmpty, channel.isWritable {
            if written >= PeerLimit.streamBurst { return pause() }
            var writer = WireWriter(capacity: Self.usualBytes)
            while writer.count < PeerLimit.encodeBytes, let message = queue.popFirst() { encode(message, into: &writer) }
            written += writer.count
            write(writer, to: channel)
        }
        if !queue.isEmpty && fullSince == nil { becameFull(Self.unsentBytes(of: channel)) }
    }

    private func becameFull(_ unsentBytes: Int) {
        fullSince = .now()
        self.unsentBytes = unsentBytes
    }

    private static func unsentBytes(of channel: any Channel) -> Int {
        (try? channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
    }

    /// Lets the event loop serve its other connections before this stream continues.
    private func pause() {
        guard !isPaused else { return }
        isPaused = true
        peer.loop.assumeIsolated().scheduleTask(in: PeerLimit.streamPause) { [weak self] in
            self?.isPaused = false
            self?.flush()
        }
    }

    private func encode(_ message: Message, into writer: inout WireWriter) {
        switch kind {
        case .append: appendEncoder.encode(message, into: &writer)
        case .message: messageEncoder.encode(message, into: &writer)
        }
    }

    private func write(_ writer: WireWriter, to channel: any Channel) {
        peer.counters.sentBytes += UInt64(writer.count)
        var chunk = channel.allocator.buffer(capacity: writer.count + 20)
        for shift in stride(from: (Int.bitWidth - 1 - writer.count.leadingZeroBitCount) / 4 * 4, through: 0, by: -4) {
            let digit = UInt8(writer.count >> shift & 15)
            chunk.writeInteger(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
        }
        chunk.writeStaticString("\r\n")
        chunk.writeBytes(writer.array)
        chunk.writeStaticString("\r\n")
        // TLS keeps everything until it is flushed. Without a flush for each piece, the channel would stay writable, and the whole
        // queue would be encoded at once.
        chunks?.writeAndFlush(NIOAny(chunk), promise: nil)
    }

    /// Called when the connection takes data again.
    func becameWritable(_ channel: any Channel) {
        guard self.channel === channel else { return }
        fullSince = nil
        flush()
    }

    private func scheduleHeartbeat() {
        heartbeat = peer.loop.assumeIsolated().scheduleTask(in: peer.settings.heartbeatInterval) { [weak self] in
            self?.sendHeartbeat()
        }
    }

    private func sendHeartbeat() {
        guard let channel else { return }
        if channel.isWritable {
            fullSince = nil
            var writer = WireWriter()
            encode(.linkHeartbeat, into: &writer)
            write(writer, to: channel)
        } else {
            // A slow connection may need longer than the timeout for a large entry. If it were closed, the follower would never get
            // this entry.
            let unsent = Self.unsentBytes(of: channel)
            if let fullSince, unsent >= unsentBytes {
                if NIODeadline.now() - fullSince >= peer.settings.writeTimeout { return connectionLost("heartbeat", .timeout) }
            } else {
                becameFull(unsent)
            }
        }
        scheduleHeartbeat()
    }

    /// Called when the other side has closed the connection.
    func closed(_ channel: any Channel) {
        if self.channel === channel { connectionLost("write", .eof) }
    }

    private func connectionLost(_ action: String, _ reason: PeerRequestError) {
        peer.deactivated(action, on: kind.description, reason)
        close()
        peer.log(.warning, "lost TCP streaming connection with remote peer", writerField)
        peer.counters.sentFailures += 1
    }

    /// Ends the stream. Waiting messages are lost.
    /// - Returns: whether there was a stream.
    @discardableResult
    func close() -> Bool {
        heartbeat?.cancel()
        heartbeat = nil
        guard let channel else { return false }
        (self.channel, chunks) = (nil, nil)
        channel.close(promise: nil)
        if !queue.isEmpty { peer.reportUnreachable() }
        queue.removeAll()
        return true
    }
}

// Sends one snapshot: the message and its database, as the body of one POST request, on a separate connection. The database is
// read in pieces as the connection takes them, so that it is never completely in memory.
//
// If the connection breaks, the sender asks the receiver how much of the database it has, and sends the rest in another request.
// Go's members refuse this question. The snapshot has then failed, and Raft sends a new one. If the receiver takes no more data,
// the sender checks whether it still responds, and whether the data reaches it.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import EtcdWireFormat
import NIOCore
import NIOHTTP1

/// What the sender remembers about earlier connections.
private struct SnapshotResumption {
    /// Identifies the snapshot at the receiver.
    let transfer = hexadecimal(UInt64.random(in: 1...UInt64.max))
    /// How many bytes of the database the receiver had when the current connection began; nil on the first connection.
    var offset: UInt64?
    /// When the sender gives up; nil while it makes progress.
    var deadline: NIODeadline?
    /// Whether there has been a connection.
    var isConnected = false
    /// What the receiver had according to the last probe, and when the sender had last made progress by then.
    var lastReport: (received: String, progress: NIODeadline)?
}

final class SnapshotSender: StreamingRequestObserver {
    private static let path = "/raft/snapshot"

    private let message: Message
    private let source: any SnapshotSource
    private let peer: Peer
    private let url: PeerURL
    private let envelope: [UInt8]
    private let begun = NIODeadline.now()
    private var request: StreamingRequest?
    /// The receiver's response. Its body is complete only when the response has ended.
    private var response = PeerResponse(status: 0)
    private var resumption = SnapshotResumption()
    private var pace = SnapshotPace(now: .now())
    private var missing: UInt64
    private var isReading = false
    private var isOver = false
    /// When the last piece was sent.
    private var lastProgress = NIODeadline.now()
    private var watchdog: Scheduled<Void>?

    init(_ message: Message, _ source: any SnapshotSource, _ peer: Peer) {
        self.message = message
        self.source = source
        self.peer = peer
        url = peer.picker.picked
        var writer = WireWriter(capacity: 8 + message.encodedSize)
        MessageStreamEncoder().encode(message, into: &writer)
        envelope = writer.array
        missing = source.sizeBytes
    }

    private var totalBytes: UInt64 { UInt64(envelope.count) + source.sizeBytes }

    func start() {
        log(.info, "sending database snapshot")
        peer.counters.snapshotsBeingSent += 1
        request = StreamingRequest.start(url, on: peer.loop, peer.transport.dialOptions, observer: self)
        watch()
    }

    func stop() { end(.stopped) }

    private func watch() {
        let interval = min(peer.settings.dialTimeout, peer.settings.snapshotCheckAfter, peer.settings.snapshotStallMax)
        watchdog = peer.loop.assumeIsolated().scheduleTask(in: interval) { [weak self] in
            guard let self else { return }
            let stalled = NIODeadline.now() - lastProgress
            if stalled >= peer.settings.snapshotStallMax { return end(.timeout) }
            if stalled >= interval { checkReceiver(mustRespond: stalled >= peer.settings.snapshotCheckAfter) }
            watch()
        }
    }

    /// Probes a receiver that takes no more data. If it has lost its power, or a proxy drops the data, the system keeps the connection
    /// for many minutes. In this time the leader would keep all new entries in memory for it. A receiver that waits for its disk keeps
    /// its connection, and so does one that still gets bytes over a slow network.
    private func checkReceiver(mustRespond: Bool) {
        guard !isReading, let stalled = request, stalled.channel != nil else { return }
        let progress = lastProgress
        peer.transport.client.request(
            "GET", url, path: "/raft/probing", headers: [PeerHeader.snapshotTransfer: resumption.transfer], body: Bytes(),
            timeout: peer.settings.dialTimeout
        ) { [weak self] result in
            guard let self, !isOver, request === stalled, lastProgress == progress else { return }
            guard (try? result.get()).map({ isStuck($0.headers.first(name: PeerHeader.snapshotReceived)) }) ?? mustRespond else { return }
            stalled.cancel()
            resume(after: .timeout)
        }
    }

    /// Records the response to a probe.
    /// - Returns: whether the receiver waits for data, and has got none since the previous probe.
    private func isStuck(_ received: String?) -> Bool {
        let previous = resumption.lastReport.take()
        guard let received else { return false }
        if let previous, previous.progress == lastProgress {
            if previous.received == received { return true }
            lastProgress = .now()
        }
        resumption.lastReport = (received, lastProgress)
        return false
    }

    private func log(_ level: PeerLogLine.Level, _ text: String, _ error: PeerRequestError? = nil) {
        var line = PeerLogLine(
            level, text,
            [
                "snapshot-index": .number(message.snapshot?.metadata.index ?? 0), "remote-peer-id": .id(peer.id),
                "bytes": .number(totalBytes),
            ])
        if let error { line.fields.append(("error", .text(error.description))) }
        peer.transport.log(line)
    }

    // MARK: Sending

    func requestConnected(_ request: StreamingRequest) {
        request.limitUnsentBytes(PeerLimit.snapshotUnsent)
        var headers = peer.settings.requestHeaders(contentType: "application/octet-stream")
        headers.add(name: PeerHeader.snapshotTransfer, value: resumption.transfer)
        if let offset = resumption.offset {
            headers.add(name: PeerHeader.snapshotOffset, value: String(offset))
            headers.add(name: "Content-Length", value: String(missing))
            request.writeHead("POST", path: Self.path, headers)
        } else {
            headers.add(name: "Content-Length", value: String(totalBytes))
            request.writeHead("POST", path: Self.path, headers)
            request.writeBody(ByteBuffer(bytes: envelope))
        }
        resumption.isConnected = true
        request.flush()
        readNext()
    }

    func requestWritable(_ request: StreamingRequest) {
        lastProgress = .now()
        readNext()
    }

    private func readNext() {
        guard !isOver, !isReading, let request, request.isWritable, response.status == 0 else { return }
        isReading = true
        source.next(bytesMax: PeerLimit.snapshotChunk).hop(to: peer.loop).assumeIsolated().whenComplete { result in
            self.isReading = false
            guard !self.isOver else { return self.source.close() }
            switch result {
            case .success(let piece): self.write(piece)
            case .failure(let error): self.end(PeerRequestError("\(error)"))
            }
        }
    }

    private func write(_ piece: ByteBuffer?) {
        guard let request else { return }
        guard let piece else {
            if missing > 0 { return end(.unexpectedEnd) }
            return request.writeEnd()
        }
        // The receiver relies on the announced length, so a longer database is an error.
        guard UInt64(piece.readableBytes) <= missing else { return end(PeerRequestError("the database is longer than announced")) }
        missing -= UInt64(piece.readableBytes)
        lastProgress = .now()
        let pause = pace.pause(after: piece.readableBytes, now: .now())
        // The connection may become writable again while it is flushed. This must not begin the next piece before the pause.
        isReading = pause != nil
        request.writeBody(piece)
        request.flush()
        guard let pause else { return readNext() }
        peer.loop.assumeIsolated().scheduleTask(in: pause) {
            self.isReading = false
            if self.isOver { self.source.close() } else { self.readNext() }
        }
    }

    // MARK: A broken connection

    /// Asks the receiver how much of the database it has. Repeats this until there is a response, or until it takes too long.
    private func resume(after error: PeerRequestError) {
        request = nil
        let deadline = resumption.deadline ?? .now() + peer.settings.snapshotResumeMax
        resumption.deadline = deadline
        if NIODeadline.now() >= deadline { return end(error) }
        peer.loop.assumeIsolated().scheduleTask(in: peer.settings.retryInterval) { [weak self] in
            guard let self, !isOver else { return }
            // The database can continue at another offset only after the current read has ended.
            if isReading { return resume(after: error) }
            askReceiver("GET") { [weak self] result in
                guard let self, !isOver else { return }
                guard case .success(let response) = result else { return resume(after: error) }
                guard response.status == 200, let offset = UInt64(response.body.description), offset <= source.sizeBytes else {
                    return end(error)
                }
                restart(at: offset)
            }
        }
    }

    private func askReceiver(_ method: String, _ done: @escaping (Result<PeerResponse, any Error>) -> Void) {
        var headers = peer.settings.requestHeaders()
        headers.add(name: PeerHeader.snapshotTransfer, value: resumption.transfer)
        peer.transport.client.request(
            method, url, path: Self.path, headers: headers, body: Bytes(), timeout: peer.settings.dialTimeout, done)
    }

    private func restart(at offset: UInt64) {
        if offset > resumption.offset ?? 0 { resumption.deadline = nil }
        resumption.offset = offset
        source.seek(to: offset)
        missing = source.sizeBytes - offset
        response = PeerResponse(status: 0)
        lastProgress = .now()
        log(.info, "continuing to send database snapshot")
        request = StreamingRequest.start(url, on: peer.loop, peer.transport.dialOptions, observer: self)
    }

    // MARK: The response

    func request(_ request: StreamingRequest, receivedHead head: HTTPResponseHead) {
        response.status = Int(head.status.code)
        response.headers = head.headers
    }

    func request(_ request: StreamingRequest, receivedBody body: ByteBuffer) {
        let text = response.body.array + body.readableBytesView
        response.body = Bytes(Array(text.prefix(PeerLimit.errorBody)))
    }

    func requestEnded(_ request: StreamingRequest) { responseEnded() }

    func requestFailed(_ request: StreamingRequest, _ error: PeerRequestError) {
        // A receiver that refuses the rest of the snapshot responds and closes the connection. Its response then matters more than
        // the connection's error.
        if response.status != 0 { return responseEnded() }
        if resumption.isConnected { resume(after: error) } else { end(error) }
    }

    private func responseEnded() {
        do throws(PeerRequestError) {
            try peer.check(response, of: url, path: Self.path)
            end(nil)
        } catch {
            end(error)
        }
    }

    private func end(_ error: PeerRequestError?) {
        guard !isOver else { return }
        isOver = true
        watchdog?.cancel()
        request?.cancel()
        request = nil
        // Lets the receiver delete the part that it has. It would keep this part for a minute, in case the sender continues.
        if error != nil, resumption.isConnected { askReceiver("DELETE") { _ in } }
        peer.counters.snapshotsBeingSent -= 1
        if let error {
            log(.warning, "failed to send database snapshot", error)
            peer.picker.failed(url)
            peer.deactivated("post", on: "sendMsgSnap", error)
            peer.counters.sentFailures += 1
            peer.counters.snapshotSendFailures += 1
            peer.reportUnreachable()
        } else {
            log(.info, "sent database snapshot")
            peer.activated()
            peer.counters.sentBytes += totalBytes
            peer.counters.snapshotsSent += 1
            peer.transport.delegate?.observe(.snapshotSent(to: peer.id, Double((NIODeadline.now() - begun).nanoseconds) / 1e9))
        }
        peer.transport.delegate?.reportSnapshot(peer.id, succeeded: error == nil)
        // Closes the source now, or later if a piece is still being read from it.
        if !isReading { source.close() }
        peer.ended(self)
    }
}

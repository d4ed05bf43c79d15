// Receives one posted snapshot: first the message, then the database, which goes to the member's sink piece by piece. Raft gets
// the message only after the sink has made the file durable.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore

/// The connection over which a snapshot arrives.
struct SnapshotConnection {
    let respond: (PeerResponse) -> Void
    /// Called when pieces have been written to the disk.
    let drained: () -> Void
    let close: () -> Void
}

/// If the sender has named the transfer and the connection breaks, the received part is kept for a while, and the sender can
/// continue over another connection.
final class SnapshotRequestHandler {
    private let transport: PeerTransport
    private let loop: any EventLoop
    /// The identifier that the sender has chosen; nil if it cannot continue.
    private let transfer: String?
    /// Nil after the connection broke.
    private var connection: SnapshotConnection?
    /// Gives up the snapshot if the sender does not continue.
    private var expiry: Scheduled<Void>?
    /// The member for which the snapshot is counted. It stays the same to the end, even if the member is removed meanwhile.
    private var counterID: MemberID = 0
    private var counters: PeerCounters {
        get { transport.counters[counterID, default: PeerCounters()] }
        _modify { yield &transport.counters[counterID, default: PeerCounters()] }
    }
    private var envelope = SnapshotEnvelopeDecoder()
    private var message: Message?
    private var sink: (any SnapshotSink)?
    private let begun = NIODeadline.now()
    /// The bytes of the database that have arrived.
    private(set) var sizeBytes: UInt64 = 0
    private(set) var waitingBytes = 0
    private var hasResponded = false
    private(set) var bodyHasEnded = false

    init(_ transport: PeerTransport, transfer: String?) {
        self.transport = transport
        self.transfer = transfer
        loop = transport.eventLoop
    }

    // MARK: Connections

    var isPaused: Bool { connection == nil }
    var senderID: MemberID? { message?.from }

    /// Receives the snapshot, or the rest of it, over this connection.
    func attach(_ connection: SnapshotConnection) {
        expiry?.cancel()
        expiry = nil
        self.connection = connection
        if message != nil { log(.info, "continuing to receive database snapshot", nil) }
    }

    /// Closes the connection, and keeps the received part of the snapshot.
    func interrupt() {
        guard let connection else { return }
        pause()
        connection.close()
    }

    private func pause() {
        connection = nil
        expiry = loop.assumeIsolated().scheduleTask(in: PeerLimit.snapshotKept) { [weak self] in self?.abandon() }
    }

    /// Removes what has arrived, because the sender has given up.
    func abandon() {
        if bodyHasEnded { return }
        let connection = connection
        failToSave(PeerRequestError.unexpectedEnd)
        connection?.close()
    }

    var waitsForDisk: Bool { waitingBytes > 0 || bodyHasEnded }

    /// Whether the sender must wait for the disk.
    var isFull: Bool { waitingBytes >= PeerLimit.snapshotWaiting }

    /// The bytes of the message in front of the database while it is incomplete.
    var envelopeBytes: Int { envelope.byteCount }

    // MARK: Receiving

    func received(_ body: ByteBuffer) {
        guard !hasResponded else { return }
        if message != nil { return save(body) }
        envelope.append(body)
        do throws(SnapshotEnvelopeError) {
            guard let message = try envelope.next() else { return }
            open(message)
        } catch {
            refuseEnvelope(error)
        }
        if sink != nil { save(envelope.takeRest()) }
    }

    private func refuseEnvelope(_ error: SnapshotEnvelopeError) {
        transport.countUnknownReceiveFailure()
        log(.warning, "failed to decode Raft message", PeerRequestError(error.rawValue))
        fail(.text(400, "failed to decode raft message (\(error.rawValue))"))
    }

    private func open(_ message: Message) {
        self.message = message
        counterID = transport.counterID(of: message.from)
        counters.receivedBytes += UInt64(message.encodedSize)
        guard message.type == .snapshot, message.hasSnapshot else {
            log(.warning, "unexpected Raft message type", nil)
            return fail(.text(400, "wrong raft message type"))
        }
        if let refusal = transport.refusal(of: message) { return fail(refusal) }
        log(.info, "receiving database snapshot", nil)
        do {
            guard let delegate = transport.delegate else { throw PeerRequestError.stopped }
            sink = try delegate.openSnapshotSink(for: message)
            counters.snapshotsBeingReceived += 1
            if let transfer { transport.began(self, transfer) }
        } catch {
            failToSave(error)
        }
    }

    private func save(_ piece: ByteBuffer) {
        guard let sink, piece.readableBytes > 0 else { return }
        let count = piece.readableBytes
        waitingBytes += count
        sizeBytes += UInt64(count)
        sink.write(piece).hop(to: loop).assumeIsolated().whenComplete { result in
            self.waitingBytes -= count
            if case .failure(let error) = result { self.failToSave(error) }
            self.connection?.drained()
        }
    }

    /// Called when the body is complete.
    func ended() {
        guard !hasResponded, !bodyHasEnded else { return }
        bodyHasEnded = true
        guard let sink, let message else { return refuseEnvelope(envelope.errorAtEnd) }
        sink.finish().hop(to: loop).assumeIsolated().whenComplete { result in
            guard !self.hasResponded else { return }
            switch result {
            case .success: self.saved(message)
            case .failure(let error): self.failToSave(error)
            }
        }
    }

    /// Called when the connection breaks.
    func cancelled() {
        guard !hasResponded, !bodyHasEnded else { return }
        guard sink != nil else {
            hasResponded = true
            return
        }
        if transfer != nil { return pause() }
        failToSave(PeerRequestError.unexpectedEnd)
    }

    // MARK: Completion

    private func saved(_ message: Message) {
        sink = nil
        if let transfer { transport.snapshotTransfers[transfer] = nil }
        let took = Double((NIODeadline.now() - begun).nanoseconds) / 1e9
        counters.snapshotsBeingReceived -= 1
        counters.receivedBytes += sizeBytes
        log(.info, "received and saved database snapshot", nil)
        // The sender may have been removed in the meantime.
        if let refusal = transport.refusal(of: message) { return fail(refusal) }
        hasResponded = true
        transport.receive([message])
        counters.snapshotsReceived += 1
        transport.delegate?.observe(.snapshotReceived(from: message.from, took))
        connection?.respond(PeerResponse(status: 204))
    }

    private func failToSave(_ error: any Error) {
        guard !hasResponded else { return }
        let reason = PeerRequestError(error)
        log(.warning, "failed to save incoming database snapshot", reason)
        if let sink {
            self.sink = nil
            counters.snapshotsBeingReceived -= 1
            sink.cancel()
        }
        fail(.text(500, "failed to save KV snapshot (\(reason))"))
    }

    private func fail(_ response: PeerResponse) {
        guard !hasResponded else { return }
        hasResponded = true
        expiry?.cancel()
        if let transfer { transport.snapshotTransfers[transfer] = nil }
        counters.snapshotReceiveFailures += 1
        connection?.respond(response)
    }

    private func log(_ level: PeerLogLine.Level, _ text: String, _ error: PeerRequestError?) {
        var line = PeerLogLine(
            level, text,
            ["local-member-id": .id(transport.settings.localID), "remote-snapshot-sender-id": .id(message?.from ?? 0)])
        if let message {
            line.fields.append(("message-type", .text(message.type.description)))
            line.fields.append(("incoming-snapshot-index", .number(message.snapshot?.metadata.index ?? 0)))
            line.fields.append(("incoming-snapshot-size-bytes", .number(sizeBytes)))
        }
        if let error { line.fields.append(("error", .text(error.description))) }
        transport.log(line)
    }
}

// The way of a request's bytes from nghttp2 to the application, and what they may wait for.

import CEtcdNGHTTP2
import DequeModule
import EtcdAdmission
import EtcdBase
import NIOCore

extension HTTP2ServerHandler {
    func received(_ stream: ServerStream, _ bytes: UnsafeRawBufferPointer) {
        guard let session else { return }
        nghttp2_session_consume_connection(session, bytes.count)
        let window = stream.intake.receive(bytes.count)
        if window > 0 { nghttp2_session_consume_stream(session, stream.id, window) }
        guard stream.isOpen, !stream.request.hasEnded else { return }
        if let length = stream.head.contentLength, !stream.request.receive(bytes.count, ofLength: length) { return refuse(stream) }
        if !stream.isStreamed {
            let count = stream.request.bytes.count + bytes.count
            if count <= settings.bodyBytesMax {
                stream.request.append(bytes)
            } else {
                application.bodyTooLarge(stream, bytes: stream.head.contentLength ?? count)
            }
        } else if stream.request.bytes.isEmpty {
            // The usual case: the messages are complete within one read.
            let used = deliverMessages(stream, bytes)
            if used < bytes.count, stream.isOpen { stream.request.append(UnsafeRawBufferPointer(rebasing: bytes[used...])) }
        } else {
            stream.request.append(messagePart: bytes)
            if stream.intake.isOpen { deliverBuffered(stream) }
        }
        recordBuffered(stream)
        if let burstMemory { reading.turns.largeRequests.waitIfLarge(stream, of: self, in: burstMemory) }
    }

    /// Delivers the complete messages among the buffered bytes, and keeps the rest.
    private func deliverBuffered(_ stream: ServerStream) {
        let pending = stream.request.take()
        let used = pending.withUnsafeBytes { deliverMessages(stream, $0) }
        if stream.isOpen { stream.request.putBack(pending, used: used) }
    }

    /// - Returns: how many bytes the delivered messages took.
    private func deliverMessages(_ stream: ServerStream, _ bytes: UnsafeRawBufferPointer) -> Int {
        if stream.request.isInPieces { return deliverPiece(stream, bytes) }
        var position = 0
        while stream.isOpen, bytes.count - position >= RequestBuffer.frameSize {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[position...])
            let size = RequestBuffer.messageSize(rest)
            if size > settings.messageBytesMax {
                fail(stream, 8, "grpc: received message larger than max (\(size) vs. \(settings.messageBytesMax))")
                break
            }
            guard rest.count >= RequestBuffer.frameSize + size, !mustWait(stream) else { break }
            guard rest[0] == 0 || mayDecompress(stream) else { break }
            position += RequestBuffer.frameSize + size
            let message = UnsafeRawBufferPointer(rebasing: rest[RequestBuffer.frameSize..<RequestBuffer.frameSize + size])
            stream.request.hasWholeMessage = true
            if rest[0] == 0 { application.received(stream, message: message) } else { deliverCompressed(stream, message) }
        }
        return position
    }

    private func deliverPiece(_ stream: ServerStream, _ bytes: UnsafeRawBufferPointer) -> Int {
        if mustWait(stream) { return 0 }
        stream.request.hasWholeMessage = true
        application.received(stream, message: bytes)
        return bytes.count
    }

    /// Whether the stream's next message may be decompressed now. If not, the stream continues by itself later.
    private func mayDecompress(_ stream: ServerStream) -> Bool {
        guard reading.turns.mustWait(application.caller) else { return true }
        stream.intake.waitsFor = .turn
        reading.compressed.append(stream)
        if reading.compressed.count == 1 { waitToDecompress() }
        return false
    }

    private func waitToDecompress() {
        guard let context else { return }
        reading.turns.wait(application.caller, on: context.eventLoop, afterGap: true) { [self] in
            guard let stream = reading.compressed.popFirst() else { return }
            if !reading.compressed.isEmpty { waitToDecompress() }
            resumeReading()
            continueRequests(stream)
        }
    }

    private func deliverCompressed(_ stream: ServerStream, _ message: UnsafeRawBufferPointer) {
        guard stream.head.encoding == .gzip else {
            return fail(stream, 13, "grpc: compressed flag set with identity or empty encoding")
        }
        let result = inflate(message, limit: settings.messageBytesMax)
        // A message that could not be decompressed counts as the largest allowed one, because the attempt may have taken as long.
        let bytes = (try? result.get().count) ?? min(settings.messageBytesMax, Int(UInt32.max))
        reading.turns.charge(nanoseconds: bytes * Limits.loopByteNanoseconds)
        switch result {
        case .success(let plain): plain.withUnsafeBytes { application.received(stream, message: $0) }
        case .failure(.tooLarge):
            fail(stream, 8, "grpc: received message after decompression larger than max \(settings.messageBytesMax)")
        case .failure(.malformed): fail(stream, 13, "grpc: failed to decompress the received message")
        }
    }

    func clientFinished(_ stream: ServerStream) {
        guard !stream.request.hasEnded else { return }
        stream.request.hasEnded = true
        guard stream.isOpen else { return }
        guard stream.request.isComplete(length: stream.head.contentLength) else { return refuse(stream) }
        if stream.intake.isOpen { deliverEnd(stream) }
    }

    /// Called when the client has sent everything and none of its messages waits.
    private func deliverEnd(_ stream: ServerStream) {
        if stream.isStreamed {
            if !stream.request.bytes.isEmpty { return fail(stream, 13, "unexpected EOF") }
            return application.clientFinished(stream)
        }
        if mustWait(stream) { return recordBuffered(stream) }
        let body = Bytes(stream.request.take())
        recordBuffered(stream)
        if stream.isOpen { application.httpRequest(stream, body: body) }
    }

    // MARK: Requests that wait for their client to read

    /// Whether the next message has to wait until the client has read responses, or until the application can take more. If so, the
    /// stream continues by itself later.
    private func mustWait(_ stream: ServerStream) -> Bool {
        if stream.queuedBytes > Limits.streamUnreadBytes {
            stream.intake.waitsFor = .reader
        } else if stream.intake.isPaused {
            stream.intake.waitsFor = .application
        } else if !stream.request.hasWholeMessage, backlog.isFull || !stream.isGRPC && backlog.isIterationOver {
            stream.intake.waitsFor = .backlog
            stream.whenBacklogShrinks { [self] in continueRequests(stream) }
            if !backlog.isFull { scheduleBacklogRun() }
        }
        return !stream.intake.isOpen
    }

    func continueRequests(_ stream: ServerStream) {
        guard let session, stream.isOpen, !stream.intake.isOpen else { return }
        stream.intake.waitsFor = nil
        application.batchBegins()
        if stream.isStreamed { deliverBuffered(stream) }
        if stream.intake.isOpen {
            nghttp2_session_consume_stream(session, stream.id, stream.intake.takeWithheld())
            if stream.isOpen, stream.request.hasEnded { deliverEnd(stream) }
        }
        recordBuffered(stream)
        application.batchEnded()
        becomeDirty()
    }

    /// Counts the memory of the client's requests that the application does not have yet, and ends the stream if that exceeds the
    /// limit. A client may begin any number of calls without sending a message.
    func recordBuffered(_ stream: ServerStream) {
        guard stream.isOpen else { return backlog.requests.record(stream.request.discard()) }
        let isWaiting = !stream.intake.isOpen
        let change = stream.request.countChange(isPending: isWaiting || !stream.hasBegunRequest, isGRPC: stream.isGRPC)
        guard change != 0 else { return }
        backlog.requests.record(change)
        guard change > 0, backlog.hasTooManyRequests(isWaiting: isWaiting && stream.intake.waitsFor != .turn) else { return }
        reading.turns.meter.refuse(application.caller, for: .incompleteRequests)
        if stream.isGRPC {
            fail(stream, 8, "etcdserver: too many requests")
        } else {
            stream.respond(status: 429, headers: [], body: Bytes())
            if stream.request.isInPieces { application.ended(stream, .failed(status: 8)) }
        }
        recordBuffered(stream)
    }
}

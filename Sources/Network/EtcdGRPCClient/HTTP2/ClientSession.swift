// The client's end of one HTTP/2 connection, without the socket: it turns received bytes into events, and calls into bytes.
//
// Members written in Go send many PINGs to measure each connection, and reset streams that have already ended. Neither is therefore
// treated as an error. Instead, `replyBytes` and `headerBlockBytesMax` limit what a server can make this side send or store.

package import NIOCore

/// The state of one connection.
package final class ClientSession {
    package enum Event {
        case received(Call, [UInt8])
        /// All messages that the call has sent so far are in `output`.
        case drained(Call)
        case ended(Call, CallFailure?)
    }

    /// How many bytes a server may send on one stream ahead of the reader.
    static let streamWindow = 1 << 20
    /// How many bytes a server may send on the whole connection before it needs a window update.
    static let connectionWindow = 16 << 20
    private static let initialWindow = 65_535
    private static let windowMax = Int(Int32.max)
    private static let headerBlockBytesMax = 1 << 20
    private static let preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    /// The connection is replaced when its stream numbers reach this one, because they would run out soon.
    private static let lastStream: UInt32 = 0x7fff_0000

    /// Bytes that have to be sent to the server.
    package var output = ByteBuffer()
    /// The events since `takeEvents` was last called.
    private(set) var events: [Event] = []
    /// How many bytes of `output` are replies to the server's PINGs and settings. They are limited, because a server that never
    /// reads could cause any number of replies.
    var replyBytes = 0
    /// Whether the server has sent its settings. No call is sent before that.
    private(set) var isReady = false
    /// Whether no more calls can begin: the server has announced this, or the client has retired the connection.
    private(set) var isGoingAway = false
    /// The number of PINGs that the server has acknowledged.
    private(set) var pingsAcknowledged = 0
    /// Whether the server has ended the connection because it got too many PINGs.
    private(set) var hasPingedTooOften = false

    private let isSecure: Bool
    private let authority: String
    private let userAgent: String
    private var calls: [UInt32: Call] = [:]
    private var nextStream: UInt32 = 1
    private var encoder = HeaderEncoder()
    private var decoder = HeaderDecoder()
    private var block = ByteBuffer()
    /// A header block that continues in further frames.
    private var openBlock: (stream: UInt32, endsStream: Bool, bytes: [UInt8], frames: Int)?

    // The server's settings: how many streams may be open, the largest frame, and the flow-control window of a new stream.
    private var streamsMax = Int.max
    private var frameBytesMax = FrameHeader.defaultPayloadMax
    private var initialSendWindow = initialWindow

    private var sendWindow = initialWindow
    private var receiveWindow = connectionWindow
    /// The identifiers of streams with unsent messages, in the order in which they began to wait. Some may have ended. The calls
    /// themselves are not stored here: a frozen server never opens its windows, and cancelled calls would fill the memory.
    private var waiting = CircularBuffer<UInt32>()

    package init(authority: String, isSecure: Bool, userAgent: String) {
        self.authority = authority
        self.isSecure = isSecure
        self.userAgent = userAgent
        output.writeString(Self.preface)
        // Sends two settings: no server push, and the flow-control window of a stream.
        output.writeFrameHeader(FrameHeader.Kind.settings, payloadBytes: 12)
        output.writeMultipleIntegers(UInt16(2), UInt32(0), UInt16(4), UInt32(Self.streamWindow))
        output.writeFrame(
            FrameHeader.Kind.windowUpdate,
            stream: 0,
            number: UInt32(Self.connectionWindow - Self.initialWindow)
        )
    }

    package func takeEvents() -> [Event] {
        if events.isEmpty { return [] }
        var taken: [Event] = []
        swap(&taken, &events)
        return taken
    }

    // MARK: Calls

    var callCount: Int { calls.count }
    package var canStart: Bool { isReady && !isGoingAway && calls.count < streamsMax && nextStream < Self.lastStream }
    /// Whether this connection will never take another call.
    var isClosing: Bool { isGoingAway || nextStream >= Self.lastStream }

    /// Whether the server's limit of streams is reached, and at least half of the calls may last for any time.
    var isFullOfLongCalls: Bool {
        !calls.isEmpty && calls.count >= streamsMax && 2 * calls.values.count(where: \.isLong) >= calls.count
    }

    /// Lets no more calls begin on this connection.
    func retire() { isGoingAway = true }

    /// Opens a stream and sends the head, and the message if the call has one. Requires `canStart`.
    /// - Parameter timeout: the time left until the call's deadline.
    package func start(_ call: Call, timeout: TimeAmount?) {
        call.stream = nextStream
        nextStream += 2
        calls[call.stream] = call
        call.sendWindow = initialSendWindow
        call.receiveWindow = Self.streamWindow

        block.clear()
        encoder.beginBlock(&block)
        encoder.writeHead(call.request.path, call.request.metadata, to: &block) { encoder, block in
            HeaderEncoder.writeKnown(3, to: &block)  // :method: POST
            HeaderEncoder.writeKnown(isSecure ? 7 : 6, to: &block)  // :scheme
            encoder.write(":path", call.request.path, to: &block)
            encoder.write(":authority", authority, to: &block)
            encoder.write("content-type", "application/grpc", to: &block)
            encoder.write("te", "trailers", to: &block)
            encoder.write("user-agent", userAgent, to: &block)
            for (name, value) in call.request.metadata { encoder.write(name, value, to: &block) }
        }
        if let timeout { HeaderEncoder.writeOnce("grpc-timeout", Self.text(of: timeout), to: &block) }
        writeBlock(stream: call.stream)

        if let message = call.request.message { send(message, on: call, ends: !call.request.staysOpen) }
    }

    private func writeBlock(stream: UInt32) {
        var kind = FrameHeader.Kind.headers
        repeat {
            let size = min(block.readableBytes, frameBytesMax)
            let isLast = size == block.readableBytes
            output.writeFrameHeader(
                kind,
                flags: isLast ? FrameHeader.Flags.endHeaders : 0,
                stream: stream,
                payloadBytes: size
            )
            if var piece = block.readSlice(length: size) { output.writeBuffer(&piece) }
            kind = FrameHeader.Kind.continuation
        } while block.readableBytes > 0
    }

    /// The value of `grpc-timeout`: at most eight digits and a unit. It is rounded up, so that the server's deadline is not earlier
    /// than the client's.
    static func text(of timeout: TimeAmount) -> String {
        let units: [(String, Int64)] = [
            ("n", 1), ("u", 1000), ("m", 1_000_000), ("S", 1_000_000_000), ("M", 60_000_000_000),
        ]
        let nanoseconds = max(1, timeout.nanoseconds)
        for (unit, size) in units {
            let value = (nanoseconds - 1) / size + 1
            if value < 100_000_000 { return "\(value)\(unit)" }
        }
        return "99999999M"
    }

    /// Sends a message as far as the server's windows allow. The rest follows when they grow.
    package func send(_ message: [UInt8], on call: Call, ends: Bool) {
        guard !call.isSendingDone, !call.endsWithUnsent, calls[call.stream] != nil else { return }
        let size = message.count + 5
        let isAlone = call.unsent.readableBytes == 0
        if isAlone, size <= min(sendWindow, call.sendWindow, frameBytesMax) {
            output.writeFrameHeader(
                FrameHeader.Kind.data,
                flags: ends ? FrameHeader.Flags.endStream : 0,
                stream: call.stream,
                payloadBytes: size
            )
            output.writeMultipleIntegers(UInt8(0), UInt32(message.count))
            output.writeBytes(message)
            sendWindow -= size
            call.sendWindow -= size
            call.isSendingDone = ends
            if call.isStreaming { events.append(.drained(call)) }
            return
        }
        call.unsent.writeMultipleIntegers(UInt8(0), UInt32(message.count))
        call.unsent.writeBytes(message)
        call.endsWithUnsent = ends
        if isAlone { waiting.append(call.stream) }
        sendWaiting()
    }

    /// Ends the client's side of a stream.
    func finishSending(_ call: Call) {
        guard !call.isSendingDone, !call.endsWithUnsent, calls[call.stream] != nil else { return }
        if call.unsent.readableBytes > 0 { return call.endsWithUnsent = true }
        call.isSendingDone = true
        output.writeFrameHeader(
            FrameHeader.Kind.data,
            flags: FrameHeader.Flags.endStream,
            stream: call.stream,
            payloadBytes: 0
        )
    }

    /// Sends one frame of each waiting stream in turn, while the windows allow it.
    private func sendWaiting() {
        var blocked = 0
        while sendWindow > 0, blocked < waiting.count, let stream = waiting.popFirst() {
            guard let call = calls[stream] else { continue }
            let size = min(sendWindow, call.sendWindow, frameBytesMax, call.unsent.readableBytes)
            guard size > 0 else {
                waiting.append(stream)
                blocked += 1
                continue
            }
            blocked = 0
            let isLast = size == call.unsent.readableBytes
            let ends = isLast && call.endsWithUnsent
            output.writeFrameHeader(
                FrameHeader.Kind.data,
                flags: ends ? FrameHeader.Flags.endStream : 0,
                stream: call.stream,
                payloadBytes: size
            )
            if var piece = call.unsent.readSlice(length: size) { output.writeBuffer(&piece) }
            sendWindow -= size
            call.sendWindow -= size
            guard isLast else {
                waiting.append(stream)
                continue
            }
            call.unsent = ByteBuffer()
            call.isSendingDone = ends
            if call.isStreaming { events.append(.drained(call)) }
        }
    }

    /// Called when the reader of a stream has taken messages. The server may then send as many bytes again.
    package func take(_ bytes: Int, of call: Call) {
        call.untakenBytes -= bytes
        openWindow(of: call)
    }

    /// Ends a call without an event.
    func cancel(_ call: Call) {
        guard calls.removeValue(forKey: call.stream) != nil else { return }
        writeReset(call.stream, .cancel)
    }

    private func writeReset(_ stream: UInt32, _ code: HTTP2ErrorCode) {
        output.writeFrame(FrameHeader.Kind.reset, stream: stream, number: code.rawValue)
    }

    private func end(_ call: Call, _ failure: CallFailure?) {
        calls[call.stream] = nil
        events.append(.ended(call, failure))
    }

    /// Ends all calls, because the connection has ended.
    package func close(_ failure: CallFailure) {
        isGoingAway = true
        for call in calls.values.sorted(by: { $0.stream < $1.stream }) { end(call, failure) }
    }

    func writePing() {
        output.writeFrameHeader(FrameHeader.Kind.ping, payloadBytes: 8)
        output.writeInteger(UInt64(0))
    }

    func writeGoAway(_ code: HTTP2ErrorCode) {
        output.writeFrameHeader(FrameHeader.Kind.goAway, payloadBytes: 8)
        output.writeMultipleIntegers(UInt32(0), code.rawValue)
    }

    // MARK: Frames of the server

    /// Processes the frames that are complete.
    /// - Returns: how many bytes these frames had.
    package func receive(_ bytes: UnsafeRawBufferPointer) throws(ProtocolViolation) -> Int {
        var index = 0
        while bytes.count - index >= FrameHeader.byteCount {
            let frame = FrameHeader(bytes, at: index)
            guard frame.payloadBytes <= FrameHeader.defaultPayloadMax else {
                throw ProtocolViolation(.frameSizeError, "http2: frame too large")
            }
            let start = index + FrameHeader.byteCount
            let end = start + frame.payloadBytes
            guard end <= bytes.count else { break }
            guard isReady || frame.kind == FrameHeader.Kind.settings else {
                throw ProtocolViolation(.protocolError, "the first frame is not SETTINGS")
            }
            try receive(frame, UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
            index = end
        }
        return index
    }

    private func receive(_ frame: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(ProtocolViolation) {
        if let openBlock {
            guard frame.kind == FrameHeader.Kind.continuation, frame.stream == openBlock.stream else {
                throw ProtocolViolation(.protocolError, "a header block was interrupted")
            }
        }
        switch frame.kind {
        case FrameHeader.Kind.data: try receiveData(frame, payload)
        case FrameHeader.Kind.headers: try receiveHeaders(frame, payload)
        case FrameHeader.Kind.continuation: try receiveContinuation(frame, payload)
        case FrameHeader.Kind.reset:
            try check(payload.count == 4, .frameSizeError)
            // A stream that has ended may still be reset: a member can respond before it has read the end of the request.
            if let call = calls[frame.stream] { end(call, CallFailure(reset: payload.number(at: 0))) }
        case FrameHeader.Kind.settings: try receiveSettings(frame, payload)
        case FrameHeader.Kind.pushPromise: throw ProtocolViolation(.protocolError, "PUSH_PROMISE was not allowed")
        case FrameHeader.Kind.ping:
            try check(payload.count == 8, .frameSizeError)
            if frame.has(FrameHeader.Flags.acknowledgement) { return pingsAcknowledged += 1 }
            output.writeFrameHeader(FrameHeader.Kind.ping, flags: FrameHeader.Flags.acknowledgement, payloadBytes: 8)
            output.writeBytes(payload)
            replyBytes += FrameHeader.byteCount + payload.count
        case FrameHeader.Kind.goAway:
            try check(payload.count >= 8, .frameSizeError)
            if payload[8...].elementsEqual("too_many_pings".utf8) { hasPingedTooOften = true }
            receiveGoAway(lastStream: payload.number(at: 0) & 0x7fff_ffff)
        case FrameHeader.Kind.windowUpdate:
            try check(payload.count == 4, .frameSizeError)
            try receiveWindowUpdate(frame.stream, Int(payload.number(at: 0) & 0x7fff_ffff))
        default: break
        }
    }

    private func check(_ condition: Bool, _ code: HTTP2ErrorCode) throws(ProtocolViolation) {
        if !condition { throw ProtocolViolation(code, "malformed frame") }
    }

    /// The payload without its padding.
    private func unpadded(_ frame: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(ProtocolViolation)
        -> UnsafeRawBufferPointer
    {
        guard frame.has(FrameHeader.Flags.padded) else { return payload }
        guard let padding = payload.first, Int(padding) < payload.count else {
            throw ProtocolViolation(.protocolError, "malformed padding")
        }
        return UnsafeRawBufferPointer(rebasing: payload[1..<payload.count - Int(padding)])
    }

    private func receiveData(_ frame: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(ProtocolViolation) {
        receiveWindow -= payload.count
        try check(receiveWindow >= 0, .flowControlError)
        if receiveWindow <= Self.connectionWindow / 2 {
            output.writeFrame(
                FrameHeader.Kind.windowUpdate,
                stream: 0,
                number: UInt32(Self.connectionWindow - receiveWindow)
            )
            receiveWindow = Self.connectionWindow
        }
        let data = try unpadded(frame, payload)
        guard frame.stream & 1 == 1, frame.stream < nextStream else {
            throw ProtocolViolation(.protocolError, "DATA on a stream that never was")
        }
        // Some data may still arrive on a stream that was cancelled.
        guard let call = calls[frame.stream] else { return }
        guard call.hasHead else {
            writeReset(call.stream, .protocolError)
            return end(call, CallFailure(.internalError, "received DATA before HEADERS", .server))
        }
        call.receiveWindow -= payload.count
        try check(call.receiveWindow >= 0, .flowControlError)
        var hasMessage = false
        do throws(CallFailure) {
            try call.messages.read(data) { message in
                if call.isStreaming { call.untakenBytes += message.count }
                events.append(.received(call, message))
                hasMessage = true
            }
        } catch {
            writeReset(call.stream, .cancel)
            return end(call, error)
        }
        if frame.has(FrameHeader.Flags.endStream) {
            if !call.isSendingDone { writeReset(call.stream, .noError) }
            return end(
                call,
                CallFailure(.internalError, "server closed the stream without sending trailers", .interrupted)
            )
        }
        if hasMessage, call.request.staysOpen { finishSending(call) }
        openWindow(of: call)
    }

    /// Lets the server send more if half of the window is used. Messages that were delivered and not taken count as used. An
    /// incomplete message does not count: it can only be taken when the rest has arrived.
    private func openWindow(of call: Call) {
        let wanted = Self.streamWindow - call.untakenBytes
        let increment = wanted - call.receiveWindow
        guard increment >= Self.streamWindow / 2, calls[call.stream] != nil else { return }
        output.writeFrame(FrameHeader.Kind.windowUpdate, stream: call.stream, number: UInt32(increment))
        call.receiveWindow = wanted
    }

    private func receiveHeaders(_ frame: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(ProtocolViolation) {
        var fragment = try unpadded(frame, payload)
        if frame.has(FrameHeader.Flags.priority) {
            try check(fragment.count >= 5, .frameSizeError)
            fragment = UnsafeRawBufferPointer(rebasing: fragment[5...])
        }
        let endsStream = frame.has(FrameHeader.Flags.endStream)
        guard frame.has(FrameHeader.Flags.endHeaders) else {
            return openBlock = (frame.stream, endsStream, Array(fragment), 1)
        }
        try receiveBlock(fragment, frame.stream, endsStream: endsStream)
    }

    private func receiveContinuation(_ frame: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(ProtocolViolation) {
        guard var block = openBlock else { throw ProtocolViolation(.protocolError, "CONTINUATION without HEADERS") }
        openBlock = nil
        block.bytes += payload
        block.frames += 1
        // Frames may be empty. Their headers count, so that a block cannot have any number of them.
        try check(block.bytes.count + block.frames * FrameHeader.byteCount <= Self.headerBlockBytesMax, .enhanceYourCalm)
        guard frame.has(FrameHeader.Flags.endHeaders) else { return openBlock = block }
        let bytes = block.bytes
        // Returns a `Result`, because the standard library's function does not rethrow typed errors.
        let result = bytes.withUnsafeBytes { buffer -> Result<Void, ProtocolViolation> in
            do throws(ProtocolViolation) {
                try receiveBlock(buffer, block.stream, endsStream: block.endsStream)
                return .success(())
            } catch { return .failure(error) }
        }
        try result.get()
    }

    private func receiveBlock(_ block: UnsafeRawBufferPointer, _ stream: UInt32, endsStream: Bool)
        throws(ProtocolViolation)
    {
        var fields = ResponseFields()
        // Header blocks of ended streams are decoded, too, because every block may change the table of header fields.
        do throws(HeaderBlockError) { try decoder.decode(block) { fields.take($0) } } catch {
            throw ProtocolViolation(.compressionError, "malformed header block")
        }
        guard stream & 1 == 1, stream < nextStream else {
            throw ProtocolViolation(.protocolError, "HEADERS on a stream that never was")
        }
        guard let call = calls[stream] else { return }
        if !call.hasHead {
            if fields.isInformational, !endsStream { return }
            call.hasHead = true
            if let failure = fields.headFailure {
                writeReset(stream, .cancel)
                return end(call, failure)
            }
            guard endsStream else { return }
        }
        guard endsStream else {
            writeReset(stream, .protocolError)
            return end(
                call,
                CallFailure(.internalError, "a HEADERS frame cannot appear in the middle of a stream", .server)
            )
        }
        if !call.isSendingDone { writeReset(stream, .noError) }
        var failure = fields.failure
        if failure == nil, call.messages.isWithinMessage {
            failure = CallFailure(.internalError, "unexpected EOF", .interrupted)
        }
        end(call, failure)
    }

    private func receiveSettings(_ frame: FrameHeader, _ payload: UnsafeRawBufferPointer) throws(ProtocolViolation) {
        if frame.has(FrameHeader.Flags.acknowledgement) { return }
        try check(payload.count % 6 == 0, .frameSizeError)
        for index in stride(from: 0, to: payload.count, by: 6) {
            let value = Int(payload.number(at: index + 2))
            switch Int(payload[index]) << 8 | Int(payload[index + 1]) {
            case 1: encoder.limitTable(to: value)
            case 3: streamsMax = value
            case 4:
                try check(value <= Self.windowMax, .flowControlError)
                for call in calls.values { call.sendWindow += value - initialSendWindow }
                initialSendWindow = value
            case 5:
                try check((FrameHeader.defaultPayloadMax..<1 << 24).contains(value), .protocolError)
                frameBytesMax = value
            default: break
            }
        }
        isReady = true
        output.writeFrameHeader(FrameHeader.Kind.settings, flags: FrameHeader.Flags.acknowledgement, payloadBytes: 0)
        replyBytes += FrameHeader.byteCount
        sendWaiting()
    }

    private func receiveGoAway(lastStream: UInt32) {
        isGoingAway = true
        // The server has announced that it will not process the calls after `lastStream`.
        for call in calls.values.filter({ $0.stream > lastStream }).sorted(by: { $0.stream < $1.stream }) {
            end(call, .unprocessed("the connection is closing"))
        }
    }

    private func receiveWindowUpdate(_ stream: UInt32, _ increment: Int) throws(ProtocolViolation) {
        if stream == 0 {
            try check(increment > 0, .protocolError)
            sendWindow += increment
            try check(sendWindow <= Self.windowMax, .flowControlError)
        } else {
            guard let call = calls[stream] else { return }
            call.sendWindow += increment
            guard increment > 0, call.sendWindow <= Self.windowMax else {
                writeReset(stream, .flowControlError)
                return end(call, CallFailure(.internalError, "the server's window is too large", .interrupted))
            }
        }
        sendWaiting()
    }
}

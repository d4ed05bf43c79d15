// A client that builds its own frames, so that a test can send what no library sends.

import CEtcdNGHTTP2
import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import NIOCore
import NIOEmbedded
import Testing

struct Frame {
    var type: UInt8
    var flags: UInt8
    var stream: UInt32
    var payload: [UInt8]

    var errorCode: UInt32? {
        switch type {
        case 3: number(at: 0)
        case 7: number(at: 4)
        default: nil
        }
    }

    private func number(at offset: Int) -> UInt32? {
        guard payload.count >= offset + 4 else { return nil }
        return payload[offset..<offset + 4].reduce(0) { $0 << 8 | UInt32($1) }
    }
}

/// Responds to each message with the same bytes, and records all events.
final class Recorder: HTTP2ServerApplication {
    var messages: [[UInt8]] = []
    var ends: [StreamEnd] = []
    var requests: [(path: String, body: [UInt8])] = []
    var isClosed = false
    /// Whether to respond to messages, and to end calls when the client has ended its side.
    var isResponding = true
    /// Whether to end a call with its first response, before the client has ended its side.
    var endsEarly = false
    var streams: [ServerStream] = []
    /// Whether to take the bodies of plain HTTP requests in pieces.
    var wantsPieces = false
    /// The number of calls and bodies whose end was delivered.
    var finishedCount = 0
    /// The size of each response in bytes; nil to respond with the request's own bytes.
    var responseBytes: Int?

    func started(_ stream: ServerStream) { streams.append(stream) }

    func batchBegins() {}

    func received(_ stream: ServerStream, message: UnsafeRawBufferPointer) {
        messages.append(Array(message))
        if isResponding { stream.send(response(Bytes(copying: message))) }
        if endsEarly { stream.finish(status: 0) }
    }

    func clientFinished(_ stream: ServerStream) {
        finishedCount += 1
        if isResponding { stream.finish(status: 0) }
    }

    func takesPieces(of stream: ServerStream) -> Bool {
        if wantsPieces { streams.append(stream) }
        return wantsPieces
    }

    func ended(_ stream: ServerStream, _ end: StreamEnd) { ends.append(end) }

    func httpRequest(_ stream: ServerStream, body: Bytes) {
        requests.append((stream.head.path, body.array))
        stream.respond(status: 200, headers: [], body: response(body))
    }

    private func response(_ request: Bytes) -> Bytes {
        guard let responseBytes else { return request }
        return Bytes([UInt8](repeating: 7, count: responseBytes))
    }

    func batchEnded() {}
    func connectionClosed() { isClosed = true }
}

final class RawClient {
    let channel = EmbeddedChannel()
    let application = Recorder()
    let meter: AdmissionMeter
    let handler: HTTP2ServerHandler
    private(set) var frames: [Frame] = []
    private var received: [UInt8] = []
    private var inflater: OpaquePointer?

    /// - Parameter isLate: whether the shutdown is announced before the connection begins.
    init(
        _ settings: HTTP2ServerSettings = HTTP2ServerSettings(messageBytesMax: 1 << 20), greets: Bool = true, isLate: Bool = false,
        turns: LoopTurns = LoopTurns(), memory: ConnectionMemory = ConnectionMemory()
    ) throws {
        meter = turns.meter
        handler = HTTP2ServerHandler(application: application, settings: settings, turns: turns, memory: memory)
        if isLate { handler.announceShutDown() }
        try channel.pipeline.syncOperations.addHandler(handler)
        channel.connect(to: try SocketAddress(unixDomainSocketPath: "/test"), promise: nil)
        nghttp2_hd_inflate_new(&inflater)
        if greets { send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + Self.frame(4, 0, 0, [])) }
    }

    deinit {
        nghttp2_hd_inflate_del(inflater)
        _ = try? channel.finish(acceptAlreadyClosed: true)
    }

    static func frame(_ type: UInt8, _ flags: UInt8, _ stream: UInt32, _ payload: [UInt8]) -> [UInt8] {
        let size = UInt32(payload.count)
        return [UInt8(size >> 16 & 0xff), UInt8(size >> 8 & 0xff), UInt8(size & 0xff), type, flags]
            + [24, 16, 8, 0].map { UInt8(stream >> $0 & 0xff) } + payload
    }

    static func literal(_ name: String, _ value: String) -> [UInt8] {
        [0, UInt8(name.utf8.count)] + Array(name.utf8) + [UInt8(value.utf8.count)] + Array(value.utf8)
    }

    /// The header block of a gRPC call.
    static func head(path: String = "/svc/Method", fields: [(String, String)] = []) -> [UInt8] {
        var block: [UInt8] =
            [0x83, 0x86] + literal(":path", path) + literal(":authority", "a") + literal("content-type", "application/grpc")
        for (name, value) in fields { block += literal(name, value) }
        return block
    }

    static func message(_ bytes: [UInt8], flag: UInt8 = 0) -> [UInt8] {
        [flag] + [24, 16, 8, 0].map { UInt8(UInt32(bytes.count) >> $0 & 0xff) } + bytes
    }

    func call(_ stream: UInt32, fields: [(String, String)] = [], ends: Bool = false) {
        send(Self.frame(1, ends ? 5 : 4, stream, Self.head(fields: fields)))
    }

    func data(_ stream: UInt32, _ bytes: [UInt8], ends: Bool = true) {
        send(Self.frame(0, ends ? 1 : 0, stream, bytes))
    }

    func send(_ bytes: [UInt8]) {
        guard channel.isActive else { return }
        _ = try? channel.writeInbound(ByteBuffer(bytes: bytes))
        channel.embeddedEventLoop.run()
        // The handler pauses after each megabyte of responses.
        while collect() >= 1 << 20 { channel.embeddedEventLoop.advanceTime(by: .microseconds(100)) }
    }

    /// Runs the work that the handler has put off until its event loop has looked at other connections.
    func runDeferredWork() {
        for _ in 0..<50 { channel.embeddedEventLoop.advanceTime(by: .microseconds(100)) }
        collect()
    }

    func advanceTime(by amount: TimeAmount) {
        channel.embeddedEventLoop.advanceTime(by: amount)
        channel.embeddedEventLoop.run()
        collect()
    }

    /// - Returns: the number of new bytes.
    @discardableResult
    func collect() -> Int {
        let before = received.count
        while let buffer = try? channel.readOutbound(as: ByteBuffer.self) { received += Array(buffer.readableBytesView) }
        let new = received.count - before
        var at = 0
        while received.count - at >= 9 {
            let size = Int(received[at]) << 16 | Int(received[at + 1]) << 8 | Int(received[at + 2])
            guard received.count - at >= 9 + size else { break }
            let stream = received[at + 5..<at + 9].reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
            frames.append(
                Frame(
                    type: received[at + 3], flags: received[at + 4], stream: stream,
                    payload: Array(received[at + 9..<at + 9 + size])))
            at += 9 + size
        }
        received.removeFirst(at)
        return new
    }

    /// The fields in all HEADERS frames of a stream.
    func fields(_ stream: UInt32) -> [String: String] {
        var found: [String: String] = [:]
        for frame in frames where frame.type == 1 {
            for (name, value) in inflate(frame.payload) where frame.stream == stream { found[name] = value }
        }
        return found
    }

    private func inflate(_ block: [UInt8]) -> [(String, String)] {
        var found: [(String, String)] = []
        var at = 0
        while true {
            var field = nghttp2_nv()
            var flags: CInt = 0
            let used = block.withUnsafeBufferPointer { buffer in
                nghttp2_hd_inflate_hd2(inflater, &field, &flags, buffer.baseAddress.map { $0 + at }, buffer.count - at, 1)
            }
            guard used >= 0 else { return found }
            at += used
            if flags & CInt(NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0 {
                found.append(
                    (
                        String(decoding: UnsafeBufferPointer(start: field.name, count: field.namelen), as: UTF8.self),
                        String(decoding: UnsafeBufferPointer(start: field.value, count: field.valuelen), as: UTF8.self)
                    ))
            }
            if flags & CInt(NGHTTP2_HD_INFLATE_FINAL.rawValue) != 0 {
                nghttp2_hd_inflate_end_headers(inflater)
                return found
            }
            if used == 0, flags == 0 { return found }
        }
    }

    func dataBytes(_ stream: UInt32) -> [UInt8] {
        frames.filter { $0.type == 0 && $0.stream == stream }.flatMap(\.payload)
    }

    var goAway: UInt32? { frames.last { $0.type == 7 }?.errorCode }
}

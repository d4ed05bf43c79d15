// The response on a stream: its state, and the bytes that nghttp2 has not taken yet.

import EtcdAdmission
import EtcdBase

struct StreamResponse {
    enum Trailers {
        case success
        case fields([(String, String)])
    }

    private var queue = OutgoingQueue()
    private(set) var trailers: Trailers?
    /// How many bytes of the response still count as unread after its end, including `ServerStream.ownBytes`; 0 before the end.
    private(set) var unreadBytes = 0
    private var writableCallbacks: [(bytesMax: Int, body: () -> Void)] = []
    /// What the last message still lacks.
    private(set) var owedBytes: Int = 0
    private(set) var hasHead = false
    private(set) var hasEnded = false
    /// Whether nghttp2 has asked for bytes when there were none. It has to be notified when there are more.
    private var isDeferred = false

    var queuedBytes: Int { queue.byteCount }
    var hasLittleQueued: Bool { queuedBytes <= Limits.streamResumeBytes }

    // MARK: For the application

    /// - Returns: false if the head was begun before.
    mutating func beginHead() -> Bool {
        defer { hasHead = true }
        return !hasHead
    }

    /// Appends bytes as they are.
    mutating func append(_ bytes: Bytes) { queue.append(bytes) }

    mutating func append(message: Bytes) { queue.append(message, messageSize: message.count) }

    /// - Parameter messageBytes: the size of the message that begins with this part; nil if it continues one.
    mutating func append(part: Bytes, messageBytes: Int?) {
        queue.append(part, messageSize: messageBytes)
        owedBytes = (messageBytes ?? owedBytes) - part.count
    }

    /// Appends one message that is given in three parts.
    mutating func append(_ first: Bytes, _ second: Bytes, _ third: Bytes) {
        queue.append(first, second, third)
    }

    /// Ends the response. It counts as unread until nghttp2 has taken it.
    mutating func end() {
        hasEnded = true
        unreadBytes = queue.byteCount + ServerStream.ownBytes
    }

    /// Ends the response with a gRPC status.
    /// - Parameter others: further fields, which only an error may have.
    /// - Returns: nil if the status follows in trailers. If there was no head yet, returns the fields of a head with the status,
    ///   which is then the whole response.
    mutating func end(status: Int, message: String, _ others: [(String, String)] = []) -> [(String, String)]? {
        end()
        if hasHead, status == 0, message.isEmpty {
            trailers = .success
            return nil
        }
        var fields = [("grpc-status", String(status))] + others
        if !message.isEmpty { fields.append(("grpc-message", percentEncoded(message))) }
        if beginHead() { return [(":status", "200"), ("content-type", "application/grpc")] + fields }
        trailers = .fields(fields)
        return nil
    }

    /// Ends a response that the client will not get, because the stream is reset.
    mutating func abandon() { hasEnded = true }

    /// Adds a callback that runs when at most `bytesMax` bytes are queued.
    mutating func whenWritable(bytesMax: Int = Limits.streamResumeBytes, _ body: @escaping () -> Void) {
        writableCallbacks.append((bytesMax, body))
    }

    // MARK: For nghttp2

    /// Moves queued bytes into nghttp2's frame.
    mutating func take(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        let count = queue.take(into: buffer)
        if unreadBytes > 0 { unreadBytes -= count }
        return count
    }

    /// Called when nghttp2 has asked for bytes and there were none.
    mutating func deferData() { isDeferred = true }

    /// - Returns: whether nghttp2 has to be notified that there are bytes again, or that there will be no more.
    mutating func resume() -> Bool {
        defer { isDeferred = false }
        return isDeferred
    }

    /// Returns the callbacks that are due.
    mutating func takeWritableCallbacks() -> [() -> Void] {
        guard !writableCallbacks.isEmpty, hasLittleQueued else { return [] }
        let queued = queuedBytes
        defer { writableCallbacks.removeAll { queued <= $0.bytesMax } }
        return writableCallbacks.filter { queued <= $0.bytesMax }.map(\.body)
    }

    /// Drops the queued bytes and the callbacks.
    /// - Returns: how many bytes of the response the client has not read.
    mutating func discard() -> Int {
        defer { unreadBytes = 0 }
        queue = OutgoingQueue()
        writableCallbacks = []
        return unreadBytes
    }
}

/// Longer status messages are cut. They quote the client, for example its path. Encoding them takes long, and nghttp2 does not send a
/// head of more than 64 KB.
private let statusMessageBytesMax = 4 << 10

/// gRPC's percent encoding of status messages. Printable ASCII characters other than `%` stay as they are.
func percentEncoded(_ text: String) -> String {
    let isLong = text.utf8.count > statusMessageBytesMax
    let text = isLong ? String(decoding: text.utf8.prefix(statusMessageBytesMax), as: UTF8.self) : text
    if text.utf8.allSatisfy({ $0 >= 0x20 && $0 <= 0x7e && $0 != UInt8(ascii: "%") }) { return text }
    var output = ""
    for byte in text.utf8 {
        if byte >= 0x20, byte <= 0x7e, byte != UInt8(ascii: "%") {
            output.unicodeScalars.append(Unicode.Scalar(byte))
        } else {
            let digits = String(byte, radix: 16, uppercase: true)
            output += "%" + (digits.count == 1 ? "0" : "") + digits
        }
    }
    return output
}

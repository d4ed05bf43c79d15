// The head of a request (its method, path and header fields), and the reader that assembles it.
//
// Most requests of a client have the same header fields. The reader therefore remembers the fields of the last head. If the next
// head consists of the same bytes, nothing is parsed or allocated, and both requests share one `RequestHead`.

import CEtcdNGHTTP2
import EtcdAdmission
import NIOCore

/// The head of one request, or of many with the same fields. Immutable.
package final class RequestHead {
    package let method: String
    package let path: String
    package let authority: String
    /// Names are in lower case, as they are sent. Pseudo-header fields and fields that the server never uses are left out.
    package let fields: [(name: String, value: String)]
    package let isGRPC: Bool
    /// The length of the body as the client announced it, in bytes; nil if the client announced none.
    let contentLength: Int?
    let encoding: MessageEncoding

    enum MessageEncoding {
        case identity
        case gzip
        case unknown
    }

    fileprivate init(
        method: String, path: String, authority: String, fields: [(name: String, value: String)], isGRPC: Bool,
        contentLength: Int?, encoding: MessageEncoding
    ) {
        self.method = method
        self.path = path
        self.authority = authority
        self.fields = fields
        self.isGRPC = isGRPC
        self.contentLength = contentLength
        self.encoding = encoding
    }

    package subscript(name: String) -> String? { fields.first { $0.name == name }?.value }
}

/// Reads the request heads of one connection, one after the other.
final class RequestHeadReader {
    /// The fields of the last head, in the format of `block`; nil if they are not remembered.
    private var remembered: UnsafeRawBufferPointer?
    private var last: RequestHead?
    /// How many bytes of `remembered` the current head has matched so far. After the first difference, this is -1 and the current
    /// head's fields are in `block`.
    private var position = -1
    /// The current head's fields, one after the other. Each has the lengths of its name and value (32 bits each), then the bytes of
    /// both.
    private var block: [UInt8] = []
    private var size = 0
    private var count = 0
    private(set) var timeout: TimeAmount?
    /// The timeout as the client wrote it.
    private(set) var timeoutField: String?
    /// About how much memory the last head needs; 0 if it was equal to the one before and shares its memory.
    private(set) var ownBytes = 0

    /// The largest head that is remembered, in bytes. The limit keeps the memory of idle connections small.
    private static let rememberedBytesMax = 4 << 10
    private static let lengthsSize = 8

    deinit { remembered?.deallocate() }

    func begin() {
        size = 0
        count = 0
        timeout = nil
        timeoutField = nil
        if remembered != nil {
            position = 0
        } else {
            position = -1
            block = []
        }
    }

    /// - Returns: false if the head grows too large.
    func add(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool {
        size += name.count + value.count + 32
        count += 1
        guard size <= Limits.headBytes, count <= Limits.headFields else { return false }
        guard position >= 0, let remembered, let next = Self.end(ofField: remembered, at: position, name, value) else {
            addNew(name, value)
            return true
        }
        position = next
        return true
    }

    /// Adds a field that the last head did not have at this position.
    @inline(never)
    private func addNew(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        // The timeout is not remembered, because it differs with each request.
        if name.isText("grpc-timeout") {
            timeout = grpcTimeout(value)
            timeoutField = String(decoding: value, as: UTF8.self)
            return
        }
        if position >= 0, let remembered { diverge(remembered) }
        for length in [name.count, value.count] {
            withUnsafeBytes(of: UInt32(length)) { block.append(contentsOf: $0) }
        }
        block.append(contentsOf: name)
        block.append(contentsOf: value)
    }

    /// Compares the field at `position` with a name and a value. Returns the end of the field if they are equal, otherwise nil.
    @inline(__always)
    private static func end(
        ofField block: UnsafeRawBufferPointer, at position: Int, _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
    ) -> Int? {
        let nameStart = position + lengthsSize
        let valueStart = nameStart + name.count
        let end = valueStart + value.count
        guard end <= block.count, let base = block.baseAddress,
            block.loadUnaligned(fromByteOffset: position, as: UInt32.self) == UInt32(truncatingIfNeeded: name.count),
            block.loadUnaligned(fromByteOffset: position + 4, as: UInt32.self) == UInt32(truncatingIfNeeded: value.count)
        else { return nil }
        if let name = name.baseAddress, memcmp(base + nameStart, name, valueStart - nameStart) != 0 { return nil }
        if let value = value.baseAddress, memcmp(base + valueStart, value, end - valueStart) != 0 { return nil }
        return end
    }

    /// Called at the first difference from the last head: copies the fields that were equal, and forgets the last head.
    private func diverge(_ remembered: UnsafeRawBufferPointer) {
        block = Array(remembered[..<position])
        position = -1
        remembered.deallocate()
        self.remembered = nil
        last = nil
    }

    /// Makes a request head from the fields since `begin`.
    /// - Returns: nil if they are malformed.
    func finish() -> RequestHead? {
        ownBytes = 0
        if position >= 0, let remembered {
            if position == remembered.count, let last { return last }
            diverge(remembered)
        }
        guard let head = block.withUnsafeBytes({ Self.parse($0) }) else {
            block = []
            return nil
        }
        if block.count <= Self.rememberedBytesMax {
            let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: block.count, alignment: 1)
            copy.copyBytes(from: block)
            remembered = UnsafeRawBufferPointer(copy)
            last = head
        }
        block = []
        ownBytes = size
        return head
    }

    /// Whether the fields since `begin` are valid as trailers.
    func finishTrailers() -> Bool {
        if position >= 0, let remembered { diverge(remembered) }
        defer { block = [] }
        return block.withUnsafeBytes { block in
            var check = HeadCheck(isTrailers: true)
            return Self.forEachField(block) { check.accepts($0, $1) }
        }
    }

    /// Calls `body` for each field, and returns false as soon as `body` does.
    private static func forEachField(
        _ block: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Bool
    ) -> Bool {
        var at = 0
        while at + lengthsSize <= block.count {
            let nameEnd = at + lengthsSize + Int(block.loadUnaligned(fromByteOffset: at, as: UInt32.self))
            let valueEnd = nameEnd + Int(block.loadUnaligned(fromByteOffset: at + 4, as: UInt32.self))
            let name = UnsafeRawBufferPointer(rebasing: block[at + lengthsSize..<nameEnd])
            let value = UnsafeRawBufferPointer(rebasing: block[nameEnd..<valueEnd])
            at = valueEnd
            if !body(name, value) { return false }
        }
        return true
    }

    private static func parse(_ block: UnsafeRawBufferPointer) -> RequestHead? {
        var (method, path, authority, contentType, encoding) = ("", "", "", "", "")
        var fields: [(name: String, value: String)] = []
        var check = HeadCheck(isTrailers: false)
        let isWellFormed = forEachField(block) { name, value in
            guard check.accepts(name, value) else { return false }
            // These fields come with every call and are never used, so they are not even made into strings.
            if name.isText("te") || name.isText(":scheme") || name.isText("user-agent") || name.isText("grpc-accept-encoding") {
                return true
            }
            let text = String(decoding: value, as: UTF8.self)
            if name.isText(":path") {
                path = text
            } else if name.isText(":method") {
                method = text
            } else if name.isText(":authority") {
                authority = text
            } else if name.isText("content-type") {
                contentType = text
                if !text.hasPrefix("application/grpc") { fields.append(("content-type", text)) }
            } else {
                if name.isText("grpc-encoding") { encoding = text }
                fields.append((String(decoding: name, as: UTF8.self), text))
            }
            return true
        }
        guard isWellFormed, check.isComplete else { return nil }
        let isGRPC =
            contentType == "application/grpc" || contentType.hasPrefix("application/grpc+")
            || contentType.hasPrefix("application/grpc;")
        return RequestHead(
            method: method, path: path, authority: authority, fields: fields, isGRPC: isGRPC, contentLength: check.contentLength,
            encoding: encoding.isEmpty || encoding == "identity" ? .identity : encoding == "gzip" ? .gzip : .unknown)
    }
}

extension UnsafeRawBufferPointer {
    func isText(_ text: StaticString) -> Bool {
        guard count == text.utf8CodeUnitCount, let baseAddress else { return false }
        return memcmp(baseAddress, text.utf8Start, count) == 0
    }
}

/// Parses gRPC's timeout: up to eight digits and a unit. Returns nil if it is malformed, which gRPC treats as no deadline.
func grpcTimeout(_ text: UnsafeRawBufferPointer) -> TimeAmount? {
    guard let unit = text.last, (2...9).contains(text.count) else { return nil }
    var value: Int64 = 0
    for digit in text.dropLast() {
        guard digit >= UInt8(ascii: "0"), digit <= UInt8(ascii: "9") else { return nil }
        value = value * 10 + Int64(digit - UInt8(ascii: "0"))
    }
    switch unit {
    case UInt8(ascii: "n"): return .nanoseconds(value)
    case UInt8(ascii: "u"): return .microseconds(value)
    case UInt8(ascii: "m"): return .milliseconds(value)
    case UInt8(ascii: "S"): return .seconds(value)
    case UInt8(ascii: "M"): return .minutes(value)
    case UInt8(ascii: "H"): return .hours(min(value, 2_000_000))
    default: return nil
    }
}

// A line of the access log: who has called what, when, and with which result. Each line is a JSON object. `etcdctl history` reads
// these lines, so keys can be read back byte for byte.

package import EtcdBase

/// A call of a client, as the access log contains it. Fields that are nil, 0, false or empty are left out of the line.
package struct AccessLogLine: Sendable, Equatable {
    /// The time at which the call has ended, in UTC.
    package var time: String
    /// The user or the name in the client's certificate; nil if the client has neither.
    package var caller: String?
    package var address: String
    /// For example `etcdserverpb.KV/Put`.
    package var method: String
    package var keys: [AccessedKeys] = []
    /// How many operations are missing in `keys`, because their text would be too long.
    package var omittedKeys = 0
    /// The user that the call concerns, for example the one that logs in.
    package var user = ""
    package var role = ""
    /// The member that the call concerns, as hexadecimal digits.
    package var member = ""
    /// The lease that the call creates, renews, reads or revokes.
    package var lease: Int64 = 0
    /// The store's revision in the response. If the call has changed keys, this is the revision of the change. For a compaction it
    /// is the revision that was requested.
    package var revision: Int64 = 0
    /// Whether the call has changed keys.
    package var hasChanges = false
    package var microseconds: Int64 = 0
    /// gRPC's status code, for example `OK`; empty if the call still runs.
    package var code = ""

    package init(time: String, caller: String?, address: String, method: String) {
        self.time = time
        self.caller = caller
        self.address = address
        self.method = method
    }
}

/// The keys of one operation.
package struct AccessedKeys: Sendable, Equatable {
    package enum Operation: String, Sendable {
        case get, put, delete, watch
        /// Waits for a lock, or for the leadership of an election.
        case lock
        case unlock
        /// Allows or forbids a role to use the keys.
        case grant, revoke
    }

    package var operation: Operation
    package var key: LoggedKey
    /// The end of a range of keys; nil for a single key.
    package var end: LoggedKey?
    /// The lease whose end deletes the key, for a put; 0 for none.
    package var lease: Int64
    /// Whether a put leaves the key's lease as it is.
    package var keepsLease: Bool

    /// - Parameter end: the end of the range as in a request: empty for a single key, and a zero byte for all keys from `key` on.
    package init(_ operation: Operation, _ key: Bytes, end: Bytes = Bytes(), lease: Int64 = 0, keepsLease: Bool = false) {
        self.operation = operation
        self.key = LoggedKey(key)
        self.end = end.isEmpty ? nil : LoggedKey(end)
        self.lease = lease
        self.keepsLease = keepsLease
    }

    /// Whether the operation concerns `other`. If the log contains only the beginnings of the keys, only these are compared.
    package func contains(_ other: Bytes) -> Bool {
        guard let end else { return key == LoggedKey(other) }
        let isBeforeEnd = end.isTruncated ? LoggedKey(other).beginning <= end.beginning : other < end.beginning
        return other >= key.beginning && (end.beginning == [0] || isBeforeEnd)
    }
}

/// A key, or the beginning of a long one. A client may send megabytes as a key.
package struct LoggedKey: Sendable, Equatable {
    static let bytesMax = 1 << 10

    package let beginning: Bytes
    /// The size of the whole key.
    package let size: Int

    package init(_ key: Bytes) { self.init(beginning: key.prefix(Self.bytesMax), size: key.count) }

    init(beginning: Bytes, size: Int) {
        self.beginning = beginning
        self.size = size
    }

    var isTruncated: Bool { size > beginning.count }
}

// MARK: - Writing

extension AccessLogLine {
    /// The list of keys ends with the one that makes it longer than this. A transaction may have thousands of operations.
    private static let keysBytesMax = 16 << 10

    /// Appends the line with a line feed.
    package func append(to buffer: inout [UInt8]) {
        buffer += "{\"time\":\"".utf8
        buffer += time.utf8
        buffer.append(UInt8(ascii: "\""))
        Self.appendClient(caller, address, to: &buffer)
        Self.appendMethod(method, to: &buffer)
        appendRest(to: &buffer)
    }

    package static func appendClient(_ caller: String?, _ address: String, to buffer: inout [UInt8]) {
        if let caller { append(",\"caller\":", caller, to: &buffer) }
        append(",\"address\":", address, to: &buffer)
    }

    package static func appendMethod(_ method: String, to buffer: inout [UInt8]) { append(",\"method\":", method, to: &buffer) }

    /// Appends everything after the method. Many lines have the same client or method, so the member makes these parts only once.
    package func appendRest(to buffer: inout [UInt8]) {
        appendKeys(to: &buffer)
        if !user.isEmpty { Self.append(",\"user\":", user, to: &buffer) }
        if !role.isEmpty { Self.append(",\"role\":", role, to: &buffer) }
        if !member.isEmpty { Self.append(",\"member\":", member, to: &buffer) }
        if lease != 0 { Self.appendLease(lease, to: &buffer) }
        if revision != 0 { Self.append(",\"revision\":", revision, to: &buffer) }
        if hasChanges { buffer += ",\"changed\":true".utf8 }
        if !code.isEmpty {
            Self.append(",\"duration_ms\":", microseconds / 1000, to: &buffer)
            buffer.append(UInt8(ascii: "."))
            buffer.appendPadded(microseconds % 1000, width: 3)
            Self.append(",\"code\":", code, to: &buffer)
        }
        buffer += "}\n".utf8
    }

    private func appendKeys(to buffer: inout [UInt8]) {
        if keys.isEmpty, omittedKeys == 0 { return }
        buffer += ",\"keys\":[".utf8
        let begin = buffer.count
        var written = Self.append(keys, to: &buffer)
        if written < keys.count, keys.contains(where: { $0.operation != .get }) {
            // Changes matter more than reads.
            buffer.removeSubrange(begin...)
            written = Self.append(keys.filter { $0.operation != .get }, to: &buffer)
        }
        buffer.append(UInt8(ascii: "]"))
        let omitted = omittedKeys + keys.count - written
        if omitted > 0 { Self.append(",\"omitted_keys\":", Int64(omitted), to: &buffer) }
    }

    /// - Returns: how many of the keys were appended.
    private static func append(_ keys: [AccessedKeys], to buffer: inout [UInt8]) -> Int {
        let begin = buffer.count
        var written = 0
        for accessed in keys where buffer.count - begin <= keysBytesMax {
            if written > 0 { buffer.append(UInt8(ascii: ",")) }
            accessed.append(to: &buffer)
            written += 1
        }
        return written
    }

    /// - Parameter name: the name with the characters around it.
    private static func append(_ name: StaticString, _ text: String, to buffer: inout [UInt8]) {
        append(name, to: &buffer)
        LogEncoder.appendString(text.excerpt(), to: &buffer)
    }

    fileprivate static func append(_ name: StaticString, _ number: Int64, to buffer: inout [UInt8]) {
        append(name, to: &buffer)
        buffer.appendPadded(number, width: 1)
    }

    fileprivate static func appendLease(_ lease: Int64, to buffer: inout [UInt8]) {
        append(",\"lease\":", paddedHexadecimal(UInt64(bitPattern: lease)), to: &buffer)
    }

    fileprivate static func append(_ name: StaticString, to buffer: inout [UInt8]) {
        name.withUTF8Buffer { buffer.append(contentsOf: $0) }
    }
}

extension AccessedKeys {
    fileprivate func append(to buffer: inout [UInt8]) {
        buffer += "{\"op\":\"".utf8
        buffer += operation.rawValue.utf8
        AccessLogLine.append("\",\"key\":", to: &buffer)
        KeyText.append(key.beginning, to: &buffer)
        if key.isTruncated { AccessLogLine.append(",\"key_size\":", Int64(key.size), to: &buffer) }
        if let end {
            AccessLogLine.append(",\"end\":", to: &buffer)
            KeyText.append(end.beginning, to: &buffer)
            if end.isTruncated { AccessLogLine.append(",\"end_size\":", Int64(end.size), to: &buffer) }
        }
        if lease != 0 { AccessLogLine.appendLease(lease, to: &buffer) }
        if keepsLease { buffer += ",\"ignore_lease\":true".utf8 }
        buffer.append(UInt8(ascii: "}"))
    }
}

// MARK: - Reading

extension AccessLogLine {
    /// Reads a line. Returns nil if it is not a complete line of the access log. A full disk may have truncated it.
    package init?(_ line: Bytes) {
        guard let value = try? JSONValue(parsing: line), let time = value["time"]?.string, let address = value["address"]?.string,
            let method = value["method"]?.string
        else { return nil }
        self.init(time: time, caller: value["caller"]?.string, address: address, method: method)
        for accessed in value["keys"]?.array ?? [] {
            guard let accessed = AccessedKeys(accessed) else { return nil }
            keys.append(accessed)
        }
        func number(_ name: String) -> Int64 { Int64(clamping: value[name]?.unsigned ?? 0) }
        omittedKeys = Int(Int32(clamping: number("omitted_keys")))
        user = value["user"]?.string ?? ""
        role = value["role"]?.string ?? ""
        member = value["member"]?.string ?? ""
        lease = value.lease
        revision = number("revision")
        hasChanges = value["changed"]?.bool ?? false
        if case .number(let text)? = value["duration_ms"], let milliseconds = Double(text), (0..<1e15).contains(milliseconds) {
            microseconds = Int64((milliseconds * 1000).rounded())
        }
        code = value["code"]?.string ?? ""
    }
}

extension AccessedKeys {
    fileprivate init?(_ value: JSONValue) {
        func key(_ name: String, size: String) -> LoggedKey? {
            guard let text = value[name]?.string, let bytes = KeyText.key(text) else { return nil }
            return LoggedKey(beginning: bytes, size: value[size]?.unsigned.map { Int(clamping: $0) } ?? bytes.count)
        }
        guard let name = value["op"]?.string, let operation = Operation(rawValue: name), let begin = key("key", size: "key_size")
        else { return nil }
        self.operation = operation
        self.key = begin
        end = key("end", size: "end_size")
        lease = value.lease
        keepsLease = value["ignore_lease"]?.bool ?? false
    }
}

extension JSONValue {
    fileprivate var lease: Int64 {
        self["lease"]?.string.flatMap { parsePaddedHexadecimal($0[...]) }.map { Int64(bitPattern: $0) } ?? 0
    }
}

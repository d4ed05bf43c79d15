// Requests as etcd's log shows them: in protobuf's text format, with sizes instead of values, and without passwords and tokens.
// People search logs for these lines, and programs parse them.
//
// There are two formats, because two Go libraries write them. Texts with sizes have a space after each field and octal escapes.
// All others have spaces between fields, braces and hexadecimal escapes.
//
// Slow requests are logged on the threads that serve all clients, and a key may have megabytes. So only the beginnings of long
// keys and of long transactions are written, each followed by what is missing: `key:"aaa"...(1400000 bytes)`.

package import EtcdBase
import SwiftProtobuf

/// Texts of requests for log lines.
package enum RequestText {
    /// Keys, range ends and user names are truncated after this many bytes.
    package static let keyBytesMax = 1 << 10
    /// A transaction's text ends with the operation that makes it longer than this.
    package static let textBytesMax = 32 << 10

    /// The text of a key. For a long key, this is the text of its beginning, followed by the size of the key.
    /// - Parameter text: converts the key, or its beginning, to text.
    package static func excerpt(_ key: Bytes, _ text: (Bytes) -> String) -> String {
        if key.count <= keyBytesMax { return text(key) }
        return text(Bytes(key.prefix(keyBytesMax).array)) + "...(\(key.count) bytes)"
    }

    package static func range(_ request: RangeRequest) -> String {
        var text = CompactText(.plain)
        text.bytes("key", request.key)
        text.bytes("range_end", request.rangeEnd)
        text.number("limit", request.limit)
        text.number("revision", request.revision)
        text.name("sort_order", request.sortOrder.rawValue, ["NONE", "ASCEND", "DESCEND"])
        text.name("sort_target", request.sortTarget.rawValue, ["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
        text.flag("serializable", request.serializable)
        text.flag("keys_only", request.keysOnly)
        text.flag("count_only", request.countOnly)
        text.number("min_mod_revision", request.minModRevision)
        text.number("max_mod_revision", request.maxModRevision)
        text.number("min_create_revision", request.minCreateRevision)
        text.number("max_create_revision", request.maxCreateRevision)
        return text.text
    }

    package static func put(_ request: PutRequest) -> String {
        var text = CompactText(.sized)
        text.bytes("key", request.key)
        text.number("value_size", Int64(request.value.count))
        text.number("lease", request.lease)
        text.flag("prev_kv", request.prevKV)
        text.flag("ignore_value", request.ignoreValue)
        text.flag("ignore_lease", request.ignoreLease)
        return text.text
    }

    package static func deleteRange(_ request: DeleteRangeRequest) -> String {
        var text = CompactText(.plain)
        text.bytes("key", request.key)
        text.bytes("range_end", request.rangeEnd)
        text.flag("prev_kv", request.prevKV)
        return text.text
    }

    package static func txn(_ request: TxnRequest) -> String {
        var room = textBytesMax
        return txn(request, &room)
    }

    private static func txn(_ request: TxnRequest, _ room: inout Int) -> String {
        let compares = list(request.compare, &room) { compare, _ in Self.compare(compare) }
        let success = list(request.success, &room, operation)
        let failure = list(request.failure, &room, operation)
        return "compare:<\(compares)> success:<\(success)> failure:<\(failure)>"
    }

    /// The texts of the first elements, up to about `room` bytes, and the number of the elements that are left out.
    private static func list<Element>(
        _ elements: [Element], _ room: inout Int, _ text: (Element, inout Int) -> String
    ) -> String {
        var texts: [String] = []
        for element in elements {
            if room <= 0 {
                texts.append("...(\(elements.count - texts.count) more)")
                break
            }
            let before = room
            texts.append(text(element, &room))
            // A nested transaction has already reduced `room`. So the size of the text, with the space after it, is subtracted
            // from the value before.
            room = before - texts[texts.count - 1].utf8.count - 1
        }
        return texts.joined(separator: " ")
    }

    private static func compare(_ compare: Compare) -> String {
        var isValue = false
        if case .value? = compare.targetUnion { isValue = true }
        var text = CompactText(isValue ? .sized : .plain)
        text.name("result", compare.result.rawValue, ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        text.name("target", compare.target.rawValue, ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])
        text.bytes("key", compare.key)
        switch compare.targetUnion {
        case .version(let value): text.always("version", "\(value)")
        case .createRevision(let value): text.always("create_revision", "\(value)")
        case .modRevision(let value): text.always("mod_revision", "\(value)")
        case .value(let value): text.always("value_size", "\(value.count)")
        case .lease(let value): text.always("lease", "\(value)")
        case nil: break
        }
        text.bytes("range_end", compare.rangeEnd)
        return text.text
    }

    private static func operation(_ operation: RequestOp, _ room: inout Int) -> String {
        switch operation {
        case .none: ""
        case .range(let request): "request_range:{\(range(request))}"
        case .put(let request): "request_put:<\(put(request))>"
        case .deleteRange(let request): "request_delete_range:{\(deleteRange(request))}"
        case .txn(let request): "request_txn:<\(txn(request, &room))>"
        }
    }

    /// The text for a request that is too large to be decoded for a log line.
    package static func omitted(_ request: Bytes) -> String { "...(\(request.count) bytes)" }

    /// The text of an encoded log entry; empty if it is malformed.
    package static func entry(encoded data: Bytes) -> String {
        if FieldCount.exceeds(FieldCount.smallMax, in: data, .entry) { return omitted(data) }
        return (try? InternalRaftRequest(decoding: data)).map(entry) ?? ""
    }

    /// The text of a log entry: its request, and the user who sent the request.
    package static func entry(_ request: InternalRaftRequest) -> String {
        var header = CompactText(.plain)
        header.unsigned("ID", request.header?.id ?? request.legacyID)
        header.bytes("username", request.header?.username ?? "")
        header.unsigned("auth_revision", request.header?.authRevision ?? 0)
        let (text, isRedacted) = body(request.body)
        if isRedacted { return "header:<\(header.text)> \(text)" }
        return "header:{\(header.text)}" + (text.isEmpty ? "" : " \(text)")
    }

    /// - Returns: the text, and whether parts of the request were left out of it.
    private static func body(_ body: InternalRaftRequest.Body) -> (text: String, isRedacted: Bool) {
        switch body {
        case .none: return ("", false)
        case .range(let request): return ("range:{\(range(request))}", false)
        case .put(let request): return ("put:<\(put(request))>", true)
        case .deleteRange(let request): return ("delete_range:{\(deleteRange(request))}", false)
        case .txn(let request): return ("txn:<\(txn(request))>", true)
        case .leaseGrant(let request):
            return ("lease_grant:<ttl:\(request.ttl)-second id:\(leaseText(request.id))>", true)
        case .leaseRevoke(let request): return ("lease_revoke:<id:\(leaseText(request.id))>", true)
        case .encoded(let kind, _):
            let bytes = InternalRaftRequest(body: body).encoded()
            switch kind {
            case .put, .txn, .range, .deleteRange, .leaseGrant, .leaseRevoke:
                return (try? InternalRaftRequest(decoding: bytes)).map { self.body($0.body) } ?? ("", false)
            default: return rare(bytes)
            }
        default: return rare(InternalRaftRequest(body: body).encoded())
        }
    }

    /// The text of a request that only the generated messages can decode, without its header and without passwords.
    private static func rare(_ bytes: Bytes) -> (text: String, isRedacted: Bool) {
        guard bytes.count <= textBytesMax else { return (omitted(bytes), false) }
        guard let request = try? Etcdserverpb_InternalRaftRequest(decoding: bytes) else { return ("", false) }
        if request.hasAuthenticate { return ("authenticate:<name:\(request.authenticate.name)>", true) }
        if request.hasAuthUserAdd { return ("auth_user_add:<name:\(request.authUserAdd.name)>", true) }
        if request.hasAuthUserChangePassword {
            return ("auth_user_change_password:<name:\(request.authUserChangePassword.name)>", true)
        }
        return (compact(request), false)
    }

    private static func leaseText(_ id: LeaseID) -> String {
        let digits = String(UInt64(bitPattern: id), radix: 16)
        return String(repeating: "0", count: max(0, 16 - digits.count)) + digits
    }

    /// Converts swift-protobuf's text, which has a line for each field, into Go's single line.
    private static func compact(_ message: some SwiftProtobuf.Message) -> String {
        var text = ""
        for line in message.textFormatString().split(separator: "\n") {
            let line = line.drop { $0 == " " }
            if line == "}" {
                text += "}"
                continue
            }
            if !text.isEmpty, !text.hasSuffix("{") { text += " " }
            if line.hasSuffix(" {") {
                text += line.dropLast(2) + ":{"
            } else if let colon = line.firstIndex(of: ":") {
                text += line[..<colon] + ":" + line[line.index(after: colon)...].drop { $0 == " " }
            }
        }
        return text
    }
}

/// Builds a text of fields, without those that have their default value.
private struct CompactText {
    enum Kind {
        /// The format with sizes instead of values, which has a space after each field.
        case sized
        /// The format without sizes, which has a space between fields.
        case plain
    }

    private let kind: Kind
    private(set) var text = ""

    init(_ kind: Kind) {
        self.kind = kind
    }

    mutating func always(_ name: String, _ value: String) {
        if kind == .plain, !text.isEmpty { text += " " }
        text += "\(name):\(value)" + (kind == .sized ? " " : "")
    }

    mutating func number(_ name: String, _ value: Int64) { if value != 0 { always(name, "\(value)") } }

    mutating func unsigned(_ name: String, _ value: UInt64) { if value != 0 { always(name, "\(value)") } }

    mutating func flag(_ name: String, _ value: Bool) { if value { always(name, "true") } }

    mutating func name(_ field: String, _ value: Int, _ names: [String]) {
        if value != 0 { always(field, names.indices.contains(value) ? names[value] : "\(value)") }
    }

    mutating func string(_ name: String, _ value: String) { bytes(name, Bytes(value)) }

    mutating func bytes(_ name: String, _ value: Bytes) {
        if value.isEmpty { return }
        let text = RequestText.excerpt(value) { "\"" + (kind == .sized ? Self.octal($0.array) : Self.hexadecimal($0.array)) + "\"" }
        always(name, text)
    }

    /// Text stays unchanged, except that control characters and invalid UTF-8 are escaped.
    private static func hexadecimal(_ bytes: [UInt8]) -> String {
        var escaped: [UInt8] = []
        var rest = bytes[...]
        while let first = rest.first {
            // In UTF-8, the first byte of a longer character begins with as many ones as the character has bytes.
            let character = rest.prefix((~first).leadingZeroBitCount)
            if first < 0x80 {
                append(first, to: &escaped) { appendNumber(first, "\\x", bits: 4, digits: 2, to: &$0) }
            } else if !(2...4).contains(character.count) || String(validating: character, as: UTF8.self) == nil {
                appendNumber(first, "\\x", bits: 4, digits: 2, to: &escaped)
            } else {
                // U+0080 to U+009F are control characters. Their second byte is their number.
                if first == 0xc2, let second = character.last, second < 0xa0 {
                    appendNumber(second, "\\u00", bits: 4, digits: 2, to: &escaped)
                } else {
                    escaped += character
                }
                rest = rest.dropFirst(character.count)
                continue
            }
            rest = rest.dropFirst()
        }
        return String(decoding: escaped, as: UTF8.self)
    }

    private static func octal(_ bytes: [UInt8]) -> String {
        var escaped: [UInt8] = []
        for byte in bytes { append(byte, to: &escaped) { appendNumber(byte, "\\", bits: 3, digits: 3, to: &$0) } }
        return String(decoding: escaped, as: UTF8.self)
    }

    /// Appends an ASCII character as both formats write it. Leaves all other bytes to `other`.
    private static func append(_ byte: UInt8, to escaped: inout [UInt8], other: (inout [UInt8]) -> Void) {
        switch byte {
        case UInt8(ascii: "\n"): escaped += "\\n".utf8
        case UInt8(ascii: "\r"): escaped += "\\r".utf8
        case UInt8(ascii: "\t"): escaped += "\\t".utf8
        case UInt8(ascii: "\""): escaped += "\\\"".utf8
        case UInt8(ascii: "\\"): escaped += "\\\\".utf8
        case 0x20...0x7e: escaped.append(byte)
        default: other(&escaped)
        }
    }

    /// Appends a byte as an escape with its number.
    /// - Parameters:
    ///   - prefix: what the escape begins with.
    ///   - bits: the number of bits in a digit.
    private static func appendNumber(_ byte: UInt8, _ prefix: String, bits: Int, digits: Int, to escaped: inout [UInt8]) {
        escaped += prefix.utf8
        for position in (0..<digits).reversed() {
            let digit = byte >> (position * bits) & (1 << bits - 1)
            escaped.append(digit + (digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10))
        }
    }
}

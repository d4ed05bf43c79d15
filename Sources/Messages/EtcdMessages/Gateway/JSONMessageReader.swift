// Converts JSON into encoded messages by the descriptors, with the rules and error messages of Go's protobuf library: field names
// may be in .proto or camel-case spelling, numbers may be quoted, unknown fields and unknown enum names are ignored, duplicate
// fields are refused. swift-protobuf cannot be used here, because it differs in base64: it accepts blanks and doesn't decode
// escapes first.
//
// `JSONScanner` has already checked the syntax of the value. Fields are written in the order of their numbers and without
// default values, as protobuf's libraries write them.

import EtcdBase
import EtcdWireFormat

/// The error for a JSON value that doesn't match the message.
struct JSONMessageError: Error, Equatable {
    let sentence: String
}

struct JSONMessageReader {
    private let json: Bytes
    private let schema: ServerDescriptors
    private var position = 0

    /// Converts a valid JSON value into an encoded message of the type `name`.
    static func message(
        _ json: Bytes, named name: String, schema: ServerDescriptors = .shared
    ) throws(JSONMessageError) -> Bytes {
        var reader = JSONMessageReader(json: json, schema: schema)
        return try reader.message(name, depth: 0)
    }

    private init(json: Bytes, schema: ServerDescriptors) {
        self.json = json
        self.schema = schema
    }

    /// The character at the current position, or 0 at the end. The first character of a value determines its type.
    private var next: UInt8 { position < json.count ? json[position] : 0 }

    private mutating func message(_ name: String, depth: Int) throws(JSONMessageError) -> Bytes {
        skipWhitespace()
        guard next == UInt8(ascii: "{") else { throw unexpectedToken() }
        guard let fields = schema.fields(ofMessage: name), depth <= nestingDepthMax else {
            throw JSONMessageError(sentence: "proto:\u{a0}exceeded max recursion depth")
        }
        position += 1
        var parts: [(number: Int, bytes: Bytes)] = []
        var seen: Set<Int> = []
        var oneofs: Set<String> = []
        while advance(to: UInt8(ascii: "}")) {
            let namePosition = position
            let key = String(decoding: try string(), as: UTF8.self)
            let rawName = json[namePosition..<position].description
            advancePastColon()
            guard let field = fields.first(where: { $0.jsonName == key || $0.name == key }) else {
                skipValue()
                continue
            }
            if next == UInt8(ascii: "n") {
                skipValue()
                continue
            }
            guard seen.insert(field.number).inserted else { throw error(at: namePosition, "duplicate field \(rawName)") }
            if let oneof = field.oneof, !oneofs.insert(oneof).inserted {
                throw error(at: namePosition, "error parsing \(rawName), oneof \(oneof) is already set")
            }
            parts.append((field.number, try value(of: field, depth: depth)))
        }
        if parts.count == 1 { return parts[0].bytes }
        var writer = WireWriter(capacity: parts.reduce(0) { $0 + $1.bytes.count })
        for part in parts.sorted(by: { $0.number < $1.number }) { writer.append(part.bytes) }
        return writer.bytes
    }

    // MARK: Fields

    private mutating func value(of field: FieldSchema, depth: Int) throws(JSONMessageError) -> Bytes {
        if field.isRepeated { return try elements(of: field, depth: depth) }
        var writer = WireWriter()
        if field.kind == .message {
            writer.explicit(field.number, try message(field.typeName, depth: depth + 1))
            return writer.bytes
        }
        // A field of a oneof is written even if it has its default value.
        switch try scalar(of: field) {
        case .number(let number):
            if field.oneof != nil { writer.explicit(field.number, number) } else { writer.field(field.number, number) }
        case .bytes(let bytes):
            if field.oneof != nil { writer.explicit(field.number, bytes) } else { writer.field(field.number, bytes) }
        case nil: break
        }
        return writer.bytes
    }

    private mutating func elements(of field: FieldSchema, depth: Int) throws(JSONMessageError) -> Bytes {
        // Maps are not supported: the only one is in a health response, which is never read from JSON.
        guard next == UInt8(ascii: "[") else { throw unexpectedToken() }
        position += 1
        var (writer, packed) = (WireWriter(), WireWriter())
        while advance(to: UInt8(ascii: "]")) {
            if field.kind == .message {
                writer.explicit(field.number, try message(field.typeName, depth: depth + 1))
                continue
            }
            switch try scalar(of: field) {
            case .number(let number): packed.varint(number)
            case .bytes(let bytes): writer.explicit(field.number, bytes)
            case nil: break
            }
        }
        writer.field(field.number, packed.bytes)
        return writer.bytes
    }

    /// A value as it is written into a message.
    private enum Scalar {
        case number(UInt64)
        case bytes(Bytes)
    }

    /// Reads a value that is no object or array. Nil for an enum value with an unknown name.
    private mutating func scalar(of field: FieldSchema) throws(JSONMessageError) -> Scalar? {
        let start = position
        if next == UInt8(ascii: "{") || next == UInt8(ascii: "[") {
            throw invalid(field, at: start, raw: String(UnicodeScalar(next)))
        }
        let isText = next == UInt8(ascii: "\"")
        let text: [UInt8]
        if isText {
            text = try string()
        } else {
            skipValue()
            text = json[start..<position].array
        }
        let found: Scalar?
        switch field.kind {
        case .bool: found = isText ? nil : Self.bool(text)
        case .string: found = isText ? .bytes(Bytes(text)) : nil
        case .bytes: found = isText ? Self.bytes(text).map { Scalar.bytes($0) } : nil
        case .enumeration where isText:
            guard let number = schema.number(of: String(decoding: text, as: UTF8.self), ofEnum: field.typeName) else { return nil }
            found = .number(UInt64(bitPattern: Int64(number)))
        case .int32, .enumeration: found = Self.signed(text, isText: isText, Int32.self)
        case .int64: found = Self.signed(text, isText: isText, Int64.self)
        case .uint32: found = Self.unsigned(text, isText: isText, UInt32.self)
        case .uint64: found = Self.unsigned(text, isText: isText, UInt64.self)
        case .message: found = nil
        }
        if let found { return found }
        throw invalid(field, at: start, raw: json[start..<position].description)
    }

    private func invalid(_ field: FieldSchema, at start: Int, raw: String) -> JSONMessageError {
        error(at: start, "invalid value for \(field.kind.rawValue) field \(field.jsonName): \(raw)")
    }

    private static func bool(_ text: [UInt8]) -> Scalar? {
        switch String(decoding: text, as: UTF8.self) {
        case "true": .number(1)
        case "false": .number(0)
        default: nil
        }
    }

    /// Decodes base64 in the standard or the URL-safe alphabet. As in Go, a text counts as padded if its length, line feeds
    /// included, is a multiple of four.
    private static func bytes(_ text: [UInt8]) -> Bytes? {
        func decoded(_ alphabet: Base64) -> Bytes? { try? Bytes(alphabet.decode(text, isPadded: text.count % 4 == 0).get()) }
        return decoded(.standard) ?? decoded(.urlSafe)
    }

    // MARK: Numbers

    private static func signed<I: FixedWidthInteger & SignedInteger>(_ text: [UInt8], isText: Bool, _ type: I.Type) -> Scalar? {
        guard let (isNegative, magnitude) = wholeNumber(text, isText: isText) else { return nil }
        guard magnitude <= UInt64(Int64.max) + (isNegative ? 1 : 0) else { return nil }
        let value = Int64(bitPattern: isNegative ? 0 &- magnitude : magnitude)
        return I(exactly: value) == nil ? nil : .number(UInt64(bitPattern: value))
    }

    private static func unsigned<I: FixedWidthInteger & UnsignedInteger>(
        _ text: [UInt8], isText: Bool, _ type: I.Type
    ) -> Scalar? {
        guard let (isNegative, magnitude) = wholeNumber(text, isText: isText), !isNegative || magnitude == 0,
            I(exactly: magnitude) != nil
        else { return nil }
        return .number(magnitude)
    }

    /// The value of a JSON number without a fraction. It may be written with an exponent, or with a fraction of zeros.
    /// - Parameter isText: whether the number was in quotes. `JSONScanner` has then not checked its syntax, so this function
    ///   does.
    private static func wholeNumber(_ text: [UInt8], isText: Bool) -> (isNegative: Bool, magnitude: UInt64)? {
        if isText {
            var scanner = JSONScanner(Bytes(text))
            guard let first = text.first, first == UInt8(ascii: "-") || isDigit(first), let value = try? scanner.next(),
                value.count == text.count
            else { return nil }
        }
        guard let first = text.first, first == UInt8(ascii: "-") || isDigit(first) else { return nil }
        let parts = text.split(maxSplits: 1, omittingEmptySubsequences: false) { $0 | 0x20 == UInt8(ascii: "e") }
        var exponent = 0
        if parts.count > 1 {
            guard let value = Int32(String(decoding: parts[1], as: UTF8.self)) else { return nil }
            exponent = Int(value)
        }
        let positions = parts[0].split(separator: UInt8(ascii: "."), maxSplits: 1)
        var written = Array(positions[0])
        if positions.count > 1 {
            written.append(contentsOf: positions[1])
            exponent -= positions[1].count
        }
        var digits = written[...].drop { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "0") }
        let isNegative = first == UInt8(ascii: "-")
        if digits.isEmpty { return (isNegative, 0) }
        while exponent < 0, digits.last == UInt8(ascii: "0") {
            digits.removeLast()
            exponent += 1
        }
        // The largest 64-bit number has 20 digits.
        guard exponent >= 0, digits.count + exponent <= 20 else { return nil }
        guard let magnitude = UInt64(String(decoding: digits, as: UTF8.self) + String(repeating: "0", count: exponent)) else { return nil }
        return (isNegative, magnitude)
    }

    // MARK: Moving through valid JSON

    private mutating func skipWhitespace() {
        while position < json.count, isJSONWhitespace(json[position]) { position += 1 }
    }

    /// Moves to the next element of a container. Returns false after moving past its end.
    private mutating func advance(to end: UInt8) -> Bool {
        skipWhitespace()
        if next == UInt8(ascii: ",") {
            position += 1
            skipWhitespace()
        }
        guard position < json.count, next != end else {
            position += 1
            return false
        }
        return true
    }

    private mutating func advancePastColon() {
        skipWhitespace()
        position += 1
        skipWhitespace()
    }

    private mutating func skipValue() {
        var scanner = JSONScanner(json, from: position)
        // This finds a value, because `JSONScanner` has already checked the whole JSON. Otherwise, reading would end here.
        let found = try? scanner.next()
        position = found == nil ? json.count : scanner.position
    }

    /// The content of the string at the current position, with its escapes decoded.
    private mutating func string() throws(JSONMessageError) -> [UInt8] {
        let start = position
        skipValue()
        let content = start + 1..<max(start + 1, position - 1)
        var text: [UInt8] = json[content].array
        // Base64 is ASCII without escapes, and can be long.
        if text.allSatisfy({ $0 < 0x80 && $0 != UInt8(ascii: "\\") }) { return text }
        text.removeAll(keepingCapacity: true)
        var at = content.lowerBound
        while at < content.upperBound {
            guard json[at] == UInt8(ascii: "\\") else {
                text.append(json[at])
                at += 1
                continue
            }
            let scalar = try escape(&at, ofStringAt: start)
            if scalar.isASCII { text.append(UInt8(scalar.value)) } else { text += String(scalar).utf8 }
        }
        guard text.allSatisfy({ $0 < 0x80 }) || String(validating: text, as: UTF8.self) != nil else {
            throw syntaxError(at: start, "invalid UTF-8 in string")
        }
        return text
    }

    private func escape(_ at: inout Int, ofStringAt start: Int) throws(JSONMessageError) -> Unicode.Scalar {
        let kind = json[at + 1]
        guard kind == UInt8(ascii: "u") else {
            at += 2
            switch kind {
            case UInt8(ascii: "b"): return "\u{8}"
            case UInt8(ascii: "f"): return "\u{c}"
            case UInt8(ascii: "n"): return "\n"
            case UInt8(ascii: "r"): return "\r"
            case UInt8(ascii: "t"): return "\t"
            default: return Unicode.Scalar(kind)
            }
        }
        let unit = codeUnit(at)
        at += 6
        if let scalar = Unicode.Scalar(unit) { return scalar }
        // The first half of a surrogate pair. The second half must follow.
        guard at + 6 <= json.count else { throw JSONMessageError(sentence: "proto:\u{a0}unexpected EOF") }
        guard unit < 0xdc00, json[at] == UInt8(ascii: "\\"), json[at + 1] == UInt8(ascii: "u"),
            case let second = codeUnit(at), (0xdc00...0xdfff).contains(second),
            let scalar = Unicode.Scalar(0x10000 + (UInt32(unit) - 0xd800) << 10 + (UInt32(second) - 0xdc00))
        else {
            let text = String(decoding: JSONValue.string(json[at..<at + 6].description).encoded, as: UTF8.self)
            throw syntaxError(at: start, "invalid escape code \(text) in string")
        }
        at += 6
        return scalar
    }

    /// The number in the escape `\u0041` at a position. The syntax of the value has been checked.
    private func codeUnit(_ at: Int) -> UInt16 {
        var unit: UInt16 = 0
        for position in at + 2..<at + 6 {
            let digit = json[position]
            // The low four bits of the letters `a` to `f` are 1 to 6, so 9 is missing.
            unit = unit << 4 + UInt16(digit & 0xf) + (digit > UInt8(ascii: "9") ? 9 : 0)
        }
        return unit
    }

    // MARK: Error messages

    private func error(at offset: Int, _ text: String) -> JSONMessageError {
        JSONMessageError(sentence: "proto:\u{a0}(\(lineAndColumn(offset))): \(text)")
    }

    private func syntaxError(at offset: Int, _ text: String) -> JSONMessageError {
        JSONMessageError(sentence: "proto:\u{a0}syntax error (\(lineAndColumn(offset))): \(text)")
    }

    private mutating func unexpectedToken() -> JSONMessageError {
        let start = position
        let isBracket = next == UInt8(ascii: "{") || next == UInt8(ascii: "[")
        if !isBracket { skipValue() }
        return syntaxError(
            at: start, "unexpected token \(isBracket ? String(UnicodeScalar(json[start])) : json[start..<position].description)")
    }

    private func lineAndColumn(_ offset: Int) -> String {
        let before = json[0..<min(offset, json.count)].description.unicodeScalars
        let line = before.count { $0 == "\n" } + 1
        let column = before.reversed().prefix { $0 != "\n" }.count + 1
        return "line \(line):\(column)"
    }
}

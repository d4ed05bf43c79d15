// Formats texts as Go's libraries do, because scripts that use etcdctl expect this.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import FoundationEssentials
import SwiftProtobuf

/// An ID in hexadecimal digits, padded on the left with `pad` to at least `width` characters.
func hex(_ number: UInt64, width: Int = 0, pad: String = "0") -> String {
    let digits = String(number, radix: 16)
    return String(repeating: pad, count: max(0, width - digits.count)) + digits
}

func leaseText(_ id: Int64) -> String { hex(UInt64(bitPattern: id), width: 16) }

/// A size in decimal units, as `endpoint status` prints it.
func humanSize(_ bytes: Int64) -> String { bytes < 0 ? "\(bytes) B" : humanizedBytes(UInt64(bytes)) }

/// A duration as Go prints it, for example 1m2.5s, 12.3ms or 4µs.
func goText(_ duration: Duration) -> String { GoDuration(nanoseconds: duration.wholeNanoseconds).description }

extension Data {
    /// The bytes of an argument, or of a word in a line of input.
    init(word: String) { self.init(word.rawBytes) }
}

/// Formats bytes as `\x61\x62`.
func hexText(_ data: Data) -> [UInt8] {
    var text: [UInt8] = []
    text.reserveCapacity(4 * data.count)
    for byte in Array(data) {
        text.append(UInt8(ascii: "\\"))
        text.append(UInt8(ascii: "x"))
        text.appendHexadecimal(UInt32(byte), digits: 2)
    }
    return text
}

/// A JSON string, escaped as in Go.
func jsonText(_ text: String) -> String { JSONEscapes([.shortWhitespace, .html]).quoted(text) }

/// Encodes a message as Go's encoding/json does: with the field names of the proto file, numbers not as strings, and without
/// zero values.
func json(_ message: some SwiftProtobuf.Message) throws -> String { String(decoding: try jsonBytes(message), as: UTF8.self) }

func jsonBytes(_ message: some SwiftProtobuf.Message) throws -> [UInt8] {
    var options = JSONEncodingOptions()
    options.alwaysPrintInt64sAsNumbers = true
    options.alwaysPrintEnumsAsInts = true
    options.preserveProtoFieldNames = true
    let text: [UInt8] = try message.jsonUTF8Bytes(options: options)
    // Go escapes `<`, `>` and `&` in strings. In JSON they occur nowhere else, so they can be replaced in the whole text.
    func needsEscape(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "<") || byte == UInt8(ascii: ">") || byte == UInt8(ascii: "&") }
    guard text.contains(where: needsEscape) else { return text }
    var escaped: [UInt8] = []
    for byte in text {
        if needsEscape(byte) { JSONEscapes.html.appendEscape(UInt16(byte), to: &escaped) } else { escaped.append(byte) }
    }
    return escaped
}

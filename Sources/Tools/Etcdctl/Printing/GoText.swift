// Formats texts as Go's libraries do, because scripts that use etcdctl expect this.

import EtcdCommandLineKit
import EtcdGoCompatibility
import FoundationEssentials
import SwiftProtobuf

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// An ID in hexadecimal digits, padded on the left with `pad` to at least `width` characters.
func hex(_ number: UInt64, width: Int = 0, pad: String = "0") -> String {
    let digits = String(number, radix: 16)
    return String(repeating: pad, count: max(0, width - digits.count)) + digits
}

func leaseText(_ id: Int64) -> String { hex(UInt64(bitPattern: id), width: 16) }

/// A size in decimal units, as `endpoint status` prints it.
func humanSize(_ bytes: Int64) -> String {
    guard bytes >= 10 else { return "\(bytes) B" }
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]
    let power = min(units.count - 1, Int((log(Double(bytes)) / log(1000)).rounded(.down)))
    let value = (Double(bytes) / pow(1000, Double(power)) * 10 + 0.5).rounded(.down) / 10
    return "\(GoNumber.fixed(value, fractionDigits: value < 10 ? 1 : 0)) \(units[power])"
}

/// A duration as Go prints it, for example 1m2.5s, 12.3ms or 4µs.
func goText(_ duration: Duration) -> String {
    if duration < .zero { return "-" + goText(.zero - duration) }
    let (seconds, attoseconds) = duration.components
    let nanoseconds = seconds * 1_000_000_000 + attoseconds / 1_000_000_000
    if nanoseconds == 0 { return "0s" }
    func trimmed(_ whole: Int64, _ part: Int64, _ digits: Int) -> String {
        var text = String(part)
        text = String(repeating: "0", count: digits - text.count) + text
        while text.hasSuffix("0") { text.removeLast() }
        return text.isEmpty ? "\(whole)" : "\(whole).\(text)"
    }
    if nanoseconds < 1000 { return "\(nanoseconds)ns" }
    if nanoseconds < 1_000_000 { return trimmed(nanoseconds / 1000, nanoseconds % 1000, 3) + "µs" }
    if nanoseconds < 1_000_000_000 { return trimmed(nanoseconds / 1_000_000, nanoseconds % 1_000_000, 6) + "ms" }
    let rest = nanoseconds % 60_000_000_000
    var text = trimmed(rest / 1_000_000_000, rest % 1_000_000_000, 9) + "s"
    let minutes = nanoseconds / 60_000_000_000
    if minutes > 0 { text = "\(minutes % 60)m" + text }
    if minutes >= 60 { text = "\(minutes / 60)h" + text }
    return text
}

extension Data {
    /// The bytes of an argument, or of a word in a line of input.
    init(word: String) { self.init(word.rawBytes) }
}

/// Formats bytes as `\x61\x62`.
func hexText(_ data: Data) -> [UInt8] {
    Array(data.map { "\\x" + hex(UInt64($0), width: 2) }.joined().utf8)
}

/// A JSON string, escaped as in Go.
func jsonText(_ text: String) -> String {
    var out = "\""
    for scalar in text.unicodeScalars {
        switch scalar {
        case "\"": out += "\\\""
        case "\\": out += "\\\\"
        case "\n": out += "\\n"
        case "\r": out += "\\r"
        case "\t": out += "\\t"
        case "<", ">", "&", "\u{2028}", "\u{2029}": out += "\\u" + hex(UInt64(scalar.value), width: 4)
        case _ where scalar.value < 0x20: out += "\\u" + hex(UInt64(scalar.value), width: 4)
        default: out.unicodeScalars.append(scalar)
        }
    }
    return out + "\""
}

/// Encodes a message as Go's encoding/json does: with the field names of the proto file, numbers not as strings, and without
/// zero values.
func json(_ message: some SwiftProtobuf.Message) throws -> String {
    var options = JSONEncodingOptions()
    options.alwaysPrintInt64sAsNumbers = true
    options.alwaysPrintEnumsAsInts = true
    options.preserveProtoFieldNames = true
    let text = try message.jsonString(options: options)
    // Go escapes `<`, `>` and `&` in strings. In JSON they occur nowhere else, so they can be replaced in the whole text.
    return text.replacing("<", with: "\\u003c").replacing(">", with: "\\u003e")
        .replacing("&", with: "\\u0026")
}

/// A table with a frame around its cells.
func table(_ header: [String], _ rows: [[String]]) -> String { TextTable.drawing(header, rows) }

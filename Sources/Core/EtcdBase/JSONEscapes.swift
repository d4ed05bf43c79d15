// Writes JSON strings. Go's encoding/json, protojson and zap each escape a little differently, and our output must equal theirs.

/// Quotes, backslashes and control characters are always escaped. Without an option, the latter have the form `\u000a`.
package struct JSONEscapes: OptionSet, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }

    /// `\n`, `\r` and `\t`.
    package static let shortWhitespace = JSONEscapes(rawValue: 1)
    /// Also `\b` and `\f`.
    package static let shortForms = JSONEscapes(rawValue: 3)
    /// `<`, `>`, `&`, U+2028 and U+2029 are escaped, too.
    package static let html = JSONEscapes(rawValue: 4)

    package func quoted(_ text: String) -> String {
        var output: [UInt8] = []
        appendQuoted(text, to: &output)
        return String(decoding: output, as: UTF8.self)
    }

    /// Copies the bytes between two escapes at once, because an error message may quote megabytes of a request.
    package func appendQuoted(_ text: String, to output: inout [UInt8]) {
        let escapesHTML = contains(.html)
        var text = text
        output.append(UInt8(ascii: "\""))
        // SAFETY: a string is valid UTF-8, in which two more bytes follow 0xe2. So `begin` never passes a position that is escaped.
        text.withUTF8 { bytes in
            var begin = 0
            for position in bytes.indices {
                let byte = bytes[position]
                var (unit, width) = (UInt16(byte), 1)
                switch byte {
                case 0..<0x20, UInt8(ascii: "\""), UInt8(ascii: "\\"): break
                case UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "&"): if !escapesHTML { continue }
                case 0xe2 where escapesHTML && bytes[position + 1] == 0x80 && bytes[position + 2] & 0xfe == 0xa8:
                    (unit, width) = (0x2028 + UInt16(bytes[position + 2] & 1), 3)
                default: continue
                }
                output.append(contentsOf: UnsafeBufferPointer(rebasing: bytes[begin..<position]))
                appendEscape(unit, to: &output)
                begin = position + width
            }
            output.append(contentsOf: UnsafeBufferPointer(rebasing: bytes[begin...]))
        }
        output.append(UInt8(ascii: "\""))
    }

    /// Appends the escape for a code unit of UTF-16.
    package func appendEscape(_ unit: UInt16, to output: inout [UInt8]) {
        output.append(UInt8(ascii: "\\"))
        switch unit {
        case 0x22, 0x5c: output.append(UInt8(unit))
        case 0x08 where contains(.shortForms): output.append(UInt8(ascii: "b"))
        case 0x0c where contains(.shortForms): output.append(UInt8(ascii: "f"))
        case 0x09 where contains(.shortWhitespace): output.append(UInt8(ascii: "t"))
        case 0x0a where contains(.shortWhitespace): output.append(UInt8(ascii: "n"))
        case 0x0d where contains(.shortWhitespace): output.append(UInt8(ascii: "r"))
        default:
            output.append(UInt8(ascii: "u"))
            for shift in stride(from: 12, through: 0, by: -4) { output.append(Self.digits[Int(unit) >> shift & 0xf]) }
        }
    }

    private static let digits = Array("0123456789abcdef".utf8)
}

// Text and bytes in double quotes, as Go's `%q` verb writes them.

package import EtcdBase

extension Collection<UInt8> {
    /// The bytes in double quotes, escaped as by Go's `%q`.
    package var quoted: String {
        var text = "\""
        var rest = Array(self)[...]
        while let byte = rest.first {
            switch byte {
            case UInt8(ascii: "\""): text += "\\\""
            case UInt8(ascii: "\\"): text += "\\\\"
            case 7: text += "\\a"
            case 8: text += "\\b"
            case 12: text += "\\f"
            case 10: text += "\\n"
            case 13: text += "\\r"
            case 9: text += "\\t"
            case 11: text += "\\v"
            case 0..<0x20, 0x7F: text += "\\x" + Self.hex(byte)
            case 0x20..<0x7F: text.unicodeScalars.append(Unicode.Scalar(byte))
            default:
                let width = byte >= 0xF0 ? 4 : byte >= 0xE0 ? 3 : 2
                if let scalar = String(validating: rest.prefix(width), as: UTF8.self)?.unicodeScalars.first,
                    rest.count >= width
                {
                    if isPrintable(scalar) {
                        text.unicodeScalars.append(scalar)
                    } else {
                        let digits = String(scalar.value, radix: 16), length = scalar.value > 0xFFFF ? 8 : 4
                        text +=
                            (length == 8 ? "\\U" : "\\u") + String(repeating: "0", count: length - digits.count)
                            + digits
                    }
                    rest = rest.dropFirst(width)
                    continue
                }
                text += "\\x" + Self.hex(byte)
            }
            rest = rest.dropFirst()
        }
        return text + "\""
    }

    /// Whether Go considers a character printable: letters, marks, numbers, punctuation and symbols. Go also prints ASCII's
    /// space, which the caller handles.
    private func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator,
            .spaceSeparator:
            false
        default: true
        }
    }

    private static func hex(_ byte: UInt8) -> String { (byte < 16 ? "0" : "") + String(byte, radix: 16) }
}

extension String {
    package var quoted: String { rawBytes.quoted }
}

/// Quotes ordinary text, in which no character stands for a raw byte.
package func goQuoted(_ text: String) -> String { text.utf8.quoted }

package func quoted(_ bytes: Bytes) -> String { bytes.array.quoted }

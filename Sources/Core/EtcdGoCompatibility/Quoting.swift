// Text and bytes in double quotes, as Go's `%q` verb writes them.

package import EtcdBase

extension Collection<UInt8> {
    /// The bytes in double quotes, escaped as by Go's `%q`.
    package var quoted: String { quoting(Array(self)) }
}

/// Builds bytes, and makes a string only once, because a value may have megabytes.
private func quoting(_ bytes: [UInt8]) -> String {
    var output: [UInt8] = [UInt8(ascii: "\"")]
    output.reserveCapacity(bytes.count + 2)
    // The bytes from `begin` to `position` need no escape, and are copied at once.
    var (begin, position) = (0, 0)
    while position < bytes.count {
        let byte: UInt8 = bytes[position]
        if byte >= 0x20, byte < 0x7F, byte != UInt8(ascii: "\""), byte != UInt8(ascii: "\\") {
            position += 1
            continue
        }
        let scalar: Unicode.Scalar? = byte < 0x80 ? nil : firstScalar(of: bytes[position...])
        let end: Int = position + (scalar.map(UTF8.width) ?? 1)
        if scalar?.isPrintableInGo != true {
            output += bytes[begin..<position]
            if let scalar { appendEscape(of: scalar, to: &output) } else { appendEscape(of: byte, to: &output) }
            begin = end
        }
        position = end
    }
    output += bytes[begin...]
    output.append(UInt8(ascii: "\""))
    return String(decoding: output, as: UTF8.self)
}

/// Nil if the bytes do not begin with valid UTF-8.
private func firstScalar(of bytes: ArraySlice<UInt8>) -> Unicode.Scalar? {
    var (parser, rest) = (UTF8.ForwardParser(), bytes.makeIterator())
    guard case .valid(let encoded) = parser.parseScalar(from: &rest) else { return nil }
    return UTF8.decode(encoded)
}

extension Unicode.Scalar {
    /// Whether Go considers the character printable: letters, marks, numbers, punctuation, symbols and ASCII's space.
    package var isPrintableInGo: Bool {
        switch properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator: false
        case .spaceSeparator: self == " "
        // Go 1.26 has the tables of Unicode 15.0.
        default: properties.age.map { $0 <= (15, 0) } == true
        }
    }
}

private func appendEscape(of byte: UInt8, to output: inout [UInt8]) {
    output.append(UInt8(ascii: "\\"))
    switch byte {
    case UInt8(ascii: "\""), UInt8(ascii: "\\"): output.append(byte)
    case 7: output.append(UInt8(ascii: "a"))
    case 8: output.append(UInt8(ascii: "b"))
    case 9: output.append(UInt8(ascii: "t"))
    case 10: output.append(UInt8(ascii: "n"))
    case 11: output.append(UInt8(ascii: "v"))
    case 12: output.append(UInt8(ascii: "f"))
    case 13: output.append(UInt8(ascii: "r"))
    default:
        output.append(UInt8(ascii: "x"))
        output.appendHexadecimal(UInt32(byte), digits: 2)
    }
}

private func appendEscape(of scalar: Unicode.Scalar, to output: inout [UInt8]) {
    let isLong: Bool = scalar.value > 0xFFFF
    output.append(UInt8(ascii: "\\"))
    output.append(isLong ? UInt8(ascii: "U") : UInt8(ascii: "u"))
    output.appendHexadecimal(scalar.value, digits: isLong ? 8 : 4)
}

extension [UInt8] {
    /// Appends the last digits of the number, in lower case.
    package mutating func appendHexadecimal(_ number: UInt32, digits: Int) {
        for place in (0..<digits).reversed() {
            let digit: UInt8 = UInt8(number >> (4 * place) & 0xF)
            append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
        }
    }
}

extension String {
    package var quoted: String { rawBytes.quoted }
}

/// Quotes ordinary text, in which no character stands for a raw byte.
package func goQuoted(_ text: String) -> String { text.utf8.quoted }

package func quoted(_ bytes: Bytes) -> String { bytes.array.quoted }

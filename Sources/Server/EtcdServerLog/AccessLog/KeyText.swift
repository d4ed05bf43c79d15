// Keys in the access log. JSON has only text, but a key can have any bytes. Each byte that does not belong to a UTF-8 character
// becomes `\xff`, and a backslash becomes `\\`. So usual keys stay as they are, and every key can be restored.

package import EtcdBase
import EtcdGoCompatibility

package enum KeyText {
    /// The key as a JSON string.
    package static func json(_ key: Bytes) -> String {
        var buffer: [UInt8] = []
        append(key, to: &buffer)
        return String(decoding: buffer, as: UTF8.self)
    }

    /// Appends the key as a JSON string.
    static func append(_ key: Bytes, to buffer: inout [UInt8]) {
        buffer.append(UInt8(ascii: "\""))
        let start = buffer.count
        appendContent(of: key, to: &buffer)
        buffer.escapeDisplayControls(from: start)
        buffer.append(UInt8(ascii: "\""))
    }

    /// Appends the key as in a JSON string, but without the quotes, and with the display controls that JSON allows.
    static func appendContent(of key: Bytes, to buffer: inout [UInt8]) {
        key.withUnsafeBytes { bytes in
            var index = 0
            while index < bytes.count {
                // Most keys consist of such characters.
                let plain = bytes[index...].prefix { !mustEscape($0) }
                if !plain.isEmpty {
                    buffer.append(contentsOf: UnsafeRawBufferPointer(rebasing: plain))
                    index = plain.endIndex
                    continue
                }
                let byte = bytes[index]
                if byte < 0x80 {
                    if byte == UInt8(ascii: "\\") { buffer += "\\\\".utf8 }
                    JSONEscapes().appendEscape(UInt16(byte), to: &buffer)
                    index += 1
                    continue
                }
                let width = characterWidth(bytes[index...])
                if width == 0 {
                    // The backslash of the escape is itself escaped, because JSON also uses backslashes.
                    buffer += "\\\\x".utf8
                    buffer.appendHexadecimal(UInt32(byte), digits: 2)
                } else {
                    buffer.append(contentsOf: bytes[index..<index + width])
                }
                index += max(1, width)
            }
        }
    }

    private static func mustEscape(_ byte: UInt8) -> Bool {
        byte < 0x20 || byte >= 0x80 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\")
    }

    /// The size of the UTF-8 character at the beginning of `bytes`; 0 if there is none. The first byte must not be ASCII.
    private static func characterWidth(_ bytes: Slice<UnsafeRawBufferPointer>) -> Int {
        // The first byte begins with as many ones as the character has bytes.
        let width = (~(bytes.first ?? 0)).leadingZeroBitCount
        guard (2...4).contains(width), bytes.count >= width else { return 0 }
        return String(validating: bytes.prefix(width), as: UTF8.self) == nil ? 0 : width
    }

    /// The key that a text stands for. Nil if the text is malformed.
    static func key(_ text: String) -> Bytes? {
        var key: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "\\") else {
                key.append(byte)
                continue
            }
            switch rest.popFirst() {
            case UInt8(ascii: "\\"): key.append(byte)
            case UInt8(ascii: "x"):
                let digits = String(decoding: rest.prefix(2), as: UTF8.self)
                guard digits.utf8.count == 2, let value = UInt8(digits, radix: 16) else { return nil }
                key.append(value)
                rest = rest.dropFirst(2)
            default: return nil
            }
        }
        return Bytes(key)
    }
}

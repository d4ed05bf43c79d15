// Characters with which a name could change how the text around it is shown, in a terminal or in a browser.

import EtcdBase

extension Unicode.Scalar {
    /// Whether this is a control character, a line separator, or a character that changes the direction of text.
    package var isDisplayControl: Bool {
        switch value {
        case 0..<0x20, 0x7f...0x9f, 0x61c, 0x200e, 0x200f, 0x2028...0x202e, 0x2066...0x2069: true
        default: false
        }
    }

    /// The escape that stands for a display control in JSON, such as `\u202e`.
    package var unicodeEscape: String {
        var escape: [UInt8] = []
        for unit in utf16 { JSONEscapes().appendEscape(unit, to: &escape) }
        return String(decoding: escape, as: UTF8.self)
    }
}

extension [UInt8] {
    /// Escapes the display controls that JSON allows in strings.
    /// - Parameter start: the position from which the bytes are valid JSON strings in UTF-8.
    package mutating func escapeDisplayControls(from start: Int) {
        guard let first = self[start...].firstIndex(where: { $0 >= 0x7f }) else { return }
        let rest = String(decoding: self[first...], as: UTF8.self)
        guard rest.unicodeScalars.contains(where: \.isDisplayControl) else { return }
        removeSubrange(first...)
        for scalar in rest.unicodeScalars { self += (scalar.isDisplayControl ? scalar.unicodeEscape : String(scalar)).utf8 }
    }
}

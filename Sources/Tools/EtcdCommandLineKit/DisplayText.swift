// Output with names and causes that come from other processes. They must not control the terminal, or turn the text around them.

package import EtcdBase
import EtcdServerLog

extension String {
    package func replacingDisplayControls(except kept: Unicode.Scalar? = nil) -> String {
        String(UnicodeScalarView(unicodeScalars.map { $0.isDisplayControl && $0 != kept ? "\u{fffd}" : $0 }))
    }
}

extension JSONValue {
    /// As Go encodes it, with a line feed, and with escapes for all display controls.
    package var terminalLine: String {
        var bytes = encoded
        bytes.escapeDisplayControls(from: 0)
        return String(decoding: bytes, as: UTF8.self) + "\n"
    }
}

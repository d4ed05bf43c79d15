// Hexadecimal as etcd prints it: lower case, in identifiers without padding, in file names padded to 16 digits.

/// Lower-case hexadecimal without padding, as etcd prints member and cluster identifiers.
package func hexadecimal(_ value: UInt64) -> String {
    String(value, radix: 16)
}

/// Sixteen lower-case hexadecimal digits, as in the names of WAL and snapshot files.
package func paddedHexadecimal(_ value: UInt64) -> String {
    let digits = String(value, radix: 16)
    return String(repeating: "0", count: 16 - digits.count) + digits
}

/// The value of exactly sixteen hexadecimal digits, or nil for any other text.
package func parsePaddedHexadecimal(_ digits: Substring) -> UInt64? {
    guard digits.utf8.count == 16, digits.utf8.allSatisfy({ $0 != UInt8(ascii: "+") && $0 != UInt8(ascii: "-") }) else {
        return nil
    }
    return UInt64(digits, radix: 16)
}

extension Sequence<UInt8> {
    /// Two lower-case hexadecimal digits for each byte.
    package var hexDigits: String { map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }
}

extension [UInt8] {
    /// Nil unless the text has two hexadecimal digits for each byte.
    package init?(hexDigits text: String) {
        let digits: [Int] = text.compactMap(\.hexDigitValue)
        guard digits.count == text.utf8.count, digits.count.isMultiple(of: 2) else { return nil }
        self = stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}

// Base64 as Go's library decodes it: line feeds are skipped everywhere, unused bits after the last byte are ignored, and any
// other character outside the alphabet is an error. Clients of the JSON gateway rely on all three.

package struct Base64: Sendable {
    /// The text is not base64; the position is that of the first wrong character.
    package struct Failure: Error, Equatable {
        package let position: Int

        /// The error message of Go's library.
        package var sentence: String { "illegal base64 data at input byte \(position)" }
    }

    package static let standard = Base64(digits: alphanumerics + "+/")
    package static let urlSafe = Base64(digits: alphanumerics + "-_")
    package static let bcrypt = Base64(digits: "./" + alphanumerics)
    private static let alphanumerics = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

    private let digits: [UInt8]
    /// The two digits for twelve bits, with the first one in the lower byte.
    private let pairs: [UInt16]
    /// The value of each digit, and 255 for all other bytes.
    private var values = [UInt8](repeating: 255, count: 256)

    private init(digits: String) {
        self.digits = Array(digits.utf8)
        pairs = digits.utf8.flatMap { first in digits.utf8.map { UInt16(first) | UInt16($0) << 8 } }
        for (value, digit) in self.digits.enumerated() { values[Int(digit)] = UInt8(value) }
    }

    /// The usual form: standard digits with padding.
    package static func encode(_ bytes: Bytes) -> String { standard.encode(bytes, isPadded: true) }

    /// Reads the usual form; nil for other text.
    package static func decode(_ text: String) -> Bytes? { try? Bytes(standard.decode(Array(text.utf8), isPadded: true).get()) }

    package func encode(_ bytes: Bytes, isPadded: Bool) -> String {
        var text: [UInt8] = []
        encode(bytes, into: &text)
        return String(decoding: isPadded ? text[...] : text.prefix((bytes.count * 4 + 2) / 3), as: UTF8.self)
    }

    /// Appends the text with its padding.
    package func encode(_ bytes: Bytes, into output: inout [UInt8]) {
        let start = output.count
        output.append(contentsOf: repeatElement(UInt8(ascii: "="), count: (bytes.count + 2) / 3 * 4))
        // SAFETY: four characters were appended for each begun group of three bytes, and the loops and `left` guard the reads.
        output.withUnsafeMutableBufferPointer { output in
            bytes.withUnsafeBytes { bytes in
                var (index, end) = (0, start)
                // Six bytes at a time, of which eight are loaded.
                while index + 8 <= bytes.count {
                    let bits: UInt64 = UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: index, as: UInt64.self))
                    func pair(_ shift: UInt64) -> UInt64 { UInt64(pairs[Int(truncatingIfNeeded: bits &>> shift) & 0xFFF]) }
                    let text: UInt64 = pair(52) | pair(40) << 16 | pair(28) << 32 | pair(16) << 48
                    UnsafeMutableRawBufferPointer(output).storeBytes(of: text.littleEndian, toByteOffset: end, as: UInt64.self)
                    (index, end) = (index &+ 6, end &+ 8)
                }
                while index < bytes.count {
                    let left = bytes.count - index
                    let second = left > 1 ? UInt32(bytes[index + 1]) : 0
                    let third = left > 2 ? UInt32(bytes[index + 2]) : 0
                    let bits = UInt32(bytes[index]) << 16 | second << 8 | third
                    output[end] = digits[Int(bits >> 18)]
                    output[end + 1] = digits[Int(bits >> 12 & 63)]
                    if left > 1 { output[end + 2] = digits[Int(bits >> 6 & 63)] }
                    if left > 2 { output[end + 3] = digits[Int(bits & 63)] }
                    index += 3
                    end += 4
                }
            }
        }
    }

    /// - Parameter isPadded: whether the text is padded with `=`. Padding is required then, and an error otherwise.
    package func decode(_ text: [UInt8], isPadded: Bool) -> Result<[UInt8], Failure> {
        var output: [UInt8] = []
        // SAFETY: the buffer is not kept.
        let failure = text.withUnsafeBytes { decode($0, isPadded: isPadded, into: &output) }
        return failure.map { .failure($0) } ?? .success(output)
    }

    /// Appends the bytes; after a failure, only some of them.
    package func decode(_ text: UnsafeRawBufferPointer, isPadded: Bool, into output: inout [UInt8]) -> Failure? {
        let start = output.count
        output.append(contentsOf: repeatElement(0, count: text.count * 6 / 8))
        // SAFETY: each character gives at most six bits, for which bytes were appended, and `position` is checked before each read.
        let (position, end, spareBits) = output.withUnsafeMutableBufferPointer { output -> (Int, Int, Int) in
            var (position, end, count) = (0, start, 0)
            var bits: UInt32 = 0
            while position < text.count {
                let value = values[Int(text[position])]
                if value < 64 {
                    bits = bits << 6 | UInt32(value)
                    count += 6
                } else if !Self.isLineFeed(text[position]) {
                    break
                }
                position += 1
                guard count >= 8 else { continue }
                count -= 8
                output[end] = UInt8(truncatingIfNeeded: bits &>> UInt32(truncatingIfNeeded: count))
                end += 1
            }
            return (position, end, count)
        }
        output.removeLast(output.count - end)
        // One, two or three digits after the last whole group leave six, four or two bits.
        let rest = (4 - spareBits / 2) % 4
        if position == text.count { return rest == 1 || (rest > 0 && isPadded) ? Failure(position: text.count - rest) : nil }
        guard isPadded, text[position] == UInt8(ascii: "="), rest >= 2 else { return Failure(position: position) }
        return Self.wrongPadding(text, position, digits: rest).map { Failure(position: $0) }
    }

    /// Checks the end of a text from its first `=` on.
    /// - Returns: the position of the first wrong character, or nil.
    private static func wrongPadding(_ text: UnsafeRawBufferPointer, _ first: Int, digits: Int) -> Int? {
        var position = first + 1
        func skipLineFeeds() { while position < text.count, isLineFeed(text[position]) { position += 1 } }
        if digits == 2 {
            skipLineFeeds()
            guard position < text.count else { return text.count }
            guard text[position] == UInt8(ascii: "=") else { return position - 1 }
            position += 1
        }
        skipLineFeeds()
        return position < text.count ? position : nil
    }

    private static func isLineFeed(_ character: UInt8) -> Bool { character == 0x0a || character == 0x0d }
}

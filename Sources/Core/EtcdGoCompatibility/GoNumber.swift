// Parses numbers and booleans as Go does, for the flags and arguments of etcd's programs, with Go's error messages.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#else
import Darwin
#endif

/// The error for a text that cannot be parsed as a number.
package struct NumberError: Error, Equatable, CustomStringConvertible {
    let function: String
    let text: String
    let reason: String

    package init(function: String, text: String, reason: String) {
        self.function = function
        self.text = text
        self.reason = reason
    }

    package var isOutOfRange: Bool { reason == "value out of range" }
    package var description: String { "strconv.\(function): parsing \(text.quoted): \(reason)" }
}

package enum GoNumber {
    /// The number as `%f` prints it, with `fractionDigits` digits after the point.
    package static func fixed(_ value: Double, fractionDigits: Int) -> String {
        var buffer = [CChar](repeating: 0, count: 400)
        let count = withVaList([CInt(fractionDigits), value]) { vsnprintf(&buffer, buffer.count, "%.*f", $0) }
        return String(decoding: buffer.prefix(max(0, Int(count))).map(UInt8.init(truncatingIfNeeded:)), as: UTF8.self)
    }

    package static func bool(_ text: String) -> Bool? {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: nil
        }
    }

    /// - Parameter base: 2…36, or 0 to derive the base from the prefix (`0x`, `0o`, `0b`, or a leading zero for octal).
    package static func int(_ text: String, base: Int = 10) throws(NumberError) -> Int64 {
        var digits = Substring(text)
        let isNegative = digits.first == "-"
        if isNegative || digits.first == "+" { digits.removeFirst() }
        let magnitude = try magnitude(digits, of: text, base: base, function: "ParseInt")
        let limit: UInt64 = isNegative ? 1 << 63 : (1 << 63) - 1
        guard magnitude <= limit else {
            throw NumberError(function: "ParseInt", text: text, reason: "value out of range")
        }
        return isNegative ? Int64(truncatingIfNeeded: 0 &- magnitude) : Int64(magnitude)
    }

    package static func unsigned(_ text: String, base: Int = 10) throws(NumberError) -> UInt64 {
        try magnitude(Substring(text), of: text, base: base, function: "ParseUint")
    }

    private static func magnitude(_ given: Substring, of text: String, base: Int, function: String) throws(NumberError)
        -> UInt64
    {
        func bad(_ reason: String) -> NumberError { NumberError(function: function, text: text, reason: reason) }
        var digits = Array(given.utf8)[...]
        var radix = base
        if base == 0 {
            radix = 10
            if digits.first == UInt8(ascii: "0"), digits.count > 1 {
                let mark = digits[digits.startIndex + 1] | 0x20
                radix =
                    mark == UInt8(ascii: "x") ? 16 : mark == UInt8(ascii: "o") ? 8 : mark == UInt8(ascii: "b") ? 2 : 0
                digits = digits.dropFirst(radix == 0 ? 1 : 2)
                if radix == 0 { radix = 8 }
                // As in Go, a number with a base prefix may have an underscore after the prefix and between digits.
                if digits.first == UInt8(ascii: "_") { digits.removeFirst() }
            }
        }
        guard !digits.isEmpty else { throw bad("invalid syntax") }
        var sum: UInt64 = 0
        var isTooLarge = false
        var wasLine = true
        for byte in digits {
            if byte == UInt8(ascii: "_"), base == 0, !wasLine {
                wasLine = true
                continue
            }
            wasLine = false
            let value: Int
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): value = Int(byte - UInt8(ascii: "0"))
            case UInt8(ascii: "a")...UInt8(ascii: "z"): value = Int(byte - UInt8(ascii: "a")) + 10
            case UInt8(ascii: "A")...UInt8(ascii: "Z"): value = Int(byte - UInt8(ascii: "A")) + 10
            default: throw bad("invalid syntax")
            }
            guard value < radix else { throw bad("invalid syntax") }
            let (product, overflows) = sum.multipliedReportingOverflow(by: UInt64(radix))
            let (next, overflowsToo) = product.addingReportingOverflow(UInt64(value))
            sum = next
            isTooLarge = isTooLarge || overflows || overflowsToo
        }
        guard !wasLine else { throw bad("invalid syntax") }
        guard !isTooLarge else { throw bad("value out of range") }
        return sum
    }
}

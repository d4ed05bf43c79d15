// HTML from literals. Everything that is inserted into a literal is escaped, so that the names of members and keys, which others
// choose, remain text.

import EtcdGoCompatibility
import EtcdServerLog

/// A part of a page.
struct HTML: Sendable, ExpressibleByStringInterpolation {
    let text: String

    init(stringLiteral text: String) { self.text = text }
    init(stringInterpolation: StringInterpolation) { text = stringInterpolation.text }

    struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var text = ""

        init(literalCapacity: Int, interpolationCount: Int) { text.reserveCapacity(literalCapacity + 32 * interpolationCount) }

        mutating func appendLiteral(_ literal: String) { text += literal }
        mutating func appendInterpolation(_ text: String) { self.text += HTML.escaped(text) }
        mutating func appendInterpolation(_ number: Int) { text += String(number) }
        mutating func appendInterpolation(_ html: HTML) { text += html.text }
        mutating func appendInterpolation(_ parts: [HTML]) { for part in parts { text += part.text } }
    }

    /// The text without characters that mean something in HTML, for text and for values in double quotes.
    private static func escaped(_ text: String) -> String {
        var valid = ""
        for scalar in text.unicodeScalars {
            if scalar.isDisplayControl, scalar != "\n" { valid += scalar.unicodeEscape } else { valid.unicodeScalars.append(scalar) }
        }
        return htmlEscaped(valid, quote: "&quot;")
    }
}

// MARK: - Numbers for people

/// The number with commas between groups of three digits, such as `12,345`.
func groupedDigits(_ number: UInt64) -> String {
    var text = ""
    for (position, digit) in String(number).reversed().enumerated() {
        if position > 0, position % 3 == 0 { text.append(",") }
        text.append(digit)
    }
    return String(text.reversed())
}

/// The number with two or three significant digits, such as `0.25`, `12.5` or `1,234`.
/// - Parameter number: not negative.
func shortNumber(_ number: Double) -> String {
    let scale: UInt64 = number >= 99.95 ? 1 : number >= 9.995 ? 10 : 100
    let whole = UInt64(clamping: Int64((min(number, 1e15) * Double(scale)).rounded()))
    let fraction = whole % scale
    if fraction == 0 { return groupedDigits(whole / scale) }
    if fraction % 10 == 0 { return "\(whole / scale).\(fraction / 10)" }
    return "\(whole / scale)." + (scale == 100 && fraction < 10 ? "0" : "") + String(fraction)
}

/// The duration with its unit, such as `0.4 ms` or `1.25 s`.
func durationText(_ seconds: Double) -> String {
    seconds < 1 ? shortNumber(seconds * 1000) + " ms" : shortNumber(seconds) + " s"
}

/// The size with its unit, such as `83 MB`.
func sizeText(_ bytes: Double) -> String { humanizedBytes(UInt64(max(0, min(bytes, 1e18)))) }

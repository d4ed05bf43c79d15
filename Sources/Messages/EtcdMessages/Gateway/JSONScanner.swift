// Splits a request body into JSON values. Syntax errors are reported in the words of Go's encoding/json, because etcd's gateway
// reads a body with it before protobuf's JSON mapping. Bodies of streams contain several values. The grammar is that of RFC
// 8259. It is parsed without recursion, so that nesting cannot exhaust the stack.

package import EtcdBase

/// The reason why a body contains no further JSON value.
package enum JSONScanError: Error, Sendable, Equatable {
    /// The input ends inside a value. If the body is a stream, the rest of the value may still arrive.
    case unexpectedEnd
    /// The input is not valid JSON. The text is the error message for the client.
    case malformed(String)
}

/// Reads the JSON values of a complete body.
package struct JSONScanner: Sendable {
    private let input: Bytes
    /// The position after the last value that `next` returned. After an error, a position inside the invalid value.
    package private(set) var position: Int

    package init(_ input: Bytes, from position: Int = 0) {
        precondition(position >= 0 && position <= input.count)
        self.input = input
        self.position = position
    }

    /// The next value without the white space around it, or nil if only white space is left. A number at the end of the input
    /// is complete, because the input is the whole body.
    package mutating func next() throws(JSONScanError) -> Bytes? {
        while position < input.count, isJSONWhitespace(input[position]) { position += 1 }
        guard position < input.count else { return nil }
        let start = position
        var (grammar, reached) = (JSONGrammar(), position)
        let outcome = input.withUnsafeBytes { grammar.advance(over: $0, from: &reached) }
        position = reached
        let isWhole = try outcome.get()
        guard isWhole || grammar.isWholeAtEnd else { throw .unexpectedEnd }
        return input[start..<position]
    }
}

/// Reads the JSON values of a body that arrives in pieces of any size. Each byte is scanned only once.
package struct JSONStreamReader: Sendable {
    /// The received bytes. Those before `start` belong to values that were already returned.
    private var pending: [UInt8] = []
    private var start = 0
    /// The number of bytes in `pending` that were scanned.
    package private(set) var position = 0
    private var isInValue = false
    private var grammar = JSONGrammar()

    package init() {}

    /// The number of bytes in memory that belong to no returned value yet.
    package var keptBytes: Int { pending.count - start }
    /// The number of bytes that belong to the value that `next` has begun.
    package var scannedBytes: Int { position - start }
    /// Whether all received bytes were scanned.
    package var isAtEnd: Bool { position == pending.count }

    package mutating func append(_ piece: Bytes) {
        if start > pending.count / 2 {
            pending.removeFirst(start)
            position -= start
            start = 0
        }
        piece.withUnsafeBytes { pending.append(contentsOf: $0) }
    }

    /// The next value without the white space around it, or nil if it has not arrived completely.
    /// - Parameters:
    ///   - isLast: whether the body has ended.
    ///   - limit: nothing is scanned from this position on. A value that has not ended before it is returned by a later call.
    package mutating func next(isLast: Bool, before limit: Int = .max) throws(JSONScanError) -> Bytes? {
        let end = min(limit, pending.count)
        let isLast = isLast && end == pending.count
        if !isInValue {
            while position < end, isJSONWhitespace(pending[position]) { position += 1 }
            start = position
            guard position < end else { return nil }
            isInValue = true
            grammar = JSONGrammar()
        }
        // The grammar is moved out of `self` first. Otherwise its array of open brackets would be copied whenever it changes.
        var (current, reached) = (JSONGrammar(), position)
        swap(&current, &grammar)
        let outcome = pending.withUnsafeBytes { current.advance(over: UnsafeRawBufferPointer(rebasing: $0[..<end]), from: &reached) }
        swap(&current, &grammar)
        position = reached
        let isWhole = try outcome.get()
        guard isWhole || (isLast && grammar.isWholeAtEnd) else {
            if isLast { throw .unexpectedEnd }
            return nil
        }
        isInValue = false
        defer { start = position }
        return Bytes(Array(pending[start..<position]))
    }
}

/// Finds the end of one JSON value, whose bytes may come in pieces.
struct JSONGrammar: Sendable {
    /// The maximum nesting of arrays and objects, as in Go. Values with deeper nesting are refused.
    private static let nestingDepthMax = 10_000

    private enum Container {
        case object
        case array
    }

    /// The part of the grammar that the next character belongs to.
    private enum State {
        case value
        /// The first element of an array, or the end of an empty one.
        case firstElement
        case key
        /// The first key of an object, or the end of an empty one.
        case firstKey
        case colon
        /// A comma, or the end of the container.
        case afterValue
        case text
        case escape
        case hexadecimal(left: Int)
        case literal(StaticString, at: Int)
        case firstDigit
        case pointOrExponent
        case digits
        case firstFractionDigit
        case fraction
        case exponentSign
        case firstExponentDigit
        case exponent
        /// The value is complete.
        case end
    }

    private var state = State.value
    /// Whether the current string is a key.
    private var isKey = false
    private var open: [Container] = []

    /// Whether the value is complete if the input ends here. This is so for a number outside of brackets, because it has no
    /// closing character.
    var isWholeAtEnd: Bool {
        guard open.isEmpty else { return false }
        switch state {
        case .pointOrExponent, .digits, .fraction, .exponent, .end: return true
        default: return false
        }
    }

    /// - Parameter position: the first character to scan. Afterwards it is the first one that was not scanned, from which the
    ///   next call continues with a longer input. After an error it is the invalid character.
    /// - Returns: whether the value is complete.
    mutating func advance(over input: UnsafeRawBufferPointer, from position: inout Int) -> Result<Bool, JSONScanError> {
        do throws(JSONScanError) {
            while position < input.count {
                if case .text = state {
                    while position < input.count {
                        // SAFETY: the eight bytes lie within the buffer, and need no alignment.
                        if position + 8 <= input.count,
                            Self.isPlainText(word: input.loadUnaligned(fromByteOffset: position, as: UInt64.self))
                        {
                            position += 8
                            continue
                        }
                        let size = Self.isPlainText(input[position]) ? 1 : Self.escapeSize(input, at: position)
                        if size == 0 { break }
                        position += size
                    }
                    guard position < input.count else { break }
                }
                if try take(input[position]) { position += 1 }
                if case .end = state { return .success(true) }
            }
            return .success(false)
        } catch {
            return .failure(error)
        }
    }

    @inline(__always)
    private static func isPlainText(_ character: UInt8) -> Bool {
        character >= 0x20 && character != UInt8(ascii: "\"") && character != UInt8(ascii: "\\")
    }

    /// The same for eight characters.
    @inline(__always)
    private static func isPlainText(word: UInt64) -> Bool {
        // A subtraction sets the high bit of a byte that is a control character, a quote or a backslash.
        let ones: UInt64 = 0x0101_0101_0101_0101
        let (controls, quotes) = (word &- ones &* 0x20, (word ^ (ones &* 0x22)) &- ones)
        let backslashes = (word ^ (ones &* 0x5C)) &- ones
        return (controls | quotes | backslashes) & ~word & (ones &* 0x80) == 0
    }

    /// The size of the escape at `position`; 0 if there is no complete and valid escape. This is a fast path: `take` handles every
    /// character, but changes the state for each one.
    private static func escapeSize(_ input: UnsafeRawBufferPointer, at position: Int) -> Int {
        guard input[position] == UInt8(ascii: "\\"), position + 6 <= input.count else { return 0 }
        guard input[position + 1] == UInt8(ascii: "u") else { return isShortEscape(input[position + 1]) ? 2 : 0 }
        for digit in position + 2..<position + 6 where !isHexadecimalDigit(input[digit]) { return 0 }
        return 6
    }

    /// Whether an escape consists of a backslash and this character.
    private static func isShortEscape(_ character: UInt8) -> Bool {
        switch character {
        case UInt8(ascii: "b"), UInt8(ascii: "f"), UInt8(ascii: "n"), UInt8(ascii: "r"), UInt8(ascii: "t"), UInt8(ascii: "\\"),
            UInt8(ascii: "/"), UInt8(ascii: "\""):
            true
        default: false
        }
    }

    /// - Returns: false if the character only ends the number before it and must be read again.
    private mutating func take(_ character: UInt8) throws(JSONScanError) -> Bool {
        switch state {
        case .text, .escape, .hexadecimal, .literal: try takeInWord(character)
        case .firstDigit, .pointOrExponent, .digits, .firstFractionDigit, .fraction, .exponentSign, .firstExponentDigit, .exponent:
            return try takeInNumber(character)
        default:
            if !isJSONWhitespace(character) { try takeBetween(character) }
        }
        return true
    }

    private func unexpected(_ character: UInt8, _ position: String) -> JSONScanError {
        .malformed("invalid character \(quoted(character)) \(position)")
    }

    // MARK: Brackets, commas and the beginnings of values

    private mutating func takeBetween(_ character: UInt8) throws(JSONScanError) {
        switch state {
        case .firstElement where character == UInt8(ascii: "]"), .firstKey where character == UInt8(ascii: "}"): close()
        case .value, .firstElement: try begin(character)
        case .key, .firstKey:
            guard character == UInt8(ascii: "\"") else { throw unexpected(character, "looking for beginning of object key string") }
            (state, isKey) = (.text, true)
        case .colon:
            guard character == UInt8(ascii: ":") else { throw unexpected(character, "after object key") }
            state = .value
        default:
            let isObject = open.last == .object
            if character == UInt8(ascii: ",") {
                state = isObject ? .key : .value
            } else if character == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) {
                close()
            } else {
                throw unexpected(character, isObject ? "after object key:value pair" : "after array element")
            }
        }
    }

    private mutating func begin(_ character: UInt8) throws(JSONScanError) {
        switch character {
        case UInt8(ascii: "{"), UInt8(ascii: "["):
            guard open.count < Self.nestingDepthMax else { throw .malformed("exceeded max depth") }
            let isObject = character == UInt8(ascii: "{")
            open.append(isObject ? .object : .array)
            state = isObject ? .firstKey : .firstElement
        case UInt8(ascii: "\""): (state, isKey) = (.text, false)
        case UInt8(ascii: "t"): state = .literal("true", at: 1)
        case UInt8(ascii: "f"): state = .literal("false", at: 1)
        case UInt8(ascii: "n"): state = .literal("null", at: 1)
        case UInt8(ascii: "-"): state = .firstDigit
        case UInt8(ascii: "0"): state = .pointOrExponent
        case UInt8(ascii: "1")...UInt8(ascii: "9"): state = .digits
        default: throw unexpected(character, "looking for beginning of value")
        }
    }

    private mutating func close() {
        open.removeLast()
        valueEnded()
    }

    private mutating func valueEnded() { state = open.isEmpty ? .end : .afterValue }

    // MARK: Words

    private mutating func takeInWord(_ character: UInt8) throws(JSONScanError) {
        switch state {
        case .text:
            switch character {
            case UInt8(ascii: "\""): if isKey { state = .colon } else { valueEnded() }
            case UInt8(ascii: "\\"): state = .escape
            default: throw unexpected(character, "in string literal")
            }
        case .escape:
            let isNumber = character == UInt8(ascii: "u")
            guard isNumber || Self.isShortEscape(character) else { throw unexpected(character, "in string escape code") }
            state = isNumber ? .hexadecimal(left: 4) : .text
        case .hexadecimal(left: let left):
            guard isHexadecimalDigit(character) else { throw unexpected(character, "in \\u hexadecimal character escape") }
            state = left == 1 ? .text : .hexadecimal(left: left - 1)
        case .literal(let word, at: let position):
            let expected = word.utf8Start[position]
            guard character == expected else {
                throw unexpected(
                    character, "in literal \(word.description) (expecting '\(Character(Unicode.Scalar(expected)))')")
            }
            if position + 1 == word.utf8CodeUnitCount { valueEnded() } else { state = .literal(word, at: position + 1) }
        default: break
        }
    }

    // MARK: Numbers

    private mutating func takeInNumber(_ character: UInt8) throws(JSONScanError) -> Bool {
        let isNumeral = isDigit(character)
        switch state {
        case .firstDigit:
            guard isNumeral else { throw unexpected(character, "in numeric literal") }
            state = character == UInt8(ascii: "0") ? .pointOrExponent : .digits
        case .digits where isNumeral, .fraction where isNumeral, .exponent where isNumeral: break
        case .digits where character == UInt8(ascii: "."), .pointOrExponent where character == UInt8(ascii: "."):
            state = .firstFractionDigit
        case .digits where character | 0x20 == UInt8(ascii: "e"), .pointOrExponent where character | 0x20 == UInt8(ascii: "e"),
            .fraction where character | 0x20 == UInt8(ascii: "e"):
            state = .exponentSign
        case .firstFractionDigit:
            guard isNumeral else { throw unexpected(character, "after decimal point in numeric literal") }
            state = .fraction
        case .exponentSign where character == UInt8(ascii: "+") || character == UInt8(ascii: "-"): state = .firstExponentDigit
        case .exponentSign, .firstExponentDigit:
            guard isNumeral else { throw unexpected(character, "in exponent of numeric literal") }
            state = .exponent
        default:
            valueEnded()
            return false
        }
        return true
    }
}

func isJSONWhitespace(_ character: UInt8) -> Bool {
    character == 0x20 || character == 0x09 || character == 0x0a || character == 0x0d
}

func isDigit(_ character: UInt8) -> Bool {
    character >= UInt8(ascii: "0") && character <= UInt8(ascii: "9")
}

private func isHexadecimalDigit(_ character: UInt8) -> Bool {
    let letter = character | 0x20
    return isDigit(character) || (letter >= UInt8(ascii: "a") && letter <= UInt8(ascii: "f"))
}

/// The character that an error message quotes. Like Go, this shows a byte beyond ASCII as the Latin-1 character with its
/// number.
private func quoted(_ character: UInt8) -> String {
    switch character {
    case UInt8(ascii: "'"): return "'\\''"
    case UInt8(ascii: "\\"): return "'\\\\'"
    case 0x07: return "'\\a'"
    case 0x08: return "'\\b'"
    case 0x09: return "'\\t'"
    case 0x0a: return "'\\n'"
    case 0x0b: return "'\\v'"
    case 0x0c: return "'\\f'"
    case 0x0d: return "'\\r'"
    case 0..<0x20, 0x7f: return "'\\x" + twoHexadecimalDigits(character) + "'"
    case 0x80...0xa0, 0xad: return "'\\u00" + twoHexadecimalDigits(character) + "'"
    default: return "'\(Character(Unicode.Scalar(character)))'"
    }
}

func twoHexadecimalDigits(_ byte: UInt8) -> String {
    let digits = String(byte, radix: 16)
    return digits.utf8.count == 1 ? "0" + digits : digits
}

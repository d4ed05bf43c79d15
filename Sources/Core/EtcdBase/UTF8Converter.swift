// Turns the bytes of a text file into UTF-8. Windows PowerShell saves text in UTF-16, with a byte order mark. Nothing else is guessed.

/// The result keeps the byte order mark. Invalid UTF-16 ends it with a byte that no text has, so that the reader can name the line.
package struct UTF8Converter {
    private static let invalid: UInt8 = 0xFF

    private var beginning: [UInt8] = []
    private var held: [UInt8] = []

    package init() {}

    /// False while the input ends within a character of UTF-16, or is too short to have a mark.
    package var isComplete: Bool { held.isEmpty }

    /// Converts a whole file.
    package static func utf8(_ content: [UInt8]) -> [UInt8] {
        var converter: UTF8Converter = UTF8Converter()
        let text: [UInt8] = converter.utf8(content)
        return content.count < 2 ? content : converter.isComplete ? text : text + [invalid]
    }

    /// For each line of the result, because a file that was joined from several ones has a mark at the beginning of each.
    package static func withoutMarks(_ line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var rest: ArraySlice<UInt8> = line
        while rest.starts(with: "\u{FEFF}".utf8) { rest = rest.dropFirst(3) }
        return rest
    }

    /// Converts the next piece of a file.
    package mutating func utf8(_ piece: [UInt8]) -> [UInt8] {
        held += piece
        if beginning.isEmpty {
            guard held.count >= 2 else { return [] }
            beginning = Array(held.prefix(2))
        }
        guard let high = [[0xFE, 0xFF], [0xFF, 0xFE]].firstIndex(of: beginning) else { return exchange(&held, with: []) }
        var units: [UInt16] = (0..<held.count / 2).map { UInt16(held[2 * $0 + high]) << 8 | UInt16(held[2 * $0 + 1 - high]) }
        if units.last.map(UTF16.isLeadSurrogate) == true { units.removeLast() }
        held.removeFirst(2 * units.count)
        var text: [UInt8] = []
        let hasError: Bool = transcode(units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: true) { text.append($0) }
        return hasError ? text + [Self.invalid] : text
    }
}

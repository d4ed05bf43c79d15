// Converts the input of import to UTF-8, piece by piece. Windows PowerShell saves the output of a program in UTF-16.

struct UTF8Converter {
    private var beginning: [UInt8]?
    private var held: [UInt8] = []

    var isComplete: Bool { held.isEmpty }

    /// The place of the high byte in a unit of UTF-16; nil for other input. Without a byte order mark, the first character tells.
    private static func highByte(_ beginning: [UInt8]) -> Int? {
        func isFirstUnit(high: UInt8, low: UInt8) -> Bool { (high, low) == (0xFE, 0xFF) || high == 0 && "{[ \t\r\n".utf8.contains(low) }
        return [0, 1].first { isFirstUnit(high: beginning[$0], low: beginning[1 - $0]) }
    }

    mutating func utf8(_ piece: [UInt8]) -> [UInt8] {
        held += piece
        if beginning == nil, held.count >= 2 { beginning = Array(held.prefix(2)) }
        guard let beginning else { return [] }
        guard let high = Self.highByte(beginning) else { return exchange(&held, with: []) }
        var units = (0..<held.count / 2).map { UInt16(held[2 * $0 + high]) << 8 | UInt16(held[2 * $0 + 1 - high]) }
        if units.last.map(UTF16.isLeadSurrogate) == true { units.removeLast() }
        held.removeFirst(2 * units.count)
        var text: [UInt8] = []
        let hasError = transcode(units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: true) { text.append($0) }
        // No text has this byte, so the line with it is refused.
        return hasError ? text + [0xFF] : text
    }
}

// Converts a text file, as editors and shells save it, to UTF-8 without byte order marks.

package enum TextEncoding {
    private static let mark: [UInt8] = [0xef, 0xbb, 0xbf]
    private static let newline = UInt8(ascii: "\n")

    /// - Returns: nil if the content is no text.
    package static func text(_ content: [UInt8]) -> String? { (try? utf8(content)).map { String(decoding: $0, as: UTF8.self) } }

    /// - Parameter content: UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.
    static func utf8(_ content: [UInt8]) throws(YAMLProblem) -> [UInt8] {
        var text = content
        if content.starts(with: [0xff, 0xfe]) || content.starts(with: [0xfe, 0xff]) { text = try convert(utf16: content) }
        var result: [UInt8] = []
        for (index, line) in text.split(separator: newline, omittingEmptySubsequences: false).enumerated() {
            if line.contains(0) { throw YAMLProblem(sentence: "the text has zero bytes; save the file as UTF-8", line: index + 1) }
            guard String(validating: line, as: UTF8.self) != nil else {
                throw YAMLProblem(sentence: "invalid UTF-8; save the file as UTF-8", line: index + 1)
            }
            // A file that was joined from several ones has a mark at the beginning of each.
            var line = line
            while line.starts(with: mark) { line = line.dropFirst(mark.count) }
            if index > 0 { result.append(newline) }
            result += line
        }
        return result
    }

    private static func convert(utf16 content: [UInt8]) throws(YAMLProblem) -> [UInt8] {
        let high = content[0] == 0xfe ? 0 : 1
        let units = stride(from: 0, to: content.count - 1, by: 2).map { UInt16(content[$0 + high]) << 8 | UInt16(content[$0 + 1 - high]) }
        var text: [UInt8] = []
        let hasError = transcode(units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: true) { text.append($0) }
        if hasError || content.count % 2 == 1 {
            throw YAMLProblem(sentence: "invalid UTF-16; save the file as UTF-8", line: text.count(where: { $0 == newline }) + 1)
        }
        return text
    }
}

// Checks that a file of settings is text, and removes its byte order marks.

import EtcdBase

package enum TextEncoding {
    private static let newline = UInt8(ascii: "\n")

    /// - Returns: nil if the content is no text.
    package static func text(_ content: [UInt8]) -> String? { (try? utf8(content)).map { String(decoding: $0, as: UTF8.self) } }

    /// - Parameter content: UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.
    static func utf8(_ content: [UInt8]) throws(YAMLProblem) -> [UInt8] {
        let text: [UInt8] = UTF8Converter.utf8(content)
        var result: [UInt8] = []
        for (index, line) in text.split(separator: newline, omittingEmptySubsequences: false).enumerated() {
            if line.contains(0) { throw YAMLProblem(sentence: "the text has zero bytes; save the file as UTF-8", line: index + 1) }
            guard String(validating: line, as: UTF8.self) != nil else {
                throw YAMLProblem(sentence: "invalid UTF-8; save the file as UTF-8", line: index + 1)
            }
            if index > 0 { result.append(newline) }
            result += UTF8Converter.withoutMarks(line)
        }
        return result
    }
}

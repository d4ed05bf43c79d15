// Reads one section of AWS's files `config` and `credentials`. They have the format of Python's configparser. Like AWS's library for Go,
// this also takes quotes around a value, and a comment after it.

package import EtcdBackup
package import EtcdBase
import EtcdServerConfiguration

package struct AWSFile: Sendable {
    package struct Setting: Sendable {
        var text: String
        fileprivate let line: Int
        fileprivate let path: String

        /// For errors. The line itself may have a secret.
        var place: String { "line \(line) of \(path)" }
    }

    /// An indented key below `s3 =` is named `s3.KEY`.
    package typealias Section = [String: Setting]

    /// Longer than any key of AWS. Each key below it repeats it.
    private static let parentBytesMax: Int = 100

    private let text: String
    private let path: String

    package init(_ bytes: Bytes, path: String) throws(BucketError) {
        guard let text = TextEncoding.text(bytes.array) else { throw BucketError("\(path) is not a text file") }
        self.text = text
        self.path = path
    }

    /// - Parameter kind: `profile` or `services`; nil in the file of credentials, whose titles are bare names.
    /// - Returns: nil if the file has no such section.
    package func section(_ kind: String?, _ name: String) throws(BucketError) -> Section? {
        let own = try section { title in
            let spaced = title.split(maxSplits: name.count + 1, whereSeparator: \.isWhitespace).joined(separator: " ")
            guard let kind else { return title == name || spaced == name }
            if spaced == "\(kind) \(name)" || kind == "profile" && name == "default" && spaced == name { return true }
            return spaced.hasPrefix(kind + " ") && Self.unquoted(String(title.dropFirst(kind.count)).trimmingWhiteSpace) == name
        }
        guard let own else { return nil }
        return own.merging(try section { $0 == "DEFAULT" } ?? [:]) { first, _ in first }.filter { !$0.value.text.isEmpty }
    }

    private func section(where isWanted: (String) -> Bool) throws(BucketError) -> Section? {
        var found: Section?
        var isChosen = false
        var outer: (key: String, indent: Int, isParent: Bool)?
        var rest = text[...]
        for number in 1... {
            if rest.isEmpty { break }
            let indented = rest.prefix { !$0.isNewline }
            rest = rest[indented.endIndex...].dropFirst()
            let line = indented.drop(while: \.isWhitespace)
            if line.first == "[", let end = line.firstIndex(of: "]") {
                isChosen = isWanted(String(line[..<end].dropFirst()).trimmingWhiteSpace)
                outer = nil
                if isChosen, found == nil { found = [:] }
                continue
            }
            if !isChosen || line.isEmpty || line.first == "#" || line.first == ";" { continue }
            let indent = indented[..<line.startIndex].count
            let above = outer.flatMap { indent > $0.indent ? $0 : nil }
            guard let sign = line.firstIndex(where: { $0 == "=" || $0 == ":" }) else {
                guard let above, !above.isParent else { throw BucketError("line \(number) of \(path) is not of the form key = value") }
                found?[above.key]?.text += "\n" + line
                continue
            }
            var key = String(line[..<sign]).trimmingWhiteSpace.lowercased()
            let value = Self.value(line[sign...].dropFirst())
            if let above, above.isParent {
                key = "\(above.key).\(key)"
            } else {
                outer = key.utf8.count <= Self.parentBytesMax ? (key, indent, value.isEmpty) : nil
            }
            found?[key] = Setting(text: value, line: number, path: path)
        }
        return found
    }

    /// As a shell reads a word.
    private static func unquoted(_ word: String) -> String {
        var result = ""
        var quote: Character?
        var rest = word[...]
        while let character = rest.popFirst() {
            switch character {
            case quote: quote = nil
            case "\"" where quote == nil, "'" where quote == nil: quote = character
            case "\\" where quote == nil || quote == "\"" && ["\"", "\\"].contains(rest.first): result.append(rest.popFirst() ?? character)
            default: result.append(character)
            }
        }
        return result
    }

    /// Drops a comment after the value, and quotes around it.
    private static func value(_ text: Substring) -> String {
        let comment = text.indices.dropFirst(2).first { "#;".contains(text[$0]) && text[text.index(before: $0)].isWhitespace }
        let value = String(text[..<(comment ?? text.endIndex)]).trimmingWhiteSpace
        let isQuoted = value.count >= 2 && value.first == value.last && (value.first == "\"" || value.first == "'")
        return isQuoted ? String(value.dropFirst().dropLast()) : value
    }
}

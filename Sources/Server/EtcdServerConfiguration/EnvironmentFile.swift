// Reads the `ETCD_` and `AWS_` variables of a file that systemd's `EnvironmentFile=` or a shell gives to a member.

package struct EnvironmentFile: Sendable {
    private static let prefix: String = "ETCD_"

    package private(set) var variables: [String: String] = [:]
    package private(set) var bucketVariables: [String: String] = [:]
    /// The names of further ones, whose values only a shell knows. They are no error, because most commands need no bucket.
    package private(set) var unknownBucketVariables: [String] = []
    /// The values with flags, such as that of Debian's `DAEMON_ARGS`, by name.
    package private(set) var commandLines: [String: String] = [:]

    /// The variables with a comment after the value. For systemd, `#` begins a comment only at the start of a line.
    package private(set) var commentedValues: [(name: String, line: Int)] = []

    /// Nil if the file is none of this kind: it neither begins with an assignment, nor has only comments that name variables.
    /// - Parameter isExpected: whether an empty file is one, too.
    package init?(_ content: [UInt8], isExpected: Bool) throws(ConfigurationError) {
        guard let bytes = try? TextEncoding.utf8(content) else { return nil }
        let text: String = String(String(decoding: bytes, as: UTF8.self).lazy.map { $0 == "\r\n" || $0 == "\r" ? "\n" : $0 })
        var rest: Substring = text[...]
        Self.skipComments(&rest)
        var first: Substring = rest
        guard rest.isEmpty ? isExpected || text.contains(Self.prefix) : Self.takeName(&first) != nil else { return nil }
        var (start, line): (String.Index, Int) = (text.startIndex, 1)
        while !rest.isEmpty {
            line += text.utf8[start..<rest.startIndex].count { $0 == UInt8(ascii: "\n") }
            start = rest.startIndex
            guard let name = Self.takeName(&rest) else { throw ConfigurationError("line \(line) is not of the form NAME=value") }
            guard let (value, isExpanded) = Self.takeValue(&rest) else { throw ConfigurationError("line \(line) lacks its closing quote") }
            if ["Environment", "EnvironmentFile", "ExecStart"].contains(name) {
                throw ConfigurationError("line \(line) is that of a unit of systemd; name a file that has only the variables")
            }
            commandLines[name] = value.split(whereSeparator: \.isWhitespace).contains { $0.hasPrefix("-") } ? value : nil
            if name.hasPrefix(Self.prefix) {
                if isExpanded {
                    throw ConfigurationError("line \(line): only a shell knows the value of \(name); write it out in a copy of this file")
                }
                variables[name] = value
            } else if name.hasPrefix("AWS_") {
                if isExpanded { unknownBucketVariables.append(name) } else { bucketVariables[name] = value }
            }
            if rest.first == "#", name.hasPrefix(Self.prefix) || name.hasPrefix("AWS_") { commentedValues.append((name, line)) }
            Self.skipComments(&rest)
        }
    }

    private static func isBlank(_ character: Character) -> Bool { character == " " || character == "\t" }

    /// Also skips headings such as `[Member]`, as systemd does.
    private static func skipComments(_ rest: inout Substring) {
        rest = rest.drop(while: \.isWhitespace)
        while rest.first == "#" || rest.first == ";" || rest.first == "[" { rest = rest.drop { $0 != "\n" }.drop(while: \.isWhitespace) }
    }

    /// Also takes the equals sign.
    private static func takeName(_ rest: inout Substring) -> String? {
        if rest.hasPrefix("export ") || rest.hasPrefix("export\t") { rest = rest.dropFirst("export".count).drop(while: isBlank) }
        let name: Substring = rest.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
        rest = rest.dropFirst(name.count).drop(while: isBlank)
        guard !name.isEmpty, rest.popFirst() == "=" else { return nil }
        return String(name)
    }

    /// - Returns: the value, and whether a shell would put something else into it. Nil if a quote is not closed.
    private static func takeValue(_ rest: inout Substring) -> (text: String, isExpanded: Bool)? {
        var (value, blanks, isExpanded): (String, String, Bool) = ("", "", false)
        var quote: Character?
        while let character = rest.first, quote != nil || character != "\n" && (character != "#" || blanks.isEmpty) {
            rest.removeFirst()
            if quote == nil, isBlank(character) {
                blanks.append(character)
                continue
            }
            if !value.isEmpty { value += blanks }
            blanks = ""
            switch character {
            case _ where character == quote: quote = nil
            case _ where quote == "'": value.append(character)
            case "'" where quote == nil, "\"" where quote == nil: quote = character
            case "\\":
                guard let next = rest.popFirst(), next != "\n" else { continue }
                value += quote == nil || "\"\\$`".contains(next) ? String(next) : "\\" + String(next)
            default:
                if character == "$" || character == "`" { isExpanded = true }
                value.append(character)
            }
        }
        return quote == nil ? (value, isExpanded) : nil
    }
}

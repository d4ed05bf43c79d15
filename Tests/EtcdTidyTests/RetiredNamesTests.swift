// Checks that names and words which the project has replaced by standard terms are not used again.

import Foundation
import Testing

@Suite("Retired names")
struct RetiredNamesTests {
    static let names = [
        "CompactReplica", "Dialling", "FrontDoor", "HarmlessFrames", "HeldWish", "MemberLoop", "MemberMoment", "MemberSurvey", "Octets",
        "OpeningLimit", "PeerDesk", "PeerDoor", "PeerLink", "PeerNews", "PlainErrorSink", "QuietHours", "ReplySink", "SurroundingDefaults",
        "heldBytes", "keepRoom",
    ]

    /// Refused both as separate words and as parts of names.
    static let words = ["lane", "errand", "chore", "turnstile"]

    static let pattern: String = {
        let capitals = words.map(\.capitalized).joined(separator: "|")
        let retired = names.joined(separator: "|"), all = words.joined(separator: "|")
        return #"\b(\#(retired))\b|(?<![A-Za-z])(\#(all)|\#(capitals))s?(?![a-z])|(?<=[a-z0-9])(\#(capitals))s?(?![a-z])|[Qq]uiet hours"#
    }()

    static let kinds: Set<String> = ["c", "h", "md", "py", "sh", "swift", "yaml", "yml"]

    static func retired(_ text: String, _ expression: NSRegularExpression) -> [String] {
        expression.matches(in: text, range: NSRange(text.startIndex..., in: text)).compactMap { match in
            guard let range = Range(match.range, in: text) else { return nil }
            let line = text[..<range.lowerBound].count { $0 == "\n" } + 1
            return deprecatedLines(text).contains(line) ? nil : "\(line): \(text[range])"
        }
    }

    /// The numbers of the lines in deprecated declarations, which keep retired names for the libraries' users.
    static func deprecatedLines(_ text: String) -> Set<Int> {
        var numbers: Set<Int> = []
        var depth: Int?
        for (number, line) in zip(1..., text.split(separator: "\n", omittingEmptySubsequences: false)) {
            let code = line.drop { $0 == " " }
            guard let before = depth ?? (code.hasPrefix("@available(*, deprecated") ? 0 : nil) else { continue }
            numbers.insert(number)
            let after = before + code.count { "({".contains($0) } - code.count { ")}".contains($0) }
            depth = after > 0 || code.hasPrefix("@") ? after : nil
        }
        return numbers
    }

    @Test("only deprecated declarations may have retired names")
    func deprecated() throws {
        let text = """
            @available(*, deprecated)
            protocol Octets {
                var lane: Int { get }
            }
            var lane = 1
            @available(*, deprecated, renamed: "Job")
            typealias Chore = Job
            var chore = 2
            """
        #expect(Self.retired(text, try NSRegularExpression(pattern: Self.pattern)) == ["5: lane", "8: chore"])
    }

    @Test("retired words are found alone and in names, and not in other words")
    func parts() throws {
        let expression = try NSRegularExpression(pattern: Self.pattern)
        let text = "a lane, runChore(), laneThread\nTwo errands; planes, deplaned, Delaney"
        #expect(Self.retired(text, expression) == ["1: lane", "1: Chore", "1: lane", "2: errands"])
    }

    @Test("no file contains a retired name")
    func absence() throws {
        let expression = try NSRegularExpression(pattern: Self.pattern)
        var count = 0
        for folder in ["Benchmarks", "Documentation", "Examples", "Fuzz", "Sources", "Tests", "container", "dev"] {
            let top = LayeringTests.root.appendingPathComponent(folder)
            let files = FileManager.default.enumerator(atPath: top.path)
            while let path = files?.nextObject() as? String {
                let file = top.appendingPathComponent(path)
                guard Self.kinds.contains(file.pathExtension), !path.contains("/Generated/"), !path.hasPrefix("EtcdTidyTests/"),
                    let text = try? String(contentsOf: file, encoding: .utf8)
                else { continue }
                count += 1
                for found in Self.retired(text, expression) { Issue.record("\(folder)/\(path):\(found)") }
            }
        }
        #expect(count > 500)
    }
}

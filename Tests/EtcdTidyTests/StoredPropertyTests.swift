// Finds types that hold so much that nobody finds anything in them.

import Foundation
import Testing

@Suite("Stored properties")
struct StoredPropertyTests {
    /// A declared type and its stored properties, found by the indentation that the formatter gives them.
    private struct TypeDeclaration {
        let name: Substring
        let comment: String
        var properties = 0
    }

    private static let modifiers: Set<Substring> = [
        "package", "public", "private", "fileprivate", "final", "lazy", "weak", "unowned", "nonisolated", "private(set)",
        "package(set)", "internal(set)", "fileprivate(set)",
    ]

    /// The words of a line after its modifiers.
    private static func words(_ line: Substring) -> ArraySlice<Substring> {
        line.split(separator: " ").drop { modifiers.contains($0) || $0.hasPrefix("@") }
    }

    private static func isStoredProperty(_ line: Substring) -> Bool {
        guard let keyword = words(line).first, keyword == "let" || keyword == "var" else { return false }
        guard let brace = line.firstIndex(of: "{") else { return true }
        // The value or an observer of a stored property may have braces; the body of a computed one follows no "=".
        return line[..<brace].contains("=") || line.contains("{ didSet")
    }

    /// The comment that ends before line `number`.
    private static func comment(before number: Int, _ lines: [Substring]) -> String {
        let comment = lines[..<number].reversed().prefix { $0.drop { $0 == " " }.hasPrefix("///") }
        return comment.reversed().map { $0.drop { $0 == " " || $0 == "/" } }.joined(separator: " ")
    }

    private static func types(_ lines: [Substring]) -> [TypeDeclaration] {
        var types: [TypeDeclaration] = []
        /// The types that contain the current line, by their indentation.
        var open: [Int: TypeDeclaration] = [:]
        for (number, line) in lines.enumerated() {
            let indentation = line.prefix { $0 == " " }.count
            let words = words(line)
            if let keyword = words.first, ["struct", "class", "actor"].contains(keyword), words.count > 1, !line.hasSuffix("}") {
                let name = words[words.startIndex + 1].prefix { $0.isLetter || $0.isNumber }
                open[indentation] = TypeDeclaration(name: name, comment: comment(before: number, lines))
            } else if line.dropFirst(indentation) == "}" {
                if let type = open.removeValue(forKey: indentation) { types.append(type) }
            } else if isStoredProperty(line) {
                open[indentation - 4]?.properties += 1
            }
        }
        return types
    }

    @Test("stored properties are told from computed and static ones, and from variables")
    func recognition() {
        let text = """
            /// A pair.
            package struct Pair {
                static let zero = Pair()
                package let left: Int
                private(set) var right = 0 {
                    didSet { print(right) }
                }
                var isEmpty: Bool { left == 0 }
                func sum() -> Int {
                    let sum = left + right
                    return sum
                }
                final class Inner {
                    var value = [1].map { $0 }
                }
            }
            """
        let types = Self.types(text.split(separator: "\n", omittingEmptySubsequences: false))
        #expect(types.map(\.name) == ["Inner", "Pair"])
        #expect(types.map(\.properties) == [1, 2])
        #expect(types.map(\.comment) == ["", "A pair."])
    }

    @Test("a type with more than 15 stored properties says why")
    func reasons() throws {
        for source in try LayeringTests.sources() where !source.isGenerated {
            for type in Self.types(source.lines) where type.properties > 15 {
                #expect(
                    type.comment.contains("more than 15 properties because"),
                    "\(source.path): \(type.name) has \(type.properties)")
            }
        }
    }
}

// Checks the project's documents: links lead to files and headings that exist, files named in the text exist, and readers of
// README.md find every page.

import Foundation
import Testing

/// A document in Markdown.
struct Document {
    /// Relative to the root of the repository.
    let path: String
    /// The targets of its links, without addresses on the web.
    let links: [String]
    /// The headings, as links refer to them.
    let anchors: Set<String>
    /// The texts between backticks.
    let codeSpans: [String]

    init(path: String, text: String) {
        self.path = path
        // Code blocks contain neither links nor headings.
        let prose = text.replacing(/(?ms)^ *```.*?^ *```$/, with: "")
        codeSpans = prose.matches(of: /`([^`\n]+)`/).map { String($0.1) }
        links = prose.replacing(/`[^`\n]+`/, with: "").matches(of: /\]\(([^)\s]+)\)/).map { String($0.1) }
            .filter { !$0.contains(":") }
        var seen: [String: Int] = [:]
        anchors = Set(
            prose.matches(of: /(?m)^#+ (.+)$/).map { match in
                let name = Self.anchor(String(match.1)), count = seen[name, default: 0]
                seen[name] = count + 1
                return count == 0 ? name : "\(name)-\(count)"
            })
    }

    /// The name that GitHub gives to a heading: in small letters, with hyphens for spaces and without other punctuation.
    private static func anchor(_ heading: String) -> String {
        let text = heading.replacing(/\[(.*?)\]\(.*?\)/) { String($0.1) }.lowercased()
        return String(text.filter { $0.isLetter || $0.isNumber || "-_ ".contains($0) }.map { $0 == " " ? "-" : $0 })
    }

    /// The path that a link leads to, and the heading in that document.
    func target(_ link: String) -> (path: String, anchor: String?) {
        let parts = link.split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        if parts[0].isEmpty { return (path, parts[1]) }
        let folder = path.split(separator: "/").dropLast().map(String.init)
        let steps = parts[0].split(separator: "/").reduce(into: folder) { steps, step in
            if step == ".." { _ = steps.popLast() } else if step != "." { steps.append(String(step)) }
        }
        return (steps.joined(separator: "/"), parts.count > 1 ? parts[1] : nil)
    }
}

@Suite("Documents")
struct DocumentTests {
    static let folders = ["Benchmarks", "Documentation", "Examples", "Fuzz", "Protos", "Sources", "Tests", "container", "dev"]

    /// All files of the project, relative to its root.
    private static let files: Set<String> = {
        let top = (try? FileManager.default.contentsOfDirectory(atPath: LayeringTests.root.path)) ?? []
        return folders.reduce(into: Set(top)) { files, folder in
            let names = FileManager.default.enumerator(atPath: LayeringTests.root.appendingPathComponent(folder).path)
            while let name = names?.nextObject() as? String { files.insert("\(folder)/\(name)") }
        }
    }()

    private static func documents() throws -> [Document] {
        try files.filter { $0.hasSuffix(".md") }.sorted().map { path in
            Document(path: path, text: try String(contentsOf: LayeringTests.root.appendingPathComponent(path), encoding: .utf8))
        }
    }

    @Test("links, headings and code are found in a document")
    func parsing() {
        let text = """
            # The `first` heading
            See [there](../a/b.md#c-d), `x.swift`, [here](#the-first-heading) and [elsewhere](https://etcd.io/x.md).
            ```
            # no heading, [no link](nowhere.md)
            ```
            ## What, again?
            ## What, again?
            """
        let document = Document(path: "Documentation/X.md", text: text)
        #expect(document.links == ["../a/b.md#c-d", "#the-first-heading"])
        #expect(document.anchors == ["the-first-heading", "what-again", "what-again-1"])
        #expect(document.codeSpans == ["first", "x.swift"])
        #expect(document.target("../a/b.md#c-d") == ("a/b.md", "c-d"))
        #expect(document.target("#here") == ("Documentation/X.md", "here"))
        #expect(document.target("Y.md") == ("Documentation/Y.md", nil))
    }

    @Test("links lead to files and headings that exist")
    func links() throws {
        let documents = try Self.documents()
        let anchors = Dictionary(uniqueKeysWithValues: documents.map { ($0.path, $0.anchors) })
        var count = 0
        for document in documents {
            for link in document.links {
                count += 1
                let (path, anchor) = document.target(link)
                let leadsSomewhere = Self.files.contains(path) && (anchor.map { anchors[path]?.contains($0) == true } ?? true)
                #expect(leadsSomewhere, "\(document.path): \(link)")
            }
        }
        #expect(count > 30)
    }

    @Test("files and folders that documents name exist")
    func names() throws {
        let names = Set(Self.files.map { String($0.split(separator: "/").last ?? "") })
        for document in try Self.documents() {
            for text in document.codeSpans where text.wholeMatch(of: /[\w+.\/-]+/) != nil {
                let isPath = Self.folders.contains { text.hasPrefix($0 + "/") }
                let path = text.hasSuffix("/") ? String(text.dropLast()) : text
                let exists = isPath ? Self.files.contains(path) : !text.hasSuffix(".swift") || names.contains(text)
                #expect(exists, "\(document.path): \(text)")
            }
        }
    }

    /// The words of a diary in a page: dates of runs, goals, and numbers of issues. Code and the targets of links may have such texts.
    private static func diary(_ text: String) throws -> [String] {
        let months = "January|February|March|April|May|June|July|August|September|October|November|December"
        let patterns = [
            #"\b(\d\d? (\#(months))|(\#(months)) \d+|20\d\d-\d\d-\d\d)\b"#, #"\b[Ww]anted( is\b| are\b|:)"#, #"\b[Ii]ssues? #?\d+"#,
            #"(?<![\w/])#\d+\b"#,
        ]
        let prose = text.replacing(/(?ms)^ *```.*?^ *```$/, with: "").replacing(/`[^`\n]+`|\]\([^)\s]+\)/, with: "")
        let expression = try NSRegularExpression(pattern: patterns.joined(separator: "|"))
        return expression.matches(in: prose, range: NSRange(prose.startIndex..., in: prose)).compactMap { match in
            Range(match.range, in: prose).map { String(prose[$0]) }
        }
    }

    @Test("no page keeps a diary")
    func diaries() throws {
        let sample = "On 3 May, in June 2026, wanted is 2 (issue 7, #8). But `2026-12-17`, [a](b.md#1) and etcd-io/etcd#22 may stay."
        #expect(try Self.diary(sample) == ["3 May", "June 2026", "wanted is", "issue 7", "#8"])
        for path in Self.files.sorted() where path.hasSuffix(".md") {
            let found = try Self.diary(String(contentsOf: LayeringTests.root.appendingPathComponent(path), encoding: .utf8))
            #expect(found.isEmpty, "\(path): \(found)")
        }
    }

    @Test("links lead from README.md to every page in Documentation")
    func reachability() throws {
        let documents = Dictionary(uniqueKeysWithValues: try Self.documents().map { ($0.path, $0) })
        var reached: Set<String> = []
        var next = ["README.md"]
        while let path = next.popLast() {
            guard reached.insert(path).inserted, let document = documents[path] else { continue }
            next += document.links.map { document.target($0).path }
        }
        let missed = documents.keys.filter { $0.hasPrefix("Documentation/") && !reached.contains($0) }
        #expect(missed == [])
    }
}

// Checks the boundaries between modules: which imports are allowed, what deterministic modules must not use, and how long files
// may be.

import Foundation
import Testing

/// The modules that `Package.swift` declares.
struct Manifest {
    struct Module {
        let name: String
        let folder: String
        /// The modules that it may import: the project's, and those of other packages.
        let imports: [String]
        /// Those of them that it has only with the trait `TLS`.
        var importsForTLS: [String] = []
    }

    /// In the order of `Package.swift`: a module may depend only on earlier ones.
    var modules: [Module] = []

    init(_ text: String) {
        // `let nioCore: Target.Dependency = .product(name: "NIOCore", …)`
        var products: [String: String] = [:]
        for line in text.split(separator: "\n") where line.hasPrefix("let ") && line.contains(": Target.Dependency = ") {
            products[String(line.dropFirst(4).prefix { $0 != ":" })] = Self.strings(line).first
        }
        let list = text.components(separatedBy: "\nlet modules: [Target] = [").last?.components(separatedBy: "\n]").first ?? ""
        // Joins each call into one line.
        let calls = list.replacingOccurrences(of: "\n        ", with: " ").replacingOccurrences(of: "\n    )", with: ")")
        for call in calls.components(separatedBy: "\n    ") {
            guard let parenthesis = call.firstIndex(of: "(") else { continue }
            let parts = call[parenthesis...].split(separator: "[", maxSplits: 1)
            let names = Self.strings(parts[0])
            switch call[..<parenthesis] {
            case "module", "program":
                let words = parts[1].split { !$0.isLetter && !$0.isNumber }.map(String.init)
                let forTLS = words.filter { $0.hasSuffix("IfTLS") }.compactMap { products[$0] }
                modules.append(Module(name: names[0], folder: names[1], imports: words.map { products[$0] ?? $0 }, importsForTLS: forTLS))
            case "cModule", "cLibrary": modules.append(Module(name: names[0], folder: "CLibraries", imports: []))
            default: continue
            }
        }
    }

    private static func strings(_ text: some StringProtocol) -> [String] {
        text.split(separator: "\"", omittingEmptySubsequences: false).enumerated().filter { $0.offset % 2 == 1 }
            .map { String($0.element) }
    }
}

@Suite("Layering")
struct LayeringTests {
    /// System modules, with the modules of the project that may import them. "Glibc" also stands for Musl and Darwin.
    static let systemModules = [
        "Dispatch": """
        EtcdCertificates EtcdGRPCProxy EtcdHostLookup EtcdProgram EtcdProgramsMain EtcdServer EtcdServerLog EtcdTraceExport Etcdctl
        EtcdListener EtcdThreads EtcdAccessLog Etcdutl EtcdCommandLineKit
        """,
        "Foundation": """
        EtcdCertificates EtcdClient EtcdMessages
        """,
        "FoundationEssentials": """
        EtcdClient EtcdCredentials EtcdGRPCProxy EtcdMessages EtcdProgram EtcdServer EtcdServerLog EtcdCertificates
        EtcdTransportSecurity Etcdctl EtcdThreads EtcdBackupThread EtcdKubernetes
        """,
        "Glibc": """
        EtcdBase EtcdCommandLineKit EtcdCredentials EtcdFileIO EtcdGRPCClient EtcdGRPCProxy
        EtcdGoCompatibility EtcdHostLookup EtcdPeerTransport EtcdProfiling EtcdProgram EtcdProgramsMain EtcdServer
        EtcdServerConfiguration EtcdServerLog EtcdTCPGateway EtcdThreads EtcdTransportSecurity Etcdctl EtcdctlMain
        Etcdutl EtcdutlMain EtcdListener EtcdCertificates EtcdHTTPClient
        """,
        "Synchronization": """
        EtcdCertificates EtcdBBolt EtcdClient EtcdFileIO EtcdGRPCClient EtcdGRPCProxy EtcdHTTP2 EtcdHostLookup EtcdMVCC
        EtcdProfiling EtcdProgram EtcdReplica EtcdServer EtcdServerLog EtcdTCPGateway EtcdTraceExport EtcdTracing Etcdctl EtcdListener
        EtcdCommandLineKit EtcdBackupThread EtcdAccessLog Etcdutl EtcdMemberTasks EtcdBackup EtcdS3 EtcdBackupWriter
        """,
    ].mapValues { Set($0.split { $0.isWhitespace }.map(String.init)) }

    /// Deterministic modules: they must not use clocks, threads, tasks, unseeded randomness or the terminal.
    static let pureFolders: Set<String> = ["Storage", "Consensus", "Member"]
    static let pureModules: Set<String> = [
        "EtcdBase", "EtcdWireFormat", "EtcdMetrics", "EtcdTracing", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdAdmission",
    ]

    static let banned = [
        " Date(", "ContinuousClock", "SuspendingClock", "SystemRandomNumberGenerator", ".random(in:", "Task {", "Task(", "Task.",
        "DispatchQueue", "import Foundation", "import Dispatch", "print(", "fatalError(", "try!", "Thread",
    ]

    struct Source: Sendable {
        let folder: String
        let module: String
        /// Relative to `Sources`.
        let path: String
        let lines: [Substring]

        var isGenerated: Bool { path.contains("/Generated/") }
        /// Whether the module is only for tests (the simulator, the scenarios and their support) and part of no program.
        var isForTests: Bool { folder == "Testing" }
        var hasInlinableMembers: Bool { lines.contains { $0.contains("@inlinable") } }
    }

    static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()

    static func manifest() throws -> Manifest {
        Manifest(try String(contentsOf: root.appendingPathComponent("Package.swift"), encoding: .utf8))
    }

    /// Read once for all tests.
    private static let loaded = Result { try load() }

    static func sources() throws -> [Source] { try loaded.get() }

    private static func load() throws -> [Source] {
        let top = root.appendingPathComponent("Sources")
        var found: [Source] = []
        let files = FileManager.default.enumerator(atPath: top.path)
        while let path = files?.nextObject() as? String {
            guard path.hasSuffix(".swift") else { continue }
            let parts = path.split(separator: "/", maxSplits: 2).map(String.init)
            let text = try String(contentsOf: top.appendingPathComponent(path), encoding: .utf8)
            let lines = text.split(separator: "\n", omittingEmptySubsequences: false)
            found.append(Source(folder: parts[0], module: parts[1], path: path, lines: lines))
        }
        return found
    }

    @Test("a module depends only on those above it in Package.swift")
    func order() throws {
        let modules = try Self.manifest().modules
        #expect(modules.count > 40)
        let names = Set(modules.map(\.name))
        var above: Set<String> = []
        for module in modules {
            for name in module.imports where names.contains(name) {
                #expect(above.contains(name), "\(module.name) → \(name)")
            }
            if !module.name.hasPrefix("Etcd"), !module.name.hasPrefix("CEtcd") { Issue.record("\(module.name) lacks its prefix") }
            above.insert(module.name)
        }
    }

    @Test("a module imports only what Package.swift names for it")
    func imports() throws {
        let sources = try Self.sources()
        #expect(!sources.isEmpty)
        let modules = Dictionary(uniqueKeysWithValues: try Self.manifest().modules.map { ($0.name, $0) })
        for source in sources {
            guard let module = modules[source.module], module.folder == source.folder else {
                Issue.record("\(source.path) belongs to no module")
                continue
            }
            for line in source.lines {
                let words = line.split(separator: " ").filter {
                    !["package", "internal", "public", "private", "fileprivate", "@preconcurrency", "@usableFromInline"].contains($0)
                }
                guard words.first == "import", words.count >= 2 else { continue }
                let name = String(words[words.count == 2 ? 1 : 2].split(separator: ".")[0])
                if source.isForTests, !name.contains("Etcd") { continue }
                let system = ["Musl": "Glibc", "Darwin": "Glibc"][name] ?? name
                #expect(
                    module.imports.contains(name) || Self.systemModules[system]?.contains(module.name) == true,
                    "\(source.path) imports \(name)")
            }
        }
    }

    /// A module and all that it depends on: the project's modules, and products of other packages.
    static func closure(of name: String, hasTLS: Bool = true) throws -> Set<String> {
        let modules = Dictionary(uniqueKeysWithValues: try manifest().modules.map { ($0.name, $0) })
        var found: Set<String> = [], rest = [name]
        while let next = rest.popLast() {
            guard found.insert(next).inserted, let module = modules[next] else { continue }
            rest += module.imports.filter { hasTLS || !module.importsForTLS.contains($0) }
        }
        return found
    }

    @Test("programs with the client library and without TLS build only these modules and products")
    func clientLibrary() throws {
        #expect(
            try Self.closure(of: "EtcdClient", hasTLS: false) == [
                "EtcdClient", "EtcdGRPCClient", "EtcdHostLookup", "EtcdMessages", "EtcdGoCompatibility", "EtcdWireFormat", "EtcdBase",
                "CEtcdChecksum", "SwiftProtobuf", "NIOCore", "NIOPosix", "Logging", "CoreMetrics", "Instrumentation", "Tracing",
            ])
    }

    @Test("programs with Raft alone build only these modules, and no other package")
    func raftLibrary() throws {
        #expect(
            try Self.closure(of: "EtcdRaft") == [
                "EtcdRaft", "EtcdRaftMessages", "EtcdGoCompatibility", "EtcdWireFormat", "EtcdBase", "CEtcdChecksum",
            ])
    }

    @Test("the client library needs no modules that Apple's platforms lack, and no C library")
    func applePlatforms() throws {
        let modules = try Self.closure(of: "EtcdClientServiceLifecycle")
        #expect(modules.contains("EtcdClient") && modules.filter { $0.hasPrefix("CEtcd") } == ["CEtcdChecksum"])
        for source in try Self.sources() where modules.contains(source.module) {
            for (number, line) in source.lines.enumerated() {
                guard let name = ["Glibc", "Musl", "FoundationEssentials"].first(where: { line.hasSuffix("import \($0)") }) else {
                    continue
                }
                let isConditional = number > 0 && source.lines[number - 1].hasSuffix("if canImport(\(name))")
                let next = source.lines[number...].prefix(5)
                let hasAlternative = next.contains { $0 == "#else" || $0.hasSuffix("canImport(Darwin)") }
                #expect(isConditional && hasAlternative, "\(source.path):\(number + 1)")
            }
        }
    }

    @Test("deterministic modules use no clock, thread, task, unseeded randomness or terminal")
    func purity() throws {
        for source in try Self.sources()
        where Self.pureFolders.contains(source.folder) || Self.pureModules.contains(source.module) {
            for (number, line) in source.lines.enumerated() {
                guard let code = line.split(separator: "//", maxSplits: 1, omittingEmptySubsequences: false).first else { continue }
                for word in Self.banned where code.contains(word) {
                    if word == ".random(in:" && code.contains("using:") { continue }
                    Issue.record("\(source.path):\(number + 1): \(word)")
                }
            }
        }
    }

    /// The clock measures durations for metrics, and `pause` runs on the thread of a job.
    @Test("the member keeps waiting requests as values, and not as closures")
    func continuations() throws {
        for source in try Self.sources() where source.module == "EtcdMember" {
            // Patterns are slow, so they see only the lines that can match.
            for (number, line) in source.lines.enumerated() where line.utf8.contains(where: "@>".utf8.contains) {
                let code = String(line).replacing(#/(clock|pause): (@escaping )?\(?(@Sendable )?\(\) -> \w+/#, with: "")
                let isStored = code.contains(#/^\s*(\w+ )*(let|var|case) [^={]*\) (throws\S* )?-> /#)
                if code.contains("@escaping") || isStored { Issue.record("\(source.path):\(number + 1)") }
            }
        }
    }

    /// The lines of the programs, without comments, that match outside of `owner`.
    private func matches<Output>(_ pattern: Regex<Output>, near words: [String], outside owner: String) throws -> [String] {
        try Self.sources().filter { !$0.isGenerated && !$0.path.contains(owner) }.flatMap { source in
            let texts = source.lines.filter { $0.utf8.contains(UInt8(ascii: "\"")) && !$0.drop { $0 == " " }.hasPrefix("//") }
            return texts.filter { words.contains(where: $0.contains) && $0.contains(pattern) }.map { "\(source.path): \($0)" }
        }
    }

    @Test("only EtcdDataDirectory names the file of a note")
    func notes() throws {
        let name =
            #/(member\)?/|member \+ "/|member, ")(standing|origin|gate|flags|joined|forced|corrupt|history)\b|vote-floor|read-failed/#
        #expect(try matches(name, near: ["member", "-f"], outside: "/EtcdDataDirectory/") == [])
    }

    @Test("only Remedy advises deleting a member's files")
    func deletions() throws {
        let advice =
            #/("|[;,.:] |or |and )([dD]elete|[rR]emove|[eE]mpty) ((its|the|their) data|it to|them when|\\\([^)]*([pP]ath|[dD]irectory|layout))/#
        #expect(try matches(advice, near: ["elete ", "emove ", "mpty "], outside: "/EtcdCondition/Remedy") == [])
    }

    @Test("only the simulator applies an entry that Raft has not delivered")
    func outOfTurn() throws {
        let callers = try Self.sources().filter { $0.lines.contains { $0.contains(".applyOutOfTurn(") } }
        #expect(callers.map(\.module) == ["EtcdSimulation"])
    }

    @Test("only the interfaces of the libraries are public")
    func publicInterfaces() throws {
        let interfaces = ["Client/", "Consensus/EtcdRaft/Library/", "Server/EtcdServer/Embedding/"]
        for source in try Self.sources() where !interfaces.contains(where: source.path.hasPrefix) && !source.hasInlinableMembers {
            for (number, line) in source.lines.enumerated() where line.drop(while: { $0 == " " }).hasPrefix("public ") {
                Issue.record("\(source.path):\(number + 1)")
            }
        }
    }

    /// Swift 6.3 inlines a `package` function in other modules only if its type is public. Each call of a generic function would
    /// otherwise be several times slower, because it is not specialised.
    @Test("types with members that other modules inline are public, and the members are not")
    func inlinableTypes() throws {
        for source in try Self.sources() where source.hasInlinableMembers {
            for (number, line) in source.lines.enumerated() {
                let code = line.drop { $0 == " " }
                if ["package struct ", "package enum ", "package final class "].contains(where: code.hasPrefix) {
                    Issue.record("\(source.path):\(number + 1): must be public")
                }
            }
        }
    }

    @Test("programs read their arguments from CEtcdArguments, because Swift's CommandLine can be empty")
    func commandLine() throws {
        for source in try Self.sources() where !source.isForTests {
            for (number, line) in source.lines.enumerated()
            where line.contains("CommandLine.") || line.contains("processInfo.arguments") {
                Issue.record("\(source.path):\(number + 1)")
            }
        }
    }

    @Test("a file has at most 700 lines, and begins with a comment")
    func fileLength() throws {
        for source in try Self.sources() where !source.isGenerated {
            #expect(source.lines.count <= 700, "\(source.path) has \(source.lines.count) lines")
            #expect(source.lines.first?.hasPrefix("//") == true, "\(source.path) does not say what it is")
        }
    }

    @Test("there are at most five @unchecked Sendable types, each with a SAFETY comment")
    func uncheckedSendable() throws {
        var count = 0
        for source in try Self.sources() where !source.isGenerated {
            for (number, line) in source.lines.enumerated() where line.contains("@unchecked Sendable {") {
                count += 1
                let before = source.lines[max(0, number - 12)..<number].joined(separator: "\n")
                #expect(before.contains("SAFETY"), "\(source.path):\(number + 1) does not prove its safety")
            }
        }
        #expect(count <= 5, "\(count) places")
    }
}

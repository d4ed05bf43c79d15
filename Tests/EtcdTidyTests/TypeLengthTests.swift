// A limit on files alone lets a type grow by extensions.

import Foundation
import Testing

@Suite("Lengths of types")
struct TypeLengthTests {
    static let linesMax = 700

    /// The types that are longer, each with a limit that leaves room for small changes. A new job goes into a new type,
    /// and not into a higher limit.
    static let exceptions = [
        "EtcdRaft.RaftNode": 1750, "EtcdClient.Client": 1650, "EtcdSimulation.World": 1600, "EtcdBackup.BackupDirectory": 1350,
        "EtcdStateMachine.StateMachine": 1200, "EtcdServer.MemberHost": 1150, "EtcdServerConfiguration.FlagTable": 1000,
        "EtcdServer.EtcdServer": 950, "EtcdMember.Member": 900, "EtcdMember.MemberServices": 900, "EtcdServer.MemberLog": 850,
        "EtcdReplica.Bootstrap": 850, "EtcdReplica.Replica": 850, "EtcdSimulation.Scripts": 850, "EtcdMember.MemberState": 800,
    ]

    /// The declaration of a type or one of its extensions, at the top level of a file.
    struct Part {
        /// The module that has the part, and the name of the type.
        let type: String
        let path: String
        let lines: ArraySlice<Substring>
    }

    /// Relies on the formatter: a declaration at the top level ends with the next line that is only a brace.
    static func parts(of sources: [LayeringTests.Source]) -> [Part] {
        let declaration = /(?:[@\w]+ )*?(?:struct|class|enum|actor|extension) ([\w.]+)/
        return sources.filter { !$0.isGenerated }.flatMap { source in
            source.lines.enumerated().compactMap { number, line -> Part? in
                guard line.first?.isWhitespace == false, !line.hasSuffix("}"), !line.hasPrefix("import "),
                    let name = line.prefixMatch(of: declaration)?.1, let end = source.lines[number...].firstIndex(of: "}")
                else { return nil }
                return Part(type: "\(source.module).\(name)", path: source.path, lines: source.lines[number...end])
            }
        }
    }

    static func lengths(of sources: [LayeringTests.Source]) -> [String: Int] {
        Dictionary(parts(of: sources).map { ($0.type, $0.lines.count) }, uniquingKeysWith: +)
    }

    @Test("a type is counted with its extensions in all files of its module")
    func counting() {
        let texts = ["package final class A: B {\n    struct C {\n    }\n}\nextension A: D {}\nfunc e() {\n}", "// A.\nextension A {\n}"]
        let sources = texts.map { LayeringTests.Source(folder: "F", module: "M", path: "F/M/A.swift", lines: $0.split(separator: "\n")) }
        #expect(Self.lengths(of: sources) == ["M.A": 6])
    }

    @Test("a type has at most 700 lines with all its extensions, or is a listed exception")
    func limits() throws {
        let lengths = Self.lengths(of: try LayeringTests.sources())
        for (type, lines) in lengths {
            #expect(lines <= Self.exceptions[type] ?? Self.linesMax, "\(type) has \(lines) lines")
        }
        for type in Self.exceptions.keys {
            #expect(lengths[type] ?? 0 > Self.linesMax, "\(type) is no exception any more")
        }
    }
}

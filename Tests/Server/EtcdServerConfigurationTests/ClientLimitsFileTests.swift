import EtcdBase
import Testing

@testable import EtcdServerConfiguration

@Suite("File with limits for clients")
struct ClientLimitsFileTests {
    @Test("rules keep their order, and numbers can be names")
    func rules() throws {
        let text = """
            # Comments are allowed.
            - user: 42
              weight: 10
            - address: 10.0.1.*
              requests-per-second: 100
              megabytes-per-second: 5
              watches: 0
              leases: 3
              connections: 4
            """
        let rules = try ClientLimits(parsing: Array(text.utf8)).rules
        #expect(
            rules.count == 2 && rules[0].user == "42" && rules[0].weight == 10 && rules[0].address == "*"
                && rules[0].requestsPerSecond == nil)
        #expect(rules[1].address == "10.0.1.*" && rules[1].requestsPerSecond == 100 && rules[1].bytesPerSecond == 5_000_000)
        #expect(rules[1].watches == 0 && rules[1].leases == 3 && rules[1].connections == 4)
        #expect(try ClientLimits(parsing: []).rules.isEmpty)
    }

    @Test(
        "a mistake is named",
        arguments: [
            ("user: a", "the file must be a list of rules"), ("- a", "rule 1 must have keys and values"),
            ("- weight: 1\n- wieght: 2", "line 2: rule 2 has the unknown key \"wieght\""),
            ("- weight: 0", "line 1: weight of rule 1 must be a whole number from 1 to 1000"),
            ("- leases: many", "line 1: leases of rule 1 must be a whole number from 0 to 1000000000"),
            ("- leases: 1.000", "line 1: leases of rule 1 is ambiguous; write 1.000 without a point"),
            ("- user: “kube*”", "line 1: user of rule 1 has typographic quotes; write plain ones"),
            ("- user: []", "line 1: user of rule 1 must be a text or a list of texts"),
        ])
    func mistakes(text: String, sentence: String) {
        #expect(throws: ClientLimits.Problem(sentence: sentence)) { try ClientLimits(parsing: Array(text.utf8)) }
    }

    @Test(
        "networks, lists and other spellings match their clients, and no others",
        arguments: [
            ("10.8.0.0/14", "10.11.255.1", "10.12.0.1"), ("10.0.0.1, 10.0.0.2", "10.0.0.2", "10.0.0.3"),
            ("[10.1.*, '::1']", "::1", "::2"), ("FD00:0::/8", "fd12::1", "fe00::1"), ("0.0.0.0/0", "1.2.3.4", "::1"),
        ])
    func addresses(text: String, inside: String, outside: String) throws {
        let limits = try ClientLimits(parsing: Array("- user: 007\n  address: \(text)".utf8))
        #expect(limits.rule(for: CallerName(user: "007", address: inside)) != nil)
        #expect(limits.rule(for: CallerName(user: "007", address: outside)) == nil)
    }

    @Test(
        "text that would go unread and rules that match nobody are refused with their line",
        arguments: [
            "- leases: 1\n  address: localhost", "- leases: 1\n  address: 10.0.0.1:2379", "- leases: 1\n  address: 10.0.300.*",
            "- leases: 1\n  leases: 9", " - user: x\n- leases: 1", "- user: x\n--- [{leases: 1}]", "- leases: 1\n- user: x",
            "- address: 10.0.0.0/8\n- address: 10.1.*",
        ])
    func unread(text: String) {
        let problem = #expect(throws: ClientLimits.Problem.self) { try ClientLimits(parsing: Array(text.utf8)) }
        #expect(problem?.sentence.hasPrefix("line 2: ") == true)
    }

    @Test("a file with a byte order mark is read like one without")
    func encodings() throws {
        let text = "\u{feff}- user: é\r\n- leases: 1\r\n---\r\n"
        let little = text.utf16.flatMap { [UInt8($0 & 0xff), UInt8($0 >> 8)] }
        let big = text.utf16.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xff)] }
        for content in [Array(text.utf8), little, big] { #expect(try ClientLimits(parsing: content).rules.map(\.user) == ["é", "*"]) }
    }

    @Test("a member does not start with a file that is missing or invalid")
    func start() throws {
        let flag = "--client-limits=l.yaml"
        #expect(try run([flag], file: "- weight: 7").configuration.requests.clientLimits.rules.map(\.weight) == [7])
        #expect(try fail([flag]).message == "--client-limits=l.yaml cannot be used: open l.yaml: no such file or directory")
        let invalid = try fail([flag], file: "- weight: 0")
        #expect(invalid.message == "--client-limits=l.yaml cannot be used: line 1: weight of rule 1 must be a whole number from 1 to 1000")
        #expect(invalid.exitCode == 1)
    }
}

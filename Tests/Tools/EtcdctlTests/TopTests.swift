// The tables of `etcdctl top`.

import EtcdMessages
import Foundation
import SwiftProtobuf
import Testing

@testable import Etcdctl

@Suite struct TopTests {
    @Test("the entries of a queue are added, also after a restart, and a new member adds no rate")
    func queues() {
        func response(_ seconds: UInt64, _ refusals: [UInt64]) -> Swiftetcd_QueueUsageResponse {
            .with { response in
                response.clockNanoseconds = seconds * 1_000_000_000
                response.queues = refusals.map { count in .with { ($0.name, $0.refusals) = ("log", count) } }
            }
        }
        let rates = QueueRates.all(
            before: ["a": response(1, [10, 1]), "b": response(5, [90])],
            after: ["a": response(3, [14, 3]), "b": response(7, [8]), "c": response(9, [100])])
        #expect(rates.map(\.refusals) == [7] && rates.map(\.refusalsTotal) == [125])
    }

    private func clients(_ seconds: UInt64, _ requests: [String: UInt64]) -> Swiftetcd_ClientUsageResponse {
        .with {
            $0.countedNanoseconds = seconds * 1_000_000_000
            $0.clients = requests.map { address, requests in
                .with {
                    ($0.address, $0.requests, $0.calls, $0.handlingNanoseconds) = (address, requests, requests, requests * 3_000_000)
                    ($0.slowestMethod, $0.slowestNanoseconds) = ("Put", requests * 1_000_000)
                    $0.watchers = 2
                }
            }
        }
    }

    @Test("rates come from two samples, and are added for all members")
    func clientRates() throws {
        let before = ["m1": clients(10, ["a": 100]), "m2": clients(10, [:])]
        let after = ["m1": clients(12, ["a": 140]), "m2": clients(12, ["a": 20, "b": 1])]
        let rates = ClientRates.all(before: before, after: after).sorted { $0.name.address < $1.name.address }
        #expect(rates.map(\.requests) == [30, 0.5] && rates.map(\.watchers) == [4, 2])
        #expect(rates[0].meanSeconds == 0.003 && rates[0].slowestSeconds == 0.14)
    }

    @Test("the processor time of a client is the sum of its two entries, each over its own time")
    func processorTime() {
        func response(_ seconds: UInt64, member: UInt64, loops: UInt64) -> [String: Swiftetcd_ClientUsageResponse] {
            var response = clients(seconds, ["a": 10 * seconds])
            response.processorCountedNanoseconds = 2 * response.countedNanoseconds
            response.clients[0].processorNanoseconds = loops * 1_000_000
            response.clients.insert(.with { ($0.address, $0.processorNanoseconds) = ("a", member * 1_000_000) }, at: 0)
            return ["m1": response]
        }
        let rates = ClientRates.all(before: response(10, member: 3000, loops: 100), after: response(12, member: 4000, loops: 600))
        #expect(rates.map(\.processorSeconds) == [0.5] && rates.map(\.requests) == [10])
        #expect(UsageTable.clients(rates).rows[0][3] == "50.0" && rates[0].json.contains("\"cpu_percent\":50.0,"))
    }

    @Test("a member that has begun to count anew, and a client that it had forgotten, count from the beginning")
    func restart() {
        let rates = ClientRates.all(before: ["m1": clients(60, ["a": 1000])], after: ["m1": clients(2, ["a": 10])])
        #expect(rates.map(\.requests) == [5])
        let forgotten = ClientRates.all(before: ["m1": clients(60, ["a": 1000])], after: ["m1": clients(62, ["a": 10])])
        #expect(forgotten.map(\.requests) == [5])
    }

    @Test("a client or prefix that moves up into the busiest thousand does not show all its requests as new ones")
    func truncated() {
        let many = Dictionary(uniqueKeysWithValues: (0..<1000).map { ("c\($0)", UInt64(600)) })
        let rates = ClientRates.all(
            before: ["m1": clients(600, many)], after: ["m1": clients(602, ["new": 602, "c1": 300, "flood": 2600])])
        #expect(rates.sorted { $0.name.address < $1.name.address }.map(\.requests) == [0, 1000, 1])
        func prefixes(_ seconds: UInt64, _ puts: [String: UInt64]) -> [String: Swiftetcd_PrefixUsageResponse] {
            let usages = puts.map { name, puts in Swiftetcd_PrefixUsage.with { ($0.prefix, $0.puts) = (Data(name.utf8), puts) } }
            return ["m1": .with { ($0.countedNanoseconds, $0.prefixes) = (seconds * 1_000_000_000, usages) }]
        }
        #expect(PrefixRates.all(before: prefixes(600, many), after: prefixes(602, ["new": 602])).map(\.puts) == [1])
    }

    @Test("the keys of a prefix are those of one member, its requests those of all")
    func prefixRates() throws {
        func response(_ seconds: UInt64, keys: UInt64, puts: UInt64) -> Swiftetcd_PrefixUsageResponse {
            .with {
                $0.countedNanoseconds = seconds * 1_000_000_000
                $0.prefixes = [
                    .with { ($0.prefix, $0.keys, $0.storedBytes, $0.watchers) = (Data("a/".utf8), keys, keys * 100, 1) },
                    .with { ($0.prefix, $0.puts) = (Data("a/".utf8), puts) },
                    .with { ($0.prefix, $0.reads) = (Data("b/".utf8), puts) },
                ]
            }
        }
        let rates = PrefixRates.all(
            before: ["m1": response(1, keys: 5, puts: 10), "m2": response(1, keys: 5, puts: 0)],
            after: ["m1": response(2, keys: 7, puts: 14), "m2": response(2, keys: 6, puts: 2)]
        ).sorted { $0.puts > $1.puts }
        #expect(rates.map(\.keys) == [7, nil] && rates.map(\.storedBytes) == [700, nil] && rates.map(\.watchers) == [2, 0])
        #expect(rates.map(\.puts) == [6, 0] && rates.map(\.reads) == [0, 6])
        #expect(
            UsageTable.prefixes(rates).lines() == [
                "KEYS   SIZE  PUTS/S  DELETES/S  READS/S  WATCHES  HISTORY  PREFIX",
                "   7  700 B     6.0          0        0        2        -  a/",
                "   -      -       0          0      6.0        0        -  b/",
            ])
        let json = try JSONSerialization.jsonObject(with: Data(rates[1].json.utf8)) as? [String: Any]
        #expect(json?["prefix"] as? String == "b/" && json?["keys"] is NSNull && json?["reads_per_second"] as? Double == 6)
    }

    @Test("control characters in names do not reach the terminal")
    func controlCharacters() {
        let row = PrefixRates(prefix: Array("a\u{1B}[2J/".utf8))
        #expect(UsageTable.prefixes([row]).lines()[1].hasSuffix("  \"a\\x1b[2J/\""))
        let notes = TopText.lines(UsageTable.prefixes([]), isFramed: false, [("m\u{1B}", "\u{9B}")], responses: 1, nil)
        #expect(notes.last == #"Not included: "m\x1b" ("\u009b")"#)
    }

    @Test("prefixes that are not text can be told apart")
    func binaryPrefixes() {
        let row = PrefixRates(prefix: [0xfe, 0x2f])
        #expect(UsageTable.prefixes([row]).rows[0].last == #""\xfe/""# && row.json.hasPrefix(#"{"prefix":"\\xfe/","#))
    }

    @Test("members are asked again during a long interval, before they stop counting")
    func longInterval() async throws {
        var questions = 0
        try await TopCommand.sleep(for: .milliseconds(5), longest: .milliseconds(2)) { questions += 1 }
        #expect(questions == 2)
    }

    @Test("in a terminal, the lines fit, and members without an answer are named")
    func terminal() {
        let rows = (0..<100).map { PrefixRates(prefix: Array("prefix \($0)/".utf8)) }
        let lines = TopText.lines(
            UsageTable.prefixes(rows), isFramed: false, [("m3", "no connection")], responses: 2, (rows: 10, columns: 50))
        #expect(lines.count == 9 && lines.allSatisfy { $0.count <= 50 })
        #expect(lines[0] == "2 of 3 members, 100 rows" && lines[1] == "Not included: m3 (no connection)")
        #expect(TopText.lines(UsageTable.prefixes(rows), isFramed: false, [], responses: 3, nil).count == 101)
    }
}

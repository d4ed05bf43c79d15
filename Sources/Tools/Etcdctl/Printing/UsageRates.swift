// The tables of `etcdctl top`: rates from two samples of the members' counts.

import EtcdBase
import EtcdGoCompatibility
package import EtcdMessages
import EtcdServerLog
import FoundationEssentials
import SwiftProtobuf

/// What one client has used in the time between two samples.
package struct ClientRates: Sendable, Equatable {
    package struct Name: Sendable, Hashable {
        package let user: String
        package let address: String
    }

    package let name: Name
    // Per second.
    package var requests = 0.0
    package var receivedBytes = 0.0
    package var sentBytes = 0.0
    package var processorSeconds = 0.0
    package var watchers: UInt64 = 0
    /// The mean duration of calls with one response, in seconds; nil if there were none.
    package var meanSeconds: Double?
    /// The slowest call since the members began to count.
    package var slowestMethod = ""
    package var slowestSeconds = 0.0

    /// - Parameters: the last two responses of each member, by its ID.
    package static func all(
        before: [String: Swiftetcd_ClientUsageResponse], after: [String: Swiftetcd_ClientUsageResponse]
    ) -> [ClientRates] {
        var all: [Name: (rates: ClientRates, calls: UInt64, nanoseconds: UInt64)] = [:]
        for (member, response) in after {
            let ofMessages = SampleInterval(before[member]?.countedNanoseconds, response.countedNanoseconds)
            let ofProcessor = SampleInterval(before[member]?.processorCountedNanoseconds, response.processorCountedNanoseconds)
            // A client may occur twice: one entry has only processor time, and the other one has its requests.
            let earlier = Dictionary(grouping: before[member]?.clients ?? [], by: Name.init)
            let least = Dictionary(grouping: before[member]?.clients ?? [], by: \.hasMessages).compactMapValues(leastIfTruncated)
            for client in response.clients {
                var (name, interval) = (Name(client), client.hasMessages ? ofMessages : ofProcessor)
                interval.isTruncated = least[client.hasMessages] != nil
                let last = earlier[name]?.first { $0.hasMessages == client.hasMessages } ?? least[client.hasMessages]
                var (rates, calls, nanoseconds) = all[name] ?? (ClientRates(name: name), 0, 0)
                rates.requests += interval.rate(last?.requests, client.requests)
                rates.receivedBytes += interval.rate(last?.receivedBytes, client.receivedBytes)
                rates.sentBytes += interval.rate(last?.sentBytes, client.sentBytes)
                rates.processorSeconds += interval.rate(last?.processorNanoseconds, client.processorNanoseconds) / 1e9
                rates.watchers += client.watchers
                calls += interval.growth(last?.calls, client.calls)
                nanoseconds += interval.growth(last?.handlingNanoseconds, client.handlingNanoseconds)
                if client.slowestNanoseconds > UInt64(rates.slowestSeconds * 1e9) {
                    (rates.slowestMethod, rates.slowestSeconds) = (client.slowestMethod, Double(client.slowestNanoseconds) / 1e9)
                }
                all[name] = (rates, calls, nanoseconds)
            }
        }
        return all.values.map { entry in
            var rates = entry.rates
            if entry.calls > 0 { rates.meanSeconds = Double(entry.nanoseconds) / Double(entry.calls) / 1e9 }
            return rates
        }
    }
}

extension Swiftetcd_ClientUsage {
    fileprivate var hasMessages: Bool { requests + sentBytes + calls + watchers > 0 }
}

extension ClientRates.Name {
    fileprivate init(_ client: Swiftetcd_ClientUsage) { self.init(user: client.user, address: client.address) }
}

/// What the keys with one prefix need, and how they are used.
package struct PrefixRates: Sendable, Equatable {
    package let prefix: [UInt8]
    /// The number and the size of the keys in the store; nil if the prefix is not among the largest ones.
    package var keys: UInt64?
    package var storedBytes: UInt64?
    package var historyBytes: UInt64?
    // Per second.
    package var puts = 0.0
    package var deletes = 0.0
    package var reads = 0.0
    package var watchers: UInt64 = 0

    /// - Parameters: the last two responses of each member, by its ID.
    package static func all(
        before: [String: Swiftetcd_PrefixUsageResponse], after: [String: Swiftetcd_PrefixUsageResponse]
    ) -> [PrefixRates] {
        var all: [[UInt8]: PrefixRates] = [:]
        for (member, response) in after {
            var interval = SampleInterval(before[member]?.countedNanoseconds, response.countedNanoseconds)
            // A prefix may occur twice: one entry has its keys, the other one its requests.
            let counted = (before[member]?.prefixes ?? []).filter(\.hasRequests)
            let earlier = Dictionary(counted.map { (Array($0.prefix), $0) }) { first, _ in first }
            let least = leastIfTruncated(counted)
            interval.isTruncated = least != nil
            for usage in response.prefixes {
                let prefix = Array(usage.prefix)
                var rates = all[prefix] ?? PrefixRates(prefix: prefix)
                if usage.keys > 0 || usage.historyBytes > 0 {
                    // All members have the same keys, but some may lag.
                    rates.keys = max(rates.keys ?? 0, usage.keys)
                    rates.storedBytes = max(rates.storedBytes ?? 0, usage.storedBytes)
                    if usage.countsHistory { rates.historyBytes = max(rates.historyBytes ?? 0, usage.historyBytes) }
                }
                if usage.hasRequests {
                    let last = earlier[prefix] ?? least
                    rates.puts += interval.rate(last?.puts, usage.puts)
                    rates.deletes += interval.rate(last?.deletes, usage.deletes)
                    rates.reads += interval.rate(last?.reads, usage.reads)
                }
                rates.watchers += usage.watchers
                all[prefix] = rates
            }
        }
        return Array(all.values)
    }
}

extension Swiftetcd_PrefixUsage {
    fileprivate var hasRequests: Bool { puts + deletes + reads > 0 }
}

/// A member reports only its busiest clients or prefixes, in descending order. The last one stands for those that it has left out.
/// - Returns: nil if the member has left out none.
private func leastIfTruncated<Usage>(_ entries: [Usage]) -> Usage? { entries.count >= UsageFields.countMax ? entries.last : nil }

/// The time between two samples of one member.
private struct SampleInterval {
    private let seconds: Double
    /// Whether the member has begun to count anew after the first sample. The second one then has all requests since that time.
    private let isNew: Bool
    /// Whether the member had more clients or prefixes than it reports.
    var isTruncated = false

    init(_ before: UInt64?, _ after: UInt64) {
        isNew = before.map { $0 > after } ?? true
        seconds = Double(after - (isNew ? 0 : before ?? 0)) / 1e9
    }

    /// The difference between two counts. A count is lower than before if the member has forgotten the client or the prefix in the
    /// meantime. With very many of them, only one of its threads may have, and the difference is unknown.
    func growth(_ before: UInt64?, _ after: UInt64) -> UInt64 {
        guard let before, !isNew else { return after }
        if before <= after { return after - before }
        return isTruncated ? 0 : after
    }

    func rate(_ before: UInt64?, _ after: UInt64) -> Double { seconds > 0 ? Double(growth(before, after)) / seconds : 0 }
}

/// Columns of `etcdctl top`. The last one is aligned to the left and may be long.
package struct UsageTable: Sendable {
    package let header: [String]
    package let rows: [[String]]

    package static func clients(_ rates: [ClientRates]) -> UsageTable {
        UsageTable(
            header: ["REQ/S", "IN/S", "OUT/S", "%CPU", "WATCHES", "MEAN", "SLOWEST", "CALL", "CLIENT"],
            rows: rates.map { client in
                let name = (client.name.user.isEmpty ? "" : printable(client.name.user) + " ") + printable(client.name.address)
                return [
                    number(client.requests), size(client.receivedBytes), size(client.sentBytes), number(client.processorSeconds * 100),
                    "\(client.watchers)",
                    client.meanSeconds.map(duration) ?? "-", client.slowestMethod.isEmpty ? "-" : duration(client.slowestSeconds),
                    client.slowestMethod.isEmpty ? "-" : client.slowestMethod, name,
                ]
            })
    }

    package static func prefixes(_ rates: [PrefixRates]) -> UsageTable {
        UsageTable(
            header: ["KEYS", "SIZE", "PUTS/S", "DELETES/S", "READS/S", "WATCHES", "HISTORY", "PREFIX"],
            rows: rates.map { prefix in
                [
                    prefix.keys.map { "\($0)" } ?? "-", prefix.storedBytes.map { humanizedBytes($0) } ?? "-", number(prefix.puts),
                    number(prefix.deletes), number(prefix.reads), "\(prefix.watchers)",
                    prefix.historyBytes.map { humanizedBytes($0) } ?? "-",
                    prefix.prefix.isEmpty ? "(none)" : printable(prefix.prefix),
                ]
            })
    }

    /// The lines of the table, each at most `width` characters long.
    package func lines(width: Int = .max) -> [String] {
        let widths = header.indices.map { column in ([header] + rows).reduce(0) { max($0, $1[column].count) } }
        return ([header] + rows).map { row in
            let cells = row.indices.map { column in
                column == row.count - 1 ? row[column] : String(repeating: " ", count: widths[column] - row[column].count) + row[column]
            }
            return String(cells.joined(separator: "  ").prefix(width))
        }
    }

    /// One digit after the point for small numbers.
    static func number(_ value: Double) -> String {
        if value >= 100 { return "\(Int(min(value, 1e18).rounded()))" }
        let tenths = Int((value * 10).rounded())
        return tenths == 0 ? "0" : "\(tenths / 10).\(tenths % 10)"
    }

    private static func size(_ value: Double) -> String { value < 0.5 ? "0" : humanizedBytes(UInt64(value.rounded())) }

    static func duration(_ seconds: Double) -> String {
        if seconds >= 1 { return number(seconds) + "s" }
        if seconds >= 0.001 { return number(seconds * 1000) + "ms" }
        return number(seconds * 1_000_000) + "µs"
    }

    /// The text, quoted if it contains control characters, which could change the terminal.
    static func printable(_ text: String) -> String {
        let isPlain = text.unicodeScalars.allSatisfy { $0.value >= 0x20 && !(0x7f...0x9f).contains($0.value) }
        return isPlain ? text : text.quoted
    }

    private static func printable(_ bytes: [UInt8]) -> String { String(validating: bytes, as: UTF8.self).map(printable) ?? bytes.quoted }
}

extension ClientRates {
    package var json: String {
        "{\"user\":\(jsonText(name.user)),\"address\":\(jsonText(name.address)),\"requests_per_second\":\(rounded(requests)),"
            + "\"received_bytes_per_second\":\(rounded(receivedBytes)),\"sent_bytes_per_second\":\(rounded(sentBytes)),"
            + "\"cpu_percent\":\(rounded(processorSeconds * 100)),"
            + "\"watches\":\(watchers),\"mean_seconds\":\(meanSeconds.map { "\($0)" } ?? "null"),"
            + "\"slowest_method\":\(jsonText(slowestMethod)),\"slowest_seconds\":\(slowestSeconds)}"
    }
}

extension PrefixRates {
    package var json: String {
        "{\"prefix\":\(KeyText.json(Bytes(prefix))),\"keys\":\(keys.map { "\($0)" } ?? "null"),"
            + "\"bytes\":\(storedBytes.map { "\($0)" } ?? "null"),\"puts_per_second\":\(rounded(puts)),"
            + "\"deletes_per_second\":\(rounded(deletes)),\"reads_per_second\":\(rounded(reads)),\"watches\":\(watchers),"
            + "\"history_bytes\":\(historyBytes.map { "\($0)" } ?? "null")}"
    }
}

/// A rate with three digits after the point.
func rounded(_ value: Double) -> Double { (value * 1000).rounded() / 1000 }

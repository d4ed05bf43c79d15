// The busiest clients and key prefixes on the status page: rates from counts that only grow.

import EtcdBase
import EtcdClientListener
import EtcdMessages

/// What clients or prefixes have used since some moment.
struct UsageCounts: Sendable {
    var nanoseconds: UInt64 = 0
    /// The counts of each name, in the order of the columns on the page.
    var names: [String: [UInt64]] = [:]
}

/// What one client or the keys with one prefix use in a second.
struct UsageRates: Sendable, Equatable {
    let name: String
    /// In the order of the columns on the page.
    let values: [Double]
}

/// The part of the status page that only those may see who may read all keys.
struct StatusUsage: Sendable {
    /// Requests, and the bytes that the client has sent and received.
    var clients: [UsageRates] = []
    /// Writes and reads.
    var prefixes: [UsageRates] = []
}

/// Remembers earlier counts, because a rate needs two.
struct UsageSampler: Sendable {
    /// The shortest time over which a rate is computed. Several people may look at the page, so the last counts may be very new.
    private static let nanosecondsMin: UInt64 = 5_000_000_000
    static let namesMax = 5

    /// How much each column counts when the names are ordered.
    let weights: [Double]
    private var earlier = UsageCounts()
    private var newer = UsageCounts()

    init(weights: [Double]) { self.weights = weights }

    /// The names that were the busiest ones since an earlier call.
    mutating func busiest(_ counts: UsageCounts) -> [UsageRates] {
        // The member counts anew if nobody has looked at the page for a while.
        if counts.nanoseconds < newer.nanoseconds { (earlier, newer) = (UsageCounts(), UsageCounts()) }
        if counts.nanoseconds - newer.nanoseconds >= Self.nanosecondsMin { (earlier, newer) = (newer, counts) }
        let seconds = Double(counts.nanoseconds - earlier.nanoseconds) / 1e9
        guard seconds > 0 else { return [] }
        let all = counts.names.map { name, values in
            UsageRates(name: name, values: Self.growth(earlier.names[name], values).map { Double($0) / seconds })
        }
        let busy = all.map { (weight: weight($0), rates: $0) }.filter { $0.weight > 0 }
        let ordered = busy.sorted { $0.weight == $1.weight ? $0.rates.name < $1.rates.name : $0.weight > $1.weight }
        return ordered.prefix(Self.namesMax).map(\.rates)
    }

    private func weight(_ rates: UsageRates) -> Double { zip(rates.values, weights).reduce(0) { $0 + $1.0 * $1.1 } }

    /// A count is lower than before if the member has forgotten the name in the meantime.
    private static func growth(_ before: [UInt64]?, _ now: [UInt64]) -> [UInt64] {
        guard let before else { return now }
        return zip(before, now).map { $1 < $0 ? $1 : $1 - $0 }
    }
}

extension UsageCounts {
    /// - Parameter clients: a report about clients.
    init(clients report: UsageReport) {
        nanoseconds = report.countedNanoseconds
        for (client, usage) in report.clients {
            let name = client.user.map { "\($0) at \(client.address)" } ?? client.address
            names[name] = [usage.requests, usage.receivedBytes + usage.sentBytes]
        }
    }

    /// - Parameter prefixes: a report about prefixes.
    init(prefixes report: UsageReport) {
        nanoseconds = report.countedNanoseconds
        for (prefix, usage) in report.prefixes { names[prefix.description] = [usage.puts + usage.deletes, usage.reads] }
    }
}

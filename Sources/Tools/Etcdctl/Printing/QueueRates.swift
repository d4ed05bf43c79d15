// The table of `etcdctl top queues`.

import EtcdMessages

/// One queue, summed over the members.
struct QueueRates: Sendable, Equatable {
    let name: String
    var waiting: UInt64 = 0
    // Per second.
    var waitedSeconds = 0.0
    var refusals = 0.0
    // Since the members started.
    var waitedSecondsTotal = 0.0
    var refusalsTotal: UInt64 = 0
    var refusedClient: ClientRates.Name?

    /// - Parameters: the last two responses of each member, by its ID.
    static func all(before: [String: Swiftetcd_QueueUsageResponse], after: [String: Swiftetcd_QueueUsageResponse]) -> [QueueRates] {
        var all: [String: QueueRates] = [:]
        for (member, response) in after.sorted(by: { $0.key < $1.key }) {
            // A member that has responded for the first time has no rates yet.
            let last = before[member] ?? response
            let seconds = Double(response.clockNanoseconds - min(response.clockNanoseconds, last.clockNanoseconds)) / 1e9
            // A count is lower than before after a restart.
            func rate(_ old: Double, _ new: Double) -> Double { seconds > 0 ? (old <= new ? new - old : new) / seconds : 0 }
            // A queue may occur twice, always in the same order.
            var earlier = Dictionary(grouping: last.queues.reversed(), by: \.name)
            for queue in response.queues {
                let old = earlier[queue.name]?.popLast() ?? queue
                var rates = all[queue.name] ?? QueueRates(name: queue.name)
                rates.waiting &+= queue.waiting
                rates.waitedSeconds += rate(old.waitedSeconds, queue.waitedSeconds)
                rates.refusals += rate(Double(old.refusals), Double(queue.refusals))
                rates.waitedSecondsTotal += queue.waitedSeconds
                rates.refusalsTotal &+= queue.refusals
                if queue.refusals > 0, rates.refusedClient == nil || queue.refusals != old.refusals {
                    rates.refusedClient = ClientRates.Name(user: queue.lastRefusedUser, address: queue.lastRefusedAddress)
                }
                all[queue.name] = rates
            }
        }
        // The order of rows that `--sort` finds equal.
        return all.values.sorted { ($1.refusalsTotal, $1.waitedSecondsTotal, $0.name) < ($0.refusalsTotal, $0.waitedSecondsTotal, $1.name) }
    }

    var json: String {
        "{\"queue\":\(jsonText(name)),\"waiting\":\(waiting),\"waited_seconds_per_second\":\(rounded(waitedSeconds)),"
            + "\"refusals_per_second\":\(rounded(refusals)),\"waited_seconds\":\(waitedSecondsTotal),\"refusals\":\(refusalsTotal),"
            + "\"refused_user\":\(jsonText(refusedClient?.user ?? "")),\"refused_address\":\(jsonText(refusedClient?.address ?? ""))}"
    }
}

extension UsageTable {
    static func queues(_ rates: [QueueRates]) -> UsageTable {
        func time(_ seconds: Double) -> String { seconds > 0 ? duration(seconds) : "0" }
        return UsageTable(
            header: ["QUEUE", "WAITING", "WAITED/S", "REFUSED/S", "WAITED", "REFUSED", "LAST REFUSED"],
            rows: rates.map { queue in
                let client = queue.refusedClient.map { ($0.user.isEmpty ? "" : printable($0.user) + " ") + printable($0.address) }
                return [
                    printable(queue.name), "\(queue.waiting)", time(queue.waitedSeconds), number(queue.refusals),
                    time(queue.waitedSecondsTotal), "\(queue.refusalsTotal)", client ?? "-",
                ]
            })
    }
}

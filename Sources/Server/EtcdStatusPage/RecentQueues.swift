// The queues in which calls have lately waited or were refused.

package import EtcdAdmission

package struct RecentQueues: Sendable {
    /// The page shows the current period and the one before it.
    package static let periodSeconds: Int64 = 300
    /// Calls pass through some queues without any overload.
    private static let waitedSecondsMin = 0.001

    private var earlier = AdmissionCounts()
    private var newer = AdmissionCounts()
    private var current = AdmissionCounts()

    package init() {}

    package mutating func update(_ threads: [AdmissionCounts]) { current = threads.reduce(into: AdmissionCounts()) { $0.add($1) } }

    package mutating func endPeriod() { (earlier, newer) = (newer, current) }

    /// For each queue: how much waits, the seconds waited, and the refusals.
    var rows: [UsageRates] {
        Resource.allCases.compactMap { queue -> UsageRates? in
            let (row, before) = (current[queue], earlier[queue])
            let waited = max(0, row.waitedSeconds - before.waitedSeconds)
            let refusals = row.refusals - min(row.refusals, before.refusals)
            guard row.waiting > 0 || waited >= Self.waitedSecondsMin || refusals > 0 else { return nil }
            return UsageRates(name: queue.name, values: [Double(row.waiting), waited, Double(refusals)])
        }
    }
}

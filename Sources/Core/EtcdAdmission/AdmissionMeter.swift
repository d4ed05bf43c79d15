// What operators see of overload: for each resource, how much waits, how long it has waited, and what was refused.

package import EtcdBase

/// The numbers of all resources since the start.
package struct AdmissionCounts: Sendable, Equatable {
    package struct Row: Sendable, Equatable {
        package var waiting = 0
        /// The sum over all work, including what still waits.
        package var waitedSeconds = 0.0
        package var refusals: UInt64 = 0
        /// For the log.
        package var lastRefused: CallerName?
    }

    fileprivate var rows = Array(repeating: Row(), count: Resource.allCases.count)

    package init() {}

    package subscript(resource: Resource) -> Row {
        get { rows[resource.rawValue] }
        set { rows[resource.rawValue] = newValue }
    }

    /// Adds the numbers of another thread.
    package mutating func add(_ other: AdmissionCounts) {
        for (index, row) in other.rows.enumerated() {
            rows[index].waiting += row.waiting
            rows[index].waitedSeconds += row.waitedSeconds
            rows[index].refusals += row.refusals
            if let caller = row.lastRefused { rows[index].lastRefused = caller }
        }
    }
}

/// Shared by the queues and pools of one thread, and confined to it.
package final class AdmissionMeter {
    package private(set) var counts = AdmissionCounts()
    package private(set) var now = Instant(nanoseconds: 0)
    private var waiting = 0

    package init() {}

    /// To be called before queues change, if time has passed. The sum of all waits is the integral of a queue's length, so no piece of
    /// work needs a time of its own.
    package func advance(to time: Instant) {
        guard time > now else { return }
        defer { now = time }
        if waiting == 0 { return }
        let seconds = Double(time.nanoseconds - now.nanoseconds) / 1e9
        for index in counts.rows.indices { counts.rows[index].waitedSeconds += seconds * Double(counts.rows[index].waiting) }
    }

    package func addWaiting(_ change: Int, for resource: Resource) {
        waiting += change
        counts.rows[resource.rawValue].waiting += change
    }

    package func refuse(_ caller: CallerName, for resource: Resource) {
        counts.rows[resource.rawValue].refusals += 1
        counts.rows[resource.rawValue].lastRefused = caller
    }
}

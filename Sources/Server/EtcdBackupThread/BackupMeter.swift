// What `/metrics` shows about backups.

package import EtcdMetrics
import Synchronization

/// Updated by the thread for backups, and read for the `/metrics` page.
package final class BackupMeter: Sendable {
    enum Work: String, CaseIterable {
        case log, snapshot, command, upload
    }

    package struct Measurements: Sendable {
        /// When the backup last had everything that the member had applied, in seconds since 1970.
        var completeAt: Double
        /// When the newest full snapshot was taken, in seconds since 1970; 0 if there is none.
        var snapshotAt: Double = 0
        /// The time of the newest state that can be restored, in seconds since 1970; nil if the member knows none.
        var restorableAt: Double?
        var bytes: [Work: UInt64] = [:]
        var failures: [Work: UInt64] = [:]
        /// Finished files for which the command has not succeeded yet.
        var waitingFiles = 0
        /// The kinds of work that failed and have not succeeded since, with their last errors.
        var failing: [Work: String] = [:]
        /// Why the key file cannot be used now.
        package var keyError: String?
        /// Whether the last look at the bucket has failed, as a restore would.
        package var isUnreadable: Bool = false

        package var isFailing: Bool { !failing.isEmpty }
        package var error: String? { Work.allCases.compactMap { failing[$0] }.first }
        package var isRestorable: Bool { restorableAt != nil }
        package var hasFullSnapshot: Bool { snapshotAt > 0 }

        /// The age of the newest state that can be restored, in seconds; infinite if the member knows none.
        /// - Parameter now: seconds since 1970.
        package func age(now: Double) -> Double { restorableAt.map { max(0, now - $0) } ?? .infinity }
    }

    private let measurements: Mutex<Measurements>

    init(now: Double) { measurements = Mutex(Measurements(completeAt: now)) }

    package var all: Measurements { measurements.withLock { $0 } }

    func record(_ change: (inout Measurements) -> Void) { measurements.withLock { change(&$0) } }
}

extension BackupMeter.Measurements {
    /// - Parameter now: seconds since 1970.
    package func add(to page: inout MetricPage, now: Double) {
        page.gauge("etcd_backup_age_seconds", age(now: now))
        page.gauge("etcd_backup_lag_seconds", max(0, now - completeAt))
        page.gauge("etcd_backup_last_success_timestamp_seconds", completeAt)
        page.gauge("etcd_backup_last_snapshot_timestamp_seconds", snapshotAt)
        page.gauge("etcd_backup_command_waiting_files", waitingFiles)
        page.gauge("etcd_backup_failing", isFailing ? 1 : 0)
        page.gauge("etcd_backup_has_full_snapshot", hasFullSnapshot ? 1 : 0)
        func family(_ name: String, _ kinds: [BackupMeter.Work], _ values: [BackupMeter.Work: UInt64]) {
            page.family(name, "counter", kinds.map { ("type=\"\($0.rawValue)\"", Double(values[$0] ?? 0)) })
        }
        family("etcd_backup_written_bytes_total", [.log, .snapshot], bytes)
        family("etcd_backup_failures_total", BackupMeter.Work.allCases, failures)
    }
}

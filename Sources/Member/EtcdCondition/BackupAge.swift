// Judges the age of the newest state that a member's backup can restore.

package enum BackupAge {
    /// A file for `--backup-command` is finished each minute, which leaves four for a slow copy. The alert has the same limit.
    private static let secondsMax: Double = 300

    package static func problem(isFailing: Bool, hasFullSnapshot: Bool, seconds: Double?) -> String? {
        if isFailing { return "the backup fails" }
        return hasFullSnapshot ? seconds.flatMap(problem) : "the backup has no full snapshot"
    }

    /// What is wrong with a backup of this age; nil if it is new enough.
    /// - Parameter seconds: infinite if no state can be restored.
    package static func problem(seconds: Double) -> String? {
        guard seconds > secondsMax else { return nil }
        guard let minutes = Int64(exactly: (seconds / 60).rounded(.down)) else { return "the backup has no state yet that can be restored" }
        return "the newest state that the backup can restore is \(minutes) minutes old"
    }
}

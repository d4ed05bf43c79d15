// Decides what the thread for backups does next. It has no clock: its host passes the time, carries the steps out and reports
// their results.

package import EtcdBase

package struct BackupPlanner {
    package enum Step: Equatable {
        /// Continue the newest log in the directory, or begin a new one.
        case open
        /// Copy what the member has applied since the last time.
        case copyLog
        case beginSnapshot
        /// Copy the next part of the full snapshot.
        case copySnapshot
        case wait(Duration)
    }

    /// The time between two copies of the log. If the machine is lost, the backup can lack the changes of this time.
    static let logInterval = Duration.seconds(1)
    /// The shortest pause between two parts of a snapshot. A part has a megabyte, so a snapshot reads and writes at most 100 MB/s.
    private static let snapshotPause = Duration.milliseconds(10)

    /// The time between two looks for lost files. A day of writes has more than a thousand files.
    private static let checkInterval: Duration = .seconds(15)

    /// Short, because the member itself lets `open` wait for a majority.
    private static let postponement = Duration.milliseconds(100)

    /// The time between two full snapshots.
    private let snapshotInterval: Duration
    private var isOpen = false
    private var openDue = Instant(nanoseconds: 0)
    private var logDue = Instant(nanoseconds: 0)
    private var snapshotDue = Instant(nanoseconds: 0)
    /// When to copy the next part of the snapshot; nil if none is being written.
    private var partDue: Instant?
    private var openPause = RetryPause(Duration.seconds(1) ... .seconds(60))
    /// The pauses after failed snapshots. They are longer than other pauses, because each attempt writes the whole database again.
    private var snapshotRetry = RetryPause(Duration.seconds(60) ... .seconds(3600))
    /// After a failed snapshot, the next one begins at this time or later.
    private var snapshotEarliest = Instant(nanoseconds: 0)
    private var checkDue: Instant = Instant(nanoseconds: 0)
    /// The pauses between snapshots that follow losses. A job that keeps removing files must not keep the member copying its database.
    private var lossPause: RetryPause = RetryPause(Duration.seconds(60) ... .seconds(3600))
    /// When the last such snapshot was due, and when the next one may be.
    private var lastLoss: (due: Instant, next: Instant)?

    package init(snapshotInterval: Duration) { self.snapshotInterval = snapshotInterval }

    package func next(now: Instant) -> Step {
        guard isOpen else { return now < openDue ? .wait(openDue - now) : .open }
        // The log comes first, because a restore to the latest moment needs it. A snapshot only makes restores faster.
        if now >= logDue { return .copyLog }
        guard let partDue else { return now < snapshotDue ? .wait(min(logDue, snapshotDue) - now) : .beginSnapshot }
        return now < partDue ? .wait(min(logDue, partDue) - now) : .copySnapshot
    }

    /// - Parameter snapshotAge: the age of the newest full snapshot that the log continues; nil if there is none. It is negative if
    ///   the clock was set back.
    package mutating func opened(now: Instant, snapshotAge: Duration?) {
        (isOpen, partDue, logDue, checkDue) = (true, nil, now, now + Self.checkInterval)
        snapshotDue = snapshotEarliest
        guard let snapshotAge else { return }
        let age = snapshotAge < .zero ? .zero - snapshotAge : snapshotAge
        snapshotDue = max(snapshotEarliest, now + max(.zero, snapshotInterval - age))
    }

    /// - Parameter isComplete: whether the backup has everything. If not, a full snapshot has to wait, because it would lack the same
    ///   changes.
    package mutating func logCopied(now: Instant, isComplete: Bool = true) {
        logDue = now + Self.logInterval
        if !isComplete { snapshotDue = max(snapshotDue, logDue) }
        openPause.succeeded()
    }

    /// Whether to look, after a copy of the log, if the files of the newest state are still there.
    package func isCheckDue(now: Instant) -> Bool { now >= checkDue }

    /// - Parameter hasLoss: whether the newest state can no longer be restored, so that it needs a full snapshot.
    package mutating func filesChecked(now: Instant, hasLoss: Bool) {
        checkDue = now + Self.checkInterval
        guard hasLoss else { return }
        if let lastLoss, now >= lastLoss.due + .seconds(2 * 3600) { lossPause.succeeded() }
        let due: Instant = max(now, snapshotEarliest, lastLoss?.next ?? now)
        (snapshotDue, lastLoss) = (min(snapshotDue, due), (due, due + lossPause.failed()))
    }

    package mutating func snapshotBegun(now: Instant) { partDue = now }

    /// - Parameter begun: when copying the part began. The pause before the next part is as long as the copying, so that a slow
    ///   disk can also serve other requests.
    package mutating func snapshotPartCopied(begun: Instant, now: Instant) { partDue = now + max(now - begun, Self.snapshotPause) }

    package mutating func snapshotFinished(now: Instant) {
        partDue = nil
        snapshotDue = now + snapshotInterval
        snapshotRetry.succeeded()
    }

    /// Lets `open` be tried again soon, which was too early.
    package mutating func postponed(now: Instant) {
        isOpen = false
        openDue = now + Self.postponement
    }

    /// Lets the snapshot wait for a second, because the spool still has the last one.
    package mutating func snapshotPostponed(now: Instant) { snapshotDue = now + Self.logInterval }

    /// Shortens the pause after `failed`, so that a write is in the bucket soon after it answers again.
    package mutating func bucketFailed(now: Instant) { openDue = min(openDue, now + .seconds(3)) }

    /// Ends all pauses, because the cause of the failures is gone.
    package mutating func repaired() { self = BackupPlanner(snapshotInterval: snapshotInterval) }

    /// Records a failure. The next step is `open`, as after a restart of the member, and an unfinished snapshot is lost. After each
    /// further failure, the pause is longer.
    package mutating func failed(_ step: Step, now: Instant) {
        if partDue != nil || step == .beginSnapshot { snapshotEarliest = now + snapshotRetry.failed() }
        (isOpen, partDue) = (false, nil)
        openDue = now + openPause.failed()
    }
}

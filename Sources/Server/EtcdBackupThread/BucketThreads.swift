// The threads that talk to a bucket: one uploads the log, one watches what a restore would give, and one does all that may take long.

import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdS3
import EtcdServerLog
import EtcdThreads
import Synchronization

final class BucketThreads: Sendable {
    private enum Step: Hashable {
        case log, snapshot, pruning, index, check, look
    }

    private static let idlePause: Duration = .milliseconds(100)
    /// The short pauses for logs are so much longer after an error that waits for a person.
    private static let lastingFactor: Int = 5
    /// The first check comes early, when the writer has named its files.
    private static let checks: (first: Duration, interval: Duration) = (.seconds(20), .seconds(60))
    /// The end of a stop's time is kept for aborting the upload of a snapshot, whose parts would be billed.
    private static let abortMargin: Duration = .seconds(1)

    let uploader: BucketUploader
    private let store: S3Store
    private let watch: RestoreWatch
    private let logger: ServerLogger
    private let meter: BackupMeter
    /// The steps that failed and have not succeeded since. Only a new cause is logged.
    private let failing: Mutex<[Step: String]> = Mutex([:])
    private let isStopping: Atomic<Bool> = Atomic(false)
    private let hasEndedUpkeep: Atomic<Bool> = Atomic(false)

    init(_ uploader: BucketUploader, _ store: S3Store, _ watch: RestoreWatch, _ logger: ServerLogger, _ meter: BackupMeter) {
        (self.uploader, self.store, self.logger, self.meter) = (uploader, store, logger, meter)
        self.watch = watch
        startThread(named: "etcd-upload", stackBytes: 1 << 20) { [self] in
            lowerThreadPriority()
            // Short, so that a write is in the bucket soon after it answers again.
            var schedule: Schedule = Schedule(.milliseconds(500) ... .seconds(3))
            while !isStopping.load(ordering: .acquiring) {
                if !attempt(.log, &schedule, uploader.uploadLog) { sleepThread(Self.idlePause) }
            }
        }
        startThread(named: "etcd-histories", stackBytes: 1 << 20) { [self] in
            lowerThreadPriority()
            var schedule: Schedule = Schedule(.seconds(5) ... .seconds(60))
            while !isStopping.load(ordering: .acquiring) {
                attempt(.look, &schedule) {
                    try uploader.show(to: watch, now: HostClock.now())
                    return true
                }
                sleepThread(.seconds(1))
            }
        }
        startThread(named: "etcd-bucket", stackBytes: 1 << 20) { [self] in
            lowerThreadPriority()
            keepUp()
            hasEndedUpkeep.store(true, ordering: .releasing)
        }
    }

    private struct Schedule {
        var due: Instant = Instant(nanoseconds: 0)
        var pause: RetryPause

        init(_ pauses: ClosedRange<Duration>) { pause = RetryPause(pauses) }
    }

    private func keepUp() {
        var (snapshots, pruning): (Schedule, Schedule) = (Schedule(.seconds(1) ... .seconds(300)), Schedule(.seconds(5) ... .seconds(3600)))
        var (indexes, checks): (Schedule, Schedule) = (Schedule(.seconds(60) ... .seconds(3600)), Schedule(.seconds(5) ... .seconds(60)))
        checks.due = HostClock.now() + Self.checks.first
        while !isStopping.load(ordering: .acquiring) {
            attempt(.snapshot, &snapshots, uploadSnapshot)
            attempt(.pruning, &pruning, prune)
            attempt(.index, &indexes, uploader.uploadIndex)
            let isChecked: Bool = attempt(.check, &checks) {
                try uploader.check()
                return true
            }
            if isChecked { checks.due = HostClock.now() + Self.checks.interval }
            sleepThread(Self.idlePause)
        }
    }

    private func uploadSnapshot() throws -> Bool {
        let begun: Instant = HostClock.now()
        guard let file = try uploader.uploadSnapshot() else { return false }
        logger.info(
            "uploaded full backup",
            [.string("backup-dir", store.url), .string("file", file.name.description), .duration("took", HostClock.now() - begun)])
        do throws(BucketError) {
            try store.abortAbandonedUploads { BackupFileName($0) != nil }
        } catch {
            logger.warn("cannot abort the abandoned uploads in the bucket, whose parts take up space", [.error(error)])
        }
        return true
    }

    private func prune() throws -> Bool {
        var count: Int = 0
        defer { if count > 0 { logger.info("removed old files of the backup", [.string("backup-dir", store.url), .int("files", count)]) } }
        do throws(BackupError) {
            try uploader.prune(showing: watch, now: HostClock.now()) { _ in count += 1 }
        } catch {
            guard case .bucket(let cause) = error, cause.isRefusal else { throw error }
            logger.warn(
                "the bucket forbids pruning, so --backup-keep does not hold; allow it, or set --backup-keep=0 and let the bucket expire files",
                [.string("backup-dir", store.url), .error(error)])
        }
        return count > 0
    }

    /// - Parameter body: returns whether there was work.
    /// - Returns: whether the step was due, had work, and succeeded.
    @discardableResult
    private func attempt(_ step: Step, _ schedule: inout Schedule, _ body: () throws -> Bool) -> Bool {
        guard HostClock.now() >= schedule.due else { return false }
        do {
            let hadWork: Bool = try watch.returningMemory(after: body)
            schedule.pause.succeeded()
            note(nil, of: step)
            return hadWork
        } catch {
            let isLasting = step == .log && (error as? BucketError)?.scope ?? .passing != .passing
            schedule.due = HostClock.now() + schedule.pause.failed() * (isLasting ? Self.lastingFactor : 1)
            if !isStopping.load(ordering: .acquiring) { note(error, of: step) }
            return false
        }
    }

    private func note(_ failure: (any Error)?, of step: Step) {
        failing.withLock { failing in
            if failure != nil { meter.record { $0.failures[.upload, default: 0] += 1 } }
            let cause: String? = failure.map { ($0 as? BucketError)?.cause ?? "\($0)" }
            guard cause != failing[step] else { return }
            failing[step] = cause
            if let failure {
                logger.warn("the backup failed and will be tried again", [.string("backup-dir", store.url), .error(failure)])
            } else if failing.isEmpty {
                logger.info("backups continue", [.string("backup-dir", store.url)])
            }
            // Without pruning and indexes, all can be restored.
            let error: String? = failing[.log] ?? failing[.snapshot] ?? failing[.check] ?? failing[.look]
            let isUnreadable = failing[.check] != nil || failing[.look] != nil
            meter.record { ($0.failing[.upload], $0.isUnreadable) = (error, isUnreadable) }
        }
    }

    /// Waits for the last uploads, and ends the threads. The next start of the member uploads what is left.
    func finish(by deadline: Instant) {
        func wait(until limit: Instant, while isBusy: () -> Bool) {
            while isBusy(), HostClock.now() < limit { sleepThread(.milliseconds(10)) }
        }
        wait(until: deadline) { (uploader.hasLogs || uploader.hasSnapshot) && HostClock.now() + Self.abortMargin < deadline }
        store.stopLargeUploads()
        wait(until: deadline) { uploader.hasLogs }
        isStopping.store(true, ordering: .releasing)
        wait(until: deadline) { uploader.hasSnapshot && !hasEndedUpkeep.load(ordering: .acquiring) }
        end()
        let left: Int = uploader.waitingCount
        if left == 0 { return }
        logger.warn(
            "the bucket has not got all files before the stop; the next start uploads them",
            [.string("backup-dir", store.url), .int("files", left)])
    }

    /// Lets all further requests fail.
    func end() {
        isStopping.store(true, ordering: .releasing)
        store.stop()
    }
}

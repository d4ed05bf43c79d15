// The thread that writes a member's backups. It reads the files of the WAL itself, so the member's threads for the log and the
// database have no additional work. A slow or full disk delays only this thread.

package import EtcdBackup
package import EtcdBackupWriter
import EtcdBase
package import EtcdFileIO
import EtcdGoCompatibility
package import EtcdS3
package import EtcdServerConfiguration
package import EtcdServerLog
import EtcdThreads
import FoundationEssentials
import Synchronization

/// Where the backups are written.
package struct BackupDisk: Sendable {
    let fileSystem: any FileSystem
    /// With a bucket, the spool.
    let directory: String
    let bucket: S3Store?
    /// Throws unless so many more bytes leave enough space for the member.
    let checkSpace: @Sendable (UInt64) throws -> Void

    package init(
        _ fileSystem: any FileSystem, directory: String, bucket: S3Store?, checkSpace: @escaping @Sendable (UInt64) throws -> Void
    ) {
        (self.directory, self.bucket) = (directory, bucket)
        self.fileSystem = fileSystem
        self.checkSpace = checkSpace
    }
}

package final class BackupThread: Sendable {
    /// The longest time that a stopping member waits for the last part of its backup.
    private static let stopTimeout = Duration.seconds(5)
    /// The part of `stopTimeout` that `--backup-command` and uploads leave, so that the files which are left can be logged.
    private static let commandMargin = Duration.milliseconds(250)
    /// The threads sleep at most this long before they look at each other's state. A semaphore would wait for a time of the wall clock,
    /// and so for as long as the clock is set back.
    private static let sleepMax = (backup: Duration.milliseconds(100), stop: Duration.milliseconds(10))

    package let meter = BackupMeter(now: Date().timeIntervalSince1970)
    /// When `--backup-command` is ended; nil until the member stops.
    private let commandDeadline = Mutex<Instant?>(nil)
    private let hasEnded = Atomic(false)
    private let command = BackupCommandProcess()
    private let requests: MemberRequests
    private let bucket: BucketThreads?
    /// Nil for a directory without `--auto-restore`, where only an operator begins histories.
    private let rivals: RivalWatch?

    /// - Parameter requests: what `member` uses to reach the member's event loop.
    package init(
        _ member: BackedUpMember, _ requests: MemberRequests, _ configuration: BackupConfiguration, _ key: BackupKey?,
        _ disk: BackupDisk, _ logger: ServerLogger
    ) {
        self.requests = requests
        rivals = disk.bucket != nil || configuration.restoresItself ? RivalWatch(countsSiblings: configuration.restoresItself) : nil
        bucket = disk.bucket.map { [meter, rivals] store in
            let uploader: BucketUploader = BucketUploader(
                store, spool: disk.directory, in: disk.fileSystem, key: key, of: member.source,
                snapshotsKept: Int(clamping: configuration.snapshotsKept))
            return BucketThreads(uploader, store, rivals, logger, meter)
        }
        startThread(named: "etcd-backup", stackBytes: 1 << 20) { [self] in
            lowerThreadPriority()
            let work = BackupWork(member, configuration, key, disk, bucket?.uploader, rivals, command, logger, meter)
            while true {
                if let deadline = commandDeadline.withLock({ $0 }) {
                    work.finish(by: deadline)
                    bucket?.finish(by: deadline)
                    return hasEnded.store(true, ordering: .releasing)
                }
                let pause = work.step()
                if pause > .zero { sleepThread(min(pause, Self.sleepMax.backup)) }
            }
        }
    }

    package var rival: RivalHistory? { rivals?.rival }

    /// Copies what the member has applied by now, and ends the thread. Blocks for some seconds if the disk is slow.
    package func stop() {
        let now = HostClock.now()
        commandDeadline.withLock { $0 = now + (Self.stopTimeout - Self.commandMargin) }
        while !hasEnded.load(ordering: .acquiring), HostClock.now() < now + Self.stopTimeout { sleepThread(Self.sleepMax.stop) }
        requests.end()
        endCommand()
    }

    /// Ends the running command, which would go on after the end of this process, and the uploads.
    package func endCommand() {
        command.end()
        bucket?.end()
    }
}

/// Carries out the steps that `BackupPlanner` chooses. Confined to the thread for backups.
private final class BackupWork {
    private var planner: BackupPlanner
    private let directory: BackupDirectory
    private let bucket: BucketUploader?
    private let rivals: RivalWatch?
    /// The directory or the bucket, for the log.
    private let destination: LogField
    private let writer: BackupWriter
    private var commands: BackupCommandRunner?
    private let disk: BackupDisk
    private let logger: ServerLogger
    private let meter: BackupMeter
    /// The kinds of work that failed and have not succeeded since. Only the first failure is logged.
    private var failing: [BackupMeter.Work: String] = [:] {
        didSet { meter.record { ($0.failing[.log], $0.failing[.snapshot]) = (failing[.log], failing[.snapshot]) } }
    }
    /// When the newest full snapshot was taken, in nanoseconds since 1970; 0 if there is none. A bucket may not have it yet.
    private var snapshotTime: Int64 = 0
    private var snapshotBegun = Instant(nanoseconds: 0)

    init(
        _ member: BackedUpMember, _ configuration: BackupConfiguration, _ key: BackupKey?, _ disk: BackupDisk,
        _ bucket: BucketUploader?, _ rivals: RivalWatch?, _ command: BackupCommandProcess, _ logger: ServerLogger, _ meter: BackupMeter
    ) {
        let fileSystem = disk.fileSystem
        planner = BackupPlanner(snapshotInterval: configuration.interval.duration)
        directory = BackupDirectory(disk.directory, fileSystem: fileSystem, key: key)
        (self.bucket, self.rivals, destination) = (bucket, rivals, .string("backup-dir", disk.bucket?.url ?? disk.directory))
        writer = BackupWriter(
            member, directory, in: fileSystem, snapshotsKept: Int(clamping: configuration.snapshotsKept), bucket: bucket, rivals: rivals)
        commands = configuration.command.map {
            BackupCommandRunner(
                $0, directory: configuration.directory, member: member.source.memberID, in: fileSystem, command, logger, meter)
        }
        self.disk = disk
        self.logger = logger
        self.meter = meter
    }

    /// Does the next step.
    /// - Returns: the pause before the next call.
    func step() -> Duration {
        let begun = HostClock.now()
        let step = planner.next(now: begun)
        defer { measureAge() }
        if case .wait(let pause) = step {
            commands?.poll(now: begun)
            return pause
        }
        do {
            try carryOut(step, begun)
        } catch {
            failed(step, error)
        }
        reportFiles()
        return .zero
    }

    private func carryOut(_ step: BackupPlanner.Step, _ begun: Instant) throws {
        switch step {
        case .wait: break
        case .open:
            var snapshot: BackupMark? = try writer.open()
            let unrelated = exchange(&writer.unrelatedHistories, with: [])
            if !unrelated.isEmpty {
                logger.warn(
                    "this cluster continues none of the earlier backups, which are kept; if it has lost its data, restore one of them",
                    [destination, .string("histories", unrelated.joined(separator: ","))])
            }
            // The directory can have files that were finished before a restart, and for which the command has not run yet.
            let needed: [BackupFile] = writer.coverage.parts.map(\.file)
            if try commands?.resume(directory.files(), needed: needed, foreign: writer.foreignFiles) == false, snapshot != nil {
                logger.info("the backup command is new, so a full backup follows", [destination])
                snapshot = nil
            }
            if snapshot == nil { writer.coverage.lost(keepsCopies: commands != nil) }
            let age = snapshot.map { Duration.nanoseconds(Self.unixTime - $0.time) }
            snapshotTime = snapshot?.time ?? 0
            planner.opened(now: HostClock.now(), snapshotAge: age)
        case .copyLog:
            try disk.checkSpace(0)
            let time = try writer.copyLog()
            if let time, bucket == nil { meter.record { $0.completeAt = Double(time) / 1e9 } }
            planner.logCopied(now: HostClock.now(), isComplete: time != nil)
            if failing.removeValue(forKey: .log) != nil { logger.info("backups continue", [destination]) }
            if planner.isCheckDue(now: begun) { try checkFiles() }
        case .beginSnapshot:
            if bucket?.hasSnapshot == true { return planner.snapshotPostponed(now: begun) }
            snapshotBegun = begun
            try writer.beginSnapshot(checkSpace: disk.checkSpace)
            planner.snapshotBegun(now: HostClock.now())
        case .copySnapshot:
            guard let (mark, sizeBytes) = try writer.copySnapshot() else {
                return planner.snapshotPartCopied(begun: begun, now: HostClock.now())
            }
            planner.snapshotFinished(now: HostClock.now())
            failing[.snapshot] = nil
            snapshotTime = mark.time
            logger.info(
                "saved full backup",
                [
                    destination, .uint("index", mark.index), .int("revision", mark.revision),
                    .uint("size-bytes", sizeBytes), .duration("took", HostClock.now() - snapshotBegun),
                ])
        }
    }

    private func checkFiles() throws {
        let lost: BackupFile? = try writer.lostFile { commands?.mayHaveMoved($0) == true }
        planner.filesChecked(now: HostClock.now(), hasLoss: lost != nil)
        // A bucket's own thread does this, because the log must not wait for it.
        if bucket == nil { try rivals?.look(in: directory) }
        guard let lost else { return }
        writer.coverage.lost(keepsCopies: commands != nil)
        snapshotTime = 0
        logger.warn(
            "a file of the backup was removed or changed; a full backup follows",
            [destination, .string("file", lost.name.description)])
    }

    private func measureAge() {
        let time: Int64? = writer.coverage.newest(isCopied: bucket?.isUploaded ?? commands?.record.has)
        // No figure counts what is only in the spool.
        let isSnapshotWaiting: Bool = snapshotTime > 0 && bucket?.hasSnapshot == true
        meter.record { measurements in
            measurements.restorableAt = time.map { Double($0) / 1e9 }
            if bucket != nil, let seconds = measurements.restorableAt { measurements.completeAt = seconds }
            if !isSnapshotWaiting { measurements.snapshotAt = Double(snapshotTime) / 1e9 }
        }
    }

    private static var unixTime: Int64 { Int64(Date().timeIntervalSince1970 * 1e9) }

    private func failed(_ step: BackupPlanner.Step, _ error: any Error) {
        if error is BackupPostponed { return planner.postponed(now: HostClock.now()) }
        planner.failed(step, now: HostClock.now())
        let isOfBucket: Bool = if case .bucket? = error as? BackupError { true } else { false }
        if isOfBucket { planner.bucketFailed(now: HostClock.now()) }
        writer.abandonSnapshot()
        if let gap = error as? BackupGap {
            if gap.followsRepair { planner.repaired() }
            return logger.warn(
                "the log cannot continue the backup; a full backup follows", [destination, .error(error)])
        }
        let work: BackupMeter.Work = step == .open || step == .copyLog ? .log : .snapshot
        meter.record { $0.failures[isOfBucket ? .upload : work, default: 0] += 1 }
        guard failing.updateValue("\(error)", forKey: work) == nil else { return }
        logger.warn("the backup failed and will be tried again", [destination, .error(error)])
    }

    private func reportFiles() {
        let (finished, removed, unreadable) = writer.takeChanges()
        if let path = writer.earlierSpool.take() {
            logger.warn(
                "the spool had files of an earlier cluster that never reached the bucket; delete them when you no longer need them",
                [.string("path", path)])
        }
        for error in unreadable {
            logger.warn("an unfinished file of the backup cannot be read, and stays as it is", [.error(error)])
        }
        for name in removed {
            logger.info("removed an old file of the backup", [destination, .string("file", name)])
        }
        for file in finished {
            let work: BackupMeter.Work = file.name.isSnapshot ? .snapshot : .log
            meter.record { $0.bytes[work, default: 0] += file.sizeBytes }
        }
        commands?.addFinished(finished)
        commands?.remove(removed)
        commands?.poll(now: HostClock.now())
    }

    /// Copies the last changes, so that the backup of a member that was stopped is complete.
    /// - Parameter deadline: until when `--backup-command` may run.
    func finish(by deadline: Instant) {
        do {
            _ = try writer.copyLog(isLast: true)
            try writer.close()
        } catch {
            failed(.copyLog, error)
        }
        reportFiles()
        commands?.finish(by: deadline)
    }
}

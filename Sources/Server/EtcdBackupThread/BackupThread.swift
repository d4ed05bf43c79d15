// The thread that writes a member's backups. It reads the files of the WAL itself, so the member's threads for the log and the
// database have no additional work. A slow or full disk delays only this thread.

package import EtcdBackup
package import EtcdBackupWriter
import EtcdBase
import EtcdCondition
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
    package let watch: RestoreWatch

    /// - Parameter requests: what `member` uses to reach the member's event loop.
    package init(
        _ member: BackedUpMember, _ requests: MemberRequests, _ configuration: BackupConfiguration, _ key: BackupKey?,
        _ disk: BackupDisk, _ logger: ServerLogger
    ) {
        self.requests = requests
        watch = RestoreWatch(restoresItself: configuration.restoresItself)
        bucket = disk.bucket.map { [meter, watch] store in
            let uploader: BucketUploader = BucketUploader(
                store, spool: disk.directory, in: disk.fileSystem, key: key, of: member.source,
                snapshotsKept: Int(clamping: configuration.snapshotsKept))
            return BucketThreads(uploader, store, watch, logger, meter)
        }
        startThread(named: "etcd-backup", stackBytes: 1 << 20) { [self] in
            lowerThreadPriority()
            let work = BackupWork(member, configuration, key, disk, bucket?.uploader, watch, command, logger, meter)
            while true {
                if let deadline = commandDeadline.withLock({ $0 }) {
                    work.finish(by: deadline)
                    bucket?.finish(by: deadline)
                    return hasEnded.store(true, ordering: .releasing)
                }
                let pause = watch.returningMemory(after: work.step)
                if pause > .zero { sleepThread(min(pause, Self.sleepMax.backup)) }
            }
        }
    }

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

/// The server as the host of `BackupDriver`. Confined to the thread for backups.
private final class BackupWork: BackupHost {
    private var driver: BackupDriver
    private let bucket: BucketUploader?
    /// The directory or the bucket, for the log.
    private let destination: LogField
    private let commands: BackupCommandRunner?
    private let keyFile: String
    /// False for a pipe, which can be read only once.
    private let isKeyInFile: Bool
    private let disk: BackupDisk
    private let logger: ServerLogger
    private let meter: BackupMeter
    /// The kinds of work that failed and have not succeeded since. Only the first failure is logged.
    private var failing: [BackupMeter.Work: String] = [:] {
        didSet { meter.record { ($0.failing[.log], $0.failing[.snapshot]) = (failing[.log], failing[.snapshot]) } }
    }

    init(
        _ member: BackedUpMember, _ configuration: BackupConfiguration, _ key: BackupKey?, _ disk: BackupDisk,
        _ bucket: BucketUploader?, _ watch: RestoreWatch, _ command: BackupCommandProcess, _ logger: ServerLogger, _ meter: BackupMeter
    ) {
        let fileSystem = disk.fileSystem
        let directory = BackupDirectory(disk.directory, fileSystem: fileSystem, key: key)
        self.bucket = bucket
        destination = .string("backup-dir", disk.bucket?.url ?? disk.directory)
        let writer = BackupWriter(
            member, directory, in: fileSystem, snapshotsKept: Int(clamping: configuration.snapshotsKept), bucket: bucket, watch: watch)
        driver = BackupDriver(writer, snapshotInterval: configuration.interval.duration)
        commands = configuration.command.map {
            BackupCommandRunner(
                $0, directory: configuration.directory, member: member.source.memberID, in: fileSystem, command, logger, meter)
        }
        keyFile = configuration.keyFile
        isKeyInFile = key != nil && (try? fileSystem.status(configuration.keyFile))?.sizeBytes != 0
        self.disk = disk
        self.logger = logger
        self.meter = meter
    }

    /// Does the next step.
    /// - Returns: the pause before the next call.
    func step() -> Duration {
        let step = driver.next(now: now)
        defer { measureAge() }
        if case .wait(let pause) = step {
            commands?.poll(now: now)
            return pause
        }
        driver.take(step, self)
        reportFiles()
        return .zero
    }

    var now: Instant { HostClock.now() }
    var unixTime: Int64 { Int64(Date().timeIntervalSince1970 * 1e9) }
    var command: (any BackupCopier)? { commands }
    func checkSpace(_ bytes: UInt64) throws { try disk.checkSpace(bytes) }

    func key() -> BackupKey? {
        guard isKeyInFile else { return nil }
        let result = Result { try BackupKey(file: keyFile) }
        let problem: String? = if case .failure(let error) = result { "\(error)" } else { nil }
        meter.record { $0.keyError = problem }
        return try? result.get()
    }

    func report(_ notice: BackupNotice) {
        switch notice {
        case .continuesNone(let histories):
            logger.warn(
                "this cluster continues none of the earlier backups, which are kept; if it has lost its data, restore one of them",
                [destination, .string("histories", histories.joined(separator: ","))])
        case .commandIsNew: logger.info("the backup command is new, so a full backup follows", [destination])
        case .keyIsNew: logger.info("the backup key is new, so a full backup follows; keep the old key for the older files", [destination])
        case .copiedLog(let time):
            if let time, bucket == nil { meter.record { $0.completeAt = Double(time) / 1e9 } }
            if failing.removeValue(forKey: .log) != nil { logger.info("backups continue", [destination]) }
        case .savedSnapshot(let mark, let sizeBytes, let took):
            failing[.snapshot] = nil
            // Whoever has read the log line must find the snapshot in the metrics.
            if bucket == nil { meter.record { $0.snapshotAt = Double(mark.time) / 1e9 } }
            let fields: [LogField] = [.uint("index", mark.index), .int("revision", mark.revision), .uint("size-bytes", sizeBytes)]
            logger.info("saved full backup", [destination] + fields + [.duration("took", took)])
        case .lostFile(let name):
            logger.warn("a file of the backup was removed or changed; a full backup follows", [destination, .string("file", "\(name)")])
        case .gap(let gap): logger.warn("the log cannot continue the backup; a full backup follows", [destination, .error(gap)])
        case .failed(let error, let isOfLog, let isOfBucket):
            let work: BackupMeter.Work = isOfLog ? .log : .snapshot
            meter.record { $0.failures[isOfBucket ? .upload : work, default: 0] += 1 }
            guard failing.updateValue("\(error)", forKey: work) == nil else { return }
            logger.warn("the backup failed and will be tried again", [destination, .error(error)])
        }
    }

    private func measureAge() {
        let time: Int64? = driver.writer.coverage.newest(isCopied: bucket?.isUploaded ?? commands?.record.has)
        // No figure counts what is only in the spool.
        let isSnapshotWaiting: Bool = driver.snapshotTime > 0 && bucket?.hasSnapshot == true
        meter.record { measurements in
            measurements.restorableAt = time.map { Double($0) / 1e9 }
            if bucket != nil, let seconds = measurements.restorableAt { measurements.completeAt = seconds }
            if !isSnapshotWaiting { measurements.snapshotAt = Double(driver.snapshotTime) / 1e9 }
        }
    }

    private func reportFiles() {
        let (finished, removed, unreadable) = driver.writer.takeChanges()
        if let path = driver.writer.earlierSpool.take() {
            logger.warn(Remedy.advice(.earlierSpool), [.string("path", path)])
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

    /// - Parameter deadline: until when `--backup-command` may run.
    func finish(by deadline: Instant) {
        driver.finish(self)
        reportFiles()
        commands?.finish(by: deadline)
    }
}

// Starts and stops the backups of a member.

import EtcdBBolt
import EtcdBackup
import EtcdBackupThread
import EtcdBackupWriter
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdReplica
import EtcdS3
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import FoundationEssentials
import NIOCore

extension MemberHost {
    /// How long a full snapshot waits for the database. A defragmentation can take longer, and the snapshot is then tried again
    /// later.
    private static let databaseTimeout = TimeAmount.seconds(3)
    /// How long a backup waits until the member has everything that is committed. A stop waits twice for it at most, which is less than
    /// `BackupThread.stopTimeout`.
    private static let currentTimeout = TimeAmount.seconds(2)
    /// The time between two checks whether the copy of a database is too slow.
    private static let copyCheckInterval = TimeAmount.seconds(1)

    /// Starts the thread for backups, if `--backup-to` is set.
    /// - Throws: if the key file cannot be read. Other problems don't prevent the start, because they can be repaired while the
    ///   member runs.
    func startBackups() throws {
        let settings = configuration.backup
        guard settings.isEnabled else { return }
        let key = try BackupKey(file: settings.keyFile)
        let (requests, bound) = (MemberRequests(eventLoop), NIOLoopBound(self, eventLoop: eventLoop))
        var member = BackedUpMember(
            source: BackupSource(clusterID: clusterID, memberID: memberID), walDirectory: configuration.effectiveWALDirectory,
            position: { requests.response { bound.value.backupPosition() } },
            readDatabase: { requests.response { bound.value.databaseReader() } },
            history: { requests.response { bound.value.settledHistory() } })
        member.isForced = configuration.cluster.forceNewCluster
        let reserve = DiskReserve(
            directory: configuration.localBackupDirectory,
            memberDirectories: [configuration.dataDirectory, configuration.effectiveWALDirectory])
        let bucket: S3Store? = settings.bucket.map { [logger] url in
            S3Store(url, environment: ProcessEnvironment.variables, access: settings.access) { logger.write(bucketWarning: $0, cause: $1) }
        }
        let disk = BackupDisk(ReservingFileSystem(POSIXFileSystem(), reserve: reserve), directory: reserve.directory, bucket: bucket) {
            try reserve.check($0)
        }
        backup = BackupThread(member, requests, settings, key, disk, logger)
    }

    /// The position as soon as the member has applied everything that is committed now. After the timeout, the position without that.
    private func backupPosition() -> EventLoopFuture<MemberPosition> {
        // The revision of the empty state must not get into a backup.
        if !condition.allows(.showState) { return eventLoop.makeFailedFuture(BackupInterruption.databaseBusy) }
        let promise = eventLoop.makePromise(of: MemberPosition.self)
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        // The timeout has no effect if the promise already has its value.
        eventLoop.scheduleTask(in: Self.currentTimeout) { promise.succeed(bound.value.position(isCurrent: false)) }
        whenCurrent { [self] outcome in promise.succeed(position(isCurrent: (try? outcome.get()) != nil)) }
        return promise.futureResult.flatMap { position in bound.value.whenDurable(bound.value.appliedIndex).map { position } }
    }

    private func settledHistory() -> EventLoopFuture<HistoryNote> {
        let promise = eventLoop.makePromise(of: HistoryNote.self)
        // The timeout has no effect if the promise already has its value.
        eventLoop.scheduleTask(in: Self.currentTimeout) { promise.fail(BackupInterruption.notCurrent) }
        peerComponents?.history.whenSettled { promise.succeed($0) }
        return promise.futureResult
    }

    private func position(isCurrent: Bool) -> MemberPosition {
        let mark = BackupMark(
            time: Int64(Date().timeIntervalSince1970 * 1e9), index: appliedIndex, revision: view.latestRevision)
        var position: MemberPosition = MemberPosition(
            mark: mark, term: state.replica.consensus.term(at: mark.index) ?? 0, isCurrent: isCurrent,
            isCorrupt: !condition.allows(.vouch))
        position.isBehindGate = keeper?.isClusterHeld == true
        position.hasUsersOrLeases = state.hasUsersOrLeases
        return position
    }

    private func databaseReader() -> EventLoopFuture<RevocableReader> {
        let promise = eventLoop.makePromise(of: RevocableReader.self)
        // The timeout has no effect if the promise already has its value.
        eventLoop.scheduleTask(in: Self.databaseTimeout) { promise.fail(BackupInterruption.databaseBusy) }
        readDatabase { [self] _ in
            // The file may have a newer state by now, and a check needs the one that fits the key index.
            let check = state.replica.storeCheck
            let revocable = RevocableReader(check.reader, check: check, quotaBytes: state.quota.policy.bytes, now: Self.now())
            checkProgress(of: revocable)
            promise.succeed(revocable)
        }
        return promise.futureResult
    }

    /// Checks the copy that uses the reader until it ends.
    private func checkProgress(of reader: RevocableReader) {
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.scheduleRepeatedTask(initialDelay: Self.copyCheckInterval, delay: Self.copyCheckInterval) { [weak reader] task in
            let size = bound.value.statistics.sizeBytes
            let isInUse = reader?.revokeIfSlow(now: Self.now(), databaseBytes: size) ?? false
            if !isInUse { task.cancel() }
        }
    }
}

extension EtcdServer {
    /// Completes the backup of a member that accepts no more writes. Blocks for some seconds if the disk of the backups is slow.
    func finishBackups() {
        guard let member else { return }
        (try? loop.submit { member.value.backup }.wait())?.stop()
    }
}

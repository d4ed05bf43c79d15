// Log lines about the database: compactions, defragmentations, the quota and repairs.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine

extension MemberLog {
    private var statistics: DatabaseStatistics { state.statistics }

    // MARK: Compaction

    func writeAutoCompaction(_ name: String, revision: Int64) {
        logger.info("starting auto \(name) compaction", [.int("revision", revision)])
    }

    func writeAutoCompaction(_ name: String, revision: Int64, took: Duration) {
        logger.info("completed auto \(name) compaction", [.int("revision", revision), .duration("took", took)])
    }

    func writeAutoCompaction(_ name: String, revision: Int64, failure: EtcdError) {
        logger.warn("failed auto \(name) compaction", [.int("revision", revision), .error(failure.message)])
    }

    func write(_ hash: HashKVResult) {
        logger.info(
            "storing new hash",
            [
                .uint("hash", UInt64(hash.hash)), .int("revision", hash.revision),
                .int("compact-revision", hash.compactRevision),
            ])
    }

    func write(_ report: CompactionReport) {
        var fields: [LogField] = [.int("compact-revision", report.revision)]
        if let (took, removedRows) = report.work {
            fields += [.duration("took", took), .uint("number-of-keys-compacted", removedRows)]
        }
        if let hash = report.hash { fields.append(.uint("hash", UInt64(hash))) }
        fields += [
            .uint("current-db-size-bytes", statistics.sizeBytes),
            .string("current-db-size", humanizedBytes(statistics.sizeBytes)),
            .uint("current-db-size-in-use-bytes", statistics.sizeInUseBytes),
            .string("current-db-size-in-use", humanizedBytes(statistics.sizeInUseBytes)),
        ]
        logger.info("finished scheduled compaction", fields)
    }

    // MARK: Free space

    func writeDefragmentationBegins() {
        let running = RunningDefragmentation(path: configuration.layout.database, begun: state.now, before: statistics)
        defragmentations.append(running)
        logger.info("defragmenting", running.firstFields)
    }

    func writeDefragmentationEnds() {
        guard let running = defragmentations.endFirst(statistics) else { return }
        logger.info("finished defragmenting directory", running.lastFields(after: statistics, now: state.now))
    }

    func writeDefragmentationFailed(_ error: BBoltError) {
        _ = defragmentations.endFirst(statistics)
        logger.error("failed to defragment", [.error(error.description)])
    }

    func writeDefragmentationSkipped(thresholdBytes: UInt64) {
        logger.info(
            "Skipping defragmentation",
            [
                .uint("current-db-size-bytes", statistics.sizeBytes),
                .string("current-db-size", humanizedBytes(statistics.sizeBytes)),
                .uint("current-db-size-in-use-bytes", statistics.sizeInUseBytes),
                .string("current-db-size-in-use", humanizedBytes(statistics.sizeInUseBytes)),
                .uint("bootstrap-defrag-threshold-bytes", thresholdBytes),
                .string("bootstrap-defrag-threshold", humanizedBytes(thresholdBytes)),
            ])
    }

    func writeShrinkingFailed(_ error: BBoltError) {
        logger.warn(
            "failed to return free space of the database to the file system; trying again later",
            [.error(error.description), .duration("retry-after", MemberHost.shrinkingPause)])
    }

    func writeQuotaExceeded() {
        let quota = UInt64(max(0, configuration.storage.effectiveQuotaBytes ?? 0))
        logger.warn(
            "message exceeded backend quota; raising alarm",
            [
                .uint("quota-size-bytes", quota), .string("quota-size", humanizedBytes(quota)),
                .error(EtcdError.noSpace.logText),
            ])
    }

    func write(_ event: QuotaEvent) {
        let quota = state.quota.policy
        let fields: [LogField] = [
            .uint("quota-size-bytes", quota.bytes), .string("quota-size", humanizedBytes(quota.bytes)),
            .uint("current-db-size-bytes", statistics.sizeBytes), .uint("current-db-size-in-use-bytes", statistics.sizeInUseBytes),
            .int("uncommitted-bytes", state.replica.stateMachine.backend.uncommittedBytes),
        ]
        switch event {
        case .nearlyReached:
            logger.warn("the database has reached \(Int(QuotaPolicy.warningPercent)) % of its quota", fields)
        case .writesRefused:
            logger.warn(QuotaMonitor.refusalText, fields + [.uint("reserve-size-bytes", quota.reserveBytes)])
        case .writesAccepted: logger.info("the database has room for ordinary writes again", fields)
        case .alarmEnds: logger.info("the database has room again; disarming the NOSPACE alarm of this member", fields)
        }
    }

    // MARK: Damage and repair

    func writeDatabaseWrittenBack() { logger.warn("the database file was deleted; wrote it back from the open one") }

    func writeKeptDatabase(_ path: String) { logger.write(keptDatabase: path) }

    func writeDatabaseNotLoaded() {
        logger.error("the database cannot be loaded, so this member serves no clients until it is repaired")
    }

    /// - Parameter corruption: nil if the member serves reads again.
    func write(corruption: MemberCorruption?) {
        guard let corruption else { return logger.info("the data of this member are sound again, and it serves reads", [localID]) }
        logger.error("the data of this member are corrupt", [localID, .error(state.readRefusal ?? corruption.cause)] + advice)
    }

    func write(comparisonAfterSkip answers: [DataSummary], voters: Int) {
        logger.info(
            "found no majority with other data after a skipped entry",
            [
                localID, .int("voters-asked", voters),
                .int("hashes", answers.count { $0.hash != nil }), .int("auth-revisions", answers.count { $0.authRevision != 0 }),
            ])
    }

    func write(_ event: RepairEvent) {
        func remote(_ id: MemberID) -> LogField { .string("remote-peer-id", hexadecimal(id)) }
        switch event {
        case .began(let source, let damage):
            logger.warn("repairing the database with another member's copy", [localID, remote(source), .error(damage)])
        case .failed(let reason): logger.warn("an attempt to repair the database has failed", [localID, .error(reason)])
        case .impossible(let reason): logger.error(RepairStatus.blockedText, [localID, .error(reason)] + advice)
        case .finished(let source, let index, let took, let oldFile):
            let kept = oldFile.map { [LogField.string("old-database", $0)] } ?? []
            logger.warn("repaired the database", [localID, remote(source), .uint("index", index), .duration("took", took)] + kept)
        case .copyRequested(let target):
            logger.info("checking the database, to send a copy to a damaged member", [localID, remote(target)])
        }
    }
}

extension ServerLogger {
    func write(keptDatabase path: String) {
        warn("a leader's snapshot replaces the database of this outvoted member; the old one is kept", [.string("old-database", path)])
    }
}

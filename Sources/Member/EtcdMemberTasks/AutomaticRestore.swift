// `--auto-restore`: when the backup of a member without data may be restored, and the attempts to do so. `ClusterSearch` decides whether
// the other members allow it.
//
// A restore takes long. So the member prepares the database, then looks at the backup and asks the others once more, and only then writes
// the log that makes it a member.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdReplica

struct AutomaticRestore {
    /// After a failed request, which needs no operator.
    private static let bucketPauseMax: Duration = .seconds(60)

    private let flags: JoinSettings
    private let files: MemberFiles
    /// The last reading of the backup, and when it will have been silent for long enough.
    private var reading: (survey: BackupSurvey, silentAt: Instant)?
    /// Why the last attempt has failed, and when the next one is due.
    private var failure: (cause: String, until: Instant)?
    /// Whether the backup of the last reading has no key, and an attempt has found nothing else in it to restore.
    private(set) var isEmpty: Bool = false
    /// Each attempt downloads the whole state again.
    private var pause: RetryPause = RetryPause(.seconds(5) ... .seconds(3600))

    init(_ flags: JoinSettings, _ files: MemberFiles) { (self.flags, self.files) = (flags, files) }

    /// - Parameter survey: nil if the backup cannot be read now, or is gone.
    mutating func note(_ survey: BackupSurvey?, now: Instant) {
        guard let survey else { return (reading, isEmpty) = (nil, false) }
        if survey.listingHash == reading?.survey.listingHash, let silentAt = reading?.silentAt { return reading = (survey, silentAt) }
        // The rest of the time is measured here, and each attempt makes sure that the listing is still the same.
        reading = (survey, now + max(.zero, BackupDirectory.silenceOfStoppedWriter - survey.silence))
        (failure, isEmpty) = (nil, false)
        pause.succeeded()
    }

    /// Nil while a person has to decide, and during the pause after a failure.
    func offer(now: Instant) -> ClusterSearch.Restore? {
        guard let reading, doubt == nil, !isEmpty, failure.map({ now >= $0.until }) ?? true else { return nil }
        return ClusterSearch.Restore(ends: reading.survey.ends, isSilent: now >= reading.silentAt)
    }

    /// What keeps the member from restoring a backup that it has read; nil if it only waits.
    var obstacle: String? { reading == nil ? nil : doubt?.description ?? failure?.cause }

    private var doubt: RestoreDoubt? {
        guard let survey = reading?.survey, survey.isOfUsedCluster, case .failure(let doubt) = survey.newest else { return nil }
        return doubt
    }

    /// - Returns: nil if that has failed, or if the backup has changed or is empty.
    mutating func prepare(as cluster: RestoredCluster, _ settings: BootstrapSettings, _ host: some StartHost) throws -> PreparedRestore? {
        guard let survey = reading?.survey else { return nil }
        do {
            if let prepared = try attempt(survey, cluster, settings, host) { return prepared }
            reading?.silentAt = host.now + BackupDirectory.silenceOfStoppedWriter
        } catch {
            failed(error, now: host.now)
        }
        try files.abandonRestore()
        return nil
    }

    private mutating func attempt(
        _ survey: BackupSurvey, _ cluster: RestoredCluster, _ settings: BootstrapSettings, _ host: some StartHost
    ) throws -> PreparedRestore? {
        let backup: BackupDirectory = try host.openBackup()
        // An installation that was interrupted leaves a log without a snapshot.
        if !survey.isOfUsedCluster, !survey.hasSnapshot {
            isEmpty = try backup.isUnchanged(since: survey)
            return nil
        }
        guard let restore = try backup.newestRestore(after: survey) else { return nil }
        if let shortage = host.room()?.shortage(databaseBytes: restore.plan.snapshot.sizeBytes, for: "the restore") {
            throw RestoreDoubt(shortage)
        }
        guard try files.isVacant else { throw RestoreDoubt("somebody else is writing data into \(settings.directory.path)") }
        let prepared: PreparedRestore = try files.prepareRestore(restore, from: backup, as: cluster, settings)
        guard try backup.isUnchanged(since: survey) else { return nil }
        // A cluster that was lost while it created its root user has never opened, and must not open without one.
        let hasServed: Bool = prepared.hasUsersOrLeases && (flags.rootPassword == nil || prepared.hasAuthentication)
        isEmpty = !survey.isOfUsedCluster && prepared.revision <= 1 && !hasServed
        if isEmpty { return nil }
        if prepared.hasAuthentication, flags.listsOthers, !flags.trustsPeers {
            throw RestoreDoubt(
                "the backup has authentication enabled, and the peer port verifies no certificates, so no other member could join. Give "
                    + "all members https peer URLs with --peer-trusted-ca-file, or --allow-unverified-join")
        }
        return prepared
    }

    /// - Returns: whether the directory has the restored member now.
    mutating func complete(_ prepared: PreparedRestore, gate: Gate, origin: UInt64, _ settings: BootstrapSettings, now: Instant) throws
        -> Bool
    {
        do {
            // A flag that is left from an earlier recovery would open the gate.
            try files.markForced(flags.forcesNewCluster)
            try files.completeRestore(prepared, gate: gate, origin: origin, settings)
            return true
        } catch {
            failed(error, now: now)
            try files.abandonRestore()
            return false
        }
    }

    private mutating func failed(_ error: any Error, now: Instant) {
        let next: Duration = pause.failed()
        let isOfBucket: Bool = if case .bucket? = error as? BackupError { true } else { false }
        failure = ("\(error)", now + (isOfBucket ? min(next, Self.bucketPauseMax) : next))
    }
}

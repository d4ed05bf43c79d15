// `--auto-restore`: when the backup of a member without data may be restored, and the attempts to do so. `ClusterSearch` decides whether
// the other members allow it.
//
// A restore takes long. So the member prepares the database, then looks at the backup and asks the others once more, and only then writes
// the log that makes it a member.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdReplica
import EtcdRestore

typealias PreparedRestore = (staged: StagedMember, history: String)

struct AutomaticRestore {
    /// After a failed request, which needs no operator.
    private static let bucketPauseMax: Duration = .seconds(60)

    private let flags: JoinSettings
    private let files: MemberDirectory
    /// The last reading of the backup, and when it will have been silent for long enough.
    private var reading: (survey: BackupSurvey, silentAt: Instant)?
    /// When the backup last could not be read.
    private var outage: Instant?
    /// Why the last attempt has failed, and when the next one is due.
    private var failure: (cause: String, until: Instant)?
    /// Whether the backup of the last reading has no key, and an attempt has found nothing else in it to restore.
    private(set) var isEmpty: Bool = false
    /// Each attempt downloads the whole state again.
    private var pause: RetryPause = RetryPause(.seconds(5) ... .seconds(3600))

    init(_ flags: JoinSettings, _ files: MemberDirectory) { (self.flags, self.files) = (flags, files) }

    /// - Parameter survey: nil if the backup cannot be read now, or is gone.
    mutating func note(_ survey: BackupSurvey?, now: Instant) {
        guard let survey else { return (reading, isEmpty) = (nil, false) }
        if survey.listingHash == reading?.survey.listingHash, let silentAt = reading?.silentAt { return reading = (survey, silentAt) }
        // The rest of the time is measured here, and each attempt makes sure that the listing is still the same.
        reading = (survey, now + max(.zero, BackupDirectory.silenceOfStoppedWriter - survey.silence))
        (failure, isEmpty) = (nil, false)
        pause.succeeded()
    }

    /// A running cluster may have been unable to write, so silence counts from now.
    mutating func noteOutage(now: Instant) { outage = now }

    /// Nil while a person has to decide, and during the pause after a failure.
    func offer(now: Instant) -> ClusterSearch.Restore? {
        guard let reading, doubt == nil, !isEmpty, failure.map({ now >= $0.until }) ?? true else { return nil }
        let silentAt = max(reading.silentAt, outage.map { $0 + BackupDirectory.silenceOfStoppedWriter } ?? now)
        return ClusterSearch.Restore(ends: reading.survey.ends, isSilent: now >= silentAt)
    }

    /// What keeps the member from restoring a backup that it has read; nil if it only waits.
    var obstacle: String? { reading == nil ? nil : doubt?.description ?? failure?.cause }

    private var doubt: RestoreDoubt? {
        guard let survey = reading?.survey, survey.isOfUsedCluster, case .failure(let doubt) = survey.newest else { return nil }
        return doubt
    }

    /// - Returns: nil if that has failed, or if the backup has changed or is empty.
    mutating func prepare(_ restore: Restore, _ settings: BootstrapSettings, _ host: some StartHost) -> PreparedRestore? {
        guard let survey = reading?.survey else { return nil }
        do {
            if let prepared = try attempt(survey, restore, settings, host) { return prepared }
            reading?.silentAt = host.now + BackupDirectory.silenceOfStoppedWriter
        } catch {
            failed(error, now: host.now)
        }
        return nil
    }

    private mutating func attempt(
        _ survey: BackupSurvey, _ given: Restore, _ settings: BootstrapSettings, _ host: some StartHost
    ) throws -> PreparedRestore? {
        let backup: BackupDirectory = try host.openBackup()
        // An installation that was interrupted leaves a log without a snapshot.
        if !survey.isOfUsedCluster, !survey.hasSnapshot {
            isEmpty = try backup.isUnchanged(since: survey)
            return nil
        }
        guard let newest = try backup.newestRestore(after: survey) else { return nil }
        if let shortage = host.room()?.shortage(databaseBytes: newest.plan.snapshot.sizeBytes, for: "the restore") {
            throw RestoreDoubt(shortage)
        }
        var restore = given
        restore.bump = RevisionBump(knownRevision: newest.knownRevision)
        restore.history = newest.note
        restore.databaseOptions = settings.databaseOptions
        restore.logOptions = settings.logOptions
        let staged = try restore.stage(.backup(newest.plan, in: backup), .automatic, in: files.layout, SilentHost(files.disk))
        let verdict = Result { try backup.isUnchanged(since: survey) && accepts(staged.state, survey) }
        if (try? verdict.get()) != true { try staged.abandon() }
        return try verdict.get() ? (staged, newest.history.name) : nil
    }

    private mutating func accepts(_ state: RestoredState, _ survey: BackupSurvey) throws -> Bool {
        // A cluster that was lost while it created its root user has never opened, and must not open without one.
        let hasServed: Bool = state.hasUsersOrLeases && (flags.rootPassword == nil || state.hasAuthentication)
        isEmpty = !survey.isOfUsedCluster && state.revision <= 1 && !hasServed
        if isEmpty { return false }
        if state.hasAuthentication, flags.listsOthers, !flags.trustsPeers {
            throw RestoreDoubt(
                "the backup has authentication enabled, and the peer port verifies no certificates, so no other member could join. Give "
                    + "all members https peer URLs with --peer-trusted-ca-file, or --allow-unverified-join")
        }
        return true
    }

    /// - Returns: whether the directory has the restored member now.
    mutating func complete(_ prepared: PreparedRestore, gate: Gate, now: Instant) -> Bool {
        do {
            try prepared.staged.commit(gate: gate, hasForceFlag: flags.forcesNewCluster)
            return true
        } catch {
            failed(error, now: now)
            return false
        }
    }

    private mutating func failed(_ error: any Error, now: Instant) {
        let next: Duration = pause.failed()
        let isOfBucket: Bool = if case .bucket? = error as? BackupError { true } else { false }
        if isOfBucket { noteOutage(now: now) }
        failure = ("\(error)", now + (isOfBucket ? min(next, Self.bucketPauseMax) : next))
    }
}

// Writes the backups of one member: a log without gaps, and full snapshots beside it.

package import EtcdBackup
package import EtcdBase
package import EtcdFileIO

/// The member that is backed up. Its functions wait for the member's thread, which spends microseconds on them.
package struct BackedUpMember: Sendable {
    package let source: BackupSource
    let walDirectory: String
    /// Nil if the member has ended.
    let position: @Sendable () -> MemberPosition?
    /// A reader of the database with everything that was applied before the call; nil if the database is busy for too long.
    let readDatabase: @Sendable () -> RevocableReader?
    /// What the member knows about its history; nil until it has joined its cluster.
    let history: @Sendable () -> HistoryNote?
    /// Whether it was started with `--force-new-cluster`. It then takes a snapshot, which the members that it has left notice.
    package var isForced: Bool = false

    package init(
        source: BackupSource, walDirectory: String, position: @escaping @Sendable () -> MemberPosition?,
        readDatabase: @escaping @Sendable () -> RevocableReader?, history: @escaping @Sendable () -> HistoryNote?
    ) {
        self.source = source
        self.walDirectory = walDirectory
        self.position = position
        self.readDatabase = readDatabase
        self.history = history
    }
}

package struct MemberPosition: Sendable {
    /// The current time and what the member has applied by now.
    var mark: BackupMark
    /// The term of the last applied entry.
    var term: Term
    /// Whether the member has applied everything that was committed when it was asked. False as well if it cannot find out, because
    /// it has no contact with a majority.
    var isCurrent = true
    /// Whether the member knows that its keys or its database are corrupt.
    var isCorrupt = false
    /// Whether the cluster has served no client yet.
    package var isBehindGate: Bool = false
    package var hasUsersOrLeases: Bool = false

    package init(mark: BackupMark, term: Term, isCurrent: Bool = true, isCorrupt: Bool = false) {
        self.mark = mark
        self.term = term
        self.isCurrent = isCurrent
        self.isCorrupt = isCorrupt
    }
}

package struct BackupInterruption: Error, CustomStringConvertible {
    package let description: String

    package static let memberStopped = BackupInterruption(description: "the member has stopped")
    package static let databaseBusy = BackupInterruption(description: "the database is busy")
    package static let notCurrent = BackupInterruption(description: "the member does not have the newest changes")
    static let corrupt = BackupInterruption(description: "the data of this member are corrupt")
    static let tooSlow = BackupInterruption(description: "copying the database took so long that its file kept growing")
}

/// The member cannot tell yet to which history it belongs, because it has no contact with a majority, or the bucket lacks its last logs.
package struct BackupPostponed: Error {}

/// Confined to the thread for backups. After an error, call `open` again.
package final class BackupWriter {
    /// A write waits a second for its copy, this long in the spool, and then for its upload. Each file costs a request. While the bucket
    /// is behind, the files are as long as in a directory.
    private static let uploadDelays: (usual: Duration, behind: Duration) = (.milliseconds(4500), BackupLogWriter.ageMax)
    private static let earlierSpoolPrefix: String = "cluster-"

    private let member: BackedUpMember
    /// With a bucket, the spool.
    private(set) var directory: BackupDirectory
    let bucket: BucketUploader?
    private let watch: RestoreWatch?
    private let fileSystem: any FileSystem
    /// The number of full snapshots to keep; 0 keeps all.
    private let snapshotsKept: Int
    private var log: BackupLogCopier?
    private var snapshot: BackupSnapshotCopier?
    /// Locks the member's files in the directory.
    private var lock: (any File)?
    /// The last entry of this history in the backup, as it was known before the member was last asked.
    private var endOfHistory: LogIndex = 0
    /// Whether the WAL lacks the entry that follows the newest log in the directory.
    private var hasGap = false
    private var owesSnapshot: Bool
    private var hasPruned: Bool = false
    private var lastVerdict: RestoreVerdict?
    /// The history of the log that this process has written. A new chain after a gap belongs to it, too.
    private var lineage: BackupLineage?
    /// Whether a new chain waits for a majority. The catalog is not read again before that.
    private var awaitsMajority: Bool = false
    /// Where the files are that another cluster has left in the spool, until the host has reported it.
    package var earlierSpool: String?
    package var coverage: BackupCoverage
    private var finished: [BackupFile] = []
    private var removed: [String] = []
    private var unreadable: [BackupError] = []
    /// The histories beside which this member has begun one that continues none, as after the loss of its volume.
    package var unrelatedHistories: [String] = []

    package init(
        _ member: BackedUpMember, _ directory: BackupDirectory, in fileSystem: any FileSystem, snapshotsKept: Int,
        bucket: BucketUploader? = nil, watch: RestoreWatch? = nil
    ) {
        (self.bucket, self.watch) = (bucket, watch)
        owesSnapshot = member.isForced
        coverage = BackupCoverage(logsOvertakeSnapshots: bucket != nil)
        self.member = member
        self.directory = directory
        self.fileSystem = fileSystem
        self.snapshotsKept = snapshotsKept
    }

    /// Continues the member's newest log in the directory. Begins a new one if there is none, or if the WAL cannot continue it.
    /// - Returns: the newest full snapshot that the log continues; nil if the log needs one.
    /// - Throws: `BackupPostponed` if a later call has to decide.
    package func open() throws -> BackupMark? {
        log = nil
        snapshot = nil
        if bucket?.hasLogs == true || awaitsMajority && (member.history() == nil || member.position()?.isCurrent != true) {
            throw BackupPostponed()
        }
        try directory.create()
        // A clean-up may have removed the file of the lock.
        if let path = lock?.path, try directory.sizeBytes(at: path) == nil { lock.take()?.close() }
        if lock == nil { lock = try bucket == nil ? directory.lock(member.source) : lockSpool() }
        if bucket != nil {
            try claimSpool()
            try noteEarlierSpools()
        }
        try completeInterruptedFiles()
        let backup: BackupDirectory = bucket?.view() ?? directory
        let reading: BackupReading? = hasGap && lineage != nil ? nil : try backup.reading()
        let (position, parts): (BackupPosition, [BackupCoverage.Part]) = try backup.answering {
            guard let catalog = reading?.catalog, let position = continuation(in: backup, among: reading?.histories ?? []) else {
                return (try newChain(in: backup, among: reading?.histories ?? []), [])
            }
            let chain: BackupChain? = catalog.chains.first { $0.id == position.chain }
            let files: [(file: BackupFile, time: Int64)] = chain.map { backup.newestFiles(of: $0, catalog) } ?? []
            return (position, files.map { BackupCoverage.Part(file: $0.file, time: $0.time) })
        }
        try begin(at: position, parts, reading)
        return coverage.hasSnapshot && !owesSnapshot ? position.snapshot?.mark : nil
    }

    private func begin(at position: BackupPosition, _ parts: [BackupCoverage.Part], _ reading: BackupReading?) throws {
        bucket?.continues(at: position, unindexed: reading?.catalog.unindexed)
        try watch?.opened(at: position, reading)
        endOfHistory = 0
        coverage.begin(with: parts)
        lineage = position.lineage
        log = try BackupLogCopier(directory, after: position, wal: member.walDirectory, in: fileSystem)
        hasGap = false
    }

    /// Ends the chain under the old key, and begins one of the same history, which needs a full snapshot. No bucket has to answer.
    /// - Returns: false if that is the present key.
    package func take(_ key: BackupKey) throws -> Bool {
        guard !key.isSame(as: directory.key), var copier = log.take() else { return false }
        abandonSnapshot()
        finished.append(try copier.log.finish())
        directory.key = key
        bucket?.take(key)
        coverage.lost(keepsCopies: false)
        hasGap = true
        try begin(at: newChain(in: directory, among: []), [], nil)
        return true
    }

    /// A bucket's own thread does this, because the log must not wait for it.
    func lookAtDirectory(now: Instant) throws {
        guard bucket == nil else { return }
        watch?.wrote(finished, upTo: log?.log.position)
        try watch?.look(in: directory, now: now)
    }

    /// All members ask for the same lock, because each would upload the other's files to its own bucket.
    private func lockSpool() throws -> any File {
        do throws(BackupError) {
            return try directory.lock(BackupSource(clusterID: 0, memberID: 0))
        } catch {
            guard case .inUse = error else { throw error }
            throw BackupInterruption(description: "another member uses \(directory.path); give each its own --backup-spool-dir")
        }
    }

    /// A machine can lose its data and keep its spool. After a restore, an upload of those files would look as if the old cluster had gone
    /// on, and nobody could tell which history is the newest.
    private func claimSpool() throws {
        let (note, own): (String, String) = (join(directory.path, ".cluster"), hexadecimal(member.source.clusterID))
        let noted: String? = try fileSystem.exists(note) ? String(decoding: fileSystem.contents(of: note).array, as: UTF8.self) : nil
        if noted == own { return }
        let files: [BackupFile] = try directory.files()
        if let earlier = noted.flatMap({ ClusterID($0, radix: 16) }), !files.isEmpty {
            let folder: String = join(directory.path, Self.earlierSpoolPrefix + hexadecimal(earlier))
            try fileSystem.createDirectory(folder, mode: 0o700)
            for file in files { try fileSystem.rename(file.path, to: join(folder, file.name.description)) }
            for path in [folder, directory.path] { try fileSystem.syncDirectory(path) }
            earlierSpool = folder
        }
        try fileSystem.replaceContents(of: note, with: Bytes(own))
    }

    private func noteEarlierSpools() throws {
        for name in try fileSystem.list(directory.path) where name.hasPrefix(Self.earlierSpoolPrefix) {
            let earlier = BackupDirectory(join(directory.path, name), fileSystem: fileSystem, key: directory.key)
            // Files that do not open are no reason to stop the backup.
            if let ends = try? earlier.lastIndexes() { watch?.note(spooled: ends) }
        }
    }

    /// - Throws: `BackupPostponed` if the bucket lacks a log, so that it does not show yet where the chain ends.
    private func completeInterruptedFiles() throws {
        var sources: Set<BackupSource> = [member.source]
        // Nobody else writes to a spool, but this member may have had another ID.
        for file in try bucket == nil ? [] : directory.files() {
            switch file.name {
            case .partialLog(_, let id, _, _), .partialSnapshot(_, let id, _):
                sources.insert(BackupSource(clusterID: member.source.clusterID, memberID: id))
            case .log, .snapshot, .abandonment: break
            }
        }
        for source in sources {
            let interrupted: (finished: [BackupFile], unreadable: [BackupError]) = try directory.completeInterruptedFiles(of: source)
            if bucket == nil { finished += interrupted.finished }
            unreadable += interrupted.unreadable
        }
        try bucket?.add(directory.files().filter(\.name.isFinished))
        if bucket?.hasLogs == true { throw BackupPostponed() }
    }

    /// The files of the histories that this member does not write.
    package func foreignFiles() throws -> [BackupFileName] {
        let histories: [BackupHistory] = directory.histories(in: try directory.catalog())
        let (own, others) = (
            histories.filter { $0.ids.contains(lineage?.id ?? 0) }, histories.filter { !$0.ids.contains(lineage?.id ?? 0) }
        )
        func names(_ part: [BackupHistory]) -> [BackupFileName] {
            part.flatMap(\.chains).flatMap { $0.files.map(\.file.name) + $0.snapshots.map(\.name) }
        }
        return Set(names(others)).subtracting(names(own)).filter(\.isFinished)
    }

    /// Looks for the files that the newest state needs.
    /// - Parameter mayBeGone: whether `--backup-command` may have moved a file.
    /// - Returns: a finished file that is missing, or has another size.
    /// - Throws: if the unfinished file is missing, because its further entries would go nowhere.
    package func lostFile(mayBeGone: (BackupFileName) -> Bool) throws -> BackupFile? {
        if let path = log?.log.path, try directory.sizeBytes(at: path) == nil {
            throw BackupInterruption(description: "\(path) was removed while the member wrote it")
        }
        if let bucket { return bucket.lostFile(among: coverage.hasSnapshot ? coverage.parts.map(\.file) : []) }
        guard coverage.hasSnapshot else { return nil }
        return try coverage.parts.map(\.file).first { try !mayBeGone($0.name) && directory.sizeBytes(at: $0.path) != $0.sizeBytes }
    }

    private var entries: AppliedEntries { AppliedEntries(fileSystem, walDirectory: member.walDirectory) }

    private func continuation(in backup: BackupDirectory, among histories: [BackupHistory]) -> BackupPosition? {
        guard !hasGap, var position = backup.continuation(of: member.source, among: histories, entry: entries.entry) else { return nil }
        if let origin = member.history()?.id { position.lineage?.origin = origin }
        return position
    }

    private func newChain(in backup: BackupDirectory, among histories: [BackupHistory]) throws -> BackupPosition {
        // The histories were read first. If one has entries that the member lacks afterwards, it is not the member's.
        try backup.requireAnswers()
        awaitsMajority = lineage == nil
        guard let note = member.history(), let current = member.position(), current.isCurrent || lineage != nil else {
            throw BackupPostponed()
        }
        awaitsMajority = false
        var position = BackupPosition.newChain(member.source, term: current.term, mark: current.mark)
        let chosen = lineage ?? backup.lineage(at: position, note: note, among: histories, entry: entries.entry)
        try backup.requireAnswers()
        if lineage == nil, chosen.isUnrelated(to: histories) { unrelatedHistories = histories.filter { !$0.snapshots.isEmpty }.map(\.name) }
        (position.lineage, position.isBehindGate) = (chosen.anchored(after: entries.recent(upTo: position.index)), current.isBehindGate)
        position.hasUsersOrLeases = current.hasUsersOrLeases
        return position
    }

    /// Copies everything that the member has applied.
    /// - Parameter isLast: whether the member stops.
    /// - Returns: the time up to which the backup is complete; nil if it may lack changes, which a later call will find.
    /// - Throws: `BackupGap` if the WAL lacks the next entry, or the member was repaired. `open` then begins a new log.
    package func copyLog(isLast: Bool = false) throws -> Int64? {
        guard bucket?.isFull != true, var copier = log.take() else { return nil }
        guard let position = member.position() else { throw BackupInterruption.memberStopped }
        do {
            // A new mark shows that this cluster has gone on, so that no restore takes a drill for its successor.
            let verdict: RestoreVerdict? = watch?.verdict
            if exchange(&lastVerdict, with: verdict) != verdict, verdict?.problem != nil { copier.isMarkUrgent = true }
            let known: Int = finished.count
            let delay: Duration? = bucket.map { $0.hasLogs ? Self.uploadDelays.behind : Self.uploadDelays.usual }
            let isComplete = try copier.copy(upTo: position, isLast: isLast, uploadDelay: delay, finished: &finished)
            coverage.add(logs: finished.dropFirst(known))
            if isComplete { coverage.completed(at: position.mark.time, isInFinishedFiles: !copier.log.hasEntries) }
            let lacksEntries = isComplete && endOfHistory > position.mark.index
            endOfHistory = watch?.endOfHistory ?? 0
            if lacksEntries || isComplete && watch?.isForked == true, !isLast {
                finished.append(try copier.log.finish())
                lineage = nil
                throw BackupGap(description: "another cluster with a copy of this cluster's data has written to its history")
            }
            // The snapshots of a chain with corruption are never trusted again.
            if copier.log.position.isCorrupt, !position.isCorrupt, isComplete, !isLast {
                finished.append(try copier.log.finish())
                throw BackupGap(description: "the member's data were corrupt, and are sound again", followsRepair: true)
            }
            log = copier
            return isComplete ? position.mark.time : nil
        } catch {
            hasGap = error is BackupGap
            throw error
        }
    }

    /// Finishes the last file of the log.
    package func close() throws {
        defer {
            lock?.close()
            lock = nil
        }
        if var copier = log.take() { finished.append(try copier.log.finish()) }
    }

    /// - Parameter checkSpace: throws if there is no space for that many bytes.
    package func beginSnapshot(checkSpace: (UInt64) throws -> Void) throws {
        guard let reader = member.readDatabase() else { throw BackupInterruption.databaseBusy }
        try checkSpace(reader.sizeBytes)
        let position = try soundPosition()
        // A restore to the time of the snapshot would lack the newest changes.
        if !position.isCurrent { throw BackupInterruption.notCurrent }
        snapshot = try BackupSnapshotCopier(reader, into: directory, of: member.source, time: position.mark.time)
    }

    /// Removes an unfinished snapshot at once, because the member may need its space before the next attempt.
    package func abandonSnapshot() {
        snapshot = nil
        // Without the lock, the file would belong to another process.
        if lock != nil { try? directory.removePartialSnapshots(of: member.source) }
    }

    /// - Throws: if the member is known to be corrupt. Its full snapshots would replace sound ones.
    private func soundPosition() throws -> MemberPosition {
        guard let position = member.position() else { throw BackupInterruption.memberStopped }
        if position.isCorrupt { throw BackupInterruption.corrupt }
        return position
    }

    /// Copies or checks the next part of the snapshot. When it is complete, removes the files that are not needed any more.
    /// - Returns: the complete snapshot; nil if there is more to do.
    package func copySnapshot() throws -> (mark: BackupMark, sizeBytes: UInt64)? {
        guard var copied = log.take(), var copier = snapshot.take() else { return nil }
        guard try copier.copyPart() else {
            snapshot = consume copier
            log = copied
            return nil
        }
        // The member may have found out during the copy that it is corrupt.
        _ = try soundPosition()
        let result = (copier.mark, copier.sizeBytes)
        let files: [BackupFile] = try copier.publish(in: &copied.log)
        finished += files
        owesSnapshot = false
        coverage.published(files, at: result.0)
        log = copied
        if snapshotsKept > 0, bucket == nil {
            _ = try directory.prune(keeping: snapshotsKept, of: member.source, chain: copied.log.position.chain) {
                removed.append($0.name.description)
            }
            hasPruned = true
        }
        return result
    }

    /// A full directory gets no snapshot, so a lower `--backup-keep` would never apply.
    /// - Returns: whether a file was removed.
    func makeRoom() throws -> Bool {
        guard snapshotsKept > 0, bucket == nil, lock != nil, !hasPruned else { return false }
        // As for a new chain, the histories are read before the member is asked.
        let reading = try directory.reading()
        guard let note = member.history(), let current = member.position(), current.isCurrent, !current.isCorrupt else { return false }
        let position = BackupPosition.newChain(member.source, term: current.term, mark: current.mark)
        let own = lineage ?? directory.lineage(at: position, note: note, among: reading.histories, entry: entries.entry)
        let hasRemoved = try reading.makeRoom(keeping: snapshotsKept, of: member.source, history: own.id) {
            removed.append($0.name.description)
        }
        hasPruned = true
        return hasRemoved
    }

    /// The files that were finished since the last call, the names of those that were removed, and the reasons why unfinished ones could
    /// not be read. A bucket's uploads begin here.
    package func takeChanges() -> (finished: [BackupFile], removed: [String], unreadable: [BackupError]) {
        defer { (finished, removed, unreadable) = ([], [], []) }
        watch?.wrote(finished, upTo: log?.log.position)
        bucket?.add(finished)
        return (finished, removed, unreadable)
    }
}

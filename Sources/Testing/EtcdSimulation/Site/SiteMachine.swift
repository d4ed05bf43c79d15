// A machine of a site, and the process that writes its backups.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdWAL
import Synchronization

final class SiteDestination {
    /// Nil for a directory on `disk`.
    let bucket: SimulatedBucket?
    let disk: SimulatedDisk = SimulatedDisk(seed: 1)
    /// The writes in the histories that the operator has abandoned.
    var abandoned: Set<Int> = []

    init(isBucket: Bool) throws {
        bucket = isBucket ? SimulatedBucket(.init(rng: SeededRandom(seed: 1))) : nil
        try BackupDirectory("backup", fileSystem: disk).create()
    }

    var isAway: Bool { bucket?.state.withLock { $0.isAway } == true }

    func open(_ key: BackupKey?) -> BackupDirectory {
        bucket.map { BackupDirectory($0, key: key) } ?? BackupDirectory("backup", fileSystem: disk, key: key)
    }
}

final class SiteMachine {
    static let spool: String = "spool"

    let id: MemberID
    let destination: SiteDestination
    var disk: SimulatedDisk = SimulatedDisk(seed: 1)
    var key: BackupKey?
    var clockErrorSeconds: Int64 = 0
    var process: SiteProcess?
    /// How many entries of its cluster it has. Without a quorum, it gets no further ones.
    var entryCount: Int = 0

    init(id: MemberID, _ destination: SiteDestination, key: BackupKey?) {
        self.id = id
        self.destination = destination
        self.key = key
    }

    func copy() -> SiteMachine {
        let other = SiteMachine(id: id, destination, key: key)
        other.disk = disk.copy()
        return other
    }
}

final class SiteProcess: BackupHost {
    static let hashKey: Bytes = "hash"

    private final class Answers: Sendable {
        let last: Mutex<(position: MemberPosition?, database: RevocableReader?)> = Mutex((nil, nil))
    }

    let watch: RestoreWatch = RestoreWatch(restoresItself: true)
    private unowned let life: SiteLife
    private unowned let cluster: SiteCluster
    private unowned let machine: SiteMachine
    private let answers: Answers = Answers()
    private let uploader: BucketUploader?
    private let database: Database
    private var driver: BackupDriver
    private var log: WriteAheadLog
    private var saved: Int = 0
    private var isFailing: Bool = false
    private(set) var now: Instant = Instant(nanoseconds: 0)
    private(set) var isRestorable: Bool = false

    init(_ life: SiteLife, _ cluster: SiteCluster, _ machine: SiteMachine, isForced: Bool) throws {
        (self.life, self.cluster, self.machine) = (life, cluster, machine)
        if cluster.hasQuorum { machine.entryCount = cluster.data.entries.count }
        let (disk, note) = (machine.disk, cluster.data.note)
        try disk.removeTree("wal")
        log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: .init(segmentSizeBytes: 4096))
        database = try Database.open("db", fileSystem: SimulatedDisk(seed: 1))
        var member = BackedUpMember(
            source: BackupSource(clusterID: cluster.data.clusterID, memberID: machine.id), walDirectory: "wal",
            position: { [answers] in answers.last.withLock { $0.position } },
            readDatabase: { [answers] in answers.last.withLock { $0.database.take() } }, history: { note })
        member.isForced = isForced
        let kept = life.snapshots.kept
        uploader = machine.destination.bucket.map {
            BucketUploader($0, spool: SiteMachine.spool, in: disk, key: machine.key, of: member.source, snapshotsKept: kept)
        }
        let directory =
            uploader == nil ? machine.destination.open(machine.key) : BackupDirectory(SiteMachine.spool, fileSystem: disk, key: machine.key)
        let writer = BackupWriter(member, directory, in: disk, snapshotsKept: kept, bucket: uploader, watch: watch)
        driver = BackupDriver(writer, snapshotInterval: life.snapshots.interval)
    }

    var finding: String? {
        if isFailing || !isRestorable || driver.snapshotTime == 0 { return "the backup fails" }
        return watch.keysDiffer ? "the keys differ" : watch.verdict?.problem
    }

    private var entries: ArraySlice<Entry> { cluster.data.entries.prefix(cluster.hasQuorum ? .max : machine.entryCount) }

    /// Does the work of one second.
    func run() throws {
        machine.entryCount = entries.count
        if let last = entries.last, saved < entries.count {
            try log.save(Array(entries[saved...]), HardState(term: last.term, vote: 1, commit: last.index))
            saved = entries.count
        }
        let begun = Instant(nanoseconds: 0) + .seconds(life.second)
        now = begun
        while now < begun + .seconds(1) {
            let step = driver.next(now: now)
            if case .wait(let pause) = step {
                now = now + pause
                continue
            }
            try answer(needsDatabase: step == .beginSnapshot)
            driver.take(step, self)
            upload()
        }
        now = begun
        upload()
    }

    func stop() throws {
        try answer(needsDatabase: false)
        driver.finish(self)
        upload()
    }

    private func answer(needsDatabase: Bool) throws {
        let (index, state) = (LogIndex(entries.count), cluster.data.states[entries.count])
        let mark = BackupMark(time: unixTime, index: index, revision: state.revision)
        var position = MemberPosition(mark: mark, term: entries.last?.term ?? 0, isCurrent: cluster.hasQuorum)
        position.isBehindGate = life.second < cluster.opensAt ?? .max
        answers.last.withLock { $0.position = position }
        guard needsDatabase else { return }
        let transaction = try database.beginWrite()
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.consistentIndex, storedNumber(index))
        try transaction.createBucketIfMissing(Bucket.meta.name).put(
            Self.hashKey, Bytes("\(state.hash) \(state.revision) \(state.writeCount)"))
        try transaction.createBucketIfMissing(Bucket.key.name).put(RevisionKey(Revision(main: state.revision)).bytes, "row")
        try transaction.commit()
        let reader = RevocableReader(database.beginRead(), quotaBytes: 0, now: now)
        answers.last.withLock { $0.database = reader }
    }

    private func upload() {
        _ = driver.writer.takeChanges()
        defer { isRestorable = driver.writer.coverage.newest(isCopied: uploader?.isUploaded) != nil }
        guard let uploader, !machine.destination.isAway else { return }
        do {
            while try uploader.uploadLog() {}
            _ = try uploader.uploadSnapshot()
            try uploader.prune(showing: watch, now: now) { _ in life.count(.pruning) }
            if life.second % 60 == 0 { try uploader.check() }
            try uploader.show(to: watch, now: now)
        } catch {
            report(.failed(error, isOfLog: true, isOfBucket: true))
        }
    }

    var unixTime: Int64 { life.readClock() + machine.clockErrorSeconds * SiteLife.nanoseconds }
    var command: (any BackupCopier)? { nil }
    func key() -> BackupKey? { machine.key }
    func checkSpace(_ bytes: UInt64) {}

    func report(_ notice: BackupNotice) {
        if case .copiedLog = notice { return isFailing = false }
        if case .failed = notice { isFailing = true }
        life.record("member \(machine.id) of \(cluster.name): \(notice)")
    }
}

// The simulator as the host of a running member's backups. Events take the place of the threads for the writer and the uploads.

import EtcdBBolt
import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdReplica
import EtcdSimulatedDisk
import Synchronization

final class SimulatedBackup: BackupHost {
    /// The time of the marks when a run begins.
    static let epoch: Int64 = 1 << 60
    static let spool: String = "d/.backup-spool"
    /// Few and frequent, so that the bucket is pruned during a run.
    private static let snapshots: (interval: Duration, kept: Int) = (.seconds(8), 2)

    /// The writer's questions would block, so the member answers them before each step.
    private final class Answers: Sendable {
        let last: Mutex<(position: MemberPosition?, database: RevocableReader?, note: HistoryNote?)> = Mutex((nil, nil, nil))
    }

    private unowned let world: World
    private unowned let member: SimulatedMember
    private let answers: Answers = Answers()
    private let uploader: BucketUploader
    private var driver: BackupDriver
    let watch: RestoreWatch = RestoreWatch(restoresItself: true)
    /// The time of the newest state that the member says can be restored.
    private(set) var claim: Int64?

    init(_ world: World, _ member: SimulatedMember, cluster: ClusterID) {
        (self.world, self.member) = (world, member)
        let source: BackupSource = BackupSource(clusterID: cluster, memberID: member.id)
        uploader = BucketUploader(
            world.bucket, spool: Self.spool, in: member.disk, key: nil, of: source, snapshotsKept: Self.snapshots.kept)
        let backedUp: BackedUpMember = BackedUpMember(
            source: source, walDirectory: SimulatedMember.directory.wal, position: { [answers] in answers.last.withLock { $0.position } },
            readDatabase: { [answers] in answers.last.withLock { $0.database.take() } },
            history: { [answers] in answers.last.withLock { $0.note } })
        let writer = BackupWriter(
            backedUp, BackupDirectory(Self.spool, fileSystem: member.disk), in: member.disk, snapshotsKept: Self.snapshots.kept,
            bucket: uploader, watch: watch)
        driver = BackupDriver(writer, snapshotInterval: Self.snapshots.interval)
        plan()
        upload()
    }

    private var note: HistoryNote? { answers.last.withLock { $0.note } }

    private func plan() {
        let step: BackupPlanner.Step = driver.next(now: now)
        if case .wait(let pause) = step {
            return world.later(on: member, after: max(VirtualTime(pause), .milliseconds(5))) { [self] in plan() }
        }
        let asked: VirtualTime = world.now
        world.request(.readIndex, of: member) { [self] response in
            let isCurrent: Bool = if case .current(.success) = response { true } else { false }
            guard step == .beginSnapshot else { return take(step, asked: asked, isCurrent: isCurrent) }
            world.request(.readDatabase, of: member) { [self] response in
                guard case .database(let reader) = response else { return }
                let revocable: RevocableReader = RevocableReader(reader, quotaBytes: 0, now: world.clock(member))
                answers.last.withLock { $0.database = revocable }
                take(step, asked: asked, isCurrent: isCurrent)
            }
        }
    }

    private func take(_ step: BackupPlanner.Step, asked: VirtualTime, isCurrent: Bool) {
        guard let state = member.state else { return }
        let mark: BackupMark = BackupMark(time: Self.epoch + Int64(asked), index: state.appliedIndex, revision: state.view.latestRevision)
        var position: MemberPosition = MemberPosition(
            mark: mark, term: state.replica.consensus.term(at: mark.index) ?? 0, isCurrent: isCurrent)
        position.isBehindGate = member.process?.keeper?.isClusterHeld == true && world.settings.bug != .forgetGateInBackup
        position.hasUsersOrLeases = state.hasUsersOrLeases
        take(step, at: position, whenDurable: mark.index)
    }

    private func take(_ step: BackupPlanner.Step, at position: MemberPosition, whenDurable index: LogIndex) {
        guard let state = member.state else { return }
        guard state.replica.durableIndex >= index else {
            return world.later(on: member, after: .milliseconds(10)) { [self] in take(step, at: position, whenDurable: index) }
        }
        let note: HistoryNote? = note ?? settledNote(state)
        answers.last.withLock { ($0.position, $0.note) = (position, note) }
        world.setBucketClock()
        driver.take(step, self)
        _ = driver.writer.takeChanges()
        plan()
    }

    var now: Instant { world.clock(member) }
    var unixTime: Int64 { Self.epoch + Int64(world.now) }
    var command: (any BackupCopier)? { nil }
    func key() -> BackupKey? { nil }
    func checkSpace(_ bytes: UInt64) {}

    func report(_ notice: BackupNotice) {
        if case .failed(let error, _, _) = notice { world.record("\(member.name) fails to back up: \(error)") }
    }

    /// What the member's files and the other members know of the history; nil until the member has published itself.
    private func settledNote(_ state: MemberState) -> HistoryNote? {
        guard state.membership.local?.isStarted == true else { return nil }
        let directory: DataDirectory = SimulatedMember.directory
        var note: HistoryNote = member.files[.history] ?? HistoryNote()
        let log = AppliedEntries(member.disk, walDirectory: directory.wal).history(upTo: state.replica.durableIndex)
        let others = world.members.filter { $0.state?.identity.fits(state.identity) == true }
        note.settle(by: log, others: others.compactMap { $0.process?.backup?.note })
        return note.id != nil && (try? member.files.write(.history, note)) != nil ? note : nil
    }

    private func upload() {
        world.later(on: member, after: .milliseconds(.random(in: 20...400, using: &world.rng))) { [self] in
            world.setBucketClock()
            switch Int.random(in: 0..<10, using: &world.rng) {
            case 0..<6: _ = try? uploader.uploadLog()
            case 6..<8: _ = try? uploader.uploadSnapshot()
            case 8: try? uploader.prune(showing: watch, now: now) { _ in world.counts.prunedFiles += 1 }
            default: try? uploader.show(to: watch, now: now)
            }
            claim = driver.writer.coverage.newest(isCopied: uploader.isUploaded)
            try world.judge.reviewBackup(of: member)
            upload()
        }
    }
}

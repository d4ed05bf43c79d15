// Keeps starts fast: saves the key index while the member runs, so that a start after a crash reads only newer rows of the database.
// After such a start, it searches the free pages, which only a stopped member stores.

import EtcdBBolt
import EtcdBase
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import NIOCore

/// Confined to the member's event loop.
final class DatabaseUpkeep {
    /// The time between two calls of `run`.
    static let interval: TimeAmount = .seconds(5)

    /// An estimate for keys of ordinary length.
    private static let bytesPerKey = 128

    private unowned let member: MemberHost
    private let file: KeyIndexFile
    /// The database as it was opened, until the search of its free pages begins.
    private var unsearched: ReadTransaction?
    private var schedule = KeyIndexSchedule(now: MemberHost.now())
    private var isSaving = false

    init(_ member: MemberHost, _ file: KeyIndexFile, unsearched: ReadTransaction?) {
        self.member = member
        self.file = file
        self.unsearched = unsearched
    }

    func run() {
        if let database = unsearched.take() { searchFreePages(database) }
        let (view, now) = (member.view, MemberHost.now())
        guard !isSaving, member.state.corruption == nil,
            schedule.isDue(view, databaseBytes: member.statistics.sizeBytes, now: now)
        else { return }
        guard hasSpace(keyCount: view.keyCount) else { return schedule.failed(now: now) }
        // There is none while a compaction is under way.
        guard let checkpoint = member.state.replica.apply.keyIndexCheckpoint else { return }
        let pace = BackgroundPace(until: member.threads.isStopping)
        isSaving = true
        member.run(.saveKeyIndex(checkpoint, to: file, pause: { pace.pause() })) { [weak self] problem in
            guard let self else { return }
            isSaving = false
            guard let problem else { return schedule.saved(view, now: MemberHost.now()) }
            schedule.failed(now: MemberHost.now())
            member.logger.warn("failed to save the key index, so a start after a crash reads the whole database", [.error(problem)])
        }
    }

    /// Without space for its log, the member would stop.
    private func hasSpace(keyCount: Int) -> Bool {
        let directory = member.configuration.dataDirectory
        let reserve = DiskReserve(directory: directory, memberDirectories: [directory])
        do throws(InsufficientSpace) { try reserve.check(UInt64(keyCount * Self.bytesPerKey)) } catch { return false }
        return true
    }

    private func searchFreePages(_ database: ReadTransaction) {
        // Until the search has ended, each commit makes the file larger, so it may use half of the time.
        let pace = BackgroundPace(pauseFactor: 1, until: member.threads.isStopping)
        member.run(.searchFreePages(database, pause: { pace.pause() })) { [weak self] error in
            guard let self, let error else { return }
            member.logger.error("cannot search the free pages of the database, so it only grows", [.error(error), member.repair])
        }
    }
}

/// Decides when the key index of a running member is saved.
struct KeyIndexSchedule {
    /// The shortest time between two saved files. Saving needs processor time and memory in proportion to the number of keys, and each
    /// key that is changed meanwhile costs the member a copy of a small part of the index.
    private static let pauseMin = Duration.seconds(300)
    /// The first file is saved earlier, so that a member that crashes often doesn't read its whole database each time.
    private static let firstPause = Duration.seconds(60)
    /// A start reads a smaller database as a whole in about a second.
    private static let databaseBytesMin: UInt64 = 256 << 20

    private var nextTime: Instant
    /// The newest revision in the file; 0 if it is unknown.
    private var savedRevision: Int64 = 0

    init(now: Instant) {
        nextTime = now + Self.firstPause
    }

    func isDue(_ view: StoreView, databaseBytes: UInt64, now: Instant) -> Bool {
        isDue(
            revision: view.latestRevision, compactRevision: view.compactRevision, keyCount: view.keyCount, databaseBytes: databaseBytes,
            now: now)
    }

    func isDue(revision: Int64, compactRevision: Int64, keyCount: Int, databaseBytes: UInt64, now: Instant) -> Bool {
        guard now >= nextTime, databaseBytes >= Self.databaseBytesMin else { return false }
        // After a compaction at a newer revision, the file is useless. Otherwise a start has to read the rows that are newer.
        return compactRevision > savedRevision || revision - savedRevision > Int64(keyCount / 100)
    }

    mutating func saved(_ view: StoreView, now: Instant) { saved(revision: view.latestRevision, now: now) }

    mutating func saved(revision: Int64, now: Instant) {
        savedRevision = revision
        nextTime = now + Self.pauseMin
    }

    mutating func failed(now: Instant) { nextTime = now + Self.pauseMin }
}

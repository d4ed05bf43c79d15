// Keeps starts fast: saves the key index while the member runs, so that the journal that a start after a crash reads is short.
// After such a start, it searches the free pages, which only a stopped member stores. It also checks the database, after the start
// and daily.

import EtcdBBolt
import EtcdBase
import EtcdCondition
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
    /// Rows that nobody reads would otherwise be found damaged only when they are needed.
    private static let checkInterval = Duration.seconds(24 * 3600)

    private unowned let member: MemberHost
    private let file: KeyIndexFile
    /// The database as it was opened, until the search of its free pages begins.
    private var unsearched: ReadTransaction?
    private var schedule = KeyIndexSchedule(now: MemberHost.now())
    private var nextCheck = MemberHost.now()
    private var isSaving = false
    private var hasUnsavedConfirmation = false

    init(_ member: MemberHost, _ file: KeyIndexFile, unsearched: ReadTransaction?) {
        self.member = member
        self.file = file
        self.unsearched = unsearched
    }

    func saveConfirmation() {
        hasUnsavedConfirmation = true
        saveKeyIndex()
    }

    func run() {
        if let database = unsearched.take() { searchFreePages(database) }
        saveKeyIndex()
        if MemberHost.now() >= nextCheck { checkDatabase() }
    }

    /// Begins the check of the database, unless space is short. The check reads from a transaction, and until this ends, after up
    /// to a minute, writes cannot reuse the pages that they free.
    private func checkDatabase() {
        guard !member.state.quota.isNearlyReached, member.alarms.members.isEmpty else { return }
        nextCheck = MemberHost.now() + Self.checkInterval
        let pace = BackgroundPace(until: member.threads.isStopping, unless: member.threads.hurries)
        member.run(.checkDatabase(pause: { pace.pause() })) { [weak self] problem in
            guard let self, let problem else { return }
            member.logger.error(
                "the regular check has found a problem in the database",
                [.string("local-member-id", hexadecimal(member.memberID)), .error(problem)] + member.log.advice)
        }
    }

    private func saveKeyIndex() {
        let (view, now) = (member.view, MemberHost.now())
        guard !isSaving, member.condition.allows(.saveChecksums),
            hasUnsavedConfirmation || schedule.isDue(journalBytes: file.journalBytes, keyCount: view.keyCount, now: now)
        else { return }
        guard hasSpace(keyCount: view.keyCount) else { return schedule.ended(now: now) }
        // There is none while a compaction is under way.
        guard let checkpoint = member.state.replica.keyIndexCheckpoint else { return }
        let pace = BackgroundPace(until: member.threads.isStopping, unless: member.threads.hurries)
        let isConfirmation = exchange(&hasUnsavedConfirmation, with: false)
        isSaving = true
        member.run(.saveKeyIndex(checkpoint, to: file, pause: { pace.pause() })) { [weak self] problem in
            guard let self else { return }
            isSaving = false
            schedule.ended(now: MemberHost.now())
            if isConfirmation, problem == nil { member.logger.info("saved the confirmed checksums") }
            guard let problem else { return }
            member.logger.warn("failed to save the key index, so a start after a crash takes longer", [.error(problem)])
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
            member.logger.error("cannot search the free pages of the database, so it only grows", [.error(error)] + member.log.advice)
        }
    }
}

/// Decides when the key index of a running member is saved.
struct KeyIndexSchedule {
    /// The shortest time between two saved files. Saving needs processor time and memory in proportion to the number of keys, and each
    /// key that is changed meanwhile costs the member a copy of a small part of the index.
    private static let pauseMin = Duration.seconds(300)
    /// The first file is saved earlier, so that the journal of a member that crashes often does not grow forever.
    private static let firstPause = Duration.seconds(60)
    /// A start reads a shorter journal in a few milliseconds.
    private static let journalBytesMin: UInt64 = 1 << 20
    /// With keys of ordinary length, such a journal has changed a tenth of them.
    private static let journalBytesPerKey: UInt64 = 6

    private var nextTime: Instant

    init(now: Instant) {
        nextTime = now + Self.firstPause
    }

    /// - Parameter journalBytes: see `KeyIndexFile.journalBytes`.
    func isDue(journalBytes: UInt64?, keyCount: Int, now: Instant) -> Bool {
        now >= nextTime && journalBytes ?? .max > max(Self.journalBytesMin, UInt64(keyCount) * Self.journalBytesPerKey)
    }

    /// To be called after each attempt.
    mutating func ended(now: Instant) { nextTime = now + Self.pauseMin }
}

// Keeps a running member's `RestoreVerdict` true. The catalog of a bucket takes a thousand requests, so it is read only when a look at a
// few names gives a reason.

package import EtcdBackup
package import EtcdBase
import Synchronization

package final class RestoreWatch: Sendable {
    private static let intervals: (smallDirectory: Duration, otherwise: Duration) = (.seconds(15), .seconds(60))
    /// A reason that lasts, such as another cluster that keeps writing, gets a reading each minute for so many files.
    private static let filesPerMinute: Int = 7000
    private static let restMax: Duration = .seconds(600)
    /// No name shows a clone that continues the chain of a stopped member, while the locks keep its other members out.
    private static let comparisonInterval: Duration = .seconds(120)
    /// Ten minutes of writes to a bucket.
    private static let digestsMax: Int = 120
    /// Each may cost a request in each look.
    private static let watchedHistoriesMax: Int = 3

    /// What the last reading has found.
    private struct Knowledge {
        var verdict: RestoreVerdict?
        /// The hashes of the logs with their sizes, and all other files.
        var logs: Set<Int> = []
        var landmarks: Set<BackupFile> = []
        /// Of this history.
        var ids: Set<UInt64> = []
        var members: Set<MemberID> = []
        var endOfHistory: LogIndex = 0
        var isForked: Bool = false
        /// The highest number of a finished file in the member's chain.
        var lastSequence: UInt64 = 0
        var endsOfOthers: [LogIndex] = []
        var hasOtherKey: Bool = false
        var memory: BackupCatalog.Memory = .init()
    }

    private struct State {
        var own: BackupPosition?
        /// The files of this chain since the last reading.
        var written: Set<BackupFileName> = []
        /// The digests that its last logs follow. A clone goes on from one of them.
        var digests: [String] = []
        var known: Knowledge = Knowledge()
        /// Whether the member has written something that changes the verdict.
        var isOutdated: Bool = false
        var nextLook: Instant?
        var readAt: Instant = Instant(nanoseconds: 0)
        var restsUntil: Instant = Instant(nanoseconds: 0)
        /// At the last look: the member's last entry, and that of the others.
        var lastIndexes: (own: LogIndex, others: LogIndex) = (0, 0)
        /// When files of another key were first seen, or last added; nil if that is long ago.
        var otherKeyAt: Instant?
        var keysDiffer: Bool = false
    }

    private let restoresItself: Bool
    private let state: Mutex<State> = Mutex(State())
    private let spooled: Mutex<[UInt64: LogIndex]> = Mutex([:])

    package init(restoresItself: Bool) { self.restoresItself = restoresItself }

    /// Nil until the backup has the member's chain.
    package var verdict: RestoreVerdict? { state.withLock { $0.known.verdict } }
    /// Whether somebody is writing files that this member's key does not open.
    package var keysDiffer: Bool { state.withLock { $0.keysDiffer } }
    var endOfHistory: LogIndex { state.withLock { $0.known.endOfHistory } }
    var isForked: Bool { state.withLock { $0.known.isForked } }

    /// - Parameter reading: nil if the writer has not read the backup again.
    func opened(at position: BackupPosition, _ reading: BackupReading?) throws(BackupError) {
        var fresh = State(own: position, lastIndexes: (position.index, 0))
        if let reading { fresh.known = try knowledge(of: position, reading) }
        state.withLock { $0 = fresh }
    }

    /// - Parameter ends: the last entries of earlier histories in the spool.
    func note(spooled ends: [UInt64: LogIndex]) { spooled.withLock { $0.merge(ends, uniquingKeysWith: max) } }

    func wrote(_ files: [BackupFile], upTo position: BackupPosition?) {
        state.withLock { state in
            for file in files where state.written.insert(file.name).inserted {
                if case .log(_, _, let previous, _, _) = file.name {
                    state.digests = state.digests.suffix(Self.digestsMax - 1) + [previous]
                } else {
                    state.isOutdated = true
                }
            }
            guard let position, let last = exchange(&state.own, with: position) else { return }
            if last.isBehindGate != position.isBehindGate, state.known.verdict == nil { state.isOutdated = true }
        }
    }

    /// Does nothing unless a look is due.
    /// - Parameter hasAllFiles: false while files of the member wait for their upload.
    package func look(in backup: BackupDirectory, now: Instant, hasAllFiles: Bool = true) throws(BackupError) {
        let isCheap = !backup.isBucket && state.withLock { $0.known.logs.count < Self.filesPerMinute }
        let interval = isCheap ? Self.intervals.smallDirectory : Self.intervals.otherwise
        let last = state.withLock { state in
            if state.nextLook == nil {
                state.nextLook = now + interval
                state.readAt = now
                if state.known.hasOtherKey { state.otherKeyAt = now }
            }
            return state
        }
        let isOutdated = last.isOutdated && hasAllFiles
        guard let own = last.own, isOutdated || now >= last.nextLook ?? now else { return }
        let isComparisonDue = isCheap && last.known.members.count > 1 && now >= last.readAt + Self.comparisonInterval
        let ends = [last.lastIndexes.own] + last.known.endsOfOthers
        if isOutdated || isComparisonDue ? true : try hasReason(backup.files(near: ends), now: now) {
            try read(backup, as: own, after: last, isComplete: hasAllFiles, now: now)
        }
        state.withLock { $0.nextLook = now + interval }
    }

    private func hasReason(_ files: [BackupFile], now: Instant) -> Bool {
        state.withLock { state in
            let (known, index) = (state.known, state.own?.index ?? 0)
            let added = files.filter { !known.logs.contains($0.hashValue) && !state.written.contains($0.name) }.map(\.name)
            // Another member is ahead for a second, and not until the next look.
            let isBehind = state.lastIndexes.others > index
            state.lastIndexes = (index, added.filter { known.ids.contains(where: $0.isTagged) }.map(\.lastIndex).max() ?? 0)
            if Set(files.filter { $0.name.isSnapshot || $0.name.isAbandonment }) != known.landmarks { return true }
            let isSettled = known.verdict != nil && known.verdict?.problem == nil && state.otherKeyAt == nil
            let hasStranger = added.contains { name in
                switch name {
                case .log(_, _, let previous, _, _): state.digests.contains(previous) || !known.ids.contains(where: name.isTagged)
                case .partialLog(_, let member, _, _): !known.members.contains(member)
                case .snapshot, .partialSnapshot, .abandonment: false
                }
            }
            guard now >= state.restsUntil, !isSettled || isBehind || hasStranger else { return false }
            state.restsUntil = now + min(Self.restMax, .seconds(60) * (known.logs.count / Self.filesPerMinute))
            return true
        }
    }

    private func read(_ backup: BackupDirectory, as own: BackupPosition, after last: State, isComplete: Bool, now: Instant)
        throws(BackupError)
    {
        var known = Knowledge(hasOtherKey: true)
        var isOtherKeyInUse = true
        do throws(BackupError) {
            let reading = try BackupReading(backup, backup.catalog(last.known.memory))
            known = try knowledge(of: own, reading)
            // Before the first verdict, they may be this member's own files from before a change of the key.
            isOtherKeyInUse =
                last.known.verdict != nil && reading.catalog.filesOfOtherKey.contains { !last.known.logs.contains($0.hashValue) }
        } catch {
            guard case .missingKey = error else { throw error }
        }
        state.withLock { state in
            guard state.own?.chain == own.chain else { return }
            if isOtherKeyInUse { state.keysDiffer = true }
            if isOtherKeyInUse || known.hasOtherKey && last.known.verdict == nil {
                state.otherKeyAt = now
            } else if now >= (state.otherKeyAt ?? now) + BackupDirectory.silenceOfStoppedWriter {
                state.otherKeyAt = nil
                state.keysDiffer = false
            }
            state.known = known
            state.readAt = now
            // Somebody else has finished the file that the member is still writing.
            if known.lastSequence >= state.own?.sequence ?? .max { state.known.isForked = true }
            guard isComplete else { return }
            state.isOutdated = false
            state.written.subtract(last.written)
        }
    }

    private func knowledge(of own: BackupPosition, _ reading: BackupReading) throws(BackupError) -> Knowledge {
        let catalog = reading.catalog
        var known = Knowledge(logs: Set(catalog.logs.map(\.hashValue)), hasOtherKey: catalog.keyError != nil, memory: .init(catalog))
        known.landmarks = Set(catalog.snapshotFiles.values).union(catalog.abandonments)
        guard let history = reading.histories.first(where: { $0.chains.contains { $0.id == own.chain } }) else { return known }
        known.ids = history.ids
        known.members = Set(history.chains.map(\.source.memberID))
        known.endOfHistory = history.lastIndex
        known.isForked = history.chains.contains { $0.id == own.chain && $0.isForked }
        known.lastSequence = history.chains.first { $0.id == own.chain }?.files.last(where: \.isFinished)?.start.sequence ?? 0
        known.endsOfOthers = reading.histories.filter { $0.id != history.id }.suffix(Self.watchedHistoriesMax).map(\.lastIndex)
        // The member leaves a forked chain, and does not know its branch before. The other two cases end by themselves, too.
        if known.isForked || history.snapshots.isEmpty || history.ancestors.contains(where: { $0.doubt == .neverOpened }) { return known }
        known.verdict = RestoreVerdict(of: history, reading, spooled: spooled.withLock { $0 }, isUnattended: restoresItself)
        // A directory has no indexes, so this has all its files. It is worth its room only if another reading follows soon.
        if !reading.backup.isBucket, known.verdict?.problem == nil { known.memory = .init() }
        try reading.backup.requireAnswers()
        return known
    }
}

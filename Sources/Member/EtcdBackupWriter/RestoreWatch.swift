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
        var logCount: Int = 0
        /// The hashes of those logs, with their sizes, that would be a reason if they were new. And all other files.
        var logs: Set<Int> = []
        var landmarks: Set<BackupFile> = []
        /// Of this history.
        var ids: Set<UInt64> = []
        var members: Set<MemberID> = []
        var chains: Set<BackupDigest> = []
        var snapshots: Set<BackupFileName> = []
        var endOfHistory: LogIndex = 0
        var isForked: Bool = false
        /// Whether the history may fall apart with the member's next entry.
        var isJoinedByEnd: Bool = false
        /// The highest number of a finished file in the member's chain.
        var lastSequence: UInt64 = 0
        /// Of the member's chain. Unlike `State.digests`, they include the files of earlier processes, and of clones.
        var forkPoints: Set<UInt64> = []
        var endsOfOthers: [LogIndex] = []
        var hasOtherKey: Bool = false
        var memory: BackupCatalog.Memory = .init()
    }

    private struct State {
        var own: BackupPosition?
        /// The files of this chain since the last reading.
        var written: Set<BackupFileName> = []
        /// The digests that its last logs follow. A clone goes on from one of them.
        var digests: [UInt64] = []
        var known: Knowledge = Knowledge()
        /// Whether the member has written something that changes the verdict.
        var isOutdated: Bool = false
        var schedule: LookSchedule = LookSchedule(at: 0)
        var readAt: Instant = Instant(nanoseconds: 0)
        var restsUntil: Instant = Instant(nanoseconds: 0)
        /// The last entry of the other members, at the last look.
        var endOfMembers: LogIndex = 0
        /// When files of another key were first seen, or last added; nil if that is long ago.
        var otherKeyAt: Instant?
        var keysDiffer: Bool = false

        var isSettled: Bool { known.verdict != nil && known.verdict?.problem == nil && otherKeyAt == nil }
    }

    private let restoresItself: Bool
    private let state: Mutex<State> = Mutex(State())
    /// Held for a whole look or reading, so that an older result cannot replace a newer one.
    private let turn: Mutex<Void> = Mutex(())
    private let largeReadings: Atomic<Int> = Atomic(0)
    private let spooled: Mutex<[UInt64: LogIndex]> = Mutex([:])

    package init(restoresItself: Bool) { self.restoresItself = restoresItself }

    /// Nil until the backup has the member's chain.
    package var verdict: RestoreVerdict? { state.withLock { $0.known.verdict } }
    /// Whether somebody is writing files that this member's key does not open.
    package var keysDiffer: Bool { state.withLock { $0.keysDiffer } }
    /// Counts the catalogs whose memory is worth returning to the system.
    package var largeReadingCount: Int { largeReadings.load(ordering: .relaxed) }
    var endOfHistory: LogIndex { state.withLock { $0.known.endOfHistory } }
    var isForked: Bool { state.withLock { $0.known.isForked } }

    /// - Parameter reading: nil if the writer has not read the backup again.
    func opened(at position: BackupPosition, _ reading: BackupReading?) throws(BackupError) {
        var fresh = State(own: position, schedule: LookSchedule(at: position.index))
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
    /// - Parameters:
    ///   - hasAllFiles: false while files of the member wait for their upload.
    ///   - wish: the name after which the caller would like to see a page, now and then.
    /// - Returns: what was listed; nil after no look, and after one that began with a whole reading.
    @discardableResult
    package func look(in backup: BackupDirectory, now: Instant, hasAllFiles: Bool = true, wish: () -> String = { "" }) throws(BackupError)
        -> BackupGlance?
    {
        try turn.withLock { _ throws(BackupError) in
            let last = begin(in: backup, now: now)
            let isOutdated = last.isOutdated && hasAllFiles
            guard let own = last.own, isOutdated || now >= last.schedule.next ?? now else { return nil }
            let interval = Self.interval(in: backup, last)
            let isCheap = interval == Self.intervals.smallDirectory
            if isOutdated || isCheap && last.known.members.count > 1 && now >= last.readAt + Self.comparisonInterval {
                _ = try read(backup, as: own, after: last, isComplete: hasAllFiles, now: now)
                return nil
            }
            let isWide = last.schedule.isWideLookDue || !last.isSettled
            // The end of a longer history is on the way to the snapshots.
            let ends = last.known.endsOfOthers.filter { isWide || $0 > own.index }
            let recent = last.schedule.indexes.prefix(1) + last.schedule.indexes.suffix(1)
            let glance = try backup.glance(near: recent + ends, after: isWide ? ["", wish()] : [])
            if try hasReason(inLogsOf: glance, now: now) ? true : hasReason(inLandmarksOf: glance, backup, own, last) {
                _ = try read(backup, as: own, after: last, isComplete: hasAllFiles, now: now)
            }
            state.withLock { $0.schedule.looked(glance, at: own.index, now: now, interval: interval, isUrgent: !$0.isSettled) }
            return glance
        }
    }

    /// Reads the whole backup for a caller that needs it anyway.
    /// - Returns: nil if the watch cannot do so.
    func reading(of backup: BackupDirectory, now: Instant, hasAllFiles: Bool) throws(BackupError) -> BackupReading? {
        try turn.withLock { _ throws(BackupError) in
            let last = begin(in: backup, now: now)
            guard let own = last.own else { return nil }
            let reading = try read(backup, as: own, after: last, isComplete: hasAllFiles, now: now)
            // A log that waits for its upload does not change a good verdict.
            state.withLock { if $0.isSettled { $0.isOutdated = false } }
            return reading
        }
    }

    private static func interval(in backup: BackupDirectory, _ state: State) -> Duration {
        !backup.isBucket && state.known.logCount < filesPerMinute ? intervals.smallDirectory : intervals.otherwise
    }

    private func begin(in backup: BackupDirectory, now: Instant) -> State {
        state.withLock { state in
            if state.schedule.next == nil {
                state.schedule.next = now + Self.interval(in: backup, state)
                state.readAt = now
                if state.known.hasOtherKey { state.otherKeyAt = now }
            }
            return state
        }
    }

    /// The members of this history add and prune snapshots every day. In a larger bucket, their newest logs can show that this is all.
    private func hasReason(inLandmarksOf glance: BackupGlance, _ backup: BackupDirectory, _ own: BackupPosition, _ last: State)
        throws(BackupError) -> Bool
    {
        let known = last.known
        let seen = Set(glance.files.filter { $0.name.isSnapshot || $0.name.isAbandonment })
        let gone = known.landmarks.filter { !seen.contains($0) && glance.end(ofPartWith: $0.name.description) != nil }
        let added = Array(seen.subtracting(known.landmarks)).inOrder
        if gone.isEmpty, added.isEmpty { return false }
        guard !glance.isWhole, last.isSettled, known.snapshots.isStrictSuperset(of: gone.map(\.name)), added.allSatisfy(\.name.isSnapshot)
        else { return true }
        let logs = glance.files.filter { file in
            guard case .log(let first, let end, _, _, _) = file.name else { return false }
            return first > last.schedule.indexes[0] && first <= end && known.ids.contains(where: file.name.isTagged)
        }
        if !added.isEmpty, try !backup.logs(logs, place: added, beside: own.chain, known: known.chains) { return true }
        state.withLock { state in
            guard state.own?.chain == own.chain else { return }
            state.known.landmarks = state.known.landmarks.subtracting(gone).union(added)
            state.known.snapshots = state.known.snapshots.subtracting(gone.map(\.name)).union(added.map(\.name))
        }
        return false
    }

    private func hasReason(inLogsOf glance: BackupGlance, now: Instant) -> Bool {
        state.withLock { state in
            let known = state.known
            let added = glance.files.filter { !known.logs.contains($0.hashValue) && !state.written.contains($0.name) }.map(\.name)
            // Another member is ahead for a second, and not until the next look.
            let isBehind = state.endOfMembers > state.own?.index ?? 0
            state.endOfMembers = added.filter { known.ids.contains(where: $0.isTagged) }.map(\.lastIndex).max() ?? 0
            let hasOutgrownProof = known.isJoinedByEnd && state.own?.index ?? 0 > known.endOfHistory
            let hasStranger = added.contains { name in
                switch name {
                case .log(_, _, let previous, _, _):
                    state.digests.contains(previous) || known.forkPoints.contains(previous) || !known.ids.contains(where: name.isTagged)
                case .partialLog(_, let member, _, _): !known.members.contains(member)
                case .snapshot, .partialSnapshot, .abandonment: false
                }
            }
            guard now >= state.restsUntil, !state.isSettled || isBehind || hasOutgrownProof || hasStranger else { return false }
            state.restsUntil = now + min(Self.restMax, .seconds(60) * (known.logCount / Self.filesPerMinute))
            return true
        }
    }

    private func read(_ backup: BackupDirectory, as own: BackupPosition, after last: State, isComplete: Bool, now: Instant)
        throws(BackupError) -> BackupReading?
    {
        var result: BackupReading?
        var known = Knowledge(hasOtherKey: true)
        var isOtherKeyInUse = true
        do throws(BackupError) {
            let reading = try BackupReading(backup, backup.catalog(last.known.memory))
            known = try knowledge(of: own, reading)
            result = reading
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
            state.schedule.next = now + Self.interval(in: backup, state)
            // Somebody else has finished the file that the member is still writing.
            if known.lastSequence >= state.own?.sequence ?? .max { state.known.isForked = true }
            guard isComplete else { return }
            state.isOutdated = false
            state.written.subtract(last.written)
        }
        return result
    }

    private func knowledge(of own: BackupPosition, _ reading: BackupReading) throws(BackupError) -> Knowledge {
        let catalog = reading.catalog
        var known = Knowledge(hasOtherKey: catalog.keyError != nil, memory: .init(catalog))
        known.landmarks = Set(catalog.snapshotFiles.values).union(catalog.abandonments)
        let history = reading.histories.first { $0.chains.contains { $0.id == own.chain } }
        known.ids = history?.ids ?? []
        let recent = catalog.chains.filter { $0.id == own.chain }.compactMap { $0.files.suffix(Self.digestsMax + 1).first?.start.index }
            .min()
        for file in catalog.logs {
            known.logCount += 1
            if file.name.lastIndex >= recent ?? 0 || !known.ids.contains(where: file.name.isTagged) { known.logs.insert(file.hashValue) }
        }
        known.logs.formUnion(catalog.filesOfOtherKey.map(\.hashValue))
        if known.logCount >= Self.filesPerMinute { largeReadings.add(1, ordering: .relaxed) }
        guard let history else { return known }
        known.members = Set(history.chains.map(\.source.memberID))
        known.chains = Set(history.chains.map(\.id))
        known.snapshots = Set(history.snapshots.map(\.name))
        known.endOfHistory = history.lastIndex
        known.isForked = history.chains.contains { $0.id == own.chain && $0.isForked }
        known.isJoinedByEnd = history.chains.contains(where: \.isJoinedByEnd)
        let chain = history.chains.first { $0.id == own.chain }
        known.lastSequence = chain?.files.last(where: \.isFinished)?.start.sequence ?? 0
        known.forkPoints = chain?.forkPoints(inLast: Self.digestsMax) ?? []
        known.endsOfOthers = reading.histories.filter { $0.id != history.id }.suffix(Self.watchedHistoriesMax).map(\.lastIndex)
        // The member leaves a forked chain, and does not know its branch before. The other two cases end by themselves, too.
        if known.isForked || history.snapshots.isEmpty || history.ancestors.contains(where: { $0.doubt == .neverOpened }) { return known }
        known.verdict = RestoreVerdict(
            of: history, reading.outlasted(by: history), spooled: spooled.withLock { $0 }, isUnattended: restoresItself)
        // A directory has no indexes, so this has all its files. It is worth its room only if another reading follows soon.
        if !reading.backup.isBucket, known.verdict?.problem == nil { known.memory = .init() }
        try reading.backup.requireAnswers()
        return known
    }
}

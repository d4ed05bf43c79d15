// Chooses the snapshot and the log files from which a state is restored. If the state cannot be restored, this is known before
// anything is written.

package import EtcdBase

package enum RestoreTarget: Sendable, Hashable {
    /// Everything that was backed up.
    case newest
    /// The state at the last mark that is not later than this time, in nanoseconds since 1970.
    case time(Int64)
    /// The state after the transaction with this revision.
    case revision(Int64)
}

/// The reason why a target cannot be reached.
package struct RestoreObstacle: Error, Sendable, Hashable {
    package enum Reason: Sendable, Hashable {
        /// There is no full snapshot.
        case noSnapshot
        /// The target is older than `first`, the oldest full snapshot in the backup.
        case tooOld(first: BackupMark)
        /// Files with these entries are missing or damaged.
        case missingEntries(ClosedRange<LogIndex>)
        /// The backup has the log of the target, but not the full snapshot before this log.
        case missingSnapshot
        /// The backup ends before the revision.
        case revisionNotReached
        /// The backup has this many entries after the newest state to which a full snapshot leads.
        case unreachableEntries(UInt64)
        case unreadable(BackupError)
    }

    package var reason: Reason
    /// The newest mark before the target that can be restored; nil if there is none.
    package var newest: BackupMark?
    /// Of a file that may have what is lacking.
    var withheld: BackupError?

    /// - Parameter moment: names a mark.
    package func text(naming moment: (BackupMark) -> String) -> String {
        let reason =
            switch self.reason {
            case .noSnapshot: "the backup has no full snapshot"
            case .tooOld(let first): "the oldest full snapshot is of \(moment(first))"
            case .missingEntries(let entries):
                "entries \(entries.lowerBound) to \(entries.upperBound) of the log are missing or damaged"
            case .missingSnapshot: "the full snapshot before this moment is missing"
            case .revisionNotReached: "the backup ends before this revision"
            case .unreachableEntries(let count):
                "files are missing or damaged, so no full snapshot leads to the last " + (count == 1 ? "entry" : "\(count) entries")
            case .unreadable(let error): error.description
            }
        let earlier = newest.map { ". The newest earlier moment that can be restored is \(moment($0))" } ?? ""
        guard let withheld else { return reason + earlier }
        let needed = "the bucket withholds a file that is needed"
        let start = self.reason == .unreadable(withheld) ? needed : "without the files that the bucket withholds, " + reason
        return "\(start)\(earlier)\n\(withheld)"
    }

    /// Adds what the bucket has refused.
    func explained(by catalog: BackupCatalog) -> RestoreObstacle {
        var obstacle = self
        switch reason {
        case .unreadable(let error): obstacle.withheld = error.isWithheld ? error : nil
        case .missingEntries(let entries):
            obstacle.withheld = catalog.withheld(among: entries)
            if let error = obstacle.withheld { obstacle.reason = .unreadable(error) }
        case .revisionNotReached: obstacle.withheld = catalog.withheld(among: (newest?.index ?? 0)...LogIndex.max)
        case .unreachableEntries: break
        case .noSnapshot, .tooOld, .missingSnapshot: obstacle.withheld = catalog.damaged.first(where: \.error.isWithheld)?.error
        }
        return obstacle
    }
}

package struct RestorePlan: Sendable, Hashable {
    /// The full snapshot to begin with.
    package var snapshot: BackupFile
    /// The member that wrote the files; nil for a snapshot that no log continues.
    package var source: BackupSource?
    /// The log files to apply after the snapshot, in order.
    package var logs: [BackupFile] = []
    /// The last entry to apply.
    package var lastIndex: LogIndex
    /// The revision at which to stop; nil to apply all entries up to `lastIndex`.
    package var revision: Int64?
    /// The last mark that the restored state includes; nil if the target is a revision, and for a snapshot that no log continues.
    package var mark: BackupMark?
}

/// A full snapshot, and the log files that continue it, up to the first missing or damaged one.
private struct ContinuedSnapshot {
    let snapshot: BackupSnapshot
    private(set) var files: [BackupLogFile] = []
    /// The index of the last entry in these files.
    private(set) var end: LogIndex
    /// The entries that are missing after `end`; nil if there are no later files.
    private(set) var missing: ClosedRange<LogIndex>?

    init(_ snapshot: BackupSnapshot, _ chain: BackupChain) {
        self.snapshot = snapshot
        end = snapshot.mark.index
        for file in chain.files where file.end.index > end {
            let isNext = file.start.index != end || files.last.map { $0.end.digest == file.start.digest } ?? true
            if file.start.index > end || file.isDamaged || !isNext {
                missing = end + 1...max(file.start.index, file.isDamaged || !isNext ? file.end.index : 0)
                return
            }
            files.append(file)
            end = file.end.index
        }
    }

    /// The index of the last entry to apply in order to reach `revision`. If no mark shows this index, it is the last one in the
    /// files.
    func index(of revision: Int64) -> LogIndex {
        if snapshot.mark.revision == revision { return snapshot.mark.index }
        return files.first { $0.end.mark.revision >= revision && $0.end.mark.index <= $0.end.index }?.end.index ?? end
    }

    func plan(_ source: BackupSource, _ catalog: BackupCatalog, upTo last: LogIndex) -> RestorePlan? {
        guard let file = catalog.snapshotFiles[snapshot.name] else { return nil }
        return RestorePlan(
            snapshot: file, source: source, logs: files.filter { $0.start.index < last }.map(\.file), lastIndex: last)
    }
}

/// A period without gaps: every moment in it can be restored.
package struct RestorableRange: Sendable, Hashable {
    /// The mark of the first full snapshot.
    package var first: BackupMark
    package var last: BackupMark
    /// The entries that are missing after this period; nil if there are no later files.
    package var missing: ClosedRange<LogIndex>?
}

/// A snapshot that cannot be restored.
private struct DamagedSnapshot {
    var error: BackupError
    /// The last mark of the state that it would have led to.
    var mark: BackupMark?
}

/// The newest state of a chain before the target of a restore.
private struct ChainState {
    let chain: BackupChain
    let mark: BackupMark
    /// The files for a restore of this state; nil if some are missing or damaged.
    var plan: RestorePlan?
    /// The reason why there is no `plan`.
    var obstacle: RestoreObstacle?

    /// The last entry of the state. If files are missing, the last one that the chain should have.
    var lastIndex: LogIndex { plan?.lastIndex ?? max(chain.end.index, mark.index) }

    /// Whether this is another member's backup of the same time. A member's own earlier chain has only an older state.
    func hasReached(timeOf other: ChainState) -> Bool {
        chain.source != other.chain.source && BackupDirectory.isSameTime(mark, other.mark) && chain.lastTime >= other.mark.time
    }

    /// Whether a restore may take this state because the files of `other` are missing. Nobody should get an older one unknowingly.
    func replaces(_ other: ChainState) -> Bool {
        mark.time >= other.mark.time || hasReached(timeOf: other)
            || mark.index == other.mark.index && BackupDirectory.isSameTime(mark, other.mark)
    }
}

extension BackupDirectory {
    package func restorableRanges(of chain: BackupChain) throws(RestoreObstacle) -> [RestorableRange] {
        var ranges: [RestorableRange] = []
        var end: LogIndex = 0
        for snapshot in chain.snapshots where ranges.isEmpty || snapshot.mark.index > end {
            let continued = ContinuedSnapshot(snapshot, chain)
            end = continued.end
            ranges.append(RestorableRange(first: snapshot.mark, last: try newestMark(continued), missing: continued.missing))
        }
        return ranges
    }

    /// The files that restore the end of a chain, in the order in which a copy can use them, each with the time of its last mark.
    /// - Returns: none if the chain lacks a snapshot, or entries after it.
    package func newestFiles(of chain: BackupChain, _ catalog: BackupCatalog) -> [(file: BackupFile, time: Int64)] {
        guard let snapshot = chain.snapshots.last, let file = catalog.snapshotFiles[snapshot.name] else { return [] }
        let continued: ContinuedSnapshot = ContinuedSnapshot(snapshot, chain)
        let logs: [BackupLogFile] = continued.files.filter(\.isFinished)
        guard continued.missing == nil, let naming = chain.files.first(where: { $0.isFinished && $0.start.snapshot == snapshot }) else {
            return []
        }
        let base: [BackupFile] = (logs.contains { $0.file == naming.file } ? [] : [naming.file]) + [file]
        var files: [(file: BackupFile, time: Int64)] =
            base.map { ($0, snapshot.mark.time) } + logs.map { ($0.file, max($0.end.mark.time, snapshot.mark.time)) }
        // Later files without entries show for how long the last state has lasted.
        files[files.count - 1].time = chain.lastTime
        return files
    }

    /// Plans that apply each entry of a history that a snapshot leads to, the oldest first. They overlap if members take turns.
    /// - Parameter isEarlyEnough: whether the first plan may begin at this snapshot. Of such snapshots, it takes the newest.
    package func walk(
        through history: BackupHistory, _ catalog: BackupCatalog, isEarlyEnough: (BackupMark) -> Bool
    ) -> [RestorePlan] {
        let all: [(source: BackupSource, continued: ContinuedSnapshot)] = history.soundChains.flatMap { chain in
            chain.snapshots.map { (chain.source, ContinuedSnapshot($0, chain)) }
        }.sorted { ($0.continued.snapshot.mark.index, $0.continued.end) < ($1.continued.snapshot.mark.index, $1.continued.end) }
        var plans: [RestorePlan] = []
        var next = all.last { isEarlyEnough($0.continued.snapshot.mark) } ?? all.first
        while let (source, continued) = next {
            if let plan = continued.plan(source, catalog, upTo: continued.end) { plans.append(plan) }
            let later = all.filter { $0.continued.end > continued.end }
            next = later.last { $0.continued.snapshot.mark.index <= continued.end } ?? later.first
        }
        return plans
    }

    /// If several members write backups, their marks for the same state are at most this many nanoseconds apart, unless a member is
    /// overloaded.
    private static let markDistanceMax: Int64 = 10_000_000_000

    fileprivate static func isSameTime(_ one: BackupMark, _ other: BackupMark) -> Bool {
        one.time - markDistanceMax <= other.time && other.time - markDistanceMax <= one.time
    }

    /// Finds the files for a restore to `target`, and checks them by reading them.
    /// - Parameter catalog: records each damaged file that is found.
    package func checkedPlan(for target: RestoreTarget, _ catalog: inout BackupCatalog) throws(RestoreObstacle) -> RestorePlan {
        var damagedSnapshot: DamagedSnapshot?
        while true {
            let found: RestorePlan
            do throws(RestoreObstacle) {
                found = try plan(for: target, catalog, insteadOf: damagedSnapshot)
            } catch {
                throw error.explained(by: catalog)
            }
            var damage: (file: BackupFile, error: BackupError)?
            willRead(found.logs)
            for file in [found.snapshot] + found.logs where damage == nil {
                do throws(BackupError) { try check(file) } catch { damage = (file, error) }
            }
            guard let damage else { return found }
            if case .bucket = damage.error { throw RestoreObstacle(reason: .unreadable(damage.error)) }
            if damage.file == found.snapshot, damagedSnapshot == nil {
                damagedSnapshot = DamagedSnapshot(error: damage.error, mark: found.mark)
            }
            catalog.noteDamage(of: damage.file, damage.error)
        }
    }

    /// Finds the files for a restore. If a snapshot is damaged, an older one must lead to the same state: nobody should get an older
    /// state without knowing it.
    private func plan(
        for target: RestoreTarget, _ catalog: BackupCatalog, insteadOf damaged: DamagedSnapshot?
    ) throws(RestoreObstacle) -> RestorePlan {
        guard let damaged else { return try plan(for: target, catalog) }
        let found: RestorePlan
        do throws(RestoreObstacle) {
            found = try plan(for: target, catalog)
        } catch {
            throw RestoreObstacle(reason: .unreadable(damaged.error), newest: error.newest)
        }
        if found.revision != nil { return found }
        // In an idle cluster, only the snapshot may have had the later time.
        if catalog.isOneHistory, let mark = found.mark, mark.index == damaged.mark?.index { return found }
        // A member whose clock was ahead can have marked an older state with a later time.
        guard let mark = found.mark, let wanted = damaged.mark, mark.time >= wanted.time - Self.markDistanceMax,
            mark.index >= wanted.index || Self.isSameTime(mark, wanted)
        else {
            throw RestoreObstacle(reason: .unreadable(damaged.error), newest: found.mark)
        }
        return found
    }

    /// Reads a log file or a snapshot to its end. Throws if it is damaged, or cannot be read.
    package func check(_ file: BackupFile) throws(BackupError) {
        guard case .snapshot = file.name else {
            _ = try contents(of: file)
            return
        }
        var reader = try snapshot(file)
        while let piece = try reader.next() { didCheck(piece.count) }
    }

    /// Finds the files for a restore to `target`.
    package func plan(for target: RestoreTarget, _ catalog: BackupCatalog) throws(RestoreObstacle) -> RestorePlan {
        guard let first = catalog.chains.flatMap(\.snapshots).map(\.mark).min(by: { $0.time < $1.time }) else {
            guard target == .newest, catalog.withheld(among: 0...LogIndex.max) == nil, let newest = catalog.separateSnapshots.last else {
                throw RestoreObstacle(reason: .noSnapshot)
            }
            return RestorePlan(snapshot: newest, lastIndex: 0)
        }
        let found =
            switch target {
            case .newest: try newestPlan(catalog)
            case .time(let time): try plan(time: time, catalog)
            case .revision(let revision): try plan(revision: revision, catalog)
            }
        guard let result = found else { throw RestoreObstacle(reason: .tooOld(first: first)) }
        return result
    }

    /// Finds the files for a restore of everything. Within one log, terms and indexes say which state is newer. The clocks of the
    /// members only decide between different logs, for example those of a cluster before and after a restore.
    private func newestPlan(_ catalog: BackupCatalog) throws(RestoreObstacle) -> RestorePlan? {
        let all = try states(notAfter: .max, catalog)
        guard let latest = all.max(by: { $0.mark.time < $1.mark.time }) else { return nil }
        let states = all.filter { haveSameLog($0.chain, latest.chain, catalog) }
        let newest = states.filter { $0.plan != nil }.max {
            ($0.chain.end.term, $0.lastIndex) < ($1.chain.end.term, $1.lastIndex)
        }
        let failed = states.filter { $0.obstacle != nil }.max { $0.lastIndex < $1.lastIndex }
        if let failed, var obstacle = failed.obstacle,
            newest.map({ $0.lastIndex < failed.lastIndex && !$0.hasReached(timeOf: failed) }) ?? true
        {
            obstacle.newest = [obstacle.newest, newest?.mark].compactMap { $0 }.max { $0.index < $1.index }
            throw obstacle
        }
        return newest?.plan
    }

    private func haveSameLog(_ one: BackupChain, _ other: BackupChain, _ catalog: BackupCatalog) -> Bool {
        var comparison = ChainComparison(self)
        return catalog.isOneHistory || comparison.haveSameLog(one, other)
    }

    /// - Returns: nil if all marks are later than `time`.
    private func plan(time: Int64, _ catalog: BackupCatalog) throws(RestoreObstacle) -> RestorePlan? {
        // Of several states, the earliest is the one that lacks a mistake from after this time.
        for mark in pairs(around: time, in: catalog.chains).map(\.before) where catalog.isOneHistory {
            for chain in catalog.chains.reversed() {
                if let found = try? plan(mark, for: mark.time, chain, catalog), found.mark == mark { return found }
            }
        }
        let states = try states(notAfter: time, catalog)
        let plans = states.filter { $0.plan != nil }
        let latest = plans.max { $0.mark.time < $1.mark.time }
        let failed = states.filter { $0.obstacle != nil }.max { $0.mark.time < $1.mark.time }
        // If another member has backed up the same time, its files replace the missing ones.
        if let failed, var obstacle = failed.obstacle, !plans.contains(where: { $0.replaces(failed) }) {
            obstacle.newest = [obstacle.newest, latest?.mark].compactMap { $0 }.max { $0.time < $1.time }
            throw obstacle
        }
        guard let latest else { return nil }
        // A follower can mark the time a little later than another member, although it has applied less.
        let others = plans.filter {
            $0.chain.source != latest.chain.source && $0.chain.source.clusterID == latest.chain.source.clusterID
                && $0.mark.time >= latest.mark.time - Self.markDistanceMax
        }
        return ([latest] + others).max { ($0.mark.revision, $0.lastIndex) < ($1.mark.revision, $1.lastIndex) }?.plan
    }

    /// The newest state of each chain that is not later than `time`. Of equal states, the one of the newest chain comes first.
    private func states(notAfter time: Int64, _ catalog: BackupCatalog) throws(RestoreObstacle) -> [ChainState] {
        var states: [ChainState] = []
        for chain in catalog.chains.reversed() {
            guard let mark = try lastMark(notAfter: time, chain) else { continue }
            do throws(RestoreObstacle) {
                let found = try plan(mark, for: time, chain, catalog)
                states.append(ChainState(chain: chain, mark: found.mark ?? mark, plan: found))
            } catch {
                states.append(ChainState(chain: chain, mark: mark, obstacle: error))
            }
        }
        return states
    }

    private func plan(
        _ mark: BackupMark, for time: Int64, _ chain: BackupChain, _ catalog: BackupCatalog
    ) throws(RestoreObstacle) -> RestorePlan {
        guard let snapshot = chain.snapshots.last(where: { $0.mark.index <= mark.index }) else {
            throw RestoreObstacle(reason: .missingSnapshot)
        }
        let continued = ContinuedSnapshot(snapshot, chain)
        let isNewest = time == .max
        // The times of lost marks are unknown, so any of them may be the one that is asked for. Users name microseconds.
        if let missing = continued.missing, time &- 1000 >= mark.time, try newestMark(continued) == mark {
            throw RestoreObstacle(reason: .missingEntries(missing), newest: mark)
        }
        var reached = mark
        if isNewest && continued.missing != nil || mark.index > continued.end {
            reached = try newestMark(continued)
            if let missing = continued.missing { throw RestoreObstacle(reason: .missingEntries(missing), newest: reached) }
        }
        // A restore to the newest state also applies the entries after the last mark.
        guard var found = continued.plan(chain.source, catalog, upTo: isNewest ? continued.end : reached.index) else {
            throw RestoreObstacle(reason: .missingSnapshot)
        }
        found.mark = reached
        return found
    }

    /// - Returns: nil if all snapshots are newer than `revision`.
    private func plan(revision: Int64, _ catalog: BackupCatalog) throws(RestoreObstacle) -> RestorePlan? {
        var obstacle: RestoreObstacle?
        // The files that may reach the revision with the entries after their last mark. This is known only after these are applied.
        var possible: (plan: RestorePlan, chain: BackupChain)?
        for chain in catalog.chains.reversed() {
            // Another member can have marked the revision. A log from before a restore has another state at the same revision.
            if let possible, !haveSameLog(chain, possible.chain, catalog) { continue }
            guard let snapshot = chain.snapshots.last(where: { $0.mark.revision <= revision }) else { continue }
            let continued = ContinuedSnapshot(snapshot, chain)
            let newest = try newestMark(continued)
            // An entry adds at most one revision.
            let reachable = newest.revision &+ Int64(continued.end - newest.index)
            if newest.revision >= revision || continued.missing == nil && reachable >= revision {
                guard var found = continued.plan(chain.source, catalog, upTo: continued.index(of: revision)) else { continue }
                found.revision = revision
                if newest.revision >= revision { return found }
                if found.lastIndex > possible?.plan.lastIndex ?? 0 { possible = (found, chain) }
                continue
            }
            let reason = continued.missing.map { RestoreObstacle.Reason.missingEntries($0) } ?? .revisionNotReached
            obstacle = obstacle ?? RestoreObstacle(reason: reason, newest: newest)
        }
        if let possible { return possible.plan }
        if let obstacle { throw obstacle }
        return nil
    }

    // MARK: Marks

    private func marks(of file: BackupLogFile) throws(RestoreObstacle) -> [BackupMark] {
        do throws(BackupError) {
            return try contents(of: file.file).marks
        } catch {
            throw RestoreObstacle(reason: .unreadable(error))
        }
    }

    /// The last mark of a chain that is not later than `time`.
    private func lastMark(notAfter time: Int64, _ chain: BackupChain) throws(RestoreObstacle) -> BackupMark? {
        if time == .max { return chain.snapshots.isEmpty && chain.files.allSatisfy { $0.firstTime == nil } ? nil : chain.lastMark }
        let snapshot = chain.snapshots.map(\.mark).filter { $0.time <= time }.max { $0.time < $1.time }
        let begun = chain.files.reversed().filter { $0.firstTime ?? .max <= time }
        guard let file = begun.max(by: { $0.firstTime ?? 0 < $1.firstTime ?? 0 }) else { return snapshot }
        var mark: BackupMark? = file.end.mark
        if file.end.mark.time > time, !file.isDamaged {
            do throws(BackupError) {
                mark = try contents(of: file.file).marks.last { $0.time <= time }
            } catch {
                let isDamaged = if case .damaged = error { true } else { false }
                guard isDamaged || error.isWithheld else { throw RestoreObstacle(reason: .unreadable(error)) }
                // `checkedPlan` finds the damage again, and then uses the files of another member if there are any.
                mark?.time = time
            }
        }
        return [snapshot, mark].compactMap { $0 }.max {
            Self.isSameTime($0, $1) ? ($0.index, $0.time) < ($1.index, $1.time) : $0.time < $1.time
        }
    }

    /// The last mark that can be reached from a snapshot.
    private func newestMark(_ continued: ContinuedSnapshot) throws(RestoreObstacle) -> BackupMark {
        for file in continued.files.reversed() where file.firstTime != nil {
            if file.end.mark.index <= continued.end { return file.end.mark }
            if let mark = try marks(of: file).last(where: { $0.index <= continued.end }) { return mark }
        }
        return continued.snapshot.mark
    }
}

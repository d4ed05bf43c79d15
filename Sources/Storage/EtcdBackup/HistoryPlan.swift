// Chooses among the members' files of one history, and finds out what the user of a restore has to be warned of.

package import EtcdBase

package struct HistoryPlan: Sendable {
    /// What a restore takes from a member that has found its own data corrupt.
    package enum CorruptPart: Sendable, Hashable {
        /// The end of the log. Entries are copied from the WAL, so damage of the database is not in them.
        case log(MemberID)
        case snapshot(MemberID)
    }

    package var plan: RestorePlan
    package var corruptPart: CorruptPart?
    /// If the wanted time lies in a pause of the backup in which the revision has changed: the first mark after the pause.
    package var endOfPause: BackupMark?
    /// Whether the wanted time is after the last mark.
    package var isBeyondEnd: Bool = false
    /// Then the number of later entries, whose time is unknown.
    package var unmarkedEntries: UInt64 = 0
    /// Another state to which a clock has given the wanted time.
    package var contradiction: BackupMark?
    /// If the newest state is wanted: the number of later entries, to which no snapshot leads.
    package var unreachableEntries: UInt64 = 0

    /// Throws if the plan ends before the newest state that was asked for.
    package func requireAllEntries() throws(RestoreObstacle) {
        if unreachableEntries > 0 { throw RestoreObstacle(reason: .unreachableEntries(unreachableEntries), newest: plan.mark) }
    }
}

extension BackupDirectory {
    /// Finds the files of a history for a restore to `target`, and checks them by reading them.
    /// - Parameter catalog: records each damaged file that is found.
    package func checkedPlan(
        for target: RestoreTarget, in history: BackupHistory, _ catalog: inout BackupCatalog
    ) throws(RestoreObstacle) -> HistoryPlan {
        let joined: RestorePlan? = target == .newest ? planWithLogsOfNewMembers(in: history, &catalog) : nil
        let plan: RestorePlan = if let joined { joined } else { try checkedPlan(for: target, among: history.chains, &catalog) }
        var found = HistoryPlan(plan: plan)
        let (source, name) = (found.plan.source, found.plan.snapshot.name)
        let isSound = history.soundChains.contains { $0.source == source && $0.snapshots.contains { $0.name == name } }
        if let member = source?.memberID, !isSound, history.chains.contains(where: { $0.source == source && $0.end.isCorrupt }) {
            found = soundPlan(for: target, like: found.plan, history, &catalog) ?? .init(plan: found.plan, corruptPart: .snapshot(member))
        }
        if target == .newest { found.unreachableEntries = history.lastServedIndex - min(history.lastServedIndex, found.plan.lastIndex) }
        if case .time(let time) = target { judge(&found, at: time, in: history) }
        if let error = withheld(after: found, in: history, catalog) {
            throw RestoreObstacle(reason: .unreadable(error), newest: found.plan.mark, withheld: error)
        }
        return found
    }

    /// About how many bytes `checkedPlan` reads; 0 if that is unknown.
    package func sizeBytes(for target: RestoreTarget, in history: BackupHistory?, _ catalog: BackupCatalog) -> UInt64 {
        guard let plan = try? plan(for: target, history.map { catalog.restricted(to: $0.chains) } ?? catalog) else { return 0 }
        return plan.logs.reduce(plan.snapshot.sizeBytes) { $0 + $1.sizeBytes }
    }

    private func checkedPlan(
        for target: RestoreTarget, among chains: [BackupChain], _ catalog: inout BackupCatalog
    ) throws(RestoreObstacle) -> RestorePlan {
        var part = catalog.restricted(to: chains)
        let known = part.damaged.count
        defer {
            for (file, error) in part.damaged.dropFirst(known) { catalog.noteDamage(of: file, error) }
        }
        return try checkedPlan(for: target, &part)
    }

    /// Reaches the state of a corrupt member's plan from the snapshot of a sound member; nil if that is impossible.
    private func soundPlan(
        for target: RestoreTarget, like wanted: RestorePlan, _ history: BackupHistory, _ catalog: inout BackupCatalog
    ) -> HistoryPlan? {
        let sound = history.soundChains
        guard sound.contains(where: { !$0.snapshots.isEmpty }) else { return nil }
        var plan: RestorePlan
        if let direct = try? checkedPlan(for: target, among: sound, &catalog) {
            let marks = sound.filter { $0.source == direct.source }.flatMap(\.marks)
            let isReached = marks.contains { $0.index <= direct.lastIndex && $0.revision >= wanted.revision ?? .max }
            if isReached || direct.lastIndex >= wanted.lastIndex { return HistoryPlan(plan: direct) }
            plan = direct
        } else if let newest = try? checkedPlan(for: .newest, among: sound, &catalog), let mark = newest.mark,
            mark.revision <= wanted.revision ?? .max, newest.lastIndex <= wanted.lastIndex
        {
            plan = newest
        } else {
            return nil
        }
        let added: [BackupLogFile] = extend(&plan, upTo: wanted.lastIndex, with: history.chains.filter { $0.source == wanted.source })
        guard plan.lastIndex == wanted.lastIndex else { return nil }
        (plan.revision, plan.mark) = (wanted.revision, wanted.mark)
        return HistoryPlan(plan: plan, corruptPart: added.last.map { .log($0.start.source.memberID) })
    }

    /// A member that has just joined has a log in the backup long before its first snapshot, and that log may be ahead of the others.
    /// - Returns: nil unless that is so, and the snapshot of another member leads to its end.
    private func planWithLogsOfNewMembers(in history: BackupHistory, _ catalog: inout BackupCatalog) -> RestorePlan? {
        let (based, others): ([BackupChain], [BackupChain]) = (
            history.chains.filter { !$0.snapshots.isEmpty }, history.chains.filter(\.snapshots.isEmpty)
        )
        guard let reached = based.map(\.end.index).max(), reached < history.lastIndex,
            var plan = try? checkedPlan(for: .newest, among: based, &catalog)
        else { return nil }
        let marks: [BackupMark] = extend(&plan, upTo: history.lastIndex, with: others).map(\.end.mark)
        plan.mark = ([plan.mark].compactMap(\.self) + marks).max { ($0.index, $0.time) < ($1.index, $1.time) }
        return plan.lastIndex >= history.lastServedIndex ? plan : nil
    }

    /// Adds the sound files that continue the plan without a gap. All chains of a history have the same entries.
    /// - Returns: these files.
    private func extend(_ plan: inout RestorePlan, upTo last: LogIndex, with chains: [BackupChain]) -> [BackupLogFile] {
        var added: [BackupLogFile] = []
        for file in chains.flatMap(\.files).sorted(by: { $0.start.index < $1.start.index })
        where plan.lastIndex < last && file.indexes.contains(plan.lastIndex + 1) {
            guard (try? check(file.file)) != nil else { continue }
            plan.logs.append(file.file)
            plan.lastIndex = min(file.end.index, last)
            added.append(file)
        }
        return added
    }
}

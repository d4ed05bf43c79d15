// Files that belong to no known history, as after a change of the key. Their indexes do not tell whether they are newer, because each
// restore begins a new log. Their tags may, and so may the clock of a bucket.

import EtcdBase

package struct StrayFile: Sendable {
    package let file: BackupFile
    package let cause: String
    /// Whether its name places it at or beyond the end of the history. False if nothing tells its age.
    package let isLikelyNewer: Bool
}

extension BackupReading {
    /// The files that may have a newer state than `history`.
    package func strayFiles(beside history: BackupHistory) -> [StrayFile] {
        let placed = Set(catalog.chains.flatMap { $0.files.filter(\.isDamaged).map(\.file.name) })
        let lack = catalog.keyError == nil ? "no log" : "no log that this --backup-key-file opens"
        let unplaced: [(file: BackupFile, cause: String)] =
            catalog.separateSnapshots.reversed().map { ($0, "\($0.path) has \(lack)") }
            + catalog.damaged.filter { !placed.contains($0.file.name) }.map { ($0.file, $0.error.description) }
        if unplaced.isEmpty { return [] }
        let last = history.lastIndex
        let own = history.ids.union(history.chains.compactMap(\.lineage?.id))
        let ends = own.map { ($0, last) } + endsOfEarlierHistories(than: history)
        let finished = Dictionary(grouping: unplaced.map(\.file.name).filter(\.isFinished), by: \.lastIndex)
        let withheld = Set(catalog.damaged.filter(\.error.isWithheld).map(\.file))
        // It takes another listing.
        lazy var isOlder = backup.olderUploads(among: unplaced.map(\.file), than: history)
        return unplaced.compactMap { file, cause in
            let index = file.name.lastIndex
            // An unfinished file has no tag, but the one before it has.
            let names = file.name.isFinished ? [file.name] : finished[index] ?? []
            func isOf(_ id: UInt64) -> Bool { names.contains { $0.isTagged(with: id) } }
            let isCovered = ends.contains { isOf($0) && index <= $1 }
            if own.contains(where: isOf), !isCovered { return StrayFile(file: file, cause: cause, isLikelyNewer: true) }
            let mayGoFurther = !file.name.isFinished && index == last && own.contains(where: isOf)
            if !mayGoFurther && isCovered || isOlder(file.name) { return nil }
            return StrayFile(
                file: file, cause: cause, isLikelyNewer: mayGoFurther || withheld.contains(file) || file.name.isSnapshot && index > last)
        }
    }

    private func endsOfEarlierHistories(than history: BackupHistory) -> [(UInt64, LogIndex)] {
        history.predecessors.map { ($0.id, $0.hadTarget ? $0.index : $0.fork?.seen ?? $0.index) }
            + catalog.abandonments.compactMap { if case .abandonment(let id, let index, _) = $0.name { (id, index) } else { nil } }
    }
}

extension BackupDirectory {
    /// Why a log cannot be read that may have the time which a plan falls short of.
    func withheld(after found: HistoryPlan, in history: BackupHistory, _ catalog: BackupCatalog) -> BackupError? {
        let logs = catalog.damaged.filter { $0.error.isWithheld && !$0.file.name.isSnapshot }
        guard !logs.isEmpty, found.isBeyondEnd || found.endOfPause != nil else { return nil }
        let (ids, isOlder) = (history.ids, olderUploads(among: logs.map(\.file), than: history))
        return logs.first { file, _ in
            guard ids.contains(where: file.name.isTagged) else { return found.isBeyondEnd && !isOlder(file.name) }
            return file.name.lastIndex > found.plan.lastIndex && file.name.lastIndex <= found.endOfPause?.index ?? .max
        }?.error
    }

    fileprivate func olderUploads(among files: [BackupFile], than history: BackupHistory) -> (BackupFileName) -> Bool {
        let spooled = Set(spool?.files ?? [])
        let ends = history.chains.compactMap { $0.files.last { !spooled.contains($0.file) }?.file.name.description }
        let wanted = Set(files.map(\.name.description) + ends)
        var ages: [String: Duration] = [:]
        try? bucket?.forEachObject { if wanted.contains($0.name) { ages[$0.name] = $0.age } }
        let newest = ends.compactMap { ages[$0] }.min()
        return { name in newest.map { ages[name.description] ?? .zero > $0 } ?? false }
    }
}

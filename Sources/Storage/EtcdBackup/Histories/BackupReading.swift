// What a restore would give. Restores, `--auto-restore`, founding, `recover`, `verify`, `list` and running members all ask here.

import EtcdBase

/// Why a person has to decide what to restore.
package struct RestoreDoubt: Error, Sendable, CustomStringConvertible {
    package let description: String
    package let obstacle: RestoreObstacle.Reason?

    package init(_ description: String, obstacle: RestoreObstacle.Reason? = nil) {
        self.description = description
        self.obstacle = obstacle
    }
}

package struct BackupReading: Sendable {
    package let backup: BackupDirectory
    package let catalog: BackupCatalog
    package private(set) var histories: [BackupHistory]

    package init(_ backup: BackupDirectory, _ catalog: BackupCatalog) throws(BackupError) {
        self.backup = backup
        self.catalog = catalog
        histories = backup.histories(in: catalog)
        try backup.requireAnswers()
    }

    package var lastRevision: Int64 { histories.map(\.lastRevision).max() ?? 0 }

    /// The backup as it will be when this history has run for long enough, and its ancestors have stayed silent.
    package func outlasted(by history: BackupHistory) -> BackupReading {
        var later: BackupReading = self
        for position in histories.indices where histories[position].id == history.id {
            for ancestor in histories[position].ancestors.indices { later.histories[position].ancestors[ancestor].mayGoOn = false }
        }
        return later
    }

    /// The history that a restore takes if nobody names one.
    /// - Parameter isUnattended: whether nobody is there to answer a question or to read a warning.
    package func choice(for target: RestoreTarget, isUnattended: Bool = false) throws(RestoreDoubt) -> BackupHistory {
        let candidates = histories.candidates(for: target, isUnattended: isUnattended)
        guard let history = candidates.first else {
            throw RestoreDoubt((catalog.keyError ?? catalog.damaged.first?.error)?.description ?? "the backup has no log")
        }
        if history.isAbandoned {
            let names = candidates.map(\.name).joined(separator: ", ")
            throw RestoreDoubt("only abandoned histories fit: \(names). To use a history again, remove its file abandoned-HISTORY-….note")
        }
        if candidates.count > 1 {
            throw RestoreDoubt("several histories could be meant: " + candidates.map(\.name).joined(separator: ", "))
        }
        if target == .newest, let file = strayFiles(beside: history).first(where: { $0.isLikelyNewer || isUnattended }) {
            throw RestoreDoubt("a file may have a newer state: \(file.cause)")
        }
        return history
    }

    /// The histories to abandon, so that a restore takes `own`. An abandoned one continues nothing, so its ancestors are among them.
    package func rivals(of own: BackupHistory, isUnattended: Bool = false) -> [BackupHistory] {
        var rest = histories
        var found: [BackupHistory] = []
        while let rival = rest.candidates(for: .newest, isUnattended: isUnattended).first(where: { $0.id != own.id && !$0.isAbandoned }) {
            found.append(rival)
            rest.removeAll { $0.id == rival.id }
        }
        return found
    }
}

extension BackupDirectory {
    package func reading() throws(BackupError) -> BackupReading { try BackupReading(self, catalog()) }
}

extension [BackupHistory] {
    /// The histories that a restore to `target` can mean. If there are several, the user has to choose. Abandoned ones count only if no
    /// other fits, so this is empty only without histories.
    package func candidates(for target: RestoreTarget, isUnattended: Bool = false) -> [BackupHistory] {
        let all = preferring { !$0.isBlank }
        let fitting =
            switch target {
            case .newest: all.tips
            case .revision(let revision): all.filter { $0.mayHave(revision: revision) }
            case .time(let time): all.living(at: time)
            }
        let found = (fitting.isEmpty ? all.tips : fitting).preferring { !$0.isAbandoned }
        guard isUnattended else { return found }
        // An empty store is no reason to wait for a person. The files of earlier releases do not show users, so the last one may have some.
        return found.contains(where: \.isUsed) ? found.filter(\.isUsed) : found.suffix(1)
    }

    private func preferring(_ isPreferred: (BackupHistory) -> Bool) -> [BackupHistory] {
        let preferred = filter(isPreferred)
        return preferred.isEmpty ? self : preferred
    }

    private var tips: [BackupHistory] { preferring { !isReplaced($0) } }

    /// A cluster may be founded beside the backup of an empty one.
    private func isReplaced(_ history: BackupHistory) -> Bool {
        contains { $0.replaces(history) }
            || !history.isUsed && !history.mayHaveWrites
                && contains { !$0.isAbandoned && $0.id != history.id && $0.startTime > history.lastTime }
    }

    /// The first or the last time of a history may be that of a wrong clock, so the files between them count, too.
    private func living(at time: Int64) -> [BackupHistory] {
        let recently = Swift.min(time, time &- BackupDirectory.silenceOfStoppedWriter.wholeNanoseconds)
        let begun = filter { Swift.min($0.startTime, $0.lastTime) <= time || $0.hasFile(in: recently...time) }
        // The plan for the oldest history says from when on a restore is possible.
        if begun.isEmpty { return Array(prefix(1)) }
        return begun.preferring { !begun.isReplaced($0) || $0.hasFile(in: time...time) }
            .preferring { $0.lastTime >= recently || $0.hasFile(in: recently...time) }
    }
}

extension BackupHistory {
    fileprivate func hasFile(in period: ClosedRange<Int64>) -> Bool {
        chains.contains { $0.files.contains { $0.period?.overlaps(period) == true } }
    }
}

// What a member without data learns from its backup: whether there was a cluster, and what may be restored without asking anybody.

package import EtcdBase

/// The newest state of a backup, as members tell each other.
package struct BackupEnd: Sendable, Equatable {
    package let history: UInt64
    package let index: LogIndex

    package init(history: UInt64, index: LogIndex) { (self.history, self.index) = (history, index) }
}

/// Why a person has to decide what to restore.
package struct RestoreDoubt: Error, Sendable, CustomStringConvertible {
    package let description: String
    package let obstacle: RestoreObstacle.Reason?

    package init(_ description: String, obstacle: RestoreObstacle.Reason? = nil) {
        self.description = description
        self.obstacle = obstacle
    }
}

package struct BackupSurvey: Sendable {
    /// Whether a client has written a key, or a file that cannot be read may say so.
    package let isOfUsedCluster: Bool
    package let hasHistory: Bool, hasSnapshot: Bool
    /// The newest one; nil if a file cannot be read.
    package let revision: Int64?
    /// The only history with a client's write, if a restore would ask which to take.
    package let onlyUsedHistory: String?
    /// Its files have not been checked yet.
    package let newest: Result<BackupEnd, RestoreDoubt>
    /// The last entry of each history that a restore does not skip, by its identifiers.
    package let ends: [UInt64: LogIndex]
    /// Changes whenever a file is added, removed or extended.
    package let listingHash: Int
    /// For how long the bucket says that it has got no file. A directory says nothing.
    package let silence: Duration
}

/// The restore of the newest state, with files that have been checked.
package struct NewestRestore: Sendable {
    package let history: BackupHistory
    package let plan: RestorePlan
    /// The highest revision of all histories.
    package let knownRevision: Int64
}

extension BackupDirectory {
    package func survey() throws -> BackupSurvey {
        try answering {
            let catalog: BackupCatalog = try catalog()
            let histories: [BackupHistory] = histories(in: catalog)
            // A snapshot can have the first write before any mark of the log has it.
            let revision: Int64? = histories.map(\.lastRevision).max()
            let candidates: [BackupHistory] = histories.candidates(for: .newest)
            let used: [BackupHistory] = candidates.filter(\.mayHaveWrites)
            let newest: Result<BackupHistory, RestoreDoubt> = Result { () throws(RestoreDoubt) in try choice(among: histories, catalog) }
            return BackupSurvey(
                isOfUsedCluster: revision ?? 0 > 1 || !catalog.damaged.isEmpty || catalog.chains.isEmpty && !catalog.snapshotFiles.isEmpty,
                hasHistory: !histories.isEmpty, hasSnapshot: !catalog.snapshotFiles.isEmpty,
                revision: catalog.damaged.isEmpty ? revision : nil,
                onlyUsedHistory: candidates.count > 1 && used.count == 1 && catalog.separateSnapshots.isEmpty ? used[0].name : nil,
                newest: newest.map { BackupEnd(history: $0.id, index: $0.lastServedIndex) },
                ends: Dictionary(histories.filter { !$0.isBlank }.flatMap { one in one.ids.map { ($0, one.lastServedIndex) } }) {
                    max($0, $1)
                },
                listingHash: catalog.listingHash, silence: bucket?.silence ?? .zero)
        }
    }

    package func isUnchanged(since survey: BackupSurvey) throws(BackupError) -> Bool { try files().hashValue == survey.listingHash }

    /// Reads all files that the newest state needs.
    /// - Returns: nil if the backup has changed since the survey.
    /// - Throws: `RestoreDoubt` wherever `etcdutl snapshot restore --from` would fail or ask, or would leave out anything newer.
    package func newestRestore(after survey: BackupSurvey) throws -> NewestRestore? {
        try answering {
            var catalog: BackupCatalog = try catalog()
            guard catalog.listingHash == survey.listingHash else { return nil }
            let histories: [BackupHistory] = histories(in: catalog)
            let history: BackupHistory = try choice(among: histories, catalog)
            let found: HistoryPlan
            do throws(RestoreObstacle) {
                found = try checkedPlan(for: .newest, in: history, &catalog)
            } catch {
                throw RestoreDoubt(error.text { "revision \($0.revision)" }, obstacle: error.reason)
            }
            if case .snapshot(let member) = found.corruptPart {
                throw RestoreDoubt(
                    "only the snapshot of member \(hexadecimal(member)) leads to the newest state, and its data were corrupt")
            }
            if history.hasNewerState(than: found.plan, catalog) {
                throw RestoreDoubt("entries \(found.plan.lastIndex + 1) to \(history.lastServedIndex) of the log cannot be restored")
            }
            if let doubt = catalog.doubt(about: found.plan) { throw RestoreDoubt(doubt) }
            return NewestRestore(history: history, plan: found.plan, knownRevision: histories.map(\.lastRevision).max() ?? 0)
        }
    }

    private func choice(among histories: [BackupHistory], _ catalog: BackupCatalog) throws(RestoreDoubt) -> BackupHistory {
        // A cluster may have been founded and given up before its first write, since such a backup forbids no founding.
        let candidates: [BackupHistory] = histories.candidates(for: .newest)
        let used: [BackupHistory] = candidates.filter { $0.lastRevision > 1 }
        // Without keys, the last one may still have users and leases.
        let chosen: BackupHistory? = used.first ?? candidates.last
        if chosen == nil, let error = catalog.keyError { throw RestoreDoubt(error.description) }
        if used.count > 1 { throw RestoreDoubt("several histories could be meant: " + used.map(\.name).joined(separator: ", ")) }
        if let cause = unplacedFile(beside: chosen, catalog) { throw RestoreDoubt("a file may have a newer state: \(cause)") }
        guard let history = chosen else { throw RestoreDoubt("the backup has no log") }
        return history
    }

    /// A file that belongs to no known history may be of a later one, for instance with another key. Its name does not tell, because each
    /// restore begins a new log. Only the bucket's clock can show that the history went on after it.
    /// - Returns: what is wrong with such a file.
    private func unplacedFile(beside history: BackupHistory?, _ catalog: BackupCatalog) -> String? {
        let placed: Set<BackupFileName> = Set(catalog.chains.flatMap { $0.files.filter(\.isDamaged).map(\.file.name) })
        let unplaced: [(name: BackupFileName, cause: String)] =
            catalog.damaged.filter { !placed.contains($0.file.name) }.map { ($0.file.name, $0.error.description) }
            + catalog.separateSnapshots.map { ($0.name, "\($0.path) has no log") }
        guard !unplaced.isEmpty, let history, let objects = try? bucket?.objects(withPrefix: "") else { return unplaced.first?.cause }
        let ages: [String: Duration] = Dictionary(objects.compactMap { one in one.age.map { (one.name, $0) } }) { min($0, $1) }
        let newest: Duration? = history.chains.compactMap { $0.files.last.flatMap { ages[$0.file.name.description] } }.min()
        return unplaced.first { file in newest.map { ages[file.name.description] ?? .zero <= $0 } ?? true }?.cause
    }
}

extension BackupHistory {
    /// The first file of a new member can begin some seconds after the last upload of the others. Every loss of all machines costs those.
    fileprivate func hasNewerState(than plan: RestorePlan, _ catalog: BackupCatalog) -> Bool {
        let damaged: Set<BackupFileName> = Set(catalog.damaged.map(\.file.name).filter { $0.lastIndex > plan.lastIndex })
        let limit: Int64 = (plan.mark?.time ?? 0) &+ BackupDirectory.silenceOfStoppedWriter.wholeNanoseconds
        return chains.contains { chain in
            !chain.hasServedNobody && chain.end.index > plan.lastIndex
                && (chain.lastTime > limit
                    || (chain.files.map(\.file.name) + chain.snapshots.map(\.name)).contains(where: damaged.contains))
        }
    }
}

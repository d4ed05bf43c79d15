// What a member without data learns from its backup: whether there was a cluster, and what may be restored without asking anybody.

package import EtcdBase

/// The newest state of a backup, as members tell each other.
package struct BackupEnd: Sendable, Equatable, Codable {
    package let history: UInt64
    package let index: LogIndex

    package init(history: UInt64, index: LogIndex) { (self.history, self.index) = (history, index) }
}

package struct BackupSurvey: Sendable {
    /// Whether a client has made a key, a user or a lease, or a file that cannot be read may say so.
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
    package let note: HistoryNote
    package let plan: RestorePlan
    /// The highest revision of all histories.
    package let knownRevision: Int64
}

extension BackupDirectory {
    /// - Parameter sharingSpool: whether to upload the spooled files first. If the bucket refuses them, they still count in `newest`, so
    ///   that no other member restores less.
    package func survey(sharingSpool: Bool = false) throws -> BackupSurvey {
        if sharingSpool { try? uploadSpooledFiles() }
        return try answering {
            let reading: BackupReading = try reading()
            let (catalog, histories) = (reading.catalog, reading.histories)
            // A snapshot can have the first write before any mark of the log has it.
            let revision: Int64? = histories.map(\.lastRevision).max()
            let candidates: [BackupHistory] = histories.candidates(for: .newest)
            let used: [BackupHistory] = candidates.filter { $0.mayHaveWrites || $0.isUsed }
            let newest = Result { () throws(RestoreDoubt) in try reading.choice(for: .newest, isUnattended: true) }
            return BackupSurvey(
                isOfUsedCluster: histories.contains(where: \.isUsed) || !catalog.damaged.isEmpty
                    || catalog.chains.isEmpty && !catalog.snapshotFiles.isEmpty,
                hasHistory: !histories.isEmpty, hasSnapshot: !catalog.snapshotFiles.isEmpty,
                revision: catalog.damaged.isEmpty ? revision : nil,
                onlyUsedHistory: candidates.count > 1 && used.count == 1 && !used[0].isAbandoned && catalog.separateSnapshots.isEmpty
                    ? used[0].name : nil,
                newest: newest.map { BackupEnd(history: $0.id, index: $0.lastServedIndex) },
                ends: Dictionary(histories.filter { !$0.isBlank }.flatMap { one in one.ids.map { ($0, one.lastServedIndex) } }) {
                    max($0, $1)
                },
                listingHash: catalog.listingHash, silence: bucket?.silence ?? .zero)
        }
    }

    package func isUnchanged(since survey: BackupSurvey) throws(BackupError) -> Bool { try listing().hashValue == survey.listingHash }

    /// Reads all files that the newest state needs.
    /// - Returns: nil if the backup has changed since the survey.
    /// - Throws: `RestoreDoubt` wherever `etcdutl snapshot restore --from` would fail or ask, or would leave out anything newer.
    package func newestRestore(after survey: BackupSurvey) throws -> NewestRestore? {
        try answering {
            let reading: BackupReading = try reading()
            var catalog: BackupCatalog = reading.catalog
            guard catalog.listingHash == survey.listingHash else { return nil }
            let history: BackupHistory = try reading.choice(for: .newest, isUnattended: true)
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
            return NewestRestore(
                history: history, note: HistoryNote(continuing: history, among: reading.histories, isAutomatic: true), plan: found.plan,
                knownRevision: reading.lastRevision)
        }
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

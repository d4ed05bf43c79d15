// What a restore would make of a running member's backup.

import EtcdBackup
import EtcdBase

package struct RestoreVerdict: Sendable, Equatable {
    /// The member's history, and the one that a restore takes. That is nil if it asks.
    package let own: String
    package let chosen: String?
    /// Why they differ, or what only the spool has; nil if all is well.
    package let problem: String?
    /// The restore's own words, which can have paths.
    package let detail: String?
    /// Whether this cluster was restored from another one that may still serve clients, or the reverse.
    package let mayBeSplit: Bool
    /// See `BackupReading.rivals`.
    package let rivals: [String]

    /// - Parameter spooled: the last entries of earlier histories in the member's spool.
    init(of history: BackupHistory, _ reading: BackupReading, spooled: [UInt64: LogIndex], isUnattended: Bool) {
        let choice = Result { () throws(RestoreDoubt) in try reading.choice(for: .newest, isUnattended: isUnattended) }
        let others = reading.rivals(of: history, isUnattended: isUnattended)
        let split = others.lazy.compactMap { Self.split(history, $0, countsSiblings: isUnattended) }.first
        own = history.name
        chosen = try? choice.get().name
        let unsaved = history.ancestors.lazy.compactMap { Self.unsaved(of: $0, reading, spooled) }.first
        rivals = others.isEmpty ? [unsaved?.history].compactMap(\.self) : others.map(\.name)
        mayBeSplit = split != nil
        detail = if case .failure(let doubt) = choice, others.isEmpty { doubt.description } else { nil }
        problem =
            chosen == own
            ? unsaved?.problem : split ?? "a restore would not take this cluster's history \(own)" + Self.reason(history, others)
    }

    private static func unsaved(of ancestor: Ancestor, _ reading: BackupReading, _ spooled: [UInt64: LogIndex]) -> (
        history: String, problem: String
    )? {
        // Whoever has gone back on purpose misses no later entries.
        guard let restored = ancestor.forkIndex, ancestor.entriesLeftOut == 0,
            let parent = reading.histories.first(where: { $0.id == ancestor.id && !$0.isAbandoned }),
            let end = parent.ids.compactMap({ spooled[$0] }).max(), end > restored
        else { return nil }
        return (parent.name, "its spool has \(end - restored) entries of the history \(parent.name) that this cluster and its bucket lack")
    }

    private static func split(_ own: BackupHistory, _ other: BackupHistory, countsSiblings: Bool) -> String? {
        let relation: String
        if other.ancestors.contains(where: { $0.id == own.id }) {
            relation = "was restored from this cluster's backup"
        } else if let ancestor = own.ancestors.first(where: { $0.id == other.id }) {
            guard ancestor.doubt == .wentOn else { return nil }
            relation = "kept running after this cluster was restored from its backup,"
        } else if countsSiblings, other.clusterID != own.clusterID, let parent = own.ancestors.last, other.ancestors.last?.id == parent.id {
            relation = "was restored from the same backup as this cluster"
        } else {
            return nil
        }
        return "its backup has the history \(other.name) of another cluster, which \(relation) and may serve clients, too"
    }

    private static func reason(_ own: BackupHistory, _ others: [BackupHistory]) -> String {
        if let parent = own.ancestors.last(where: { one in one.doubt == .hasNewerEntries && others.contains { $0.id == one.id } }) {
            return ": the parent history \(parent.name) has \(parent.entriesLeftOut) later entries that this cluster lacks"
        }
        if own.isAbandoned { return ", which is abandoned" }
        return others.isEmpty ? "" : ", which does not continue " + others.map(\.name).joined(separator: " and ")
    }
}

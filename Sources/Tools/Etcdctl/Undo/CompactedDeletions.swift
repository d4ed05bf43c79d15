// Finds the keys that undo would put back, but that a later revision has deleted on purpose, if the cluster has compacted that revision.
//
// A key that was created and deleted again leaves no trace in a state. Only the change log of continuous backups still shows it.

import EtcdBase
import EtcdCommandLineKit
import EtcdMessages

struct CompactedDeletions {
    /// The revision of the last further deletion of each key.
    private(set) var revisions: [Bytes: Int64] = [:]
    /// From this revision on, the events of the cluster show the deletions.
    private(set) var end: Int64

    /// - Throws: if nothing shows the compacted revisions.
    init(among differences: [KeyDifference], _ states: UndoStates, _ cluster: ClusterHistory) async throws {
        // Creating a key again takes a revision, so its deletion is at least the second one after the undone ones.
        let first: Int64 = states.after.revision + 2
        end = first
        let keys = Set(differences.lazy.filter { $0.after == 0 }.map(\.key))
        guard !keys.isEmpty, first <= cluster.latest, try await cluster.isCompacted(first - 1) else { return }
        // Old releases of Go etcd also drop the deletions of a compaction's own revision.
        let last: Int64 = try await cluster.oldestRevision()
        func refusal(_ reason: String) -> CommandExit {
            CommandExit(
                ExitCode.error,
                "a compaction hides whether revisions \(first - 1) to \(last) have created and deleted the same keys again, and \(reason). "
                    + UndoStates.advice(from: states.before.revision + 1, through: last))
        }
        guard let (files, history) = states.backup else { throw refusal("only continuous backups show that") }
        let start: ContinuousClock.Instant = .now
        let text: @Sendable () -> String = { "reading the backups, \(Progress.seconds(since: start))" }
        let (found, read): ([Bytes: Int64], ReadRevisions) = try await Progress.showing(text) {
            try await files.reduce(history, since: .revision(first), in: .all, into: [Bytes: Int64]()) { found, event, _ in
                let key = Bytes(event.kv.key)
                if event.type == .delete, event.kv.modRevision <= last, keys.contains(key) { found[key] = event.kv.modRevision }
            }
        }
        if read.last < last { throw refusal("the backups end at revision \(read.last)") }
        if read.first > first || read.gaps.contains(where: { $0.overlaps(first...last) }) { throw refusal("the backups have a gap there") }
        revisions = found
        end = last + 1
    }
}

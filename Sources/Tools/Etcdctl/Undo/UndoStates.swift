// The states before and after the revisions that undo takes back. Each comes from the cluster, unless it is compacted.

import EtcdBackup
import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import EtcdRestore
import SwiftProtobuf

struct UndoStates {
    let before: StoreState
    let after: StoreState
    /// Nil unless a state comes from continuous backups.
    private(set) var backup: (files: BackupStates, history: BackupHistory)?

    init(around revisions: ClosedRange<Int64>, _ cluster: ClusterHistory, hasTime: Bool, _ call: Invocation) async throws {
        let (old, new, path) = (revisions.lowerBound - 1, revisions.upperBound, call.string("from"))
        guard try await cluster.isCompacted(old) else {
            if !path.isEmpty, !hasTime { Terminal.error("The cluster still has revision \(old), so the backups are not read.\n") }
            (before, after) = (cluster.state(at: old), cluster.state(at: new))
            return
        }
        guard !path.isEmpty else {
            throw CommandExit(
                ExitCode.error,
                "the state before revision \(revisions.lowerBound) is compacted. --from reads it from a member's --backup-to, or a snapshot file"
            )
        }
        let source = try KeySource(call)
        let needsBoth = try await cluster.isCompacted(new)
        if source.kind == .backup {
            let (files, (history, states)) = try await HistorySearch.run(cluster, call) { search in
                (search.backups, try await search.states(at: needsBoth ? [new, old] : [old], name: call.string("history")))
            }
            (before, after) = needsBoth ? (states[1], states[0]) : (states[0], cluster.state(at: new))
            backup = (files, history)
            return
        }
        let store = try await source.store(.all)
        do {
            before = try await source.state(at: old, of: store)
        } catch {
            throw failed(error).wrapped { $0 + ". undo needs the revision before the change; \"etcdctl import --from\" takes any" }
        }
        try await Self.requireOwn(store, at: min(store.latest, cluster.latest), cluster, path)
        if !needsBoth {
            after = cluster.state(at: new)
        } else if store.has(new) {
            after = store.state(at: new)
        } else {
            let oldest: Int64 = try await cluster.oldestRevision()
            throw CommandExit(
                ExitCode.error,
                "neither \(path) nor the cluster has revision \(new), so its changes cannot be told from later ones. "
                    + Self.advice(from: revisions.lowerBound, through: oldest))
        }
    }

    /// The commands that work although a compaction hides the single changes up to revision `oldest`.
    static func advice(from first: Int64, through oldest: Int64) -> String {
        "Nothing was written. To undo all changes of the selected keys up to revision \(oldest), use --since=\(first) --until=\(oldest) "
            + "in place of the revisions or times that you gave. To list the keys of revision \(first - 1) that are missing now, "
            + "run \"etcdctl import --dry-run\" with the same --from and --rev=\(first - 1)"
    }

    private static func requireOwn(_ store: OfflineStore, at revision: Int64, _ cluster: ClusterHistory, _ path: String) async throws {
        let reason: String
        // Earlier writes prove nothing: a cluster that was restored from this one has them, too.
        switch try await cluster.agreement(with: store.state(at: revision), origin: revision - 1) {
        case .same: return
        case .different(let difference): reason = difference
        case .unknown:
            let members = try await cluster.client.call(.memberList, .init(), timeout: cluster.timeout).members.map(\.id)
            if try store.memberIDs().contains(where: members.contains) { return }
            reason = "they have no member in common, and the cluster lacks its last write"
        }
        throw CommandExit(
            ExitCode.error, "\(path) is not of this cluster's history: \(reason). \"etcdctl import --from\" takes any snapshot")
    }

    /// The keys that the revisions have changed, in the order of their creation.
    func differences(in selection: KeySelection) async throws -> [KeyDifference] {
        var found: [KeyDifference] = []
        var comparison = StateComparison(before, after, in: selection)
        while let (key, old, new) = try await comparison.next() {
            guard old?.modRevision != new?.modRevision, let creation = (old ?? new)?.createRevision else { continue }
            found.append(KeyDifference(key: key, before: old?.modRevision ?? 0, after: new?.modRevision ?? 0, creation: creation))
        }
        found.sort { ($0.creation, $0.key) < ($1.creation, $1.key) }
        return found
    }
}

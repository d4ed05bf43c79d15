// The states before and after the revisions that undo takes back. Each comes from the cluster, unless it is compacted.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import EtcdRestore
import SwiftProtobuf

struct UndoStates {
    let before: StoreState
    /// If neither a snapshot nor the cluster has the last of the revisions, this is the oldest state of the cluster.
    let after: StoreState
    private let last: Int64

    init(around revisions: ClosedRange<Int64>, _ cluster: ClusterHistory, hasTime: Bool, _ call: Invocation) async throws {
        let (old, new, path) = (revisions.lowerBound - 1, revisions.upperBound, call.string("from"))
        last = new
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
            let states = try await HistorySearch.run(cluster, call) {
                try await $0.states(at: needsBoth ? [new, old] : [old], name: call.string("history"))
            }
            (before, after) = needsBoth ? (states[1], states[0]) : (states[0], cluster.state(at: new))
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
            after = cluster.state(at: try await cluster.oldestRevision())
        }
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

    /// What the user has to know if `after` is a later state.
    var warning: String? {
        if after.revision == last { return nil }
        return "neither the snapshot nor the cluster has revision \(last). "
            + "Keys that were deleted later, up to revision \(after.revision), are put back anyway, "
            + "and those that were updated are listed as left"
    }

    /// The keys that the revisions have changed, or may have, in the order of their creation.
    func differences(in selection: KeySelection) async throws -> [KeyDifference] {
        var found: [KeyDifference] = []
        var comparison = StateComparison(before, after, in: selection)
        while let (key, old, new) = try await comparison.next() {
            guard old?.modRevision != new?.modRevision, let creation = (old ?? new)?.createRevision, creation <= last else { continue }
            // A revision beyond `last` must not pass for one of those to undo.
            found.append(
                KeyDifference(key: key, before: old?.modRevision ?? 0, after: min(new?.modRevision ?? 0, last), creation: creation))
        }
        found.sort { ($0.creation, $0.key) < ($1.creation, $1.key) }
        return found
    }
}

// Another cluster that has taken this one's place in the backup. A restore takes silence for the end of a cluster, but that is no proof.

import EtcdBase

package struct RivalHistory: Sendable, Equatable {
    private let id: UInt64
    /// False if both were restored from the same history.
    private let isSuccessor: Bool

    /// - Parameter countsSiblings: whether a cluster counts that was restored from the same history as this one.
    package init?(of own: BackupPosition, in catalog: BackupCatalog, countsSiblings: Bool) {
        guard let lineage = own.lineage else { return nil }
        // A member that has joined may not have learned the ancestors.
        let lineages: [BackupLineage] = [lineage] + catalog.chains.compactMap(\.end.lineage).filter { $0.id == lineage.id }
        let ancestors: Set<UInt64> = Set(lineages.flatMap(\.predecessors).map(\.id))
        // Without a snapshot, a cluster that restores itself serves nobody.
        let others: [BackupLineage] = catalog.chains.filter { !$0.snapshots.isEmpty && $0.source.clusterID != own.source.clusterID }
            .compactMap(\.end.lineage).filter { $0.id != lineage.id && !ancestors.contains($0.id) }
        if let successor = others.last(where: { $0.predecessors.contains { $0.id == lineage.id } }) {
            (id, isSuccessor) = (successor.id, true)
        } else if countsSiblings, let sibling = others.last(where: { $0.predecessors.contains { ancestors.contains($0.id) } }) {
            (id, isSuccessor) = (sibling.id, false)
        } else {
            return nil
        }
    }

    package var cause: String {
        "its backup has the history \(paddedHexadecimal(id)) of another cluster, which was restored from "
            + (isSuccessor ? "this one's backup" : "the same backup as this one") + " and may serve clients, too"
    }
}

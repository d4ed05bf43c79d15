// Looks for a `RivalHistory` while the member runs. The catalog of a bucket takes a thousand requests, so it is read only when the list of
// snapshots gives a reason.

package import EtcdBackup
import EtcdBase
import Synchronization

package final class RivalWatch: Sendable {
    /// A restored cluster begins a new log, and takes its first snapshot at once: far below this index, unless many leases expire.
    private static let youngLogIndexMax: LogIndex = 10_000

    private struct State {
        var own: BackupPosition?
        var snapshots: Set<BackupFileName> = []
        var ownSnapshotIndex: LogIndex = 0
        var rival: RivalHistory?
    }

    private let countsSiblings: Bool
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter countsSiblings: see `RivalHistory`.
    package init(countsSiblings: Bool) { self.countsSiblings = countsSiblings }

    package var rival: RivalHistory? { state.withLock { $0.rival } }

    /// - Parameter catalog: nil if the writer has not read it again.
    func opened(at position: BackupPosition, _ catalog: BackupCatalog?) {
        state.withLock { ($0.own, $0.ownSnapshotIndex) = (position, position.snapshot?.mark.index ?? 0) }
        if let catalog { note(catalog) }
    }

    func wrote(snapshot name: BackupFileName) {
        state.withLock { state in
            state.snapshots.insert(name)
            state.ownSnapshotIndex = name.lastIndex
        }
    }

    package func look(in backup: BackupDirectory) throws(BackupError) {
        let (earlier, listed): (State, Set<BackupFileName>) = (state.withLock { $0 }, try backup.snapshotNames())
        guard earlier.own != nil else { return }
        // The new snapshots of this cluster's other members follow this member's last one.
        let limit: LogIndex = max(earlier.ownSnapshotIndex, Self.youngLogIndexMax)
        let mayHaveBegun: Bool = listed.subtracting(earlier.snapshots).contains { $0.lastIndex < limit }
        let mayHaveEnded: Bool = earlier.rival != nil && !earlier.snapshots.isSubset(of: listed)
        if mayHaveBegun || mayHaveEnded { return note(try backup.catalog()) }
        state.withLock { $0.snapshots = listed }
    }

    private func note(_ catalog: BackupCatalog) {
        guard let own = state.withLock({ $0.own }) else { return }
        let rival: RivalHistory? = RivalHistory(of: own, in: catalog, countsSiblings: countsSiblings)
        state.withLock { ($0.snapshots, $0.rival) = (Set(catalog.snapshotFiles.keys), rival) }
    }
}

// Keeps the way from a proposal to the database within its bounds. A member that cannot keep up falls behind, and catches up from its WAL.

package import EtcdAdmission
import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine
import EtcdWAL

extension Replica {
    /// Whether this member's own writes have to wait.
    package var holdsWrites: Bool { apply.isDatabaseBehind || awaitsViews || consensus.pressure == .log }

    /// Whether the host should stop reading the leader's appends. For each one that is dropped, the leader sends all later ones again.
    package var holdsAppends: Bool { backlog.holdsAppends(consensus.pools) && consensus.status.role != .leader }

    /// Whether changes of the key index have to wait until old views of it are gone.
    package var awaitsViews: Bool { copies.areTooMany(bytes: apply.state.store.retiredBytes) }
    /// Removals from the file never wait, because they change no index.
    package var compactionAwaitsViews: Bool {
        apply.state.store.isCompactingIndex && copies.holdCompaction(bytes: apply.state.store.retiredBytes)
    }
    package var wantsViewsGone: Bool { apply.isReplaced || copies.areMany(bytes: apply.state.store.retiredBytes) }
    package var wantsCompactionDone: Bool { apply.isCompactionAwaited || apply.isCompacting && spareIndexBytes <= 0 }

    package var unsavedBytes: Int { backlog.unsavedBytes }
    /// The size of all entries since the start.
    package var appendedBytes: Int { backlog.appendedBytes }

    /// An entry that has begun is finished first, because no batch can be sealed until then.
    var awaitsDatabase: Bool { (apply.isDatabaseBehind || awaitsViews || awaitsCompaction) && !apply.state.isUnfinished }

    /// The leader took the writes after a compaction only when it had freed the memory. A member that catches up gets them at once,
    /// so it has to wait in the same place. One that keeps up waits only if it is overfull, because its clients would notice.
    package var awaitsCompaction: Bool {
        guard spareIndexBytes <= 0, apply.isCompacting, condition.allows(.compact), consensus.status.role != .leader else { return false }
        return isOverfull || stall.knownCommit > consensus.window.last || apply.appliedIndex + 1 < consensus.storage.firstLoadedIndex
    }

    package mutating func resize(_ pools: PoolSizes) {
        consensus.pools = pools
        unsavedBytesMax = pools.unsaved
        apply.settings.uncommittedBytesMax = pools.uncommitted
    }

    mutating func updatePressure() {
        let pressure: WritePressure = backlog.isFull(consensus.pools) ? .log : awaitsDatabase ? .database : .none
        consensus.pressure = pressure != .none && consensus.status.role == .leader ? pressure : .none
    }

    mutating func exchangeEntriesWithWAL() {
        // A leader renews leases without applying only if it knows the revocations among these entries.
        if consensus.pressure == .database { revocations.read(consensus, applied: apply.appliedIndex) }
        consensus.unloadEntries()
        for missing in consensus.missingEntries {
            if let read = reads.begin(missing, consensus.storage) { outbox.logReads.append(read) }
        }
    }

    package mutating func logRead(_ result: LogRead.Result) {
        reads.ended(result)
        let missing = result.read.missing
        guard let error = result.error else { return consensus.reload(result.entries, for: missing.reader) }
        let (first, last) = (missing.indexes.lowerBound, missing.indexes.upperBound)
        // The entries may have been removed or replaced meanwhile, and an error of the system may pass.
        guard error.isDamage, first >= consensus.window.first, consensus.term(at: last) == result.read.term(at: last) else { return }
        if first <= consensus.applied {
            // Old segments are purged, so this need not be damage.
            consensus.removeEntries(through: min(last, consensus.applied))
        } else if installing.isEmpty {
            outbox.unreadableLog = "\(error)"
        }
    }
}

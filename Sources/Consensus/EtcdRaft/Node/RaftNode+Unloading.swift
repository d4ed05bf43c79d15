// Lets saved entries leave memory. The node says which of them it needs, and goes on with everything else until its owner has read them.

package import EtcdBase
package import EtcdRaftMessages

/// Unloaded entries that the node waits for. Any number from the first on is enough.
package struct MissingEntries: Sendable, Equatable {
    /// The follower that needs them; 0 for applying.
    package let reader: MemberID
    package let indexes: ClosedRange<LogIndex>
}

extension RaftNode {
    /// Unloads the oldest saved entries until the others fit into `bytesMax`.
    package mutating func unloadEntries(keeping bytesMax: Int) {
        guard log.storage.loadedBytes > bytesMax, !log.unstable.hasSnapshot else { return }
        log.storage.unload(keeping: bytesMax, saved: log.unstable.start - 1)
    }

    package var missingEntries: [MissingEntries] {
        guard log.storage.hasUnloaded else { return [] }
        var wanted: [(reader: MemberID, index: LogIndex)] = []
        if log.applying < log.committed { wanted.append((0, log.applying + 1)) }
        for position in tracker.progress.indices where role == .leader && tracker.progress.id(at: position) != id {
            let progress = tracker.progress[position: position]
            if progress.state == .replicate { wanted.append((tracker.progress.id(at: position), progress.next)) }
        }
        let last = min(log.storage.firstLoadedIndex, log.unstable.start) - 1
        return wanted.filter { log.lacks($0.index, for: $0.reader) }.map { MissingEntries(reader: $0.reader, indexes: $0.index...last) }
    }

    /// Takes consecutive entries that were read for `missingEntries`.
    package mutating func reload(_ entries: [Entry], for reader: MemberID) {
        for former in log.storage.reloaded.keys where former != 0 && !tracker.progress.contains(former) {
            log.storage.reload([], for: former)
        }
        log.storage.reload(entries, for: reader)
        guard role == .leader, let position = tracker.progress.position(of: reader) else { return }
        while sendAppend(to: position, evenIfEmpty: false) {}
    }
}

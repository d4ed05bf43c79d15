// Decides which applied entries stay in memory for followers that lag. A follower that needs an older one gets a snapshot.

import EtcdBase
import EtcdRaft
import EtcdRaftMessages

/// The newest applied entries that are within a number and a size.
struct RetainedEntries {
    /// etcd's `snapshot-catchup-entries`.
    private let countMax: UInt64
    private let bytesMax: Int
    /// The last entry that is beyond the limits.
    private(set) var lastRemovable: LogIndex = 0
    /// `bytes` is the size of the entries after `lastRemovable` and up to `last`.
    private var last: LogIndex = 0
    private var bytes = 0

    init(countMax: UInt64, bytesMax: Int) {
        self.countMax = countMax
        self.bytesMax = bytesMax
    }

    /// Whether it is their size that limits the entries, and not their number.
    var areLarge: Bool { last - lastRemovable < countMax }

    mutating func advance(to applied: LogIndex, in storage: borrowing MemoryStorage) {
        // After a start or a leader's snapshot, the log begins later.
        if lastRemovable + 1 < storage.firstIndex { (lastRemovable, last, bytes) = (storage.firstIndex - 1, storage.firstIndex - 1, 0) }
        while last < min(applied, storage.lastIndex) {
            last += 1
            bytes += storage.dataBytes(at: last)
        }
        while last - lastRemovable > countMax || (bytes > bytesMax && lastRemovable < last) {
            lastRemovable += 1
            bytes -= storage.dataBytes(at: lastRemovable)
        }
    }
}
